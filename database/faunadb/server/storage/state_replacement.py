"""The space for a snapshot that replaces a member's state, on a volume that may not hold both.

The old state is normally deleted last. If snapshots keep being refused although they would fit
without it, the member asks the leader for permission to delete it first (safety rule 36 in
`docs/internals/safety.md`).
"""

import math
from collections.abc import Callable

from faunadb.disk.directory import DataDirectory
from faunadb.disk.space import data_limit_bytes

# Giving up the kept log, or a compaction, may make room within this time.
REFUSED_S_MIN = 3.0
OFFER_LIFETIME_S = 10.0  # a leader repeats a refused offer much sooner
REPORTED_AFTER_S = 15.0  # a permission to delete the state would have arrived by then


class StateReplacement:
    """Follows the offers of snapshots that do not fit. `now_s` is a monotonic clock."""

    def __init__(self, directory: DataDirectory, now_s: Callable[[], float]) -> None:
        self._directory = directory
        self._now_s = now_s
        self._first_s = 0.0  # of the current series of refusals
        self._latest_s = 0.0  # of the same series
        self._series_ends_s = -math.inf  # unless a snapshot is refused or is being received
        self._lacking_bytes = 0  # at the latest refusal, or 0 if that is not recent
        self.is_requested = False  # the simulator asks for a replacement without any refusal

    def tick(self) -> None:
        """Take note of a snapshot that was refused since the last call.

        An offer is only an estimate, so a snapshot can also be refused after a long transfer.
        """
        incoming = self._directory.incoming
        now_s = self._now_s()
        lacking_bytes = incoming.lacking_bytes
        incoming.lacking_bytes = 0
        if now_s - self._latest_s >= OFFER_LIFETIME_S:
            self._lacking_bytes = 0
        is_series = now_s < self._series_ends_s
        if lacking_bytes:
            self._first_s = self._first_s if is_series else now_s
            self._latest_s = now_s
            self._lacking_bytes = lacking_bytes
        if lacking_bytes or (is_series and incoming.is_receiving):
            self._series_ends_s = now_s + OFFER_LIFETIME_S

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
        self._lacking_bytes = 0
        self._series_ends_s = -math.inf
        self.is_requested = False

    def leaves_room(self, spare_bytes: int) -> bool:
        """Return whether a missing state can still be received with `spare_bytes` of free space.

        The log cannot be compacted until then, while the data may grow to its limit. A tenth of
        the volume is added for the pages that the changes during a transfer split or pin.
        """
        directory = self._directory
        incoming = self._directory.incoming
        if directory.has_state:
            return True
        room_bytes = spare_bytes + incoming.received_bytes + self._old_state_bytes
        capacity = room_bytes + directory.wal.total_bytes()
        needed_bytes = max(incoming.offered_bytes, data_limit_bytes(capacity)) + capacity // 10
        return spare_bytes > 0 and needed_bytes <= room_bytes

    def _lacking_for(self, duration_s: float) -> int:
        return self._lacking_bytes if self._latest_s - self._first_s >= duration_s else 0

    @property
    def _old_state_bytes(self) -> int:
        return self._directory.checkpoints.durable.image.data_bytes
