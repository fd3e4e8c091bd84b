"""The space for a snapshot that replaces a member's state, on a volume that may not hold both.

The old state is normally deleted last. If snapshots keep being refused although they would fit
without it, the member asks the leader for permission to delete it first (safety rule 36 in
`docs/internals/safety.md`).
"""

from collections.abc import Callable

from faunadb.disk.directory import DataDirectory

# Giving up the kept log, or a compaction, may make room within this time.
REFUSED_S_MIN = 3.0
OFFER_LIFETIME_S = 10.0  # a leader repeats a refused offer much sooner


class StateReplacement:
    """Follows the offers of snapshots that do not fit. `now_s` is a monotonic clock."""

    def __init__(self, directory: DataDirectory, now_s: Callable[[], float]) -> None:
        self._directory, self._now_s = directory, now_s
        self._refused_s: tuple[float, float] | None = None  # the first and the latest refusal
        self.is_requested = False  # the state should be replaced although no snapshot was refused

    def tick(self) -> None:
        """Take note of a snapshot that was refused since the last call."""
        incoming, now_s = self._directory.incoming, self._now_s()
        lacking_bytes, incoming.lacking_bytes = incoming.lacking_bytes, 0
        if self._refused_s and now_s - self._refused_s[1] >= OFFER_LIFETIME_S:
            self._refused_s = None
        if 0 < lacking_bytes <= self._old_state_bytes:
            self._refused_s = self._refused_s[0] if self._refused_s else now_s, now_s

    @property
    def wants_discard(self) -> bool:
        """Whether this member should ask for permission to delete its state."""
        first_s, latest_s = self._refused_s or (0.0, 0.0)
        is_wanted = self.is_requested or latest_s - first_s >= REFUSED_S_MIN
        return is_wanted and self._old_state_bytes > 0

    def reset(self) -> None:
        """Forget the reasons to delete a state that has been deleted or replaced."""
        self._refused_s, self.is_requested = None, False

    def leaves_room(self, spare_bytes: int) -> bool:
        """Return whether a missing state can still be received with `spare_bytes` of free space."""
        directory = self._directory
        needed_bytes = directory.incoming.remaining_bytes - self._old_state_bytes
        return directory.has_state or needed_bytes <= max(0, spare_bytes)

    @property
    def _old_state_bytes(self) -> int:
        return self._directory.checkpoints.durable.image.data_bytes
