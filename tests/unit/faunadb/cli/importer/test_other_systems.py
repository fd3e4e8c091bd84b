"""Files from MongoDB, FQL v4 and spreadsheets, archives, and the report of field types."""

import io
import json
import tarfile
import zipfile

import httpx
import pytest

from faunadb.cli.importer import run
from faunadb.cli.importer.sources import archives
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.importing import BCRYPT_HASH, PASSWORD, TS, tagged

OID, OTHER_OID = "573a1390f29313caabcd4135", "573a1390f29313caabcd4136"
UUID = "00112233-4455-6677-8899-aabbccddeeff"
OTHER_KEYS = [
    {"a": {"$numberInt": "1"}, "b": {"$oid": OID}},
    {"$binary": {"base64": "AAE=", "subType": "00"}},
    {"$date": 1500},
    {"$numberDecimal": "1.50"},
]
NEW_YEAR = "Time('2020-01-01T00:00:00Z')"


def write(path, *records):
    path.write_text("\n".join(map(json.dumps, records)))
    return path


def load_csv(importer, text, *arguments, status=0):
    path = importer.folder / "a.csv"
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    return importer.run(path, "--collection", "A", *arguments, status=status)


def unequal(importer, document, expected):
    """Return the fields of a document that differ from their FQL expressions."""
    checks = ", ".join(f"{name}: doc.data.{name} == {value}" for name, value in expected.items())
    found = importer.store.data(f"let doc = {document}\n{{ {checks} }}")
    return [name for name, is_equal in found.items() if not is_equal]


EXTENDED_JSON = [
    ({"$oid": OID}, f"'{OID}'"),
    ({"$numberInt": "-9"}, "-9"),
    ({"$numberLong": "9007199254740993"}, "9007199254740993"),
    ({"$numberDouble": "1.5"}, "1.5"),
    ({"$numberDouble": "-Infinity"}, "-1.0 / 0.0"),
    ({"$numberDecimal": "80.10"}, "80.1"),
    ({"$numberDecimal": "0.12345678901234567891"}, "'0.12345678901234567891'"),
    ({"$date": "2020-01-01T01:00:00.000+0100"}, NEW_YEAR),
    ({"$date": 1577836800000}, NEW_YEAR),
    ({"$date": {"$numberLong": "-1000"}}, "Time('1969-12-31T23:59:59Z')"),
    ({"$binary": {"base64": "AAE=", "subType": "00"}}, "Bytes('AAE=')"),
    ({"$binary": "AAE=", "$type": "00"}, "Bytes('AAE=')"),
    ({"$timestamp": {"t": 1, "i": 2}}, "{ t: 1, i: 2 }"),
    ({"$regularExpression": {"pattern": "a", "options": "i"}}, "{ pattern: 'a', options: 'i' }"),
    ({"$undefined": True}, "null"),
    ([{"n": [{"$numberInt": "1"}]}], "[{ n: [1] }]"),
    ({"@int": "text"}, "{ '@int': 'text' }"),
]


@pytest.mark.parametrize("is_array", [False, True])
def test_extended_json_becomes_native_values(importer, folder, is_array):
    fields = {f"f{n}": value for n, (value, _) in enumerate(EXTENDED_JSON)}
    fields |= {"_id": {"$numberInt": "7"}, "id": "own", "data": {"ts": 1}}
    write(folder / "db.items.json", [fields] if is_array else fields)

    result = importer.run(folder)

    expected = {f"f{n}": value for n, (_, value) in enumerate(EXTENDED_JSON)}
    expected |= {"_id": "7", "id": "'own'", "data": "{ ts: 1 }"}
    assert [] == unequal(importer, "db_items('7')", expected)
    assert "must read it as .data.id" in result.stdout


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    "key",
    [{"$oid": OID}, "ada", "12", 12, -1, 3.0, {"$numberLong": "5"}, {"$uuid": UUID}, *OTHER_KEYS],
    ids=str,
)
def test_dbref_and_converted_field_reach_the_document_with_any_key(importer, folder, key):
    write(folder / "users.json", {"_id": key, "name": "Ada"}, {"_id": "other", "name": "Bob"})
    write(folder / "posts.json", {"_id": 1, "a": {"$ref": "users", "$id": key}, "b": [{"c": key}]})

    importer.run(folder, "--type", "posts.b.c=Ref<users>")

    assert ["Ada"] * 2 == importer.store.data("[posts('1').a.name, posts('1').b[0].c.name]")


def test_object_id_fields_match_keys_and_are_reported(importer, folder):
    write(folder / "posts.json", {"_id": {"$oid": OTHER_OID}, "by": {"$oid": OID}})

    result = importer.run(folder)

    assert "--type 'posts.by=Ref<COLLECTION>'" in result.stdout
    assert "posts._id" not in result.stdout


def test_invalid_extended_json_is_saved_as_it_was_written(importer, folder):
    bad = [{"_id": 2, "n": {"$numberInt": "x"}}, {"_id": 3, "at": {"$date": "never"}}]

    importer.run(write(folder / "a.json", {"_id": 1}, *bad), status=3)

    rejects = sorted(importer.rejects(), key=lambda each: each["line"])
    assert bad == [json.loads(each["text"]) for each in rejects]


def test_interrupted_mongodb_import_resumes_without_duplicates(importer, folder, monkeypatch):
    monkeypatch.setattr(run, "RECORDS_MAX", 3)
    path = write(folder / "a.json", *[{"n": {"$numberInt": "1"}}] * 10)
    refusal = httpx.Response(400, json={"error": {"code": "other", "message": "stop"}})
    importer.after_batch = lambda number: refusal if number == 2 else None
    importer.run(path, "--concurrency", "1", status=1)

    assert "An earlier attempt" in importer.run(path).stdout
    assert 10 == importer.store.data("a.all().count()")


def v4_ref(coll, doc_id):
    owner = {"@ref": {"id": coll, "collection": {"@ref": {"id": "collections"}}}}
    return {"@ref": {"id": str(doc_id), "collection": owner}}


@pytest.mark.parametrize(
    "save",
    [
        lambda docs: docs,
        lambda docs: [docs],
        lambda docs: [{"data": docs}],
        lambda docs: [{"after": [docs[1]["ref"]], "data": docs[:1]}, {"data": docs[1:]}],
        lambda docs: [{"resource": {"data": docs}}],
    ],
)
def test_v4_documents_keep_identities_references_and_passwords(importer, folder, save):
    data = {"born": {"@date": "2020-01-02"}, "at": {"@ts": "2020-01-01T00:00:00Z"}}
    data |= {"owner": v4_ref("people", 4), "key": {"@bytes": "-_8="}, "o": {"@obj": {"@a": 1}}}
    credential = {"@ref": {"id": "9", "collection": {"@ref": {"id": "credentials"}}}}
    documents = [
        {"ref": v4_ref("pets", 3), "ts": 1577836800000000, "data": data},
        {"ref": credential, "instance": v4_ref("people", 4), "hashed_password": BCRYPT_HASH},
        {"ref": v4_ref("people", 4), "ts": 1, "data": {"name": "Ada"}},
    ]

    result = importer.run(write(folder / "dump.json", *save(documents)))

    expected = {"born": "Date('2020-01-02')", "at": NEW_YEAR, "owner": "people('4')"}
    expected |= {"key": "Bytes('+/8=')", "o": "{ '@a': 1 }"}
    assert [] == unequal(importer, "pets('3')", expected)
    assert importer.store.data(f"pets('3').ts == {NEW_YEAR}")
    assert importer.store.data(f"Credential.byDocument(people('4'))!.verify('{PASSWORD}')")
    assert "cursor" not in result.stdout


SIMPLE = {"id": "1", "coll": "A", "ts": TS, "n": 5}
TAGGED = {"@doc": tagged("A", 1, n={"@int": "5"})}


@pytest.mark.parametrize(
    ("content", "arguments"),
    [
        ({"data": [SIMPLE], "after": "x"}, ()),
        ({"data": [SIMPLE], "after": "x"}, ("--collection", "A")),
        ({"@set": {"data": [TAGGED], "after": "x"}}, ()),
        ({"@set": {"data": [TAGGED], "after": "x"}}, ("--collection", "A")),
        ({"data": [{"n": 5}], "after": "x"}, ("--collection", "A")),
        ({"@set": {"data": [{"n": {"@int": "5"}}], "after": "x"}}, ("--collection", "A")),
    ],
)
def test_saved_response_yields_its_documents(importer, folder, content, arguments):
    path = write(folder / "response.json", {"data": content, "summary": "", "txn_ts": 1})

    result = importer.run(path, *arguments)

    assert [{"n": 5}] == importer.store.data("A.all().map(.data).toArray()")
    assert "has an `after` cursor" in result.stdout


@pytest.mark.parametrize("arguments", [(), ("--collection", "A")])
@pytest.mark.parametrize(
    ("name", "content", "advice"),
    [
        ("users.bson", b"\x05\0\0\0\0", "bsondump --outFile=users.json users.bson"),
        ("dump", b"\x6d\xe2\x99\x81\0", "mongorestore --archive"),
        ("a.parquet", b"PAR1\0", "Parquet"),
        ("a.sql", b"-- dump\nCREATE TABLE a", "SQL dump"),
        ("a.xlsx", b"PK\x03\x04\0[Content_Types].xml", "spreadsheet"),
        ("a.json", b'{ "_id" : ObjectId("1") }', "MongoDB shell"),
        ("a.bin", b"\1\0\2", "binary data"),
    ],
)
def test_unsupported_format_is_described(importer, folder, *, name, content, advice, arguments):
    (folder / name).write_bytes(content)

    assert advice in importer.run(folder, *arguments, status=1).stderr


@pytest.mark.sampled(5)
@pytest.mark.parametrize(
    ("cells", "arguments", "expected"),
    [
        (["1", "NA", "\\N", " .5"], (), "[1, null, null, 0.5]"),
        (["NA", "DE"], (), "['NA', 'DE']"),
        (["NA", "DE"], ("--missing", "NA"), "[null, 'DE']"),
        (["Yes", "no", "null"], (), "[true, false, null]"),
        (["F", "F"], (), "['F', 'F']"),
        (["1", "0"], ("--type", "v=Boolean"), "[true, false]"),
        (["1.10"], ("--type", "A.v=String"), "['1.10']"),
        (["2020-01-01 00:00:00", "2020-01-01 02:00:00+02"], (), f"[{NEW_YEAR}, {NEW_YEAR}]"),
        (
            ["2020/1/1 1:00", "2020-01-01 00:00 UTC"],
            ("--time-zone", "CET"),
            f"[{NEW_YEAR}, {NEW_YEAR}]",
        ),
        (["Jan 2 2020"], (), "[Date('2020-01-02')]"),
        (["2020-02-30"], (), "['2020-02-30']"),
        (["02/01/2020"], ("--time-format", "%d/%m/%Y"), "[Date('2020-01-02')]"),
        (["1577836800"], ("--time-format", "seconds", "--type", "v=Time"), f"[{NEW_YEAR}]"),
    ],
)
def test_csv_cells_get_their_types(importer, cells, arguments, expected):
    rows = [f"{number},{cell}" for number, cell in enumerate(cells)]

    load_csv(importer, "\n".join([",v", *rows]), *arguments)

    assert importer.store.data(f"A.all().order(.column_1).map(.v).toArray() == {expected}")


def test_declared_types_decide_what_a_cell_is(importer):
    schema = "collection A {\n seen: Time\n n: Int?\n code: String\n}"
    importer.store.schema(SchemaRequest("update", (("main.fsl", schema),)))

    load_csv(importer, "seen,n,code\n2020-01-01 00:00:00+00,NA,NA")

    expected = {"seen": NEW_YEAR, "n": "null", "code": "'NA'"}
    assert [] == unequal(importer, "A.all().first()", expected)


@pytest.mark.parametrize(
    ("text", "encoding", "is_named"),
    [("Café", "cp1252", True), ("Café", "utf-16", False), ("東京", "shift_jis", True)],
)
def test_csv_encodings(importer, text, encoding, is_named):
    load_csv(importer, f"v\n{text}\n".encode(encoding), *["--encoding", encoding] * is_named)

    assert text == importer.store.data("A.all().first()!.v")


def test_other_options_neither_duplicate_rows_nor_claim_to_have_converted_them(importer):
    load_csv(importer, "v\n1")

    assert "--type" in load_csv(importer, "v\n1", "--type", "v=String", status=1).stderr
    assert [1] == importer.store.data("A.all().map(.v).toArray()")


@pytest.mark.parametrize(
    ("option", "status", "message"),
    [
        ("v=Int", 3, "'x' cannot be converted to Int"),
        ("w=Int", 3, "no imported record has a value there"),
        ("v=Ref<B>", 1, "neither in the source nor in the database"),
        ("v=Text", 2, "COLLECTION.FIELD=TYPE"),
    ],
)
def test_wrong_type_option_fails(importer, option, status, message):
    assert message in load_csv(importer, "v\nx", "--type", option, status=status).output


def test_type_option_converts_a_field_of_an_export(importer, folder):
    write(folder / "A.json", SIMPLE | {"at": "2020-01-01T00:00:00Z"})

    importer.run(folder, "--type", "A.at=Time")

    assert [] == unequal(importer, "A('1')", {"at": NEW_YEAR})


@pytest.mark.parametrize("arguments", [(), ("--dry-run",)])
def test_summary_shows_types_and_warns_about_unusable_fields(importer, folder, arguments):
    row = {"n": 1, "w": {"N": "5"}, "ts": 1, "digits": "12", "zip": "01234", "day": "1/2/2020"}
    path = write(folder / "a.jsonl", row, row | {"n": "one", "zip": "12345"})

    lines = importer.run(path, "--collection", "A", *arguments).stdout.splitlines()

    assert [".n", "String", "1", '"one"'] in [line.split() for line in lines]
    warned = {line.split()[1] for line in lines if line.startswith("Warning:")}
    assert {"A.n", "A.w", "A.ts", "A.digits", "A.day"} == warned
    assert lines[-1].endswith("Read the warnings before you use the data.")


def test_tables_of_a_convex_export_are_named_after_their_folders(importer, folder):
    tables = {
        "_tables": [{"name": "users", "id": 10001}],
        "_storage": [],
        "drafts": [],
        "users": [{"_creationTime": 1.5, "_id": "j57a", "name": "Ada"}],
        "posts": [{"_creationTime": 2.5, "_id": "k17b", "author": "j57a"}],
    }
    with zipfile.ZipFile(folder / "snapshot.zip", "w") as archive:
        for name, rows in tables.items():
            archive.writestr(f"{name}/documents.jsonl", "\n".join(map(json.dumps, rows)))
            archive.writestr(f"{name}/generated_schema.jsonl", '"uniform"')

    result = importer.run(folder / "snapshot.zip", "--type", "posts.author=Ref<users>")

    assert ["Ada"] == importer.store.data("posts.all().map(.author.name).toArray()")
    assert 0 == importer.store.data("drafts.all().count()")
    assert "was not imported" not in result.stdout


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("kg2a.json", '{"@doc": {"id": "5", "coll": {"@mod": "admins"}, "name": "Eve"}}'),
        ("kg2a.json", '{"_id": 1}'),
        ("kg2a.fsl", "collection admins {}"),
        ("kg2a.bson", "\x05\0\0\0\0"),
    ],
)
def test_uploaded_file_in_a_convex_export_is_not_read(importer, folder, name, content):
    (folder / "_storage").mkdir()
    write(folder / "_storage/documents.jsonl", {"_creationTime": 1.5, "_id": "kg2a"})
    (folder / "_storage" / name).write_text(content)

    importer.run(folder)

    assert ["_storage"] == importer.store.data("Collection.all().map(.name).toArray()")


def test_mongodb_collection_called_documents_keeps_its_name(importer, folder):
    (folder / "office").mkdir()
    write(folder / "office/documents.jsonl", {"_id": 1})

    importer.run(folder)

    assert 1 == importer.store.data("documents.all().count()")


def pack(path, name, content):
    if path.suffix == ".zip":
        with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr(name, content)
        return path
    with tarfile.open(path, "w" if path.suffix == ".tar" else f"w:{path.suffix[1:]}") as archive:
        member = tarfile.TarInfo(name)
        member.size, member.type = len(content), tarfile.REGTYPE if content else tarfile.SYMTYPE
        archive.addfile(member, io.BytesIO(content))
    return path


@pytest.mark.parametrize("name", ["a.zip", "a.tar", "a.tar.gz", "a.tar.xz"])
def test_archive_is_imported_without_creating_its_files(importer, folder, name):
    member = f"{folder}/../collections/A/A_00_000000.jsonl"

    importer.run(pack(folder / name, member, json.dumps(SIMPLE).encode()))

    assert 5 == importer.store.data("A('1').n")
    assert [folder, folder / name] == sorted(folder.parent.rglob("*"))


def test_links_bombs_and_truncated_archives_are_refused(importer, folder, monkeypatch):
    monkeypatch.setattr(archives, "ALLOWED_BYTES_MIN", 1000)
    cut = pack(folder / "cut.tar", "a.json", b"{}")
    cut.write_bytes(cut.read_bytes()[:1024])

    assert "link" in importer.run(pack(folder / "a.tar", "a.json", b""), status=1).stderr
    assert "limit" in importer.run(pack(folder / "a.zip", "a", b" " * 10**6), status=1).stderr
    assert "cut off" in importer.run(cut, status=1).stderr


SHAPES = [
    *(value for value, _ in EXTENDED_JSON),
    *({"$uuid": UUID}, {"$numberDouble": "NaN"}, True, [], {}, [None, 1], {"a b": {"c": None}}),
    {f"key{n}": n for n in range(200)},
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("odd_name", ["plain", "first name", "it's", "ts"])
def test_written_schema_declares_the_fields_and_admits_the_data(importer, folder, odd_name):
    """Each field has one shape in every document, one shape or none, or two shapes."""
    same = {f"same{n}": shape for n, shape in enumerate(SHAPES)}
    first = {f"{kind}{n}": shape for n, shape in enumerate(SHAPES) for kind in ("rare", "mixed")}
    second = {f"mixed{n}": shape for n, shape in enumerate([*SHAPES[1:], SHAPES[0]])}
    write(folder / "items.json", {"_id": 1, odd_name: 1} | same | first, {"_id": 2} | same | second)

    assert "--write-schema" in importer.run(folder, "--dry-run").output
    importer.run(folder, "--write-schema", folder / "main.fsl")
    output = importer.run(folder).output

    assert "contradicts the schema" not in output
    importer.store.data("items.all().forEach(.update({}))")
    fields = importer.store.data("Object.keys(items.definition.fields!)")
    assert [{"$undefined": True}] == [shape for name, shape in same.items() if name not in fields]
    assert (odd_name != "plain") == importer.store.data("items.definition.wildcard != null")
    assert "exists" in importer.run(folder, "--write-schema", folder / "main.fsl", status=2).output


@pytest.mark.parametrize("zone", ["UTC", "Pacific/Kiritimati", "America/Adak"])
def test_only_midnight_converts_to_a_date(importer, zone):
    text = "day\n1998-01-08 00:00:00.0\n1998-01-09 00:00:01\n"

    load_csv(importer, text, "--type", "day=Date", "--time-zone", zone, status=3)

    assert ["1998-01-08"] == importer.store.data("A.all().map(.day.toString()).toArray()")
