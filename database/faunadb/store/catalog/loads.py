"""The stored records of loads, and the writes of a load outside the database of its transaction.

    (ROOT, LOAD, hash of the operation ID)     {"record": a `Load` in MessagePack}
    (ROOT, AUDIENCE, hash of the audience)     {"heirs": [database numbers, newest first]}

The record of an unfinished load has a TTL, so a load whose client never returns ends by itself. See
safety rule 49 in `docs/internals/safety.md`.
"""

from collections.abc import Sequence

import msgspec

from faunadb.model.loads import LOAD_IDLE_US_MAX, Build, Load
from faunadb.model.schema import (
    DATABASES,
    ROOT,
    STAGED_ID_BITS,
    Document,
    SystemCollection,
    audience_id,
)
from faunadb.model.values import Fields, Time
from faunadb.store.catalog.databases import allocate_database_number, load_of, record_ancestors
from faunadb.store.catalog.index_builds import BuildPosition, SearchPosition, save_build_position
from faunadb.store.indexes.entries import Compute, Entry, IndexContext, compute_entries
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader
from faunadb.store.writes.buffer import Buffer


class LoadWriter:
    """Reads and writes the records of loads as part of the transaction of `buffer`."""

    def __init__(self, buffer: Buffer, compute: Compute) -> None:
        self._buffer = buffer
        self._compute = compute

    def find(self, operation: str) -> Load | None:
        """Return the record of an operation, or None if it has none or its load has ended."""
        found = self._buffer.visible(_record_prefix(_record_id(operation)))
        return None if found is None else _decode(found)

    def find_unfinished(self, database: str) -> Load | None:
        """Return an unfinished load of a path, or None. Only that record joins the read set."""
        buffer = self._buffer
        start = keys.collection_prefix(ROOT, SystemCollection.LOAD)
        for found in mvcc.scan_newest(buffer.reader, start, keys.successor(start), buffer.ts):
            if (
                found.ttl
                and found.live_at(buffer.ts)
                and (load := _decode(found)).database == database
            ):
                return self.find(load.operation)
        return None

    def save(self, load: Load) -> None:
        """Write a record, which expires unless the load is published."""
        ttl = None if load.is_published else Time.from_micros(self._buffer.ts + LOAD_IDLE_US_MAX)
        fields: Fields = {"record": msgspec.msgpack.encode(load)}
        self._put(_record_prefix(_record_id(load.operation)), fields, ttl)

    def end(self, load: Load) -> None:
        """Delete the record of an unfinished load, so that history removal deletes its data."""
        prefix = _record_prefix(_record_id(load.operation))
        self._buffer.write([(prefix, Entry(mvcc.DELETED, None))])

    def allocate(self, operation: str, above: Sequence[int], parents: Sequence[int]) -> int:
        """Allocate consecutive numbers for a tree below the path `above`, and return the first.

        `parents` has the position of each database's parent, as in `SourceDatabase`.
        """
        first = allocate_database_number(self._buffer, len(parents))
        paths = [list(above)]
        for parent in parents[1:]:
            paths.append([*paths[parent], first + parent])
        for number, path in enumerate(paths, start=first):
            record_ancestors(self._buffer, number, path, _record_id(operation))
        return first

    def put_child(self, parent: int, number: int, fields: Fields) -> None:
        """Write the definition of a database whose parent is being loaded."""
        context = IndexContext(parent, DATABASES, self._compute, self._buffer.ts)
        document = Document(DATABASES.id, number, None, fields)
        self._put(keys.document_prefix(parent, DATABASES.id, number), fields)
        self._buffer.write(compute_entries(context, DATABASES.indexes[0], document).items())

    def set_provider_audience(self, number: int, audience: str) -> None:
        """Update the `audience` that the active and staged access providers of a database show."""
        providers = SystemCollection.ACCESS_PROVIDER
        for prefix, fields in self._documents(keys.collection_prefix(number, providers)):
            if fields.get("audience") != audience:
                self._put(prefix, {**fields, "audience": audience})
        sources = SystemCollection.SCHEMA_SOURCE
        first_staged = keys.document_prefix(number, sources, providers << STAGED_ID_BITS)
        for prefix, fields in self._documents(first_staged[: -STAGED_ID_BITS // 8]):
            if isinstance(staged := fields.get("definition"), dict):
                self._put(prefix, {**fields, "definition": {**staged, "audience": audience}})

    def set_heirs(self, audience: str, numbers: Sequence[int]) -> None:
        """Record the databases that have inherited an audience, newest first."""
        prefix = keys.document_prefix(ROOT, SystemCollection.AUDIENCE, audience_id(audience))
        self._put(prefix, {"heirs": [*numbers]})

    def queue_build(self, number: int, build: Build) -> None:
        """Continue an index build. A search for duplicates starts again, because it holds keys."""
        search = SearchPosition() if build.is_searching else None
        position = BuildPosition(build.place, build.documents, search)
        save_build_position(self._buffer, build.index, position, number)

    def _documents(self, head: bytes) -> list[tuple[bytes, Fields]]:
        versions = self._buffer.live(head, keys.successor(head))
        return [(each.prefix, mvcc.decode_fields(each.raw, each.ts)) for each in versions]

    def _put(self, prefix: bytes, fields: Fields, ttl: Time | None = None) -> None:
        self._buffer.write([(prefix, Entry(mvcc.encode_version(fields, ttl), None))])


def is_loading(reader: Reader, number: int, ts: int) -> bool:
    """Return whether a database belongs to an unfinished load that had not expired at `ts`."""
    for prefix in load_prefixes(reader, number):
        found = mvcc.newest(reader, prefix, keys.TS_MAX)
        if found is not None and found.live_at(ts):
            load = _decode(found)
            return number in load.numbers and not load.is_published
    return False


def load_prefixes(reader: Reader, number: int) -> list[bytes]:
    """Return the prefix of the record of the load that has allocated a number, if there is one."""
    record_id = load_of(reader, number)
    return [] if record_id is None else [_record_prefix(record_id)]


def _decode(found: mvcc.Version) -> Load:
    record = mvcc.decode_fields(found.raw, found.ts)["record"]
    assert isinstance(record, bytes)
    load = msgspec.msgpack.decode(record, type=Load)
    return msgspec.structs.replace(load, published_ts=found.ts or 0) if load.is_published else load


def _record_id(operation: str) -> int:
    return int.from_bytes(keys.digest(operation.encode())[: keys.ID_BYTES]) >> 1


def _record_prefix(record_id: int) -> bytes:
    return keys.document_prefix(ROOT, SystemCollection.LOAD, record_id)
