"""How does a database come to have the schema of its files? Definitions first, then the files.

Definitions are written in an order in which names and roles are there when they are needed.

Trap: a definition that means what it meant is not written: it may have documents, and a change
of its fields would need migrations.
"""

from faunadb.errors import QueryError
from faunadb.fql.catalog import system_collections
from faunadb.fql.catalog.error_locations import check_files
from faunadb.fql.fsl.files import (
    STAGED,
    BadFiles,
    Change,
    Files,
    Parsed,
    changes_of,
    live_definitions,
    parse_files,
    source_numbers,
    stored_files,
)
from faunadb.fql.fsl.nodes import Collection
from faunadb.fql.migrations.errors import Incompatible
from faunadb.fql.runtime.documents import lookup
from faunadb.fql.runtime.errors import constraint
from faunadb.fql.runtime.state import Doc, Runtime
from faunadb.fql.syntax.error_summary import Source
from faunadb.model.schema import SystemCollection
from faunadb.model.values import Fields


def apply_files(rt: Runtime, files: Files) -> None:
    """Make the schema what the files say; they themselves are kept by `keep_files`."""
    wanted = parse_files(files)
    _apply(rt, list(changes_of(live_definitions(rt), wanted.definitions)), wanted, files)
    check_files(rt, wanted, files)


_ORDER = (
    SystemCollection.COLLECTION,
    SystemCollection.ROLE,
    SystemCollection.FUNCTION,
    SystemCollection.ACCESS_PROVIDER,
)


def _apply(rt: Runtime, changes: list[Change], wanted: Parsed, files: Files) -> None:
    """Delete what stands in the way, write, and delete roles when nobody names them any more.

    New collections get their names before all else: types may name them in any order.
    """
    for change in changes:
        if change.after is None and change.key[0] != SystemCollection.ROLE:
            system_collections.delete(rt, Doc(change.key[0], 0, name=change.key[1]))
    for change in changes:
        if change.before is None and change.key[0] == SystemCollection.COLLECTION:
            system_collections.create(rt, change.key[0], _names_of(change))
    try:
        _write_all(rt, changes)
    except Incompatible as error:
        key = (SystemCollection.COLLECTION, error.name)
        item, place = wanted.items[key], wanted.places[key]
        assert isinstance(item, Collection)
        raise BadFiles(error.drawn(item, Source(files[place.file], place.file))) from None
    for change in changes:
        if change.after is None and change.key[0] == SystemCollection.ROLE:
            system_collections.delete(rt, Doc(change.key[0], 0, name=change.key[1]))


def _names_of(change: Change) -> Fields:
    assert change.after is not None
    return {name: change.after[name] for name in ("name", "alias") if name in change.after}


def _write_all(rt: Runtime, changes: list[Change]) -> None:
    for coll in _ORDER:
        for change in changes:
            if change.key[0] == coll and change.after is not None:
                _write(rt, change)


def _write(rt: Runtime, change: Change) -> None:
    coll, name = change.key
    assert change.after is not None
    if change.before is None and coll != SystemCollection.COLLECTION:
        system_collections.create(rt, coll, change.after)
        return
    doc = Doc(coll, 0, name=name)
    old = lookup(rt, doc)
    assert old is not None, "it was just read"
    data = {"data": old.data["data"]} if old.data.get("data") is not None else {}
    try:
        system_collections.update(rt, doc, {**change.after, **data}, whole=True)
    except QueryError as error:
        if change.before is None and error.constraint_failures:  # it has only its name so far
            raise constraint("create", "Collection", error.constraint_failures) from None
        raise


def keep_files(rt: Runtime, files: Files) -> None:
    """Keep the files as they came."""
    if stored_files(rt) == files:
        return
    numbers = source_numbers(rt)
    for name, number in numbers.items():
        if name not in files and name != STAGED:
            rt.view.delete_definition(SystemCollection.SCHEMA_SOURCE, number)
    for name, content in files.items():
        number = numbers.get(name) or rt.view.next_definition_id(SystemCollection.SCHEMA_SOURCE)
        fields: Fields = {"name": name, "content": content}
        rt.view.put_definition(SystemCollection.SCHEMA_SOURCE, number, fields)
    rt.writes += 1
