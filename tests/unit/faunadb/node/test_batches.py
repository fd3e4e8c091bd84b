"""Tests that the queries of one batch share their work and stay separate transactions.

See safety rule 33 in docs/internals/safety.md.
"""

from collections.abc import Sequence

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.errors import DeadlineExceeded, OutcomeUnknown, TooManyPending
from faunadb.model.codec import (
    HashPoint,
    QueryResponse,
    RequestId,
    Transaction,
    decode_payload,
    transactions_in,
)
from faunadb.node.call import Call
from faunadb.node.leader.proposals import SHARED_COST_MAX
from faunadb.node.overload.pauses import SLICE_S
from faunadb.node.requests import Outcome, Query
from faunadb.node.routing.messages import (
    BATCH_BYTES_MAX,
    ForwardBatch,
    Forwarded,
    ForwardedBatch,
    decode_node_message,
    encode_in_batches,
)
from faunadb.node.run_queue import RunQueue
from faunadb.node.tenants.tenant import Tenant
from faunadb.raft.entries import Entry, Index
from faunadb.store.history.changes import Change, KeyRange
from faunadb.store.keyspace import keys
from faunadb.store.replicated.idempotency import RequestTable, request_pairs
from support.node import Cluster, Host
from support.node.cluster import Clock, query
from support.node.helpers import SECONDS, stall_log, statuses, value
from support.store import MemoryKeyValue
from support.texts import incompressible_text

INCREMENT = "let a = A.byId(1)!\na.update({left: a.left + 1}).left"


def creates(count: int, text: str = "") -> list[Query]:
    return [query(f"A.create({{n: {n}, text: '{text}'}}).n") for n in range(count)]


def only(submitted: Sequence[list[Outcome]]) -> list[Outcome]:
    return [outcome for (outcome,) in submitted]


def timestamps(outcomes: Sequence[Outcome]) -> list[int]:
    return [each.txn_ts for each in outcomes if isinstance(each, QueryResponse)]


def entry_sizes(host: Host, after: Index) -> list[int]:
    """Return the number of transactions in each log entry after an index."""
    entries = host.member.core.entries_after(after)
    return [len(transactions_in(decode_payload(entry.payload))) for entry in entries]


def message_types(host: Host) -> list[type]:
    """Return the types of the non-Raft messages that wait in the inbox."""
    return [type(decode_node_message(m[1])) for _, m in host.inbox if isinstance(m, tuple)]


def request_keys(host: Host) -> int:
    host.state.flush()
    with host.kv.read() as reader:
        return len(list(reader.scan(keys.REQUESTS, keys.REQUESTS_END)))


def test_forwarded_writes_share_a_message_an_entry_and_a_record(three: Cluster) -> None:
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    before, keys_before = leader.state.applied, request_keys(leader)
    submitted = follower.submit_all(creates(10))
    assert [ForwardBatch] == message_types(leader)
    leader.deliver()
    leader.member.end_batch()
    for host in (follower, leader):
        host.deliver()
        host.sync()
        host.member.end_batch()
    assert [ForwardedBatch] == message_types(follower)
    three.pump()

    assert list(range(10)) == [value(outcome) for outcome in only(submitted)]
    assert [10, 0] == entry_sizes(leader, before), "and the lease of the invited follower"
    assert keys_before + 1 == request_keys(leader)


def test_each_transaction_has_its_own_timestamp_and_outcome(three: Cluster) -> None:
    """The second insert conflicts with the first, and the aborted update leaves no trace."""
    leader = three.leaders()[-1]
    before = leader.state.applied
    insert = query("A.create({name: 'x'}).name")
    aborted, late = query(f"{INCREMENT}\nabort(0)"), query(INCREMENT, timeout_ms=0)
    batch = [query(INCREMENT), insert, aborted, insert, late, query(INCREMENT)]
    submitted = leader.submit_all(batch)
    three.pump()
    outcomes = only(submitted)

    assert [200, 200, 400, 400, DeadlineExceeded, 200] == statuses(outcomes)
    assert (6, 7) == (value(outcomes[0]), value(outcomes[-1]))
    assert sorted(set(timestamps(outcomes))) == timestamps(outcomes)
    assert [3] == entry_sizes(leader, before)


def test_each_proposed_write_keeps_its_deadline(one: Host) -> None:
    stall_log(one)
    short, long = one.submit_all([query("A.create({}).id", timeout_ms=ms) for ms in (100, 9000)])
    one.cluster.tick(SECONDS // 4)
    assert ([OutcomeUnknown], []) == (statuses(short), long)
    one.log.stalled = False
    one.cluster.tick()

    assert [OutcomeUnknown, 200] == statuses(short + long)


def test_resent_batch_is_applied_once_and_gets_its_own_responses(three: Cluster) -> None:
    """The first leader commits the batch, but its responses are lost."""
    leader = three.leaders()[-1]
    follower, third = three.others(leader)
    submitted = follower.submit_all([query(INCREMENT)] * 5)
    for host in (leader, follower, third, leader):
        host.deliver()
        host.member.end_batch()
        host.sync()
    three.isolate(leader)
    assert [[]] * 5 == submitted
    successor = three.elect(after=leader)
    three.tick(SECONDS)

    assert [6, 7, 8, 9, 10] == [value(outcome) for outcome in only(submitted)]
    assert 10 == successor.data("A.byId(1)!.left")


def test_group_that_spans_entries_and_pages_is_found() -> None:
    """Only the positions that were applied are known."""
    requests = [RequestId(5, b"g" * 15 + bytes([position])) for position in range(256)]
    applied = [
        Transaction(n, n, (), request, QueryResponse(200, bytes(500), "", n, 0))
        for n, request in enumerate(requests)
        if n % 5 != 1
    ][::-1]
    kv = MemoryKeyValue()
    for entry in (applied[:1], applied[1:100], applied[100:]):
        kv.pairs.update(request_pairs(entry))
    with kv.read() as reader:
        table = RequestTable(reader)
        found = [record.ts for request in requests if (record := table.find(request))]

    assert [n for n in range(256) if n % 5 != 1] == found
    assert max(map(len, kv.pairs.values())) < 4050


def test_command_follows_the_transactions_before_it(one: Host) -> None:
    assert one.member.leadership.leader is not None
    before = one.state.applied
    one.submit_all(creates(2))
    one.member.leadership.leader.propose(HashPoint())
    one.submit_all(creates(3))
    one.cluster.pump()

    assert [2, 0, 3] == entry_sizes(one, before)


def test_audited_transaction_has_an_entry_of_its_own(one: Host) -> None:
    before, audited = one.state.applied, list[Entry]()
    one.member.on_audited = audited.append
    one.submit_all([*creates(2), query("Collection.create({name: 'B'})"), *creates(2)])
    one.cluster.pump()

    assert [2, 1, 2] == entry_sizes(one, before)
    assert [before + 2] == [entry.index for entry in audited]


def test_full_entry_is_followed_by_another(one: Host) -> None:
    before = one.state.applied
    one.submit_all(creates(12, incompressible_text(SHARED_COST_MAX.stored // 10)))
    one.cluster.pump()
    sizes = entry_sizes(one, before)

    assert 12 == sum(sizes)
    assert 1 < max(sizes) < 10


def test_writes_are_admitted_one_by_one_when_space_is_short(one: Host) -> None:
    before, one.snapshots.room_bytes = one.state.applied, 20_000
    submitted = one.submit_all([*creates(2), *creates(1, incompressible_text(30_000)), *creates(1)])
    one.cluster.tick(SECONDS // 2)

    assert [200, 200, TooManyPending, 200] == statuses(only(submitted))
    assert [1, 1, 1] == entry_sizes(one, before)


def test_subscriber_is_notified_of_each_transaction(one: Host) -> None:
    class Recorder(list[list[int]]):
        changes_max = 100
        __hash__ = object.__hash__  # type: ignore[assignment]

        def on_changes(self, changes: Sequence[Change]) -> None:
            self.append([change.position.ts for change in changes])

        def on_state_replaced(self) -> None:
            raise AssertionError("no snapshot is installed")

    one.data("A.create({})")
    one.state.flush()
    with one.kv.read() as reader:
        newest, _ = next(reader.scan(keys.DOCUMENTS, keys.INDEXES, reverse=True))
    head, notified = newest[: keys.HEAD_BYTES], Recorder()
    one.state.subscriptions.add(KeyRange(head, head + b"\xff" * 32), notified)
    submitted = one.submit_all(creates(3))
    one.cluster.pump()

    assert [[ts] for ts in timestamps(only(submitted))] == notified


def test_reads_of_a_batch_share_one_reader(one: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    one.data("A.all().count()")
    submitted = one.submit_all([query("A.all().count()")] * 10)
    opened, read = [], one.kv.read
    monkeypatch.setattr(one.kv, "read", lambda: opened.append(1) or read())
    one.cluster.pump()

    assert [0] * 10 == [value(outcome) for outcome in only(submitted)]
    assert 1 == len(opened)


def test_writes_with_a_key_cause_no_store_commit_of_their_own(one: Host) -> None:
    secret = one.data("Key.create({role: 'server'}).secret")
    caller = Authenticator("root").caller(f"Bearer {secret}")
    one.data("A.create({}).id", caller=caller)
    before = one.state.stored
    for _ in range(3):
        one.data("A.create({}).id", caller=caller)

    assert before == one.state.stored


def test_batch_that_exceeds_the_slice_waits_by_tenant() -> None:
    """The tenant with one item does not wait for all the items of the other."""
    now_s, done, group_sizes = [0.0], list[str](), list[int]()
    queue = RunQueue(Clock(lambda: now_s[0]))

    def process(items: Sequence[Call]) -> None:
        group_sizes.append(len(items))
        for item in queue.in_slice(items, process):
            now_s[0] += SLICE_S * 0.3
            done.append(chr(*item.query.tenant.path))

    queries = [query("0", tenant=Tenant((ord(name),))) for name in "a" * 20 + "b"]
    process([Call(each, deadline_s=60.0, on_done=lambda *_: None) for each in queries])
    assert 4 == len(done)
    queue.next_slice()
    assert (8, True) == (len(done), "b" in done)
    while queue:
        queue.next_slice()
    assert 21 == len(done)
    assert [21, 16, 1, 14] == group_sizes[:4]


def test_large_response_is_sent_alone() -> None:
    small, large = (QueryResponse(200, bytes(n), "", 1, 1) for n in (10, BATCH_BYTES_MAX))
    sent = [Forwarded(n, each) for n, each in enumerate([small, small, large, small])]
    received = [decode_node_message(body) for _, body in encode_in_batches(sent)]

    assert [ForwardedBatch(sent[:2]), sent[2], sent[3]] == received
