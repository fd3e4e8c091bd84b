"""The log events of snapshot transfers. `docs/how-to/monitor.md` describes them."""

import time
from collections import Counter
from collections.abc import Callable

import msgspec

from faunadb.disk.stream.progress import CopyProgress
from faunadb.raft.entries import MemberId
from faunadb.server.process.log import Logger

FAILURE_INTERVAL_S = 5.0  # the leader repeats a failed transfer after every heartbeat
PROGRESS_INTERVAL_S = 30.0


class TransferStep(msgspec.Struct, frozen=True):
    """The sending, receiving or installing of a snapshot. `size_bytes` is an estimate, or 0."""

    peer: MemberId
    size_bytes: int
    started_s: float


class TransferLog:
    """Logs the end of each step, with the peer, the snapshot's index and size, and the duration."""

    def __init__(self, logger: Logger, now_s: Callable[[], float] = time.monotonic) -> None:
        self._logger = logger
        self._now_s = now_s
        self._failures = Counter[tuple[str, MemberId]]()  # that were not logged yet
        self._quiet_until_s: dict[tuple[str, MemberId], float] = {}
        self._progress_logged_s = 0.0

    def start(self, peer: MemberId, size_bytes: int = 0) -> TransferStep:
        """Return a step that starts now."""
        return TransferStep(peer, size_bytes, self._now_s())

    def progressed(self, step: TransferStep, progress: CopyProgress) -> None:
        """Log the progress of a snapshot that is being received, once in `PROGRESS_INTERVAL_S`."""
        now_s = self._now_s()
        position = progress.position
        if now_s - max(step.started_s, self._progress_logged_s) >= PROGRESS_INTERVAL_S:
            self._progress_logged_s = now_s
            self._logger.event(
                "snapshot_progress",
                level="info",
                peer=step.peer,
                done_bytes=position.done_bytes,
                total_bytes=position.total_bytes,
                restarts=position.restarts,
                remaining_s=progress.remaining_s,
            )

    def succeeded(self, event: str, step: TransferStep, index: int) -> None:
        self._logger.event(event, level="info", index=index, **self._fields(step))

    def failed(self, event: str, step: TransferStep, error: str) -> None:
        """Log a failure, at most once in `FAILURE_INTERVAL_S` for each event and peer."""
        key = (event, step.peer)
        now_s = self._now_s()
        self._failures[key] += 1
        if now_s >= self._quiet_until_s.get(key, now_s):
            self._quiet_until_s[key] = now_s + FAILURE_INTERVAL_S
            fields = self._fields(step) | {"count": self._failures.pop(key), "error": error}
            self._logger.event(event, level="warning", **fields)

    def _fields(self, step: TransferStep) -> dict[str, object]:
        return {
            "peer": step.peer,
            "bytes": step.size_bytes,
            "duration_s": round(self._now_s() - step.started_s, 3),
        }
