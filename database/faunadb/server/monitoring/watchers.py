"""Tasks that poll a member and log changes of its Raft state and disk space, and its stalls."""

import asyncio

import msgspec

from faunadb.disk.wal.writer_thread import WalThread
from faunadb.node.driver import MemberDriver
from faunadb.raft.entries import MemberId
from faunadb.server.process.log import Logger
from faunadb.server.storage.compactor import Compactor

STALL_THRESHOLD_S = 0.1  # one heartbeat interval; a leader can lose leadership after five
STALL_LOG_INTERVAL_S = 5.0


async def log_raft_changes(driver: MemberDriver, logger: Logger) -> None:
    """Log changes of role, term, leader and membership, and state hash mismatches."""
    member = driver.member
    previous: tuple[object, ...] = ()
    diverged: set[MemberId] = set()
    while True:
        logged = diverged
        diverged = member.coordinator.checks.differing
        for other in sorted(diverged - logged):
            logger.event(
                "state_hash_mismatch",
                level="error",
                peer=other,
                message="the peer has a different state hash at the same log index",
            )
        core = member.core
        configuration_id, configuration = core.committed_configuration
        current = (core.role, core.term, core.leader, configuration_id)
        if current != previous:
            previous = current
            logger.event(
                "raft_state_changed",
                role=core.role.value,
                term=core.term,
                leader=core.leader,
                commit_index=core.commit,
                voters=[peer.id for peer in configuration.voters],
                learners=[peer.id for peer in configuration.learners],
            )
        await driver.next_poll()


async def log_mismatches(driver: MemberDriver, logger: Logger) -> None:
    """Log the transactions that did not fit this member's state."""
    mismatches = driver.member.state.mismatches
    logged_count = 0
    while True:
        for each in mismatches.since(logged_count):
            logger.event(
                "transaction_mismatch",
                level="error",
                **msgspec.to_builtins(each),
                message="the leader evaluated the transaction on other data than this member has",
            )
        logged_count = mismatches.total
        await driver.next_poll()


async def log_disk_changes(driver: MemberDriver, compactor: Compactor, logger: Logger) -> None:
    """Log which writes this member's volume has space for, and the result of each compaction."""
    writes = "all"
    completed = 0
    error = ""
    while True:
        await driver.next_poll()
        before = writes
        writes = driver.member.disk_admission.local_level().label
        if writes == "all" != before:
            logger.event("disk_space_recovered", writes=writes)
        elif writes != before:
            logger.event(
                "disk_nearly_full",
                level="warning",
                writes=writes,
                message="expand the volume or delete data",
            )
        if compactor.completed != completed:
            logger.event("compaction_completed", count=compactor.completed)
        if compactor.error and compactor.error != error:
            logger.event("compaction_failed", level="warning", error=compactor.error)
        completed = compactor.completed
        error = compactor.error


async def log_stalls(driver: MemberDriver, wal: WalThread, logger: Logger) -> None:
    """Log slow WAL fsyncs and event loop delays, which are the usual causes of elections."""
    while True:
        await driver.next_poll()
        sync_s = max(wal.syncs.take_max_s(), wal.oldest_sync_age_s())
        delay_s = driver.delays.take_max_s()
        if max(sync_s, delay_s) >= STALL_THRESHOLD_S:
            logger.event(
                "stall_detected",
                level="warning",
                wal_fsync_s=round(sync_s, 3),
                event_loop_delay_s=round(delay_s, 3),
            )
            await asyncio.sleep(STALL_LOG_INTERVAL_S)
