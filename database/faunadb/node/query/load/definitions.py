"""The checks of the definitions in a load, which are untrusted input.

Members parse definitions on their event loops and outside any failure boundary, and the IDs in a
definition decide which keys a query writes. Each version of a definition must therefore pass the
validation of an update that changes nothing, and its internal fields (`store/schema.py`) must be
those that the store writes. See safety rule 50 in `docs/internals/safety.md`.

Note: a backup has every version that its definitions ever had. A rule that is added to
`validate_definition` must accept an unchanged field, or earlier backups cannot be loaded.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import accumulate
from typing import Annotated, Any, NoReturn

import msgspec

from faunadb.errors import Malformed, QueryError
from faunadb.fql.catalog.system_collections import validate_definition
from faunadb.fql.compile import compiler_of
from faunadb.fql.runtime.budget import STEPS_IN_WORKER
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.runtime.state import Runtime
from faunadb.model.field_types import ObjectOf
from faunadb.model.limits import NAME_CHARACTERS_MAX
from faunadb.model.loads import FORGED_REMEDY
from faunadb.model.schema import (
    DATABASES,
    INDEX_MIN,
    STAGED_COLLECTIONS,
    STAGED_FILES_ID,
    STAGED_ID_BITS,
    STAGED_NAME,
    TYPE_CHECK,
    USER_COLLECTION_MAX,
    USER_COLLECTION_MIN,
    Document,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.model.times import DATE_MAX, DATE_MIN, TIME_MAX, TIME_MIN
from faunadb.model.values import LONG_MAX, Date, Ref, Time, TransactionTime, Uuid, nested_values
from faunadb.node.query.internal_error import INTERNAL_ERRORS
from faunadb.store.catalog.backing import REASON_CHARACTERS_MAX
from faunadb.store.catalog.databases import NUMBER_MAX
from faunadb.store.catalog.definitions import MIGRATION_VALUES_MAX
from faunadb.store.catalog.type_checks import HIDDEN_INDEXES
from faunadb.store.catalog.writer import METADATA_BYTES_MAX, check_metadata_size
from faunadb.store.indexes.reuse import backing_indexes, staged_definition
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import prefix_of
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import with_prefix
from faunadb.store.keyspace.ports import Reader
from faunadb.store.schema import (
    BACKING,
    FLOOR,
    SCHEMA_BYTES_MAX,
    STAGED,
    STAGED_SCHEMA_BYTES_MAX,
    STEPS,
    collection_definition,
    definition_bytes,
    schema_version,
    shapes,
    visible,
)
from faunadb.store.transaction import QueryView
from faunadb.store.writes.document_writes import encode_document
from faunadb.text import MESSAGE

Fields = dict[str, Any]
Name = Annotated[str, msgspec.Meta(max_length=NAME_CHARACTERS_MAX)]
_SOURCES = SystemCollection.SCHEMA_SOURCE
_DEFINITIONS = (*STAGED_COLLECTIONS, _SOURCES)
_PARSED = (SystemCollection.COLLECTION, SystemCollection.FUNCTION, SystemCollection.ROLE)
# A write measures each `TransactionTime()` as a placeholder, which is shorter than its time.
_STORED_METADATA_BYTES_MAX = 2 * METADATA_BYTES_MAX
_PLAIN_TYPES = frozenset({type(None), bool, float, str, bytes, list, Ref, TransactionTime, Uuid})


class _Backing(msgspec.Struct, forbid_unknown_fields=True):
    """An item of `$backing`."""

    id: Annotated[int, msgspec.Meta(ge=INDEX_MIN, lt=2**32)]
    shape: bytes
    status: IndexStatus
    collation: int
    since: Time | None = None
    analyzer: Name = ""
    marks: bool = False
    reason: Annotated[str, msgspec.Meta(max_length=REASON_CHARACTERS_MAX)] = ""
    duplicates: int = 0
    builder: int = 0
    checked_at: Time | None = None
    fits: ObjectOf | None = None


class _Migration(msgspec.Struct, forbid_unknown_fields=True):
    """An item of `$steps`. `before` is None while the migration is staged."""

    before: Time | None
    steps: list[tuple[str, list[Any]]]


class _File(msgspec.Struct, forbid_unknown_fields=True):
    name: Name
    content: str


class _StagedFiles(msgspec.Struct, forbid_unknown_fields=True, tag_field="name", tag=STAGED_NAME):
    files: dict[Name, str]


class _StagedItem(msgspec.Struct, forbid_unknown_fields=True, tag_field="name", tag=STAGED_NAME):
    item: Name
    definition: Fields | None = None


class DefinitionChecker:
    """Validates definitions one by one, each as if it were alone in an empty child database.

    The methods raise `Malformed` with a message that names the definition.
    """

    def __init__(self, root: QueryView) -> None:
        self._view = QueryView(
            root.reader,
            Schema(NUMBER_MAX, 0, {}, {}, {}),
            snapshot_ts=root.snapshot_ts,
            generate_id=_unavailable,
            computer=_unavailable,
            ancestors=(Document(DATABASES.id, NUMBER_MAX, None, {}),),
        )

    def check_part(self, pairs: list[Pair]) -> None:
        """Check the definitions among the sorted pairs, which have passed `check_pairs`."""
        documents = with_prefix(pairs, keys.DOCUMENTS)
        for head in sorted({key[: keys.HEAD_BYTES] for key, _ in documents}):
            if (coll := keys.key_owner(head)[1]) in _DEFINITIONS:
                for key, raw in with_prefix(documents, head):
                    doc_id = keys.entry_doc_id(prefix_of(key))
                    with _refusing(f"the {_kind_name(coll)} with the ID {doc_id}"):
                        self._check_version(coll, doc_id, keys.key_ts(key), raw)

    def check_database(self, fields: Any) -> None:
        """Check the decoded `Database` document of a loaded database."""
        with _refusing("the definition of a database"):
            _check_storable(fields)
            self._validate(DATABASES.id, NUMBER_MAX, fields)
            if not isinstance(fields.get("global_id"), str):
                raise Malformed("it has no global_id")

    def _check_version(self, coll: int, doc_id: int, ts: int, raw: bytes) -> None:
        if raw == mvcc.DELETED:
            return
        if raw[0] != mvcc.LIVE:
            raise Malformed("it has a TTL, or is imported or compressed")
        written: Fields = mvcc.decode_fields(raw, None)  # with its shorter placeholders of times
        if coll == SystemCollection.COLLECTION and STAGED in written:  # Each part has the limits.
            _check_storable(written[STAGED])
            _check_storable({name: value for name, value in written.items() if name != STAGED})
        else:
            _check_storable(written)
        if mvcc.encode_version(written, None) != raw:
            raise Malformed("it is not encoded as the store encodes it")  # such as repeated fields
        fields: Fields = mvcc.decode_fields(raw, ts)
        if coll == _SOURCES:
            self._check_source(doc_id, fields)
        elif coll == SystemCollection.COLLECTION:
            self._check_collection(doc_id, ts, fields)
        else:
            self._check_definition(coll, doc_id, fields)

    def _check_source(self, doc_id: int, fields: Fields) -> None:
        """Check a schema file, or a document of a staged schema (`fql/schema_api/staging.py`)."""
        coll, staged_id = divmod(doc_id, 1 << STAGED_ID_BITS)
        if not coll:
            _convert(fields, _StagedFiles if doc_id == STAGED_FILES_ID else _File)
        elif coll not in STAGED_COLLECTIONS:
            raise Malformed("it stages a kind of definition that cannot be staged")
        elif (staged := _convert(fields, _StagedItem).definition) is not None:
            self._check_definition(coll, staged_id, staged)

    def _check_collection(self, doc_id: int, ts: int, fields: Fields) -> None:
        definitions = [fields]
        if STAGED in fields:
            definitions.append(_convert(fields[STAGED], Fields))
            if {STAGED, FLOOR} & fields[STAGED].keys():
                raise Malformed("its staged definition has a field that only an active one has")
        for definition in definitions:
            declared: Fields = visible(definition)
            if definition is not fields and TYPE_CHECK in declared.get("indexes", ()):
                declared = {**declared, "indexes": _without_type_check(declared["indexes"])}
            self._check_definition(SystemCollection.COLLECTION, doc_id, declared)
            _check_internal_fields(definition, ts)
        collection_definition(doc_id, fields)

    def _check_definition(self, coll: int, doc_id: int, fields: Fields) -> None:
        first = USER_COLLECTION_MIN if coll == SystemCollection.COLLECTION else 1
        if not first <= doc_id <= USER_COLLECTION_MAX:
            raise Malformed(f"its ID is not from {first} to {USER_COLLECTION_MAX}")
        if coll == SystemCollection.FUNCTION and fields.get("written_by") in ("server", "user"):
            fields = {name: value for name, value in fields.items() if name != "written_by"}
        self._validate(coll, doc_id, fields)
        is_global = coll in (SystemCollection.COLLECTION, SystemCollection.FUNCTION)
        if is_global and SYSTEM_BY_NAME.keys() & {fields["name"], fields.get("alias")}:
            raise Malformed("it has the name of a system collection")

    def _validate(self, coll: int, doc_id: int, fields: Fields) -> None:
        view = self._view
        rt = Runtime(view, Context(), compiler_of(view.schema), steps_left=STEPS_IN_WORKER)
        unchanged = Document(coll, doc_id, None, fields)
        validate_definition(rt, coll, fields, unchanged, "restore", "the definition")
        check_metadata_size(coll, fields.get("data"), _STORED_METADATA_BYTES_MAX)


def _without_type_check(indexes: Fields) -> Fields:
    """Remove the hidden indexes, unless they differ from what the store writes."""
    return {name: index for name, index in indexes.items() if index != HIDDEN_INDEXES.get(name)}


def check_schema(reader: Reader, number: int) -> None:
    """Raise `Malformed` unless the stored definitions of a loaded database fit together.

    This is for the publication, when each of them has passed `DefinitionChecker`.
    """
    with _refusing("the schema of a database"):
        version = schema_version(reader, number, keys.TS_MAX)
        growth = _schema_growth(reader, number)
        if max(growth, default=version) > version:
            raise Malformed("a definition is later than its last version")
        # History removal and reads of the past load earlier versions too.
        size_bytes = max(accumulate(growth[ts] for ts in sorted(growth)), default=0)
        if size_bytes > STAGED_SCHEMA_BYTES_MAX:
            raise Malformed(f"it has {size_bytes} bytes, and the limit is {SCHEMA_BYTES_MAX}")
        owners = Counter(_index_ids(reader, number))
        if shared := [index for index, count in owners.items() if count > 1]:
            raise Malformed(f"several collections have the index with the ID {shared[0]}")


def describe(error: Exception) -> str:
    """Return the message of an error, with the constraint failures of a `QueryError`."""
    failures = error.constraint_failures if isinstance(error, QueryError) else ()
    details = [
        f"{'.'.join(map(str, paths[0]))}: {text}" if paths else text for paths, text in failures
    ]
    return " ".join([str(error), *details])


def _schema_growth(reader: Reader, number: int) -> Counter[int]:
    """Return the change of `Schema.size_bytes` at each timestamp of a definition."""
    growth = Counter[int]()
    for coll in _PARSED:
        start = keys.collection_prefix(number, coll)
        later = b""  # The versions of a definition are in descending order.
        for key, raw in reader.scan(start, keys.successor(start)):
            size_bytes = definition_bytes(coll, raw)
            growth[keys.key_ts(key)] += size_bytes
            if later and prefix_of(later) == prefix_of(key):
                growth[keys.key_ts(later)] -= size_bytes
            later = key
    return growth


def _newest_definitions(reader: Reader, number: int, coll: int) -> Iterator[mvcc.Version]:
    start = keys.collection_prefix(number, coll)
    return mvcc.scan_newest(reader, start, keys.successor(start), keys.TS_MAX)


def _index_ids(reader: Reader, number: int) -> Iterator[int]:
    """Yield the IDs of each collection's active and staged indexes, once for each collection."""
    for found in _newest_definitions(reader, number, SystemCollection.COLLECTION):
        if not found.deleted:
            data = mvcc.decode_fields(found.raw, None)
            items = (*backing_indexes(data), *backing_indexes(staged_definition(data)))
            yield from {item["id"] for item in items}


def _check_internal_fields(definition: Fields, ts: int) -> None:
    """Check the fields that the store has added to a collection that was written at `ts`."""
    backing = _convert(definition.get(BACKING, []), list[_Backing])
    if len({item.id for item in backing}) < len(backing):
        raise Malformed("several of its indexes have the same ID")
    declared = {shape.key for shape in shapes(definition)}
    if sorted(item.shape for item in backing) != sorted(declared):
        raise Malformed("its stored indexes are not those that it declares")
    migrations = _convert(definition.get(STEPS, []), list[_Migration])
    if len(nested_values(definition.get(STEPS, []))) > MIGRATION_VALUES_MAX:
        raise Malformed(f"its migrations have more than {MIGRATION_VALUES_MAX} values")
    times = [time for item in backing for time in (item.since, item.checked_at)]
    times += [item.before for item in migrations]
    times_us = [time.micros for time in times if time is not None]
    if not all(0 <= each <= ts for each in [*times_us, _convert(definition.get(FLOOR, 0), int)]):
        raise Malformed("it records a time that is negative or later than its own")


def _check_storable(fields: Any) -> None:
    """Raise unless a query could have written the decoded `fields`.

    MessagePack has further values, such as timestamps and objects whose keys are not strings.
    """
    encode_document(_convert(fields, Fields), None)
    if not all(map(_is_storable, nested_values([fields]))):
        raise Malformed("it has a value that FQL cannot store")


def _is_storable(value: Any) -> bool:
    match value:
        case dict():
            return all(type(name) is str for name in value)
        case Time():
            return TIME_MIN <= value <= TIME_MAX
        case Date():
            return DATE_MIN <= value <= DATE_MAX
        case int():
            return value <= LONG_MAX
    return type(value) in _PLAIN_TYPES


def _convert(value: Any, kind: Any) -> Any:
    """Return `value` as the type `kind`. A string does not stand for bytes."""
    return msgspec.convert(value, kind, builtin_types=(bytes,))


def _kind_name(coll: int) -> str:
    return SystemCollection(coll).name.lower().replace("_", " ")


@contextmanager
def _refusing(subject: str) -> Iterator[None]:
    """Report any error as the fault of `subject`. The validation assumes the types of a query."""
    try:
        yield
    except (QueryError, *INTERNAL_ERRORS) as error:
        reason = MESSAGE.cut(describe(error))
        raise Malformed(f"{subject} is not valid ({reason}); {FORGED_REMEDY}") from None


def _unavailable(_: object) -> NoReturn:
    raise AssertionError("the validation of an unchanged definition evaluates no code")
