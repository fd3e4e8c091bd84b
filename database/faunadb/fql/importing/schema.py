"""The import of a schema, which only ever adds definitions to a database.

A schema that was pulled from an old database may hold what a push refuses today. An import accepts
the following and reports it:

- Collections, roles and access providers whose names are not identifiers.
- `migrations` blocks that are no longer valid. They are stored as already applied, because the
  exported documents have their final shape.
- References to functions and roles that were written in FQL v4, and are therefore not in the files.
- Type errors. The database may be type checked, but the code was in use as it is.
"""

from collections.abc import Iterable, Mapping

from faunadb.errors import QueryError
from faunadb.fql.catalog import system_collections
from faunadb.fql.catalog.error_locations import render_errors
from faunadb.fql.catalog.validate_schema import find_schema_errors
from faunadb.fql.fsl.files import (
    KINDS,
    MAIN,
    Change,
    DefinitionKey,
    Files,
    InvalidSchemaFiles,
    check_file_names,
    current_files,
    diff_definitions,
    live_definitions,
    parse_files,
)
from faunadb.fql.fsl.printer import print_definition
from faunadb.fql.importing.access import granting_access, is_first_import, is_own_export
from faunadb.fql.importing.messages import (
    CollectionShape,
    NoteKind,
    Notes,
    SchemaImport,
    SchemaResult,
    Writer,
)
from faunadb.fql.importing.migrated import require_same_shape
from faunadb.fql.migrations.errors import MigrationError
from faunadb.fql.migrations.planner import plan_migration
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS, BUILT_IN_ROLES
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME, find_definition
from faunadb.fql.runtime.names import is_identifier, is_legacy_name
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.schema_api.apply import store_files, write_definitions
from faunadb.fql.typecheck.schema_changes import new_type_errors
from faunadb.model.schema import CollectionDefinition, SystemCollection


def collection_shapes(definitions: Iterable[CollectionDefinition]) -> dict[str, CollectionShape]:
    """Return the shapes of collections by name and by alias."""
    return {
        name: CollectionShape(
            coll.id,
            {field.name: field.signature for field in coll.fields},
            is_open=coll.wildcard is not None or not coll.fields,
            computed=frozenset(field.name for field in coll.computed_fields),
        )
        for coll in definitions
        for name in (coll.alias, coll.name)
        if name
    }


def import_schema(rt: Runtime, request: SchemaImport) -> SchemaResult:
    """Create the missing definitions. Raises `QueryError` if they are invalid."""
    check_file_names(request.files)
    rt.charge(sum(map(len, request.files.values())) // 4)
    notes = Notes()
    live = live_definitions(rt)
    before = current_files(rt)
    files = _with_new_items(before, request.files)
    wanted = parse_files(request.files).definitions
    kept = [each for each in diff_definitions(live, wanted) if each.before and each.after]
    for change in kept:
        notes.add(NoteKind.DEFINITION_KEPT, _describe(change.key))
    files = _with_collections(files, request.collections, notes)
    created = []
    if files != before:
        if rt.schema.is_staged:  # The staged definitions assume that the active ones stay the same.
            raise InvalidSchemaFiles(
                "Cannot import schema items while a schema is staged. Commit or abandon the staged "
                "schema, and run the import again."
            )
        check_file_names(files, files)  # An export can have a hidden file.
        if not request.allow_access and (granting := [*granting_access(rt, live, wanted)]):
            raise QueryError(
                "invalid_request",
                "The import would give access to existing data, identities or keys, which may have "
                f"been revoked on purpose, by creating: {', '.join(map(_describe, granting))}. "
                "Nothing was imported into this database. To create them, pass --allow-access. "
                "Otherwise remove them from a copy of the .fsl files, or pass --no-schema.",
            )
        created = _apply(rt, files, notes)
        _record_writers(rt, created, request.function_writers)
    for key in sorted(wanted.keys() & live.keys()):
        if key[0] == SystemCollection.COLLECTION and key[1] in request.exported:
            require_same_shape(rt, wanted[key], live[key], request.exported_us)
    collections = dict(rt.schema.collections)
    collections |= {each.id: each for each in rt.redefined.values() if each is not None}
    shapes = collection_shapes(collections.values())
    ids = (shapes[name].id for name in request.collections)
    return SchemaResult(
        len(created),
        shapes,
        notes.all(),
        can_convert=True,
        access_rules=access_rules(change.key for change in created),
        is_first=bool(request.run) and is_first_import(rt, request, ids),
        is_own_export=is_own_export(rt.view, request),
    )


def access_rules(keys: Iterable[DefinitionKey]) -> list[str]:
    """Return the kind and the name of each role and access provider among `keys`."""
    return [_describe(key) for key in keys if key[0] in ADMIN_ONLY_COLLECTIONS]


def _describe(key: DefinitionKey) -> str:
    return f"{KINDS[SystemCollection(key[0])]} {key[1]}"


def _with_new_items(current: Files, imported: Files) -> Files:
    """Return `current` plus the text of the imported items that it does not define."""
    existing = parse_files(current).definitions
    parsed = parse_files(imported)
    remaining = dict(imported)
    known = [location for key, location in parsed.locations.items() if key in existing]
    for location in sorted(known, key=lambda location: location.span, reverse=True):
        text = remaining[location.file]
        (start, end) = location.span
        remaining[location.file] = text[:start] + text[end:]
    with_items = {
        location.file for key, location in parsed.locations.items() if key not in existing
    }
    files = dict(current)
    for name, text in remaining.items():
        if name in with_items or (name not in files and text.strip() and text == imported[name]):
            files[name] = _appended(files.get(name), text)
    return files


def _appended(file: str | None, text: str) -> str:
    return text if file is None else f"{file.rstrip()}\n\n{text.strip()}\n"


def _with_collections(files: Files, names: Iterable[str], notes: Notes) -> Files:
    """Return `files` plus an empty definition for each collection that they do not define."""
    defined = {
        fields.get(key)
        for (coll, _), fields in parse_files(files).definitions.items()
        for key in ("name", "alias")
        if coll == SystemCollection.COLLECTION
    }
    files = dict(files)
    for name in sorted(set(names) - defined):
        if not is_legacy_name(name) or name in SYSTEM_BY_NAME:
            raise InvalidSchemaFiles(f"{name[:80]!r} cannot be the name of a collection.")
        text = print_definition(SystemCollection.COLLECTION, {"name": name})
        files[MAIN] = _appended(files.get(MAIN), f"{text}\n")
        notes.add(NoteKind.COLLECTION_CREATED, name)
    return files


def _apply(rt: Runtime, files: Files, notes: Notes) -> list[Change]:
    parsed = parse_files(files)
    context = rt.context
    rt.context = context.child(typechecked=False)
    rt.schema_edit.is_importing = True
    changes = write_definitions(rt, parsed, files, locate_errors=True)
    errors = find_schema_errors(rt)
    # Without type checking, the errors of roles and access providers are names that do not exist.
    if fatal := [error for error in errors if error.definition[0] not in ADMIN_ONLY_COLLECTIONS]:
        raise InvalidSchemaFiles(render_errors(fatal, parsed, files))
    rt.context = context
    for error in find_schema_errors(rt) if context.typechecked else errors:
        kind = KINDS[SystemCollection(error.definition[0])]
        name = error.definition[1]
        notes.add(NoteKind.SCHEMA_PROBLEM, f"{kind} {name}: {error.text}")
    for found, _ in new_type_errors(rt):
        kind = KINDS[SystemCollection(found.coll)]
        text = found.diagnostic.message
        notes.add(NoteKind.SCHEMA_PROBLEM, f"{kind} {found.name}: {text}")
    for change in changes:
        _note_leniency(rt, change, notes)
    store_files(rt, files)
    return changes


def _record_writers(rt: Runtime, created: Iterable[Change], writers: Mapping[str, Writer]) -> None:
    """Replace the importing admin as the writer of the new functions that are in `writers`."""
    for coll, name in (change.key for change in created):
        if coll == SystemCollection.FUNCTION and name in writers:
            found = find_definition(rt, coll, name)
            assert found is not None, "the function was written in this transaction"
            fields = {**found.data, "written_by": writers[name]}
            system_collections.write(rt, Doc(coll, found.id, name=name), fields)


def _note_leniency(rt: Runtime, change: Change, notes: Notes) -> None:
    fields = change.after or {}
    if not is_identifier(change.key[1]):
        notes.add(NoteKind.LEGACY_NAME, _describe(change.key))
    role = fields.get("role")
    if role and role not in BUILT_IN_ROLES and not find_definition(rt, SystemCollection.ROLE, role):
        notes.add(NoteKind.SCHEMA_PROBLEM, f"{_describe(change.key)}: Role `{role}` does not exist")
    if fields.get("migrations"):
        try:
            plan_migration(rt, fields, None, has_documents=False)
        except MigrationError:
            notes.add(NoteKind.STALE_MIGRATIONS, _describe(change.key))
