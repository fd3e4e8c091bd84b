"""The FINDINGS file, which keeps the damage that a member has found beyond its repair.

A damaged state can have caused wrong writes only if the member has evaluated writes since the scrub
last verified it, as the leader or for the leader. The file therefore also records when it last did.

Note: a missing or damaged file is not an error. The member then counts as evaluating until now.
"""

import asyncio
import math
import time
from collections.abc import Callable, Sized
from contextlib import closing, suppress

import msgspec

from faunadb.disk.marker_files import overwrite_volatile, read_volatile
from faunadb.disk.recovery import Damage
from faunadb.disk.wal.writer import DIRECTORY
from faunadb.node.driver import MemberDriver
from faunadb.ports import Files
from faunadb.server.process.log import Logger

FINDINGS_FILE = "FINDINGS"
OFFLOAD_PERIOD_S = 60.0  # The file is not rewritten for a shorter pause between offloaded writes.
_MAGIC = b"FAUNAFND"


class Finding(msgspec.Struct, frozen=True, array_like=True):
    """A kind of damage, and whether the member may have committed wrong data because of it."""

    part: str
    may_have_written: bool


class _Saved(msgspec.Struct, frozen=True, array_like=True):
    wrote_until_s: float  # a Unix time; 0 if it never evaluated writes, and infinity while it does
    found_s: tuple[tuple[Finding, float], ...] = ()


class Findings:
    """The findings of one data directory. `found_s` has the latest Unix time of each kind."""

    def __init__(self, files: Files, now_s: Callable[[], float]) -> None:
        self._files = files
        self._now_s = now_s
        saved = read_volatile(files, FINDINGS_FILE, _MAGIC, _Saved)
        saved = saved or _Saved(math.inf if DIRECTORY in files.list("") else 0)
        self._wrote_until_s = min(saved.wrote_until_s, now_s())
        self.found_s = dict(saved.found_s)
        self.pending: Damage | None = None  # for `track` to record

    def record(self, logger: Logger, damage: Damage) -> None:
        """Store and log a finding. This blocks."""
        finding = Finding(
            damage.part, damage.was_candidate or self._wrote_until_s > damage.verified_s
        )
        self.found_s = {**self.found_s, finding: self._now_s()}  # Another thread may iterate it.
        self._save()
        effect = "it has caused no wrong writes"
        if finding.may_have_written:
            since = time.strftime("%FT%TZ", time.gmtime(max(0, damage.verified_s)))
            effect = f"check the writes that this member evaluated after {since}"
        message = f"the {damage.part} was damaged; {effect}"
        logger.event("damage_found", level="warning", message=message)

    async def track(self, driver: MemberDriver, damaged_segments: Sized, logger: Logger) -> None:
        """Record the start and the end of evaluating writes, and new damage, until cancelled."""
        member = driver.member
        leadership = member.leadership
        recorded = None
        segments_count = 0
        while True:
            idle_s = member.clock.monotonic_s() - member.write_offload.started_s
            is_writing = leadership.leader is not None or idle_s < OFFLOAD_PERIOD_S
            if recorded != (current := (leadership.started_count, is_writing)):
                if leadership.started_count or idle_s < math.inf:
                    self._wrote_until_s = math.inf if is_writing else self._now_s()
                await asyncio.to_thread(self._save)
                recorded = current
            if damage := self.pending:
                self.pending = None
                await asyncio.to_thread(self.record, logger, damage)
            if segments_count < len(damaged_segments):
                segments_count = len(damaged_segments)
                await asyncio.to_thread(self.record, logger, Damage("log"))
            await driver.next_poll()

    def _save(self) -> None:
        """Overwrite the file in place, which also works on a full volume."""
        saved = _Saved(self._wrote_until_s, tuple(self.found_s.items()))
        if overwrite_volatile(self._files, FINDINGS_FILE, _MAGIC, saved):
            with suppress(OSError), closing(self._files.open(FINDINGS_FILE)) as file:
                file.fdatasync()
