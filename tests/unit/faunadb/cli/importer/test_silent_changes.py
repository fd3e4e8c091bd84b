"""Files whose data an import could change or leave unusable without a warning."""

import json
import tarfile
import zipfile

import pytest

from faunadb.cli.importer import spellings
from faunadb.cli.importer.sources import archives

OID, OTHER_OID = {"$oid": "573a1390f29313caabcd4135"}, {"$oid": "573a1390f29313caabcd4136"}
NAN = {"$numberDouble": "NaN"}


def write(folder, **collections):
    for name, records in collections.items():
        (folder / f"{name}.json").write_text("\n".join(map(json.dumps, records)), "utf-8-sig")
    return folder


def warnings(result):
    return "\n".join(line for line in result.stdout.splitlines() if line.startswith("Warning:"))


def test_keys_that_differ_in_their_type_are_different_documents(importer, folder):
    keys = [17, "17", -1, "-1", True, "true", 1.5, "1.5"]
    users = [{"_id": key, "n": n} for n, key in enumerate(keys)]
    write(folder, users=users, posts=[{"_id": 1, "by": keys}])

    assert "posts" not in warnings(importer.run(folder, "--type", "posts.by=Ref<users>"))
    assert [*range(len(keys))] == importer.store.data("posts('1')!.by.map(.n)")


@pytest.mark.parametrize("value", [{"$numberLong": "5"}, {"@long": "5"}])
def test_wrapper_in_a_late_record_is_decoded(importer, folder, value):
    write(folder, a=[{"text": "x" * 500}] * 150 + [{"n": value}])

    importer.run(folder, "--collection", "A")

    assert 1 == importer.store.data("A.where(.n == 5).count()")


@pytest.mark.parametrize("arguments", [(), ("--dry-run",)])
def test_references_to_the_wrong_collection_are_reported(importer, folder, arguments):
    write(folder, users=[{"_id": OID}], posts=[{"_id": OTHER_OID, "a": OID, "b": OID, "c": OID}])

    types = "--type", "posts.a=Ref<users>", "--type", "posts.b=Ref<posts>"
    found = warnings(importer.run(folder, *types, *arguments))

    assert "posts.a" not in found
    assert "posts.b refers to documents that posts does not have: 1 of the first 1" in found
    assert "--type 'posts.c=Ref<users>'" in found


def test_reference_reaches_a_collection_of_an_earlier_import(importer, folder):
    write(folder, people=[{"_id": "ada"}], posts=[{"_id": 1, "by": "ada"}])
    importer.run(folder / "people.json", "--collection", "User")

    assert "" == warnings(importer.run(folder / "posts.json", "--type", "posts.by=Ref<User>"))


@pytest.mark.sampled(4)
@pytest.mark.parametrize(("name", "text"), [("a.csv", "v\n%s"), ("a.json", '{"v": %s}')])
@pytest.mark.parametrize(
    ("number", "is_rounded"),
    [
        ("12345678901234567.89", True),
        ("18446744073709551617", True),
        ("0.10000000000000001", False),
        ("1.500000000000000000e+00", False),
        ("9007199254740993", False),
    ],
)
def test_number_that_would_lose_digits_is_rejected(
    importer, folder, *, name, text, number, is_rounded
):
    (folder / name).write_text(text % number)

    result = importer.run(folder, "--collection", "A", "--type", "v=Number", status=3 * is_rounded)

    assert is_rounded == (number in result.stderr)
    assert [json.loads(number)] * (not is_rounded) == importer.store.data(
        "A.all().map(.v).toArray()"
    )


@pytest.mark.parametrize("key", ["", '"_id": 1, ', '"n": {"@int": "1"}, '])
@pytest.mark.parametrize("number", ["89014103211118510720", "0.12345678901234567891", "1e999"])
def test_json_number_without_a_type_is_never_rounded(importer, folder, key, number):
    (folder / "a.jsonl").write_text(f'{{{key}"v": [{number}]}}')

    assert number in importer.run(folder, "--collection", "A", status=3).stderr
    assert 0 == importer.store.data("A.all().count()")


def test_rounded_number_in_an_export_is_imported_with_a_warning(importer, folder):
    (folder / "A.json").write_text('{"id": "1", "coll": "A", "v": 12345678901234567.89}')

    assert "1 in .v rounded" in warnings(importer.run(folder))


def test_nan_is_reported_and_a_type_makes_it_missing(importer, folder):
    write(folder, a=[{"_id": 1, "n": NAN, "text": NAN}, {"_id": 2, "n": 1, "text": "x"}])

    assert "a.n holds 1 NaN" in warnings(importer.run(folder, "--type", "a.text=String"))
    assert importer.store.data("a('1')!.text == null")


def test_unusual_names_are_kept_and_hide_no_warning(importer, folder):
    wide = {f"f{n}": n for n in range(40)} | {"by": OID, "id": 1, "ts": 2, "data": {"ttl": 3}}
    write(folder, a=[{"_id": 1, "b.c": 5, "$d": 6, "wide": wide}])

    found = warnings(importer.run(folder))

    assert '.["b.c"]' in found
    assert "a.wide.by holds strings that look like ObjectIds" in found
    query = """a.all().map(.["b.c"]).toArray().concat([a('1')!["$d"], a('1')!.wide.data.ttl])"""
    assert [5, 6, 3] == importer.store.data(query)


@pytest.mark.parametrize("name", ["b.json", "b.csv", "b.json.zst"])
def test_unread_file_beside_an_export_is_reported(importer, folder, name):
    (write(folder, a=[{"_id": 1}]) / name).write_text('{ "_id" : ObjectId("1") }')

    assert f"not imported. {name} is" in warnings(importer.run(folder))


@pytest.mark.parametrize(
    ("name", "text", "arguments", "message"),
    [
        ("a.json", "", (), "a.json has no records"),
        ("a.csv", "saw,19\naxe,31", ("--collection", "A"), "add a row that names the columns"),
    ],
)
def test_absent_records_are_reported(importer, folder, *, name, text, arguments, message):
    (folder / name).write_text(text)

    assert message in warnings(importer.run(folder, *arguments))


def test_zip_method_that_expands_in_memory_is_refused(importer, folder):
    with zipfile.ZipFile(folder / "a.zip", "w", zipfile.ZIP_BZIP2) as archive:
        archive.writestr("a.json", '{"_id": 1}')

    assert "another method" in importer.run(folder, status=1).stderr


@pytest.mark.parametrize(
    ("count", "comment", "message"),
    [(1, 2**21, "invalid size"), (5, 2**19, "exceeds the limit"), (11, 0, "more than 10 files")],
)
def test_tar_headers_are_limited(importer, folder, monkeypatch, *, count, comment, message):
    monkeypatch.setattr(archives, "MEMBERS_MAX", 10)
    monkeypatch.setattr(archives, "ALLOWED_BYTES_MIN", 2**20)
    member = tarfile.TarInfo("folder")
    member.type, member.pax_headers = tarfile.DIRTYPE, {"comment": "x" * comment}
    with tarfile.open(folder / "a.tar.gz", "w:gz") as archive:
        for _ in range(count):
            archive.addfile(member)

    assert message in importer.run(folder, status=1).stderr


def column_warnings(importer, folder, cells, *arguments):
    (folder / "a.csv").write_text("\n".join(["v", *cells]))
    return warnings(importer.run(folder / "a.csv", "--collection", "A", *arguments))


@pytest.mark.parametrize(
    ("first", "other", "kind"),
    [
        ("1.10", "1.1", None),
        ("1.1", "1.10", None),
        ("1e3", "1000", None),
        ("1", "1.0", None),
        ("007", "7", "Int"),
        ("1.10", "1.1", "Double"),
    ],
)
def test_different_cells_that_become_equal_are_reported(importer, folder, first, other, kind):
    arguments = ("--type", f"A.v={kind}") if kind else ()

    text = column_warnings(importer, folder, [first, "5", other], *arguments)

    assert f'become the same number, such as "{first}" and "{other}"' in text
    strings = importer.store.data("A.all().map(.v).where(v => v isa String).toArray()")
    assert ([] if kind else [first, "5", other]) == strings


def test_column_with_more_digits_than_a_double_stays_strings(importer, folder):
    cells = ["1.5", "0.12345678901234567891"]

    assert f'"{cells[1]}" in line 3' in column_warnings(importer, folder, cells)
    assert cells == importer.store.data("A.all().map(.v).toArray()")


@pytest.mark.parametrize("cells", [["1.10", "1.2", "1.10", " 1.2"], ["007", "7"], ["0.0", "-0.0"]])
def test_cells_that_stay_different_are_not_reported(importer, folder, cells):
    assert "same number" not in column_warnings(importer, folder, cells)


@pytest.mark.parametrize(
    ("cells", "is_reported"),
    [
        (["1.2", "1.3", "1.10", "1.1"], True),
        (["1.20", "1.30", "1.10", "1.25"], False),
        (["1", "1.5", "2", "2.25"], False),
        (["1.0", "1.5", "2.0", "2.25"], False),
    ],
)
def test_column_too_large_to_compare_is_reported_if_its_notation_varies(
    importer, folder, monkeypatch, cells, is_reported
):
    monkeypatch.setattr(spellings, "REMEMBERED_MAX", 2)

    assert is_reported == ("may become the same" in column_warnings(importer, folder, cells))


@pytest.mark.parametrize("cell", ['"{a,b}"', '"{""a"": 1}"', '"[1, 2]"'])
def test_arrays_and_objects_that_stay_strings_are_reported(importer, folder, cell):
    assert "look like arrays or objects" in column_warnings(importer, folder, [cell])


def test_file_with_a_list_for_each_collection_is_refused_with_a_way_to_split_it(importer, folder):
    (folder / "all.json").write_text(json.dumps({"Pet": [{"n": 1}], "Owner": [{"n": 2}]}))

    assert """jq -c '.["Pet"][]'""" in importer.run(folder / "all.json", status=1).output
