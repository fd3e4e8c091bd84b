"""The conversion of elapsed time into ticks, shared by the asyncio driver and the simulator.

A member counts time in ticks of `TICK_S`, but it is not woken for each of them. It sleeps until its
next deadline, and receives the ticks that have passed before it handles any event. An idle follower
therefore wakes only for heartbeats.
"""

from faunadb.node.member import TICK_S, Member

# The most overdue ticks that are delivered after the process was blocked. The rest is not counted,
# so that a pause of this member does not look like a failure of the others. The value equals the
# heartbeat interval, so a leader that has missed a heartbeat sends it immediately.
OVERDUE_TICKS_MAX = 10
_EARLY_TICKS_MAX = 0.1  # the timers of the event loop are rounded to milliseconds


class Ticker:
    """Advances the timers of `member`. Times are seconds on the monotonic clock.

    `ticked_s` is the time up to which ticks have been counted.
    """

    def __init__(self, member: Member, now_s: float) -> None:
        self._member = member
        self.ticked_s = now_s

    @property
    def deadline_s(self) -> float:
        """The time by which `catch_up` must be called. Any event can change it."""
        return self.ticked_s + self._member.ticks_until_due * TICK_S

    def catch_up(self, now_s: float) -> bool:
        """Deliver the ticks up to `now_s`, stopping at each deadline. Return whether any passed."""
        elapsed = int((now_s - self.ticked_s) / TICK_S + _EARLY_TICKS_MAX)
        if elapsed <= 0:
            return False
        self.ticked_s += elapsed * TICK_S
        due = self._member.ticks_until_due
        remaining = min(elapsed, due - 1 + OVERDUE_TICKS_MAX)
        while remaining > due:
            self._member.tick(due)
            remaining = remaining - due
            due = self._member.ticks_until_due
        self._member.tick(remaining)
        return True
