"""What a member writes to its log: one line for each change that a person on call asks about.

JSON lines with `--log-format json` (the image's default), readable text else; standard error.
"""

import asyncio
import json
import sys
import time
import traceback
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

from faunadb.histogram import Histogram

if TYPE_CHECKING:  # a worker, which has a log too, starts without members
    from faunadb.disk.wal.writer_thread import WalThread
    from faunadb.node.member import Member

LOOK_EVERY_S = 0.2
CALLS_TOLD = 12
STALL_S = 0.1  # a heartbeat; five times as long costs a leader its role
STALLS_EVERY_S = 5.0


class Logger:
    """Writes lines; never blocks on anything but standard error."""

    def __init__(self, log_format: str, name: str) -> None:
        self._json, self._name = log_format == "json", name

    def line(self, event: str, **facts: object) -> None:
        """Write one event with its facts."""
        now = time.time()
        if self._json:
            record = {"time": round(now, 3), "member": self._name, "event": event, **facts}
            sys.stderr.write(json.dumps(record, default=str) + "\n")
            return
        clock = time.strftime("%H:%M:%S", time.localtime(now))
        told = " ".join(f"{key}={value}" for key, value in facts.items())
        sys.stderr.write(f"{clock} {event} {told}\n")


class FaultLog:
    """Tells of mistakes of our own that queries met: for each place the 1st, 10th, 100th …"""

    def __init__(self, logger: Logger) -> None:
        self._logger = logger
        self._times: Counter[tuple[str, int]] = Counter()  # as many as the code has lines at most

    def __call__(self, error: Exception) -> None:
        """Write one line with the way to the place."""
        calls = traceback.extract_tb(error.__traceback__)
        place = calls[-1].filename, calls[-1].lineno or 0
        self._times[place] += 1
        times = self._times[place]
        if str(times).strip("0") == "1":
            way = " < ".join(f"{Path(c.filename).name}:{c.lineno}" for c in calls[:-CALLS_TOLD:-1])
            self._logger.line("query met a fault", error=repr(error)[:200], at=way, times=times)


async def log_changes(member: "Member", logger: Logger) -> None:
    """Say whenever role, leader or membership change, and who turns out corrupt."""
    seen: tuple[object, ...] = ()
    diverged: set[int] = set()
    while True:
        for other in sorted(member.diverged - diverged):
            logger.line("diverged", other=other, why="its state differs from ours at one entry")
        diverged |= member.diverged
        core = member.core
        at, configuration = core.committed_configuration
        now = (core.role, core.term, core.leader, at)
        if now != seen:
            seen = now
            logger.line(
                "consensus",
                role=core.role.value,
                term=core.term,
                leader=core.leader,
                commit=core.commit,
                voters=[peer.id for peer in configuration.voters],
                learners=[peer.id for peer in configuration.learners],
            )
        await asyncio.sleep(LOOK_EVERY_S)


async def log_stalls(wal: "WalThread", delays: Histogram, logger: Logger) -> None:
    """Say when the disk or the process stood still: the usual reasons for an election."""
    while True:
        await asyncio.sleep(LOOK_EVERY_S)
        sync_s = max(wal.syncs.take_longest_s(), wal.oldest_sync_age_s())
        delay_s = delays.take_longest_s()
        if max(sync_s, delay_s) >= STALL_S:
            logger.line("stalled", log_sync_s=round(sync_s, 3), event_loop_s=round(delay_s, 3))
            await asyncio.sleep(STALLS_EVERY_S)
