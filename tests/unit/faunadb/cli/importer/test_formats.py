"""The layouts and notations of exports, and plain files."""

import gzip
import json

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.importing import BCRYPT_HASH, PASSWORD, TS, ref, tagged, write_export

SCHEMA = """
collection Shelf {}
collection Book {
  shelf: Ref<Shelf>
  bought: Time
  due: Date?
  cover: Bytes
  weight: Double
  copies: Long
  loans: Array<{ until: Date, by: Ref<Shelf>? } | { lost: Time }>
  *: Any
  compute label = (b => "computed")
}
"""
WHEN, TTL = "2021-01-02T03:04:05Z", "2999-01-01T00:00:00Z"
FIELDS = {
    "shelf": ref("Shelf", 2),
    "bought": {"@time": WHEN},
    "due": {"@date": "2020-01-02"},
    "cover": {"@bytes": "AAE="},
    "weight": {"@double": "2.0"},
    "copies": {"@long": "9007199254740991"},
    "loans": [{"until": {"@date": "2020-01-03"}, "by": ref("Shelf", 9)}, {"lost": {"@time": WHEN}}],
    "extra": {"@object": {"@odd": [{"@int": "1"}, None, {"@double": "1.5"}, True, "é"]}},
}
EXTRA = {"@odd": [1, None, 1.5, True, "é"]}
BOOKS = {
    "tagged": tagged("Book", 1, ttl={"@time": TTL}, **FIELDS),
    "simple": {
        "id": "1",
        "coll": "Book",
        "ts": TS,
        "ttl": TTL,
        "shelf": {"id": "2", "coll": "Shelf"},
        "bought": WHEN,
        "due": "2020-01-02",
        "cover": "AAE=",
        "weight": 2.0,
        "copies": 9007199254740991,
        "loans": [{"until": "2020-01-03", "by": {"id": "9", "coll": "Shelf"}}, {"lost": WHEN}],
        "extra": EXTRA,
    },
    "script": {
        "coll": {"name": "Book"},
        "id": "1",
        "ts": {"isoString": TS},
        "ttl": {"isoString": TTL},
        "label": "computed",
        "shelf": {"coll": {"name": "Shelf"}, "id": "2"},
        "bought": {"isoString": WHEN},
        "due": {"dateString": "2020-01-02"},
        "cover": {"0": 0, "1": 1},
        "weight": 2,
        "copies": 9007199254740991,
        "loans": [
            {
                "until": {"dateString": "2020-01-03"},
                "by": {"ref": {"coll": {"name": "Shelf"}, "id": "9"}, "cause": "not found"},
            },
            {"lost": {"isoString": WHEN}},
        ],
        "extra": EXTRA,
    },
}


def stored(importer, document):
    """Return the stored fields of a document in the tagged format."""
    return importer.store.query(f"{document}!.data", form="tagged")["data"]


def without_causes(value):
    text = json.dumps(value).replace(', "exists": false, "cause": "not found"', "")
    return json.loads(text)


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    data = text.encode() if isinstance(text, str) else text
    path.write_bytes(gzip.compress(data) if path.suffix == ".gz" else data)
    return path


def assert_book(importer):
    fields = "shelf, bought, due, cover, weight, copies, loans, extra"
    keys = importer.store.data("Object.keys(Book('1')!.data)")
    found = importer.store.query("Book('1')", form="tagged")["data"]["@doc"]
    assert fields.split(", ") == keys
    assert {**BOOKS["tagged"], "label": "computed"} == without_causes(found)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("extension", ["jsonl", "json", "jsonl.gz", "json.gz"])
@pytest.mark.parametrize("notation", BOOKS)
def test_every_notation_in_every_container_gives_the_same_document(
    importer, folder, notation, extension
):
    book = BOOKS[notation]
    text = f"{json.dumps(book)}\n" if "jsonl" in extension else json.dumps([book], indent=2)
    write(folder / f"1/export_2/3/data/collections/Book/Book_00_000000.{extension}", text)
    write(folder / "fsl/collections/book.fsl", SCHEMA)

    importer.run(folder)

    assert_book(importer)


@pytest.mark.parametrize(
    "content",
    [
        [BOOKS["script"]],
        [{"data": [BOOKS["simple"] | {"label": "computed"}], "after": "]"}, {"data": []}],
        {"data": [BOOKS["simple"]]},
    ],
)
def test_files_of_a_driver_script_are_recognized(importer, folder, tmp_path, content):
    write(folder / "Book.json", "\ufeff" + json.dumps(content))
    write(folder / "Empty.json", "[]")
    write(folder / "package.json", '{"name": "export"}')
    write(folder / "node_modules/x/Book.json", "[1]")
    write(tmp_path / "schema/main.fsl", SCHEMA)

    result = importer.run(folder, "--schema", str(tmp_path / "schema"))

    assert_book(importer)
    assert 0 == importer.store.data("Empty.all().count()")
    assert "package.json is not part of the import" in result.stdout


def test_rare_tagged_values_are_kept(importer, folder):
    fields = {
        "uuid": {"@uuid": "123e4567-e89b-12d3-a456-426614174000"},
        "numbers": [{"@double": "NaN"}, {"@double": "-Infinity"}, {"@long": str(-(2**63))}],
        "query": "[function <lambda>]",
    }
    lines = [tagged("A", 1, **fields), {"@object": tagged("A", 2, **{"@int": "x"})}]
    export = write_export(folder, {"A": lines})

    importer.run(export)

    assert fields == stored(importer, "A('1')")
    assert {"@object": {"@int": "x"}} == stored(importer, "A('2')")
    assert "0 documents" in importer.run(export, "--import-id", "again").stdout


def test_simple_format_without_types_reports_each_guess(importer, folder):
    book = {"id": "1", "coll": "Book", "ts": TS, "shelf": {"id": "2", "coll": "Shelf"}}
    book |= {"bought": WHEN, "other": {"id": "2", "coll": "blue"}, "either": WHEN, "x": "NaN"}
    book |= {"gone": {"id": "2", "coll": "Deleted"}, "plain": {"id": "2", "coll": "Shelf"}}
    shelf = {"id": "2", "coll": "Shelf", "ts": TS, "room": "attic"}
    schema = """collection Book {
      either: String | Time
      x: Double
      plain: { id: String, coll: String }
      *: Any
    }"""

    result = importer.run(write_export(folder, {"Book": [book], "Shelf": [shelf]}, schema))

    assert "attic" == importer.store.data("Book('1')!.shelf.room")
    found = stored(importer, "Book('1')")
    assert [WHEN, book["other"], book["plain"]] == [found[k] for k in ("bought", "other", "plain")]
    assert [{"@time": WHEN}, {"@double": "NaN"}] == [found["either"], found["x"]]
    for text in (
        "1 in .shelf guessed to be a reference",
        "1 in .bought kept as a string, although it resembles a time or date",
        "1 in .other kept as an object, although it resembles a reference",
        "1 in .gone referring to a deleted collection",
        "guessed type: .either as Time",
    ):
        assert text in result.stdout
    assert "in .plain" not in result.stdout


def test_script_format_without_types_reports_bytes_and_large_numbers(importer, folder):
    line = {"coll": {"name": "A"}, "id": "1", "raw": {"0": 255}, "n": 2**60, "map": {"1": 1}}

    result = importer.run(write(folder / "A.json", json.dumps([line])))

    expected = {"raw": {"@bytes": "/w=="}, "n": {"@long": str(2**60)}, "map": {"1": {"@int": "1"}}}
    assert expected == stored(importer, "A('1')")
    assert ".raw as Bytes" in result.stdout
    assert "1 in .n above 2^53" in result.stdout


def test_credentials_in_the_simple_format_work(importer, folder):
    credential = {"id": "7", "coll": "Credential", "ts": TS, "hashed_password": BCRYPT_HASH}
    credential["document"] = {"id": "1", "coll": "Member"}
    export = {"Credential": [credential], "Member": [{"id": "1", "coll": "Member", "ts": TS}]}

    result = importer.run(write_export(folder, export))

    assert importer.store.data("Credential.byDocument(Member('1'))!.verify(p)", p=PASSWORD)
    assert "guessed" not in result.stdout


@pytest.mark.parametrize(
    ("name", "manifest", "problem"),
    [
        ("manifest.json", {"document_counts": {"A": 2}}, "lists 2 documents, but the files have 1"),
        ("manifest.json", {"object_keys": ["x/collections/A/A_01_000000.jsonl"]}, "is missing"),
        ("manifest.json", {"object_keys": ["schema/roles.fsl"]}, "roles.fsl, which is missing"),
        ("metadata_00.json", {"part": 0, "total_parts": 2}, "has 2 parts, but 1"),
        ("metadata_00.json", {"part": 0, "total_parts": 1, "files_count": 2}, "2 data files"),
    ],
)
def test_manifest_reveals_an_incomplete_export(importer, folder, name, manifest, problem):
    write_export(folder, {"A": [tagged("A", 1)]})
    write(folder / name, json.dumps(manifest))

    result = importer.run(folder, status=3)

    assert problem in result.stdout
    assert "verified" not in result.stdout


def test_metadata_names_the_empty_collections(importer, folder):
    write_export(folder / "data", {"A": [tagged("A", 1)]})
    metadata = {"part": 0, "total_parts": 1, "files_count": 1}
    write(folder / "metadata_00.json", json.dumps(metadata | {"collections": ["B", "Credential"]}))

    importer.run(folder)

    assert ["A", "B"] == importer.store.data("Collection.all().map(.name).toArray()")


def test_folder_with_several_exports_is_refused(importer, folder):
    for name in "12":
        write_export(folder / name, {"A": [tagged("A", 1)]})
        write(folder / name / "manifest.json", json.dumps({"export_id": name}))

    assert "several exports" in importer.run(folder, status=1).stderr


def test_export_in_a_later_format_is_refused(importer, folder):
    write_export(folder, {"A": [tagged("A", 1)]})
    write(folder / "manifest.json", json.dumps({"format_version": 3}))

    assert "the export has format version 3" in importer.run(folder, status=1).stderr


def test_plain_file_needs_a_collection(importer, folder):
    assert "--collection" in importer.run(write(folder / "a.csv", "a\n1\n"), status=1).stderr
    assert "cannot list the source" in importer.run(folder / "missing", status=1).stderr


def test_csv_columns_without_a_schema_get_one_type_each(importer, folder):
    text = 'zip;price;open;note\r\n12345;1;TRUE;"a;\n""b"""\r\n\r\n01234;2.5;false;\r\n'

    result = importer.run(write(folder / "shops.csv.gz", text), "--collection", "Shop")

    assert [
        {"zip": "12345", "price": 1, "open": True, "note": 'a;\n"b"'},
        {"zip": "01234", "price": 2.5, "open": False},
    ] == importer.store.data("Shop.all().map(.data).toArray()")
    assert "2 with a guessed type: .price as Number (shops.csv.gz:2, 5)" in result.stdout


PLAIN_SCHEMA = """
collection Shelf {}
collection Item {
  name: String
  stock: Int = 7
  shelf: Ref<Shelf>?
  tags: Array<String>?
  added: Date?
  unique [.name]
  check positive (.stock > 0)
}
"""


def test_csv_rows_get_the_types_defaults_and_constraints_of_the_schema(importer, folder):
    importer.store.schema(SchemaRequest("update", (("main.fsl", PLAIN_SCHEMA),)))
    rows = [
        b"id,name,stock,shelf,tags,added",
        b'5,007,,2,"[""a""]",2020-01-02',
        b",saw,many,,,",
        b",007,1,,,",
        b",axe,-1,,,",
        b",short",
        b',"a"b,1,,,',
        b",axe,2,,,",
    ]

    importer.run(write(folder / "items.csv", b"\n".join(rows)), "--collection", "Item", status=3)

    found = without_causes(stored(importer, "Item('5')"))
    assert {
        "name": "007",
        "stock": {"@int": "7"},
        "shelf": ref("Shelf", 2),
        "tags": ["a"],
        "added": {"@date": "2020-01-02"},
    } == found
    assert [7, 2] == importer.store.data("Item.all().map(.stock).toArray()")
    reasons = ["'many' cannot be converted to Int", "unique", "positive", "2 cells", "invalid CSV"]
    rejects = importer.rejects()
    assert [3, 4, 5, 6, 7] == [each["line"] for each in rejects]
    assert all(map(str.__contains__, [each["reason"] for each in rejects], reasons))


def test_plain_json_lines_keep_their_values_and_valid_ids(importer, folder):
    rows = [{"id": 1, "n": [1.0]}, {"id": "P-17", "ttl": 300}, {"data": [1], "ttl": TTL}]
    path = write(folder / "rows.jsonl", "\n".join(map(json.dumps, rows)))

    result = importer.run(path, "--collection", "Row")

    assert {"n": [{"@double": "1.0"}]} == stored(importer, "Row('1')")
    assert [[rows[1], None], [{"data": [1]}, TTL]] == importer.store.data(
        "Row.all().drop(1).map(r => [r.data, r.ttl]).toArray()"
    )
    assert "stored as data.id" in result.stdout
