"""The decoding of a log entry with many keys, in steps that let the event loop run in between.

Its writes are also sorted. Reads can then search them until they are stored, the subscriptions
need not visit each of them, and the store writes neighbouring keys together. See safety rules 8
and 29 in `docs/internals/safety.md`.
"""

from bisect import bisect_left
from collections.abc import Generator, Iterator
from itertools import chain, pairwise, zip_longest

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import Transaction, split_writes
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import SortedPairs

RUN_PAIRS_MAX = 4096  # Decoding or sorting this many takes a few milliseconds.
_SAMPLES_PER_RUN = 64


class LargeEntry:
    """The `payload` of a single transaction. `transaction` is None until `decode` has ended."""

    def __init__(self, payload: memoryview) -> None:
        self.transaction: Transaction | None = None
        self._steps = self._decode(payload)

    def decode(self) -> Iterator[None]:
        """Yield after each remaining step. Several callers may take turns. Raises `Malformed`."""
        for _ in self._steps:  # `yield from` would end the steps if one caller stopped.
            yield None

    def _decode(self, payload: memoryview) -> Iterator[None]:
        head, parts = split_writes(payload, RUN_PAIRS_MAX)
        replaced_ts = dict(head.replaces)  # by position
        replaced: list[tuple[bytes, int]] = []
        runs: list[SortedPairs] = []
        yield
        for part in parts:
            first = len(runs) * RUN_PAIRS_MAX
            named = filter(replaced_ts.__contains__, range(first, first + len(part)))
            replaced += [(part[at - first][0], replaced_ts.pop(at)) for at in named]
            runs.append(SortedPairs(sorted(part, key=key_of)))
            yield
        if replaced_ts:
            raise Malformed("a replaced version belongs to no write of its transaction")
        writes = yield from merged_in_steps(runs)
        replaces = []
        for key, ts in replaced:
            replaces.append((bisect_left(writes, key, key=key_of), ts))
            if not len(replaces) % RUN_PAIRS_MAX:
                yield
        self.transaction = msgspec.structs.replace(head, writes=writes, replaces=tuple(replaces))


def merged_in_steps(runs: list[SortedPairs]) -> Generator[None, None, SortedPairs]:
    """Merge and drop runs of up to `RUN_PAIRS_MAX`, and yield after each step of about that size.

    This is a sample sort. Keys that are evenly spaced in each run divide the runs into buckets of
    similar size, which are merged one by one. Most transactions are in order already.
    """
    buckets: list[list[Pair]] = []
    if any(earlier[-1][0] > later[0][0] for earlier, later in pairwise(runs)):
        spacing = RUN_PAIRS_MAX // _SAMPLES_PER_RUN
        starts = sorted([key for run in runs for key, _ in run[::spacing]])[::_SAMPLES_PER_RUN]
        for start, end in zip_longest(starts, starts[1:]):
            parts = [run.between(start, end) for run in runs]
            buckets.append(sorted(chain.from_iterable(parts), key=key_of))
            yield
    merged = SortedPairs(chain.from_iterable(buckets or runs))
    while runs or buckets:
        yield
        del runs[-1:], buckets[-1:]
    return merged
