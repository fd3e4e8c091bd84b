"""Tests of the choice of a snapshot's source, and of its replacement after each kind of fault."""

import pytest

from faunadb.node.copies import SILENT_S_MAX
from faunadb.node.member import TICK_S
from faunadb.node.state_checks import StateChecks
from faunadb.ports import NO_HOLD, LogHold
from faunadb.raft.entries import MemberId
from support.node.cluster import Cluster, Host

RECEIVER = MemberId(5)
REPORT_TICKS = 30
SILENT_TICKS = round(SILENT_S_MAX / TICK_S) + 2 * REPORT_TICKS


class Repair:
    """Five voters, of which `RECEIVER` needs a snapshot."""

    def __init__(self) -> None:
        self.cluster = Cluster(5, without_state=(RECEIVER,))
        self.leader = self.cluster.elect()
        self.cluster.tick(REPORT_TICKS)

    @property
    def sources(self) -> list[Host]:
        return [host for host in self.cluster.hosts if host.snapshots.end_transfer]

    def fail_transfer(self) -> Host:
        """End the only transfer with a failure, and return its source."""
        (source,) = self.sources
        source.snapshots.end_transfer.pop(RECEIVER)(False)
        self.cluster.tick(REPORT_TICKS)
        return source


def test_follower_sends_the_snapshot_for_as_long_as_it_takes() -> None:
    repair = Repair()
    repair.cluster.tick(2 * SILENT_TICKS)

    (source,) = repair.sources
    assert source is not repair.leader
    assert [RECEIVER] == source.snapshots.sending_to
    assert repair.leader.member.coordinator.copies.is_receiving(RECEIVER)


def test_every_follower_is_tried_before_the_leader_and_then_again() -> None:
    repair = Repair()

    tried = [repair.fail_transfer() for _ in range(5)]

    assert {1, 2, 3, 4} == {host.id for host in tried[:4]}
    assert repair.leader is tried[3]
    assert tried[0] is tried[4]


def test_member_whose_state_differs_is_never_a_source(monkeypatch: pytest.MonkeyPatch) -> None:
    repair = Repair()
    (suspect,) = repair.sources
    monkeypatch.setattr(StateChecks, "differing", {suspect.id})
    repair.fail_transfer()

    assert suspect not in [repair.fail_transfer() for _ in range(8)]


def test_silent_source_is_replaced_by_another_follower() -> None:
    repair = Repair()
    (first,) = repair.sources
    repair.cluster.isolate(first)
    repair.cluster.tick(SILENT_TICKS)

    (second,) = set(repair.sources) - {first}
    assert second is not repair.leader


@pytest.mark.parametrize("work_bytes", [0, 1])
def test_source_is_replaced_if_it_reports_no_progress(
    monkeypatch: pytest.MonkeyPatch, work_bytes: int
) -> None:
    """A member whose reads hang keeps reporting its transfer."""
    repair = Repair()
    (first,) = repair.sources
    first.snapshots.outgoing.work_bytes = {RECEIVER: work_bytes}
    monkeypatch.setattr("faunadb.node.copies.IDLE_S_MAX", SILENT_S_MAX)
    repair.cluster.tick(SILENT_TICKS)

    assert (1 if work_bytes else 2) == len(repair.sources)


def test_lost_result_does_not_stop_the_repair() -> None:
    repair = Repair()
    (first,) = repair.sources
    repair.cluster.isolate(first)
    first.snapshots.end_transfer.pop(RECEIVER)(False)
    repair.cluster.heal()
    repair.cluster.tick(SILENT_TICKS)

    assert 1 == len(repair.sources)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("successor_id", [1, 2, 3, 4])
@pytest.mark.parametrize("failures", [0, 2, 3])
def test_new_leader_adopts_the_running_transfer(successor_id: int, failures: int) -> None:
    """The source is a follower, the new leader or the old leader."""
    repair = Repair()
    for _ in range(failures):
        repair.fail_transfer()
    (source,), successor = repair.sources, repair.cluster.hosts[successor_id - 1]
    source.snapshots.outgoing.work_bytes = {RECEIVER: 1000}

    repair.leader.member.transfer_leadership(successor.id)
    repair.cluster.tick(SILENT_TICKS)

    assert [successor] == repair.cluster.leaders()
    assert [source] == repair.sources
    assert [RECEIVER] == source.snapshots.sending_to
    paced = {host.id: host.snapshots.outgoing.paced for host in repair.cluster.hosts}
    assert {RECEIVER: 1000} == paced.pop(successor.id)
    assert not any(paced.values()), "only the leader slows the writes"
    assert source is repair.fail_transfer()
    assert 1 == len(repair.sources)


def test_every_member_holds_the_log_of_a_copy_until_it_ends() -> None:
    cluster = Cluster(3)
    leader = cluster.elect()
    source, other = cluster.others(leader)
    source.snapshots.outgoing.hold = hold = LogHold(resumable=3, unsent=5, installing=7)
    cluster.tick(REPORT_TICKS)

    assert {source.id: hold} == leader.snapshots.outgoing.held
    assert {source.id: LogHold(resumable=3)} == other.snapshots.outgoing.held
    source.snapshots.outgoing.hold = NO_HOLD
    cluster.tick(REPORT_TICKS)
    assert {source.id: NO_HOLD} == other.snapshots.outgoing.held
    other.snapshots.outgoing.held.clear()
    cluster.tick(REPORT_TICKS)
    assert not other.snapshots.outgoing.held, "a member without copies sends no reports"
