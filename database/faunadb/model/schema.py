"""The parsed schema of a database, and the document types shared by FQL and the store.

A definition is stored as an ordinary document in a system collection. `store/schema.py` parses
these documents into the immutable values here, once per schema version. Source text, such as
function bodies, defaults and signatures, stays text. Only the `fql` package compiles it.

Note: the names and aliases of collections and functions share one namespace.
"""

import re
from collections.abc import Mapping, Sequence
from enum import IntEnum, StrEnum
from functools import cached_property
from hashlib import blake2b
from typing import Any, Literal

import msgspec

from faunadb.model.collation import COLLATION_VERSION
from faunadb.model.field_types import ObjectOf
from faunadb.model.migration_steps import StoredMigration
from faunadb.model.values import (
    TRANSACTION_TIME,
    Date,
    Fields,
    Long,
    Ref,
    Time,
    TransactionTime,
    Uuid,
    Value,
)
from faunadb.model.words import analyzer_version


class SystemCollection(IntEnum):
    """The IDs of the collections that hold definitions and secrets. User IDs start at 1024."""

    COLLECTION = 1
    FUNCTION = 2
    ROLE = 3
    ACCESS_PROVIDER = 4
    DATABASE = 5
    KEY = 6
    TOKEN = 7
    CREDENTIAL = 8
    SCHEMA_SOURCE = 9  # FSL source files, which queries cannot access.
    IMPORT_RECEIPT = 10  # The outcomes of imported batches, which queries cannot access.
    BULK_RUN = 11  # The positions of bulk changes, which queries cannot access.
    LOAD = 12  # The records of restored databases, which only the root database has.
    AUDIENCE = 13  # The databases that have inherited each JWT audience, likewise.


ROOT = 0  # The number of the root database.
USER_COLLECTION_MIN = 1024
USER_COLLECTION_MAX = 32767
INDEX_MIN = 32768
# Raise both when a release computes other entries or totals for any document than its predecessor.
# Another version of Python counts as such a change (`tests/lint/test_version.py`).
BUILDER_VERSION = 1
CHECKS_FEATURE_LEVEL = 4
LEADING_TERMS_MAX = 3  # A lookup that does not give every term of an index can give this many.
# The documents of a staged schema in `SCHEMA_SOURCE` (see `fql/schema_api/staging.py`): their name,
# which no file can have, the ID of the one with the files, and the bits that a definition's own ID
# takes in the ID of the others.
STAGED_NAME = "*staged"
STAGED_FILES_ID = 0
STAGED_ID_BITS = 32
STAGED_COLLECTIONS = (
    SystemCollection.COLLECTION,
    SystemCollection.FUNCTION,
    SystemCollection.ROLE,
    SystemCollection.ACCESS_PROVIDER,
)
SYNC_BUILD_DOCUMENTS_MAX = 128  # A larger collection is indexed and checked in the background.
# The names of the hidden indexes of a staged definition (`store/catalog/type_checks.py`).
TYPE_CHECK = "$types"
COMMIT_BLOCKER = "$upgrade"
COUNTED_TERM_LENGTH_MAX = 1024  # Of a string or bytes. Every version of a total repeats its terms.
OTHER_TERM: Value = []  # Replaces each term of a total that is not `is_counted_term`.
RESERVED_FIELDS = frozenset(
    {
        "id",
        "coll",
        "ts",
        "data",
        "update",
        "replace",
        "delete",
        "exists",
        "updateData",
        "replaceData",
    }
)
SPECIAL_FIELDS = RESERVED_FIELDS | {"ttl"}
# A signature admits a type of number only if it matches. An open object or a literal can too.
_NUMBER_SIGNATURES: Mapping[type, re.Pattern[str]] = {
    int: re.compile(r"Int|Long|Number|Any|\.\.\.|\d"),
    float: re.compile(r"Double|Float|Number|Any|\.\.\."),
}
_NUMBER_TYPES = frozenset(_NUMBER_SIGNATURES)
_COUNTED_TERMS = frozenset({int, Long, float, bool, Date, Uuid, Ref, type(None)})


class Path(msgspec.Struct, frozen=True):
    """A parsed field path: `.a["b c"][0]` has the parts ("a", "b c", 0)."""

    parts: tuple[str | int, ...]
    mva: bool = False  # Multi-value attribute: each array element, at any depth, gets an entry.

    @property
    def can_be_irregular(self) -> bool:
        """Whether a query may read another value at this path than an index does."""
        return (self.mva or len(self.parts) > 1) and int not in map(type, self.parts)

    def is_regular_in(self, value: Value, *, is_term: bool) -> bool:
        """Return whether a query and an index read this path alike in the fields `value`."""
        for name in self.parts:
            if not isinstance(value, dict):
                return value is None and is_term  # No lookup of a term would find this document.
            value = value.get(str(name))
        if not self.mva or value is None:
            return True
        return isinstance(value, list) and list not in map(type, value)


class IndexValue(msgspec.Struct, frozen=True):
    """A field that an index covers and sorts by."""

    path: Path
    descending: bool = False


class TextFields(msgspec.Struct, frozen=True):
    """The fields of a text index, and the language in which their words are stemmed."""

    paths: tuple[Path, ...]
    language: str


class TermPattern(msgspec.Struct, frozen=True):
    """A class of values that a lookup of the planner can give as its last term.

    A "reference" has the document ID `id`. A "numeral" is a string such as "+7" or "007", which may
    equal an ID without being its usual spelling.
    """

    kind: Literal["reference", "object", "numeral"]
    id: int = 0


class TermKey(bytes):
    """A first term as an index key holds it. A lookup can give it in place of the value."""

    __slots__ = ()


class IndexStatus(StrEnum):
    BUILDING = "building"
    COMPLETE = "complete"
    FAILED = "failed"


class IndexDefinition(msgspec.Struct, frozen=True, dict=True):
    """One index. `id` identifies its backing index, which indexes of the same shape share."""

    id: int
    name: str  # Empty for the index of a unique constraint.
    terms: tuple[Path, ...]
    values: tuple[IndexValue, ...]
    status: IndexStatus
    queryable: bool
    collation: int  # The version of the string collation in its keys.
    unique: bool = False  # True if the index enforces a unique constraint on `terms`.
    since_us: int = 0  # When its build finished. Its entries are incomplete before that.
    failure: str = ""  # Why its build has failed, or is waiting.
    text: TextFields | None = None  # Set for a text index, which has no values.
    analyzer: str = ""  # The `analyzer_version` of the entries of a text index.
    has_marks: bool = False  # True if it marks irregular documents (`store/indexes/marks.py`).
    # True for the aggregates of the index `name`. They have a backing index of their own, which
    # holds totals instead of entries, and `values` are the summed fields. While they are being
    # built, `since_us` is the time at which they were declared.
    is_aggregate: bool = False
    # For a unique constraint, the number of values that several documents shared when it was last
    # searched (`store/catalog/duplicates.py`). None if no search has ended.
    duplicates: int | None = None
    # The `BUILDER_VERSION` that has written or checked all of its entries, and the time that a
    # running check reads (`store/catalog/index_check.py`). Both are 0 if there is none.
    builder: int = 0
    checked_at_us: int = 0
    fits: ObjectOf | None = None  # For `TYPE_CHECK`: a document of this type has no entry.

    @property
    def needs_check(self) -> bool:
        return self.builder < BUILDER_VERSION and self.status is IndexStatus.COMPLETE

    def is_complete_at(self, ts: int) -> bool:
        """Return whether it can be read, and stores the entries of every document of that time."""
        return self.status is IndexStatus.COMPLETE and self.since_us <= ts and not self.is_outdated

    @cached_property
    def paths(self) -> tuple[Path, ...]:
        """The paths of the terms, followed by those of the values or of the text."""
        if self.text is not None:
            return (*self.terms, *self.text.paths)
        return (*self.terms, *[item.path for item in self.values])

    @cached_property
    def compared_paths(self) -> tuple[Path, ...]:
        """The paths of the terms and the values."""
        return self.terms if self.text else self.paths

    @cached_property
    def argument_counts(self) -> tuple[int, ...]:
        """The possible numbers of arguments of a call. A search may omit all of its terms."""
        count = len(self.terms)
        return tuple(sorted({1, 2, count + 1, count + 2})) if self.text else (count, count + 1)

    @cached_property
    def is_outdated(self) -> bool:
        """Whether it was built with another text analysis, or sorted with another collation."""
        if self.text is not None:
            return self.analyzer != analyzer_version(self.text.language)
        return bool(self.values) and not self.is_aggregate and self.collation != COLLATION_VERSION

    @cached_property
    def descending(self) -> tuple[bool, ...]:
        """The direction of each value."""
        return tuple([item.descending for item in self.values])

    @cached_property
    def field_names(self) -> tuple[str, ...] | None:
        """The field of each of `paths`, or None if one is nested or refers to metadata."""
        names = tuple([str(path.parts[0]) for path in self.paths if len(path.parts) == 1])
        is_flat = len(names) == len(self.paths) and {"id", "ts", "ttl", "data"}.isdisjoint(names)
        return names if is_flat else None


class CheckDefinition(msgspec.Struct, frozen=True):
    name: str
    body: str  # The source of a function with one parameter.


class FieldDefinition(msgspec.Struct, frozen=True):
    name: str
    signature: str  # The source of a type.
    default: str | None = None  # The source of an expression.

    @property
    def number_types(self) -> frozenset[type]:
        """At least those of `int` and `float` that its value can hold at any depth."""
        return frozenset(
            kind for kind, pattern in _NUMBER_SIGNATURES.items() if pattern.search(self.signature)
        )


class ComputedField(msgspec.Struct, frozen=True):
    name: str
    body: str
    signature: str | None = None


class CollectionDefinition(msgspec.Struct, frozen=True, dict=True):
    """One user or system collection.

    `staged` is its definition in the staged schema, if any. That definition lists only the indexes
    that the active one lacks, and its last migration may be the pending one.
    """

    id: int
    name: str
    alias: str | None = None
    fields: tuple[FieldDefinition, ...] = ()
    computed_fields: tuple[ComputedField, ...] = ()
    wildcard: str | None = None  # If this is None and `fields` is empty, any field is allowed.
    indexes: tuple[IndexDefinition, ...] = ()  # Includes the indexes of unique constraints.
    checks: tuple[CheckDefinition, ...] = ()
    history_days: int | None = 0  # None keeps the history forever.
    ttl_days: int | None = None
    history_floor_us: int = 0  # History before this time is gone, despite `history_days`.
    migrations: tuple[StoredMigration, ...] = ()  # Applied to older versions on read, oldest first.
    staged: CollectionDefinition | None = None
    document_ttls: bool = True  # If false, the type checker rejects writes to `ttl`.
    declared: CollectionDefinition | None = None  # A staged one with all of its indexes.
    aggregates: tuple[IndexDefinition, ...] = ()  # One for each index that declares any.

    @cached_property
    def cache_key(self) -> object:
        """A key that no other definition has, not even an equal one in another `Schema`."""
        return object()

    @cached_property
    def backing_indexes(self) -> tuple[IndexDefinition, ...]:
        """The indexes and the aggregates, which are built and removed in the same way."""
        return (*self.indexes, *self.aggregates)

    @property
    def all_backing_indexes(self) -> tuple[IndexDefinition, ...]:
        """The `backing_indexes` of this definition, followed by those of the staged one."""
        return (*self.backing_indexes, *(self.staged.backing_indexes if self.staged else ()))

    @property
    def type_check(self) -> IndexDefinition | None:
        """The hidden index of a staged definition with narrower types, or None."""
        return next((index for index in self.indexes if index.fits is not None), None)

    @cached_property
    def constraints(self) -> tuple[IndexDefinition, ...]:
        """The indexes of the unique constraints."""
        return tuple([index for index in self.indexes if index.unique])

    @cached_property
    def numeric_constraint_ids(self) -> frozenset[int]:
        """The IDs of the constraints that can hold a Double, and so equal terms under two keys."""
        return frozenset(
            index.id
            for index in self.constraints
            if any(float in self.number_types(path) for path in index.terms)
        )

    def number_types(self, path: Path) -> frozenset[type]:
        """Return `int` and `float`, except those that the declared type at `path` excludes."""
        return self._number_types.get(path.parts[0], _NUMBER_TYPES)

    @cached_property
    def _number_types(self) -> Mapping[str | int, frozenset[type]]:
        return {field.name: field.number_types for field in self.fields}

    @cached_property
    def staged_constraints(self) -> tuple[IndexDefinition, ...]:
        """The unique constraints that the staged definition adds."""
        declared = self.staged.declared if self.staged else None
        return () if declared is None else declared.constraints_added_to(self)

    def constraints_added_to(self, before: CollectionDefinition) -> tuple[IndexDefinition, ...]:
        """Return the unique constraints that `before` lacks, or has with other entries.

        Such a constraint needs no build if `before` has an index on the same terms.
        """
        known = {index.id for index in before.constraints}
        return tuple([index for index in self.constraints if index.id not in known])

    @cached_property
    def has_aggregates(self) -> bool:
        """Whether the active or the staged definition declares aggregates."""
        return bool(self.aggregates or (self.staged and self.staged.aggregates))

    @cached_property
    def maintained_aggregates(self) -> tuple[IndexDefinition, ...]:
        """The aggregates that writes must update, with each backing index only once."""
        found = {one.id: one for one in self.aggregates if one.status is not IndexStatus.FAILED}
        return tuple(found.values())

    @cached_property
    def maintained_indexes(self) -> tuple[IndexDefinition, ...]:
        """The indexes that writes must update. A failed index is never read."""
        return tuple([index for index in self.indexes if index.status is not IndexStatus.FAILED])

    @cached_property
    def maintained_by_id(self) -> Mapping[int, IndexDefinition]:
        """The maintained indexes and aggregates. Of several with one ID, it has the constraint."""
        maintained = (*self.maintained_indexes, *self.maintained_aggregates)
        return {index.id: index for index in sorted(maintained, key=lambda index: index.unique)}

    @cached_property
    def mva_indexes(self) -> tuple[IndexDefinition, ...]:
        """The indexes in which one document can have several entries."""
        return tuple([index for index in self.indexes if any(path.mva for path in index.paths)])

    @cached_property
    def outdated_indexes(self) -> tuple[IndexDefinition, ...]:
        """The maintained indexes, active or staged, whose entries this process cannot reproduce."""
        indexes = (
            *self.maintained_indexes,
            *(self.staged.maintained_indexes if self.staged else ()),
        )
        return tuple([index for index in indexes if index.is_outdated])

    @cached_property
    def index_inputs(self) -> Mapping[int, frozenset[str]]:
        """The top-level fields that determine a document's entries or totals, by index ID.

        They also depend on the document's ID and TTL. An index that depends on anything else, such
        as `ts` or a computed field, is omitted.
        """
        others = self.computed_field_names | {"ts", "data"}
        inputs = {
            index.id: frozenset([str(path.parts[0]) for path in index.paths])
            for index in self.backing_indexes
        }
        return {number: names for number, names in inputs.items() if names.isdisjoint(others)}

    @cached_property
    def indexed_field_names(self) -> frozenset[str]:
        """The fields of all `index_inputs`."""
        return frozenset().union(*self.index_inputs.values())

    @cached_property
    def indexed_paths(self) -> frozenset[tuple[str | int, ...]]:
        """The parts of each path that is a term or a value of an index."""
        return frozenset([path.parts for index in self.indexes for path in index.compared_paths])

    @cached_property
    def computed_field_names(self) -> frozenset[str]:
        return frozenset([field.name for field in self.computed_fields])

    @cached_property
    def computed_bodies(self) -> Mapping[str, str]:
        """The code of each computed field, by its name."""
        return {field.name: field.body for field in self.computed_fields}

    @cached_property
    def computed_index_ids(self) -> frozenset[int]:
        """The IDs of the indexes that cover a computed field."""
        names, indexes = self.computed_field_names, self.backing_indexes
        return frozenset(
            [index.id for index in indexes if any(p.parts[0] in names for p in index.paths)]
        )

    def index(self, name: str) -> IndexDefinition | None:
        """Return the index named `name`, or None if there is none."""
        for index in self.indexes:
            if index.name == name and name:
                return index
        return None

    def aggregates_of(self, name: str) -> IndexDefinition | None:
        """Return the aggregates of the index `name`, or None if it declares none."""
        return next((one for one in self.aggregates if one.name == name), None)


def _indexed_system_collection(
    field: str, coll: SystemCollection, name: str, *, unique: bool
) -> CollectionDefinition:
    """Return the definition of a system collection with an index on `field`."""
    index = IndexDefinition(
        id=coll,  # User indexes never have an ID below INDEX_MIN.
        name=f"by{field.capitalize()}",
        terms=(Path((field,)),),
        values=(),
        status=IndexStatus.COMPLETE,
        queryable=True,
        collation=0,
        unique=unique,
    )
    return CollectionDefinition(coll, name, indexes=(index,))


TOKENS = _indexed_system_collection("document", SystemCollection.TOKEN, "Token", unique=False)
CREDENTIALS = _indexed_system_collection(
    "document", SystemCollection.CREDENTIAL, "Credential", unique=True
)
DATABASES = _indexed_system_collection("name", SystemCollection.DATABASE, "Database", unique=True)
KEYS = _indexed_system_collection(
    "database", SystemCollection.KEY, "Key", unique=False
)  # Indexed by the child database that a key is for.
IMPORT_RECEIPTS = CollectionDefinition(SystemCollection.IMPORT_RECEIPT, "ImportReceipt")
BULK_RUNS = CollectionDefinition(SystemCollection.BULK_RUN, "BulkRun")
# The system collections that are written like user collections, outside the schema.
SYSTEM_INDEXED: Mapping[int, CollectionDefinition] = {
    coll.id: coll for coll in (TOKENS, CREDENTIALS, DATABASES, KEYS, IMPORT_RECEIPTS, BULK_RUNS)
}

# The system collections whose documents a field type can refer to, by type name.
SECRET_TYPES: Mapping[str, int] = {coll.name: coll.id for coll in (KEYS, TOKENS, CREDENTIALS)}


class FunctionDefinition(msgspec.Struct, frozen=True):
    """One user-defined function.

    `written_by` is "admin", "server" or, for user-defined roles, "user". It limits the privileges
    with which the body runs.
    """

    id: int
    name: str
    body: str
    alias: str | None = None
    role: str | None = None
    signature: str | None = None
    written_by: str = "admin"


class Schema(msgspec.Struct, frozen=True, dict=True):
    """The definitions of one database at one schema version.

    `version` is the timestamp of the last schema change in microseconds, or 0 if there is none.
    `names` maps every name and alias to its collection or function. `size_bytes` is an estimate of
    the memory that the schema takes.
    """

    scope: int  # The number of the database.
    version: int
    collections: Mapping[int, CollectionDefinition]
    functions: Mapping[int, FunctionDefinition]
    names: Mapping[str, CollectionDefinition | FunctionDefinition]
    roles: Mapping[str, Fields] = {}
    size_bytes: int = 0
    is_staged: bool = False  # True if a staged schema exists next to this one.

    def privileges(self, role: str) -> Mapping[str, Sequence[Fields]]:
        """Return the `actions` objects of a role by resource name. An unknown role has none."""
        found = self._privileges.get(role)
        if found is None:
            if role not in self.roles:
                return {}
            found = {}
            listed = self.roles[role].get("privileges")
            for privilege in listed if isinstance(listed, list) else [listed]:
                match privilege:
                    case {"resource": str(resource), "actions": dict(actions)} if resource:
                        found.setdefault(resource, []).append(actions)
            self._privileges[role] = found
        return found

    @cached_property
    def has_unusable_index(self) -> bool:
        """Whether an index of the active schema is being built or has failed."""
        indexes = (index for coll in self.collections.values() for index in coll.indexes)
        return any(index.status is not IndexStatus.COMPLETE for index in indexes)

    @cached_property
    def bindings(self) -> dict[Any, Any]:
        """The objects that the `fql` package has resolved for the names in this schema.

        An entry must depend on nothing but the schema, and be small compared with its definition.
        """
        return {}

    @cached_property
    def computed_fields(self) -> list[tuple[int, str]]:
        """The ID of the collection and the name of each computed field."""
        collections = self.collections.values()
        return sorted((coll.id, name) for coll in collections for name in coll.computed_field_names)

    @cached_property
    def bodies(self) -> dict[str, list[str]]:
        """The code of the functions and the computed fields, by name and by alias."""
        found = {
            name: [each.body]
            for name, each in self.names.items()
            if isinstance(each, FunctionDefinition)
        }
        for coll in self.collections.values():
            for field in coll.computed_fields:
                found.setdefault(field.name, []).append(field.body)
        return found

    @cached_property
    def last_migration_us(self) -> int:
        """The time of the latest migration of any collection, or 0 if there is none."""
        migrated = (coll for coll in self.collections.values() if coll.migrations)
        return max((coll.migrations[-1].before_us for coll in migrated), default=0)

    @cached_property
    def _privileges(self) -> dict[str, dict[str, list[Fields]]]:
        return {}


# ---------------------------------------------------------------- documents and index entries


class Document(msgspec.Struct, frozen=True, gc=False):
    """A live document version. `ts` is in microseconds, or None if the current query wrote it.

    `original_ts` is set for an imported version, and is the time of the last write in the database
    that it was exported from. Only `shown_ts` uses it. Snapshots, history and events use `ts`.
    """

    coll: int
    id: int
    ts: int | None
    data: Fields  # The user's fields. The TTL is kept separately.
    ttl: Time | None = None
    original_ts: int | None = None

    @property
    def shown_ts(self) -> int | None:
        """The value of the field `ts` in queries and indexes. None is the transaction's time."""
        return self.ts if self.original_ts is None else self.original_ts


def document_ts(document: Document) -> Time | TransactionTime:
    """Return the value of `ts`, which is `TransactionTime` for a version written by this query."""
    ts = document.shown_ts
    return TRANSACTION_TIME if ts is None else Time.from_micros(ts)


# The terms of one lookup in an index, and its lower and upper bound in index order.
LookupRange = tuple[tuple[Value, ...], "Bound | None", "Bound | None"]


class IndexEntry(msgspec.Struct, frozen=True):
    """One index entry: the covered values and the document that they belong to.

    For a multi-value attribute, `values` holds a single element of the array.
    """

    values: tuple[Value, ...]
    coll: int
    id: int
    ts: int | None  # The timestamp of the write that created the entry.


class Bound(msgspec.Struct, frozen=True):
    """One end of a range in index order, given as a prefix of the index's values.

    `id` additionally bounds the document ID, and applies only if all values are given. A bound is
    inclusive unless `exclusive` is set, which a cursor uses to resume after its last position.
    """

    values: tuple[Value, ...] = ()
    id: int | None = None
    exclusive: bool = False


def are_all_null(terms: Sequence[Any]) -> bool:
    """Return whether there are terms and all are null. A call of an index never finds those."""
    return 0 < terms.count(None) == len(terms)


def is_counted_term(term: Any) -> bool:
    """Return whether a value of a term gets totals of its own.

    A time does not, because it may be that of its transaction, which is unknown during evaluation.
    """
    if type(term) is str or type(term) is bytes:
        return len(term) <= COUNTED_TERM_LENGTH_MAX
    return type(term) in _COUNTED_TERMS


def audience_id(audience: str) -> int:
    """Return the ID of the document in `SystemCollection.AUDIENCE` for an audience."""
    return int.from_bytes(blake2b(audience.encode(), digest_size=8).digest()) >> 1


def database_path(ancestors: Sequence[Document]) -> str:
    """Return "/" for the root database, or a path like "/a/b" for definitions from the top down."""
    return "/" + "/".join(str(database.data["name"]) for database in ancestors)
