"""Tests of the limits of outgoing transfers, the log that they hold, and their backpressure."""

from random import Random

import pytest
from msgspec.structs import replace

from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.brake import COMPACTION, RESPONSIVE_S
from faunadb.disk.stream.outgoing import (
    BACKUPS_MAX,
    BRAKING_RESTARTS_MAX,
    INDEX_WAIT_S,
    RESUMABLE_S,
    STALLED_S,
    Purpose,
    StreamAborted,
    Transfer,
)
from faunadb.disk.stream.sender import SenderLimits
from faunadb.ports import NO_HOLD, LogHold
from faunadb.raft.entries import MemberId
from faunadb.store.keyspace import keys
from support.disk.history import History, Source, in_memory
from support.disk.streams import next_block

LIMITS = SenderLimits(pairs_bytes=3000, entries_bytes=3000, burst_bytes=2000, floor_bytes_s=300)
PEER = MemberId(2)


class Member:
    def __init__(self, limits: SenderLimits = LIMITS) -> None:
        self.now_s = 0.0
        self.history = History(in_memory(), Random(1), key_count=300)
        self.outgoing = self.history.outgoing(limits, lambda: self.now_s)

    def open(self, purpose: Purpose = Purpose.MEMBER) -> Transfer:
        to = PEER if purpose is Purpose.MEMBER else MemberId(0)
        return self.outgoing.open(purpose, Position(), to=to)

    def deliver_block(self, transfer: Transfer) -> None:
        """Send a block to `PEER`, and pace the writes as the leader does."""
        transfer.acknowledge(next_block(transfer).position)
        self.outgoing.brakes.pace(self.outgoing.take_work())

    @property
    def is_braking(self) -> bool:
        return self.outgoing.brakes.are_engaged

    def write(self, size_bytes: int) -> None:
        for _ in range(size_bytes // 500):
            self.history.insert(keys.document_prefix(0, 1, 1), 500)

    def wait(self, seconds: float) -> None:
        self.now_s += seconds
        self.outgoing.expire()


@pytest.mark.parametrize("is_closed", [False, True])
def test_log_is_held_for_a_limited_time_after_the_last_block(is_closed: bool) -> None:
    member = Member()
    position = next_block(member.history.outgoing(LIMITS).open(Purpose.BACKUP, Position())).position
    transfer = member.outgoing.open(Purpose.BACKUP, position)
    member.write(1000)
    next_block(transfer)
    if is_closed:
        transfer.close()
    member.wait(0)

    member.wait(RESUMABLE_S)
    assert position.applied == member.outgoing.held_index(is_short=False)
    member.wait(1)
    assert member.outgoing.held_index(is_short=False) is None
    with pytest.raises(StreamAborted):
        transfer.begin_block()


@pytest.mark.parametrize("purpose", Purpose)
def test_short_volume_holds_the_log_only_while_a_snapshot_advances(purpose: Purpose) -> None:
    member = Member()
    position = next_block(member.open(purpose)).position

    expected = None if purpose is Purpose.BACKUP else position.applied
    assert expected == member.outgoing.held_index(is_short=True)
    member.wait(RESPONSIVE_S)
    assert member.outgoing.held_index(is_short=True) is None


def test_number_of_backups_is_limited_but_a_stalled_one_gives_up_its_place() -> None:
    member = Member()
    stalled, *others = [member.open(Purpose.BACKUP) for _ in range(BACKUPS_MAX)]
    with pytest.raises(StreamAborted, match="already serves"):
        member.open(Purpose.BACKUP)
    assert next_block(member.open(Purpose.MEMBER))
    member.wait(STALLED_S)
    assert all(map(next_block, others))

    assert next_block(member.open(Purpose.BACKUP))
    with pytest.raises(StreamAborted):
        stalled.begin_block()


@pytest.mark.parametrize("purpose", Purpose)
def test_other_members_hold_the_log_except_for_a_compaction(purpose: Purpose) -> None:
    source, other = Member(), Member()
    position = next_block(source.open(purpose)).position
    source.outgoing.running[0].close()
    transfer = source.outgoing.open(purpose, position)
    other.outgoing.hold_log(PEER, source.outgoing.log_hold())

    is_held = purpose is not Purpose.COMPACTION
    assert is_held == (other.outgoing.held_index(is_short=False) is not None)
    assert NO_HOLD == other.outgoing.log_hold(), "members must not keep each other's holds alive"
    transfer.close()
    source.wait(0)
    source.wait(RESUMABLE_S + 1)
    other.outgoing.hold_log(PEER, source.outgoing.log_hold())
    assert other.outgoing.held_index(is_short=False) is None


def test_holds_of_a_silent_source_expire() -> None:
    member = Member()
    outgoing = member.outgoing
    outgoing.hold_log(PEER, LogHold(resumable=3, unsent=5, installing=7))

    def holds() -> tuple[int | None, ...]:
        short, ample = (outgoing.held_index(is_short=each) for each in (True, False))
        return ample, short, outgoing.installing_index

    assert (3, 5, 7) == holds()
    member.wait(RESPONSIVE_S)
    assert (3, None, None) == holds()
    member.wait(RESUMABLE_S)
    assert (None, None, None) == holds()


def test_only_the_blocks_that_a_member_has_acknowledged_are_work() -> None:
    member = Member()
    next_block(member.open(Purpose.BACKUP))
    position = next_block(transfer := member.open()).position
    assert {PEER: 0} == member.outgoing.take_work()

    transfer.acknowledge(position)

    assert member.outgoing.take_work()[PEER] > 0
    assert {PEER: 0} == member.outgoing.take_work()


def test_writes_wait_only_for_a_receiver_that_responds() -> None:
    member = Member()
    member.deliver_block(member.open())
    assert not member.is_braking
    member.write(LIMITS.burst_bytes)
    assert member.is_braking
    member.wait(RESPONSIVE_S)
    member.outgoing.brakes.pace({PEER: 0})
    assert not member.is_braking


@pytest.mark.parametrize("receiver", [PEER, COMPACTION])
def test_leader_releases_the_members_that_it_omits_but_not_a_compaction(receiver: MemberId) -> None:
    member = Member()
    member.outgoing.brakes.count(receiver, LIMITS.pairs_bytes)
    member.write(LIMITS.burst_bytes)

    member.outgoing.brakes.pace({})

    assert (receiver == COMPACTION) == member.is_braking


def test_receiver_that_keeps_starting_again_slows_no_writes() -> None:
    member, position = Member(), Position(restarts=BRAKING_RESTARTS_MAX + 1)
    member.deliver_block(member.outgoing.open(Purpose.MEMBER, position, to=PEER))
    member.write(LIMITS.burst_bytes)

    assert not member.is_braking


@pytest.mark.sampled(2)
@pytest.mark.parametrize("block_s", [0.25, 0.5, 1.0, 2.0, 2.75, 10.0])
def test_writes_are_never_slowed_below_the_floor(block_s: float) -> None:
    """The clients offer ten times the floor, and the receiver takes a block every `block_s`."""
    floor_bytes_s, step_s = 1000, 0.25
    member = Member(replace(LIMITS, floor_bytes_s=floor_bytes_s))
    transfer, before = member.open(), member.history.state.written_bytes()
    while member.now_s < 15:
        if not member.now_s % block_s and transfer.end_index is None:
            member.deliver_block(transfer)
        if not member.is_braking:
            member.write(int(10 * floor_bytes_s * step_s))
        member.wait(step_s)

    assert member.history.state.written_bytes() - before >= 15 * floor_bytes_s


def test_writes_during_a_stall_are_not_paid_for_afterwards() -> None:
    member = Member()
    member.deliver_block(transfer := member.open())
    member.wait(RESPONSIVE_S)
    member.write(10 * LIMITS.burst_bytes)

    member.deliver_block(transfer)

    assert PEER in member.outgoing.brakes.permitted_bytes_s
    assert not member.is_braking


@pytest.mark.parametrize("purpose", [Purpose.MEMBER, Purpose.BACKUP])
def test_log_is_needed_from_the_last_block_until_a_peer_has_installed(purpose: Purpose) -> None:
    member = Member()
    transfer, index = member.open(purpose), member.history.index
    while not next_block(transfer).metadata:
        assert member.outgoing.installing_index is None
    member.write(2 * LIMITS.burst_bytes)

    assert (index if purpose is Purpose.MEMBER else None) == member.outgoing.installing_index
    transfer.close()
    assert member.outgoing.installing_index is None


def test_transfer_fails_if_the_state_does_not_reach_the_index() -> None:
    member = Member()
    transfer = member.outgoing.open(Purpose.MEMBER, Position(), 500)
    assert not any(next_block(transfer).metadata for _ in range(100))
    member.now_s += INDEX_WAIT_S + 1

    with pytest.raises(StreamAborted, match="needs index 500"):
        transfer.begin_block()


def test_placeholder_of_a_deleted_state_is_never_sent() -> None:
    transfer = Source(in_memory()).outgoing(LIMITS).open(Purpose.BACKUP, Position())

    with pytest.raises(StreamAborted, match="no state"):
        transfer.begin_block()
