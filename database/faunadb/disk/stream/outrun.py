"""Detection of a snapshot or a backup that cannot end, because the cluster writes too fast.

A moving cursor proves nothing, because it may be following inserts. A copy makes progress only if
it receives pairs that existed at its start, or if its backlog shrinks. The backlog is the unsent
log and the new pairs that the cursor has yet to pass.
"""

from dataclasses import dataclass

from faunadb.disk.space import MIB
from faunadb.disk.stream.blocks import Block, Position

PATIENCE_S = 60.0
RESTARTS_MAX = 5  # With more, a copy fails whenever the log that it needs is gone.


class CopyOutrun(Exception):
    """A copy cannot end under the cluster's write rate."""

    code = "backup_outrun"  # in the result of `faunadb backup create`


@dataclass(frozen=True)
class _Sample:
    at_s: float
    done_bytes: int
    applied: int
    source_index: int
    parked_bytes: int


class OutrunWatch:
    """Follows the blocks of one connection, which continues the copy after the position `after`."""

    def __init__(self, after: Position) -> None:
        self._is_started = after.is_started
        self._first: _Sample | None = None
        self._entries_bytes = 0  # received since `_first`

    def observe(self, block: Block, parked_bytes: int, now_s: float) -> None:
        """Take note of a block that has been written. Raises `CopyOutrun`."""
        position = block.position
        first = self._first
        if self._is_started and not block.after.is_started and position.restarts > RESTARTS_MAX:
            raise CopyOutrun(
                f"the copy started again {position.restarts} times, and the members no longer had"
                " the log that it needed; raise --log-retention-mib on the members, or reduce the"
                " write rate"
            )
        self._is_started = True
        latest = _Sample(
            now_s, position.done_bytes, position.applied, block.source_index, parked_bytes
        )
        self._entries_bytes += len(block.entries)
        if first is not None and first.done_bytes == latest.done_bytes and block.after.is_started:
            if now_s - first.at_s < PATIENCE_S:
                return
            if latest.applied > first.applied:
                self._check(first, latest)
        self._first = latest
        self._entries_bytes = 0

    def _check(self, first: _Sample, latest: _Sample) -> None:
        entry_bytes = self._entries_bytes / (latest.applied - first.applied)
        written_bytes = entry_bytes * (latest.source_index - first.source_index)
        lag_growth_bytes = written_bytes - self._entries_bytes
        growth_bytes = lag_growth_bytes + latest.parked_bytes - first.parked_bytes
        if growth_bytes >= 0:
            took_s = latest.at_s - first.at_s
            raise CopyOutrun(
                f"the cluster wrote {written_bytes / took_s / MIB:.2f} MiB/s for {took_s:.0f} s,"
                f" and the copy received {self._entries_bytes / took_s / MIB:.2f} MiB/s without"
                " getting closer to its end; give its receiver a faster link, disk or CPU, or"
                " reduce the write rate"
            )
