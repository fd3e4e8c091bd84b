"""Writing documents of users, in the order of schema.md §2 ("Writing a document: order").

    effect → computed fields → id → stored form, ttl → rights → id is free → reserved names
    → defaults → types → unique (the view) → checks

House rules: nothing is written before everything but unique constraints was checked.
Trap: check constraints come after unique ones and see the new document; all are evaluated.
"""

from functools import reduce
from operator import attrgetter
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.documents.field_types import check_fields, with_defaults
from faunadb.fql.documents.type_errors import provided_type
from faunadb.fql.runtime.authorization import SYSTEM_NAMES, allows, permit, require, shown_as
from faunadb.fql.runtime.budget import ENTRY_STEPS, WRITE_STEPS
from faunadb.fql.runtime.documents import RESERVED, from_stored, not_found, read
from faunadb.fql.runtime.errors import Failure, constraint, fail
from faunadb.fql.runtime.registry import MISFIT, coerce_id
from faunadb.fql.runtime.state import READ, WRITE, Doc, Lambda, Runtime
from faunadb.fql.runtime.storable import patched, to_stored, without_nulls
from faunadb.fql.runtime.view import Document
from faunadb.model.schema import CollectionDefinition
from faunadb.model.times import TIME_MAX
from faunadb.model.values import Time

Fields = dict[str, Any]
_PATH_OF = attrgetter("path")
_RESERVED_BUT_ID = RESERVED - {"id"}


def allow_write(rt: Runtime, name: str, action: str, coll: int) -> None:
    """Raise unless this query may write here and now, and its caller perhaps this."""
    rt.need(WRITE, f"`{name}`")
    if rt.at is not None:
        raise fail("invalid_write", "Cannot write at a snapshot time in the past.")
    require(rt, action, coll)


def definition_of(rt: Runtime, coll: int) -> CollectionDefinition:
    found = rt.schema.collections.get(coll)
    if found is None:
        raise fail("invalid_write", "Cannot modify a document of a deleted collection.")
    if ("definition", coll) in rt.changed:
        raise fail(
            "invalid_write", "Cannot modify a document and its collection in the same query."
        )
    rt.changed.add(("documents", coll))
    return found


def wrote(rt: Runtime) -> None:
    """Forget what documents were read: they may look different now."""
    rt.epoch += 1
    rt.writes += 1
    rt.tick(WRITE_STEPS)


def create(rt: Runtime, coll: int, data: Fields, *, raw: bool = False) -> Doc:
    """`Coll.create(data)`; with `raw` (`createData`) every key is the user's."""
    actions = ("create_with_id", "create") if not raw and "id" in data else ("create",)
    for action in actions:
        allow_write(rt, "createData" if raw else "create", action, coll)
    definition = definition_of(rt, coll)
    what = f"document in collection `{definition.name}`"
    doc_id: int | None = None
    if not raw:
        refuse_computed(definition, data, "create", what)
        doc_id = given_id(rt, data, what)
    given, ttl = separated(rt, definition, data, raw=raw)
    doc = Doc(coll, rt.view.free_id(coll) if doc_id is None else doc_id)
    if doc_id is not None:
        permit_id(rt, future(rt, doc, without_nulls(given), ttl))
    permit(rt, "create", coll, lambda: [future(rt, doc, without_nulls(given), ttl)])
    if doc_id is not None:
        refuse_taken(rt, coll, doc_id, definition.name)
    if not raw:
        refuse_reserved(data, _RESERVED_BUT_ID, "create", what)
    put(rt, definition, doc, completed(rt, definition, given, "create", what), ttl, "create")
    return doc


def future(rt: Runtime, doc: Doc, stored: Fields, ttl: Any) -> Doc:
    """Return what a predicate is shown of a document that is about to be written."""
    expiry = ttl if type(ttl) is Time else None
    return shown_as(rt, doc, Document(doc.coll, doc.id, None, stored, expiry))


def permit_id(rt: Runtime, new: Doc) -> None:
    """Raise unless the caller may give a new document its id.

    That is a right of its own; who may write the past has it, too.
    """
    document = new.version
    assert document is not None
    if allows(rt, "create_with_id", new.coll, lambda: [new]):
        return

    def history() -> list[Any]:
        fields = from_stored(document.data, rt, None)
        written = fields if new.coll in SYSTEM_NAMES else {"data": fields}
        return [Doc(new.coll, new.id), Time.from_micros(rt.view.snapshot_ts), "create", written]

    permit(rt, "history_write", new.coll, history)


def refuse_taken(rt: Runtime, coll: int, doc_id: int, name: str) -> None:
    if rt.view.get(coll, doc_id) is not None:
        raise fail(
            "document_id_exists",
            f"Collection `{name}` already contains document with id {doc_id}.",
        )


ID_TYPE = "ID | String | Long"


def given_id(rt: Runtime, data: Fields, what: str) -> int | None:
    """Return the id that `create` was given."""
    if "id" not in data:
        return None
    value = data["id"]
    found = coerce_id(value)
    if value is None:
        problem = f"Missing required field of type {ID_TYPE}"
    elif found is MISFIT:
        problem = f"Expected {ID_TYPE}, provided {provided_type(to_stored(rt, value, ('id',)))}"
    elif found < 0:
        problem = "id must be nonnegative"
    else:
        return int(found)
    raise constraint("create", what, [((("id",),), problem)])


def separated(
    rt: Runtime, definition: CollectionDefinition, data: Fields, *, raw: bool
) -> tuple[Fields, Any]:
    """Return the fields of the user, nulls included, and the expiry, of whatever type it was given.

    `ttl_days` counts from every write that gives none.
    """
    ttl = None
    if definition.ttl_days is not None:
        ttl = Time.from_micros(rt.view.snapshot_ts + definition.ttl_days * 86_400_000_000)
        ttl = min(ttl, TIME_MAX)
    if raw:
        return to_stored(rt, data, keep_nulls=True), ttl
    if "id" in data:
        data = {key: value for key, value in data.items() if key != "id"}
    given = to_stored(rt, data, keep_nulls=True)
    return given, given.pop("ttl", ttl)


def completed(
    rt: Runtime, definition: CollectionDefinition, given: Fields, action: str, what: str
) -> Fields:
    """Return the fields with their defaults; a default that fails is the write's failure."""
    try:
        return with_defaults(rt, definition, given)
    except QueryError as error:
        if not error.constraint_failures:
            raise
        raise constraint(action, what, error.constraint_failures) from None


def refuse_reserved(data: Fields, names: frozenset[str], action: str, what: str) -> None:
    if not names.isdisjoint(data):
        problem = "Is a reserved field and cannot be used"
        raise constraint(action, what, [(((key,),), problem) for key in data if key in names])


def refuse_computed(definition: CollectionDefinition, data: Fields, action: str, what: str) -> None:
    if not definition.computed_fields:
        return
    failures: list[Failure] = [
        (((field.name,),), "Cannot write to a computed field")
        for field in definition.computed_fields
        if field.name in data
    ]
    if failures:
        raise constraint(action, what, failures)


def update(rt: Runtime, doc: Doc, data: Fields, *, raw: bool = False) -> Doc:
    """`doc.update(data)`: deep merge, null removes."""
    allow_write(rt, "updateData" if raw else "update", "write", doc.coll)
    definition, document, what = target(rt, doc)
    if not raw:
        refuse_computed(definition, data, "update", what)
    given, ttl = separated(rt, definition, data, raw=raw)
    if ttl is None and (raw or "ttl" not in data):
        ttl = document.ttl
    stored = patched(document.data, given)
    fresh = may_change(rt, document, stored, ttl)
    if not raw:
        refuse_reserved(data, RESERVED, "update", what)
    put(rt, definition, fresh, stored, ttl, "update")
    return _as_given(doc, fresh)


def replace(rt: Runtime, doc: Doc, data: Fields, *, raw: bool = False) -> Doc:
    """`doc.replace(data)`: everything new, defaults apply again."""
    allow_write(rt, "replaceData" if raw else "replace", "write", doc.coll)
    definition, document, what = target(rt, doc)
    if not raw:
        refuse_computed(definition, data, "update", what)
    given, ttl = separated(rt, definition, data, raw=raw)
    fresh = may_change(rt, document, without_nulls(given), ttl)
    if not raw:
        refuse_reserved(data, RESERVED, "update", what)
    put(rt, definition, fresh, completed(rt, definition, given, "update", what), ttl, "update")
    return _as_given(doc, fresh)


def _as_given(doc: Doc, fresh: Doc) -> Doc:
    """Return what was written; a document of the past stays one (as the original)."""
    return fresh if doc.at is None else doc


def target(rt: Runtime, doc: Doc) -> tuple[CollectionDefinition, Document, str]:
    """Return what changing a document needs; to a caller who may not read it, it is not there."""
    document = read(rt, _now(doc))
    if document is None:
        raise not_found(rt, doc)
    definition = definition_of(rt, doc.coll)
    return definition, document, described(definition, doc)


def _now(doc: Doc) -> Doc:
    """Return a document as it is now, also one that was found in the past."""
    return doc if doc.at is None else Doc(doc.coll, doc.id, cause=doc.cause)


def described(definition: CollectionDefinition, doc: Doc) -> str:
    return f"document with id {doc.id} in collection `{definition.name}`"


def may_change(rt: Runtime, old: Document, stored: Fields, ttl: Any) -> Doc:
    """Return the document for its new version; raises `permission_denied`."""
    fresh = Doc(old.coll, old.id)
    permit(
        rt,
        "write",
        old.coll,
        lambda: [shown_as(rt, fresh, old), future(rt, fresh, stored, ttl)],
    )
    return fresh


def put(
    rt: Runtime,
    definition: CollectionDefinition,
    doc: Doc,
    fields: Fields,
    ttl: Any,
    action: str,
) -> None:
    """Write a version: types, unique constraints in the view, then all check constraints."""
    what = (
        f"document in collection `{definition.name}`"
        if action == "create"
        else described(definition, doc)
    )
    failures = check_fields(rt, definition, fields)
    if ttl is not None and type(ttl) is not Time:
        failures.append(((("ttl",),), f"Expected Time | Null, provided {provided_type(ttl)}"))
    if failures:
        raise constraint(action, what, failures)
    stored = without_nulls(fields)
    rt.tick(ENTRY_STEPS * _many_entries(definition, stored))
    rt.view.put(definition, doc.id, stored, ttl)
    wrote(rt)
    doc.version = Document(definition.id, doc.id, None, stored, ttl)
    doc.epoch = rt.epoch
    if definition.checks:
        check_constraints(rt, definition, doc, action, what)
    if ttl is not None and ttl.micros <= rt.view.snapshot_ts:
        doc.epoch = -1  # it is gone already: let who looks find nothing


def _many_entries(definition: CollectionDefinition, stored: Any) -> int:
    """Return how many entries there are because indexes take arrays apart."""
    found = 0
    for index in definition.indexes:
        count = 1
        for path in (*index.terms, *map(_PATH_OF, index.values)):
            if path.mva and type(items := reduce(_inside, path.parts, stored)) is list:
                count *= len(items) or 1
        found += count - 1
    return found


def _inside(value: Any, part: str | int) -> Any:
    return value.get(part) if type(value) is dict else None


def check_constraints(
    rt: Runtime, definition: CollectionDefinition, doc: Doc, action: str, what: str
) -> None:
    failures: list[Failure] = []
    limit, place = rt.limit, rt.place
    rt.limit, rt.place = READ, "check constraints"
    try:
        for check in definition.checks:
            code = rt.compiler.function(check.body, f"*check_constraint:{check.name}*")
            result = rt.call(Lambda(code, []), [doc])
            if result is False or result is None:
                text = f"Document failed check constraint `{check.name}`"
                failures.append(((), text))
            elif result is not True:
                text = (
                    f"Error evaluating check constraint `{check.name}`: "
                    "function returned a non-boolean value"
                )
                failures.append(((), text))
    finally:
        rt.limit, rt.place = limit, place
    if failures:
        raise constraint(action, what, failures)


def delete(rt: Runtime, doc: Doc) -> Doc:
    """`doc.delete()`: the very value that it returns knows that it was deleted."""
    allow_write(rt, "delete", "delete", doc.coll)
    document = read(rt, _now(doc))
    if document is None:
        raise not_found(rt, doc)
    definition = definition_of(rt, doc.coll)
    permit(rt, "delete", doc.coll, lambda: [shown_as(rt, doc, document)])
    rt.view.delete(definition, doc.id)
    wrote(rt)
    return Doc(doc.coll, doc.id, cause="deleted")


def exists(rt: Runtime, doc: Doc) -> bool:
    return read(rt, doc) is not None
