"""The CLOCK file, which carries cluster time across a restart, and the log events about time.

The file holds the cluster time together with the kernel's boot ID and uptime. A process that starts
within the same boot therefore knows how long the member was stopped, whatever the wall clock shows
(safety rule 11 in `docs/internals/safety.md`).

Note: the file is useless after a reboot, so it is never synced. A missing or damaged file is not an
error. The member then gets the time from the other members or from the wall clocks.
"""

import asyncio
import secrets
from pathlib import Path

import msgspec

from faunadb.disk.marker_files import overwrite_volatile, read_volatile
from faunadb.node.cluster.clock import CLOCK_SKEW_MAX_US
from faunadb.node.cluster.steady_time import STEP_MAX_US, SteadyTime
from faunadb.ports import Clock, Files
from faunadb.server.process.log import Level, Logger

CLOCK_FILE = "CLOCK"
_MAGIC = b"FAUNACLK"
_BEHIND = (
    "the wall clocks jumped forward, and cluster time will follow them after follows_in_s; if they "
    "are wrong, correct them before then; if they are right, `faunadb cluster confirm-clock` "
    "follows them at once"
)
_AHEAD = (
    "cluster time is ahead of the wall clocks and cannot go back; check the clocks, and see the "
    "runbook FaunaClusterTimeOffset"
)
_PROVISIONAL = (
    "no member measured how long the cluster was stopped, so the time was taken from the wall "
    "clocks; expired data is kept for ten minutes, or until `faunadb cluster confirm-clock`"
)
_EVENTS: dict[str, tuple[Level, str]] = {
    "cluster_time_in_sync": ("info", "cluster time agrees with the wall clocks"),
    "cluster_time_behind": ("warning", _BEHIND),
    "cluster_time_ahead": ("warning", _AHEAD),
    "cluster_time_provisional": ("info", _PROVISIONAL),
}


class _SavedTime(msgspec.Struct, frozen=True, array_like=True):
    boot_id: str
    uptime_us: int
    time: SteadyTime


def current_boot_id() -> str:
    """Return the kernel's boot ID. If there is none, every start counts as a new boot."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return secrets.token_hex()


class TimeKeeper:
    """Saves and restores a member's cluster time, and logs when it differs from the wall clocks."""

    def __init__(self, files: Files, boot_id: str, clock: Clock, logger: Logger) -> None:
        self._files = files
        self._boot_id = boot_id
        self._clock = clock
        self._logger = logger
        self._saved: _SavedTime | None = None
        self._event = "cluster_time_in_sync"

    def load(self) -> SteadyTime | None:
        """Return the present cluster time, or None if none was saved during this boot."""
        saved = read_volatile(self._files, CLOCK_FILE, _MAGIC, _SavedTime)
        if saved is None:
            return None
        elapsed_us = self._clock.uptime_us() - saved.uptime_us
        if saved.boot_id != self._boot_id or elapsed_us < 0:
            return None
        return saved.time.after(elapsed_us)

    async def record(self, time: SteadyTime | None) -> None:
        """Save and log the present cluster time, if it is known and its course has changed."""
        if time is not None:
            current = _SavedTime(self._boot_id, self._clock.uptime_us(), time)
            self._log_change(time)
            if self._saved is None or _is_outdated(self._saved, current):
                await asyncio.to_thread(self._save, current)

    def _save(self, current: _SavedTime) -> None:
        if overwrite_volatile(self._files, CLOCK_FILE, _MAGIC, current):
            self._saved = current

    def _log_change(self, time: SteadyTime) -> None:
        event = "cluster_time_provisional" if time.is_provisional else "cluster_time_in_sync"
        if abs(time.offset_us) > STEP_MAX_US:
            event = "cluster_time_ahead" if time.offset_us > 0 else "cluster_time_behind"
        if event == self._event:
            return
        self._event = event
        level, message = _EVENTS[event]
        fields = {"offset_s": round(time.offset_us / 1e6)}
        if event == "cluster_time_behind":
            fields["follows_in_s"] = round(time.hold_remaining_us / 1e6)
        self._logger.event(event, level=level, **fields, message=message)


def _is_outdated(saved: _SavedTime, current: _SavedTime) -> bool:
    """Return whether a restart from `saved` would differ noticeably from `current`."""
    old = saved.time.after(current.uptime_us - saved.uptime_us)
    new = current.time
    differences = (
        old.now_us - new.now_us,
        old.jump_us - new.jump_us,
        old.allowance_us - new.allowance_us,
        old.hold_remaining_us - new.hold_remaining_us,
        old.provisional_since_us - new.provisional_since_us,
    )
    return max(map(abs, differences)) > CLOCK_SKEW_MAX_US
