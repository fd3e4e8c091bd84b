"""Staged schemas: staging, status, commit and abandonment.

A staged schema consists of hidden documents among the schema files, whose `name` is `STAGED_NAME`.
One has the staged `files`. Each definition that differs from the active one has another:

    ID      system collection << STAGED_ID_BITS | the ID of the definition
    fields  item: the definition's name, definition: its fields, unless it is deleted

Queries see none of them, and cannot change the active definitions until the commit. Each collection
also stores its staged definition next to the active one, and the staged indexes are built in the
background (`store/catalog/staging.py`). A commit activates the definitions once all are built.

Note: a schema that version 0.6.0 or earlier has staged can hold changes and renames that its files
do not show. A commit and its diff therefore use the definitions.
"""

from collections.abc import Iterator, Sequence
from functools import partial

from msgspec.structs import replace

from faunadb.errors import QueryError
from faunadb.fql.catalog import system_collections
from faunadb.fql.catalog.protection import collection_deletion_failure, destructive_changes
from faunadb.fql.fsl.files import (
    Change,
    DefinitionKey,
    Files,
    live_definitions,
    parse_files,
    patched_files,
)
from faunadb.fql.migrations.narrowing import staged_failure
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.errors import constraint_error
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.schema_api.apply import apply_files, check_push, store_files
from faunadb.fql.schema_warnings.duplicates import added_constraints
from faunadb.model.migration_steps import Step
from faunadb.model.schema import (
    STAGED_COLLECTIONS,
    STAGED_FILES_ID,
    STAGED_ID_BITS,
    STAGED_NAME,
    Bound,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexStatus,
    SystemCollection,
)
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Fields

Rename = tuple[DefinitionKey, DefinitionKey]  # The old and the new key.
TYPE_CHECK_LABEL = "the check of the new field types"
_SOURCES = SystemCollection.SCHEMA_SOURCE


def staged_files(rt: Runtime) -> Files:
    """Return the files that define the staged schema."""
    changes = list(_staged_changes(rt))
    replaced = {_key(old) for old, _ in changes if old}
    kept = {key: data for key, data in live_definitions(rt).items() if key not in replaced}
    staged = {_key(new): new.data for _, new in changes if new}
    return patched_files(_pushed_files(rt), kept | staged)


def _pushed_files(rt: Runtime) -> Files:
    source = rt.view.get(_SOURCES, STAGED_FILES_ID)
    files = None if source is None else source.data["files"]
    assert isinstance(files, dict), "a schema is staged"
    return {name: str(text) for name, text in files.items()}


def _staged_changes(rt: Runtime) -> Iterator[tuple[Document | None, Document | None]]:
    """Yield the active and the staged version of each definition that the staged schema changes."""
    if not rt.schema.is_staged:
        return
    for record in list(rt.view.scan(_SOURCES, lower=Bound(id=1 << STAGED_ID_BITS))):
        rt.charge(READ_STEPS)
        coll, doc_id = divmod(record.id, 1 << STAGED_ID_BITS)
        data = record.data.get("definition")
        staged = Document(coll, doc_id, record.ts, data) if isinstance(data, dict) else None
        yield rt.view.get(coll, doc_id), staged


def _key(definition: Document) -> DefinitionKey:
    return definition.coll, str(definition.data["name"])


def changes_of_active(rt: Runtime) -> list[Change]:
    """Return the staged changes of active definitions, under their active names.

    Unlike a comparison of files, this distinguishes a rename from a deletion and a creation.
    """
    pairs = _staged_changes(rt)
    return [Change(_key(old), old.data, new.data if new else None) for old, new in pairs if old]


def background_builds(rt: Runtime) -> list[str]:
    """Name the indexes that this transaction has added and could not build or search at once."""
    builds = []
    for coll in rt.redefined.values():
        if coll is not None and (active := rt.schema.collections.get(coll.id)) is not None:
            existing = {index.id for index in active.backing_indexes}
            builds += [
                f"{_index_label(index)} of {coll.name}"
                for index in coll.backing_indexes
                if index.status is not IndexStatus.COMPLETE and index.id not in existing
            ]
    builds += [
        f"{_index_label(index)} of {coll.name}"
        for coll, index in added_constraints(rt)
        if rt.view.catalog.is_searching(index.id)
    ]
    builds += [
        f"{TYPE_CHECK_LABEL} of {rt.schema.collections[coll].name}"
        for coll, (_, is_complete) in rt.schema_edit.type_checks.items()
        if not is_complete
    ]
    return list(dict.fromkeys(builds))


def staged_renames(rt: Runtime) -> list[Rename]:
    """Return the renames in a schema that was staged by version 0.6.0 or earlier."""
    pairs = ((_key(old), _key(new)) for old, new in _staged_changes(rt) if old and new)
    return [(old, new) for old, new in pairs if old != new]


def stage(rt: Runtime, files: Files) -> None:
    """Validate the files as a push does, and make them the staged schema."""
    before = _all_definitions(rt)
    rt.schema_edit.may_check_later = True
    with rt.view.catalog.staging():
        apply_files(rt, files)
        after = _all_definitions(rt)
    for number, (fits, is_complete) in rt.schema_edit.type_checks.items():
        rt.view.catalog.add_type_check(number, fits, is_complete=is_complete)
    _delete_staged_documents(rt)
    for (coll, doc_id), data in (before | after).items():
        new = after.get((coll, doc_id))
        if encode_value(new) != encode_value(before.get((coll, doc_id))):
            record: Fields = {"name": STAGED_NAME, "item": data["name"]}
            if new is not None:
                record["definition"] = new
            rt.view.catalog.put_definition(_SOURCES, coll << STAGED_ID_BITS | doc_id, record)
    fields: Fields = {"name": STAGED_NAME, "files": {**files}}
    rt.view.catalog.put_definition(_SOURCES, STAGED_FILES_ID, fields)


def _all_definitions(rt: Runtime) -> dict[tuple[int, int], Fields]:
    found = {
        (one.coll, one.id): one.data for coll in STAGED_COLLECTIONS for one in rt.view.scan(coll)
    }
    rt.charge(READ_STEPS * len(found))
    return found


def staging_status(rt: Runtime) -> tuple[str, str]:
    """Return "ready", "pending" or "failed", and a text that lists what blocks the commit."""
    lines = []
    statuses = set()
    for coll in rt.schema.collections.values():
        required = _required_indexes(coll)
        if failure := staged_failure(rt, coll):  # It lasts only until the documents are corrected.
            failed = partial(replace, status=IndexStatus.FAILED, failure=failure)
            required = tuple([failed(index) if index.fits else index for index in required])
        waiting = [index for index in required if index.status is not IndexStatus.COMPLETE]
        waiting += [
            index
            for index in coll.staged_constraints
            if index.status is IndexStatus.COMPLETE and rt.view.catalog.is_searching(index.id)
        ]
        if waiting:
            lines.append(f"* Collection {coll.name}:")
        for index in waiting:
            statuses.add(index.status)
            mark = "!" if index.status is IndexStatus.FAILED else "~"
            is_built = index.status is IndexStatus.COMPLETE
            state = "searching for duplicates" if is_built else index.status
            lines.append(f"  {mark} {_index_label(index)}: {state}")
            if index.failure:
                lines.append(f"    {index.failure}")
    text = "".join(f"{line}\n" for line in lines)
    if IndexStatus.FAILED in statuses:
        return "failed", text
    return "pending" if statuses else "ready", text


def _required_indexes(coll: CollectionDefinition) -> tuple[IndexDefinition, ...]:
    """Return the indexes that a commit waits for. A failed active index does not block it."""
    building = [index for index in coll.backing_indexes if index.status is IndexStatus.BUILDING]
    return (*building, *(() if coll.staged is None else coll.staged.backing_indexes))


def _index_label(index: IndexDefinition) -> str:
    if index.fits:
        return TYPE_CHECK_LABEL
    if index.is_aggregate:
        return f"aggregates of index {index.name}"
    if index.name:
        return f"index {index.name}"
    paths = ", ".join("." + ".".join(map(str, path.parts)) for path in index.terms)
    return f"unique constraint on [{paths}]"


def commit(rt: Runtime) -> None:
    """Make the staged schema active. Raises `invalid_schema` unless its status is "ready"."""
    if not rt.schema.is_staged:
        raise _invalid_schema("There is no staged schema to commit")
    status, _ = staging_status(rt)
    if status == "pending":
        raise _invalid_schema(
            "Cannot commit schema before it is in the `ready` state. Check schema status for "
            "details."
        )
    if status == "failed":
        raise _invalid_schema(
            "Cannot commit schema in the `failed` state. Check schema status for details."
        )
    files = _pushed_files(rt)
    _activate_definitions(rt)
    check_push(rt, parse_files(files), files)
    store_files(rt, files)
    abandon(rt)


def _activate_definitions(rt: Runtime) -> None:
    """Write the staged definitions, repeating the checks that depend on more than the schema."""
    changes = list(_staged_changes(rt))
    roles = {old[1]: new[1] for old, new in staged_renames(rt) if old[0] == SystemCollection.ROLE}
    # A migration can refer to a collection by its new name, so new names are written first.
    changes.sort(key=lambda pair: len({_key(one) if one else None for one in pair}) == 1)
    for old, new in changes:
        if old is not None and old.coll == SystemCollection.COLLECTION and rt.context.protected:
            _check_protection(old, new)
        if new is not None:
            before = None if old is None else old.data
            steps = _migration_steps(rt, old, new)
            system_collections.write(rt, Doc(new.coll, new.id), new.data, steps, before)
        elif old is not None:
            rt.view.catalog.delete_definition(old.coll, old.id)
            rt.redefined[old.coll, old.id] = None
    system_collections.rename_roles_of_keys(rt, roles)
    for old, new in changes:
        if old is not None and new is None and old.coll == SystemCollection.ROLE:
            system_collections.check_role_unused(rt, _key(old)[1])


def _migration_steps(rt: Runtime, old: Document | None, new: Document) -> Sequence[Step]:
    """Return the steps with which the staged indexes were built.

    A collection that was empty when it was staged has none, but may have documents by now.
    """
    if old is None or old.coll != SystemCollection.COLLECTION:
        return ()
    active = rt.schema.collections[old.id]
    check = active.staged and active.staged.type_check  # The status has shown that it holds.
    steps = system_collections.migration_steps(rt, new.data, old, check.fits if check else None)
    if active.staged is not None and len(active.staged.migrations) > len(active.migrations):
        return active.staged.migrations[-1].steps
    return steps


def _check_protection(old: Document, new: Document | None) -> None:
    subject = f"Collection `{_key(old)[1]}`"
    if new is None:
        raise constraint_error("delete", subject, [collection_deletion_failure()])
    if failures := list(destructive_changes(old.data, new.data)):
        raise constraint_error("update", subject, failures)


def abandon(rt: Runtime) -> None:
    """Discard the staged schema. Its indexes are removed in the background."""
    if not rt.schema.is_staged:
        raise _invalid_schema("There is no staged schema to abandon")
    rt.view.catalog.discard_staged()
    _delete_staged_documents(rt)
    rt.writes += 1


def _delete_staged_documents(rt: Runtime) -> None:
    for source in list(rt.view.scan(_SOURCES)):
        if source.data["name"] == STAGED_NAME:
            rt.view.catalog.delete_definition(_SOURCES, source.id)


def _invalid_schema(message: str) -> QueryError:
    return QueryError("invalid_schema", message)
