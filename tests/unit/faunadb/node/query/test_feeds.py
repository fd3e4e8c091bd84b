"""Tests for event feeds and streams, from the event source token to the JSON of `/feed/1`."""

import json
import math
from collections.abc import Sequence
from random import Random
from typing import Any

import msgspec
import pytest

from faunadb.errors import InvalidRequest
from faunadb.fql.wire.event_cursors import decode_position
from faunadb.fql.wire.tagged import TIME_SENTINEL
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller, ChangeList, FeedRequest, OpenedStream, Outcome, Query
from faunadb.store import horizon
from faunadb.store.catalog import definitions
from faunadb.store.history.changes import PACKED_CHANGE, Change, KeyRange
from faunadb.store.indexes import history
from support.effort import seeds
from support.node.cluster import Cluster, Host
from support.node.helpers import SECONDS

ROOT = Caller()
INDEXES = (
    "{byKind: {terms: [{field: 'kind'}], values: [{field: 'n'}]},"
    " tagged: {terms: [{field: 'tags', mva: true}]}}"
)


@pytest.fixture
def host() -> Host:
    """Return the leader of a single-member cluster that has collection C with one document."""
    leader = Cluster().elect()
    leader.data(f"Collection.create({{name: 'C', indexes: {INDEXES}}})")
    leader.data("C.create({id: '1', kind: 'a', n: 1, tags: ['x', 'y']})")
    return leader


def token(host: Host, source: str) -> str:
    result: str = host.data(source)
    return result


def request_feed(host: Host, request: FeedRequest, caller: Caller = ROOT) -> Outcome:
    responses = host.submit(Query(request, caller=caller))
    host.cluster.pump()
    (response,) = responses
    return response


def page(host: Host, source: str, **options: Any) -> dict[str, Any]:
    response = request_feed(host, FeedRequest(source, **{"page_size": 16, **options}))
    assert isinstance(response, QueryResponse), response
    body: dict[str, Any] = json.loads(response.data)
    return body


def events(host: Host, source: str, **options: Any) -> list[tuple[str, Any]]:
    """Return a page's events as (type, data). A document is shortened to its ID and `n`."""
    return [(e["type"], summarize(e["data"])) for e in page(host, source, **options)["events"]]


def summarize(data: Any) -> Any:
    if isinstance(data, dict) and "@doc" in data:
        fields = data["@doc"]
        return fields["id"], int(fields["n"]["@int"])
    return int(data["@int"]) if isinstance(data, dict) else data


EVENT_CASES = [
    ("C.all()", "C.create({id: '2', n: 5})", [("add", ("2", 5))]),
    ("C.all()", "C.byId('1')!.update({n: 2})", [("update", ("1", 2))]),
    ("C.all()", "C.byId('1')!.delete()", [("remove", ("1", 1))]),
    ("C.all()", "C.byId('1')!.update({n: 2}); C.byId('1')!.update({n: 3})", [("update", ("1", 3))]),
    ("C.all()", "C.create({id: '2', n: 5}); C.byId('2')!.delete()", []),
    ("C.all()", "C.byId('1')!.delete(); C.create({id: '1', n: 9})", [("update", ("1", 9))]),
    (
        "C.all()",
        "C.create({id: '3', n: 3}); C.create({id: '2', n: 2})",
        [("add", ("2", 2)), ("add", ("3", 3))],
    ),
    ("C.where(.n > 1)", "C.byId('1')!.update({n: 2})", [("add", ("1", 2))]),
    ("C.where(.n < 2)", "C.byId('1')!.update({n: 2})", [("remove", ("1", 1))]),
    ("C.where(.n > 1)", "C.byId('1')!.update({n: 0})", []),
    ("C.all().map(.n + 10)", "C.byId('1')!.update({n: 2})", [("update", 12)]),
    ("C.all().map(.n + 10)", "C.byId('1')!.delete()", [("remove", 11)]),
    (
        "C.all().map(.n).where(x => x > 1).map(x => -x)",
        "C.byId('1')!.update({n: 2})",
        [("add", -2)],
    ),
    ("C.byKind('a')", "C.byId('1')!.update({n: 2})", [("update", ("1", 2))]),
    ("C.byKind('a')", "C.byId('1')!.update({kind: 'b'})", [("remove", ("1", 1))]),
    ("C.byKind('b')", "C.byId('1')!.update({kind: 'b'})", [("add", ("1", 1))]),
    ("C.byKind('a')", "C.byId('1')!.update({other: 1})", []),
    ("C.byKind('b')", "C.byId('1')!.update({n: 2})", []),
    ("C.tagged('x')", "C.byId('1')!.update({tags: ['x']})", []),
    ("C.tagged('y')", "C.byId('1')!.update({tags: ['x']})", [("remove", ("1", 1))]),
    (
        "C.byKind('a')",
        "C.create({id: '2', kind: 'a', n: 7}); C.create({id: '3', kind: 'a', n: 4})",
        [("add", ("3", 4)), ("add", ("2", 7))],
    ),
    ("Set.single(C.byId('1'))", "C.byId('1')!.update({other: 1})", [("update", ("1", 1))]),
    ("Set.single(C.byId('1'))", "C.create({id: '2', n: 5})", []),
    ("Set.single(C.byId('1'))", "C.byId('1')!.delete()", [("remove", ("1", 1))]),
]


@pytest.mark.sampled(6)
@pytest.mark.parametrize(("source", "program", "expected"), EVENT_CASES)
def test_one_event_per_document_and_transaction(
    host: Host, source: str, program: str, expected: list[Any]
) -> None:
    """Only the states before and after the transaction are compared."""
    source_token = token(host, f"{source}.eventSource()")
    host.data(program + "; null" if "delete()" in program else program)

    assert expected == events(host, source_token)


WATCHED = [
    ("C.all()", "(.n)", "C.byId('1')!.update({n: 2})", ["update"]),
    ("C.all()", "(.n)", "C.byId('1')!.update({kind: 'b'})", []),
    ("C.all()", "(.n, .kind)", "C.byId('1')!.update({kind: 'b'})", ["update"]),
    ("C.all()", "(.other)", "C.create({id: '2', n: 1})", ["add"]),
    ("C.all()", "(.other, .n)", "C.create({id: '2', n: 1})", ["add"]),
    ("C.all()", "(.n, .other)", "C.byId('1')!.delete(); null", ["remove"]),
    ("C.all()", "(.n, .kind)", "C.byId('1')!.delete(); null", ["remove"]),
    ("C.all()", "(.tags[0])", "C.byId('1')!.update({tags: ['x', 'z']})", []),
    ("C.all()", "(.tags[1])", "C.byId('1')!.update({tags: ['x', 'z']})", ["update"]),
    ("C.all()", "(.ts)", "C.byId('1')!.update({other: 1})", ["update"]),
    ("C.byKind('a')", "(.n)", "C.byId('1')!.update({n: 3})", ["update"]),
]


@pytest.mark.sampled(4)
@pytest.mark.parametrize(("source", "fields", "program", "expected"), WATCHED)
def test_watched_fields_filter_events(
    host: Host, source: str, fields: str, program: str, expected: list[str]
) -> None:
    """Only an update needs a change of one of the fields."""
    source_token = token(host, f"{source}.eventsOn{fields}")
    host.data(program)

    assert expected == [event["type"] for event in page(host, source_token)["events"]]


def test_event_source_supports_where_and_map(host: Host) -> None:
    source_token = token(host, "C.all().eventsOn(.n).where(.n > 1).map(.n)")
    host.data("C.byId('1')!.update({n: 4})")

    assert [("add", 4)] == events(host, source_token)


def test_feed_excludes_writes_of_query_that_created_source(host: Host) -> None:
    source_token = token(host, "C.create({id: '2', n: 1}); C.all().eventSource()")
    assert [] == events(host, source_token)
    host.data("C.create({id: '3', n: 3})")

    assert [("add", ("3", 3))] == events(host, source_token)


def test_pagination_within_transaction_has_no_gaps_or_duplicates(host: Host) -> None:
    source_token = token(host, "C.all().eventSource()")
    host.data("Set.sequence(10, 20).forEach(i => C.create({id: i, n: i}))")
    host.data("C.byId('15')!.update({n: 0})")
    for size in (1, 2, 3, 11, 16):
        seen: list[Any] = []
        request = FeedRequest(source_token, size)
        while True:
            response = request_feed(host, request)
            assert isinstance(response, QueryResponse)
            body = json.loads(response.data)
            seen += [(e["type"], summarize(e["data"])) for e in body["events"]]
            if not body["has_next"]:
                break
            request = FeedRequest(source_token, size, decode_position(body["cursor"]))
        assert [("add", (str(i), i)) for i in range(10, 20)] + [("update", ("15", 0))] == seen
    assert [] == events(host, source_token, start=decode_position(body["cursor"]))


def test_empty_page_advances_cursor(host: Host) -> None:
    """The cursor of an empty page is its snapshot time."""
    source_token = token(host, "C.all().eventSource()")
    first = page(host, source_token)
    host.data("1")
    second = page(host, source_token, start=decode_position(first["cursor"]))

    assert ([], False) == (second["events"], second["has_next"])
    assert decode_position(first["cursor"]) < decode_position(second["cursor"])


def test_error_event_ends_page_and_next_page_continues_after_it(host: Host) -> None:
    """Earlier events are delivered, and the failing change does not block the feed."""
    source_token = token(host, "C.all().map(d => if (d.n == 3) abort(d.n) else d.n).eventSource()")
    for n in (2, 3, 4):
        host.data(f"C.byId('1')!.update({{n: {n}}})")
    body = page(host, source_token)

    assert ["update", "error"] == [event["type"] for event in body["events"]]
    assert {"code": "abort", "message": "Query aborted.", "abort": {"@int": "3"}} == (
        body["events"][1]["error"]
    )
    assert body["has_next"]
    after = page(host, source_token, start=decode_position(body["cursor"]))
    assert [{"@int": "4"}] == [event["data"] for event in after["events"]]
    host.data("C.byId('1')!.update({n: 3})")
    last = page(host, source_token, start=decode_position(after["cursor"]))
    assert (["error"], False) == ([e["type"] for e in last["events"]], last["has_next"])
    assert [] == events(host, source_token, start=decode_position(last["cursor"]))


def test_index_backfill_produces_no_events(host: Host) -> None:
    source_token = token(host, "C.byKind('a').eventSource()")
    before = page(host, source_token)
    host.data("C.definition.update({indexes: {more: {terms: [{field: 'kind'}]}}})")
    host.cluster.tick(100)
    more = token(host, "C.more('a').eventSource()")

    assert [] == events(host, more, start=decode_position(before["cursor"]))


OLD = ".1900-01-01T00:00:00Z"
INVALID_TOKENS = [
    (OLD, {}, "Invalid request body: invalid event source provided."),
    (".x", {}, "Invalid request body: invalid event source provided."),
    ("x", {}, "Invalid request body: invalid event source provided."),
    ("x", {"stream": True}, "Invalid request body: invalid event source provided"),
]


@pytest.mark.parametrize(("source", "options", "message"), INVALID_TOKENS)
def test_invalid_token_is_rejected(
    host: Host, source: str, options: dict[str, Any], message: str
) -> None:
    """The messages are those of Fauna v10."""
    good = token(host, "C.create({id: '2', n: 1}); C.all().eventSource()").partition(".")[0]
    invalid_token = good + source if source[:1] == "." else source
    response = request_feed(host, FeedRequest(invalid_token, 16, **options))

    assert isinstance(response, InvalidRequest)
    assert message == str(response)


def test_only_feed_can_start_before_its_source(host: Host) -> None:
    """A stream cannot."""
    first_page = page(host, token(host, "C.all().eventSource()"))
    source_token = token(host, "C.create({id: '2', n: 1}); C.all().eventSource()")
    earlier = decode_position(first_page["cursor"])

    assert [("add", ("2", 1))] == events(host, source_token, start=earlier)
    response = request_feed(host, FeedRequest(source_token, 16, earlier, stream=True))
    assert isinstance(response, InvalidRequest)
    assert "can not be before" in str(response)


def test_start_before_retained_history_is_error_event(host: Host) -> None:
    source_token = token(host, "C.all().eventSource()")
    body = page(host, source_token, start=(1, 0))

    assert "invalid_stream_start_time" == body["events"][0]["error"]["code"]
    assert not body["has_next"]


def test_queued_change_that_is_older_than_the_history_ends_the_stream(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the version before it, an update would be reported as an add."""
    source_token = token(host, "C.all().eventSource()")
    host.data("C(1)!.update({n: 2})")
    changes = ((page(host, source_token)["events"][0]["txn_ts"], 0, 1),)
    assert [("update", ("1", 2))] == events(host, source_token, stream=True, changes=changes)
    monkeypatch.setattr(horizon, "HISTORY_MIN_US", 0)

    (event,) = page(host, source_token, stream=True, changes=changes)["events"]
    assert "stream_overflow" == event["error"]["code"]


def test_source_of_deleted_collection_is_rejected(host: Host) -> None:
    source_token = token(host, "C.all().eventSource()")
    host.data("C.definition.delete(); null")
    response = request_feed(host, FeedRequest(source_token, 16))

    assert isinstance(response, InvalidRequest)


@pytest.mark.slow
def test_long_history_is_read_in_worker(host: Host) -> None:
    source_token = token(host, "C.all().eventSource()")
    for start in range(100, 700, 100):
        host.data(f"Set.sequence({start}, {start + 100}).forEach(i => C.create({{id: i, n: i}}))")
    responses = host.submit(Query(FeedRequest(source_token, 1000)))
    host.cluster.pump()
    assert [] == responses
    host.workers.evaluate()()
    (response,) = responses

    assert isinstance(response, QueryResponse)
    assert 600 == len(json.loads(response.data)["events"])


def test_worker_does_not_fill_the_transaction_time_into_a_binary_response(host: Host) -> None:
    """The key of this document contains the bytes of the placeholder."""
    doc_id = int.from_bytes(TIME_SENTINEL)
    host.data(f"C.create({{id: '{doc_id}'}})")
    source_token = token(host, f"Set.single(C('{doc_id}')).eventSource()")
    query, responses = Query(FeedRequest(source_token, 0, stream=True)), list[Any]()
    now_us = host.data("Time.now().toMicros()")
    host.workers.read(query, now_us, math.inf, responses.append)
    host.workers.evaluate()()

    assert TIME_SENTINEL in msgspec.msgpack.decode(responses[0].data, type=OpenedStream).start


@pytest.mark.sampled(2)
@pytest.mark.parametrize("role", ["admin", "@role/Reader"])
@pytest.mark.parametrize("source", ["C.all()", "C.byKind('a')", "C.tagged('x')"])
def test_lists_of_changes_continue_each_other(host: Host, source: str, role: str) -> None:
    host.data("Role.create({name: 'Reader', privileges: {resource: 'C', actions: {read: true}}})")
    source_token = token(host, f"{source}.eventSource()")
    for first, last in ((10, 21), (21, 22), (22, 30)):
        create = "C.create({id: i, kind: 'a', n: -i, tags: ['x']})"
        host.data(f"Set.sequence({first}, {last}).forEach(i => {create})")
    found: list[tuple[int, int, int]] = []
    listed = ChangeList(b"")
    while listed.complete_through_us is None:
        start = found[-1][:2] if found else None
        request = FeedRequest(source_token, 4, start, stream=True, lists_changes=True)
        response = request_feed(host, request, Caller(role))
        assert isinstance(response, QueryResponse)
        listed = msgspec.msgpack.decode(response.data, type=ChangeList)
        found += PACKED_CHANGE.iter_unpack(listed.changes)

    assert sorted(found) == found
    assert list(range(10, 30)) == sorted(doc_id for *_, doc_id in found)


def test_read_privilege_changes_produce_add_and_remove_events(host: Host) -> None:
    """Losing access is a remove with the last readable version. Gaining access is an add."""
    host.data(
        "Role.create({name: 'Reader',"
        " privileges: {resource: 'C', actions: {read: 'doc => doc.n < 10'}}}); null"
    )
    source_token = token(host, "C.all().eventSource()")
    for n in (2, 20, 30, 3):
        host.data(f"C.byId('1')!.update({{n: {n}}})")
    response = request_feed(host, FeedRequest(source_token, 16), Caller(role="@role/Reader"))
    assert isinstance(response, QueryResponse)
    seen = [(e["type"], summarize(e["data"])) for e in json.loads(response.data)["events"]]

    assert [("update", ("1", 2)), ("remove", ("1", 2)), ("add", ("1", 3))] == seen


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        ("C.all()", "read from collection C."),
        ("C.byKind('a')", "read from collection C."),
        ("Set.single(C('1'))", "create a stream on the source document."),
    ],
)
def test_caller_without_read_privilege_cannot_open_feed_or_stream(
    host: Host, source: str, reason: str
) -> None:
    """A token created by another caller grants no privileges."""
    source_token = token(host, f"{source}.eventSource()")
    for request, kind in (
        (FeedRequest(source_token, 16), "event source"),
        (FeedRequest(source_token, 0, stream=True), "stream"),
    ):
        response = request_feed(host, request, Caller(role="client"))
        assert isinstance(response, InvalidRequest)
        text = f"Error evaluating provided {kind}, Insufficient privileges to {reason}"
        assert text == str(response)


def test_unknown_role_cannot_open_feed(host: Host) -> None:
    response = request_feed(
        host, FeedRequest(token(host, "C.all().eventSource()"), 16), Caller(role="@role/No")
    )

    assert isinstance(response, QueryResponse)
    assert 401 == response.http_status


class RecordingSubscriber:
    """A subscriber that records the notifications it receives."""

    def __init__(self) -> None:
        self.changes: list[Change] = []
        self.replaced_count = 0
        self.changes_max = 1000

    def on_changes(self, changes: Sequence[Change]) -> None:
        self.changes += changes

    def on_state_replaced(self) -> None:
        self.replaced_count += 1


def open_stream(host: Host, source: str) -> KeyRange:
    response = request_feed(host, FeedRequest(token(host, source), 0, stream=True))
    assert isinstance(response, QueryResponse)
    stream = msgspec.msgpack.decode(response.data, type=OpenedStream)
    return KeyRange(stream.start, stream.end)


def test_changes_beyond_the_overflow_of_a_subscriber_are_not_computed(host: Host) -> None:
    subscriber = RecordingSubscriber()
    subscriber.changes_max = 3
    host.state.subscriptions.add(open_stream(host, "C.all().eventSource()"), subscriber)

    host.data("Set.sequence(10, 20).forEach(i => C.create({id: i}))")

    assert [10, 11, 12, 13] == [change.doc_id for change in subscriber.changes]


def test_live_notifications_match_history(host: Host) -> None:
    """Streams and feeds report the same changes, in the same order, with the same cursors."""
    sources = ("C.all()", "C.byKind('a')", "C.tagged('x')", "Set.single(C.byId('1'))")
    subscribers = {source: RecordingSubscriber() for source in sources}
    tokens = {}
    for source in sources:
        host.state.subscriptions.add(
            open_stream(host, f"{source}.eventSource()"), subscribers[source]
        )
        tokens[source] = token(host, f"{source}.eventSource()")
    host.data(
        "Set.sequence(5, 9).forEach(i => C.create({id: i, kind: 'a', n: 9 - i, tags: ['x']}))"
    )
    host.data("C.byId('1')!.update({kind: 'b', tags: ['y', 'x', 'z']})")
    host.data("C.byId('6')!.delete(); C.byId('5')!.update({n: 0}); null")
    for source in sources:
        changes = tuple(subscribers[source].changes)
        live = page(host, tokens[source], page_size=100, changes=changes, stream=True)
        past = page(host, tokens[source], page_size=100)
        assert past["events"] == live["events"], source
        assert past["events"]


def test_streams_and_feeds_cause_no_store_transaction(host: Host) -> None:
    source, subscriber = token(host, "C.all().eventSource()"), RecordingSubscriber()
    host.state.subscriptions.add(open_stream(host, "C.all().eventSource()"), subscriber)
    stored, live = host.state.stored, list[Outcome]()
    for n in range(2, 9):
        host.data(f"C.byId('1')!.update({{n: {n}}})")
        request = FeedRequest(source, 1, stream=True, changes=(subscriber.changes[-1],))
        host.member.reads.read_here(Query(request), live.append)

        assert isinstance(response := live.pop(), QueryResponse)
        assert ("1", n) == summarize(json.loads(response.data)["events"][0]["data"])
        assert [("update", ("1", each)) for each in range(2, n + 1)] == events(host, source)
    assert stored == host.state.stored


@pytest.mark.parametrize("seed", seeds(1, 5))
def test_each_change_is_notified_once_wherever_the_flushes_fall(host: Host, seed: int) -> None:
    rng, subscriber = Random(seed), RecordingSubscriber()
    host.state.subscriptions.add(open_stream(host, "C.all().eventSource()"), subscriber)
    for n in range(10, 50):
        host.is_disk_behind = rng.random() < 0.3  # It pauses a flush.
        text = rng.randbytes(rng.choice((1, 1, 1, 30_000))).hex()
        host.data(f"C.create({{id: {n}, n: 0, text: '{text}'}}).id")
        host.is_disk_behind &= rng.random() < 0.5
        host.cluster.tick(rng.choice((0, 1, 60)))
        if not host.is_disk_behind and rng.random() < 0.2:
            host.cluster.tick()
            assert list(range(10, n + 1)) == [change.doc_id for change in subscriber.changes]
    host.state.flush()

    assert list(range(10, 50)) == [change.doc_id for change in subscriber.changes]


def test_subscriber_is_notified_once_when_state_is_replaced(host: Host) -> None:
    """Installing a snapshot ends all subscriptions."""
    subscriber = RecordingSubscriber()
    host.state.subscriptions.add(open_stream(host, "C.all().eventSource()"), subscriber)
    host.state.flush()
    host.state.reopen(host.kv)
    host.state.reopen(host.kv)

    assert 1 == subscriber.replaced_count


def test_follower_notifies_subscribers_of_applied_writes() -> None:
    cluster = Cluster(size=3)
    leader = cluster.elect()
    leader.data("Collection.create({name: 'C'})")
    cluster.tick(20)
    other = next(host for host in cluster.hosts if host is not leader)
    subscriber = RecordingSubscriber()
    other.state.subscriptions.add(open_stream(other, "C.all().eventSource()"), subscriber)
    leader.data("C.create({id: '7'})")
    cluster.tick(20)

    assert [7] == [change.doc_id for change in subscriber.changes]


def test_stream_catches_up_in_small_pages_without_worker(host: Host) -> None:
    source_token = token(host, "C.all().eventSource()")
    host.data("Set.sequence(100, 200).forEach(i => C.create({id: i, n: i}))")
    seen: list[Any] = []
    start: tuple[int, int] | None = None
    more = True
    while more:
        body = page(host, source_token, page_size=129, start=start, stream=True)
        seen += [int(event["data"]["@doc"]["id"]) for event in body["events"]]
        start, more = decode_position(body["cursor"]), body["has_next"]
        assert len(body["events"]) < 100

    assert list(range(100, 200)) == seen
    assert not host.workers.jobs


@pytest.mark.slow
def test_later_pages_use_change_cache_instead_of_worker(host: Host) -> None:
    """The first page of a large collection needs a worker. Later pages read only recent changes."""
    source_token = token(host, "C.all().eventSource()")
    for first in range(100, 4200, 100):
        host.data(f"Set.sequence({first}, {first + 100}).forEach(i => C.create({{id: i, n: i}}))")
    responses = host.submit(Query(FeedRequest(source_token, 16_000)))
    host.cluster.pump()
    host.workers.evaluate()()
    (response,) = responses
    assert isinstance(response, QueryResponse)
    cursor = decode_position(json.loads(response.data)["cursor"])
    host.data("C.byId('150')!.update({n: 0})")

    assert [("update", ("150", 0))] == events(host, source_token, start=cursor)
    assert not host.workers.jobs


def test_event_resolves_transaction_time(host: Host) -> None:
    """This holds for the result of a mapper and for its abort value."""
    mapped = token(host, "C.all().map(d => [TransactionTime(), d.ts]).eventSource()")
    aborted = token(host, "C.all().map(d => abort([TransactionTime(), d.ts])).eventSource()")
    host.data("C.create({id: '5', n: 5})")
    written = {"@time": host.data("C.byId('5')!.ts.toString()")}

    assert [written] * 2 == page(host, mapped)["events"][0]["data"]
    assert [written] * 2 == page(host, aborted)["events"][0]["error"]["abort"]


def test_event_mapper_can_generate_ids(host: Host) -> None:
    """The page is evaluated in a worker, because a read on the event loop cannot generate IDs."""
    source_token = token(host, "C.all().map(d => newId()).eventSource()")
    host.data("C.create({id: '5', n: 5})")
    responses = host.submit(Query(FeedRequest(source_token, 16)))
    host.cluster.pump()
    host.workers.evaluate()()
    (response,) = responses

    assert isinstance(response, QueryResponse)
    assert 1 == len(json.loads(response.data)["events"])


def rebuild_by_kind(host: Host) -> None:
    host.data("C.definition.update({indexes: {byKind: {values: [{field: 'm'}]}}}).name")
    host.cluster.tick(SECONDS)


@pytest.mark.parametrize("sync_documents_max", [0, 128])
@pytest.mark.parametrize("call", ["count()", "reverse().first()!.n"])
def test_event_finds_the_documents_of_an_index_that_was_built_later(
    host: Host, monkeypatch: pytest.MonkeyPatch, sync_documents_max: int, call: str
) -> None:
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", sync_documents_max)
    source_token = token(host, f"C.all().map(d => C.byKind('a').{call}).eventSource()")
    host.data("C.create({id: '2', kind: 'a', n: 2})")
    host.data("C.create({id: '3', kind: 'a', n: 3})")
    rebuild_by_kind(host)
    host.data("C.create({id: '4', kind: 'a', n: 4})")

    assert [("add", 2), ("add", 3), ("add", 4)] == events(host, source_token)


def test_event_is_an_error_if_a_large_index_that_it_calls_was_built_later(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "VERSIONS_MAX", 1)
    source_token = token(host, "C.where(d => C.byKind('a').nonEmpty()).eventSource()")
    host.data("C.create({id: '2', kind: 'a', n: 2})")
    rebuild_by_kind(host)

    (event,) = page(host, source_token)["events"]

    assert "The index `byKind` of `C` has no entries before" in event["error"]["message"]
