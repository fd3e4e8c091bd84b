"""The check of an index that an earlier version has written, and its repair.

A check runs in steps, as a build does, while the index is read and maintained as usual:

    documents   add the hashes of the entries that the documents must have
    entries     subtract the hashes of the stored entries; the index is right if nothing remains
    rewrite     otherwise write the entries that are missing or differ,
    sweep       and delete those that no document has

The documents are divided into `_GROUPS` by their IDs, and each group has its own sum. The repair
examines only the groups whose sum has remained, because the sweep reads a document for each entry.

The first two phases read the time `IndexDefinition.checked_at_us`. Its versions are kept only while
the check advances, so a check that has been idle begins again. They write only their position, so
an index that is right keeps its history. A repaired index has none, because its earlier entries
were wrong. The repair reads the present, and can wait for any time.

Totals cannot be written twice. Wrong ones are replaced by a new build, during which reports scan.
So is an index that has another collation or text analysis, or that two collections share.

Invariant: the last two phases write only entries, which the leader drops if a write has replaced
them (safety rule 13 in `docs/internals/safety.md`).

Note: the sweep of 0.6.0 deletes every entry that is older than `checked_at`. A repair removes that
field with its first step, so that a leader of that version begins again.
"""

from collections.abc import Container, Iterator
from functools import lru_cache
from hashlib import blake2b
from itertools import batched, chain

from msgspec.structs import replace

from faunadb.errors import QueryError
from faunadb.model.collation import COLLATION_VERSION
from faunadb.model.schema import BUILDER_VERSION, IndexDefinition, IndexStatus, Schema
from faunadb.model.values import TRANSACTION_TIME, Fields
from faunadb.store.catalog.backing import finish_build, owners_of, rebuild, update_backing
from faunadb.store.catalog.build_parts import PART_ENTRIES_MAX
from faunadb.store.catalog.duplicates import queue_search
from faunadb.store.catalog.entry_source import EntrySource, id_of
from faunadb.store.catalog.index_backfill import (
    STEP_BYTES_MAX,
    STEP_READ_BYTES_MAX,
    STEP_VISITED_MAX,
    DocumentFails,
    StepLimits,
)
from faunadb.store.catalog.index_builds import (
    CHECK,
    BuildPosition,
    CheckPosition,
    build_position,
    end_build,
    is_check_idle,
    is_queued,
    save_build_position,
)
from faunadb.store.documents import decode_document
from faunadb.store.indexes.entries import Compute, Entry, IndexContext, compute_entries
from faunadb.store.indexes.totals import Increments, add_document, decode_total
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import newest_blocks, prefix_of
from faunadb.store.writes.buffer import Buffer

_MODULUS = 2**127 - 1
_SUM_BYTES = 16
_GROUPS = 61  # A prime, because generated IDs share their lowest bits.
_CACHED_DOCUMENTS = 16  # for a sweep through a few documents with very many entries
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
            rebuild(buffer, coll.id, index, BUILDER_VERSION)
        elif index.needs_check:
            context = IndexContext(buffer.scope, coll, compute, index.checked_at_us)
            status = _Check(buffer, context, index, limits).step()
    if status is not IndexStatus.BUILDING and is_queued(buffer, number | CHECK):
        end_build(buffer, buffer.scope, number | CHECK)
    return status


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
            if position is None or (position.is_comparing and not self._can_continue(position)):
                following = self._begin()
            else:
                following = self._continue(position)
        except DocumentFails as error:
            self._buffer.clear_writes()  # It may be too full to take the status.
            return finish_build(self._buffer, self._coll, self._index.id, str(error), **_CHECKED)
        if following is None:
            return IndexStatus.COMPLETE
        save_build_position(self._buffer, self._index.id | CHECK, BuildPosition(check=following))
        return IndexStatus.BUILDING

    def _can_continue(self, position: CheckPosition) -> bool:
        buffer = self._buffer
        is_idle = is_check_idle(buffer.reader, buffer.scope, self._index.id, buffer.ts)
        has_groups = len(position.digest) != _SUM_BYTES  # 0.6.0 has stored a single sum.
        return bool(self._index.checked_at_us) and has_groups and not is_idle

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
        if position.phase == "documents":
            return self._add_documents(position)
        if position.phase == "entries":
            following = self._subtract_entries(position)
            if following is None:
                self._pass()
            elif following.phase == "rewrite" and self._index.is_aggregate:
                rebuild(self._buffer, self._coll, self._index, BUILDER_VERSION)
                return None
            if following is None or following.is_comparing:
                return following
            position = following
        if self._index.checked_at_us:
            update_backing(self._buffer, self._coll, self._index.id, {"checked_at": None})
            return position
        self._context = replace(self._context, now_us=self._buffer.ts)
        sums = _sums(position)
        wrong = {group for group in range(_GROUPS) if sums[group] or not position.digest}
        return (self._rewrite if position.phase == "rewrite" else self._sweep)(position, wrong)

    def _pass(self) -> None:
        """Record that the index is right. Its count of duplicates may still lack equal numbers."""
        update_backing(self._buffer, self._coll, self._index.id, _CHECKED)
        coll = self._context.coll
        if self._index.id in (coll.declared or coll).numeric_constraint_ids:
            queue_search(self._buffer, self._index)

    def _add_documents(self, position: CheckPosition) -> CheckPosition:
        context = self._context
        source = EntrySource(self._buffer.reader, context, self._index, position.place)
        sums = _sums(position)
        for visited, (row, fields) in enumerate(source.rows()):
            if self._is_over(visited, source.counter.bytes_read):
                return CheckPosition("documents", id_of(row), digest=_encoded(sums))
            if not mvcc.is_live(row[1], context.now_us):
                continue
            try:
                if self._index.is_aggregate:
                    found: Increments = {}
                    add_document(found, context, self._index, source.document(row))
                    sums[0] += sum(_total_hash(prefix, one[2]) for prefix, one in found.items())
                else:
                    entries = source.entries(row, fields)
                    sums[id_of(row) % _GROUPS] += sum(_hash(key + one.raw) for key, one in entries)
            except (QueryError, RecursionError) as error:
                raise DocumentFails(id_of(row), error) from None
        return CheckPosition("entries", digest=_encoded(sums))

    def _subtract_entries(self, position: CheckPosition) -> CheckPosition | None:
        """Return the next position, or None if the index has proved right."""
        at = self._context.now_us
        sums = _sums(position)
        read_bytes = 0
        for visited, (key, raw) in enumerate(self._stored(position, at)):
            prefix = prefix_of(key)
            if self._is_over(visited, read_bytes):
                return CheckPosition("entries", entry=prefix, digest=_encoded(sums))
            read_bytes += len(raw)
            if not mvcc.is_live(raw, at):
                continue
            if self._index.is_aggregate:
                sums[0] -= _total_hash(prefix, decode_total(raw)[1])
            else:
                group = keys.entry_doc_id(prefix) % _GROUPS
                sums[group] -= _hash(prefix + _resolved(raw, keys.key_ts(key)))
        return CheckPosition("rewrite", digest=digest) if any(digest := _encoded(sums)) else None

    def _rewrite(self, position: CheckPosition, wrong: Container[int]) -> CheckPosition:
        buffer = self._buffer
        source = EntrySource(buffer.reader, self._context, self._index, position.place)
        for visited, (row, fields) in enumerate(source.rows()):
            if self._is_over(visited, source.counter.bytes_read):
                return replace(position, place=id_of(row))
            if id_of(row) % _GROUPS in wrong and mvcc.is_live(row[1], buffer.ts):
                try:
                    buffer.write(filter(self._differs, source.entries(row, fields)))
                except (QueryError, RecursionError) as error:
                    raise DocumentFails(id_of(row), error) from None
        return replace(position, phase="sweep")

    def _differs(self, item: tuple[bytes, Entry]) -> bool:
        prefix, entry = item
        stored = mvcc.newest(self._buffer.reader, prefix, self._buffer.ts)
        return stored is None or _resolved(stored.raw, stored.ts) != entry.raw

    def _sweep(self, position: CheckPosition, wrong: Container[int]) -> CheckPosition | None:
        buffer = self._buffer
        index = self._index
        entries_of = lru_cache(_CACHED_DOCUMENTS)(self._entries_of)
        read_bytes = 0
        for visited, (key, raw) in enumerate(self._stored(position, buffer.ts)):
            prefix = prefix_of(key)
            if self._is_over(visited, read_bytes):
                return replace(position, entry=prefix)
            read_bytes += len(raw)
            doc_id = keys.entry_doc_id(prefix)
            is_suspect = doc_id % _GROUPS in wrong and mvcc.is_live(raw, buffer.ts)
            if is_suspect and prefix not in entries_of(doc_id):
                buffer.write([(prefix, Entry(mvcc.DELETED, None))])
        update_backing(buffer, self._coll, index.id, _CHECKED | {"since": TRANSACTION_TIME})
        queue_search(buffer, index)  # It ends at once unless a unique constraint has this index.
        return None

    def _entries_of(self, doc_id: int) -> Container[bytes]:
        """Return the prefixes of the entries that a document must have."""
        buffer = self._buffer
        prefix = keys.document_prefix(buffer.scope, self._coll, doc_id)
        found = mvcc.newest(buffer.reader, prefix, buffer.ts)
        if found is None or not found.live_at(buffer.ts):
            return ()
        try:
            document = decode_document(found, self._context.coll)
            return compute_entries(self._context, self._index, document)
        except (QueryError, RecursionError) as error:
            raise DocumentFails(doc_id, error) from None

    def _stored(self, position: CheckPosition, at: int) -> Iterator[mvcc.Pair]:
        start, end = position.entry or self._start, keys.successor(self._start)
        return chain.from_iterable(newest_blocks(self._buffer.reader, start, end, at))

    def _is_over(self, visited: int, read_bytes: int) -> bool:
        buffer = self._buffer
        return visited > 0 and (
            visited >= STEP_VISITED_MAX
            or read_bytes > STEP_READ_BYTES_MAX
            or len(buffer.own) >= PART_ENTRIES_MAX
            or buffer.bytes_written >= STEP_BYTES_MAX
            or self._limits.is_late()
        )


def _resolved(raw: bytes, ts: int | None) -> bytes:
    """Return a stored entry with the time of its transaction in place of each placeholder."""
    if mvcc.PLACEHOLDER not in raw:
        return raw
    return mvcc.encode_version(mvcc.decode_values(raw, ts), mvcc.decode_ttl(raw))


def _hash(data: bytes) -> int:
    return int.from_bytes(blake2b(data, digest_size=16).digest())


def _total_hash(prefix: bytes, numbers: list[int]) -> int:
    """Return a hash that is the sum of those of the increments of which the total consists."""
    return sum(number * _hash(b"%s%d" % (prefix, place)) for place, number in enumerate(numbers))


def _sums(position: CheckPosition) -> list[int]:
    """Return the sum of the hashes of each group so far."""
    parts = batched(position.digest.ljust(_GROUPS * _SUM_BYTES, b"\0"), _SUM_BYTES, strict=True)
    return [*map(int.from_bytes, parts)]


def _encoded(sums: list[int]) -> bytes:
    return b"".join([(total % _MODULUS).to_bytes(_SUM_BYTES) for total in sums])
