"""The part of the log that a member keeps for other members and for the archiver.

A member's own state needs only the log after its checkpoint. Older segments spare a lagging member
a snapshot, and spare the archive a gap. They are kept up to a limit, and only while there is space.
"""

from collections.abc import Callable

from faunadb.disk.directory import DataDirectory
from faunadb.raft.core import StorageView
from faunadb.raft.entries import Index

DEFAULT_BYTES_MAX = 4 << 30
DEFAULT_VOLUME_DIVISOR = 8
ARCHIVER_SILENT_S_MAX = 24 * 3600.0  # after this, the archiver counts as removed


def default_bytes_max(volume_bytes: int) -> int:
    """Return the limit that applies unless one is configured."""
    return min(DEFAULT_BYTES_MAX, volume_bytes // DEFAULT_VOLUME_DIVISOR)


class LogRetention:
    """Decides how far one member's log is compacted. `now_s` is a monotonic clock."""

    def __init__(
        self,
        directory: DataDirectory,
        raft: StorageView,
        now_s: Callable[[], float],
        *,
        bytes_max: int,
    ) -> None:
        self._wal = directory.wal
        self._checkpoints = directory.checkpoints
        self._raft = raft
        self._now_s = now_s
        self.bytes_max = bytes_max
        self._archived_at_s = now_s()

    def record_archived(self, index: Index) -> None:
        """Keep the entries after `index`, which is the last one that the archive has.

        The next checkpoint stores the index, so that it outlasts a restart.
        """
        self._checkpoints.archived = index
        self._archived_at_s = self._now_s()

    def compaction_index(self, through: Index, *, is_short: bool) -> Index:
        """Return the index for `Log.compact`, given that this member needs none before `through`.

        With `is_short`, the volume has no space to keep anything for others.
        """
        if not self._raft.may_compact:
            return Index(0)
        if self._now_s() - self._archived_at_s >= ARCHIVER_SILENT_S_MAX:
            self._checkpoints.archived = None
        needed_after = self._raft.log_needed_after
        if (archived := self._checkpoints.archived) is not None:
            needed_after = min(needed_after, Index(archived))
        if is_short or needed_after >= through:
            return through
        return max(needed_after, self._wal.index_keeping(self.bytes_max, through))
