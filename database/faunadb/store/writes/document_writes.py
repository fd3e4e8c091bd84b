"""Encoding and buffering of document writes, shared by `DocumentWriter` and `CatalogWriter`.

A query may write the same document several times, but a transaction stores only one version of
it. Each write therefore replaces the query's earlier write of that document, and its index
entries are compared with those of the version that existed before the query.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.model.schema import USER_COLLECTION_MIN, Document
from faunadb.model.values import Fields, Time
from faunadb.store.indexes.commit_time import Provisional
from faunadb.store.indexes.entries import Entry
from faunadb.store.indexes.totals import Increments
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.key_encoding import DEPTH_MAX, nesting_depth
from faunadb.store.keyspace.mvcc import VERSION_BYTES_MAX, Version
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.effects import REPLACED_MAX
from faunadb.store.writes.increments import buffer_increments

# All bytes but the first ones of MessagePack's maps and arrays.
_NOT_CONTAINER_MARKERS = bytes([*range(0x80), *range(0xA0, 0xDC), *range(0xE0, 0x100)])


class WrittenDocument(msgspec.Struct):
    """The state of one document that the current query has written."""

    base: Version | None  # The version before the query, or None if there was none.
    own: Sequence[bytes] = ()  # The prefixes that the latest write put into the buffer.
    indexed: Document | None = None  # The decoded `base`, if it can have index entries.
    deleted: bool = False
    increments: Increments | None = None  # What the latest write added to the buffered totals.
    pending: Sequence[Provisional] = ()  # The indexes in which the latest write is pending.

    def holds_entries(self, ts: int) -> bool:
        """Return True if `base` is live at `ts`, and no write of the query has replaced it."""
        return not self.own and self.base is not None and mvcc.is_live(self.base.raw, ts)

    def replace(
        self,
        buffer: Buffer,
        prefix: bytes,
        version: Entry | None,
        base_entries: dict[bytes, Entry],
        entries: dict[bytes, Entry],
    ) -> None:
        """Replace the buffered write with `version` and the index entries that differ from `base`.

        `version` is None if nothing needs to be stored, because the query deleted a document
        that it had created. `base_entries` and `entries` are those of `base` and of the new
        version, in the indexes in which they can differ. `entries` is modified.
        """
        if self.own:
            buffer.discard_writes(self.own)
        for entry_prefix, before in base_entries.items():
            if entry_prefix not in entries:
                entries[entry_prefix] = Entry(mvcc.DELETED, None)
            elif entries[entry_prefix].raw == before.raw:
                del entries[entry_prefix]
        if version is not None:
            entries[prefix] = version
        self.own = list(entries)
        buffer.write(entries.items())

    def replace_increments(self, buffer: Buffer, increments: Increments) -> None:
        """Replace the buffered increments of this document with those against `base`."""
        earlier = self.increments
        self.increments = None
        if earlier:
            buffer_increments(buffer, earlier, undo=True)
        self.increments = increments
        buffer_increments(buffer, increments)

    def replace_pending(self, buffer: Buffer, pending: Sequence[Provisional]) -> None:
        """Replace `pending`, and its share of the size of the transaction."""
        buffer.reserved_bytes -= sum([each.size_bytes for each in self.pending])
        buffer.reserved_bytes += sum([each.size_bytes for each in pending])
        self.pending = pending


def name_replaced(
    writes: Sequence[mvcc.Pair], written: Mapping[bytes, WrittenDocument], ts: int
) -> tuple[tuple[int, int], ...]:
    """Return `Transaction.replaces` for the (prefix, version) `writes` of a query at `ts`."""
    replaced = []
    for position, (prefix, _) in enumerate(writes):
        if prefix in written:
            base = written[prefix].base
            if base is None or not (base.raw[0] & mvcc.NO_TTL or base.live_at(ts)):
                replaced.append((position, 0))
            elif base.ts is not None:
                replaced.append((position, base.ts))
    return tuple(replaced[:REPLACED_MAX])


def encode_document(data: Fields, ttl: Time | None, original_ts: int | None = None) -> bytes:
    """Encode a document version. Raises `invalid_request` if it is too deep or too large."""
    try:
        raw = mvcc.encode_version(data, ttl)
        if original_ts is not None:
            raw = mvcc.with_original_ts(raw, original_ts)
        too_deep = _may_be_too_deep(raw) and nesting_depth(data) > DEPTH_MAX
    except RecursionError:
        if not (too_deep := _exceeds_depth(data)):
            raise  # The query has used up the stack, and a worker has a larger one.
    if too_deep:
        raise QueryError(
            "invalid_request",
            f"A document cannot be nested more than {DEPTH_MAX} levels deep. Flatten it.",
        )
    if len(raw) > VERSION_BYTES_MAX:
        raise QueryError(
            "invalid_request",
            f"Version bytes ({len(raw)}) exceeds threshold ({VERSION_BYTES_MAX})",
            hints=("The document is too large. Split it into several documents.",),
        )
    return raw


def _exceeds_depth(data: Fields) -> bool:
    """Return whether `data` has more than `DEPTH_MAX` levels, without recursion."""
    level: Iterable[Any] = [data]
    for _ in range(DEPTH_MAX):
        items = chain.from_iterable(each.values() if type(each) is dict else each for each in level)
        level = {id(item): item for item in items if type(item) in (dict, list)}.values()
    return bool(level)


def _may_be_too_deep(raw: bytes) -> bool:
    """Return False if `raw` has too few bytes that can begin an object or an array."""
    return len(raw) > DEPTH_MAX and len(raw.translate(None, _NOT_CONTAINER_MARKERS)) > DEPTH_MAX


def as_stored(prefix: bytes, raw: bytes) -> bytes:
    """Return the bytes to store for a large version. Only a user's document is compressed."""
    is_user_document = (
        prefix.startswith(keys.DOCUMENTS) and keys.key_owner(prefix)[1] >= USER_COLLECTION_MIN
    )
    return mvcc.compressed(raw) if is_user_document else raw
