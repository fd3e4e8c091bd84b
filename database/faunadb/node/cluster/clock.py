"""The cluster clock and the leader's timestamp counter.

All timestamps come from one counter on the leader, which follows cluster time. Cluster time
advances with a monotonic clock, and the median of the voters' wall clocks steers it
(`steady_time.py`). A read timestamp is used only below a committed ceiling, and a write's timestamp
is stored in its log entry. A new leader starts above every ceiling and timestamp in its log, so
none is issued twice. See safety rules 8 to 11 in `docs/internals/safety.md`.

Times are microseconds since the Unix epoch, except for `monotonic_us` and `uptime_us`.

Note: a single member's clock must never advance the counter. Only the lower median of a majority of
the voters' clocks may, so that one clock running an hour ahead is harmless.
"""

import math
from collections.abc import Iterable

import msgspec

from faunadb.errors import InvalidRequest
from faunadb.model.times import format_micros
from faunadb.node.cluster.steady_time import STEP_MAX_US, SteadyTime, from_wall_clocks
from faunadb.ports import Clock
from faunadb.raft.core import Core
from faunadb.raft.entries import MemberId

CEILING_AHEAD_US = 1_000_000
LAST_TXN_TS_AHEAD_MAX_US = 60_000_000
CLOCK_SKEW_MAX_US = 1_000_000
REPORT_LIFETIME_S = 5.0  # members report once a second
# How long a leader that does not know the time waits for the voters beyond a majority. One of them
# may know it.
ALL_REPORTS_WAIT_S = 0.25
# How long the leader's own clock must be skewed before it transfers leadership. When all clocks
# jump together, it sees its own jump up to one report interval before the others.
OWN_SKEW_WAIT_S = 1.5
STEP_SETTLE_S = 5.0  # how long requests that were dated before a large step may still arrive


class ClockMedian:
    """The reported wall clocks, stored as offsets from the local monotonic clock."""

    def __init__(self) -> None:
        self._offset_us: dict[int, int] = {}

    def reset(self) -> None:
        """Discard all recorded clocks."""
        self._offset_us.clear()

    def forget(self, member: int) -> None:
        """Discard the recorded clock of `member`."""
        del self._offset_us[member]

    def record(self, member: int, wall_us: int, monotonic_us: int) -> None:
        """Record that `member` reported `wall_us` at the local time `monotonic_us`."""
        self._offset_us[member] = wall_us - monotonic_us

    def now_us(self, voters: Iterable[int], monotonic_us: int) -> int | None:
        """Return the lower median of the voters' clocks, or None until a majority has reported."""
        offsets = self._sorted_offsets(voters)
        return None if offsets is None else monotonic_us + offsets[(len(offsets) - 1) // 2]

    def latest_us(self, voters: Iterable[int], monotonic_us: int) -> int | None:
        """Return the upper median, or None until a majority has reported.

        It differs from `now_us` for an even number of clocks, where either middle value may be the
        correct one.
        """
        offsets = self._sorted_offsets(voters)
        return None if offsets is None else monotonic_us + offsets[len(offsets) // 2]

    def nearest_us(self, voters: Iterable[int], monotonic_us: int, time_us: int) -> int | None:
        """Return the time between the lower and the upper median that is nearest to `time_us`."""
        lower = self.now_us(voters, monotonic_us)
        upper = self.latest_us(voters, monotonic_us)
        return None if lower is None or upper is None else min(max(time_us, lower), upper)

    def skewed(
        self, voters: Iterable[int], monotonic_us: int = 0, time_us: int = 0
    ) -> frozenset[int]:
        """Return the voters that are over one second from the median nearest to `time_us`."""
        members = list(voters)
        median_us = self.nearest_us(members, monotonic_us, time_us)
        if median_us is None:
            return frozenset()
        return frozenset(
            member
            for member, offset_us in self._offset_us.items()
            if member in members and abs(monotonic_us + offset_us - median_us) > CLOCK_SKEW_MAX_US
        )

    def _sorted_offsets(self, voters: Iterable[int]) -> list[int] | None:
        members = tuple(voters)
        by_member = self._offset_us
        offsets = sorted(by_member[member] for member in members if member in by_member)
        return offsets if len(offsets) * 2 > len(members) else None


class _Report(msgspec.Struct, frozen=True):
    """A member's estimate of cluster time, if it has one, and when the leader received it."""

    estimate: SteadyTime | None
    uptime_us: int
    monotonic_s: float


class ClusterClock:
    """The cluster time as one member knows it.

    The leader steers it by the wall clocks that the voters report. Every other member extrapolates
    the last value that it received, and reports the result, so that the next leader continues from
    there. `saved` is the present time according to this member's previous process.
    """

    def __init__(self, core: Core, clock: Clock, saved: SteadyTime | None = None) -> None:
        self._core = core
        self._clock = clock
        self._time = saved
        self._uptime_us = clock.uptime_us()  # `_time` is as of `_uptime_us`
        self._is_current = False  # a leader has set `_time` during this process
        self._median = ClockMedian()
        self._reports: dict[MemberId, _Report] = {}
        self._is_steering = False  # this member leads and has established the time
        self._majority_since_s = math.inf
        self._own_skew_since_s = self._majority_since_s
        self._stepped_s = -math.inf

    def estimate(self) -> SteadyTime | None:
        """Return the present cluster time, or None if this member has never known it."""
        return self._estimate_at(self._clock.uptime_us())

    # ------------------------------------------------------------ on the leader

    def record(self, member: MemberId, wall_us: int, estimate: SteadyTime | None) -> None:
        """Record a member's wall clock and its estimate of cluster time."""
        uptime_us = self._clock.uptime_us()
        self._median.record(member, wall_us, uptime_us)
        self._reports[member] = _Report(estimate, uptime_us, self._clock.monotonic_s())

    def reset(self) -> None:
        """Discard the reports when this member loses leadership."""
        self._median.reset()
        self._reports.clear()
        self._is_steering = False
        self._majority_since_s = math.inf
        self._own_skew_since_s = self._majority_since_s

    def steer(self, issued_us: int) -> bool:
        """Compare cluster time with the reported clocks, and adjust it.

        `issued_us` is an upper bound on all issued timestamps. Return whether the time has just
        become known or has taken a large step. All members must then be sent the new time.
        """
        self._forget_silent_members()
        voters = self._voters()
        uptime_us = self._clock.uptime_us()
        wall_us = self._median.now_us(voters, uptime_us)
        if wall_us is None:
            return False
        before = self._estimate_at(uptime_us) if self._is_steering else None
        time = before or self._initial_time(wall_us, uptime_us, issued_us)
        if time is None:
            return False
        wall_us = self._median.nearest_us(voters, uptime_us, time.now_us) or wall_us
        time = time.steered(wall_us, issued_us)
        if before is None or time.now_us < before.now_us:
            # Continue from the timestamps in the log, or time would stand still until it got there.
            now_us = max(time.now_us, issued_us - CEILING_AHEAD_US)
            time = msgspec.structs.replace(time, now_us=now_us)
        self._is_steering = True
        return self._set(time, uptime_us) or before is None

    def confirm(self) -> None:
        """Follow the wall clocks without further delay. Call `steer` first."""
        uptime_us = self._clock.uptime_us()
        time = self._estimate_at(uptime_us)
        if time is not None:
            self._set(time.confirmed(), uptime_us)

    def now_us(self) -> int | None:
        """Return the cluster time, or None until a majority of the voters has reported."""
        return self.follower_now_us() if self._is_steering else None

    def latest_us(self) -> int | None:
        """Return the upper median of the voters' clocks, or None until a majority has reported."""
        return self._median.latest_us(self._voters(), self._clock.uptime_us())

    def may_remove_data(self) -> bool:
        """Return whether cluster time is certain enough to remove expired data and history."""
        time = self.estimate()
        return self._is_steering and time is not None and not time.is_provisional

    def has_just_stepped(self) -> bool:
        """Return whether cluster time took a large step within the last few seconds."""
        return self._clock.monotonic_s() - self._stepped_s < STEP_SETTLE_S

    def skewed_voters(self) -> frozenset[int]:
        """Return the voters whose clock is more than one second from the median."""
        return self._median.skewed(self._voters(), self._clock.uptime_us(), self.now_us() or 0)

    def is_own_clock_wrong(self) -> bool:
        """Return whether this leader's clock stays skewed while the median itself is trusted."""
        now_s = self._clock.monotonic_s()
        time = self._time
        is_median_trusted = time is not None and abs(time.offset_us) <= STEP_MAX_US
        if is_median_trusted and self._core.member in self.skewed_voters():
            self._own_skew_since_s = min(self._own_skew_since_s, now_s)
        else:
            self._own_skew_since_s = math.inf
        return now_s - self._own_skew_since_s >= OWN_SKEW_WAIT_S

    # ------------------------------------------------------------ on a follower

    def sync_with_leader(self, time: SteadyTime) -> bool:
        """Adopt the time that the leader sent, and return whether it is the first one received."""
        is_first = not self._is_current
        self._set(time, self._clock.uptime_us())
        return is_first

    def follower_now_us(self) -> int:
        """Return the cluster time on a follower, or 0 if no leader has sent it yet."""
        if self._time is None or not self._is_current:
            return 0
        return self._time.now_after_us(self._clock.uptime_us() - self._uptime_us)

    # ------------------------------------------------------------ helpers

    def _initial_time(self, wall_us: int, uptime_us: int, issued_us: int) -> SteadyTime | None:
        """Return the time with which this leader starts, or None to wait for more reports.

        Every estimate descends from the time of an earlier leader. They differ if a member missed
        a correction, so the best one is the one nearest to the wall clocks.
        """
        estimates = [
            report.estimate.after(uptime_us - report.uptime_us)
            for report in self._reports.values()
            if report.estimate is not None
        ]
        if estimates:
            return min(estimates, key=lambda time: abs(time.now_us - wall_us))
        now_s = self._clock.monotonic_s()
        self._majority_since_s = min(self._majority_since_s, now_s)
        is_complete = all(voter in self._reports for voter in self._voters())
        if is_complete or now_s - self._majority_since_s >= ALL_REPORTS_WAIT_S:
            return from_wall_clocks(wall_us, issued_us)
        return None

    def _set(self, time: SteadyTime, uptime_us: int) -> bool:
        """Replace the time, and return whether that is a large step."""
        before = self._estimate_at(uptime_us)
        self._time = time
        self._uptime_us = uptime_us
        self._is_current = True
        is_step = before is not None and abs(time.now_us - before.now_us) > STEP_MAX_US
        if is_step:
            self._stepped_s = self._clock.monotonic_s()
        return is_step

    def _estimate_at(self, uptime_us: int) -> SteadyTime | None:
        return None if self._time is None else self._time.after(uptime_us - self._uptime_us)

    def _forget_silent_members(self) -> None:
        """Discard old reports, so that a member that failed with a wrong clock does not count."""
        oldest_s = self._clock.monotonic_s() - REPORT_LIFETIME_S
        for member in [m for m, report in self._reports.items() if report.monotonic_s < oldest_s]:
            del self._reports[member]
            self._median.forget(member)

    def _voters(self) -> list[MemberId]:
        return [peer.id for peer in self._core.configuration.value.voters]


class TimestampCounter:
    """The leader's source of strictly increasing timestamps.

    `start_above` must be the highest timestamp or ceiling in the log and the state.
    """

    def __init__(self, start_above: int) -> None:
        self.last_us = start_above

    def peek(self, now_us: int | None) -> int:
        """Return the timestamp that `issue` would return, without issuing it."""
        return max(self.last_us + 1, now_us or 0)

    def issue(self, now_us: int | None, count: int = 1) -> int:
        """Issue `count` consecutive timestamps, none before `now_us`, and return the first."""
        first = self.peek(now_us)
        self.last_us = first + count - 1
        return first


def check_client_timestamp(last_txn_ts: int, now_us: int) -> None:
    """Raise `InvalidRequest` if `last_txn_ts` is more than a minute ahead of `now_us`.

    A client's timestamp has no other effect. Every query sees all committed writes, so one that
    this cluster issued is already honoured, and any other must not move the time (safety rule 10).
    """
    if last_txn_ts > now_us + LAST_TXN_TS_AHEAD_MAX_US:
        formatted = format_micros(last_txn_ts)
        raise InvalidRequest(f"Cannot read at {formatted}, it is too far in the future.")
