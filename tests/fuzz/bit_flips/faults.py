"""The faults that the fuzzer injects: flipped bits, and whole pages with other contents."""

from collections.abc import Iterator, Sequence
from random import Random
from typing import NamedTuple

from faunadb.store.keyspace.ports import PAGE_BYTES
from fuzz.bit_flips.layout import Span, Target, live_spans

_PAGE_NUMBER_BYTES = 8  # a page begins with its own number


class Fault(NamedTuple):
    span: Span
    damaged: bytes  # the new contents of the span
    seed: int  # of the workload

    def __str__(self) -> str:
        return f"{self.span.target}, {self.span.size} bytes at {self.span.offset}, seed {self.seed}"


def choose_faults(history: Sequence[bytes], target: Target, count: int, rng: Random) -> list[Fault]:
    """Choose faults for the last file in `history`, which has the data file after each commit."""
    if target not in _PAGE_FAULTS:
        return _flips(history[-1], target, count, rng)
    chosen = rng.choices(list(_PAGE_FAULTS[target](history)), k=count)
    return [
        Fault(Span(target, offset, PAGE_BYTES, key), page, rng.getrandbits(32))
        for offset, key, page in chosen
    ]


def _flips(data: bytes, target: Target, count: int, rng: Random) -> list[Fault]:
    """Flip bits that are chosen uniformly from the bytes of `target`."""
    spans, faults = [span for span in live_spans(data) if span.target is target], []
    for span in rng.choices(spans, [span.size for span in spans], k=count):
        bit = rng.randrange(span.size * 8)
        damaged = bytearray(data[span.offset : span.offset + span.size])
        damaged[bit // 8] ^= 1 << bit % 8
        faults.append(Fault(span, bytes(damaged), rng.getrandbits(32)))
    return faults


_Replacement = tuple[int, bytes, bytes]  # the offset of a page, a key in it, and its wrong contents


def _lost_writes(history: Sequence[bytes]) -> Iterator[_Replacement]:
    for offset, key in _pages(history[-1]).items():
        versions = (_page(data, offset) for data in reversed((b"", *history)))
        yield offset, key, next(each for each in versions if each != _page(history[-1], offset))


def _misdirected_writes(history: Sequence[bytes]) -> Iterator[_Replacement]:
    data, pages = history[-1], _pages(history[-1])
    contents = {offset: _page(data, offset) for offset in pages}
    for offset, key in pages.items():
        yield from ((offset, key, page) for other, page in contents.items() if other != offset)


def _stale_leaves(history: Sequence[bytes]) -> Iterator[_Replacement]:
    *earlier, leaves = map(_leaves_by_key, history)
    for key, offset in leaves.items():
        page = _page(history[-1], offset)
        for data, old_leaves in zip(history, earlier, strict=False):
            if key in old_leaves and (old := _page(data, old_leaves[key])) != page:
                yield offset, key, page[:_PAGE_NUMBER_BYTES] + old[_PAGE_NUMBER_BYTES:]


_PAGE_FAULTS = {
    Target.LOST_WRITES: _lost_writes,
    Target.MISDIRECTED_WRITES: _misdirected_writes,
    Target.STALE_LEAVES: _stale_leaves,
}


def _page(data: bytes, offset: int) -> bytes:
    return data[offset : offset + PAGE_BYTES].ljust(PAGE_BYTES, b"\0")


def _pages(data: bytes) -> dict[int, bytes]:
    """Return the offset of each page of the tree, and a key that depends on the page."""
    spans = live_spans(data)
    return {span.offset: span.key for span in spans if span.target is Target.PAGE_HEADERS}


def _leaves_by_key(data: bytes) -> dict[bytes, int]:
    spans = (span for span in live_spans(data) if span.target is Target.KEYS)
    return {span.key: span.offset // PAGE_BYTES * PAGE_BYTES for span in spans}
