"""Cluster time as a value that advances with a monotonic clock and is steered by the wall clocks.

Timestamps never decrease, so following a wrong clock forward cannot be undone: documents expire and
history is removed. The wall clocks therefore only steer cluster time (safety rule 11 in
`docs/internals/safety.md`):

    the clocks are       by up to 10 s          by more than 10 s
    ahead                step forward           step forward after ten minutes
    behind               run 5% slower          run 5% slower after ten minutes

Small forward steps draw on an allowance, so that many of them do not add up to a large one.

All values are in microseconds. Members exchange `SteadyTime`, so that it survives an election, and
its field order is part of the wire format.
"""

from typing import Self

import msgspec
from msgspec.structs import replace

from faunadb.model.clock_leads import JUMP_HOLD_US, SLEW_DIVISOR

STEP_MAX_US = 10_000_000
ALLOWANCE_DIVISOR = 100  # the allowance refills at 1% of elapsed time, 20 times NTP's largest slew


class SteadyTime(msgspec.Struct, frozen=True, array_like=True):
    """Cluster time at one instant, and the state of its steering."""

    now_us: int
    # Cluster time minus the wall clocks, when they were last compared.
    offset_us: int = 0
    # The lead that is being given up by running slower.
    slew_us: int = 0
    # The largest forward step that may be taken at once.
    allowance_us: int = STEP_MAX_US
    # The smallest difference of the wall clocks since `jump_since_us`, positive if they are ahead.
    # It is 0 while the clocks are being followed.
    jump_us: int = 0
    jump_since_us: int = 0
    # Set if the time was taken from the wall clocks with nothing to check them against.
    provisional_since_us: int = 0

    @property
    def is_provisional(self) -> bool:
        """Whether the time may still turn out to be wrong. No data is removed meanwhile."""
        since_us = self.provisional_since_us
        return since_us > 0 and self.now_us < since_us + JUMP_HOLD_US

    @property
    def hold_remaining_us(self) -> int:
        """The time until a jump of the wall clocks is followed, or 0 if none is being held."""
        return max(0, self.jump_since_us + JUMP_HOLD_US - self.now_us) if self.jump_us else 0

    def now_after_us(self, elapsed_us: int) -> int:
        """Return the cluster time once `elapsed_us` have passed on a monotonic clock."""
        return self.now_us + elapsed_us - min(self.slew_us, elapsed_us // SLEW_DIVISOR)

    def after(self, elapsed_us: int) -> Self:
        """Return this value once `elapsed_us` have passed on a monotonic clock."""
        return replace(
            self,
            now_us=self.now_after_us(elapsed_us),
            slew_us=max(0, self.slew_us - elapsed_us // SLEW_DIVISOR),
            allowance_us=min(STEP_MAX_US, self.allowance_us + elapsed_us // ALLOWANCE_DIVISOR),
        )

    def steered(self, wall_us: int, issued_us: int) -> SteadyTime:
        """Return this value after comparing it with the wall clocks.

        `issued_us` is an upper bound on all timestamps that have been issued.
        """
        jump_us = wall_us - self.now_us
        if 0 <= jump_us <= self.allowance_us:
            allowance_us = self.allowance_us - jump_us
            return replace(
                self, now_us=wall_us, offset_us=0, slew_us=0, allowance_us=allowance_us, jump_us=0
            )
        if -STEP_MAX_US <= jump_us < 0:
            return replace(self, offset_us=-jump_us, slew_us=-jump_us, jump_us=0)
        if jump_us < 0 and self.is_provisional and issued_us <= self.provisional_since_us:
            return from_wall_clocks(wall_us, issued_us)  # no client has seen the wrong time
        return self._holding(jump_us)

    def confirmed(self) -> Self:
        """Return this value after an administrator has confirmed that the wall clocks are right."""
        if self.offset_us > 0:
            since_us = self.now_us - JUMP_HOLD_US
            return replace(self, jump_since_us=since_us, provisional_since_us=0)
        now_us = self.now_us - self.offset_us
        return replace(self, now_us=now_us, offset_us=0, jump_us=0, provisional_since_us=0)

    def _holding(self, jump_us: int) -> Self:
        """Keep the monotonic rate, and follow only the part of a jump that lasted ten minutes."""
        held = replace(self, offset_us=-jump_us, slew_us=0)
        if jump_us * self.jump_us <= 0:
            return replace(held, jump_us=jump_us, jump_since_us=self.now_us)
        lasting_us = min(jump_us, self.jump_us, key=abs)
        if self.hold_remaining_us:
            return replace(held, jump_us=lasting_us)
        if jump_us < 0:
            return replace(held, jump_us=lasting_us, slew_us=-jump_us)
        now_us = self.now_us + lasting_us
        rest_us = jump_us - lasting_us
        return replace(
            held, now_us=now_us, offset_us=-rest_us, jump_us=rest_us, jump_since_us=now_us
        )


def from_wall_clocks(wall_us: int, issued_us: int) -> SteadyTime:
    """Return the time for a cluster in which no member has measured how long it was stopped.

    A long stop and a wrong clock then look the same. The clocks are followed, but provisionally.
    `issued_us` is 0 in a new cluster, which has no data to lose.
    """
    is_unverified = 0 < issued_us < wall_us - STEP_MAX_US
    return SteadyTime(wall_us, provisional_since_us=wall_us if is_unverified else 0)
