"""Tests of events that are older than an index on which they depend."""

import re
from typing import Any

import pytest

from faunadb.node.requests import FeedRequest
from faunadb.store.catalog import definitions
from faunadb.store.history.changes import Change
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.indexes import history
from support.fql.engine_store import EngineStore

READER = "@role/R"
REBUILD = "M.definition.update({indexes: {byKind: {values: [{field: 'n'}]}}}).name"
BUILD_ALL = """M.definition.update({constraints: [{unique: ['n']}], indexes: {
  byKind: {values: [{field: 'n'}], aggregates: [{kind: 'sum', field: '.n'}]},
  byTag: {terms: [{field: 'tags', mva: true}]}, byNested: {terms: [{field: 'a.b'}]},
  sorted: {values: [{field: 'n'}]}, search: {text: [{field: 'body'}]}}}).name"""
READS = [
    "M.byKind('a').map(.n).toArray()",
    "M.byKind('a').count()",
    "M.byKind('a').map(.n).sum()",
    "M.byKind('a').where(.n > 1).count()",
    "M.where(.kind == 'a').count()",
    "M.where(.kind == 'a').map(.n).sum()",
    "M.firstWhere(.n == 2)?.n",
    "M.where(.tags.includes('x')).count()",
    "M.where(.a.b == 1).count()",
    "M.all().order(desc(.n)).first()?.n",
    "M.all().map(.kind).distinct().toArray()",
    "M.all().map(.n).distinct().toArray()",
    "Set.paginate(M.byKind('a').map(.n).paginate(1).after!).data",
    "at (Time.now().subtract(1, 'milliseconds')) { M.byKind('a').count() }",
    "at (Time.now().subtract(1, 'milliseconds')) { M.where(.kind == 'a').count() }",
]


@pytest.fixture
def store() -> EngineStore:
    store = EngineStore(typechecked=False)
    store.data("""Collection.create({name: 'M', indexes: {byKind: {terms: [{field: 'kind'}]}}})
        Function.create({name: 'isOpen', body: "() => M.byKind('a').nonEmpty()"})
        Collection.create({name: 'T', computed_fields: {open: {body: 't => isOpen()'}}})""")
    store.data("""[1, 2].forEach(n =>
        M.create({id: n, kind: 'a', n: n, tags: ['x'], a: {b: 1}, body: 'word'}))""")
    return store


def events(store: EngineStore, token: str, who: str = "admin", **options: Any) -> Any:
    """Return the data or the error message of each event, or the message of an invalid request."""
    page = store.feed(FeedRequest(token, 16, **options), who)
    return page.get("invalid") or [e.get("data") or e["error"]["message"] for e in page["events"]]


def grant(store: EngineStore, predicate: str) -> None:
    role = "Role.create({name: 'R', privileges: {resource: 'T', actions: {read: p}}})"
    store.data(role, p=predicate)


@pytest.mark.sampled(4)
@pytest.mark.parametrize("read", READS)
def test_later_build_does_not_change_an_event(store: EngineStore, read: str) -> None:
    token = store.data(f"T.all().map(t => [{read}]).eventSource()")
    store.data("T.create({})")
    (expected,) = events(store, token)
    store.data(BUILD_ALL)

    assert isinstance(expected, list)
    assert [expected] == events(store, token)


def test_search_in_a_later_index_is_an_error(store: EngineStore) -> None:
    token = store.data("T.all().map(t => M.search('word').count()).eventSource()")
    store.data("T.create({})")
    store.data(BUILD_ALL)

    (message,) = events(store, token)

    assert "The index `search` of `M` has no entries before" in message


@pytest.mark.parametrize(
    "predicate",
    ["t => M.byKind('a').nonEmpty()", "t => isOpen()", "t => t.open"],
)
def test_feed_fails_if_its_role_cannot_read_an_index(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch, predicate: str
) -> None:
    monkeypatch.setattr(history, "VERSIONS_MAX", 1)
    grant(store, predicate)
    token = store.data("T.all().map(.s).eventSource()", READER)
    store.data("T.create({s: 'old'})")
    store.data(REBUILD)
    store.data("T.create({s: 'new'})")

    message = events(store, token, READER)

    assert "the index `byKind` of `M`" in message
    (built_us,) = re.findall(r"`start_ts` (\d+)", message)
    assert ["new"] == events(store, token, READER, start=(int(built_us), 0))


def test_feed_fails_if_the_former_index_of_its_role_may_have_been_removed(
    store: EngineStore,
) -> None:
    store.data("T.definition.update({history_days: 1}).name")
    grant(store, "t => isOpen()")
    token = store.data("T.all().eventSource()", READER)
    store.data(REBUILD)
    store.now_us += HISTORY_MIN_US

    assert "the index `byKind` of `M`" in events(store, token, READER)


def test_feed_can_start_before_an_index_that_is_older_than_its_collection(
    store: EngineStore,
) -> None:
    predicate = "t => M.byKind('a').nonEmpty()"
    store.data("Collection.create({name: 'New', history_days: 1}).name")
    actions = {"read": predicate, "history_read": predicate}
    store.data("Role.create({name: 'Late', privileges: {resource: 'New', actions: a}})", a=actions)
    store.data("New.create({s: 'first'})")
    token = store.data("New.all().map(.s).eventSource()", "@role/Late")

    start = store.now_us - 2 * HISTORY_MIN_US, 0
    assert ["first"] == events(store, token, "@role/Late", start=start)


MEMBER = "@doc/U/1"
ROLES = {  # The predicates of a membership and of the `read` privilege.
    "privilege": (None, "t => isOpen()"),
    "membership": ("u => isOpen()", True),
}


def grant_to_member(store: EngineStore, place: str) -> None:
    """Give `MEMBER` the role R, and another one that lets it list `T` but read nothing."""
    store.data("Collection.create({name: 'U'}).name")
    store.data("U.create({id: 1}).id")
    role = """Role.create({name: name, membership: {resource: 'U', predicate: member},
        privileges: {resource: 'T', actions: {read: read}}}).name"""
    store.data(role, name="R", member=ROLES[place][0], read=ROLES[place][1])
    store.data(role, name="Guest", member=None, read="t => false")


@pytest.mark.parametrize("place", ROLES)
def test_feed_does_not_pass_the_time_in_which_the_index_of_its_role_was_built(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    """The predicate failed during the build, which denied the documents of that time."""
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    grant_to_member(store, place)
    token = store.data("T.all().map(.s).eventSource()", MEMBER)
    store.data(REBUILD)
    store.data("T.create({s: 'during'}).id")

    assert "is being built" in events(store, token, MEMBER)
    while store.build_step():
        pass
    store.data("T.create({s: 'after'})")
    message = events(store, token, MEMBER)

    assert "the index `byKind` of `M`" in message
    (built_us,) = re.findall(r"`start_ts` (\d+)", message)
    assert ["after"] == events(store, token, MEMBER, start=(int(built_us), 0))


@pytest.mark.parametrize("place", ROLES)
def test_feed_keeps_its_events_if_the_index_of_its_role_was_usable_throughout(
    store: EngineStore, place: str
) -> None:
    grant_to_member(store, place)
    token = store.data("T.all().map(.s).eventSource()", MEMBER)
    store.data("T.create({s: 'before'})")
    store.data(REBUILD)
    store.data("T.create({s: 'after'})")

    assert ["before", "after"] == events(store, token, MEMBER)


@pytest.mark.parametrize("place", ROLES)
def test_feed_fails_while_the_index_of_its_role_has_failed(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    grant_to_member(store, place)
    token = store.data("T.all().map(.s).eventSource()", MEMBER)
    store.data("M.create({kind: 'a', n: Array.sequence(0, 2000)}).id")
    values = "[{field: 'n', mva: true}, {field: 'n', mva: true, order: 'desc'}]"
    store.data(REBUILD.replace("[{field: 'n'}]", values))
    while store.build_step():
        pass
    store.data("T.create({s: 'hidden'}).id")

    assert "which has failed" in events(store, token, MEMBER)


def test_failure_does_not_reveal_a_hidden_write(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "VERSIONS_MAX", 1)
    store.data("T.definition.update({indexes: {byPay: {terms: [{field: 'pay'}]}}}).name")
    grant(store, "t => M.byKind(t.kind).nonEmpty()")
    right, wrong = store.data("[1, 2].map(pay => T.byPay(pay).eventSource())", READER)
    store.data("T.create({kind: 'hidden', pay: 1})")
    store.data(REBUILD)

    assert events(store, wrong, READER) == events(store, right, READER)


def test_role_that_does_not_call_the_index_keeps_its_events(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "VERSIONS_MAX", 1)
    grant(store, "t => M.byId('1').exists()")
    token = store.data("T.all().map(.s).eventSource()", READER)
    store.data("T.create({s: 'old'})")
    store.data(REBUILD)

    assert ["old"] == events(store, token, READER)


def test_live_stream_fails_only_for_a_change_before_the_build(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "VERSIONS_MAX", 1)
    grant(store, "t => isOpen()")
    token = store.data("T.all().map(.s).eventSource()", READER)
    store.data("T.create({id: 1, s: 'old'})")
    old = Change(store.now_us, 0, 1)
    store.data(REBUILD)
    store.data("T.create({id: 2, s: 'new'})")
    new = Change(store.now_us, 0, 2)

    assert "the index `byKind`" in events(store, token, READER, stream=True, changes=(old, new))
    assert ["new"] == events(store, token, READER, stream=True, changes=(new,))
    assert [] == events(store, token, READER, stream=True, changes=())


def test_source_on_a_rebuilt_index_is_invalid(store: EngineStore) -> None:
    token = store.data("M.byKind('a').eventSource()")
    store.data(REBUILD)

    assert "invalid event source" in events(store, token)
