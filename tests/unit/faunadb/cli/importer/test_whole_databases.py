"""Exports with child databases and access providers, and imports after a deletion."""

import json
import shutil

import pytest

from faunadb.cli.export.writer import ExportFailed
from support.exporting import EngineHttp, export
from support.fql.engine_store import EngineStore
from support.importing import BCRYPT_HASH, PASSWORD, ImportHarness, ref, tagged, write_export

# The names are those of an export's own folders, of skipped folders, or differ only in case.
PATHS = ["", "eu", "EU", "eu:schema", "eu:schema:collections", "node_modules", "databases"]
VERIFY = "Credential.byDocument(Customer('1'))?.verify(p)"


def admin(path: str) -> str:
    return f"{path}:admin".removeprefix(":")


def tree(paths: list[str]) -> EngineStore:
    store = EngineStore()
    for path in paths:
        parent, _, name = path.rpartition(":")
        if name:
            fields = {"name": name, "protected": True, "limits": {"databases": 5}}
            store.data("Database.create(fields).name", admin(parent), fields=fields)
        store.data("Collection.create({ name: 'Note' }).name", admin(path))
        store.data("Note.create({ id: '1', path: path }).id", admin(path), path=path)
    return store


@pytest.mark.slow
def test_every_descendant_returns_with_its_settings(importer, folder):
    source = tree(PATHS)
    files = export(source, folder)
    archive = shutil.make_archive(str(folder), "zip", folder.parent, folder.name)

    assert "eu/schema would be created" in importer.run(archive, "--dry-run").stdout
    assert 0 == importer.store.data("Database.all().count()")
    result = json.loads(importer.run(archive, "-o", "json").stdout)

    query = "[Note.all() { path, ts }, Database.all() { name, protected, limits }]"
    for who in map(admin, PATHS):
        assert source.data(query, who) == importer.store.data(query, who)
    assert {path.replace(":", "/") for path in PATHS[1:]} == set(result["databases"])
    manifests = [json.loads(text) for name, text in files.items() if name.endswith(".json")]
    assert 1 == len({each["snapshot_ts"] for each in manifests})
    assert {2} == {each["format_version"] for each in manifests}


def test_only_the_owner_can_read_the_files_of_an_export(folder):
    files = export(tree(PATHS[:2]), folder)

    assert {0o600} == {(folder / name).stat().st_mode & 0o777 for name in files}


def test_snapshot_of_a_child_is_valid_only_there_and_within_its_history():
    store = tree(PATHS[:3])

    def start(path, **body):
        with EngineHttp(store, admin(path)).client() as client:
            return client.post("/export/1/start", json=body)

    snapshot = start("").json()["children"][0]["snapshot"]

    assert [400, 200, 400] == [start(path, snapshot=snapshot).status_code for path in PATHS[:3]]
    store.now_us += 3_600_000_000
    assert 400 == start("eu", snapshot=snapshot).status_code


def test_child_that_is_deleted_during_the_export_fails_it(folder):
    store = tree(PATHS[:2])

    def delete(_):
        store.data("Database.byName('eu')?.delete(); null")

    with pytest.raises(ExportFailed, match="eu/Credential"):
        export(store, folder, delete)
    assert [] == list(folder.iterdir())


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("removed", "source", "status"),
    [
        ("databases/eu.1", "", 3),
        ("databases/eu.1/collections", "", 3),
        ("databases/eu.1/schema", "", 3),
        ("manifest.json", "", 1),
        ("manifest.json", "databases", 1),
    ],
)
def test_partial_export_is_neither_a_success_nor_merged(importer, folder, removed, source, status):
    export(tree(PATHS[:3]), folder)
    (folder / removed).rename(folder.parent / "removed")

    assert "verified" not in importer.run(folder / source, status=status).stdout


def test_only_a_changed_audience_is_reported(importer, folder):
    store = tree(PATHS[:2])
    fields = {"name": "idp", "issuer": "https://a.example", "jwks_uri": "https://a.example/keys"}
    old = store.data("AccessProvider.create(fields).audience", "eu:admin", fields=fields)
    export(store, folder)
    importer.store.data("Database.create({ name: 'other' }).name")

    output = importer.run(folder).stdout

    new = importer.store.data("AccessProvider.byName('idp')!.audience", "eu:admin")
    assert f"idp has the audience {new}. Its exported audience is {old}." in output
    assert "audience" not in ImportHarness(importer.folder, store).run(folder).stdout


@pytest.fixture
def shop(importer, folder):
    customer = ref("Customer", 1)
    collections = {
        "Customer": [tagged("Customer", 1)],
        "Order": [tagged("Order", 1, by=[{"customer": customer}])],
        "Credential": [tagged("Credential", 7, document=customer, hashed_password=BCRYPT_HASH)],
    }
    importer.run(write_export(folder, collections))
    return importer.store


@pytest.mark.sampled(1)
@pytest.mark.parametrize("import_id", ["", "new"])
def test_deleted_collection_returns_with_passwords_but_no_tokens(importer, folder, shop, import_id):
    token = shop.data("Token.create({ document: Customer('1') }).secret")
    for _ in range(2):
        shop.data("Customer.definition.delete(); null")

        options = "--allow-access", "--import-id", import_id
        result = importer.run(folder, *options, "-o", "json", status=3)

        counts = json.loads(result.stdout)["collections"]
        assert shop.data(VERIFY, p=PASSWORD)
        assert 1 == counts["Credential"]["imported"]
        assert 1 == counts["Order"]["dangling"]
        assert 401 == shop.query("1", token)["status"]
    shop.data("Order('1')!.update({ by: [{ customer: Customer('1') }] }).id")
    importer.run(folder, "--import-id", import_id)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("import_id", ["", "new"])
@pytest.mark.parametrize(
    ("change", "successor"),
    [
        ("update({ name: 'Former' })", "null"),
        ("delete()", "Customer.create({ id: '1', other: true })"),
        ("delete()", "Credential.create({ document: Customer.create({ id: '1' }) })"),
    ],
)
def test_live_identity_keeps_its_credential(importer, shop, import_id, change, successor):
    shop.data(f"Customer.definition.{change}; null")
    shop.data("Collection.create({ name: 'Customer' }).name")
    shop.data(successor)
    before = shop.data("Credential.all() { id, ts, document }")

    importer.run(importer.folder / "export", "--import-id", import_id, status=3)

    assert before == shop.data("Credential.all() { id, ts, document }")


def test_corrected_export_does_not_bring_back_a_deleted_password(importer, folder, shop):
    shop.data("Credential.all().forEach(.delete())")
    credential = tagged("Credential", 7, document=ref("Customer", 1), hashed_password=BCRYPT_HASH)

    importer.run(write_export(folder, {"Credential": [credential | {"data": {}}]}), status=3)

    assert 0 == shop.data("Credential.all().count()")


def test_new_documents_do_not_hide_one_that_stays_deleted(importer, folder, shop):
    shop.data("Order('1')!.delete(); Order.create({}).id")

    assert "Order: 1 documents were deleted" in importer.run(folder, status=3).stdout
