"""Tests of the stored form of passwords."""

import bcrypt
import pytest
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from faunadb.fql.auth.passwords import is_current, password_matches
from faunadb.fql.catalog import system_collections
from faunadb.model.schema import ROOT, SystemCollection
from support.fql.engine_store import EngineStore

SALT = b"s" * 16
BCRYPT = bcrypt.hashpw(b"sesame", bcrypt.gensalt(4)).decode()
CHEAP = Argon2id(salt=SALT, length=32, iterations=1, lanes=1, memory_cost=8).derive_phc_encoded(
    b"sesame"
)
CREATE = "Credential.create({ id: 1, document: User.create({ id: 1 }), password: 'sesame' })"


@pytest.fixture
def store() -> EngineStore:
    store = EngineStore()
    store.data("Collection.create({ name: 'User' })")
    return store


def create_with_hash(store: EngineStore, stored: object) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(system_collections, "password_hash", lambda *_: stored)
        store.data(CREATE)


def stored_hash(store: EngineStore) -> object:
    with store.world.kv.read() as reader:
        ts, world = store.now_us, store.world
        view = store.engine.view(
            reader, lambda number: world.schemas.at(reader, number, ts), ts, world.ids.generate
        )
        credential = view.secret(ROOT, SystemCollection.CREDENTIAL, 1)
    assert credential is not None
    return credential.data["password_hash"]


def test_password_is_stored_as_a_phc_string(store: EngineStore) -> None:
    store.data(CREATE)
    stored = stored_hash(store)

    assert str(stored).startswith("$argon2id$v=19$m=19456,t=2,p=1$")
    store.data("Credential.byId(1)!.login('sesame')")
    assert stored == stored_hash(store)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("old", [BCRYPT, CHEAP], ids=["bcrypt", "lower cost"])
def test_login_upgrades_an_older_hash(store: EngineStore, old: object) -> None:
    """The caller needs no privilege to write the credential."""
    create_with_hash(store, old)
    store.data("""Role.create({ name: 'door', privileges: [
        { resource: 'Credential', actions: { read: true } },
        { resource: 'Token', actions: { create: true } }] })""")

    assert "invalid_secret" == store.error("Credential.byId(1)!.login('wrong')", "@role/door")
    assert old == stored_hash(store)
    store.data("Credential.byId(1)!.login('sesame').secret", "@role/door")

    assert is_current(stored_hash(store))
    assert password_matches("sesame", stored_hash(store))


def test_previous_password_neither_logs_in_nor_returns(store: EngineStore) -> None:
    create_with_hash(store, BCRYPT)
    then = f'Time.epoch({store.now_us}, "microseconds")'
    store.data("Credential.byId(1)!.update({ password: 'new' })")
    changed = stored_hash(store)

    old = f"let old = at ({then}) {{ Credential.byId(1)! }}\n"

    assert "invalid_secret" == store.error(old + "old.login('sesame')")
    assert store.data(old + "old.login('new').secret")
    assert changed == stored_hash(store)


@pytest.mark.parametrize("stored", [None, "", "$", "sesame", "$2a$05$abc", "$argon2id$x", b""])
def test_missing_or_unknown_hash_matches_nothing(stored: object) -> None:
    assert not password_matches("sesame", stored)


def test_empty_password_is_refused(store: EngineStore) -> None:
    assert "constraint_failure" == store.error(CREATE.replace("sesame", ""))
    create_with_hash(store, CHEAP)
    assert "constraint_failure" == store.error("Credential.byId(1)!.update({ password: '' })")


def test_query_cannot_try_many_passwords(store: EngineStore) -> None:
    create_with_hash(store, CHEAP)
    guesses = "Array.sequence(0, count).map(n => Credential.byId(1)!.verify(n.toString()))"

    assert [False] * 5 == store.data(guesses, count=5)
    assert "invalid_request" == store.error(guesses, count=6)
    assert store.data("Credential.byId(1)!.verify('sesame')")


def test_repeated_check_notices_a_changed_password(store: EngineStore) -> None:
    create_with_hash(store, CHEAP)

    assert [True, False] == store.data("""let c = Credential.byId(1)!
        [c.verify('sesame'), c.update({ password: 'new' }).verify('sesame')]""")
