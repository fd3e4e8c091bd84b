"""Creation, update, replacement and deletion of user documents.

The order of the checks determines which error a client sees, and matches Fauna's behaviour:

1. The query may write.
2. No computed field is assigned.
3. An explicit ID is valid.
4. The values can be stored, and `ttl` is separated from them. Numbers get their declared types.
5. The caller has the privilege.
6. An explicit ID is unused.
7. No reserved field is assigned, and no dotted name is mistaken for a path.
8. Defaults are applied, and field types are checked.
9. Unique constraints hold. The view checks them as it writes the document.
10. Check constraints hold. They see the new document, and all of them are evaluated.

Invariants: nothing is written to the view until checks 1 to 8 have passed.
"""

from functools import reduce
from typing import Any

from faunadb.errors import ConstraintFailure, QueryError
from faunadb.fql.documents.field_types import check_fields, with_defaults
from faunadb.fql.documents.identities import delete_secrets
from faunadb.fql.documents.type_errors import provided_type
from faunadb.fql.documents.write_plan import write_plan
from faunadb.fql.runtime.authorization import (
    SYSTEM_NAMES,
    as_role,
    authorize,
    is_authorized,
    predicate_document,
    require_privilege,
)
from faunadb.fql.runtime.budget import ENTRY_STEPS, WRITE_STEPS
from faunadb.fql.runtime.declared_numbers import with_declared_numbers
from faunadb.fql.runtime.documents import from_stored, not_found_error, read
from faunadb.fql.runtime.errors import constraint_error, query_error
from faunadb.fql.runtime.registry import MISMATCH, coerce_id
from faunadb.fql.runtime.state import READ, WRITE, Runtime
from faunadb.fql.runtime.storable import (
    NULL_OR_CONTAINER_TYPES,
    apply_patch,
    to_stored,
    without_nulls,
)
from faunadb.fql.runtime.values import Doc
from faunadb.fql.runtime.view import Document
from faunadb.model.schema import (
    RESERVED_FIELDS,
    USER_COLLECTION_MIN,
    CollectionDefinition,
    SystemCollection,
)
from faunadb.model.times import TIME_MAX
from faunadb.model.values import Ref, Time, TransactionTime, flattened

Fields = dict[str, Any]
_KEYS = int(SystemCollection.KEY)  # Looking up an enum member takes as long as a call.
_RESERVED_EXCEPT_ID = RESERVED_FIELDS - {"id"}


def check_may_write(rt: Runtime, name: str) -> None:
    """Raise unless the query may write. `name` is the method to name in the error."""
    if rt.effect_limit < WRITE:
        rt.require_effect(WRITE, f"`{name}`")
    if rt.at is not None:
        raise query_error("invalid_write", "Cannot write at a snapshot time in the past.")


def check_write_allowed(rt: Runtime, name: str, action: str, coll: int) -> None:
    """Raise unless the query may write and the caller might have the privilege `action`.

    `name` is the method to name in the error. Role predicates are evaluated later.
    """
    check_may_write(rt, name)
    require_privilege(rt, action, coll)
    if coll <= _KEYS:  # Validating a definition reads roles and keys.
        rt.on_admin_data()


def writable_collection(rt: Runtime, coll: int) -> CollectionDefinition:
    """Return a collection's definition, and record that the query writes its documents.

    Raises `invalid_write` if the collection is deleted or this query changed its definition.
    """
    found = rt.schema.collections.get(coll)
    if found is None:
        raise query_error("invalid_write", "Cannot modify a document of a deleted collection.")
    if ("definition", coll) in rt.changed:
        raise query_error(
            "invalid_write", "Cannot modify a document and its collection in the same query."
        )
    rt.changed.add(("documents", coll))
    return found


def record_write(rt: Runtime) -> None:
    """Count a write and invalidate the cached document versions, which it may have changed."""
    rt.epoch += 1
    rt.writes += 1
    rt.own_writes += not rt.context.function_role
    rt.charge(WRITE_STEPS)


def create(rt: Runtime, coll: int, data: Fields, *, raw: bool = False) -> Doc:
    """Implement `Coll.create(data)`. With `raw` (`createData`), every key is a user field."""
    has_id = not raw and "id" in data
    if has_id:
        check_write_allowed(rt, "create", "create_with_id", coll)
    check_write_allowed(rt, "createData" if raw else "create", "create", coll)
    definition = writable_collection(rt, coll)
    subject = f"document in collection `{definition.name}`"
    if definition.computed_fields and not raw:
        reject_computed_fields(definition, data, "create", subject)
    doc_id = explicit_id(rt, data, subject) if has_id else None
    provided, ttl = split_ttl(rt, definition, data, raw=raw)
    provided = with_declared_numbers(rt, definition, provided, provided)
    doc = Doc(coll, rt.view.free_id(coll) if doc_id is None else doc_id)
    if rt.pages is not None:
        rt.pages.check_write(rt, doc, None)
    if doc_id is not None:
        authorize_explicit_id(rt, pending_document(rt, doc, without_nulls(provided), ttl))
    authorize(rt, "create", coll, lambda: [pending_document(rt, doc, without_nulls(provided), ttl)])
    if doc_id is not None:
        check_id_unused(rt, coll, doc_id, definition.name)
        delete_secrets(rt, Ref(coll, doc_id), is_new=True)
    if not raw:
        reject_reserved_fields(data, _RESERVED_EXCEPT_ID, "create", subject)
    fields = apply_defaults(rt, definition, provided, "create", subject)
    put(rt, definition, doc, fields, ttl, ("create", subject))
    if rt.pages is not None:
        assert doc.version is not None
        rt.pages.check_creation(rt, definition, doc.version)
    doc.author = rt.context
    return doc


def pending_document(rt: Runtime, doc: Doc, stored: Fields, ttl: Any) -> Doc:
    """Return the document that a role predicate sees for a version about to be written."""
    expiry = ttl if type(ttl) is Time else None
    return predicate_document(rt, doc, Document(doc.coll, doc.id, None, stored, expiry))


def authorize_explicit_id(rt: Runtime, new: Doc) -> None:
    """Raise unless the caller may choose the ID of a new document.

    That requires the `create_with_id` or the `history_write` privilege.
    """
    document = new.version
    assert document is not None
    if is_authorized(rt, "create_with_id", new.coll, lambda: [new]):
        return

    def history() -> list[Any]:
        fields = from_stored(document.data, rt, None)
        written = fields if new.coll in SYSTEM_NAMES else {"data": fields}
        return [Doc(new.coll, new.id), Time.from_micros(rt.view.snapshot_ts), "create", written]

    authorize(rt, "history_write", new.coll, history)


def check_id_unused(rt: Runtime, coll: int, doc_id: int, name: str) -> None:
    if rt.view.get(coll, doc_id) is not None:
        raise query_error(
            "document_id_exists",
            f"Collection `{name}` already contains document with id {doc_id}.",
        )


ID_TYPE = "ID | String | Long"


def explicit_id(rt: Runtime, data: Fields, subject: str) -> int | None:
    """Return the `id` in `data`, or None if absent. Raises `constraint_failure` if invalid."""
    if "id" not in data:
        return None
    value = data["id"]
    found = coerce_id(value)
    if value is None:
        problem = f"Missing required field of type {ID_TYPE}"
    elif found is MISMATCH and isinstance(value, str):
        problem = (
            'An ID is a whole number, such as 17 or "17". '
            "Store any other identifier in a field with a unique constraint."
        )
    elif found is MISMATCH:
        problem = f"Expected {ID_TYPE}, provided {provided_type(to_stored(rt, value, ('id',)))}"
    elif found < 0:
        problem = "id must be nonnegative"
    else:
        return int(found)
    raise constraint_error("create", subject, [((("id",),), problem)])


def split_ttl(
    rt: Runtime, definition: CollectionDefinition, data: Fields, *, raw: bool
) -> tuple[Fields, Any]:
    """Return the user fields, including nulls, and the `ttl`, whose type is not yet checked.

    Without an explicit `ttl`, the result is the renewed expiry if the collection has `ttl_days`.
    """
    ttl = None
    if definition.ttl_days is not None:
        ttl = Time.from_micros(rt.view.snapshot_ts + definition.ttl_days * 86_400_000_000)
        ttl = min(ttl, TIME_MAX)
    if raw:
        return to_stored(rt, data, keep_nulls=True), ttl
    if "id" in data:
        data = {key: value for key, value in data.items() if key != "id"}
    provided = to_stored(rt, data, keep_nulls=True)
    return provided, provided.pop("ttl", ttl)


def apply_defaults(
    rt: Runtime, definition: CollectionDefinition, provided: Fields, action: str, subject: str
) -> Fields:
    """Return the fields with their defaults. A failing default is reported as a failed write."""
    if not definition.fields:
        return provided
    try:
        return with_defaults(rt, definition, provided)
    except QueryError as error:
        if not error.constraint_failures:
            raise
        raise constraint_error(action, subject, error.constraint_failures) from None


def reject_reserved_fields(data: Fields, names: frozenset[str], action: str, subject: str) -> None:
    if not names.isdisjoint(data):
        problem = "Is a reserved field and cannot be used"
        raise constraint_error(
            action, subject, [(((key,),), problem) for key in data if key in names]
        )


def reject_computed_fields(
    definition: CollectionDefinition, data: Fields, action: str, subject: str
) -> None:
    if not definition.computed_fields:
        return
    failures: list[ConstraintFailure] = [
        (((field.name,),), "Cannot write to a computed field")
        for field in definition.computed_fields
        if field.name in data
    ]
    if failures:
        raise constraint_error(action, subject, failures)


def update(rt: Runtime, doc: Doc, data: Fields, *, raw: bool = False) -> Doc:
    """Implement `doc.update(data)`: a deep merge in which null removes a field."""
    check_write_allowed(rt, "updateData" if raw else "update", "write", doc.coll)
    definition, document, subject = load_for_update(rt, doc)
    if not raw:
        reject_computed_fields(definition, data, "update", subject)
    provided, ttl = split_ttl(rt, definition, data, raw=raw)
    if raw or "ttl" not in data:  # A renewal must not shorten the lifetime.
        ttl = document.ttl and max(document.ttl, ttl or document.ttl)
    stored = with_declared_numbers(rt, definition, apply_patch(document.data, provided), provided)
    updated = authorize_update(rt, document, stored, ttl)
    authorize_expiry(rt, document, ttl)
    if not raw:
        reject_reserved_fields(data, RESERVED_FIELDS, "update", subject)
    if failures := _dotted_names(document.data, provided):
        raise constraint_error("update", subject, failures)
    put(rt, definition, updated, stored, ttl, ("update", subject))
    return _write_result(rt, doc, updated)


def _dotted_names(old: Fields, patch: Fields) -> list[ConstraintFailure]:
    """Return a failure for each new field such as "a.b" that would stand beside an object `a`.

    Nested objects are not examined, because their keys can be data, such as names of files.
    """
    failures: list[ConstraintFailure] = []
    for name in patch:
        if "." in name and name not in old:
            first, _, rest = name.partition(".")
            if type(old.get(first)) is dict:
                problem = (
                    f"A name with a dot does not refer to a field of the object `{first}`. "
                    f"Nest the objects, as in {{ {first}: {{ {rest.partition('.')[0]}: ... }} }}."
                )
                failures.append((((name,),), problem))
    return failures


def replace(rt: Runtime, doc: Doc, data: Fields, *, raw: bool = False) -> Doc:
    """Implement `doc.replace(data)`: all fields are replaced, and defaults apply again."""
    check_write_allowed(rt, "replaceData" if raw else "replace", "write", doc.coll)
    definition, document, subject = load_for_update(rt, doc)
    if not raw:
        reject_computed_fields(definition, data, "update", subject)
    provided, ttl = split_ttl(rt, definition, data, raw=raw)
    provided = with_declared_numbers(rt, definition, provided, provided)
    updated = authorize_update(rt, document, without_nulls(provided), ttl)
    authorize_expiry(rt, document, ttl)
    if not raw:
        reject_reserved_fields(data, RESERVED_FIELDS, "update", subject)
    fields = apply_defaults(rt, definition, provided, "update", subject)
    put(rt, definition, updated, fields, ttl, ("update", subject))
    return _write_result(rt, doc, updated)


def _write_result(rt: Runtime, doc: Doc, updated: Doc) -> Doc:
    """Return the result of a write. As in Fauna, a document read under `at()` keeps that time."""
    updated.author = rt.context
    return updated if doc.at is None else doc


def load_for_update(rt: Runtime, doc: Doc) -> tuple[CollectionDefinition, Document, str]:
    """Return the collection, the current version and a description for error messages."""
    document = version_to_replace(rt, doc)
    definition = writable_collection(rt, doc.coll)
    return definition, document, describe_document(definition, doc)


def version_to_replace(rt: Runtime, doc: Doc) -> Document:
    """Return the current version, even if `doc` was read at an earlier time.

    A document that the caller may not read is reported as not found.
    """
    is_current = doc.at is None and doc.coll >= USER_COLLECTION_MIN
    document = read(
        rt,
        doc
        if is_current
        else Doc(doc.coll, doc.id, None, doc.author, name=doc.name, cause=doc.cause),
    )
    if rt.pages is not None:
        rt.pages.check_write(rt, doc, document)
    if document is None:
        raise not_found_error(rt, doc)
    return document


def describe_document(definition: CollectionDefinition, doc: Doc) -> str:
    return f"document with id {doc.id} in collection `{definition.name}`"


def authorize_update(rt: Runtime, old: Document, stored: Fields, ttl: Any) -> Doc:
    """Check the `write` privilege and return the new version's handle.

    Raises `permission_denied`.
    """
    updated = Doc(old.coll, old.id)
    authorize(
        rt,
        "write",
        old.coll,
        lambda: [predicate_document(rt, updated, old), pending_document(rt, updated, stored, ttl)],
    )
    return updated


def authorize_expiry(rt: Runtime, old: Document, ttl: Any) -> None:
    """Check the `delete` privilege if the `ttl` of a write shortens a document's life."""
    if type(ttl) is Time and (old.ttl is None or ttl < old.ttl):
        doc = Doc(old.coll, old.id)
        authorize(rt, "delete", old.coll, lambda: [predicate_document(rt, doc, old)])


def ttl_failures(ttl: Any) -> list[ConstraintFailure]:
    """Return the failure for a `ttl` that is neither null nor a time that is already known."""
    if ttl is None or type(ttl) is Time:
        return []
    if type(ttl) is TransactionTime:
        return [((("ttl",),), "Cannot be `TransactionTime()`. Use `Time.now()`.")]
    return [((("ttl",),), f"Expected Time | Null, provided {provided_type(ttl)}")]


def put(
    rt: Runtime,
    definition: CollectionDefinition,
    doc: Doc,
    fields: Fields,
    ttl: Any,
    description: tuple[str, str],
) -> None:
    """Write a version after checking field types. Then enforce unique and check constraints.

    `description` is the action and its subject, for error messages.
    """
    action, subject = description
    failures = check_fields(rt, definition, fields) if definition.fields else []
    if ttl is not None:
        failures += ttl_failures(ttl)
    if failures:
        raise constraint_error(action, subject, failures)
    stored = fields
    if not NULL_OR_CONTAINER_TYPES.isdisjoint(map(type, fields.values())):
        stored = without_nulls(fields)
        rt.charge(ENTRY_STEPS * _extra_mva_entries(rt, definition, stored))
    rt.view.put(definition, doc.id, stored, ttl)
    record_write(rt)
    doc.version = Document(definition.id, doc.id, None, stored, ttl)
    doc.epoch = rt.epoch
    if definition.checks:
        check_constraints(rt, definition, doc, action, subject)
    if ttl is not None and ttl.micros <= rt.view.snapshot_ts:
        doc.epoch = -1  # Already expired: force the next read to look it up and find nothing.


def _extra_mva_entries(rt: Runtime, definition: CollectionDefinition, stored: Any) -> int:
    """Return how many additional index entries multi-value attributes (arrays) produce."""
    found = 0
    for index in definition.mva_indexes:
        count = 1
        for path in index.paths:
            if path.mva and type(items := reduce(_child_value, path.parts, stored)) is list:
                rt.compiler.check_time()
                count *= len(flattened(items)) or 1
        found += count - 1
    return found


def _child_value(value: Any, part: str | int) -> Any:
    return value.get(part) if type(value) is dict else None


def check_constraints(
    rt: Runtime, definition: CollectionDefinition, doc: Doc, action: str, subject: str
) -> None:
    """Evaluate all check constraints and raise one `constraint_failure` for those that fail.

    They run with the `server` role, so that a constraint holds for the documents that the writer
    cannot read.
    """
    context = as_role(rt.context, "server").with_cap()
    failures: list[ConstraintFailure] = []
    limit = rt.effect_limit
    place = rt.effect_scope
    rt.effect_limit = READ
    rt.effect_scope = "check constraints"
    try:
        for name, code in write_plan(rt, definition).constraints:
            result = rt.run_as(context, rt.call, code.compiled(rt.compiler.function), [doc])
            if result is False or result is None:
                text = f"Document failed check constraint `{name}`"
                failures.append(((), text))
            elif result is not True:
                text = (
                    f"Error evaluating check constraint `{name}`: "
                    "function returned a non-boolean value"
                )
                failures.append(((), text))
    finally:
        rt.effect_limit = limit
        rt.effect_scope = place
    if failures:
        raise constraint_error(action, subject, failures)


def delete(rt: Runtime, doc: Doc) -> Doc:
    """Implement `doc.delete()`. The result is a null document with the cause "deleted"."""
    check_write_allowed(rt, "delete", "delete", doc.coll)
    document = version_to_replace(rt, doc)
    definition = writable_collection(rt, doc.coll)
    authorize(rt, "delete", doc.coll, lambda: [predicate_document(rt, doc, document)])
    rt.view.delete(definition, doc.id)
    delete_secrets(rt, Ref(doc.coll, doc.id), is_new=False)
    record_write(rt)
    return Doc(doc.coll, doc.id, cause="deleted")


def exists(rt: Runtime, doc: Doc) -> bool:
    return read(rt, doc) is not None
