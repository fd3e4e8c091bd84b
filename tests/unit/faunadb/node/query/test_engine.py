"""Tests for the query engine's responses to programs and schema requests."""

import msgspec
import pytest

from faunadb.errors import InvalidRequest
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.codec import QueryResponse
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import Caller, Fql, Query, SchemaCall
from support.fql.real_store import RealStore
from support.node.cluster import reraise


@pytest.fixture
def engine() -> QueryEngine:
    return QueryEngine(b"k" * 32, b"i" * 24, bytes, reraise)


def execute(engine: QueryEngine, query: Query) -> QueryResponse:
    view = RealStore().view()
    return engine.execute(query, view, Budget(1_000_000))[0]


def test_unknown_module_in_argument_is_invalid_request(engine: QueryEngine) -> None:
    with pytest.raises(InvalidRequest, match="Invalid argument 'a': no such module 'Zz'"):
        execute(engine, Query(Fql(b'{"query":"a","arguments":{"a":{"@mod":"Zz"}}}')))


def test_typechecked_query_returns_static_type(engine: QueryEngine) -> None:
    """The type is returned only on request, and an ill-typed query is rejected before it runs."""
    query = Query(Fql(b'{"query":"x => 1"}', typecheck=True))

    response = execute(engine, query)

    assert "Any => 1" == response.static_type
    assert response.summary.startswith("warning: Function is not called.")
    assert "" == execute(engine, Query(Fql(query.kind.body))).static_type
    rejected = execute(engine, Query(Fql(b'{"query":"nope; 1"}', typecheck=True)))
    assert (400, "") == (rejected.http_status, rejected.static_type)


def test_environment_requires_admin_or_server_role(engine: QueryEngine) -> None:
    """Editors request it with a key that can read the schema."""
    request = Query(SchemaCall(SchemaRequest("environment")))
    environment = msgspec.json.decode(execute(engine, request).data)

    assert "TimeModule" == environment["globals"]["Time"]
    assert "(amount: Number, unit: String) => Time" == environment["types"]["Time"]["fields"]["add"]
    reader = msgspec.structs.replace(request, caller=Caller("server-readonly"))
    assert 403 == execute(engine, reader).http_status
