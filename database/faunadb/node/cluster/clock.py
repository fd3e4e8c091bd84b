"""The cluster clock and the leader's timestamp counter.

All timestamps come from one counter on the leader, which follows the median of the voters' wall
clocks. A read timestamp is used only below a committed ceiling, and a write's timestamp is stored
in its log entry. A new leader starts above every ceiling and timestamp in its log, so none is
issued twice. See safety rules 8 to 11 in `docs/internals/safety.md`.

Times are microseconds since the Unix epoch, except for `monotonic_us`.

Note: a single member's clock must never advance the counter. Only the lower median of a majority of
the voters' clocks may, so that one clock running an hour ahead is harmless.
"""

from collections.abc import Iterable, Mapping

from faunadb.errors import InvalidRequest
from faunadb.model.times import format_time
from faunadb.model.values import Time
from faunadb.ports import Clock
from faunadb.raft.core import Core
from faunadb.raft.entries import Configuration, MemberId

CEILING_AHEAD_US = 1_000_000
LAST_TXN_TS_AHEAD_MAX_US = 60_000_000
CLOCK_SKEW_MAX_US = 1_000_000


class ClockMedian:
    """The wall clocks reported in one term, stored as offsets from the local monotonic clock."""

    def __init__(self) -> None:
        self._offset_us: dict[int, int] = {}
        self._sorted: tuple[tuple[int, ...], list[int] | None] | None = None  # (voters, offsets)

    def reset(self) -> None:
        """Discard all recorded clocks."""
        self._offset_us.clear()
        self._sorted = None

    def record(self, member: int, wall_us: int, monotonic_us: int) -> None:
        """Record that `member` reported `wall_us` at the local time `monotonic_us`."""
        self._offset_us[member] = wall_us - monotonic_us
        self._sorted = None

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

    def skewed(self, voters: Iterable[int]) -> frozenset[int]:
        """Return the voters whose clock is more than one second away from the median."""
        members = list(voters)
        offsets = self._sorted_offsets(members)
        if offsets is None:
            return frozenset()
        median, by_member = offsets[(len(offsets) - 1) // 2], self._offset_us
        return frozenset(
            member
            for member in members
            if member in by_member and abs(by_member[member] - median) > CLOCK_SKEW_MAX_US
        )

    def _sorted_offsets(self, voters: Iterable[int]) -> list[int] | None:
        """Cache the offsets. They are read several times per write but change once a second."""
        cached = self._sorted
        if cached is not None and cached[0] is voters:
            return cached[1]
        members = tuple(voters)
        self._sorted = members, self._sort_offsets(members)
        return self._sorted[1]

    def _sort_offsets(self, members: tuple[int, ...]) -> list[int] | None:
        by_member: Mapping[int, int] = self._offset_us
        offsets = sorted(by_member[member] for member in members if member in by_member)
        return offsets if len(offsets) * 2 > len(members) else None


class ClusterClock:
    """The cluster time as one member knows it.

    The leader computes it from the wall clocks that the voters report. Every other member
    extrapolates it from the last value that it received from a leader.
    """

    def __init__(self, core: Core, clock: Clock) -> None:
        self._core, self._clock = core, clock
        self._median = ClockMedian()
        self._leader_offset_us: int | None = None  # the leader's time minus our monotonic time
        self._configuration: Configuration | None = None  # the source of `_voter_ids`
        self._voter_ids: tuple[MemberId, ...] = ()

    def record(self, member: MemberId, wall_us: int) -> None:
        """Record a member's current wall-clock time on the leader."""
        self._median.record(member, wall_us, self._monotonic_us())

    def reset(self) -> None:
        """Discard the recorded clocks when this member gains or loses leadership."""
        self._median.reset()

    def now_us(self) -> int | None:
        """Return the lower median of the voters' clocks, or None until a majority has reported."""
        return self._median.now_us(self._voters(), self._monotonic_us())

    def latest_us(self) -> int | None:
        """Return the upper median of the voters' clocks, or None until a majority has reported."""
        return self._median.latest_us(self._voters(), self._monotonic_us())

    def skewed_voters(self) -> frozenset[int]:
        """Return the voters whose clock is more than one second from the median."""
        return self._median.skewed(self._voters())

    def sync_with_leader(self, leader_now_us: int) -> bool:
        """Adopt the time that the leader sent, and return whether it is the first one received."""
        is_first = self._leader_offset_us is None
        self._leader_offset_us = leader_now_us - self._monotonic_us()
        return is_first

    def follower_now_us(self) -> int:
        """Return the cluster time on a follower, or 0 if no leader has sent it yet."""
        if self._leader_offset_us is None:
            return 0
        return self._monotonic_us() + self._leader_offset_us

    def _voters(self) -> tuple[MemberId, ...]:
        """Return the same tuple until the configuration changes, so `ClockMedian` can cache."""
        _, configuration = self._core.configuration
        if configuration is not self._configuration:
            self._configuration = configuration
            self._voter_ids = tuple([peer.id for peer in configuration.voters])
        return self._voter_ids

    def _monotonic_us(self) -> int:
        return int(self._clock.monotonic_s() * 1_000_000)


class TimestampCounter:
    """The leader's source of strictly increasing timestamps.

    `start_above` must be the highest timestamp or ceiling in the log and the state.
    """

    def __init__(self, start_above: int) -> None:
        self.last_us = start_above

    def issue(self, now_us: int | None, count: int = 1) -> int:
        """Issue `count` consecutive timestamps, none before `now_us`, and return the first."""
        first = max(self.last_us + 1, now_us or 0)
        self.last_us = first + count - 1
        return first

    def raise_to(self, last_txn_ts: int, now_us: int) -> None:
        """Make all later timestamps greater than `last_txn_ts`.

        Raises `InvalidRequest` if it is above the counter and more than a minute ahead of `now_us`,
        because this cluster cannot have issued it. The limit is relative to the clock. If it were
        relative to the counter, repeated requests could push the counter ahead without bound.
        """
        if last_txn_ts > max(self.last_us, now_us + LAST_TXN_TS_AHEAD_MAX_US):
            formatted = format_time(Time.from_micros(last_txn_ts))
            raise InvalidRequest(f"Cannot read at {formatted}, it is too far in the future.")
        self.last_us = max(self.last_us, last_txn_ts)
