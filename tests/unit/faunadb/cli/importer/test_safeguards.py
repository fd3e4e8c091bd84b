"""Sources that could duplicate or lose rows, misplace a password, or exhaust a member's memory."""

import json
import os
import tracemalloc
from types import SimpleNamespace

import pytest

from faunadb.cli.importer.dry_run import check_batch
from faunadb.cli.importer.errors import ImportFailed
from faunadb.cli.importer.sources import files
from faunadb.fql.importing.messages import BatchImport, CollectionShape
from support.importing import BCRYPT_HASH, PASSWORD, ref, tagged, write_export


def credential(owner, coll="Member"):
    return tagged("Credential", 100 + owner, document=ref(coll, owner), hashed_password=BCRYPT_HASH)


def accepts_password(importer, doc_id, coll="Member"):
    query = f"Credential.byDocument({coll}('{doc_id}'))?.verify(p) ?? false"
    return importer.store.data(query, p=PASSWORD)


def values(importer):
    return sorted(importer.store.data("A.all().map(.n).toArray()"))


@pytest.mark.parametrize("ttl", [None, {"@time": "2020-01-01T00:00:00Z"}])
def test_password_is_not_given_to_another_document_with_the_same_id(importer, folder, ttl):
    importer.store.data("Collection.create({name: 'Member'})")
    importer.store.data("Member.create({id: '1', name: 'administrator'})")
    export = {
        "Member": [tagged("Member", 1, name="guest", ttl=ttl), tagged("Member", 2)],
        "Staff": [tagged("Staff", 1)],
        "Credential": [credential(1), credential(2), credential(1, "Staff") | {"id": "7"}],
    }

    importer.run(write_export(folder, export), "--allow-access", status=3)

    assert not accepts_password(importer, 1)
    assert accepts_password(importer, 2)
    assert accepts_password(importer, 1, "Staff")
    assert "its document was rejected" in importer.rejects()[1]["reason"]
    importer.store.data("Member('1')!.delete()")
    importer.run(folder, "--allow-access")
    assert ttl or accepts_password(importer, 1)


def test_plain_row_does_not_inherit_an_imported_password(importer, folder, tmp_path):
    expired = tagged("Member", 1, ttl={"@time": "2020-01-01T00:00:00Z"})
    importer.run(write_export(folder, {"Member": [expired], "Credential": [credential(1)]}))
    (tmp_path / "new.csv").write_text("id,name\n1,administrator\n")

    importer.run(tmp_path / "new.csv", "--collection", "Member")

    assert not accepts_password(importer, 1)


@pytest.mark.parametrize(
    ("name", "first", "corrected"),
    [
        ("a.csv", "n\n1\n2\n3,\n", "n\n1\n2\n3\n"),
        ("a.jsonl", '{"n":1}\n{"n":2}\n{"n":3\n', '{"n":1}\n{"n":2}\n{"n":3}\n'),
    ],
)
def test_changed_file_is_refused_if_it_would_duplicate_rows(
    importer, folder, name, first, corrected
):
    source = folder / name, "--collection", "A"
    source[0].write_text(first)
    importer.run(*source, status=3)
    source[0].write_text(corrected)

    result = importer.run(*source, status=1)

    assert f"{name} has changed" in result.stderr
    assert [1, 2] == values(importer)
    importer.run(*source, "--import-id", "again")
    assert [1, 1, 2, 2, 3] == values(importer)


@pytest.mark.parametrize(
    ("first", "corrected"),
    [("id,n\n1,1\n2,2,\n", "id,n\n1,1\n2,2\n"), ("n,ttl\n1\n2\n", "n\n1\n2\n")],
)
def test_changed_file_is_loaded_if_no_row_got_a_generated_id(importer, folder, first, corrected):
    source = folder / "a.csv", "--collection", "A"
    source[0].write_text(first)
    importer.run(*source, status=3)
    source[0].write_text(corrected)

    importer.run(*source)

    assert [1, 2] == values(importer)


def test_data_file_of_an_unknown_type_is_a_problem_unless_it_is_a_copy(importer, folder):
    write_export(folder, {"A": [tagged("A", 1)]})
    (folder / "collections/A/A_00_000000.jsonl.bak").write_text("x")
    (folder / "collections/A/A_00_000001.jsonl.zst").write_text("x")

    result = importer.run(folder, status=3)

    assert "A_00_000001.jsonl.zst" in result.stdout
    assert ".bak" not in result.stdout


def test_object_store_lists_collections_that_are_named_like_skipped_folders(monkeypatch):
    kept = [f"collections/{name}/{name}_00_000000.jsonl" for name in (".old", "node_modules")]
    skipped = [".git/a.json", "collections/A/._A_00_000000.jsonl", f"__MACOSX/{kept[0]}"]
    store = SimpleNamespace(list=lambda _: [(key, 1) for key in kept + skipped], get_range=print)
    monkeypatch.setattr(files, "CloudObjectStore", lambda *_: store)

    found = files.list_files("s3://bucket/export?region=us-east-1", None, None)

    assert kept == [file.name for file in found]


def test_file_name_need_not_be_utf8(importer, folder):
    (folder / os.fsdecode(b"\xff.csv")).write_text("n\n1\n")

    importer.run(folder, "--collection", "A")

    assert [1] == values(importer)


def test_tsv_file_is_not_split_at_commas(importer, folder):
    (folder / "a.tsv").write_text("n\tlast, first\n1\tLovelace, Ada\n")

    importer.run(folder, "--collection", "A")

    assert [{"n": 1, "last, first": "Lovelace, Ada"}] == importer.store.data(
        "A.all().map(.data).toArray()"
    )


@pytest.mark.parametrize(
    ("coll", "item"), [("A", "2020-01-01"), ({"@mod": "A"}, ref("Deleted", 1))]
)
@pytest.mark.parametrize("is_array", [False, True])
def test_long_field_name_is_not_copied_for_each_nested_value(coll, item, is_array):
    nested = [item] * 500 if is_array else {str(n): {"a": [item]} for n in range(500)}
    line = json.dumps({"id": "1", "coll": coll, "k" * 200_000: nested}).encode()
    tracemalloc.start()
    try:
        result = check_batch({"A": CollectionShape(1024)}, BatchImport("A", ""), [line])
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert 1 == result.imported
    assert peak_bytes < 50 * len(line)


@pytest.mark.parametrize("target", ["../private", "../private/a.json", "../source-2/a.json"])
def test_symbolic_link_must_stay_inside_the_source(tmp_path, target):
    for name in ("source", "source-2", "private"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "a.json").write_text("{}")
    (tmp_path / "alias").symlink_to("source")
    (tmp_path / "source" / "b.json").symlink_to("a.json")
    listed = files.list_files(str(tmp_path / "alias"), None, None)
    assert ["a.json", "b.json"] == [file.name for file in listed]

    (tmp_path / "source" / "c.json").symlink_to(target)

    with pytest.raises(ImportFailed, match="outside the source folder"):
        files.list_files(str(tmp_path / "source"), None, None)
