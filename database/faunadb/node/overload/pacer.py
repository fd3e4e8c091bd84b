"""The pace of a member's background work.

Each task pauses after every step. It gets the time that the member's other work leaves idle, but at
least its minimum share. The threads that read the state use `pause_s`. Index builds, bulk
updates and loads use `write_share`, because their steps are writes.

Note: a loop that waits for the GIL does not count as busy, so a thread lowers the utilization of a
saturated member by its own share. Because `UTILIZATION_MAX` is less than 1, that share still falls
with each measurement until it reaches the minimum. A write, in contrast, adds to the utilization.
Its share is therefore corrected by the difference after each measurement.
"""

UTILIZATION_MAX = 0.8  # of the member and a task together
FULL_SHARE = 0.5  # of a thread on an idle member, and the minimum of a task that must not yield
COMPACTION_SHARE = 0.8  # Writes may be waiting for the space.
WRITE_SHARE_MIN = 0.25
BACKUP_SHARE_MIN = 0.08
SCRUB_SHARE_MIN = 0.02


class Pacer:
    """The shares of the time that background tasks may use, from 0 to 1."""

    def __init__(self) -> None:
        self._utilization = 0.0
        self.write_share = 1.0

    def update(self, utilization: float, leader_utilization: float = 0.0) -> None:
        """Record a measurement of this member, and the latest one of the leader if that is known.

        `LoadSharing` calls this about once a second.
        """
        self._utilization = utilization
        share = self.write_share + UTILIZATION_MAX - max(utilization, leader_utilization)
        self.write_share = max(WRITE_SHARE_MIN, min(1.0, share))

    def share(self, share_min: float, share_max: float = FULL_SHARE) -> float:
        """Return the present share of a thread with these bounds."""
        return max(share_min, min(share_max, UTILIZATION_MAX - self._utilization))

    def pause_s(self, work_s: float, share_min: float, share_max: float = FULL_SHARE) -> float:
        """Return the pause after a step of `work_s`, for a thread with these bounds."""
        return pause_for_share_s(work_s, self.share(share_min, share_max))


def pause_for_share_s(work_s: float, share: float) -> float:
    """Return the pause with which a step of `work_s` takes `share` of the time."""
    return work_s / share - work_s
