"""The law that an import revives no login without `--allow-access`.

The model is the set of users who could log in before the import. It may grow only by a first
import into an unused database, and a login that was revoked never returns.
"""

import random

import httpx
import pytest

from faunadb.cli.importer import run
from faunadb.store.history.mvcc_gc import RemovalPlanner
from support.effort import seeds
from support.exporting import export
from support.fql.engine_store import EngineStore
from support.fql.pushes import push
from support.importing import BCRYPT_HASH, ImportHarness, ref, tagged, write_export

USERS = ("1", "2", "3")
SCHEMA = "collection User {}\ncollection Note {}"
LOGINS = "User.where(user => Credential.byDocument(user) != null).map(.id).toArray()"
REVOCATIONS = (
    "User(id)?.delete()",
    "if (User(id).exists()) Credential.byDocument(User(id)!)?.delete()",
    "User(id)?.update({ ttl: Time.now() })",
    "User.all().forEach(.delete())",
)
REFUSAL = httpx.Response(400, json={"error": {"code": "invalid_request", "message": "stopped"}})


def users_with_passwords(folder, names=("User", "Credential")):
    records = {
        "User": [tagged("User", int(one)) for one in USERS],
        "Credential": [
            tagged("Credential", 10 + n, document=ref("User", n), hashed_password=BCRYPT_HASH)
            for n in map(int, USERS)
        ],
    }
    return write_export(folder, {name: records[name] for name in names}, SCHEMA)


def forget_history(store, days):
    """Let time pass, and remove every version that has been deleted or has expired."""
    store.now_us += days * 86_400_000_000
    planner = RemovalPlanner(store.world.schemas.at)
    for _ in range(60):
        with store.world.kv.read() as reader:
            command = planner.next(reader, store.now_us)
        if command is not None:
            store.world.append(command)
            store.world.apply()


def logins(store, who="admin"):
    return set(store.data(LOGINS, who))


def stop_after(importer, count):
    last = importer.batches_count + count
    importer.after_batch = lambda number: REFUSAL if count and number >= last else None


@pytest.fixture
def tenant(tmp_path, monkeypatch):
    """An importer for a child database, with one record in each batch."""
    monkeypatch.setattr(run, "RECORDS_MAX", 1)
    importer = ImportHarness(tmp_path, who="shop:admin")
    importer.store.data("Database.create({ name: 'shop' }).name")
    return importer


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(4, 40, 300))
def test_no_sequence_of_imports_revives_a_revoked_login(tenant, folder, tmp_path, seed):
    rng = random.Random(seed)
    store, who = tenant.store, tenant.who
    sources = [users_with_passwords(folder), users_with_passwords(tmp_path / "users", ["User"])]
    tenant.run(folder)
    assert set(USERS) == logins(store, who)

    for _ in range(4):
        if rng.random() < 0.2:
            store.data("User.definition.delete()", who)
            store.data("Collection.create({ name: 'User' }).name", who)
        else:
            store.data(rng.choice(REVOCATIONS), who, id=rng.choice(USERS))
        if rng.random() < 0.5:
            forget_history(store, rng.choice([1, 40]))
        before = logins(store, who)
        options = rng.choice(sources), "--import-id", rng.choice(["", "again"])

        for count in (rng.randrange(5), 0):
            stop_after(tenant, count)
            tenant.run(*options, status=None)
            assert before == logins(store, who)

    tenant.run(folder, "--allow-access", "--import-id", "allowed", status=None)
    assert set(USERS) == logins(store, who)


@pytest.mark.parametrize("batches", [1, 3, 5])
def test_first_import_needs_no_option_when_it_is_resumed(tenant, folder, batches):
    tenant.store.data("Collection.create({ name: 'User' }).name", tenant.who)
    stop_after(tenant, batches)
    tenant.run(users_with_passwords(folder), "--concurrency", "1", status=1)
    stop_after(tenant, 0)

    tenant.run(folder)

    assert set(USERS) == logins(tenant.store, tenant.who)


def test_database_with_other_documents_gets_no_login_and_a_dry_run_warns(importer, folder):
    push(importer.store, SCHEMA)
    importer.store.data("Note.create({}).id")
    users_with_passwords(folder)

    assert "--allow-access" in importer.run(folder, "--dry-run").stdout
    importer.run(folder, status=3)

    assert set() == logins(importer.store)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_child_deleted", [False, True])
def test_database_without_any_trace_of_its_users_knows_its_own_export(
    tmp_path, folder, is_child_deleted
):
    store = EngineStore()
    store.data("Database.create({ name: 'shop' }).name")
    store.data("Database.create({ name: 'eu' }).name", "shop:admin")
    who = "shop:eu:admin"
    store.data("Collection.create({ name: 'User' }).name", who)
    user = "User.create({ id: 1 })"
    store.data(f"Credential.create({{ document: {user}, password: 'open sesame' }}).id", who)
    export(store, folder)
    store.data("User(1)!.delete()", who)
    if is_child_deleted:
        store.data("Database.byName('eu')!.delete()", "shop:admin")
    forget_history(store, 1)
    importer = ImportHarness(tmp_path, store)

    importer.run(folder, status=3)
    assert set() == logins(store, who)

    importer.run(folder, "--allow-access")
    assert {"1"} == logins(store, who)
