"""Multi-version scans that process a block of key-value pairs at a time.

The loops over a block run inside `map` and `compress`, which is several times faster than a Python
loop. A scan reads ahead of its consumer by up to one block, so its first block is no larger than
what the consumer is known to need.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import compress, islice
from operator import eq, itemgetter, ne

import msgspec

from faunadb.store.keyspace.keys import SUFFIX_BYTES, after, suffix
from faunadb.store.keyspace.mvcc import DELETED, NO_TTL, SKIPS_BEFORE_SEEK, Pair, is_live
from faunadb.store.keyspace.ports import Reader

BLOCK_PAIRS_MAX = 512
BLOCK_BYTES_MAX = 256 * 1024  # The last value of a block may exceed it.
_PAIR_BYTES = 128  # A block has at most one pair for this many of its bytes.
key_of, tag_of = itemgetter(0), itemgetter(0)
prefix_of, suffix_of = itemgetter(slice(-SUFFIX_BYTES)), itemgetter(slice(-SUFFIX_BYTES, None))


class Block(msgspec.Struct, frozen=True, gc=False):
    """Key-value pairs in two lists, because most passes over a block need only one of them."""

    keys: list[bytes]
    raws: list[bytes]

    def __len__(self) -> int:
        return len(self.keys)

    def __iter__(self) -> Iterator[Pair]:
        return zip(self.keys, self.raws, strict=True)

    def selected(self, keep: Sequence[int]) -> Block:
        """Return the pairs at whose positions `keep` is true."""
        return Block(list(compress(self.keys, keep)), list(compress(self.raws, keep)))


class BlockSource:
    """The base class of a `Reader` that has a faster way to fill blocks than its `scan`."""

    __slots__ = ()

    def scan_blocks(
        self, start: bytes, end: bytes | None, count: int, bytes_max: int = BLOCK_BYTES_MAX
    ) -> Iterator[Block]:
        """Yield the pairs of a forward scan in blocks like those of `growing_blocks`."""
        raise NotImplementedError


class BlockReader(BlockSource):
    """The base class of a `Reader` for long queries, all of whose scans read in blocks."""


def blocks_of(
    reader: Reader, start: bytes, end: bytes | None, count: int, bytes_max: int = BLOCK_BYTES_MAX
) -> Iterator[Block]:
    """Return the result of `BlockSource.scan_blocks` for any reader."""
    if isinstance(reader, BlockSource):
        return reader.scan_blocks(start, end, count, bytes_max)
    return growing_blocks(reader.scan(start, end), count, bytes_max)


def growing_blocks(
    pairs: Iterator[Pair], count: int, bytes_max: int = BLOCK_BYTES_MAX
) -> Iterator[Block]:
    """Yield `pairs` as results of `take_block` that start at `count` and double in size."""
    while (block := take_block(pairs, count, bytes_max)).keys:
        yield block
        count = min(2 * count, BLOCK_PAIRS_MAX, bytes_max // _PAIR_BYTES)


def take_block(pairs: Iterator[Pair], count: int, room_bytes: int = BLOCK_BYTES_MAX) -> Block:
    """Return the next `count` pairs, or fewer if their values exceed `room_bytes`."""
    keys = []
    raws = []
    for key, raw in islice(pairs, count):
        keys.append(key)
        raws.append(raw)
        if (room_bytes := room_bytes - len(raw)) < 0:
            break
    return Block(keys, raws)


def newest_blocks(
    reader: Reader, start: bytes, end: bytes, ts: int, count: int = 1
) -> Iterator[Block]:
    """Yield the pairs of `mvcc.newest_pairs` in blocks that are not empty.

    The first block has up to `count` pairs.
    """
    first = suffix(ts)
    done = b""
    while start < end:
        for block in blocks_of(reader, start, end, count):
            newest = block
            prefixes = list(map(prefix_of, block.keys))
            last = prefixes[-1]
            has_long_history = (
                len(prefixes) > SKIPS_BEFORE_SEEK and last == prefixes[-SKIPS_BEFORE_SEEK]
            )
            if min(map(suffix_of, block.keys)) < first:
                is_old_enough = list(map(first.__le__, map(suffix_of, block.keys)))
                newest = block.selected(is_old_enough)
                prefixes = list(compress(prefixes, is_old_enough))
            if any(map(eq, prefixes, previous := [done, *prefixes])):
                newest = newest.selected(list(map(ne, prefixes, previous)))
            if newest.keys:
                done = prefixes[-1]
                yield newest
            if has_long_history:
                start = after(last) if last == done else last + first
                count = 1
                break
        else:
            return


class TaggedBlock(Block, frozen=True):
    """Versions that are not deletions. `tags` includes the tag of each."""

    tags: set[int]


def tagged_block(block: Block) -> TaggedBlock:
    """Return a block of live versions with their tags."""
    return TaggedBlock(block.keys, block.raws, set(map(tag_of, block.raws)))


class LiveBlock(TaggedBlock, frozen=True):
    """Pairs that are live at some time."""

    has_ttl: bool


def live_block(block: Block, ts: int) -> LiveBlock:
    """Return the pairs of `block` that are live at `ts`."""
    found = set(map(tag_of, block.raws))
    tags = found.difference(DELETED)
    if has_ttl := not all(map(NO_TTL.__and__, tags)):
        block = block.selected([is_live(raw, ts) for raw in block.raws])
    elif tags != found:
        block = block.selected(bytes(map(tag_of, block.raws)))
    return LiveBlock(block.keys, block.raws, tags, has_ttl)


Record = Callable[
    [int, int], None
]  # It adds the pairs of a block in [first, last) to the read set.
LiveBlocks = Iterator[tuple[LiveBlock, Record | None]]  # A historical read records nothing.
