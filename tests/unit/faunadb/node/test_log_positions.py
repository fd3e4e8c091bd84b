"""Tests that a write is acknowledged by the commit of its own log entry and fits in one entry."""

from collections import deque

import pytest

from faunadb.model.codec import QueryResponse, Transaction, encode_payload
from faunadb.node.call import Call
from faunadb.node.requests import Outcome
from faunadb.raft.entries import ENTRY_BYTES_MAX, MemberId, Peer, split_entries
from faunadb.raft.events import ChangeOp, ChangeRequested
from faunadb.raft.log import READY_ENTRIES_MAX
from faunadb.raft.messages import AppendEntries, AppendResponse
from faunadb.store.writes.buffer import PAIR_BYTES, TRANSACTION_BYTES_MAX
from faunadb.store.writes.effects import REPLACED_MAX
from support.node import Cluster
from support.node.cluster import query


@pytest.mark.slow
def test_write_submitted_from_callback_is_tracked_by_its_own_index(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Interleave a membership change with more commits than one apply batch holds.

    Further writes are evaluated during the apply, as those that wait for a lease are. The core
    appends the configuration entry between them, and only the entries up to it reach the followers.
    """
    monkeypatch.setattr("faunadb.node.leader.proposals.SHARED_TRANSACTIONS_MAX", 1)
    cluster = Cluster(3)
    leader = cluster.elect()
    others = cluster.others(leader)
    for host in cluster.hosts:
        cluster.cut_links.add(frozenset((host.id, MemberId(4))))  # member 4 is not running yet
    leader.data('Collection.create({name: "A"})')
    cluster.tick(100)
    member, responses = leader.member, list[Outcome]()
    count = 3 * READY_ENTRIES_MAX + 400

    def on_response(number: int) -> None:
        callback = responses.append if number == count - 100 else lambda _: None
        if number in (count - 100, count - 1000):
            member.router.submit(Call(query(f"A.create({{id: {9000 + number}}})"), callback))
            member.router.route()

    for number in range(count):
        text = f"A.create({{id: {1000 + number}}})"
        member.router.submit(Call(query(text), lambda _, n=number: on_response(n)))  # type: ignore[misc]
    member.end_batch()
    leader.sync()
    for other in others:
        other.deliver()
        other.sync()

    inbox, leader.inbox = leader.inbox, deque()
    sender, message = [each for each in inbox if isinstance(each[1], AppendResponse)][-1]
    assert isinstance(message, AppendResponse)
    member.received(cluster.nonce(sender), message)
    leader.submit(query("A.create({id: 2})"))
    configuration_id, _ = member.core.committed_configuration
    fourth = Peer(MemberId(4), "m4", b"4" * 16)
    member.change_membership(
        lambda t: ChangeRequested(t, ChangeOp.ADD_LEARNER, fourth, configuration_id), lambda _: None
    )
    changed, _ = member.core.configuration
    member.end_batch()
    for other in others:
        arrived = [each for each in other.inbox if _last_index(each[1]) <= changed.index]
        other.inbox = deque(arrived)
        other.deliver()
        other.sync()
        other.member.end_batch()
    leader.sync()
    leader.deliver()
    member.end_batch()
    leader.inbox.clear()
    cluster.isolate(leader)

    acknowledged = [response for response in responses if isinstance(response, QueryResponse)]
    exists = cluster.elect(after=leader).data(f"A.byId({9000 + count - 100}).exists()")
    assert not acknowledged or exists is True


def _last_index(message: object) -> int:
    entries = split_entries(message.block) if isinstance(message, AppendEntries) else ()
    return entries[-1].index if entries else 0


@pytest.mark.parametrize("value_bytes", [0, 1, 200, 300, 70_000])
@pytest.mark.parametrize("prefix_bytes", [12, 250, 300])
def test_largest_transaction_fits_in_log_entry(prefix_bytes: int, value_bytes: int) -> None:
    """A leader that cannot encode an admitted transaction would crash, and so would the next."""
    pairs = 50
    writes = tuple((bytes(prefix_bytes + 8), bytes(value_bytes)) for _ in range(pairs))
    bare = len(encode_payload(Transaction(ts=1 << 50, ceiling=1 << 50, writes=())))
    logged = len(encode_payload(Transaction(ts=1 << 50, ceiling=1 << 50, writes=writes)))

    assert logged - bare <= pairs * (prefix_bytes + value_bytes + PAIR_BYTES) + 4
    assert TRANSACTION_BYTES_MAX + (1 << 20) <= ENTRY_BYTES_MAX


def test_replaced_versions_fit_beside_the_largest_transaction() -> None:
    replaces = ((TRANSACTION_BYTES_MAX, 1 << 60),) * REPLACED_MAX

    size_bytes = len(encode_payload(Transaction(1, 1, (), replaces=replaces)))

    assert size_bytes <= (ENTRY_BYTES_MAX - TRANSACTION_BYTES_MAX) / 3
