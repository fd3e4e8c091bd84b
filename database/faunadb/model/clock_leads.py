"""The record of how far a cluster's timestamps were ahead of the wall clocks, and its use.

A restore, a quorum recovery or a promotion starts above every earlier timestamp, and so may start
ahead of the clocks. Backups and the log archive therefore store samples of both times, from which
`cluster_time` finds the timestamp that belongs to a time from a clock.

A lead stays constant, and then shrinks by 5% of the elapsed time (`node/cluster/steady_time.py`).
Two samples that show either course determine every time between them, so a record has only a few.
Any other two only bound the lead. All values are in microseconds.
"""

from collections.abc import Iterable
from itertools import pairwise
from typing import NamedTuple

from faunadb.model.role import TimeUs
from faunadb.model.times import format_micros

CLUSTER_TIME = "cluster:"  # the prefix of a target time that is not from a clock
JUMP_HOLD_US = 600_000_000  # how long a large difference from the wall clocks is not followed
SLEW_DIVISOR = 20
PRECISION_US = 1_000_000  # The voters' clocks may differ by this much, and an election adds it.
NOISE_US = 100_000  # the error of a sample
SAMPLES_MAX = 1000


class ClockSample(NamedTuple):
    """The timestamp that a cluster would have issued when the wall clocks showed `wall_us`."""

    wall_us: TimeUs
    ts: TimeUs

    @property
    def lead_us(self) -> int:
        return max(0, self.ts - self.wall_us)


Samples = tuple[ClockSample, ...]  # in the order of their timestamps


class AmbiguousTime(Exception):
    """A time within a lead that determines no timestamp. `is_transient` if later samples may."""

    def __init__(self, message: str, *, is_transient: bool) -> None:
        super().__init__(message)
        self.is_transient = is_transient


def with_samples(samples: Samples, later: Iterable[ClockSample]) -> Samples:
    """Append the samples that are newer, and drop those that their neighbours imply."""
    kept = list(samples)
    for sample in later:
        if kept and sample.ts <= kept[-1].ts:
            continue
        kept.append(sample)
        if max(each.lead_us for each in kept[-2:]) <= PRECISION_US:
            kept[-1] = ClockSample(sample.ts, sample.ts)
        if len(kept) > 2 and _is_implied(*kept[-3:]):
            del kept[-2]
    del kept[1 : max(1, len(kept) + 1 - SAMPLES_MAX)]
    return tuple(kept)


def timestamp_range(samples: Samples, wall_us: int) -> tuple[int, int, bool] | None:
    """Return the bounds of the timestamp at a time from a clock, and whether they are precise.

    Return None if the samples show no lead at that time.
    """
    # A pair is missing if the clocks were set back, and two pairs may then contain the time.
    pairs = [(a, b) for a, b in pairwise(samples) if a.wall_us <= wall_us < b.wall_us]
    leads = [lead for a, b in pairs for lead in _lead_bounds(a, b, wall_us)]
    if is_open := bool(samples) and samples[-1].wall_us <= wall_us:
        leads += [0, _remaining_us(samples[-1], wall_us)]
    if max(leads, default=0) <= PRECISION_US:
        return None
    low = max(wall_us + min(leads), (pairs[0][0] if pairs else samples[-1]).ts)
    high = wall_us + max(leads)
    high = high if is_open else min(high, pairs[-1][1].ts)
    return min(low, high), high, max(leads) - min(leads) <= PRECISION_US


def cluster_time(samples: Samples, wall_us: int) -> int:
    """Return the timestamp at a time from a clock. Raises `AmbiguousTime`.

    Within a lead, a time with a fraction of a second is refused. The record is not that precise,
    and such a time is usually a copied timestamp, to which the lead must not be added.

    >>> cluster_time((ClockSample(0, 70_000_000), ClockSample(9_000_000, 79_000_000)), 2_000_000)
    72000000
    """
    if (found := timestamp_range(samples, wall_us)) is None:
        return wall_us
    low, high, is_precise = found
    is_whole = wall_us % 1_000_000 == 0
    if is_precise and is_whole:
        return high
    given, first, last = map(format_micros, (wall_us, low, high))
    advice = f"for that moment, give the target time {CLUSTER_TIME}{last}"
    if not is_precise:
        advice = (
            f"the lead at that moment is not recorded exactly, so give the target time "
            f"{CLUSTER_TIME}{last} to keep every earlier write, or {CLUSTER_TIME}{first} to leave "
            "out every later one"
        )
    raise AmbiguousTime(
        f"cluster time was ahead when the clocks showed {given}; {advice}; if the time is a "
        f"document's ts or a listed recoverable time, give {CLUSTER_TIME}{given}",
        is_transient=is_whole and wall_us >= samples[-1].wall_us,
    )


def _lead_bounds(first: ClockSample, last: ClockSample, wall_us: int) -> tuple[int, ...]:
    """Return the extremes of the lead at a time between two adjacent samples."""
    elapsed_us = last.wall_us - first.wall_us
    shrunk_us = first.lead_us - last.lead_us
    if min(abs(shrunk_us), abs(shrunk_us - elapsed_us // SLEW_DIVISOR)) <= NOISE_US:
        return (first.lead_us - shrunk_us * (wall_us - first.wall_us) // elapsed_us,)
    return _remaining_us(first, wall_us), last.lead_us


def _remaining_us(sample: ClockSample, wall_us: int) -> int:
    """Return the most that can be left of a sample's lead at a later time."""
    slewing_us = max(0, wall_us - sample.wall_us - JUMP_HOLD_US)
    return max(0, sample.lead_us - slewing_us // SLEW_DIVISOR)


def _is_implied(first: ClockSample, middle: ClockSample, last: ClockSample) -> bool:
    if not first.wall_us < middle.wall_us < last.wall_us:
        return False
    bounds = _lead_bounds(first, last, middle.wall_us)
    return len(bounds) == 1 and abs(bounds[0] - middle.lead_us) <= NOISE_US
