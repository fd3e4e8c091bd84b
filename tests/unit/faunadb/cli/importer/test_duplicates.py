"""Imports that put several documents under one value of a unique constraint."""

import json
from unittest.mock import patch

import httpx
import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.indexes.reuse import ReusableIndexes
from support.importing import tagged, write_export

SAME = [tagged("A", 1, n="x"), tagged("A", 2, n="x")]


def ids(importer, folder, *arguments):
    result = json.loads(importer.run(folder, "-o", "json", *arguments, status=3).stdout)
    return [each["ids"] for each in result["duplicates"]]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("records_max", [1, 1000])
@pytest.mark.parametrize(
    ("members", "first", "second"),
    [
        ("unique [.n]", {"n": "x"}, {"n": "x"}),
        ("unique [.n]", {"n": {"@int": "1"}}, {"n": {"@double": "1.0"}}),
        ("unique [.a.b, .c]", {"a": {"b": "x"}}, {"a": {"b": "x"}}),
        ("unique [mva(.n)]", {"n": ["x", "y"]}, {"n": ["y", "z"]}),
        ("compute low = d => d.n.toLowerCase()\n unique [.low]", {"n": "X"}, {"n": "x"}),
    ],
)
def test_duplicates_in_an_export_are_named(
    importer, folder, monkeypatch, *, records_max, members, first, second
):
    monkeypatch.setattr("faunadb.cli.importer.run.RECORDS_MAX", records_max)
    records = [tagged("A", 1, **first), tagged("A", 2, **second)]
    write_export(folder, {"A": records}, f"collection A {{\n {members}\n}}")

    assert [["1", "2"]] == ids(importer, folder)


@pytest.mark.parametrize("import_id", ["", "new"])
def test_repeated_import_fails_for_as_long_as_the_duplicate_exists(importer, folder, import_id):
    importer.run(write_export(folder, {"A": SAME}, "collection A { unique [.n] }"), status=3)

    assert [["1", "2"]] == ids(importer, folder, "--import-id", import_id)
    importer.store.data("A('2')!.update({ n: 'y' }).id")
    importer.run(folder)


def test_duplicate_is_named_although_the_response_was_lost(importer, folder):
    importer.after_batch = lambda number: httpx.Response(503) if number == 1 else None
    write_export(folder, {"A": SAME}, "collection A { unique [.n] }")

    assert "`unique [.n]`: 1 and 2." in importer.run(folder, status=3).stdout


@pytest.mark.parametrize("staged", [False, True])
def test_import_waits_for_a_constraint_that_is_being_built(importer, folder, staged):
    store = importer.store
    store.data("Collection.create({ name: 'A' }).name")
    store.data("Set.sequence(3, 400).forEach(n => A.create({ id: n, n: n }))")
    store.data("A.create({ id: 1000, n: 'x' }).id")
    files = {"main.fsl": "collection A { unique [.n] }"}
    with patch.object(ReusableIndexes, "check_unique_constraints"):  # as in a database of 0.5.0
        assert 200 == store.schema(SchemaRequest("update", files=files, staged=staged))["status"]

    def build(_):
        while store.build_step():
            pass

    importer.after_batch = build

    assert [["2", "1000"]] == ids(importer, write_export(folder, {"A": SAME[1:]}))
    assert 2 == importer.batches_count


def test_summary_shows_some_duplicates_and_json_shows_all(importer, folder):
    records = [tagged("A", doc_id, n=str(doc_id // 2)) for doc_id in range(2, 62)]
    write_export(folder, {"A": records}, "collection A { unique [.n] }")

    assert ", and more." in importer.run(folder, status=3).stdout
    assert 30 == len(ids(importer, folder))
