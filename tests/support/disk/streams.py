"""States and logs for the tests of streamed snapshots."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import accumulate, chain, takewhile
from pathlib import Path
from unittest.mock import Mock

import lmdb
import msgspec

from faunadb.disk.live_state import LiveState
from faunadb.disk.lmdb_engine import LmdbReader
from faunadb.disk.ports import BulkReader
from faunadb.disk.stream.blocks import Block, Position
from faunadb.disk.stream.outgoing import OutgoingTransfers, Purpose, Transfer
from faunadb.disk.stream.sender import SenderLimits
from faunadb.raft.entries import NO_ENTRY, Entry, Index
from faunadb.state_machine import StateHash
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import KeyValue, Writer
from faunadb.store.replicated.metadata import metadata_pair, read_metadata


class MemoryLog:
    """A `RecentLog`. `entries` begins at index 1, and those up to `base` count as evicted."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.base = NO_ENTRY

    def committed_after(
        self, index: Index, through: Index, *, entries_max: int, bytes_max: int
    ) -> tuple[Entry, ...]:
        entries = self.entries[index:through][:entries_max]
        assert not entries or index >= self.base.index
        sizes = accumulate(len(entry.raw) for entry in entries)
        return tuple(entries[: max(1, len([*takewhile(bytes_max.__ge__, sizes)]))])


def write_metadata(writer: Writer, applied: tuple[int, int]) -> None:
    """Store a metadata record that is computed from all pairs of the state."""
    pairs = [pair for pair in writer.scan(b"", None) if pair[0][:1] != keys.META]
    state_hash = StateHash()
    state_hash.add(pairs)
    record = msgspec.structs.replace(
        read_metadata(writer),
        applied=applied,
        state_hash=state_hash.digest(),
        stored_bytes=0,
        key_bytes=0,
        request_bytes=0,
    )
    writer.put_many([metadata_pair(record.with_sizes(pairs))])


def pairs_of(state: KeyValue) -> dict[bytes, bytes]:
    with state.read() as reader:
        return dict(reader.scan(b"", None))


def file_pairs(reader: BulkReader, start: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
    return chain.from_iterable(reader.scan_file(start))


@contextmanager
def read_unlocked(state: Path) -> Iterator[LmdbReader]:
    """Read a state without creating or using its lock file."""
    with lmdb.open(str(state), readonly=True, lock=False) as env, LmdbReader(env) as reader:
        yield reader


def next_block(transfer: Transfer) -> Block:
    read = transfer.begin_block()
    block = read.run()
    transfer.end_block(read)
    return block


def snapshot_blocks(state: LiveState, pairs_bytes: int = 4000) -> Iterator[Block]:
    """Yield a snapshot of a state that does not change meanwhile."""
    limits = SenderLimits(pairs_bytes=pairs_bytes)
    outgoing = OutgoingTransfers(state, MemoryLog(), Mock, limits, lambda: 0.0)
    transfer = outgoing.open(Purpose.MEMBER, Position())
    while transfer.end_index is None:
        yield next_block(transfer)
