"""Plain files that are imported into a collection that already has rows."""

import gzip
import json

import pytest
from msgspec.structs import replace

from faunadb.cli.importer.run import _Loader


def load(importer, name, text, *options, status=0):
    (importer.folder / name).write_text(text)
    return importer.run(importer.folder / name, "--collection=A", *options, status=status)


def values(importer):
    return importer.store.data("A.all().map(.n).toArray().order()")


@pytest.mark.parametrize(("text", "ttl_days"), [("n\n1\n2\n", None), ("id,n\n1,1\n2,2\n", 1)])
def test_rows_that_cannot_be_checked_are_not_reported_as_verified(importer, text, ttl_days):
    importer.store.data("Collection.create({ name: 'A', ttl_days: days })", days=ttl_days)
    importer.store.data("A.create({ n: 8 }); A.create({ n: 9 })")
    assert "verified" in load(importer, "a.csv", text).stdout
    importer.store.data("A.where(.n < 3).forEach(.delete())")

    output = load(importer, "a.csv", text).stdout

    assert "verified" not in output
    assert "Imported 2" not in output
    assert "An earlier run imported 2 documents. This run wrote none" in output
    assert "--import-id" in output
    result = json.loads(load(importer, "a.csv", text, "--output=json").stdout)
    assert 2 == result["collections"]["A"]["unchecked"]


def test_repeated_rows_with_ids_are_verified(importer):
    load(importer, "a.csv", "id,n\n1,1\n")

    assert "verified" in load(importer, "a.csv", "id,n\n1,1\n").stdout


@pytest.mark.sampled(2)
@pytest.mark.parametrize("is_reversed", [False, True])
@pytest.mark.parametrize(
    ("name", "without_ids", "with_ids"),
    [
        ("a.csv", "n\n1\n2\n", "id,n\n1,1\n2,2\n"),
        ("a.csv", "id,n\n1,1\n,2\n", "id,n\n1,1\n2,2\n"),
        ("a.jsonl", '{"n":1}\n{"n":2}', '{"id":1,"n":1}\n{"id":2,"n":2}'),
        ("a.jsonl", '{"n":1}\n{"n":2}', '{"_id":1,"n":1}\n{"_id":2,"n":2}'),
    ],
)
def test_file_that_gains_or_loses_ids_is_refused(
    importer, name, without_ids, with_ids, is_reversed
):
    first, second = (with_ids, without_ids) if is_reversed else (without_ids, with_ids)
    load(importer, name, first)

    assert f"{name} has changed" in load(importer, name, second, status=1).stderr

    load(importer, name, first)
    assert [1, 2] == values(importer)


def test_generated_id_in_a_later_batch_protects_the_file(importer, monkeypatch):
    monkeypatch.setattr("faunadb.cli.importer.run.RECORDS_MAX", 1)
    load(importer, "a.csv", "id,n\n1,1\n,2\n", "--concurrency=1")

    load(importer, "a.csv", "id,n\n1,1\n2,2\n", status=1)

    assert [1, 2] == values(importer)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("cell", ["89073", "true", "2024-01-31", "1.500", "4.00638E+12"])
def test_column_stays_text_if_the_stored_values_are_strings(importer, cell):
    load(importer, "a.csv", "n;m\n01234;1\n")

    output = load(importer, "b.csv", f"n;m\n{cell};2\n").stdout

    assert ["01234", cell] == values(importer)
    assert "look like" not in output
    assert 3 == importer.store.data("A.all().fold(0, (sum, a) => sum + a.m)")


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("stored", "cell", "type_name"),
    [
        ("1", "01234", "Number"),
        ("true", "1", "Boolean"),
        ("true", "yes", "Boolean"),
        ("Time('2024-01-31T09:00:00Z')", "2024-02-01", "Time"),
        ("Date('2024-01-31')", "2024-02-01T00:00:00Z", "Date"),
        ("A('7')", "8", "Ref<A>"),
    ],
)
def test_other_type_than_the_stored_one_stops_the_import(importer, stored, cell, type_name):
    importer.store.data("Collection.create({ name: 'A' })")
    importer.store.data(f"A.create({{ n: {stored} }}).id")

    for options in (["--dry-run"], []):
        error = load(importer, "b.csv", f"n\n{cell}\n", *options, status=1).stderr
        assert f'"{cell}" in line 2' in error
        assert f"--type 'A.n={type_name}'" in error
    assert 1 == importer.store.data("A.all().count()")

    load(importer, "b.csv", f"n\n{cell}\n", f"--type=A.n={type_name}")
    assert 2 == importer.store.data(f"A.where(.n isa {type_name.replace('Ref<A>', 'A')}).count()")


def test_column_of_missing_values_takes_the_stored_type(importer):
    load(importer, "a.csv", "n,m\n1,1\n")

    load(importer, "b.csv", "n,m\nNA,2\n")

    assert [1] == importer.store.data("A.where(.n != null).map(.n).toArray()")


def test_guess_is_accepted_if_some_stored_values_have_its_type(importer):
    importer.store.data("Collection.create({ name: 'A' })")
    importer.store.data("A.create({ n: 'x' }); A.create({ n: 1 })")

    load(importer, "b.csv", "n\n2\n")

    assert [1, 2, "x"] == values(importer)


def test_reference_into_a_deleted_collection_has_no_type(importer):
    importer.store.data("Collection.create({ name: 'A' }); Collection.create({ name: 'B' })")
    importer.store.data("A.create({ n: B('1') }).id")
    importer.store.data("B.definition.delete()")

    load(importer, "b.csv", "n\n2\n")


def test_files_of_one_import_agree_on_a_type(importer, folder):
    (folder / "a.csv").write_text("n\n89073\n")
    (folder / "b.csv").write_text("n\n01234\n")

    assert "--type 'A.n=String'" in importer.run(folder, "--collection=A", status=1).stderr

    importer.run(folder, "--collection=A", "--type=n=String")
    assert ["01234", "89073"] == values(importer)


@pytest.mark.parametrize("names", [("a.csv", "a.csv.gz"), ("a.csv.gz", "a.csv")])
def test_compressed_copy_does_not_duplicate_rows(importer, names):
    (importer.folder / "a.csv").write_bytes(b"n\n1\n")
    (importer.folder / "a.csv.gz").write_bytes(gzip.compress(b"n\n1\n"))
    first, second = (importer.folder / name for name in names)
    importer.run(first, "--collection=A")

    assert "has changed" in importer.run(second, "--collection=A", status=1).stderr

    importer.run(first, "--collection=A")
    assert [1] == values(importer)


def test_compressed_file_that_0_5_0_has_loaded_is_recognized(importer, monkeypatch):
    file = importer.folder / "a.csv.gz"
    file.write_bytes(gzip.compress(b"n\n1\n"))
    header = _Loader._header

    def old_header(*arguments):
        new = header(*arguments)
        return replace(new, file=f"{new.file}.gz", digest=new.digest.removesuffix(".gz"))

    with monkeypatch.context() as patch:
        patch.setattr(_Loader, "_header", old_header)
        importer.run(file, "--collection=A")
    importer.run(file, "--collection=A")
    file.write_bytes(gzip.compress(b"n\n1\n2\n"))

    assert "has changed" in importer.run(file, "--collection=A", status=1).stderr
    assert [1] == values(importer)
