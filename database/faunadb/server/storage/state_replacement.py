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
REPORTED_AFTER_S = 15.0  # a permission to delete the state would have arrived by then


class StateReplacement:
    """Follows the offers of snapshots that do not fit. `now_s` is a monotonic clock."""

    def __init__(self, directory: DataDirectory, now_s: Callable[[], float]) -> None:
        self._directory, self._now_s = directory, now_s
        self._first_s = self._latest_s = 0.0  # of the current series of refusals
        self._lacking_bytes = 0  # at the latest refusal, or 0 without a series
        self.is_requested = False  # the simulator asks for a replacement without any refusal

    def tick(self) -> None:
        """Take note of a snapshot that was refused since the last call."""
        incoming, now_s = self._directory.incoming, self._now_s()
        lacking_bytes, incoming.lacking_bytes = incoming.lacking_bytes, 0
        if now_s - self._latest_s >= OFFER_LIFETIME_S:
            self._lacking_bytes = 0
        if lacking_bytes:
            self._first_s = self._first_s if self._lacking_bytes else now_s
            self._latest_s, self._lacking_bytes = now_s, lacking_bytes

    @property
    def lacking_bytes(self) -> int:
        """The missing space if snapshots keep being refused, or 0. The status reports it."""
        return self._lacking_for(REPORTED_AFTER_S)

    @property
    def wants_discard(self) -> bool:
        """Whether this member should ask for permission to delete its state."""
        would_fit = 0 < self._lacking_for(REFUSED_S_MIN) <= self._old_state_bytes
        return would_fit or (self.is_requested and self._old_state_bytes > 0)

    def reset(self) -> None:
        """Forget the reasons to delete a state that has been deleted or replaced."""
        self._lacking_bytes, self.is_requested = 0, False

    def leaves_room(self, spare_bytes: int) -> bool:
        """Return whether a missing state can still be received with `spare_bytes` of free space."""
        directory = self._directory
        needed_bytes = directory.incoming.remaining_bytes - self._old_state_bytes
        return directory.has_state or needed_bytes <= max(0, spare_bytes)

    def _lacking_for(self, duration_s: float) -> int:
        return self._lacking_bytes if self._latest_s - self._first_s >= duration_s else 0

    @property
    def _old_state_bytes(self) -> int:
        return self._directory.checkpoints.durable.image.data_bytes
