"""Tests for the kinds of request: their declarations, their authorization and their growth."""

from typing import Any, get_args

import msgspec
import pytest

from faunadb.errors import Malformed
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.exports import ExportRequest
from faunadb.model.audit import Actor
from faunadb.model.codec import QueryResponse
from faunadb.node.query.handlers import HANDLERS
from faunadb.node.requests import (
    Access,
    Bulk,
    Caller,
    Export,
    FeedRequest,
    Fql,
    Import,
    IndexBuild,
    Kind,
    LiveQuery,
    LoadStep,
    Query,
    RequestKind,
    SchemaCall,
)
from faunadb.node.routing.messages import decode_node_message
from faunadb.store.catalog.index_builds import BuildStep
from support.node import Cluster

EXAMPLES: list[Kind] = [
    Fql(b"q", "simple", typecheck=None, hints=True),
    FeedRequest("t", 16, (7, 1), stream=True),
    SchemaCall(SchemaRequest("put")),
    Export(ExportRequest()),
    Import(b"i"),
    Bulk(b"b"),
    IndexBuild(BuildStep(8, 9)),
    LiveQuery(Fql(b"q"), 7),
    LoadStep(b"l", Actor("certificate"), "::1", 9, "6f"),
]


class Undeclared(RequestKind, frozen=True, tag=0):
    """A kind that declares only what it must, and is not a member of `Kind`."""

    access = Access.READ
    denied_action = "undeclared"


def name(value: object) -> str:
    return type(value).__name__


def test_every_kind_is_in_the_union() -> None:
    declared = {each for each in RequestKind.__subclasses__() if each.__module__ != __name__}

    assert declared == set(get_args(Kind))


def test_every_kind_has_an_example() -> None:
    assert set(get_args(Kind)) == set(map(type, EXAMPLES))


def test_every_kind_of_client_request_has_a_handler() -> None:
    assert set(get_args(Kind)) - {IndexBuild, LoadStep} == set(HANDLERS)


@pytest.mark.parametrize("kind", EXAMPLES, ids=name)
def test_kind_declares_its_access_and_its_denied_action(kind: Kind) -> None:
    assert isinstance(kind.access, Access)
    assert (kind.access is Access.UNKNOWN) == isinstance(kind, Fql)
    assert isinstance(kind.denied_action, str)
    assert kind.has_txn_time or kind.access is Access.READ


def test_only_reviewed_handlers_authorize_their_own_callers() -> None:
    reviewed = {Fql, FeedRequest, SchemaCall, LiveQuery}

    assert reviewed == {type(kind) for kind in EXAMPLES if kind.admin_only is None}


@pytest.mark.parametrize(
    ("role", "status"), [("admin", 200), ("server", 403), ("server-readonly", 403)]
)
def test_new_kind_needs_only_a_handler_and_is_refused_to_all_but_admins(
    monkeypatch: pytest.MonkeyPatch, role: str, status: int
) -> None:
    monkeypatch.setitem(HANDLERS, Undeclared, lambda *_: QueryResponse(200, b"1", "", 0, 0))
    host = Cluster(1).elect()

    responses = host.submit(Query(Undeclared(), Caller(role)))
    host.cluster.pump()
    while host.workers.jobs:
        host.workers.evaluate()()

    (response,) = responses
    assert status == response.http_status
    assert (status == 403) == (response.denial is not None)


@pytest.mark.parametrize("value", [Query(Fql(b"1", typecheck=None)), *EXAMPLES], ids=name)
def test_field_can_be_appended(value: Query | Kind) -> None:
    """During an upgrade, an old member ignores the field and a new member uses its default."""
    fields = [*((field, Any) for field in value.__struct_fields__), ("added", int, 7)]
    next_type = msgspec.defstruct("Next", fields, array_like=True, tag=value.__struct_config__.tag)

    received = msgspec.msgpack.decode(msgspec.msgpack.encode(value), type=next_type)

    assert 7 == msgspec.structs.asdict(received)["added"]
    assert value == msgspec.msgpack.decode(msgspec.msgpack.encode(received), type=type(value))


def test_forwarded_request_of_unknown_kind_is_malformed() -> None:
    with pytest.raises(Malformed):
        decode_node_message(msgspec.msgpack.encode([1, 1, Query(Undeclared())]))
