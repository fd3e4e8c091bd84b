"""The check of an index that an earlier version has written, and its repair.

A check runs in steps, as a build does, while the index is read and maintained as usual:

    documents   add the hashes of the entries that the documents must have
    entries     subtract the hashes of the stored entries; the index is right if nothing remains
    rewrite     otherwise write every entry again, as a build does,
    sweep       and delete the entries that have not been written since the check began

The first two phases read the time `IndexDefinition.checked_at_us`, whose versions are kept until
the check ends. They write only their position, so an index that is right keeps its history. A
repaired index has none, because its earlier entries were wrong.

Totals cannot be written twice. Wrong ones are replaced by a new build, during which reports scan.
So is an index that has another collation or text analysis, or that two collections share.

Invariant: the last two phases write only entries, which the leader drops if a write has replaced
them (safety rule 13 in `docs/internals/safety.md`).
"""

from collections.abc import Iterator
from hashlib import blake2b
from itertools import chain

from msgspec.structs import replace

from faunadb.errors import QueryError
from faunadb.model.collation import COLLATION_VERSION
from faunadb.model.schema import BUILDER_VERSION, IndexDefinition, IndexStatus, Schema
from faunadb.model.values import TRANSACTION_TIME, Fields
from faunadb.store.catalog.backing import finish_build, owners_of, replace_backing, update_backing
from faunadb.store.catalog.definitions import free_index_id
from faunadb.store.catalog.duplicates import queue_search
from faunadb.store.catalog.entry_source import EntrySource, id_of
from faunadb.store.catalog.index_backfill import (
    STEP_ENTRIES_MAX,
    STEP_READ_BYTES_MAX,
    STEP_VISITED_MAX,
    DocumentFails,
    StepLimits,
    write_entries,
)
from faunadb.store.catalog.index_builds import (
    CHECK,
    BuildPosition,
    CheckPosition,
    build_position,
    end_build,
    is_queued,
    save_build_position,
)
from faunadb.store.indexes.entries import Compute, Entry, IndexContext
from faunadb.store.indexes.reuse import Backing
from faunadb.store.indexes.totals import Increments, add_document, decode_total
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import newest_blocks, prefix_of
from faunadb.store.schema import new_backing
from faunadb.store.writes.buffer import Buffer

_MODULUS = 2**127 - 1
_CHECKED: Fields = {"builder": BUILDER_VERSION, "collation": COLLATION_VERSION, "checked_at": None}


def check_step(
    buffer: Buffer, schema: Schema, compute: Compute, number: int, limits: StepLimits
) -> IndexStatus:
    """Run a step of the check of the index `number`. Return `BUILDING` if another must follow."""
    owners = [*owners_of(schema, number)]
    status = IndexStatus.COMPLETE
    if owners:
        # Of two collections that share an index, one has it only in its staged definition.
        coll, index = max(owners, key=lambda owner: owner[0].declared is not None)
        if index.is_outdated or any(other.id != coll.id for other, _ in owners):
            _rebuild(buffer, coll.id, index)
        elif index.needs_check:
            context = IndexContext(buffer.scope, coll, compute, index.checked_at_us)
            status = _Check(buffer, context, index, limits).step()
    if status is not IndexStatus.BUILDING and is_queued(buffer, number | CHECK):
        end_build(buffer, buffer.scope, number | CHECK)
    return status


def _rebuild(buffer: Buffer, coll: int, index: IndexDefinition) -> None:
    """Replace the backing index with a new one, and queue its build."""
    number = free_index_id(buffer, ())

    def renewed(item: Backing) -> Backing:
        return new_backing(item["shape"], index, number, IndexStatus.BUILDING, BUILDER_VERSION)

    replace_backing(buffer, coll, index.id, renewed)
    save_build_position(buffer, number, BuildPosition())


class _Check:
    """One step of a check. `context` has the time at which the check reads."""

    def __init__(
        self, buffer: Buffer, context: IndexContext, index: IndexDefinition, limits: StepLimits
    ) -> None:
        self._buffer = buffer
        self._context = context
        self._index = index
        self._limits = limits
        self._coll = context.coll.id
        self._start = keys.index_prefix(buffer.scope, index.id)

    def step(self) -> IndexStatus:
        position = build_position(self._buffer, self._index.id | CHECK).check
        try:
            if position is None or not self._index.checked_at_us:
                following = self._begin()
            else:
                following = self._continue(position)
        except DocumentFails as error:
            return finish_build(self._buffer, self._coll, self._index.id, str(error), **_CHECKED)
        if following is None:
            return IndexStatus.COMPLETE
        save_build_position(self._buffer, self._index.id | CHECK, BuildPosition(check=following))
        return IndexStatus.BUILDING

    def _begin(self) -> CheckPosition | None:
        """Pass a small index that is right at once, and fix the time of any other check."""
        self._context = replace(self._context, now_us=self._buffer.ts)
        position = self._add_documents(CheckPosition())
        if position.phase == "entries" and self._subtract_entries(position) is None:
            self._pass()
            return None
        update_backing(self._buffer, self._coll, self._index.id, {"checked_at": TRANSACTION_TIME})
        return CheckPosition()

    def _continue(self, position: CheckPosition) -> CheckPosition | None:
        match position.phase:
            case "documents":
                return self._add_documents(position)
            case "entries":
                following = self._subtract_entries(position)
                if following is None:
                    self._pass()
                elif following.phase == "rewrite" and self._index.is_aggregate:
                    _rebuild(self._buffer, self._coll, self._index)
                    return None
                return following
            case "rewrite":
                present = replace(self._context, now_us=self._buffer.ts)
                place, _ = write_entries(
                    self._buffer, present, self._index, position.place, self._limits
                )
                return CheckPosition("sweep") if place is None else replace(position, place=place)
        return self._sweep(position)

    def _pass(self) -> None:
        """Record that the index is right. Its count of duplicates may still lack equal numbers."""
        update_backing(self._buffer, self._coll, self._index.id, _CHECKED)
        coll = self._context.coll
        if self._index.id in (coll.declared or coll).numeric_constraint_ids:
            queue_search(self._buffer, self._index)

    def _add_documents(self, position: CheckPosition) -> CheckPosition:
        context = self._context
        source = EntrySource(self._buffer.reader, context, self._index, position.place)
        total = position.total
        for visited, (row, fields) in enumerate(source.rows()):
            if self._is_over(visited, source.counter.bytes_read):
                return CheckPosition("documents", id_of(row), digest=_encoded(total))
            if not mvcc.is_live(row[1], context.now_us):
                continue
            try:
                if self._index.is_aggregate:
                    found: Increments = {}
                    add_document(found, context, self._index, source.document(row))
                    total += sum(_total_hash(prefix, one[2]) for prefix, one in found.items())
                else:
                    total += sum(_hash(key + one.raw) for key, one in source.entries(row, fields))
            except (QueryError, RecursionError) as error:
                raise DocumentFails(id_of(row), error) from None
        return CheckPosition("entries", digest=_encoded(total))

    def _subtract_entries(self, position: CheckPosition) -> CheckPosition | None:
        """Return the next position, or None if the index has proved right."""
        at = self._context.now_us
        total = position.total
        read_bytes = 0
        for visited, (key, raw) in enumerate(self._stored(position, at)):
            prefix = prefix_of(key)
            if self._is_over(visited, read_bytes):
                return CheckPosition("entries", entry=prefix, digest=_encoded(total))
            read_bytes += len(raw)
            if not mvcc.is_live(raw, at):
                continue
            if self._index.is_aggregate:
                total -= _total_hash(prefix, decode_total(raw)[1])
            elif mvcc.PLACEHOLDER in raw:
                values = mvcc.decode_values(raw, keys.key_ts(key))
                total -= _hash(prefix + mvcc.encode_version(values, mvcc.decode_ttl(raw)))
            else:
                total -= _hash(prefix + raw)
        return CheckPosition("rewrite") if total % _MODULUS else None

    def _sweep(self, position: CheckPosition) -> CheckPosition | None:
        buffer = self._buffer
        index = self._index
        read_bytes = 0
        for visited, (key, raw) in enumerate(self._stored(position, buffer.ts)):
            if len(buffer.own) >= STEP_ENTRIES_MAX or self._is_over(visited, read_bytes):
                return CheckPosition("sweep", entry=prefix_of(key))
            read_bytes += len(raw)
            if keys.key_ts(key) <= index.checked_at_us and mvcc.is_live(raw, buffer.ts):
                buffer.write([(prefix_of(key), Entry(mvcc.DELETED, None))])
        update_backing(buffer, self._coll, index.id, _CHECKED | {"since": TRANSACTION_TIME})
        queue_search(buffer, index)  # It ends at once unless a unique constraint has this index.
        return None

    def _stored(self, position: CheckPosition, at: int) -> Iterator[mvcc.Pair]:
        start, end = position.entry or self._start, keys.successor(self._start)
        return chain.from_iterable(newest_blocks(self._buffer.reader, start, end, at))

    def _is_over(self, visited: int, read_bytes: int) -> bool:
        is_full = visited >= STEP_VISITED_MAX or read_bytes > STEP_READ_BYTES_MAX
        return visited > 0 and (is_full or self._limits.is_late())


def _hash(data: bytes) -> int:
    return int.from_bytes(blake2b(data, digest_size=16).digest())


def _total_hash(prefix: bytes, numbers: list[int]) -> int:
    """Return a hash that is the sum of those of the increments of which the total consists."""
    return sum(number * _hash(b"%s%d" % (prefix, place)) for place, number in enumerate(numbers))


def _encoded(total: int) -> bytes:
    return (total % _MODULUS).to_bytes(16)
