"""Structured logging for members, query workers and the backup commands.

Each event is one line on standard error, with a level, a name and fields. The format is JSON with
`--log-format json` (the default in the container image), and plain text otherwise.
"""

import asyncio
import json
import sys
import time
import traceback
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Literal, get_args

from faunadb.histogram import Histogram

if TYPE_CHECKING:  # workers import this module and must not load the member code
    from faunadb.disk.wal.writer_thread import WalThread
    from faunadb.node.member import Member
    from faunadb.server.storage.compactor import Compactor

POLL_INTERVAL_S = 0.2
STACK_FRAMES_MAX = 12
STALL_THRESHOLD_S = 0.1  # one heartbeat interval; a leader can lose leadership after five
STALL_LOG_INTERVAL_S = 5.0

Level = Literal["info", "warning", "error"]
LEVELS: tuple[Level, ...] = get_args(Level)


class Logger:
    """Writes log events synchronously. `name` is the `logger` field of the JSON format.

    Events that are less severe than `level_min` are dropped.
    """

    def __init__(self, log_format: str, name: str, level_min: Level = "info") -> None:
        self._levels = LEVELS[LEVELS.index(level_min) :]
        self._json, self._name = log_format == "json", name

    def event(self, event: str, *, level: Level = "info", **fields: object) -> None:
        """Write one line for `event`, a stable snake_case name that operators can search for."""
        if level in self._levels:
            self._write(event, level, fields)

    def audit(self, action: str, fields: dict[str, object]) -> None:
        """Write an entry of the audit log (`docs/how-to/audit.md`), whatever `level_min` is."""
        self._write("audit", "notice", {"action": action, **self._quoted(fields)})

    def slow_query(self, fields: dict[str, object]) -> None:
        """Write an entry of the slow-query log (`docs/how-to/slow-queries.md`)."""
        if "warning" in self._levels:
            self._write("slow_query", "warning", self._quoted(fields))

    def _quoted(self, fields: dict[str, object]) -> dict[str, object]:
        """Quote values that clients choose, so that they cannot forge a line of the text format."""
        return fields if self._json else {key: json.dumps(value) for key, value in fields.items()}

    def _write(self, event: str, level: str, fields: dict[str, object]) -> None:
        now = time.time()
        if self._json:
            record = {"time": round(now, 3), "level": level, "logger": self._name, "event": event}
            sys.stderr.write(json.dumps(record | fields, default=str) + "\n")
            return
        clock = time.strftime("%H:%M:%S", time.localtime(now))
        text = " ".join(f"{key}={value}" for key, value in fields.items())
        sys.stderr.write(f"{clock} {level.upper():7} {event} {text}\n")


class InternalErrorLog:
    """Logs internal errors in queries: the 1st, 10th, 100th, ... for each source location."""

    def __init__(self, logger: Logger) -> None:
        self._logger = logger
        self._counts: Counter[tuple[str, int]] = Counter()  # bounded by the number of source lines

    def __call__(self, error: Exception) -> None:
        """Count `error` and, if it is due, log it with its innermost stack frames."""
        frames = traceback.extract_tb(error.__traceback__)
        location = frames[-1].filename, frames[-1].lineno or 0
        self._counts[location] += 1
        count = self._counts[location]
        if str(count).strip("0") == "1":
            stack = " < ".join(
                f"{Path(c.filename).name}:{c.lineno}" for c in frames[:-STACK_FRAMES_MAX:-1]
            )
            self._logger.event(
                "internal_error", level="error", error=repr(error)[:200], stack=stack, count=count
            )


async def log_raft_changes(member: "Member", logger: Logger) -> None:
    """Log changes of role, term, leader and membership, and state hash mismatches."""
    previous: tuple[object, ...] = ()
    diverged: set[int] = set()
    while True:
        for other in sorted(member.coordinator.diverged - diverged):
            logger.event(
                "state_hash_mismatch",
                level="error",
                peer=other,
                message="the peer has a different state hash at the same log index",
            )
        diverged |= member.coordinator.diverged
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
        await asyncio.sleep(POLL_INTERVAL_S)


async def log_disk_changes(member: "Member", compactor: "Compactor", logger: Logger) -> None:
    """Log which writes this member's volume has space for, and the result of each compaction."""
    writes, completed, error = "all", 0, ""
    while True:
        await asyncio.sleep(POLL_INTERVAL_S)
        before, writes = writes, member.disk_admission.local_level().label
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
        completed, error = compactor.completed, compactor.error


async def log_stalls(wal: "WalThread", delays: Histogram, logger: Logger) -> None:
    """Log slow WAL fsyncs and event loop delays, which are the usual causes of elections."""
    while True:
        await asyncio.sleep(POLL_INTERVAL_S)
        sync_s = max(wal.syncs.take_max_s(), wal.oldest_sync_age_s())
        delay_s = delays.take_max_s()
        if max(sync_s, delay_s) >= STALL_THRESHOLD_S:
            logger.event(
                "stall_detected",
                level="warning",
                wal_fsync_s=round(sync_s, 3),
                event_loop_delay_s=round(delay_s, 3),
            )
            await asyncio.sleep(STALL_LOG_INTERVAL_S)
