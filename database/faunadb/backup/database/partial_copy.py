"""A scratch copy of one database at a point in time, without the other databases of its cluster.

The effect of a log entry on a version depends on no other key (safety rule 12 in
`docs/internals/safety.md`). Any key ranges can therefore be restored alone, from the parts of the
backup that overlap them and from the log's changes within them.

The ranges depend on database numbers, which only the restored definitions show. The copy is
therefore built in rounds, until it has every range that its own definitions call for. The first
rounds read only definitions from the backup. One round with the data and the log follows. It is
repeated only if the log has created a database of the tree, or has given the path to another one.

Every part and segment that is read is checked against its SHA-256. The copy has a state hash of its
own, which detects damage in the scratch directory.

Note: the log is not ordered by database, so each round with the log decodes all its entries.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import msgspec

from faunadb.backup import replay
from faunadb.backup.create import scratch_state
from faunadb.backup.database.key_ranges import KeyRanges
from faunadb.backup.database.source import numbers_on_path, reading_source, tree_parents
from faunadb.backup.expired_documents import ExpiredDocuments
from faunadb.backup.manifest import Manifest, Part
from faunadb.backup.progress import Progress
from faunadb.backup.space import PAGE_FACTOR, is_reserved, require_reservation
from faunadb.backup.stores.object_store import ObjectStore
from faunadb.backup.verify import part_pairs
from faunadb.disk.ports import PACE_BYTES, BulkReader, Engine, synced_in_steps
from faunadb.disk.scrub.batches import verify_state
from faunadb.errors import Corrupt, Malformed
from faunadb.model.codec import (
    FEATURE_LEVEL,
    Payload,
    RemoveVersions,
    Replay,
    Transaction,
    transactions_in,
)
from faunadb.model.schema import ROOT
from faunadb.state_machine import StateHash, check_feature_level
from faunadb.store.catalog.usage import used_bytes
from faunadb.store.history.mvcc_gc import removed_spans
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import with_prefix
from faunadb.store.keyspace.ports import Reader, stored_bytes
from faunadb.store.replicated.metadata import StateMetadata, metadata_pair


class Copy(NamedTuple):
    """A verified state with some key ranges. Its metadata has the cluster's last entry and time."""

    reader: BulkReader
    expired: ExpiredDocuments


@dataclass(frozen=True)
class Copier:
    """Copies databases from the backup and the segments of `plan`.

    `count_expired` begins the count for one round.
    """

    objects: ObjectStore
    plan: replay.Plan
    scratch_dir: Path | None
    progress: Progress
    count_expired: Callable[[], ExpiredDocuments]

    @contextmanager
    def database(self, path: str, other_paths: Sequence[str] = ()) -> Iterator[Copy]:
        """Yield a copy with the database at `path`, its descendants, and some definitions.

        The definitions are those on the way to `path` and to the `other_paths`. If there is no
        database at `path`, the copy has those of all databases, so that an error can suggest one.

        Raises `Corrupt`, `LoadRefused`, `NotReserved`, `StoreFailed` or OSError.
        """
        check_feature_level(self.plan.manifest.feature_level, FEATURE_LEVEL)
        ranges, size_bytes = self._ranges_in_backup(path, other_paths)
        require_reservation(size_bytes)
        while True:
            with self._copy(self.plan, ranges, size_bytes) as copy:
                with reading_source():
                    needed = _needed_ranges(copy.reader, path, other_paths)
                    if ranges.includes(needed) and not needed.databases:
                        needed = KeyRanges(tree_parents(copy.reader, ROOT))
                if ranges.includes(needed):
                    yield copy
                    return
            ranges = KeyRanges(ranges.parents | needed.parents, needed.databases)

    def _ranges_in_backup(self, path: str, other_paths: Sequence[str]) -> tuple[KeyRanges, int]:
        """Return the ranges that the backup alone calls for, and the size of their data."""
        without_log = self.plan._replace(path=())
        ranges = KeyRanges([ROOT])
        while True:
            with self._copy(without_log, ranges, 0) as copy, reading_source():
                needed = _needed_ranges(copy.reader, path, other_paths)
                if ranges.parents >= needed.parents:
                    top = min(needed.databases, default=ROOT)  # The root has no counter.
                    return needed, used_bytes(copy.reader, top)
            ranges = KeyRanges(ranges.parents | needed.parents)

    @contextmanager
    def _copy(self, plan: replay.Plan, ranges: KeyRanges, size_bytes: int) -> Iterator[Copy]:
        expired = self.count_expired()
        with scratch_state(self.scratch_dir, size_bytes) as engine:
            writer = _CopyWriter(engine, ranges, expired)
            try:
                for pairs in self._backup_pairs(ranges):
                    writer.add_sorted(pairs)
                writer.finish(replay.read_payloads(plan, self.objects, self.progress, writer.apply))
            except Malformed as error:
                raise Corrupt("backup", f"the source has an invalid pair: {error}") from error
            self.progress.stage("verify_state")
            verify_state(engine)
            with engine.read_in_bulk() as reader:
                yield Copy(reader, expired)

    def _backup_pairs(self, ranges: KeyRanges) -> Iterator[list[Pair]]:
        """Yield the backup's pairs within `ranges`, in sorted batches."""
        manifest = self.plan.manifest
        parts = _parts_with(manifest, ranges)
        self.progress.stage("restore", sum(part.stored_bytes for part in parts), parts=len(parts))
        for part, end in parts.items():
            for pairs in part_pairs(self.objects, manifest, part):
                for prefix in ranges.between(pairs[0][0], pairs[-1][0]):
                    yield with_prefix(pairs, prefix)
                if pairs[-1][0] >= end:
                    break
            self.progress.advance(part.stored_bytes)


def _parts_with(manifest: Manifest, ranges: KeyRanges) -> dict[Part, bytes]:
    """Return the parts that overlap `ranges`, each with the end of its last range."""
    return {
        part: keys.successor(prefixes[-1])
        for part in manifest.parts
        if (prefixes := ranges.between(bytes.fromhex(part.first_key), bytes.fromhex(part.last_key)))
    }


def _needed_ranges(reader: Reader, path: str, other_paths: Sequence[str]) -> KeyRanges:
    """Return the ranges that a copy needs, as far as the definitions in `reader` show them."""
    numbers = numbers_on_path(reader, path)
    exists = len(numbers) > len(path.split("/"))
    others = (number for other in other_paths for number in numbers_on_path(reader, other))
    return KeyRanges([*numbers, *others], tree_parents(reader, numbers[-1]) if exists else ())


class _CopyWriter:
    """Writes the pairs of a backup and the changes of the log within `ranges` to an empty state.

    Once the data exceeds the reserved space, it is only measured, so that one request suffices.
    """

    def __init__(self, engine: Engine, ranges: KeyRanges, expired: ExpiredDocuments) -> None:
        self._engine = engine
        self._ranges = ranges
        self._expired = expired
        self._hash = StateHash()
        self._pending: list[Pair] = []  # from the log
        self._pending_bytes = 0
        self._size_bytes = 0

    def add_sorted(self, pairs: list[Pair]) -> None:
        """Add pairs of the backup, which follow all earlier ones."""
        self._expired.add_sorted(pairs)
        if self._admit(pairs, stored_bytes(pairs)):
            with synced_in_steps(self._engine), self._engine.write() as writer:
                writer.put_sorted(pairs)

    def apply(self, payload: Payload | None) -> None:
        """Change the versions as the state machine would. The usage counters stay as they are."""
        if isinstance(payload, Replay):
            for change in payload.changes:
                self.apply(change)
        elif isinstance(payload, RemoveVersions):
            self._remove(payload)
        else:
            for transaction in transactions_in(payload):
                self._write(transaction)

    def finish(self, end: replay.ReplayEnd) -> None:
        """Write the metadata. Raises `NotReserved` if any data was left out."""
        self._flush()
        require_reservation(self._size_bytes)
        self._expired.add_transactions([Transaction(end.last_ts, end.last_ts, ())])
        record = StateMetadata(
            applied=(end.term, end.index), last_ts=end.last_ts, state_hash=self._hash.digest()
        )
        with self._engine.write() as writer:
            writer.put_many([metadata_pair(record)])

    def _write(self, transaction: Transaction) -> None:
        writes = self._ranges.select(transaction.writes)
        loaded = self._ranges.select(transaction.loaded) if transaction.loaded else []
        if writes or loaded:
            own = msgspec.structs.replace(transaction, writes=tuple(writes), loaded=tuple(loaded))
            self._expired.add_transactions([own])
            self._pending += own.writes + own.loaded
            self._pending_bytes += stored_bytes(own.writes + own.loaded)
            if self._pending_bytes >= PACE_BYTES:
                self._flush()

    def _flush(self) -> None:
        pairs = sorted(self._pending)
        if self._admit(pairs, PAGE_FACTOR * self._pending_bytes):  # These pairs split pages.
            with synced_in_steps(self._engine), self._engine.write() as writer:
                writer.put_unverified(pairs)
        self._pending = []
        self._pending_bytes = 0

    def _admit(self, pairs: list[Pair], size_bytes: int) -> bool:
        """Count new pairs, and return whether there are any and they may be written."""
        self._size_bytes += size_bytes
        self._hash.add(pairs)
        return bool(pairs) and is_reserved(self._size_bytes)

    def _remove(self, command: RemoveVersions) -> None:
        spans = [span for span in removed_spans(command) if self._ranges.between(*span)]
        if not spans:
            return
        self._flush()
        if not is_reserved(self._size_bytes):
            return
        with self._engine.write() as writer:
            removed = {
                key: raw
                for span in spans
                for key, raw in writer.scan(*span)
                if keys.key_ts(key) <= command.horizon_us
            }
            writer.delete_many(sorted(removed))
        self._hash.remove(removed.items())
        self._size_bytes -= stored_bytes(removed.items())
