"""Detection of a backup that cannot end, because the cluster writes faster than it copies.

A moving cursor proves nothing, because it may be following inserts. A download makes progress only
if it receives pairs that existed at its start, or if its backlog shrinks. The backlog is the unsent
log and the new pairs that the cursor has yet to pass.
"""

from dataclasses import dataclass

from faunadb.backup.progress import MIB
from faunadb.disk.stream.blocks import Block

PATIENCE_S = 60.0


class BackupOutrun(Exception):
    """A download cannot end under the cluster's write rate."""

    code = "backup_outrun"


@dataclass(frozen=True)
class _Sample:
    at_s: float
    done_bytes: int
    applied: int
    source_index: int
    parked_bytes: int


class OutrunWatch:
    """Follows the blocks of one connection."""

    def __init__(self) -> None:
        self._first: _Sample | None = None
        self._entries_bytes = 0  # received since `_first`

    def observe(self, block: Block, parked_bytes: int, now_s: float) -> None:
        """Take note of a block that has been written. Raises `BackupOutrun`."""
        position, first = block.position, self._first
        latest = _Sample(
            now_s, position.done_bytes, position.applied, block.source_index, parked_bytes
        )
        self._entries_bytes += len(block.entries)
        if first is not None and first.done_bytes == latest.done_bytes and block.after.is_started:
            if now_s - first.at_s < PATIENCE_S:
                return
            if latest.applied > first.applied:
                self._check(first, latest)
        self._first, self._entries_bytes = latest, 0

    def _check(self, first: _Sample, latest: _Sample) -> None:
        entry_bytes = self._entries_bytes / (latest.applied - first.applied)
        written_bytes = entry_bytes * (latest.source_index - first.source_index)
        lag_growth_bytes = written_bytes - self._entries_bytes
        growth_bytes = lag_growth_bytes + latest.parked_bytes - first.parked_bytes
        if growth_bytes >= 0:
            took_s = latest.at_s - first.at_s
            raise BackupOutrun(
                f"the cluster wrote {written_bytes / took_s / MIB:.2f} MiB/s for {took_s:.0f} s,"
                f" and the backup received {self._entries_bytes / took_s / MIB:.2f} MiB/s without"
                " getting closer to its end; give it a faster link, disk or CPU, or run it when"
                " the cluster writes less"
            )
