"""The receiving side of a streamed snapshot, which builds a state from blocks and verifies it.

Note: a block is never trusted. The hash and the sizes are computed from what is written to the
state, and the metadata record is stored only after it has been compared with them.
"""

from itertools import pairwise

import msgspec

from faunadb.disk.stream.blocks import Block, Position
from faunadb.errors import Corrupt, Malformed, UnsupportedFormat
from faunadb.model.codec import FEATURE_LEVEL
from faunadb.state_machine import StateHash, check_feature_level
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import KeyValue, Writer
from faunadb.store.replicated.metadata import StateMetadata, decode_metadata, metadata_pair


class Received(msgspec.Struct, frozen=True, array_like=True):
    """The last block in a partial state. `totals` has the hash and the sizes of its pairs."""

    position: Position = Position()
    totals: StateMetadata = StateMetadata()


class Receiver:
    """Writes blocks to `target`, which is empty or holds exactly what `received` describes.

    `record` is None unless the latest block has completed the snapshot, which is then verified.
    """

    def __init__(
        self,
        target: KeyValue,
        received: Received = Received(),  # noqa: B008 - frozen
        *,
        index_min: int = 0,
        supported_level: int = FEATURE_LEVEL,
    ) -> None:
        self._target, self.received = target, received
        self.index_min, self._supported_level = index_min, supported_level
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
            totals = _write(writer, block, self.received.totals)
            if block.metadata:
                record = self._verified_record(block, totals)
                writer.put_many([metadata_pair(record)])
        self.received, self.record = Received(block.position, totals), record

    def _verified_record(self, block: Block, totals: StateMetadata) -> StateMetadata:
        if keys.digest(block.metadata) != block.metadata_digest:
            raise Malformed("the snapshot's metadata record does not match its digest")
        try:
            record = decode_metadata(block.metadata)
            check_feature_level(record.feature_level, self._supported_level)
        except UnsupportedFormat as error:  # the sender's data, so this process keeps running
            raise Malformed(error.detail) from error
        if record.applied_index < self.index_min:
            raise Malformed(
                f"the snapshot ends at index {record.applied_index}, before {self.index_min}"
            )
        if _summary(totals) != _summary(record):
            raise Corrupt(
                "snapshot",
                f"the pairs of the snapshot at index {record.applied_index} have"
                f" {_summary(totals)}, but its metadata record has {_summary(record)}",
            )
        return record


def _write(writer: Writer, block: Block, totals: StateMetadata) -> StateMetadata:
    """Write the changes and the pairs of a block, and return the new totals."""
    new_keys = [key for key, _ in block.pairs]
    if any(key[:1] == keys.META for key in (*block.changes, *new_keys)):
        raise Malformed("a snapshot block has a metadata key among its pairs")
    removed = [(key, old) for key in block.changes if (old := writer.get(key)) is not None]
    added = [(key, value) for key, value in block.changes.items() if value is not None]
    writer.delete_many([key for key, _ in removed if block.changes[key] is None])
    writer.put_many(added)
    if new_keys:
        is_sorted = all(lower < higher for lower, higher in pairwise(new_keys))
        if not is_sorted or next(writer.scan(new_keys[0], None), None) is not None:
            raise Malformed("the pairs of a snapshot block are not in key order")
        writer.put_many(block.pairs)
        added += block.pairs
    state_hash = StateHash(totals.state_hash)
    state_hash.remove(removed)
    state_hash.add(added)
    totals = totals.with_sizes(removed, -1).with_sizes(added)
    return msgspec.structs.replace(totals, state_hash=state_hash.digest())


def _summary(record: StateMetadata) -> str:
    sizes = (record.stored_bytes, record.key_bytes, record.request_bytes)
    return f"the state hash {record.state_hash.hex()} and the sizes {sizes}"
