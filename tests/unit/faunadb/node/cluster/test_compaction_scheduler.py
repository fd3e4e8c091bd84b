"""Tests that voters compact their states one at a time, with a bounded wait.

These cover safety rule 21 in docs/internals/safety.md.
"""

import pytest

from faunadb.node.cluster.compaction_scheduler import (
    EVICT_EVERY_BYTES,
    GRANTED,
    PROPAGATION_S,
    WAIT_S_MAX,
    CompactionScheduler,
    CompactionStage,
)
from faunadb.raft.entries import MemberId
from support.node import Cluster, Host
from support.node.helpers import SECONDS
from support.texts import incompressible_text


def all_due(size: int) -> Cluster:
    cluster = Cluster(size)
    cluster.elect()
    for host in cluster.hosts:
        host.snapshots.stage = CompactionStage.DUE
    return cluster


def tick_and_list_compacting(cluster: Cluster) -> list[Host]:
    cluster.tick(6 * SECONDS)
    return [host for host in cluster.hosts if host.snapshots.stage is CompactionStage.RUNNING]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("size", [1, 3, 5])
@pytest.mark.parametrize("afterwards", [CompactionStage.IDLE, CompactionStage.DUE])
def test_voters_compact_one_at_a_time(size: int, afterwards: CompactionStage) -> None:
    """A member whose compaction failed and is due again queues behind the waiting members."""
    cluster, order = all_due(size), []
    for _ in range(size):
        running = tick_and_list_compacting(cluster)
        assert 1 == len(running)
        order += running
        running[0].snapshots.stage = afterwards

    assert cluster.hosts == order


def test_unreachable_member_loses_its_turn() -> None:
    cluster = all_due(3)
    (first,) = tick_and_list_compacting(cluster)
    cluster.isolate(first)

    assert cluster.hosts[:2] == tick_and_list_compacting(cluster)


def test_wait_behind_stalled_compaction_is_bounded() -> None:
    scheduler, granted = CompactionScheduler(MemberId(1)), []
    for now_s in (0.0, PROPAGATION_S, WAIT_S_MAX - 1, WAIT_S_MAX):
        scheduler.record_ticket(MemberId(2), GRANTED, now_s)
        granted.append(GRANTED == scheduler.ticket(CompactionStage.DUE, now_s))

    assert [False, False, False, True] == granted


@pytest.mark.slow
def test_heavy_apply_load_triggers_early_eviction(one: Host) -> None:
    """The member checks once, on the next tick, which entries it can evict from memory."""
    before = one.snapshots.ticks
    for _ in range(EVICT_EVERY_BYTES // 60_000 + 1):
        one.data(f'A.create({{big: "{incompressible_text(60_000)}"}}).id')
    one.cluster.tick(3)

    assert before + 1 == one.snapshots.ticks
