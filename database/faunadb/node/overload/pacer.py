"""The pace of the threads that read a member's state in the background.

They share the GIL with the event loop and the disk with the log, so each pauses after every step.
A task gets the time that the member's other work leaves idle, but at least its minimum share.

Note: a loop that waits for the GIL does not count as busy, so a task lowers the utilization of a
saturated member by its own share. Because `UTILIZATION_MAX` is less than 1, that share still falls
with each measurement until it reaches the minimum.
"""

UTILIZATION_MAX = 0.8  # of the member and a task together
FULL_SHARE = 0.5  # on an idle member, and as the minimum of a task that must not yield
BACKUP_SHARE_MIN = 0.08
SCRUB_SHARE_MIN = 0.02


class Pacer:
    """Computes the pauses from `utilization`, which `LoadSharing` updates about once a second."""

    def __init__(self) -> None:
        self.utilization = 0.0

    def pause_s(self, work_s: float, share_min: float, share_max: float = FULL_SHARE) -> float:
        """Return the pause after a step of `work_s`, for a task with these shares of the time."""
        share = max(share_min, min(share_max, UTILIZATION_MAX - self.utilization))
        return work_s / share - work_s
