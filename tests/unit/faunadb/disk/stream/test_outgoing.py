"""Tests of the expiry, the limits and the backpressure of outgoing transfers."""

from random import Random

import pytest

from faunadb.disk.stream.blocks import Block, Position
from faunadb.disk.stream.outgoing import (
    INDEX_WAIT_S,
    RESPONSIVE_S,
    RESUMABLE_S,
    SENDERS_MAX,
    OutgoingTransfers,
    Transfer,
)
from faunadb.disk.stream.sender import SenderLimits, StreamAborted
from faunadb_sim.disk import SimDisk, SimEngines
from support.disk.streams import History


class Member:
    def __init__(self) -> None:
        self.now_s = 0.0
        self.history = History(SimEngines(SimDisk(Random(0))).open("state"), Random(1))
        limits = SenderLimits(pairs_bytes=4000, block_bytes=6000, backlog_bytes=2000)
        self.outgoing = OutgoingTransfers(
            self.history.state, limits, lambda: self.now_s, Random(2).randbytes
        )

    def open(self, *, is_for_peer: bool = True) -> Transfer:
        return self.outgoing.open(Position(), is_for_peer=is_for_peer)


def next_block(transfer: Transfer) -> Block:
    read = transfer.begin_block()
    block = read.run()
    transfer.end_block(read)
    return block


@pytest.mark.parametrize(("pause_s", "number"), [(RESUMABLE_S, 2), (RESUMABLE_S + 1, 1)])
def test_transfer_can_be_resumed_for_a_limited_time(pause_s: float, number: int) -> None:
    member = Member()
    first = member.open()
    position = next_block(first).position
    first.close()
    member.now_s += pause_s

    assert number == next_block(member.outgoing.open(position, is_for_peer=True)).position.number
    assert 1 == len(member.history.state.senders)


def test_resumption_ends_the_earlier_connection() -> None:
    member = Member()
    first = member.open(is_for_peer=False)
    second = member.outgoing.open(next_block(first).position, is_for_peer=False)

    with pytest.raises(StreamAborted):
        first.begin_block()
    first.close()
    assert 2 == next_block(second).position.number


def test_backups_leave_a_sender_for_a_peer() -> None:
    member = Member()
    for _ in range(SENDERS_MAX - 1):
        member.open(is_for_peer=False)
    with pytest.raises(StreamAborted):
        member.open(is_for_peer=False)
    for _ in range(5):
        member.open().close()

    assert SENDERS_MAX == len(member.history.state.senders)


def test_stalled_download_gives_up_its_place() -> None:
    member = Member()
    stalled = [member.open(is_for_peer=False) for _ in range(SENDERS_MAX - 1)]
    member.now_s += RESUMABLE_S + 1

    assert next_block(member.open(is_for_peer=False))
    with pytest.raises(StreamAborted):
        stalled[0].begin_block()


def test_writes_wait_only_for_a_receiver_that_responds() -> None:
    member = Member()
    transfer = member.open()
    next_block(transfer)
    assert not member.outgoing.are_behind
    member.history.commit(100)
    assert member.outgoing.are_behind
    member.now_s += RESPONSIVE_S
    assert not member.outgoing.are_behind
    transfer.close()
    assert not member.outgoing.are_behind


@pytest.mark.parametrize("is_for_peer", [False, True])
def test_log_is_needed_from_the_last_block_until_a_peer_has_installed(is_for_peer: bool) -> None:
    member = Member()
    transfer = member.open(is_for_peer=is_for_peer)
    while not next_block(transfer).metadata:
        assert member.outgoing.installing_index is None
    member.history.commit(100)

    assert (1 if is_for_peer else None) == member.outgoing.installing_index
    assert not member.outgoing.are_behind
    transfer.close()
    assert member.outgoing.installing_index is None


def test_transfer_fails_if_the_state_does_not_reach_the_index() -> None:
    member = Member()
    transfer = member.outgoing.open(Position(), 5, is_for_peer=True)
    assert not any(next_block(transfer).metadata for _ in range(20))
    member.now_s += INDEX_WAIT_S + 1

    with pytest.raises(StreamAborted, match="needs index 5"):
        transfer.begin_block()
