"""Plain files that are imported into a collection that already has rows."""

import json

import pytest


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
