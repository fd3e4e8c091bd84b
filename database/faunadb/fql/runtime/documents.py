"""Document reads and field access for a running query.

User-defined fields appear at the top level of a document. A field whose name collides with a
built-in member (`SPECIAL_FIELDS`) or a computed field is available only through `data`. Documents
of system collections expose the fields that `catalog.system_collections` stored, except for
`HIDDEN_FIELDS`.

Note: use `read` for any document whose content reaches the caller. It checks the caller's
privileges and the effect limit.
"""

from functools import partial
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.runtime.authorization import (
    ADMIN_ONLY_COLLECTIONS,
    SYSTEM_NAMES,
    may_know_missing,
    may_read,
    may_read_all,
    passed_by,
)
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.chosen_times import require_call_time
from faunadb.fql.runtime.context import Context, ReadTime
from faunadb.fql.runtime.errors import NotIndexable, null_access, query_error
from faunadb.fql.runtime.page_time import PageTime, on_page, pinned, unpinned
from faunadb.fql.runtime.passed_documents import hidden_argument
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import (
    NAMED_COLLECTIONS,
    NOT_SCANNED,
    Collection,
    Doc,
    Id,
    Lambda,
    LambdaCode,
    Module,
)
from faunadb.fql.runtime.view import Document
from faunadb.model.schema import (
    DATABASES,
    SPECIAL_FIELDS,
    USER_COLLECTION_MIN,
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    SystemCollection,
    document_ts,
)
from faunadb.model.values import Ref, Time, TransactionTime

SYSTEM_BY_NAME = {name: int(number) for number, name in SYSTEM_NAMES.items()} | {
    "Credentials": int(SystemCollection.CREDENTIAL)
}
MODULES = {name: Module(name) for name in SYSTEM_NAMES.values()}
DELETED_COLLECTION = Module("Collection.Deleted")
# `ttl` is listed because it is exposed from the document's metadata instead of its data.
HIDDEN_FIELDS = frozenset({"secret_hash", "password_hash", "written_by", "ttl"})
# The types of the stored values that can differ from their run-time values.
_CONVERTED_TYPES = frozenset({Ref, TransactionTime, dict, list})


def from_stored(value: Any, rt: Runtime, at: int | None) -> Any:
    """Convert a stored value into a run-time value, with each `Ref` as a `Doc` at time `at`.

    A container that has nothing to convert is returned itself.
    """
    kind = type(value)
    if kind is Ref:
        if value.coll in NAMED_COLLECTIONS:
            return definition_value(rt, value, at)
        return Doc(value.coll, value.id, at, author=rt.context)
    if kind is dict:
        rt.charge(1 + (len(value) >> 2))
        if _CONVERTED_TYPES.isdisjoint(map(type, value.values())):
            return value
        return {key: from_stored(item, rt, at) for key, item in value.items()}
    if kind is list:
        rt.charge(1 + (len(value) >> 2))
        if _CONVERTED_TYPES.isdisjoint(map(type, value)):
            return value
        return [from_stored(item, rt, at) for item in value]
    return value


def definition_value(rt: Runtime, ref: Ref, at: int | None) -> Doc:
    """Return a storable reference to the definition of a collection or function.

    It follows a rename. Its name is "" once the definition has been deleted.
    """
    is_collection = ref.coll == SystemCollection.COLLECTION
    found = (rt.schema.collections if is_collection else rt.schema.functions).get(ref.id)
    name = "" if found is None else found.name
    if rt.computing:  # Names decide equality, on which an index entry can depend.
        name = name or str(ref.id)
    return Doc(ref.coll, ref.id, at, name=name, author=rt.context, stored_as=ref)


def collection_name(rt: Runtime, coll: int) -> str:
    """Return the name of the collection `coll`, or "Collection.Deleted" if it no longer exists."""
    system = SYSTEM_NAMES.get(coll)  # type: ignore[call-overload]
    if system is not None:
        return str(system)
    if rt.computing and not rt.computing.pins_names:
        raise NotIndexable(
            "uses the name of a collection without `.coll`, for example through a computed key. "
            "Write `.coll` in the field's code."
        )
    found = rt.schema.collections.get(coll)
    return found.name if found is not None else "Collection.Deleted"


def collection_value(rt: Runtime, coll: int) -> Any:
    """Return the value of `doc.coll` for a document of the collection `coll`."""
    name = collection_name(rt, coll)
    if coll in rt.schema.collections:
        return Collection(coll, name)
    return MODULES.get(name, DELETED_COLLECTION)


def find_definition(rt: Runtime, coll: int, name: str, at: int | None = None) -> Document | None:
    """Return the definition called `name` in the system collection `coll`, or None.

    Aliases do not match. If `at` is None, the lookup includes this query's own writes.
    """
    # Use the index: there can be thousands of databases, and a scan would conflict with a write to
    # any of them.
    if coll == DATABASES.id:
        (index,) = DATABASES.indexes
        for entry in rt.view.scan_index(index, coll, [name], at=at):
            rt.charge(READ_STEPS)
            return rt.view.get(coll, entry.id, at=at)
        return None
    for document in rt.view.scan(coll, at=at):
        rt.charge(READ_STEPS)
        if document.data.get("name") == name:
            return document
    return None


def lookup(rt: Runtime, doc: Doc) -> Document | None:
    """Return the current version of `doc` without checking privileges, or None if it is missing.

    The version is cached on `doc` until the query's next write. Most callers need `read` instead.
    """
    return lookup_at(rt, doc, doc.at if doc.at is not None else rt.at)


def lookup_at(rt: Runtime, doc: Doc, at: int | None) -> Document | None:
    """Return the version of `doc` at `at`, as `lookup` does."""
    if doc.epoch == rt.epoch and doc.version_at == at:
        return doc.version
    scan = doc.scan
    if scan is not None:
        if scan.epoch == rt.epoch and scan.at == at:
            return scan.load(rt, doc)
        doc.scan = None
    if rt.in_predicate and rt.predicates and not doc.cause:
        rt.charge(1)
        doc.version = rt.predicates.read(rt, doc.coll, (doc.id, at), partial(_fetch, rt, doc, at))
    else:
        doc.version = _fetch(rt, doc, at)
    doc.epoch, doc.version_at = rt.epoch, at
    return doc.version


def _fetch(rt: Runtime, doc: Doc, at: int | None) -> Document | None:
    rt.charge(READ_STEPS)
    rt.reads += 1
    document: Document | None
    if doc.coll in ADMIN_ONLY_COLLECTIONS:
        rt.on_admin_data()
    if doc.cause:
        document = None
    elif doc.name is not None and not doc.id:
        document = find_definition(rt, doc.coll, doc.name, at)
        if document is not None:
            doc.id = document.id
    elif doc.id < 0 or not (
        # An indexed computed field must fail alike before and after the deletion of a collection.
        doc.coll in SYSTEM_NAMES or doc.coll in rt.schema.collections or rt.computing
    ):
        document = None
    else:
        document = rt.view.get(doc.coll, doc.id, at=at)
        rt.charge_bytes_read()
    return document


def read(rt: Runtime, doc: Doc) -> Document | None:
    """Return the current version of `doc`, or None if it is missing or hidden from the caller."""
    scan = doc.scan
    if scan is not None and scan.is_current(rt):
        return doc.version or scan.load(rt, doc)
    return read_at(rt, doc, doc.at if doc.at is not None else rt.at)


def read_at(rt: Runtime, doc: Doc, at: int | None) -> Document | None:
    """Return the version of `doc` at `at`, or None if it is missing or unreadable.

    Raises `permission_denied` if the caller of a function with a role has passed it and must be
    able to read it too (`passed_documents.py`).
    """
    if at is not None:
        if type(at) is PageTime:
            if rt.pages is not None:
                rt.pages.keys.add(doc.key)
                rt.pages.has_reads = True
            return on_page(rt, at, _read_on_page, rt, doc)
        if type(at) is ReadTime:
            require_call_time(rt, at)
    if rt.effect_limit < READ:
        rt.require_effect(READ, "Reading a document")
    if rt.context.call is not None:
        if doc.cause == "permission denied":  # It was in the cursor of another role.
            raise hidden_argument(rt, collection_name(rt, doc.coll), is_whole=True)
        if (passer := passed_by(rt, doc.coll, doc.author)) is not None:
            _require_known(rt, passer, doc, at, is_whole=False)
    is_cached = doc.epoch == rt.epoch and doc.version_at == at
    document = doc.version if is_cached else lookup_at(rt, doc, at)
    if document is None or may_read(rt, doc, document, at):
        return document
    if doc.name is not None:
        doc.id, doc.epoch = 0, -1  # The ID of a definition would reveal that it exists.
    return None


def _require_known(
    rt: Runtime, passer: Context, doc: Doc, at: int | None, *, is_whole: bool
) -> None:
    """Raise `hidden_argument` unless `passer` can read `doc`, or knows that it is absent.

    Only a reader of the whole collection can tell an absent document from a hidden one.
    """
    if rt.run_as(passer, read_at, rt, doc, at) is not None:
        return
    has_collection = doc.coll in SYSTEM_NAMES or doc.coll in rt.schema.collections
    if has_collection and not rt.run_as(passer, may_read_all, rt, doc.coll, at):
        raise hidden_argument(rt, collection_name(rt, doc.coll), is_whole=is_whole)


def _read_on_page(rt: Runtime, doc: Doc) -> Document | None:
    if doc.scan is not None and doc.scan.is_current(rt):
        return doc.version or doc.scan.load(rt, doc)
    return read_at(rt, doc, rt.at)


def exists(rt: Runtime, doc: Doc) -> bool:
    """Return whether `read` would find `doc`, without decoding a document that a scan has found."""
    if doc.scan is not None and doc.scan.is_current(rt):
        return True
    return read_at(rt, doc, doc.at if doc.at is not None else rt.at) is not None


def read_whole(rt: Runtime, doc: Doc) -> Document | None:
    """Read `doc` for an operation that takes all fields of any value, such as string formatting.

    The context that chose the document must be able to read it too. Otherwise a caller could pass a
    reference to a function that expects a string or an object, and obtain the whole document.
    """
    document = read(rt, doc)
    if doc.author is None or doc.author is rt.context:
        return document
    chooser = rt.context_for(doc.author)
    if chooser.call is not rt.context.call or rt.in_predicate:
        _require_known(rt, chooser, doc, doc.at if doc.at is not None else rt.at, is_whole=True)
    return document and rt.run_as(chooser, read, rt, doc)


def missing_cause(rt: Runtime, doc: Doc) -> str:
    """Return why `read` returned None.

    The result is "deleted", "collection deleted", "not found" or "permission denied".
    """
    if doc.cause:
        return doc.cause
    if type(doc.at) is PageTime:
        return on_page(rt, doc.at, missing_cause, rt, unpinned(doc))
    if doc.coll not in SYSTEM_NAMES and doc.coll not in rt.schema.collections:
        return "collection deleted"
    may_disclose = may_know_missing(rt, doc, doc.at if doc.at is not None else rt.at)
    return "not found" if may_disclose else "permission denied"


def missing_document_error(rt: Runtime, doc: Doc, field: str | None = None) -> QueryError:
    """Return the error for accessing `field` of an unreadable document. None stands for `!`."""
    cause = missing_cause(rt, doc)
    if cause == "deleted" and field is not None:
        return null_access(field)
    if cause == "permission denied":
        if field is None:
            return query_error("null_value", "Null value, due to permission denied")
        return query_error("permission_denied", "Insufficient privileges to perform the action.")
    return not_found_error(rt, doc)


def not_found_error(rt: Runtime, doc: Doc) -> QueryError:
    """Return the `document_not_found` error for `doc`, without checking why it is missing."""
    if doc.coll not in SYSTEM_NAMES and doc.coll not in rt.schema.collections:
        return query_error(
            "document_not_found",
            f"Document with id {doc.id} does not exist because the collection was deleted.",
        )
    coll = collection_name(rt, doc.coll)
    if doc.name is not None:
        return query_error("document_not_found", f"{coll} `{doc.name}` not found.")
    return query_error(
        "document_not_found", f"Collection `{coll}` does not contain document with id {doc.id}."
    )


def read_existing(rt: Runtime, doc: Doc, field: str | None) -> Document:
    """Return the current version of `doc`, or raise `missing_document_error`."""
    document = read(rt, doc)
    if document is None:
        raise missing_document_error(rt, doc, field)
    return document


def resolve_txn_time(document: Document, value: Any) -> Any:
    """Replace each `TransactionTime` in `value` with the commit time of `document`, if any."""
    if type(value) is TransactionTime and document.ts is not None:
        return Time.from_micros(document.ts)
    if type(value) is dict:
        return {key: resolve_txn_time(document, item) for key, item in value.items()}
    if type(value) is list:
        return [resolve_txn_time(document, item) for item in value]
    return value


def _field_value(rt: Runtime, doc: Doc, document: Document, stored: Any) -> Any:
    """Return the run-time value of the part `stored` of `document`."""
    value = from_stored(stored, rt, doc.at)
    if type(stored) is Ref or (value is stored and type(value) is not TransactionTime):
        return value
    return resolve_txn_time(document, value)


def computed_field_names(rt: Runtime, coll: int) -> frozenset[str]:
    definition = rt.schema.collections.get(coll)
    return frozenset() if definition is None else definition.computed_field_names


def computed_field_code(rt: Runtime, definition: CollectionDefinition, name: str) -> LambdaCode:
    """Return the compiled body of the computed field `name`."""
    field = next(field for field in definition.computed_fields if field.name == name)
    if rt.computing:
        raise NotIndexable(f"uses the computed field {name}. Compute it from stored fields.")
    return rt.compiler.function(field.body, f"*computed_field:{definition.name}:{name}*")


def compute_field(rt: Runtime, doc: Doc, definition: CollectionDefinition, name: str) -> Any:
    """Evaluate the computed field `name` with the caller's privileges and no write access.

    The privileges are capped, because a server key can change the field.
    """
    if doc.at is not None and type(doc.at) is PageTime:
        value = on_page(rt, doc.at, compute_field, rt, unpinned(doc), definition, name)
        return pinned(rt, value, doc.at)
    code = computed_field_code(rt, definition, name)
    limit = rt.effect_limit
    scope = rt.effect_scope
    if rt.effect_limit >= READ:
        rt.effect_limit = READ
        rt.effect_scope = "computed fields"
    at = rt.at
    rt.at = at if doc.at is None else doc.at
    try:
        return rt.run_as(rt.context.with_cap(), rt.call, Lambda(code, []), [doc])
    finally:
        rt.effect_limit = limit
        rt.effect_scope = scope
        rt.at = at


def document_field(rt: Runtime, doc: Doc, name: str) -> Any:
    """Return the field `name` of `doc`. The caller has already looked for such a method."""
    if rt.in_predicate and doc.scan and (value := doc.scan.field(rt, doc, name)) is not NOT_SCANNED:
        return value
    if name not in SPECIAL_FIELDS and doc.coll >= USER_COLLECTION_MIN:
        return user_field(rt, doc, name)
    if name == "id" and doc.name is None:
        return Id(doc.id)
    if name == "name" and doc.name is not None:
        document = read(rt, doc) if rt.effect_limit >= READ else None
        return document.data["name"] if document is not None else doc.name
    if name == "coll":
        return collection_value(rt, doc.coll)
    if rt.effect_limit < READ:
        rt.require_effect(READ, "Reading a field")
    document = read_existing(rt, doc, name)
    if doc.extra is not None and name in doc.extra:
        return doc.extra[name]
    match name:
        case "ts":
            if rt.computing:
                raise NotIndexable("uses `ts`. Store `TransactionTime()` in a field, and use that.")
            return document_ts(document)
        case "ttl":
            return document.ttl
    if doc.coll in SYSTEM_NAMES:
        return system_field(rt, doc, document, name)
    return _field_value(rt, doc, document, document.data) if name == "data" else None


def user_field(rt: Runtime, doc: Doc, name: str) -> Any:
    """Return the stored or computed field `name` of a user document, for no special `name`."""
    if rt.effect_limit < READ:
        rt.require_effect(READ, "Reading a field")
    document = read_at(rt, doc, doc.at if doc.at is not None else rt.at)
    if document is None:
        raise missing_document_error(rt, doc, name)
    definition = rt.schema.collections.get(doc.coll)
    if definition is not None:
        for computed_field in definition.computed_fields:
            if computed_field.name == name:
                return compute_field(rt, doc, definition, name)
    value = document.data.get(name)
    return _field_value(rt, doc, document, value) if type(value) in _CONVERTED_TYPES else value


def system_field(rt: Runtime, doc: Doc, document: Document, name: str) -> Any:
    """Return the field `name` of a document in a system collection."""
    if name in HIDDEN_FIELDS:
        return None
    if name == "data":
        return from_stored(document.data.get("data"), rt, doc.at)
    return definition_fields(rt, document).get(name)


def definition_fields(rt: Runtime, document: Document) -> dict[str, Any]:
    """Return the fields of a system document as a query sees them."""
    fields = {
        key: from_stored(value, rt, None)
        for key, value in document.data.items()
        if key not in HIDDEN_FIELDS and (value is not None or key == "history_days")
    }
    if document.coll == SystemCollection.COLLECTION:
        redefined = rt.redefined.get((document.coll, document.id))
        definition = redefined or rt.schema.collections.get(document.id)
        _add_collection_status(definition, fields)
    return fields


def _add_collection_status(definition: CollectionDefinition | None, fields: dict[str, Any]) -> None:
    """Add the derived fields of a collection definition to `fields`.

    Indexes and unique constraints get their status, and index values get their default order.
    Unique constraints are listed before check constraints. `history_days` is omitted if history is
    retained forever. An index whose entries are complete has the status of its aggregates.
    """
    if fields.setdefault("history_days", 0) is None:
        del fields["history_days"]
    indexes = {}
    for name, index in fields.get("indexes", {}).items():
        built = None if definition is None else definition.index(name)
        is_complete = built is None or built.status is IndexStatus.COMPLETE
        if is_complete and definition is not None:
            built = definition.aggregates_of(name) or built
        status = "complete" if built is None else built.status.value
        queryable = index.get("queryable", is_complete)
        indexes[name] = {**index, "queryable": queryable, "status": status, **_reason(built)}
        if "values" in index:
            values = [{"field": "", "order": "asc", **value} for value in index["values"]]
            indexes[name]["values"] = values
    fields["indexes"] = indexes
    built_indexes = () if definition is None else definition.indexes
    uniques = (
        {"status": _CONSTRAINT_STATUS[index.status], **_reason(index)}
        for index in built_indexes
        if index.unique
    )
    constraints = fields.get("constraints", [])
    fields["constraints"] = [
        {"unique": _unique_terms(item["unique"]), **next(uniques, {"status": "active"})}
        for item in constraints
        if "unique" in item
    ] + [item for item in constraints if "unique" not in item]


def _reason(index: IndexDefinition | None) -> dict[str, str]:
    return {"reason": index.failure} if index is not None and index.failure else {}


def _unique_terms(terms: list[Any]) -> list[Any]:
    """Return the terms of a unique constraint as plain paths, unless a term sets `mva`."""
    paths = [term if isinstance(term, str) else term["field"] for term in terms]
    plain = all(isinstance(term, str) or "mva" not in term for term in terms)
    return paths if plain else terms


_CONSTRAINT_STATUS = {
    IndexStatus.BUILDING: "pending",
    IndexStatus.COMPLETE: "active",
    IndexStatus.FAILED: "failed",
}


def all_fields(rt: Runtime, doc: Doc, document: Document) -> dict[str, Any]:
    """Return the fields of a document other than `id` or `name`, `coll`, `ts` and `ttl`.

    Computed fields come first. Stored fields whose names collide with a built-in member or a
    computed field are nested under `data`.

    Note: `materialize._stored` is a faster path to the same result at the same cost.
    `test_prepared_queries.py` compares the two.
    """
    if rt.hints is not None:
        rt.hints.on_document_read(doc)
    if doc.coll in SYSTEM_NAMES:
        fields = definition_fields(rt, document)
        fields.pop("name", None)
        if doc.extra:
            fields.update(doc.extra)
        return fields
    definition = rt.schema.collections.get(doc.coll)
    fields = {}
    if definition is not None:
        for computed_field in definition.computed_fields:
            fields[computed_field.name] = compute_field(rt, doc, definition, computed_field.name)
    stored = document.data.copy()
    for key, value in document.data.items():
        if type(value) in _CONVERTED_TYPES:
            stored[key] = _field_value(rt, doc, document, value)
    if not fields and SPECIAL_FIELDS.isdisjoint(stored):
        return stored
    clashing = {k: stored.pop(k) for k in document.data if k in SPECIAL_FIELDS or k in fields}
    fields |= stored
    if clashing:
        fields["data"] = clashing
    return fields


def as_object(rt: Runtime, doc: Doc, document: Document) -> dict[str, Any]:
    """Return the document with its metadata as an object, as used by `Object.entries` and `dbg`."""
    metadata: dict[str, Any] = {}
    if doc.name is None:
        metadata["id"] = Id(doc.id)
    else:
        metadata["name"] = document.data.get("name", doc.name)
    metadata["coll"] = collection_value(rt, doc.coll)
    metadata["ts"] = document_ts(document)
    if document.ttl is not None:
        metadata["ttl"] = document.ttl
    return metadata | all_fields(rt, doc, document)


def document_value(
    rt: Runtime, document: Document, at: int | None, version_at: int | None = None
) -> Doc:
    """Return a `Doc` for a version that a scan just read, so that it is not read again.

    `at` is the read time that the `Doc` retains. If it is None, `version_at` is the time at which
    the version was read.
    """
    name = None
    if document.coll in NAMED_COLLECTIONS:
        name = str(document.data.get("name", ""))
    doc = Doc(document.coll, document.id, at, name=name, author=rt.context)
    doc.version = document
    doc.epoch, doc.version_at = rt.epoch, at if at is not None else version_at
    rt.reads += 1
    return doc
