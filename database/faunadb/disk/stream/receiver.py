"""The receiving side of a streamed snapshot, which builds a state from blocks and verifies it.

Note: a block is never trusted. The hash and the sizes are computed from what is written to the
state, and the metadata record is stored only after it has been compared with them.
"""

from contextlib import AbstractContextManager
from typing import Protocol

import msgspec

from faunadb.disk.stream.blocks import END, Block, Position
from faunadb.disk.stream.partial_state import PairWriter, PartialState
from faunadb.errors import Corrupt, Malformed, UnsupportedFormat
from faunadb.model.codec import FEATURE_LEVEL
from faunadb.raft.records import decode_records
from faunadb.state_machine import check_feature_level
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.pairs import is_ascending, with_prefix
from faunadb.store.replicated.metadata import StateMetadata, decode_metadata, metadata_pair


class Target(Protocol):
    """The store of a copy, which is a `KeyValue` or the scratch copy of a backup."""

    def write(self) -> AbstractContextManager[PairWriter]: ...


class Received(msgspec.Struct, frozen=True, array_like=True):
    """The last block in a partial state. `totals` has the hash and the sizes of its pairs.

    `parked_bytes` is the stored size of the new pairs that the cursor has not passed.
    """

    position: Position = Position()
    totals: StateMetadata = StateMetadata()
    parked_bytes: int = 0


class Receiver:
    """Writes blocks to `target`, which is empty or holds exactly what `received` describes.

    `record` is None unless the latest block has completed the snapshot, which is then verified.
    Unless `is_hashed`, only its sizes are, and the caller must compare its pairs with the hash.
    """

    def __init__(
        self,
        target: Target,
        received: Received = Received(),  # noqa: B008 - frozen
        *,
        index_min: int = 0,
        supported_level: int = FEATURE_LEVEL,
        is_hashed: bool = True,
    ) -> None:
        self._is_hashed = is_hashed
        self._target = target
        self.received = received
        self.index_min = index_min
        self._supported_level = supported_level
        self.record: StateMetadata | None = None

    def add(self, block: Block) -> None:
        """Write the next block in one transaction. After an exception, nothing has changed.

        Raises `Malformed` if the block is invalid or is not the next one, and OSError. Raises
        `Corrupt` ("snapshot") if the pairs do not match the metadata record, in which case the
        transfer must start again.
        """
        last = self.received.position
        if block.after != last:
            raise Malformed(f"the snapshot block at {block.position} does not follow {last}")
        record = None
        with self._target.write() as writer:
            received = _write(writer, block, self.received, is_hashed=self._is_hashed)
            if block.metadata:
                record = self._verified_record(block, received.totals)
                writer.put_many([metadata_pair(record)])
        self.received = received
        self.record = record

    def _verified_record(self, block: Block, totals: StateMetadata) -> StateMetadata:
        if keys.digest(block.metadata) != block.metadata_digest:
            raise Malformed("the snapshot's metadata record does not match its digest")
        try:
            record = decode_metadata(block.metadata)
            check_feature_level(record.feature_level, self._supported_level)
        except UnsupportedFormat as error:  # the sender's data, so this process keeps running
            raise Malformed(error.detail) from error
        if (record.applied_index, END) != (block.position.applied, block.position.cursor):
            raise Malformed(f"the snapshot's metadata record does not belong to {block.position}")
        if record.applied_index < self.index_min:
            raise Malformed(
                f"the snapshot ends at index {record.applied_index}, before {self.index_min}"
            )
        found = self._summary(totals)
        if found != self._summary(record):
            raise Corrupt(
                "snapshot",
                f"the pairs of the snapshot at index {record.applied_index} have"
                f" {found}, but its metadata record has {self._summary(record)}",
            )
        return record

    def _summary(self, record: StateMetadata) -> str:
        sizes = f"the sizes {(record.stored_bytes, record.key_bytes, record.request_bytes)}"
        return f"the state hash {record.state_hash.hex()} and {sizes}" if self._is_hashed else sizes


def _write(writer: PairWriter, block: Block, last: Received, *, is_hashed: bool) -> Received:
    """Apply the entries of a block, and then add its pairs."""
    after = block.after
    position = block.position
    entries = decode_records(block.entries)
    if entries and (entries[0].index, entries[-1].index) != (after.applied + 1, position.applied):
        raise Malformed(f"the entries of a snapshot block do not continue index {after.applied}")
    bounds = [*map(key_of, block.pairs), position.cursor]
    if not is_ascending(bounds) or bounds[0] < after.cursor:
        raise Malformed("the pairs of a snapshot block are not in key order")
    is_misplaced = with_prefix(block.pairs, keys.META) or with_prefix(block.pairs, keys.USAGE)
    if is_misplaced or any(key[:1] != keys.USAGE for key, _ in block.counters):
        raise Malformed("a snapshot block has a key among the wrong kind of pairs")
    state = PartialState(
        writer, after.cursor, last.totals, start_ts=position.start_ts, is_hashed=is_hashed
    )
    state.apply(entries)
    state.advance(position.cursor, block.pairs)
    if block.metadata:
        state.replace_counters(block.counters)
    return Received(position, state.totals, last.parked_bytes + state.parked_bytes)
