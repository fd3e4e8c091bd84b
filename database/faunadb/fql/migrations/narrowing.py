"""The check that all documents of a collection have its narrower types already.

A small collection is checked in the transaction that changes it. A larger one must be staged, and
`store/catalog/type_checks.py` then finds the documents that do not fit. No document is rewritten.
"""

from collections.abc import Iterable
from itertools import islice

from msgspec.structs import replace

from faunadb.errors import QueryError
from faunadb.fql.migrations.errors import MigrationError, format_path
from faunadb.fql.migrations.planner import Definition, Migration
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.state import Runtime
from faunadb.model.field_types import ObjectOf, admits
from faunadb.model.migration_steps import apply_steps
from faunadb.model.schema import SYNC_BUILD_DOCUMENTS_MAX, CollectionDefinition, Document
from faunadb.text import MESSAGE

EXAMPLES_MAX = 5
SUSPECTS_MAX = 10_000  # Only an earlier release lists documents that fit.


def require_fit(rt: Runtime, coll: int, after: Definition, migration: Migration) -> None:
    """Raise `invalid_schema` unless all documents fit, or the check may continue while staged."""
    if migration.fits is None:
        return
    if not rt.context.sees_schema:  # The result would depend on documents that may be hidden.
        raise MigrationError(after, migration.narrowings)
    first = [
        replace(one, data=apply_steps(one.data, migration.steps, rt.compiler.check_time))
        for one in islice(rt.view.scan(coll), SYNC_BUILD_DOCUMENTS_MAX + 1)
    ]
    if misfits := _misfits(rt, migration.fits, first):
        names = {
            name if name in migration.fits.fields else "*"
            for found in misfits.values()
            for name in found
        }
        problem, *others = [one for one in migration.narrowings if one.narrows in names]
        message = f"{problem.message}. {_describe(misfits)}"
        raise MigrationError(after, [replace(problem, message=message), *others])
    is_complete = len(first) <= SYNC_BUILD_DOCUMENTS_MAX
    if not (is_complete or rt.schema_edit.may_check_later):
        raise QueryError(
            "invalid_schema",
            f"The new field types of `{after['name']}` must be checked against all of its "
            "documents. Stage the change with `faunadb schema push`, which commits it after the "
            "check. Other tools can push with `staged=true`.",
        )
    rt.schema_edit.type_checks[coll] = migration.fits, is_complete


def staged_failure(rt: Runtime, coll: CollectionDefinition) -> str:
    """Describe the documents that are known not to fit the staged types, or return ""."""
    if coll.staged is None or (check := coll.staged.type_check) is None:
        return ""
    assert check.fits is not None
    suspects = rt.view.catalog.suspects(coll)
    if misfits := _misfits(rt, check.fits, islice(suspects, SUSPECTS_MAX)):
        return f"{_describe(misfits)}."
    if next(suspects, None) is not None:
        return "A member of an earlier version has interrupted the check. Stage the schema again."
    return ""


def _misfits(rt: Runtime, fits: ObjectOf, documents: Iterable[Document]) -> dict[int, list[str]]:
    """Return the fields that do not fit, by the IDs of the first documents that have any."""
    found: dict[int, list[str]] = {}
    for document in documents:
        rt.charge(READ_STEPS)
        rt.charge_bytes_read()
        data = document.data
        names = [
            name
            for name, field_type in fits.fields.items()
            if not admits(field_type, data.get(name), rt.compiler.check_time)
        ]
        if fits.rest is None:
            names += sorted(data.keys() - fits.fields.keys())
        if names:
            found[document.id] = names
        if len(found) == EXAMPLES_MAX:
            break
    return found


def _describe(misfits: dict[int, list[str]]) -> str:
    listed = MESSAGE.join(
        ", ",
        (
            f"{doc_id} (`{'`, `'.join(format_path((name,)) for name in names[:EXAMPLES_MAX])}`)"
            for doc_id, names in misfits.items()
        ),
    )
    return (
        f"Some documents do not fit, such as those with the IDs {listed}. Correct them first, for "
        "example with `faunadb bulk update`"
    )
