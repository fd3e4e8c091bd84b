"""Read-only and disabled databases on in-memory members (safety rule 47)."""

import json
from typing import Any

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.requests import Bulk, Caller, FeedRequest, Import, Kind, Query, SchemaCall
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, request, run_workers
from support.node.live import LiveCluster

REFUSED = "read_only_database"
IN_WORKER = "'a'.matches('(a*)*'); "
UNLIMITED = "secret:tenant/shop:@unlimited"
FILES = (("main.fsl", "collection Note {}\ncollection Other {}"),)
IMPORT = {"action": "documents", "collection": "Note", "key": "", "origin": "json"}
BULK = {"collection": "Note", "where": "note => true", "action": "note => note.delete()"}
WRITES: list[str | Kind] = [
    "Note.create({})",
    "Note.byId(1)!.update({ n: 1 })",
    "Note.byId(1)!.delete()",
    IN_WORKER + "Note.create({})",
    "Note.definition.delete()",
    "Function.create({ name: 'f', body: '() => 1' })",
    "Database.create({ name: 'child' })",
    "Key.create({ role: 'admin' })",
    "Token.create({ document: Note.byId(1) })",
    "Credential.create({ document: Note.byId(1) })",
    "Token.all().forEach(.delete()); Note.byId(1)!.delete()",
    SchemaCall(SchemaRequest("update", FILES)),
    SchemaCall(SchemaRequest("update", FILES, staged=True)),
    Import(json.dumps(IMPORT).encode() + b"\n{}"),
    Bulk(json.dumps({"change": BULK, "step": "begin"}).encode()),
]


def caller(secret: str) -> Caller:
    return Authenticator("secret").caller(f"Bearer {secret}")


def code_of(outcome: Any) -> str:
    return "ok" if outcome.http_status == 200 else str(json.loads(outcome.data)["code"])


class Shop:
    """The database `tenant/shop`, with a key and a token. Requests go through a follower."""

    def __init__(self, cluster: Cluster) -> None:
        cluster.tick(2 * SECONDS)
        self.cluster = cluster
        self.leader = cluster.leaders()[-1]
        self.follower = cluster.others(self.leader)[0]
        data = self.leader.data
        data("Database.create({ name: 'tenant' })")
        data("Database.create({ name: 'shop' })", caller=caller("secret:tenant:admin"))
        root = caller(UNLIMITED)
        data("Collection.create({ name: 'Note' })", caller=root)
        self.key = data("Key.create({ role: 'admin' }).secret", caller=root)
        self.token = data("Token.create({ document: Note.create({ id: 1 }) }).secret", caller=root)

    def set_mode(self, mode: str | None) -> None:
        self.leader.data(f"Database.byName('tenant')!.update({{ mode: {json.dumps(mode)} }})")

    def send(self, kind: str | Kind, secret: str = "", **options: Any) -> str:
        """Return "ok" or the error code of a request, by default with the admin key."""
        kind = query(kind).kind if isinstance(kind, str) else kind
        outcomes = self.follower.submit(Query(kind, caller(secret or self.key), **options))
        while not outcomes:
            self.cluster.tick()
            for host in self.cluster.hosts:
                run_workers(host)
        return code_of(outcomes[0])

    def data(self, text: str) -> Any:
        return self.follower.data(text, caller=caller(UNLIMITED))


@pytest.fixture
def shop(three: Cluster) -> Shop:
    return Shop(three)


def test_every_write_is_refused(shop: Shop) -> None:
    for mode, secret in (("read_only", shop.key), ("disabled", "secret:tenant/shop:admin")):
        shop.set_mode(mode)

        assert [REFUSED] * len(WRITES) == [shop.send(each, secret) for each in WRITES]

    assert [1, 1] == shop.data("[Note.all().count(), Token.all().count()]")
    assert "ok" == shop.send("A.create({})", "secret")
    shop.set_mode(None)
    assert "ok" == shop.send("Note.create({})")


def test_read_only_database_serves_reads_and_revokes_secrets(shop: Shop) -> None:
    shop.set_mode("read_only")

    assert "ok" == shop.send("Note.byId(1) ?? Note.create({})")
    assert "ok" == shop.send(SchemaCall(SchemaRequest("diff", FILES, diff="summary")))
    assert "ok" == shop.send("Token.all().forEach(.delete()); Key.all().forEach(.delete())")
    assert ["unauthorized"] * 2 == [shop.send("1", each) for each in (shop.key, shop.token)]


def test_unlimited_scope_writes_only_secrets_unless_the_database_is_disabled(shop: Shop) -> None:
    shop.set_mode("read_only")
    assert "ok" == shop.send("Key.create({ role: 'server' })", UNLIMITED)
    assert REFUSED == shop.send("Note.create({})", UNLIMITED)

    shop.set_mode("disabled")
    assert "ok" == shop.send("Note.create({})", UNLIMITED)


def test_disabled_database_rejects_cached_secrets_until_it_is_enabled(shop: Shop) -> None:
    above = shop.leader.data("Key.create({ role: 'admin', database: 'tenant' }).secret")
    feed = FeedRequest(shop.data("Note.all().eventSource()"), 16)
    secrets = shop.key, shop.token, above, f"{above}:shop:server"
    requests = [(text, each) for each in secrets for text in ("1", IN_WORKER + "1")]

    for mode, expected in (("read_only", "ok"), ("disabled", "unauthorized"), (None, "ok")):
        shop.set_mode(mode)

        assert {expected} == {shop.send(*each) for each in requests}
        assert expected == shop.send(feed)


@pytest.mark.slow
def test_live_query_ends_only_when_its_database_is_disabled(shop: Shop) -> None:
    live = LiveCluster(shop.cluster)
    client = live.subscribe(shop.follower, shop.key, notes="Note.all().count()")

    for mode in ("read_only", "disabled"):
        shop.set_mode(mode)
        live.run(SECONDS)

        assert (mode == "disabled") == client.has_ended


@pytest.mark.parametrize(("mode", "code"), [("read_only", REFUSED), ("disabled", "unauthorized")])
def test_write_in_a_worker_commits_before_the_change_or_fails(
    shop: Shop, mode: str, code: str
) -> None:
    assert "ok" == shop.send(IN_WORKER + "Note.create({})")
    outcomes = shop.leader.submit(query(IN_WORKER + "Note.create({})", caller=caller(shop.key)))
    shop.cluster.pump()
    deliver = shop.leader.workers.evaluate()

    shop.set_mode(mode)
    deliver()
    shop.cluster.tick()
    run_workers(shop.leader)

    assert [code] == list(map(code_of, outcomes))
    assert 2 == shop.data("Note.all().count()")


def test_retry_of_an_applied_write_is_not_refused(shop: Shop) -> None:
    request_id = request(shop.leader)
    shop.send("Note.create({})", request=request_id)
    shop.set_mode("read_only")

    assert "ok" == shop.send("Note.create({})", request=request_id)


def test_index_build_completes_in_a_read_only_database(shop: Shop) -> None:
    shop.send("Set.sequence(0, 300).forEach(n => Note.create({ n: n }))")
    shop.data("Note.definition.update({ indexes: { byN: { terms: [{ field: '.n' }] } } })")
    shop.set_mode("read_only")
    assert "complete" != shop.data("Note.definition.indexes.byN?.status")

    shop.cluster.tick(3 * SECONDS)

    assert "complete" == shop.data("Note.definition.indexes.byN?.status")


def test_mode_ts_is_the_time_of_the_last_change_of_the_mode(one: Host) -> None:
    one.cluster.tick(2 * SECONDS)
    database = "Database.byName('shop')!"
    one.data("Database.create({ name: 'shop', mode: 'disabled' }).update({ data: {} })")
    change: Any = one.execute(database + ".update({ mode: 'read_only' })")

    one.data(database + ".update({ mode: 'read_only', mode_ts: null, data: { n: 1 } })")
    one.data(database + ".replace({ name: 'shop', mode: 'read_only' })")
    forged = one.execute(database + ".update({ mode_ts: Time.now() })")

    assert "constraint_failure" == code_of(forged)
    assert change.txn_ts == one.data(database + ".mode_ts?.toMicros()")


def test_mode_is_accepted_at_the_lowest_feature_level() -> None:
    create = "Database.create({ name: 'shop', mode: 'read_only' })"
    cluster = Cluster(3)
    cluster.hosts[2].state.supported_feature_level = 1
    leader = cluster.elect()
    cluster.tick(2 * SECONDS)

    assert "ok" == code_of(leader.execute(create))
