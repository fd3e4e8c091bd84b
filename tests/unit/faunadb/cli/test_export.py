"""Tests of `faunadb export` against the query engine and the store, without sockets."""

import json
import shutil
from pathlib import Path

import httpx
import pytest

from faunadb.cli import cluster_client, retry_policy
from faunadb.cli.export import writer
from faunadb.cli.export.writer import ExportFailed
from faunadb.fql.schema_api import endpoints
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.schema import SystemCollection
from faunadb.node.query import export as export_pages
from faunadb.store.history.mvcc_gc import RemovalPlanner
from support.exporting import EngineHttp, documents, export, read_files, without_manifest
from support.fql.engine_store import EngineStore
from support.importing import ImportHarness
from support.store.harness import put_document

MINUTE_US = 60_000_000


@pytest.fixture
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(export_pages, "PAGE_DOCUMENTS_MAX", 2)


def push(store: EngineStore, text: str, name: str = "main.fsl") -> None:
    response = store.schema(SchemaRequest("update", ((name, text),)))
    assert 200 == response["status"], response


def database(schema: str, *queries: str) -> EngineStore:
    store = EngineStore()
    push(store, schema)
    for text in queries:
        store.data(f"{text}\nnull")
    return store


def test_layout_and_every_type_of_value(tmp_path: Path) -> None:
    schema = "// kept\ncollection Thing { compute twice = (t => 2) }\ncollection Empty {}\n"
    store = database(schema, 'Collection.create({ name: "Gone" })')
    thing = store.data("""Thing.create({
        id: "1", ttl: Time("2100-01-01T00:00:00Z"), int: 1, long: 9007199254740993, double: 2.0,
        nan: Math.NaN, text: "a\\nb", yes: true, bytes: Bytes("AAE="), date: Date("2020-01-02"),
        time: Time("2020-01-02T03:04:05.000000006Z"), now: TransactionTime(),
        list: [null, [Thing("9")]], odd: { "@int": "x" }, gone: Gone("3"), key: Key("4")
    }).ts""")
    store.data("Gone.definition.delete(); null")

    files = export(store, tmp_path)

    data_file = "collections/Thing/Thing_00_000000.jsonl"
    assert [data_file, "manifest.json", "schema/main.fsl"] == list(files)
    assert schema == files["schema/main.fsl"]
    manifest = json.loads(files["manifest.json"])
    assert 2 == manifest["format_version"]
    assert {"Credential": 0, "Empty": 0, "Thing": 1} == manifest["document_counts"]
    assert [data_file, "schema/main.fsl"] == manifest["object_keys"]
    assert [
        {
            "id": "1",
            "coll": {"@mod": "Thing"},
            "ts": {"@time": thing},
            "ttl": {"@time": "2100-01-01T00:00:00Z"},
            "int": {"@int": "1"},
            "long": {"@long": "9007199254740993"},
            "double": {"@double": "2.0"},
            "nan": {"@double": "NaN"},
            "text": "a\nb",
            "yes": True,
            "bytes": {"@bytes": "AAE="},
            "date": {"@date": "2020-01-02"},
            "time": {"@time": "2020-01-02T03:04:05.000000006Z"},
            "now": {"@time": thing},
            "list": [None, [{"@ref": {"id": "9", "coll": {"@mod": "Thing"}}}]],
            "odd": {"@object": {"@int": "x"}},
            "gone": {"@ref": {"id": "3", "coll": {"@mod": "Deleted"}}},
            "key": {"@ref": {"id": "4", "coll": {"@mod": "Key"}}},
        }
    ] == files[data_file]


def test_fields_with_reserved_names_are_nested_in_data(tmp_path: Path) -> None:
    store = database("collection Parcel { compute label = (p => 1) }")
    coll = store.world.view().schema.names["Parcel"]
    own = {"id": "P-17", "ttl": "long", "data": "inner", "label": "stored"}
    store.world.run(put_document(coll, 1, {**own, "town": "Ulm", "$floor": "third"}))

    [line] = documents(export(store, tmp_path), "Parcel")

    assert ["id", "coll", "ts", "town", "$floor", "data"] == list(line)
    assert ("1", own) == (line["id"], line["data"])


def test_pending_migration_is_applied(tmp_path: Path) -> None:
    store = database("collection Note { old: String }", 'Note.create({ old: "a" })')
    push(store, "collection Note {\n new: String\n migrations { move .old -> .new }\n}")

    [line] = documents(export(store, tmp_path), "Note")

    assert ("a", False) == (line["new"], "old" in line)


@pytest.mark.usefixtures("small_pages")
def test_changes_during_the_export_are_not_visible(tmp_path: Path) -> None:
    store = database(
        "collection A { n: Int }\ncollection B {}\ncollection C {}",
        "Array.sequence(1, 8).forEach(n => A.create({ id: ID(n), n: n }))",
        'B.create({ id: "1", to: C.create({ id: "1" }) })',
        'A.create({ id: "8", n: 8, ttl: Time.now().add(2, "minutes") })',
        'Credential.create({ document: B("1"), password: "old" })',
    )
    expected = export(store, tmp_path / "quiet")
    changes = [
        lambda: store.data('Credential.all().first()!.update({ password: "new" }); null'),
        lambda: store.data('A("7")!.delete(); A("6")!.update({ n: 0 }); A.create({ n: 9 }); null'),
        lambda: store.data('C.definition.update({ name: "D" }); null'),
        lambda: push(store, "collection A {\n m: Int\n migrations { move .n -> .m }\n}"),
        lambda: setattr(store, "now_us", store.now_us + 5 * MINUTE_US),
    ]

    def change(number: int) -> None:
        if number == 0:
            for step in changes:
                step()

    files = export(store, tmp_path / "busy", change)

    assert 8 == len(documents(expected, "A"))
    assert without_manifest(expected) == without_manifest(files)
    assert without_manifest(expected) != without_manifest(export(store, tmp_path / "later"))


def collect_garbage(store: EngineStore) -> None:
    planner, world = RemovalPlanner(store.world.schemas.at), store.world
    for _ in range(50):
        with world.kv.read() as reader:
            command = planner.next(reader, store.now_us)
        if command is not None:
            world.append(command)
            world.apply()


@pytest.mark.usefixtures("small_pages")
@pytest.mark.parametrize("history_days", [0, 1])
def test_export_that_outlasts_the_history_fails_and_leaves_nothing(
    tmp_path: Path, history_days: int
) -> None:
    store = database(
        f"collection A {{ history_days {history_days} }}",
        "Array.sequence(1, 6).forEach(n => A.create({ id: ID(n) }))",
    )

    def wait(number: int) -> None:
        if number == 3:  # after the credentials and the first page of A
            store.data("A.all().forEach(.delete())")
            store.now_us += 60 * MINUTE_US
            collect_garbage(store)

    if history_days:
        assert 5 == len(documents(export(store, tmp_path, wait), "A"))
    else:
        with pytest.raises(ExportFailed, match=r"A after 2 documents: .* Set `history_days`"):
            export(store, tmp_path, wait)
        assert [] == list(tmp_path.iterdir())


def test_history_that_is_shortened_during_the_last_page_fails_the_export(tmp_path: Path) -> None:
    store = database("collection A { history_days 1 }", "A.create({})")

    def shorten(number: int) -> None:
        if number == 3:  # the request that confirms A
            store.now_us += 60 * MINUTE_US
            store.data("A.definition.update({ history_days: 0 }); null")

    with pytest.raises(ExportFailed, match="no longer reaches back"):
        export(store, tmp_path, shorten)


def test_restore_during_the_export_fails_it(tmp_path: Path) -> None:
    store = database("collection A {}")

    def restore(_: int) -> None:
        store.engine = type(store.engine)(bytes(32), b"2", bytes, print)

    with pytest.raises(ExportFailed, match="recreated or restored"):
        export(store, tmp_path, restore)


def test_credentials_have_their_hashes_and_are_audited(tmp_path: Path) -> None:
    store = database(
        "collection User {}",
        'Credential.create({ document: User.create({ id: "1" }), password: "a" })',
        """Credential.create({ password: "expires with its user",
            document: User.create({ ttl: Time.now().add(1, "second") }) })""",
    )
    key = store.data('Key.create({ role: "admin" }) { id, secret }')
    http = EngineHttp(store, key["secret"])

    [line] = documents(export(http, tmp_path), "Credential")

    assert ["id", "coll", "ts", "document", "hashed_password"] == list(line)
    assert line["hashed_password"].startswith("$argon2id$")
    assert ["export.start", "export.credentials", "export.page"] == [
        action for action, _ in http.audit
    ]
    actor = {"type": "key", "id": key["id"], "role": "admin"}
    assert [actor] * 3 == [fields["actor"] for _, fields in http.audit]
    assert "argon2" not in str(http.audit)


@pytest.mark.parametrize("who", ["server", "server-readonly", "client", "@role/everything"])
def test_only_an_admin_may_export(tmp_path: Path, who: str) -> None:
    store = database("role everything { privileges Credential { read } }")
    with EngineHttp(store).client() as client:
        snapshot = client.post("/export/1/start").json()["snapshot"]
    page = {"snapshot": snapshot, "collection": SystemCollection.CREDENTIAL}

    with pytest.raises(cluster_client.RequestRefused, match="requires an admin secret"):
        export(EngineHttp(store, who), tmp_path)
    with EngineHttp(store, who).client() as client:
        assert 403 == client.post("/export/1/page", json=page).status_code


def test_no_other_system_collection_can_be_read() -> None:
    with EngineHttp(database("collection A {}", 'Key.create({ role: "admin" })')).client() as http:
        snapshot = http.post("/export/1/start").json()["snapshot"]
        readable = [
            number
            for number in (*range(16), 2**62)
            if http.post(
                "/export/1/page", json={"snapshot": snapshot, "collection": number}
            ).is_success
        ]

    assert [SystemCollection.CREDENTIAL] == readable


@pytest.mark.slow
def test_pages_and_files_are_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "FILE_BYTES", export_pages.PAGE_BYTES)
    store = database("collection A {}")
    coll = store.world.view().schema.names["A"]
    sizes = [600_000, 600_000, 8_000_000, 1]
    for number, size in enumerate(sizes):
        store.world.run(put_document(coll, number, {"text": "x" * size}))

    files = export(store, tmp_path, compress=True)

    assert [2, 1, 1] == [len(files[f"collections/A/A_00_00000{n}.jsonl.gz"]) for n in range(3)]
    assert sizes == [len(line["text"]) for line in documents(files, "A")]


def test_unsafe_names_stay_inside_the_destination(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The command does not rely on the server to refuse such names."""
    store = EngineStore()
    monkeypatch.setattr(endpoints, "check_file_names", lambda *_: None)
    push(store, "collection User {}\ncollection user {}", "../../escape.fsl")
    for number, name in enumerate(["..", "shop.orders"], 2000):
        store.world.define(number, {"name": name})
    for coll in store.world.view().schema.collections.values():
        store.world.run(put_document(coll, 1, {}))

    files = export(store, tmp_path / "a" / "b")

    assert [tmp_path / "a" / "b"] == list(tmp_path.glob("*/*"))
    names = {
        name.split("/")[1]: lines[0]["coll"]["@mod"]
        for name, lines in files.items()
        if name.startswith("collections/")
    }
    assert {"User", "user", "..", "shop.orders"} == set(names.values())
    assert 4 == len({folder.lower() for folder in names})
    assert "collection User {}" in files["schema/renamed.d/0-______escape.fsl"]


@pytest.mark.usefixtures("small_pages")
def test_temporary_failures_are_retried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retry_policy, "BACKOFF_S", 0.001)
    store = database("collection A {}", "Array.sequence(0, 5).forEach(_ => A.create({}))")

    def fail(number: int) -> httpx.Response | None:
        if number % 3 == 0:
            raise httpx.ReadError("reset")
        return httpx.Response(503) if number % 3 == 1 else None

    assert documents(export(store, tmp_path / "a"), "A") == documents(
        export(store, tmp_path / "b", fail), "A"
    )
    with pytest.raises(ExportFailed, match=r"no response from .* Run the same command again"):
        export(store, tmp_path / "c", fail, retry_s=0)


def test_destination_must_be_empty_and_is_marked_until_it_is_complete(tmp_path: Path) -> None:
    store, marked = database("collection A {}"), []

    files = export(store, tmp_path, lambda _: marked.append((tmp_path / "INCOMPLETE").exists()))

    assert ({True}, False) == (set(marked), "INCOMPLETE" in files)
    with pytest.raises(ExportFailed, match="not empty"):
        export(store, tmp_path)
    assert files == read_files(tmp_path)


def test_export_that_was_killed_is_not_imported(tmp_path: Path) -> None:
    def copy_unfinished(number: int) -> None:
        if number == 0:
            shutil.copytree(tmp_path / "running", tmp_path / "killed")

    export(database("collection A {}", "A.create({})"), tmp_path / "running", copy_unfinished)

    assert "was interrupted" in ImportHarness(tmp_path).run(tmp_path / "killed", status=1).output


def test_client_cannot_choose_the_time_of_a_page() -> None:
    http = EngineHttp(database("collection User {}", "User.create({})"))
    with http.client() as client:
        start = client.post("/export/1/start").json()
        page = {"collection": start["collections"][-1]["id"]}
        statuses = [
            client.post("/export/1/page", json={**page, "snapshot": snapshot}).status_code
            for shift_us in (0, -1, 1)
            for snapshot in [{**start["snapshot"], "ts": start["snapshot"]["ts"] + shift_us}]
        ]

    assert [200, 400, 400] == statuses
    assert ["export.start", "export.page"] == [action for action, _ in http.audit]
    assert ("User", 1) == (http.audit[1][1]["name"], http.audit[1][1]["count"])
