"""Responses of the query engine to programs and schema requests."""

from typing import Any

import msgspec
import pytest

from faunadb.errors import InvalidRequest
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.codec import QueryResponse
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.request import Caller, Query
from support.fql.memory_view import MemoryDatabase
from support.node.cluster import raised


@pytest.fixture
def language() -> QueryEngine:
    return QueryEngine(b"k" * 32, b"i" * 24, bytes, raised)


def answered(language: QueryEngine, query: Query) -> QueryResponse:
    view: Any = MemoryDatabase().view()
    return language.execute(query, view, Budget(1_000_000))[0]


def test_an_argument_that_nobody_knows_is_no_request(language: QueryEngine) -> None:
    """The query never began: the answer has an error and nothing else."""
    with pytest.raises(InvalidRequest, match="Invalid argument 'a': no such module 'Zz'"):
        answered(language, Query(b'{"query":"a","arguments":{"a":{"@mod":"Zz"}}}'))


def test_a_checked_query_tells_its_static_type(language: QueryEngine) -> None:
    """Only when it is asked for; what cannot run is refused before it runs."""
    query = Query(b'{"query":"x => 1"}', typecheck=True)

    answer = answered(language, query)

    assert "Any => 1" == answer.static_type
    assert answer.summary.startswith("warning: Function is not called.")
    assert "" == answered(language, msgspec.structs.replace(query, typecheck=False)).static_type
    refused = answered(language, Query(b'{"query":"nope; 1"}', typecheck=True))
    assert (400, "") == (refused.http_status, refused.static_type)


def test_a_member_of_the_version_before_reads_a_query() -> None:
    """What was added since stands last: it is not looked at, and missing it is as before."""
    last = ("typecheck_unspecified",)
    names = [name for name in Query.__struct_fields__ if name not in last]
    query = Query(b"1", typecheck_unspecified=True)
    assert [*names, *last] == list(Query.__struct_fields__)
    told = msgspec.msgpack.decode(msgspec.msgpack.encode(query))
    before = msgspec.defstruct("Query", [(name, Any) for name in names], array_like=True)
    assert b"1" == msgspec.msgpack.decode(msgspec.msgpack.encode(told), type=before).body
    older = msgspec.msgpack.encode(told[: len(names)])
    assert not msgspec.msgpack.decode(older, type=Query).typecheck_unspecified


def test_the_environment_is_for_admins_and_servers(language: QueryEngine) -> None:
    """Editors ask for it with a key that may read the schema."""
    asked = Query(b"", schema=SchemaRequest("environment"))
    told = msgspec.json.decode(answered(language, asked).data)

    assert "TimeModule" == told["globals"]["Time"]
    assert "(amount: Number, unit: String) => Time" == told["types"]["Time"]["fields"]["add"]
    reader = msgspec.structs.replace(asked, caller=Caller("server-readonly"))
    assert 403 == answered(language, reader).http_status
