"""Exports that were taken before or after a migration of the target collection."""

from pathlib import Path

import pytest

from support.exporting import export
from support.fql.engine_store import EngineStore
from support.fql.pushes import push
from support.importing import ImportHarness, tagged, write_export

CREATE = "Post.create({ id: '1', a: true, b: false })"
BOTH = "a: Boolean?; b: Boolean?"
# The fields before a migration, those after it, and its statements
MIGRATIONS = {
    "move": (BOTH, "c: Boolean?; b: Boolean?", "move .a -> .c"),
    "move with a wildcard": (
        f"{BOTH}; *: Any",
        "c: Boolean?; b: Boolean?; *: Any",
        "move .a -> .c",
    ),
    "drop": (BOTH, "b: Boolean?", "drop .a"),
    "split": (
        "a: Boolean | Int?; b: Boolean?",
        "a: Int?; b: Boolean?; c: Boolean?",
        "split .a -> .a, .c",
    ),
    "backfill": (BOTH, f"{BOTH}; c: Int", "add .c; backfill .c = 1"),
    "move_wildcard": (
        "b: Boolean?; *: Any",
        "b: Boolean?; c: { *: Any }?",
        "add .c; move_conflicts .c; move_wildcard .c",
    ),
    "optional backfill": (BOTH, f"{BOTH}; c: Int?", "add .c; backfill .c = 1"),
    "swap": (BOTH, BOTH, "move .a -> .t; move .b -> .a; move .t -> .b"),
}
OTHER_FIELDS = [*MIGRATIONS][:6]


def schema(fields: str, statements: str = "") -> str:
    block = statements and f"migrations {{ {statements} }}"
    return f"collection Post {{ {fields}; {block} }}"


def posts(store: EngineStore) -> object:
    return store.data("Post.all().map(.data).toArray()")


def export_and_migrate(store: EngineStore, folder: Path, kind: str) -> object:
    """Export a document, migrate it and delete it. Return the documents before the deletion."""
    before, *after = MIGRATIONS[kind]
    push(store, schema(before))
    store.data(CREATE)
    export(store, folder)
    push(store, schema(*after))
    migrated = posts(store)
    store.data("Post('1')!.delete()")
    return migrated


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", MIGRATIONS)
def test_older_export_is_refused_until_it_is_migrated(importer, folder, tmp_path, kind):
    migrated = export_and_migrate(importer.store, folder, kind)

    for options in (["--dry-run"], []):
        assert "new database" in importer.run(folder, *options, status=1).stderr
    assert [] == posts(importer.store)

    scratch = ImportHarness(tmp_path)
    scratch.run(folder)
    push(scratch.store, schema(*MIGRATIONS[kind][1:]))
    export(scratch.store, tmp_path / "migrated")
    importer.run(tmp_path / "migrated")
    assert migrated == posts(importer.store)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("kind", MIGRATIONS)
def test_older_export_is_refused_after_the_block_was_removed(importer, folder, kind):
    export_and_migrate(importer.store, folder, kind)
    push(importer.store, schema(MIGRATIONS[kind][1]))

    assert "new database" in importer.run(folder, status=1).stderr


@pytest.mark.sampled(2)
@pytest.mark.parametrize("kind", OTHER_FIELDS)
def test_older_record_is_rejected_without_the_exported_schema(importer, folder, kind):
    export_and_migrate(importer.store, folder, kind)

    importer.run(folder, "--no-schema", status=3)

    assert "migration" in importer.rejects()[0]["reason"]
    assert [] == posts(importer.store)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", MIGRATIONS)
def test_newer_export_is_refused_until_its_schema_is_pushed(importer, folder, kind):
    before, *after = MIGRATIONS[kind]
    source = EngineStore()
    push(source, schema(before))
    source.data(CREATE)
    push(source, schema(*after))
    export(source, folder)
    push(importer.store, schema(before))
    importer.store.data("Post.create({ id: '2' })")

    assert "push its schema" in importer.run(folder, status=1).stderr

    push(importer.store, schema(*after))
    importer.run(folder)
    assert source.data("Post('1')!.data") == importer.store.data("Post('1')!.data")


@pytest.mark.parametrize(
    "after",
    [
        schema(f"{BOTH}; c: Int?", "add .c"),
        schema("a: Boolean | Int?; b: Boolean?"),
        schema(f"{BOTH}; *: Any", "add_wildcard"),
        schema(f"{BOTH}; index byA {{ terms [.a] }}"),
    ],
)
def test_change_that_converts_no_document_is_accepted(importer, folder, after):
    push(importer.store, schema(BOTH))
    importer.store.data(CREATE)
    export(importer.store, folder)
    push(importer.store, after)
    importer.store.data("Post('1')!.delete()")

    importer.run(folder)

    assert [{"a": True, "b": False}] == posts(importer.store)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("kind", MIGRATIONS)
def test_export_after_a_migration_is_accepted_after_the_block_was_removed(importer, folder, kind):
    before, *after = MIGRATIONS[kind]
    push(importer.store, schema(before))
    importer.store.data(CREATE)
    push(importer.store, schema(*after))
    migrated = posts(importer.store)
    export(importer.store, folder)
    push(importer.store, schema(after[0]))
    importer.store.data("Post('1')!.delete()")

    importer.run(folder, *["--no-schema"] * (kind == "swap"))

    assert migrated == posts(importer.store)


OPEN = "b: Boolean?; *: Any"


def test_field_that_was_written_after_its_drop_is_accepted(importer, folder):
    source = EngineStore()
    push(source, schema(f"{BOTH}; *: Any"))
    push(source, schema(OPEN, "drop .a"))
    source.data(CREATE)
    export(source, folder)
    importer.store.now_us = source.now_us
    push(importer.store, schema(f"{BOTH}; *: Any"))
    importer.store.data("Post.create({ id: '2' })")
    push(importer.store, schema(OPEN, "drop .a"))

    importer.run(folder)

    assert {"a": True, "b": False} == importer.store.data("Post('1')!.data")


def test_schema_option_does_not_vouch_for_a_dropped_field(importer, folder, tmp_path):
    export_and_migrate(importer.store, folder, "drop")
    current = write_export(tmp_path / "current", {}, schema(*MIGRATIONS["drop"][1:]))

    importer.run(folder, "--schema", str(current / "schema"), status=3)

    assert [] == posts(importer.store)


def test_older_record_without_a_time_is_rejected(importer, folder, tmp_path):
    export_and_migrate(importer.store, folder, "move with a wildcard")
    record = tagged("Post", 1, a=True, ts=None)

    importer.run(write_export(tmp_path / "script", {"Post": [record]}), status=3)

    assert [] == posts(importer.store)


def test_export_with_a_generated_default_imports_and_is_compared(importer, folder):
    keyed = "collection A { n: Int; key: String = UUID.random(); migrations { add .key } }"
    document = tagged("A", 1, n={"@int": "1"}, key="k")
    write_export(folder, {"A": [document]}, keyed)
    importer.run(folder)

    write_export(folder, {}, "collection A { n: Int }")

    assert "other fields or migrations" in importer.run(folder, status=1).stderr
