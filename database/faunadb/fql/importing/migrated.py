"""Detection of exported documents that a migration separates from their target collection.

An import writes such a document as it is. A predicate would then read null in a renamed field, and
could grant access. The import cannot migrate it, because a `migrations` block may be incomplete,
and the stored steps do not show which of them an export already reflects.
"""

from faunadb.errors import QueryError
from faunadb.fql.importing.records import Record
from faunadb.fql.migrations.declarations import declare_document
from faunadb.fql.migrations.errors import MigrationError, SharedFillValue
from faunadb.fql.migrations.planner import Definition, plan_migration
from faunadb.fql.migrations.statements import parse_statements
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.type_conversion import collection_resolver
from faunadb.model.field_types import contains
from faunadb.model.migration_steps import Add, Move, MoveConflicts, Step, apply_steps
from faunadb.model.schema import CollectionDefinition

MIGRATE_EXPORT = (
    "Import the export into a new database, push this database's schema there with the migrations "
    "that lead to it, export that database, and import the result here."
)


def require_same_shape(
    rt: Runtime, exported: Definition, live: Definition, exported_us: int | None
) -> None:
    """Raise `QueryError` unless the documents of `exported` need no conversion to fit `live`."""
    is_same = all(
        exported.get(key) == live.get(key) for key in ("fields", "wildcard", "migrations")
    )
    if is_same and live.get("migrations"):
        return
    coll = rt.schema.names[live["name"]]
    assert isinstance(coll, CollectionDefinition)
    is_older = exported_us is not None and _precedes_migration(exported, coll, exported_us)
    if is_same and not is_older:
        return
    resolve = collection_resolver(rt)
    fits = contains(declare_document(resolve, live).type, declare_document(resolve, exported).type)
    if is_older or not fits or _converts(rt, exported, live) or _converts(rt, live, exported):
        raise QueryError(
            "invalid_request",
            f"The collection `{live['name']}` has other fields or migrations than in the export, "
            "so queries and roles would misread the exported documents. Nothing was imported into "
            f"this database. {MIGRATE_EXPORT} If the export is the newer one, push its schema here "
            "instead. If its documents already fit this database, pass --no-schema.",
        )


def _converts(rt: Runtime, before: Definition, after: Definition) -> bool:
    """Return whether `after` has migrations that apply to `before` and change its documents."""
    try:
        steps = plan_migration(rt, after, before, has_documents=True).steps
    except MigrationError:
        return False  # They have already been applied, or `after` is the older definition.
    except SharedFillValue:
        return True
    return not all(
        isinstance(step, MoveConflicts) or (isinstance(step, Add) and step.value is None)
        for step in steps
    )


def _precedes_migration(exported: Definition, coll: CollectionDefinition, exported_us: int) -> bool:
    """Return whether a migration after the export moved one of its fields or filled a new one."""
    fields = exported.get("fields") or {}
    return any(
        (isinstance(step, Move) and step.source[0] in fields and len(step.source) == 1)
        or (isinstance(step, Add) and step.value is not None and step.path[0] not in fields)
        for step in steps_after(coll, exported_us)
    )


def steps_after(coll: CollectionDefinition, ts_us: int) -> list[Step]:
    """Return the steps of the migrations that have run since `ts_us`, oldest first."""
    return [step for each in coll.migrations if ts_us < each.before_us for step in each.steps]


def dropped_fields(exported: Definition) -> frozenset[str]:
    """Return the undefined top-level fields that the `migrations` block of a definition drops."""
    drops = (each.paths[0] for each in parse_statements(exported) if each.kind == "drop")
    return frozenset(path[0] for path in drops if len(path) == 1).difference(
        exported.get("fields") or ()
    )


def lacks_migration(
    coll: CollectionDefinition, record: Record, dropped: frozenset[str], *, has_wrong_type: bool
) -> bool:
    """Return whether an exported document evidently missed a migration of `coll`.

    This check needs no exported schema. The time alone is no evidence, because a migrated document
    keeps its time. A later migration must remove an undefined field, or change an invalid document.
    A field that its source had `dropped` too was written afterwards, as a wildcard allows.
    """
    steps = steps_after(coll, record.ts_us or 0)
    if not steps:
        return False
    fields = record.fields
    migrated = apply_steps(fields, steps)
    removed = fields.keys() - migrated.keys() - dropped - {field.name for field in coll.fields}
    return bool(removed) or (has_wrong_type and migrated != fields)
