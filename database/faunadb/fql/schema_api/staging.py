"""Staged schemas: staging, status, commit and abandonment.

The staged files are stored in one hidden document. Each collection also stores its staged
definition next to the active one, and the staged indexes are built in the background
(`store/staging.py`). Queries do not see any of this. A commit pushes the staged files once all
indexes are built.

Note: the files describe the entire schema, so a commit would undo any change that a query made
after they were staged. Such a commit is rejected, and the files must be staged again.
"""

from hashlib import sha256
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.fsl.files import STAGED, Files, live_definitions, source_document_ids
from faunadb.fql.fsl.printer import print_definition
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.schema_api.apply import apply_files, store_files
from faunadb.model.schema import (
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    SystemCollection,
)
from faunadb.model.values import Fields

_STALE_MESSAGE = "The active schema changed after the files were staged. Stage the files again."


class StagedSchema(msgspec.Struct, frozen=True):
    """The staged files. `live` is the digest of the active definitions when they were staged."""

    files: Files
    live: str


def staged_schema(rt: Runtime) -> StagedSchema | None:
    """Return the staged schema, or None if there is none."""
    for source in rt.view.scan(SystemCollection.SCHEMA_SOURCE):
        if source.data["name"] == STAGED:
            return StagedSchema(_stored_to_files(source.data["files"]), str(source.data["live"]))
    return None


def _stored_to_files(files: Any) -> Files:
    return {str(name): str(text) for name, text in files.items()}


def stage(rt: Runtime, files: Files) -> None:
    """Validate the files as a push does, and store them as the staged schema."""
    live = _active_schema_digest(rt)
    with rt.view.catalog.staging():
        apply_files(rt, files)
    number = source_document_ids(rt).get(STAGED)
    if number is None:
        number = rt.view.catalog.next_definition_id(SystemCollection.SCHEMA_SOURCE)
    fields: Fields = {"name": STAGED, "files": {**files}, "live": live}
    rt.view.catalog.put_definition(SystemCollection.SCHEMA_SOURCE, number, fields)


def staging_status(rt: Runtime, staged: StagedSchema) -> tuple[str, str]:
    """Return "ready", "pending" or "failed", and a text that lists what blocks the commit."""
    lines = []
    statuses = set()
    for coll in rt.schema.collections.values():
        waiting = [
            index for index in _required_indexes(coll) if index.status is not IndexStatus.COMPLETE
        ]
        if waiting:
            lines.append(f"* Collection {coll.name}:")
        for index in waiting:
            statuses.add(index.status)
            mark = "!" if index.status is IndexStatus.FAILED else "~"
            lines.append(f"  {mark} {_index_label(index)}: {index.status}")
    stale = is_stale(rt, staged)
    if stale:
        lines.append(f"! {_STALE_MESSAGE}")
    text = "".join(f"{line}\n" for line in lines)
    if stale or IndexStatus.FAILED in statuses:
        return "failed", text
    return "pending" if statuses else "ready", text


def is_stale(rt: Runtime, staged: StagedSchema) -> bool:
    """Return whether the active schema has changed since the files were staged."""
    return _active_schema_digest(rt) != staged.live


def _required_indexes(coll: CollectionDefinition) -> tuple[IndexDefinition, ...]:
    """Return the indexes that a commit waits for. A failed active index does not block it."""
    building = [index for index in coll.indexes if index.status is IndexStatus.BUILDING]
    return (*building, *(() if coll.staged is None else coll.staged.indexes))


def _index_label(index: IndexDefinition) -> str:
    if index.name:
        return f"index {index.name}"
    paths = ", ".join("." + ".".join(map(str, path.parts)) for path in index.terms)
    return f"unique constraint on [{paths}]"


def commit(rt: Runtime, staged: StagedSchema | None) -> None:
    """Make the staged schema active. Raises `invalid_schema` unless its status is "ready"."""
    if staged is None:
        raise _invalid_schema("There is no staged schema to commit")
    status, _ = staging_status(rt, staged)
    if status == "pending":
        raise _invalid_schema(
            "Cannot commit schema before it is in the `ready` state. Check schema status for "
            "details."
        )
    if status == "failed":
        raise _invalid_schema(
            "Cannot commit schema in the `failed` state. Check schema status for details."
        )
    apply_files(rt, staged.files)
    store_files(rt, staged.files)
    abandon(rt, staged)


def abandon(rt: Runtime, staged: StagedSchema | None) -> None:
    """Discard the staged schema. Its indexes are removed in the background."""
    if staged is None:
        raise _invalid_schema("There is no staged schema to abandon")
    rt.view.catalog.discard_staged()
    number = source_document_ids(rt)[STAGED]
    rt.view.catalog.delete_definition(SystemCollection.SCHEMA_SOURCE, number)
    rt.writes += 1


def _invalid_schema(message: str) -> QueryError:
    return QueryError("invalid_schema", message)


def _active_schema_digest(rt: Runtime) -> str:
    """Return a hash of the active definitions in canonical form."""
    found = sha256()
    for (coll, _), fields in sorted(live_definitions(rt).items()):
        found.update(print_definition(coll, fields).encode() + b"\0")
    return found.hexdigest()
