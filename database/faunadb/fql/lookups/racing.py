"""The combination of reads that take turns, so that the cheapest one decides the cost. It is pure.

A read yields `Steps`. An `Entry` is a document that may belong to the set, and entries come in
ascending order of their keys. None is a turn that was spent without reaching an entry. `WON`
means that the rest of the read is known to be no longer than the part that it has done.

Invariants: every read has an entry for each document of the set, and may have others.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from faunadb.fql.runtime.values import ELEMENTS_MAX, Doc

Entry = tuple[Any, Doc, Any]  # The key, the document and its position in the set.
WON: Final = True
Steps = Iterator[Entry | bool | None]
SORTED_MAX = ELEMENTS_MAX  # The entries that one pass of `in_order` keeps.
_first = itemgetter(0)


class Descending:
    """A key that sorts in the opposite order."""

    __slots__ = ("key",)

    def __init__(self, key: Any) -> None:
        self.key = key

    def __lt__(self, other: Descending) -> bool:
        return bool(other.key < self.key)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Descending) and self.key == other.key

    def __hash__(self) -> int:
        return hash(self.key)


def race(reads: Sequence[Steps], scan: Steps | None = None) -> Steps:
    """Let `reads` take turns until one ends, and yield the furthest entry of each round.

    The read that reached that entry has no other since the last one that was yielded, so nothing is
    lost. There are no more rounds than the best read has turns. `scan` has every document, so it
    takes part only until another read reaches an entry.
    """
    last: Entry | None = None
    while len(reads) > 1 or scan is not None:
        furthest = last
        for read in reads if scan is None else (*reads, scan):
            if read is not scan and read not in reads:
                break  # It is the scan, which has been dropped in this round.
            step = next(read, False)
            if step is False:
                return
            if step is WON:
                reads = [read]
                scan = None
                furthest = last
                yield WON
                break
            if isinstance(step, tuple):
                furthest = step if furthest is None or furthest[0] < step[0] else furthest
                scan = scan if read is scan else None
        yield None if furthest is last else furthest
        last = furthest
    for step in reads[0]:
        if last is None or not isinstance(step, tuple) or last[0] < step[0]:
            yield step


def union(reads: Sequence[Steps]) -> Steps:
    """Merge `reads`. An entry that several of them have is repeated."""
    return reads[0] if len(reads) == 1 else _merged(reads)


def _merged(reads: Sequence[Steps]) -> Steps:
    heads: list[tuple[Any, int, Entry]] = []
    numbers: Iterable[int] = range(len(reads))
    wins = 0
    while True:
        for number in numbers:
            for step in reads[number]:
                if isinstance(step, tuple):
                    heapq.heappush(heads, (step[0], number, step))
                    break
                wins += step is WON
                if step is None or wins == len(reads):
                    yield step
        if not heads:
            return
        _, number, entry = heapq.heappop(heads)
        numbers = (number,)
        yield entry


def in_order(read: Callable[[], Iterable[tuple[Any, Entry]]], floor: Any) -> Steps:
    """Sort the entries of `read` that have a key above `floor`, or all of them if it is None.

    Each entry comes with the name of its run, or with None if it is in place. The runs are in
    order, and only their entries are not. A run of more than `SORTED_MAX` entries is read again.
    """
    while True:
        for run, pairs in groupby(read(), _first):
            if run is None:
                yield from (one if floor is None or floor < one[0] else None for _, one in pairs)
                continue
            kept: list[Entry] = []
            for count, (_, entry) in enumerate(pairs):
                if floor is None or floor < entry[0]:
                    kept.append(entry)
                if len(kept) > SORTED_MAX + SORTED_MAX // 2 + 1:
                    kept = sorted(kept, key=_first)[: SORTED_MAX + 1]
                if count or not kept:
                    yield None
            kept.sort(key=_first)
            yield from kept[:SORTED_MAX]
            if len(kept) > SORTED_MAX:
                floor = kept[SORTED_MAX - 1][0]
                break
        else:
            return
