"""Loading of a database's `Schema` from its definition documents, cached per schema version.

A definition is a document in a system collection. The store adds internal fields to collection
definitions, which `visible` hides from queries:

    $backing   [{id, shape, status, collation, analyzer, marks, since, reason, duplicates, builder,
                 checked_at, fits}]: one per shape
    $floor     the time in microseconds before which history is gone, despite `history_days`
    $steps     [{before, steps}]: the migrations for versions older than `before`
    $staged    the fields of the staged definition, with its own $backing and $steps

The shape of an index is everything that determines its entries: its terms, its values or its text
fields and language, and the bodies of the computed fields that they use. Index definitions with the
same shape share one backing index. The aggregates of an index have a shape of their own, so a
change to them does not rebuild its entries.

Note: a cached schema may come from an uncommitted entry. Clear the cache when the member loses
leadership, because another leader may reuse the version for a different schema.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from faunadb.cache import SizedCache
from faunadb.model.collation import COLLATION_VERSION
from faunadb.model.field_paths import parse_path
from faunadb.model.field_types import ObjectOf
from faunadb.model.migration_steps import StoredMigration, decode_steps
from faunadb.model.schema import (
    COMMIT_BLOCKER,
    STAGED_FILES_ID,
    SYSTEM_INDEXED,
    TYPE_CHECK,
    CheckDefinition,
    CollectionDefinition,
    ComputedField,
    FieldDefinition,
    FunctionDefinition,
    IndexDefinition,
    IndexStatus,
    IndexValue,
    Path,
    Schema,
    SystemCollection,
    TextFields,
)
from faunadb.model.value_codec import encode_value
from faunadb.model.values import TRANSACTION_TIME, Fields, Time, Value
from faunadb.model.words import DEFAULT_LANGUAGE, analyzer_version
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader

BACKING = "$backing"
FLOOR = "$floor"
STEPS = "$steps"
STAGED = "$staged"
SCHEMA_BYTES_MAX = 16 * 1024 * 1024  # The limit on `Schema.size_bytes`.
STAGED_SCHEMA_BYTES_MAX = 2 * SCHEMA_BYTES_MAX  # A collection also holds its staged definition.
# Garbage collection needs two versions of one schema at the same time.
SCHEMAS_CACHED_BYTES_MAX = 2 * SCHEMA_BYTES_MAX + 1024 * 1024
_VERSIONS_CACHED_MAX = 4 * 1024 * 1024 // 128  # 4 MiB of database numbers and versions
_OBJECT_BYTES = 256  # What a schema and each of its definitions take besides `Schema.size_bytes`.
# The memory that a parsed definition takes for each of its stored bytes.
_EXPANSION: Mapping[int, int] = {
    SystemCollection.FUNCTION: 4,
    SystemCollection.COLLECTION: 8,
    SystemCollection.ROLE: 16,
}
_HIDDEN = frozenset((BACKING, FLOOR, STEPS, STAGED))
_Key = tuple[int, int]  # (database, schema version)
UNCOMMITTED_US = 2**63 - 1  # The timestamp of a migration that is staged or not yet committed.


class Shape(msgspec.Struct, frozen=True):
    """An index as a definition declares it. `name` is "" for the index of a unique constraint."""

    name: str
    terms: tuple[Path, ...]
    values: tuple[IndexValue, ...]
    queryable: bool | None
    unique: bool
    key: bytes  # Equal for indexes that have the same entries.
    text: TextFields | None = None
    is_aggregate: bool = False  # See `IndexDefinition`.

    @property
    def is_sorted(self) -> bool:
        """Whether its keys depend on the collation."""
        return bool(self.values) and not self.is_aggregate

    @property
    def paths(self) -> tuple[Path, ...]:
        return (*self.terms, *(self.text.paths if self.text else (v.path for v in self.values)))

    @property
    def analyzer(self) -> str:
        """The `analyzer_version` with which a text index is built now, or "" for another index."""
        return analyzer_version(self.text.language) if self.text else ""


class SchemaCache:
    """A cache of schemas by (database, version), which is bounded in bytes.

    If the reader raises an exception during a load, the next call continues that load. The event
    loop can therefore load a schema of any size in bounded steps.
    """

    def __init__(self) -> None:
        self._schemas = SizedCache[_Key, Schema](SCHEMAS_CACHED_BYTES_MAX)
        self._loads = SizedCache[_Key, _SchemaLoad](SCHEMA_BYTES_MAX)
        self._latest: dict[int, int] = {}  # The newest version of each database.

    def at(self, reader: Reader, scope: int, ts: int) -> Schema:
        """Return the schema of database `scope` in the snapshot at `ts` microseconds."""
        return self._load(reader, (scope, schema_version(reader, scope, ts)))

    def latest(self, reader: Reader, scope: int, ts: int) -> Schema:
        """Return the newest schema of a database, usually without a read.

        `ts` must not precede any transaction in `reader`, and the caller must call `forget_latest`
        after every schema change.
        """
        latest = self._latest  # `forget_latest` replaces it if the schema changes during the read.
        version = latest.get(scope)
        if version is None:
            if len(latest) >= _VERSIONS_CACHED_MAX:
                latest.clear()
            version = latest[scope] = schema_version(reader, scope, ts)
        return self._schemas.get((scope, version)) or self._load(reader, (scope, version))

    def as_of(self, reader: Reader, last_ts: int, ts: int, scope: int) -> Schema:
        """Return the result of `at`, which is usually that of `latest` for `last_ts`."""
        schema = self.latest(reader, scope, last_ts)
        return schema if schema.version <= ts else self.at(reader, scope, ts)

    def cached_latest(self, scope: int) -> Schema | None:
        """Return the result of `latest` if that needs no read, and otherwise None."""
        return self._schemas.get((scope, self._latest.get(scope, -1)))

    def cached_at(self, reader: Reader, scope: int, ts: int) -> Schema | None:
        """Return the result of `at` if it is cached, and otherwise None. `ts` is as in `latest`."""
        return self.cached_latest(scope) or self._schemas.get(
            (scope, schema_version(reader, scope, ts))
        )

    def forget_latest(self) -> None:
        self._latest = {}

    def shrink(self, size_bytes: int) -> None:
        """Evict schemas until they take at most `size_bytes`."""
        self._schemas.shrink(size_bytes)

    def clear(self) -> None:
        self._schemas.clear()
        self._loads.clear()
        self._latest.clear()

    def _load(self, reader: Reader, key: _Key) -> Schema:
        schema = self._schemas.get(key)
        if schema is None:
            load = self._loads.pop(key) or _SchemaLoad(*key)
            try:
                schema = load.finish(reader)
            except BaseException:
                self._loads.put(key, load, load.size_bytes)
                raise
            objects = 2 + len(schema.collections) + len(schema.functions) + len(schema.roles)
            size_bytes = schema.size_bytes + _OBJECT_BYTES * objects
            # Two of the largest schemas must fit, whatever their number of definitions.
            self._schemas.put(key, schema, min(size_bytes, SCHEMA_BYTES_MAX))
        return schema


def definition_bytes(coll: int, raw: bytes) -> int:
    """Return what a stored version in the collection `coll` adds to `Schema.size_bytes`."""
    return 0 if raw == mvcc.DELETED else _EXPANSION.get(coll, 0) * len(raw)


def bumps_schema(coll: int) -> bool:
    """Return True if a write to the system collection `coll` creates a new schema version."""
    return coll not in SYSTEM_INDEXED


def schema_version(reader: Reader, scope: int, ts: int) -> int:
    """Return the timestamp of the last schema change at or before `ts`, or 0 if there is none."""
    marker = mvcc.newest(reader, keys.schema_prefix(scope), ts)
    return 0 if marker is None or marker.ts is None else marker.ts


def load_schema(reader: Reader, scope: int, version: int) -> Schema:
    """Build the schema at `version` from its documents. Raises `Malformed` if one is corrupt."""
    return _SchemaLoad(scope, version).finish(reader)


class _SchemaLoad:
    """The definitions of one schema version that have been parsed so far."""

    def __init__(self, scope: int, version: int) -> None:
        self._scope = scope
        self._version = version
        self._positions: dict[int, bytes] = {}  # The next key of each system collection.
        self._collections: dict[int, CollectionDefinition] = {}
        self._functions: dict[int, FunctionDefinition] = {}
        self._roles: dict[str, Fields] = {}
        self.size_bytes = 0

    def finish(self, reader: Reader) -> Schema:
        """Parse the remaining definitions and return the schema."""
        collections = self._collections
        functions = self._functions
        roles = self._roles
        for doc_id, data in self._remaining(reader, SystemCollection.FUNCTION):
            functions[doc_id] = function_definition(doc_id, data)
        for doc_id, data in self._remaining(reader, SystemCollection.COLLECTION):
            collections[doc_id] = collection_definition(doc_id, data)
        for _, data in self._remaining(reader, SystemCollection.ROLE):
            data.pop("data", None)  # Arbitrary values could take far more memory than estimated.
            roles[str(data["name"])] = data
        names: dict[str, CollectionDefinition | FunctionDefinition] = {}
        definitions: list[CollectionDefinition | FunctionDefinition] = list(functions.values())
        for definition in definitions + list(collections.values()):
            names |= {name: definition for name in (definition.alias, definition.name) if name}
        prefix = keys.document_prefix(self._scope, SystemCollection.SCHEMA_SOURCE, STAGED_FILES_ID)
        files = mvcc.newest(reader, prefix, self._version)
        is_staged = files is not None and not files.deleted
        return Schema(
            self._scope,
            self._version,
            collections,
            functions,
            names,
            roles,
            self.size_bytes,
            is_staged,
        )

    def _remaining(self, reader: Reader, coll: int) -> Iterator[tuple[int, Fields]]:
        first = keys.collection_prefix(self._scope, coll)
        end = keys.successor(first)
        for found in mvcc.scan_newest(reader, self._positions.get(coll, first), end, self._version):
            if found.live_at(self._version):
                yield keys.entry_doc_id(found.prefix), mvcc.decode_fields(found.raw, found.ts)
                self.size_bytes += definition_bytes(coll, found.raw)
            self._positions[coll] = keys.after(found.prefix)
        self._positions[coll] = end


def visible(data: Fields) -> Fields:
    """Return the fields of a definition without the store's internal fields."""
    if _HIDDEN.isdisjoint(data):
        return data
    return {name: value for name, value in data.items() if name not in _HIDDEN}


def function_definition(doc_id: int, data: Fields) -> FunctionDefinition:
    return FunctionDefinition(
        doc_id,
        str(data["name"]),
        str(data.get("body", "")),
        alias=_text(data.get("alias")),
        role=_text(data.get("role")),
        signature=_text(data.get("signature")),
        written_by=str(data.get("written_by", "admin")),
    )


def collection_definition(doc_id: int, data: Fields) -> CollectionDefinition:
    """Parse a stored collection document. Indexes without a backing index are left out."""
    backing = {bytes(item["shape"]): item for item in _items(data.get(BACKING))}
    days = data.get("history_days", 0)
    staged = data.get(STAGED)
    indexes = [_index(shape, backing[shape.key]) for shape in shapes(data) if shape.key in backing]
    return CollectionDefinition(
        doc_id,
        str(data["name"]),
        alias=_text(data.get("alias")),
        fields=tuple(
            FieldDefinition(name, str(item.get("signature", "Any")), _text(item.get("default")))
            for name, item in _entries(data.get("fields"))
        ),
        computed_fields=_computed_fields(data),
        wildcard=_text(data.get("wildcard")),
        indexes=tuple([index for index in indexes if not index.is_aggregate]),
        aggregates=tuple([index for index in indexes if index.is_aggregate]),
        checks=tuple(
            CheckDefinition(str(item["check"]["name"]), str(item["check"]["body"]))
            for item in _items(data.get("constraints"))
            if isinstance(item.get("check"), dict)
        ),
        history_days=days if isinstance(days, int) else None,
        ttl_days=_integer(data.get("ttl_days")),
        history_floor_us=_integer(data.get(FLOOR)) or 0,
        migrations=tuple(
            StoredMigration(_migration_ts(item["before"]), decode_steps(item["steps"]))
            for item in _items(data.get(STEPS))
        ),
        staged=_staged(doc_id, staged, backing) if isinstance(staged, dict) else None,
        document_ttls=data.get("document_ttls") is not False,
    )


def _staged(doc_id: int, data: Fields, active: Mapping[bytes, Any]) -> CollectionDefinition:
    """Parse a staged definition, keeping only the indexes that the active one does not have."""
    numbers = {item["id"] for item in active.values()}
    found = collection_definition(doc_id, data)
    own = tuple(
        index for index in found.indexes if index.id not in numbers and index.name != COMMIT_BLOCKER
    )
    aggregates = tuple(one for one in found.aggregates if one.id not in numbers)
    return msgspec.structs.replace(found, indexes=own, aggregates=aggregates, declared=found)


def _migration_ts(value: Value) -> int:
    """Return a migration's timestamp. An uncommitted one applies to all existing versions."""
    return value.micros if isinstance(value, Time) else UNCOMMITTED_US


def _index(shape: Shape, backing: Mapping[str, Any]) -> IndexDefinition:
    status = IndexStatus(backing["status"])
    complete = status is IndexStatus.COMPLETE
    since = backing.get("since")
    checked_at = backing.get("checked_at")
    fits = backing.get("fits") if shape.name == TYPE_CHECK else None
    return IndexDefinition(
        id=backing["id"],
        name=shape.name,
        terms=shape.terms,
        values=shape.values,
        status=status,
        queryable=complete if shape.queryable is None else shape.queryable and complete,
        collation=backing["collation"],
        unique=shape.unique,
        since_us=since.micros if isinstance(since, Time) else 0,
        failure=backing.get("reason", ""),
        text=shape.text,
        analyzer=backing.get("analyzer", ""),
        has_marks=backing.get("marks", False),
        is_aggregate=shape.is_aggregate,
        duplicates=backing.get("duplicates") if shape.unique else None,
        builder=backing.get("builder", 0),
        checked_at_us=checked_at.micros if isinstance(checked_at, Time) else 0,
        fits=None if fits is None else msgspec.convert(fits, ObjectOf),
    )


def shapes(data: Fields) -> list[Shape]:
    """Return the indexes that a collection document declares, then its unique constraints.

    The aggregates of an index follow it.
    """
    computed = {item.name: item.body for item in _computed_fields(data)}
    found = []
    for name, item in _entries(data.get("indexes")):
        terms = tuple(_term(term) for term in _items(item.get("terms")))
        values = tuple(
            IndexValue(
                _term(value), descending=isinstance(value, dict) and value.get("order") == "desc"
            )
            for value in _items(item.get("values"))
        )
        queryable = item.get("queryable")
        text = None
        if paths := tuple(map(_term, _items(item.get("text")))):
            text = TextFields(paths, item.get("language", DEFAULT_LANGUAGE))
        elif not (terms or values):  # An index without fields has all documents in ID order.
            values = (IndexValue(_term(".id")),)
        found.append(
            Shape(
                name,
                terms,
                values,
                queryable if isinstance(queryable, bool) else None,
                unique=False,
                key=shape_key(terms, values, computed, text),
                text=text,
            )
        )
        if declared := _items(item.get("aggregates")):
            summed = dict.fromkeys(_term(one) for one in declared if one["kind"] == "sum")
            sums = tuple(map(IndexValue, summed))
            key = shape_key(terms, sums, computed, is_aggregate=True)
            found.append(Shape(name, terms, sums, None, unique=False, key=key, is_aggregate=True))
    for item in _items(data.get("constraints")):
        if isinstance(item.get("unique"), list):
            terms = tuple(_term(term) for term in item["unique"])
            key = shape_key(terms, (), computed)
            found.append(Shape("", terms, (), queryable=False, unique=True, key=key))
    return found


def new_backing(
    key: bytes, shape: Shape | IndexDefinition, index_id: int, status: IndexStatus, builder: int
) -> dict[str, Any]:
    """Return the `$backing` item for a new index, whose `Shape.key` is `key`."""
    has_marks = any(path.can_be_irregular for path in (shape.terms if shape.text else shape.paths))
    return {
        "id": index_id,
        "shape": key,
        "status": status.value,
        "collation": COLLATION_VERSION,
        "since": TRANSACTION_TIME,
        **({"builder": builder} if builder else {}),
        **({"analyzer": analyzer_version(shape.text.language)} if shape.text else {}),
        **({"marks": True} if has_marks and not shape.is_aggregate else {}),
    }


def _term(item: Any) -> Path:
    if isinstance(item, str):
        return Path(parse_path(item))
    return Path(parse_path(str(item["field"])), mva=item.get("mva") is True)


def shape_key(
    terms: tuple[Path, ...],
    values: tuple[IndexValue, ...],
    computed: Mapping[str, str],
    text: TextFields | None = None,
    *,
    is_aggregate: bool = False,
) -> bytes:
    """Return the identity of an index shape. `computed` maps computed fields to their bodies."""
    if is_aggregate:
        return encode_value([shape_key(terms, values, computed)])
    if text is not None:
        fields = tuple(map(IndexValue, text.paths))
        return encode_value([text.language, shape_key(terms, fields, computed)])
    paths = (*terms, *(value.path for value in values))
    bodies: list[Value] = [computed.get(str(path.parts[0])) for path in paths if path.parts]
    shape: list[Value] = [
        [[list[Value](path.parts), path.mva] for path in terms],
        [[list[Value](item.path.parts), item.path.mva, item.descending] for item in values],
        bodies,
    ]
    return encode_value(shape)


def _computed_fields(data: Fields) -> tuple[ComputedField, ...]:
    return tuple(
        ComputedField(name, str(item["body"]), _text(item.get("signature")))
        for name, item in _entries(data.get("computed_fields"))
    )


def _entries(value: Value) -> Iterator[tuple[str, dict[str, Any]]]:
    if isinstance(value, dict):
        for name, item in value.items():
            if isinstance(item, dict):
                yield name, item


def _items(value: Value) -> list[Any]:
    return value if isinstance(value, list) else []


def _text(value: Value) -> str | None:
    return value if isinstance(value, str) else None


def _integer(value: Value) -> int | None:
    return value if isinstance(value, int) else None
