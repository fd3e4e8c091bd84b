"""Tests of cursors and event sources while the caller's secret, document or schema changes.

`test_non_interference.py` checks that a later grant reveals nothing. Most tests here check that the
caller loses nothing that it could always read.
"""

import json
from typing import Any

import pytest

from faunadb.fql.auth.access_providers import jwt_secret_claim
from faunadb.model.schema import ROOT
from faunadb.node.requests import Caller, FeedRequest
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.keyspace import keys
from support.fql import engine_store
from support.fql.engine_store import SECOND_US, EngineStore

PAGE = "Note.all().map(.n).paginate(1).after"
SOURCE = "Note.all().map(.n).eventSource()"
LOGIN = "Token.create({ document: User(1) }).secret"
UNRELATED = (
    "User(1)!.update({ seen: Time.now() })",
    'Collection.create({ name: "Other" })',
    'Role.create({ name: "extra", membership: { resource: "User" } })',
    'Role.byName("staff")!.update({ name: "renamed" })',
    'Role.byName("staff")!.update({ data: { note: 1 } })',
    'Note.definition.update({ indexes: { byN: { terms: [{ field: "n" }] } } })',
)


@pytest.fixture
def store() -> EngineStore:
    store = EngineStore()
    store.data("""Collection.create({ name: "User" })
        Collection.create({ name: "Note", history_days: 1 })""")
    store.data("""Role.create({ name: "staff",
          membership: { resource: "User", predicate: "u => u.staff" },
          privileges: { resource: "Note", actions: { read: "n => n.n > 0" } } })
        User.create({ id: 1, staff: true })
        [1, 2].forEach(n => Note.create({ id: n, n: n }))""")
    return store


def events(store: EngineStore, token: str, who: str) -> Any:
    page = store.feed(FeedRequest(token, 16), who)
    return page.get("invalid") or [int(event["data"]["@int"]) for event in page["events"]]


def forget_history(store: EngineStore, name: str) -> None:
    """Let the history of a collection with one document expire, and remove its old versions."""
    store.now_us += HISTORY_MIN_US + SECOND_US
    prefix = keys.collection_prefix(ROOT, store.world.view().schema.names[name].id)
    with store.world.kv.write() as writer:
        _newest, *older = (key for key, _ in writer.scan(prefix, keys.successor(prefix)))
        assert older
        writer.delete_many(older)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("change", UNRELATED)
def test_pages_and_events_survive_an_unrelated_change(store: EngineStore, change: str) -> None:
    user = store.data(LOGIN)
    cursor = store.data(PAGE, user)
    own, foreign = store.data(SOURCE, user), store.data(SOURCE, "server")
    store.data("Note(2)!.update({ n: 3 })")
    store.data(change)
    store.data("Note(2)!.update({ n: 4 })")

    for who in (user, store.data(LOGIN)):
        assert [2] == store.data("Set.paginate(c).data", who, c=cursor)
        assert [3, 4] == events(store, own, who)
        assert [3, 4] == events(store, foreign, who)


def test_events_are_omitted_only_while_the_role_was_lost(store: EngineStore) -> None:
    user = store.data(LOGIN)
    source = store.data(SOURCE, user)
    for n, is_staff in ((3, True), (4, False), (5, True)):
        store.data("User(1)!.update({ staff: staff })", staff=is_staff)
        store.data("Note.create({ n: n })", n=n)

    assert [3, 5] == events(store, source, user)

    store.data("""Role.byName("staff")!.update({
        privileges: { resource: "Note", actions: { read: true, history_read: true } } })""")
    assert [3, 4, 5] == events(store, source, user)


def test_missing_history_of_the_identity_loses_nothing_silently(store: EngineStore) -> None:
    user = store.data(LOGIN)
    cursor = store.data(PAGE, user)
    own, foreign = store.data(SOURCE, user), store.data(SOURCE, "server")
    store.data("Note(2)!.update({ n: 3 })")
    store.data("User(1)!.update({ seen: true })")
    forget_history(store, "User")

    assert [3] == store.data("Set.paginate(c).data", user, c=cursor)
    (event,) = store.feed(FeedRequest(own, 16), user)["events"]
    assert "An event depends on `User`" in event["error"]["message"]
    assert "are no longer known" in events(store, foreign, user)


def test_new_key_continues_events_but_not_the_snapshot_of_a_page(store: EngineStore) -> None:
    old = store.data('Key.create({ role: "staff" }).secret')
    cursor, own, foreign = store.data(PAGE, old), store.data(SOURCE, old), store.data(SOURCE)
    store.data("Note(2)!.update({ n: 3 })")
    new = store.data('Key.create({ role: "staff" }).secret')
    store.data("Note(2)!.update({ n: 4 })")

    assert [2] == store.data("Set.paginate(c).data", old, c=cursor)
    assert [4] == store.data("Set.paginate(c).data", new, c=cursor)
    assert [3, 4] == events(store, own, new)
    assert [4] == events(store, foreign, new)


def test_new_claims_of_a_jwt_apply_from_its_time_of_issue(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    audience = store.data("""Role.create({ name: "r", privileges: {
          resource: "Note", actions: { read: "n => n.n <= Query.token().level" } } })
        AccessProvider.create({ name: "p", issuer: "https://id", jwks_uri: "https://id/keys",
          roles: "r" }).audience""")
    callers = {"admin": Caller()}
    monkeypatch.setattr(engine_store, "caller_of", callers.__getitem__)

    def sign(name: str, level: int) -> None:
        claims = {"iss": "https://id", "aud": audience, "exp": 2**40, "sub": "ada", "level": level}
        payload = json.dumps(claims | {"iat": store.now_us / SECOND_US + 0.5}).encode()
        callers[name] = Caller("", claim=jwt_secret_claim(payload, "https://id/keys", 0))

    sign("low", 1)
    cursor = store.data("[0, 1].toSet().map(_ => Note(2)?.n).paginate(1).after", "low")
    own_note = store.data("[0, 1].toSet().map(_ => Note(1)?.n).paginate(1).after", "low")
    source = store.data(SOURCE, "low")
    store.data("Note(2)!.update({ n: 3 }); Note.create({ n: 1 })")
    sign("high", 9)
    store.data("Note.create({ n: 4 })")

    assert [3] == store.data("Set.paginate(c).data", "high", c=cursor), "the current version"
    sign("renewed", 1)
    store.data("Note(1)!.update({ n: 0 })")
    assert [1] == store.data("Set.paginate(c).data", "renewed", c=own_note)
    assert [1, 4, 0] == events(store, source, "high")
