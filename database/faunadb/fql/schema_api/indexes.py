"""The response of `/schema/1/indexes`: every index of a database, with the state of its build."""

from typing import Any

from msgspec.structs import replace

from faunadb.fql.fsl.index_text import aggregates_text, index_text
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.schema_api.staging import TYPE_CHECK_LABEL
from faunadb.model.schema import CollectionDefinition, IndexDefinition, IndexStatus


def list_indexes(rt: Runtime) -> list[dict[str, Any]]:
    """Return the indexes and unique constraints, including those of only the staged schema.

    The aggregates of an index are built separately, so they are listed as an item without a name.
    So is the check of a staged collection's types.
    """
    return [
        {"collection": coll.name, "staged": is_staged, **_describe(rt, index)}
        for coll in rt.schema.collections.values()
        for is_staged, indexes in ((False, coll.backing_indexes), (True, _staged_indexes(coll)))
        for index in indexes
    ]


def _staged_indexes(coll: CollectionDefinition) -> list[IndexDefinition]:
    """Return the staged indexes, including a constraint that shares an active index's entries."""
    own = coll.staged.backing_indexes if coll.staged else ()
    numbers = {index.id for index in own}
    return [*own, *(index for index in coll.staged_constraints if index.id not in numbers)]


def _describe(rt: Runtime, index: IndexDefinition) -> dict[str, Any]:
    rt.charge(1 + len(index.paths))
    is_building = index.status is IndexStatus.BUILDING
    definition = index_text(index)
    if index.is_aggregate or index.fits:
        totals = f"{aggregates_text(index.values)} of index {index.name}"
        definition = TYPE_CHECK_LABEL if index.fits else totals
        index = replace(index, name="", terms=(), values=(), queryable=False)
    return {
        "name": index.name,
        "definition": definition,
        "terms": [{"path": path.parts, "mva": path.mva} for path in index.terms],
        "values": [
            {"path": value.path.parts, "mva": value.path.mva, "descending": value.descending}
            for value in index.values
        ],
        "text": [{"path": path.parts} for path in (index.text.paths if index.text else ())],
        "status": index.status,
        "queryable": index.queryable and not index.is_outdated,
        "documents_indexed": rt.view.catalog.documents_indexed(index.id) if is_building else None,
        "failure": index.failure,
        "duplicates": index.duplicates,
        "searching": index.unique and rt.view.catalog.is_searching(index.id),
    }
