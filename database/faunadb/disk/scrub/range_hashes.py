"""The state hash divided by key range, which lets the scrub verify one range at a time.

The table is local to a member and is stored in CHECKPOINT. Each commit adds its changes of the
state hash to the ranges of their keys.

The table is also the scrub's position. A batch that ends inside a range splits it there. The part
that was read gets the hash that was found, and the rest keeps the difference. That part is
*provisional*: damage in it shows as a mismatch when the last part of the range is read.

Invariants:
- The hashes of the ranges sum to the state hash. After the state has been replaced, that holds
  from the scrub's next batch on.
- The last range is not provisional, and a provisional range is not read.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from enum import IntEnum
from functools import reduce

import msgspec
from msgspec.structs import replace

from faunadb.state_machine import HashChange, add_to_hash

RANGES_MAX = 512  # with the longest keys, two copies of the table take 0.6 MiB of CHECKPOINT


class Urgency(IntEnum):
    """The reason to read a range before its regular turn."""

    NONE = 0
    DUE = 1  # it has not been read since a start that may have lost writes, or in a new file
    SUSPECT = 2  # there is a sign of damage somewhere in the state
    NAMED = 3  # there is a sign of damage in this range


class HashRange(msgspec.Struct, frozen=True, array_like=True):
    """The keys from `start` up to the start of the next range."""

    start: bytes
    hash: bytes
    size_bytes: int  # as of the last read
    read_s: float  # the Unix time at which the last read began, or infinity before the first
    is_written: bool = False  # since the last read
    is_provisional: bool = False
    urgency: Urgency = Urgency.NONE


class RangeHashes:
    """The table of ranges. All methods must be called on the thread that commits."""

    def __init__(self, ranges: Sequence[HashRange] = ()) -> None:
        self.has_progress = False  # a range has been read since the last checkpoint
        self.recent: list[HashChange] | None = None  # collects the changes during a batch
        self._set(list(ranges) or [HashRange(b"", bytes(16), 0, math.inf)])

    def add(self, changes: Sequence[HashChange]) -> None:
        """Add the changes of a commit. Call this before a checkpoint can pin that commit."""
        starts = self._starts
        added = self._added
        for change in changes:
            number = bisect_right(starts, change.keys[0]) - 1
            if number == bisect_right(starts, change.keys[-1]) - 1:
                added[number] += change.total
            else:
                for key, amount in zip(change.keys, change.amounts, strict=True):
                    added[bisect_right(starts, key) - 1] += amount
        if self.recent is not None:
            self.recent += changes

    def ranges(self) -> tuple[HashRange, ...]:
        """Return the ranges in key order, as of the last commit."""
        for number, added in enumerate(self._added):
            if added:
                old = self._ranges[number]
                self._added[number] = 0
                new_hash = add_to_hash(old.hash, added)
                self._ranges[number] = replace(old, hash=new_hash, is_written=True)
        return tuple(self._ranges)

    def total(self) -> bytes:
        """Return the state hash that the ranges sum to."""
        return add_to_hash(b"", sum([int.from_bytes(each.hash) for each in self.ranges()]))

    def start_again(self, state_hash: bytes) -> None:
        """Describe another state by a single range. It keeps the age and the urgency."""
        self.join_all(Urgency.DUE)
        self._ranges[0] = replace(self._ranges[0], hash=state_hash)

    def join_all(self, urgency: Urgency) -> None:
        """Keep only the sum of the hashes, in a single range with at least this urgency."""
        self._set([reduce(_joined, self.ranges())])
        self.mark(b"", None, urgency)

    def mark(self, start: bytes, end: bytes | None, urgency: Urgency) -> None:
        """Raise the urgency of the ranges that must be read to verify the keys in [start, end)."""
        for number in self.covering(start, end):
            if (old := self._ranges[number]).urgency < urgency:
                self._ranges[number] = replace(old, urgency=urgency)

    def covering(self, start: bytes, end: bytes | None) -> range:
        """Return the numbers of the ranges on which the verification of [start, end) depends."""
        starts = self._starts
        first = bisect_right(starts, start) - 1
        last = max(first, (len(starts) if end is None else bisect_left(starts, end)) - 1)
        return range(first, self.unread_part(last) + 1)

    def unread_part(self, number: int) -> int:
        """Return the number of the first range from `number` on that is not provisional."""
        while self._ranges[number].is_provisional:
            number += 1
        return number

    def record_read(
        self, number: int, part: HashRange, rest_start: bytes | None, range_bytes: int
    ) -> None:
        """Replace the beginning of a range, or without `rest_start` all of it, by the `part` read.

        The caller must have compared the hashes in the second case. Neighbours are joined up to a
        size of `range_bytes`.
        """
        ranges = list(self.ranges())
        if rest_start is None:
            ranges[number] = part
            for earlier in reversed(range(number)):
                if not ranges[earlier].is_provisional:
                    break
                ranges[earlier] = replace(ranges[earlier], is_provisional=False)
        else:
            old = ranges[number]
            rest = replace(
                old,
                start=rest_start,
                hash=add_to_hash(old.hash, -int.from_bytes(part.hash)),
                size_bytes=max(0, old.size_bytes - part.size_bytes),
            )
            ranges[number : number + 1] = replace(part, is_provisional=True), rest
        while number and _joined_bytes(ranges, number) <= range_bytes:
            _join_with_previous(ranges, number)
            number -= 1
        if len(ranges) > RANGES_MAX:
            smallest = min(range(1, len(ranges)), key=lambda each: _joined_bytes(ranges, each))
            _join_with_previous(ranges, smallest)
        self._set(ranges)
        self.has_progress = True

    def _set(self, ranges: list[HashRange]) -> None:
        self._ranges, self._starts = ranges, [each.start for each in ranges]
        self._added = [0] * len(ranges)  # not in `_ranges` yet, which keeps a commit cheap


def _joined_bytes(ranges: Sequence[HashRange], number: int) -> float:
    """Return the size of a range and the previous one, or infinity if they must stay apart."""
    first = ranges[number - 1]
    second = ranges[number]
    if first.is_provisional != second.is_provisional:
        return math.inf
    return first.size_bytes + second.size_bytes


def _join_with_previous(ranges: list[HashRange], number: int) -> None:
    ranges[number - 1 : number + 1] = [_joined(ranges[number - 1], ranges[number])]


def _joined(first: HashRange, second: HashRange) -> HashRange:
    return HashRange(
        first.start,
        add_to_hash(first.hash, int.from_bytes(second.hash)),
        first.size_bytes + second.size_bytes,
        min(first.read_s, second.read_s),
        first.is_written or second.is_written,
        second.is_provisional,
        max(first.urgency, second.urgency),
    )
