"""Application of schema files to a database: writing the definitions and storing the files.

Definitions are written in an order that creates names and roles before they are referenced.

Note: a definition whose meaning is unchanged is not written again. Its collection may have
documents, and any change to its stored fields would require migrations.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial

from faunadb.errors import QueryError
from faunadb.fql.catalog import system_collections
from faunadb.fql.catalog.error_locations import check_files, run_deferred_checks
from faunadb.fql.fsl.files import (
    Change,
    Files,
    InvalidSchemaFiles,
    ParsedSchema,
    diff_definitions,
    live_definitions,
    parse_files,
    source_document_ids,
    stored_files,
)
from faunadb.fql.fsl.nodes import Collection
from faunadb.fql.migrations.errors import MigrationError
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS
from faunadb.fql.runtime.errors import constraint_error
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.schema_warnings.report import log_schema_warnings
from faunadb.fql.syntax.error_summary import SourceText, full_message
from faunadb.fql.typecheck.schema_changes import check_file_types
from faunadb.model.schema import SystemCollection
from faunadb.model.values import Fields


def apply_files(rt: Runtime, files: Files, *, locate_errors: bool = False) -> None:
    """Make the definitions match `files`. Call `store_files` to store the files themselves.

    Fauna reports a rejected definition without a location. `locate_errors` adds the file and line.
    """
    desired = parse_files(files)
    write_definitions(rt, desired, files, locate_errors=locate_errors)
    check_push(rt, desired, files)


def check_push(rt: Runtime, parsed: ParsedSchema, files: Files) -> None:
    """Raise `InvalidSchemaFiles` if the written definitions have errors, and log the warnings."""
    check_files(rt, parsed, files)
    check_file_types(rt, parsed, files)
    log_schema_warnings(rt, is_push=True)


def write_definitions(
    rt: Runtime, desired: ParsedSchema, files: Files, *, locate_errors: bool
) -> list[Change]:
    """Write and return the changes, without checking the references between definitions."""
    changes = list(diff_definitions(live_definitions(rt), desired.definitions))
    if rt.caller.role != "admin":  # Its files omit the definitions that it cannot read.
        changes = [
            change
            for change in changes
            if change.after is not None or change.key[0] not in ADMIN_ONLY_COLLECTIONS
        ]
    _apply(
        rt, changes, desired, files, partial(_located, desired) if locate_errors else nullcontext
    )
    return changes


@contextmanager
def _located(desired: ParsedSchema, change: Change) -> Iterator[None]:
    """Add the location of a definition to an error that writing it raises."""
    try:
        yield
    except InvalidSchemaFiles, MigrationError:
        raise
    except QueryError as error:
        location = desired.locations[change.key]
        raise InvalidSchemaFiles(f"error: {full_message(error)}\nat {location}") from None


_WRITE_ORDER = (
    SystemCollection.COLLECTION,
    SystemCollection.ROLE,
    SystemCollection.FUNCTION,
    SystemCollection.ACCESS_PROVIDER,
)


def _apply(
    rt: Runtime,
    changes: list[Change],
    desired: ParsedSchema,
    files: Files,
    writing: Callable[[Change], AbstractContextManager[object]],
) -> None:
    """Delete the removed definitions, write the others, and delete the removed roles last.

    A role can be deleted only when nothing refers to it. New collections are first created with
    only their names, because field types may refer to them in any order. `writing` wraps each
    write.
    """
    for change in changes:
        if change.after is None and change.key[0] != SystemCollection.ROLE:
            system_collections.delete(rt, Doc(change.key[0], 0, name=change.key[1]))
    for change in changes:
        if change.before is None and change.key[0] == SystemCollection.COLLECTION:
            with writing(change):
                system_collections.create(rt, change.key[0], _name_fields(change))
    try:
        for change in _in_write_order(changes):
            with writing(change):
                _write(rt, change)
                # A role that was written in FQL v4 is not in the files.
                if not rt.schema_edit.is_importing:
                    run_deferred_checks(rt)
    except MigrationError as error:
        key = (SystemCollection.COLLECTION, error.name)
        item, location = desired.items[key], desired.locations[key]
        assert isinstance(item, Collection)
        raise InvalidSchemaFiles(
            error.render(item, SourceText(files[location.file], location.file))
        ) from None
    for change in changes:
        if change.after is None and change.key[0] == SystemCollection.ROLE:
            system_collections.delete(rt, Doc(change.key[0], 0, name=change.key[1]))


def _name_fields(change: Change) -> Fields:
    assert change.after is not None
    return {name: change.after[name] for name in ("name", "alias") if name in change.after}


def _in_write_order(changes: list[Change]) -> Iterator[Change]:
    for coll in _WRITE_ORDER:
        for change in changes:
            if change.key[0] == coll and change.after is not None:
                yield change


def _write(rt: Runtime, change: Change) -> None:
    coll, name = change.key
    assert change.after is not None
    if change.before is None and coll != SystemCollection.COLLECTION:
        system_collections.create(rt, coll, change.after)
        return
    doc = Doc(coll, 0, name=name)
    try:
        system_collections.update(rt, doc, change.after, replace=True, keep=("data", "audiences"))
    except QueryError as error:
        # A new collection was created with only its name, so report this as a failed creation.
        if change.before is None and error.constraint_failures:
            raise constraint_error("create", "Collection", error.constraint_failures) from None
        raise


def store_files(rt: Runtime, files: Files) -> None:
    """Store the files verbatim and delete the stored files that are not among them."""
    if stored_files(rt) == files:
        return
    document_ids = source_document_ids(rt)
    for name, doc_id in document_ids.items():
        if name not in files:
            rt.view.catalog.delete_definition(SystemCollection.SCHEMA_SOURCE, doc_id)
    for name, content in files.items():
        doc_id = document_ids.get(name) or rt.view.catalog.next_definition_id(
            SystemCollection.SCHEMA_SOURCE
        )
        fields: Fields = {"name": name, "content": content}
        rt.view.catalog.put_definition(SystemCollection.SCHEMA_SOURCE, doc_id, fields)
    rt.writes += 1
