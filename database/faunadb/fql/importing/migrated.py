"""Detection of exported documents that a migration separates from their target collection.

An import writes such a document as it is. A predicate would then read null in a renamed field, and
could grant access. The import cannot migrate it, because a `migrations` block may be incomplete,
and the stored steps do not show which of them an export already reflects.
"""

from faunadb.errors import QueryError
from faunadb.fql.documents.type_conversion import collection_resolver
from faunadb.fql.migrations.declarations import declare_document
from faunadb.fql.migrations.errors import MigrationError
from faunadb.fql.migrations.planner import Definition, plan_migration
from faunadb.fql.runtime.state import Runtime
from faunadb.model.field_types import contains
from faunadb.model.migration_steps import Add, MoveConflicts, apply_steps
from faunadb.model.schema import CollectionDefinition
from faunadb.model.values import Fields

MIGRATE_EXPORT = (
    "Import the export into a new database, push this database's schema there with the migrations "
    "that lead to it, export that database, and import the result here."
)


def require_same_shape(rt: Runtime, exported: Definition, live: Definition) -> None:
    """Raise `QueryError` unless the documents of `exported` need no conversion to fit `live`."""
    if all(exported.get(part) == live.get(part) for part in ("fields", "wildcard", "migrations")):
        return
    resolve = collection_resolver(rt)
    fits = contains(declare_document(resolve, live).type, declare_document(resolve, exported).type)
    if not fits or _converts(rt, exported, live) or _converts(rt, live, exported):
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
        steps = plan_migration(rt, after, before, has_documents=True)
    except MigrationError:
        return False  # They have already been applied, or `after` is the older definition.
    return not all(
        isinstance(step, MoveConflicts) or (isinstance(step, Add) and step.value is None)
        for step in steps
    )


def lacks_migration(
    coll: CollectionDefinition, fields: Fields, ts_us: int, *, has_wrong_type: bool
) -> bool:
    """Return whether a document of the time `ts_us` evidently missed a migration of `coll`.

    This check needs no exported schema. The time alone is no evidence, because a migrated document
    keeps its time. A later migration must remove an undefined field, or change an invalid document.
    """
    steps = [step for each in coll.migrations if ts_us < each.before_us for step in each.steps]
    if not steps:
        return False
    migrated = apply_steps(fields, steps)
    removed = fields.keys() - migrated.keys() - {field.name for field in coll.fields}
    return bool(removed) or (has_wrong_type and migrated != fields)
