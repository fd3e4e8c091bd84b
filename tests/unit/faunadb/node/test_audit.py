"""Tests of the audit entries of transactions, on a cluster of three members."""

import asyncio
import json
import re
from typing import Any

import msgspec
import pytest

from faunadb.api.auth.failures import DATABASE_REPORTED_MAX, FailedAuthentications
from faunadb.api.endpoints.exports import ExportEndpoints
from faunadb.errors import InvalidRequest, TooManyPending
from faunadb.fql.auth.access_providers import jwt_secret_claim
from faunadb.fql.auth.credentials import decode_secret
from faunadb.fql.auth.database_scope import DATABASE_DEPTH_MAX
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.exports import ExportRequest
from faunadb.model.audit import Actor, Denial
from faunadb.model.codec import QueryResponse
from faunadb.model.limits import NAME_CHARACTERS_MAX
from faunadb.node.audit import audit_entries
from faunadb.node.query import audit_record
from faunadb.node.requests import Caller, Export, Import, Query, SchemaCall
from faunadb.node.tenants import audit_budget
from faunadb.raft.entries import Entry
from faunadb.server.monitoring import audit_log
from faunadb.server.process.log import Logger
from support.node.cluster import Cluster, query
from support.node.helpers import request, statuses, value


class Audited:
    """A cluster whose members all append to `entries`. Queries go through a follower."""

    def __init__(self) -> None:
        self.cluster = Cluster(3)
        self.leader = self.cluster.elect()
        self.entries: list[Entry] = []
        for host in self.cluster.hosts:
            host.member.on_audited = self.entries.append

    def submit(self, submitted: Query) -> Any:
        outcomes = self.cluster.others(self.leader)[0].submit(submitted)
        self.cluster.pump()
        while busy := [host for host in self.cluster.hosts if host.workers.jobs]:
            busy[0].workers.evaluate()()
            self.cluster.pump()
        return outcomes[0]

    def run(self, text: str, **options: Any) -> Any:
        outcome = self.submit(query(text, **options))
        assert [200] == statuses([outcome]), (text, outcome)
        return value(outcome)

    def take(self) -> list[dict[str, Any]]:
        lines = [line for entry in self.entries for line in audit_entries(entry)]
        self.entries.clear()
        return [{"action": action, **fields} for action, fields in lines]

    def take_names(self) -> list[str]:
        return sorted(f"{line['action']} {line.get('name', '')}".strip() for line in self.take())


@pytest.fixture
def audited() -> Audited:
    return Audited()


def caller(secret: str) -> Caller:
    return Caller("", claim=decode_secret(secret))


def test_retried_change_is_reported_once_with_its_origin(audited: Audited) -> None:
    options = {"request": request(audited.leader), "source": "10.0.0.9"}
    first = audited.submit(query("Role.create({ name: 'r' }); null", **options))
    audited.run("Role.create({ name: 'r' }); null", attempt=2, **options)

    assert [
        {
            "action": "role.create",
            "database": "/",
            "name": "r",
            "actor": {"type": "root"},
            "source": "10.0.0.9",
            "id": f"{first.txn_ts}-0",
        }
    ] == audited.take()


def test_only_committed_catalog_changes_are_reported(audited: Audited) -> None:
    audited.run("Collection.create({ name: 'A' })")
    assert ["collection.create A"] == audited.take_names()

    aborted = query("Key.create({ role: 'admin' }); abort(0)", attempt=2)
    assert [400] == statuses([audited.submit(aborted)])
    audited.run("Key.create({ role: 'admin' }).delete(); A.create({})")

    assert [] == audited.take()


def test_indirect_changes_are_reported_without_secrets(audited: Audited) -> None:
    audited.run("Database.create({ name: 'shop' })")
    key = audited.run("Key.create({ role: 'admin', database: 'shop', data: { note: 'private' } })")
    shop = caller(key["secret"])
    audited.run("Role.create({ name: 'old' })", caller=shop)
    inner = audited.run("Key.create({ role: 'old' }).id", caller=shop)
    audited.run("Role.byName('old')!.update({ name: 'new' })", caller=shop)
    audited.run("Database.byName('shop')!.delete()")

    lines = audited.take()
    assert [
        ("database.create", "/", "shop"),
        ("key.create", "/", key["id"]),
        ("role.create", "/shop", "old"),
        ("key.create", "/shop", inner),
        ("role.update", "/shop", "new"),
        ("key.update", "/shop", inner),
        ("key.delete", "/", key["id"]),
        ("database.delete", "/", "shop"),
    ] == [(line["action"], line["database"], line["name"]) for line in lines]
    assert ("admin", "shop") == (lines[1]["role"], lines[1]["key_database"])
    assert ("old", ("name",)) == (lines[4]["previous_name"], lines[4]["fields"])
    assert {"type": "key", "id": key["id"], "role": "admin"} == lines[4]["actor"]
    assert key["secret"] not in str(lines)
    assert "private" not in str(lines)


def test_tokens_and_passwords_are_reported_without_secrets(audited: Audited) -> None:
    audited.run("Collection.create({ name: 'User' })")
    audited.take()
    audited.run("Credential.create({ document: User.create({ id: 7 }) })")
    audited.run("Credential.byDocument(User(7))!.update({ password: 'tangerine' })")
    secret = audited.run("Credential.byDocument(User(7))!.login('tangerine').secret")
    audited.run("User(7)!.delete()")

    lines = audited.take()
    assert ["credential.create", "credential.update", "token.create"] == [
        line["action"] for line in lines[:3]
    ]
    assert {"credential.delete", "token.delete"} == {line["action"] for line in lines[3:]}
    assert {"User/7"} == {line["identity"] for line in lines}
    assert ("password_hash",) == lines[1]["fields"]
    assert not [word for word in (secret, "tangerine", "argon2") if word in str(lines)]


def test_denied_changes_are_counted_with_their_actor(audited: Audited) -> None:
    audited.run("Collection.create({ name: 'A' }); Role.create({ name: 'r' })")
    audited.run("Credential.create({ id: 1, document: A.create({ id: 1 }) })")
    key = audited.run("Key.create({ role: 'server-readonly' })")
    attempts = [
        *(query(f"{name}.create({{ name: 'x' }})") for name in ("Role", "Database", "Function")),
        *[query("Key.create({ role: 'admin' })")] * 2,
        query("Token.create({ document: A(1) })"),
        query("Credential(1)!.update({ password: 'x' })"),
        query("A.definition.delete()"),
        Query(SchemaCall(SchemaRequest("update"))),
        Query(Import(b"")),
        query("A.create({})"),
    ]
    lines: list[dict[str, Any]] = []
    failures = FailedAuthentications(lambda action, more: lines.append({"action": action, **more}))

    for attempt in attempts:
        outcome = audited.submit(msgspec.structs.replace(attempt, caller=caller(key["secret"])))
        failures.count_denial(outcome, "10.0.0.9")
    failures.report()

    assert [
        "role.create", "database.create", "function.create", "key.create", "token.create",
        "credential.update", "collection.delete", "schema.update", "import",
    ] == [line["attempted"] for line in lines]  # fmt: skip
    assert {
        "action": "request.deny",
        "source": "10.0.0.9",
        "attempted": "key.create",
        "database": "/",
        "actor": {"type": "key", "id": key["id"], "role": "server-readonly"},
        "count": 2,
    } == lines[3]


def test_actor_of_a_function_is_its_caller_even_if_it_deletes_its_token(audited: Audited) -> None:
    audited.run("""Collection.create({ name: 'User' })
        Function.create({ name: 'mint', role: 'admin', body: '() => Key.create({role: "server"})' })
        Role.create({ name: 'user', membership: { resource: 'User' },
          privileges: { resource: 'mint', actions: { call: true } } })""")
    token = audited.run("Token.create({ document: User.create({ id: 7 }) })")
    audited.take()

    audited.run("mint(); Query.token()!.delete(); null", caller=caller(token["secret"]))

    line, deletion = audited.take()
    assert ("token.delete", line["actor"]) == (deletion["action"], deletion["actor"])
    assert {"type": "token", "id": token["id"], "identity": "User/7"} == line["actor"]


def test_actor_of_a_jwt_is_its_issuer_and_subject(audited: Audited) -> None:
    audience = audited.run("""
        Role.create({ name: 'r', privileges: { resource: 'Key', actions: { create: true } } })
        AccessProvider.create({ name: 'p', issuer: 'https://id', jwks_uri: 'https://id/keys',
          roles: 'r' }).audience""")
    assert ["access_provider.create p", "role.create r"] == audited.take_names()
    payload = json.dumps({"iss": "https://id", "aud": audience, "exp": 2**40, "sub": "ada"})
    claim = jwt_secret_claim(payload.encode(), "https://id/keys", 0)

    audited.run("Key.create({ role: 'r' }); null", caller=Caller("", claim=claim))

    assert {"type": "jwt", "issuer": "https://id", "subject": "ada"} == audited.take()[0]["actor"]


def test_schema_api_is_reported(audited: Audited) -> None:
    def send(action: str, text: str = "", *, staged: bool = False) -> list[str]:
        files = (("main.fsl", text),) if text else ()
        outcome = audited.submit(Query(SchemaCall(SchemaRequest(action, files, staged=staged))))
        assert [200] == statuses([outcome]), outcome
        return audited.take_names()

    changed = "collection A { index byN { terms [.n] } }\nrole r {}"
    assert ["collection.create A", "schema_file.create main.fsl"] == send(
        "update", "collection A {}"
    )
    assert [] == send("update", "collection A {}")
    assert ["staged_collection.write A", "staged_role.write r", "staged_schema.create"] == send(
        "update", changed, staged=True
    )
    assert [
        "collection.update A",
        "role.create r",
        "schema_file.update main.fsl",
        "staged_schema.delete",
    ] == send("commit")


def test_next_leader_reports_a_change_that_it_commits(audited: Audited) -> None:
    cluster, old = audited.cluster, audited.leader
    old.submit(query("Key.create({ role: 'admin' })", source="10.0.0.9"))
    old.member.end_batch()
    for host in cluster.others(old):
        host.deliver()
    cluster.isolate(old)
    old.submit(query("Key.create({ role: 'server' })"))  # never commits
    cluster.pump()
    assert [] == audited.entries

    old.member.router.close()
    cluster.elect(after=old)
    cluster.heal()
    cluster.tick(50)

    assert [("admin", "10.0.0.9")] == [(line["role"], line["source"]) for line in audited.take()]


def test_transfer_of_leadership_does_not_repeat_an_entry(audited: Audited) -> None:
    audited.run("Key.create({ role: 'admin' })")
    audited.leader.member.transfer_leadership()
    audited.cluster.elect(after=audited.leader)

    assert 1 == len(audited.take())


def test_record_counts_against_the_size_of_a_transaction(
    audited: Audited, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(audit_record, "TRANSACTION_BYTES_MAX", 100)

    assert [InvalidRequest] == statuses([audited.submit(query("Key.create({ role: 'admin' })"))])


def test_log_volume_of_one_transaction_is_limited(
    audited: Audited, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Each line repeats the path of the database, which is as long as possible here."""
    monkeypatch.setattr(audit_record, "LOG_BYTES_MAX", 100_000)
    path: tuple[str, ...] = ()
    for name in ["d" * NAME_CHARACTERS_MAX] * DATABASE_DEPTH_MAX:
        audited.run(f"Database.create({{ name: '{name}' }})", caller=Caller(path=path))
        path += (name,)
    audited.take()
    keys = "Array.sequence(0, %d).forEach(_ => Key.create({ role: 'server' }))"

    refused = audited.submit(query(keys % 40, caller=Caller(path=path)))
    audited.run(keys % 33, caller=Caller(path=path))

    assert [InvalidRequest] == statuses([refused])
    for line in audited.take():
        Logger("json", "m" * 63).audit(line.pop("action"), line)
    assert 90_000 < len(capsys.readouterr().err) <= 100_000


def test_large_transaction_is_written_in_steps_and_in_order(
    audited: Audited, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(audit_log, "STEP_LINES_MAX", 4)
    audited.run("Array.sequence(0, 10).forEach(_ => Key.create({ role: 'server' }))")
    audited.run("Role.create({ name: 'r' })")
    actions: list[str] = []

    async def write() -> None:
        writer = audit_log.AuditWriter(lambda action, _: actions.append(action))
        for entry in audited.entries:
            writer.committed(entry)
        assert 4 == len(actions)
        await asyncio.sleep(0)
        assert 8 == len(actions)
        writer.close()

    asyncio.run(write())
    assert ["key.create"] * 10 + ["role.create"] == actions


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_entry_is_one_line_at_every_log_level(
    log_format: str, capsys: pytest.CaptureFixture[str]
) -> None:
    Logger(log_format, "m", "error").audit("schema_file.create", {"name": "a\nforged"})

    assert 1 == len(capsys.readouterr().err.splitlines())


# ---------------------------------------------------------------- budgets

LOGIN = "Credential.byDocument(User(1))!.login('tangerine'); null"
REVOCATIONS = [
    "Key.byId(1)!.delete()",
    "Key.byId(2)!.update({ ttl: Time.now().add(1, 'hour') })",
    "Key.byId(2)!.update({ ttl: Time.now().add(1, 'minute') })",
    "Token.all().forEach(.delete())",
    "Role.byName('r')!.update({ privileges: { actions: { write: false } } })",
    "Role.byName('r')!.update({ membership: [] })",
    "Role.byName('r')!.delete()",
    "Credential.all().forEach(.delete())",
    "Database.byName('child')!.delete()",
]
GRANTS = [
    "Token.create({ document: User(1) })",
    "Key.byId(1)!.delete(); Key.create({ role: 'admin' })",
    "Key.byId(1)!.update({ data: { n: 1 } })",
    "Key.byId(3)!.update({ ttl: Time.now().add(2, 'days') })",
    "Key.byId(3)!.update({ ttl: null })",
    "Role.byName('r')!.update({ membership: { predicate: null } })",
    "Role.byName('r')!.update({ privileges: { resource: 'User', actions: { delete: true } } })",
    f"{LOGIN}; Token.create({{ document: User(1) }})",
]


@pytest.fixture
def flooded(audited: Audited, monkeypatch: pytest.MonkeyPatch) -> Caller:
    """Return the admin of /shop, whose child has used up the budget for changes."""
    monkeypatch.setitem(audit_budget.BURST_BYTES, "changes", 10_000)
    audited.leader.member.leadership.audit_budget.kib_per_minute = 1
    audited.run("Database.create({ name: 'shop' }); Database.create({ name: 'bank' })")
    root = Caller(path=("shop",))
    audited.run(
        "Collection.create({ name: 'User' }); Database.create({ name: 'child' })", caller=root
    )
    audited.run(
        """Credential.create({ document: User.create({ id: 1 }), password: 'tangerine' })
        Token.create({ document: User(1) })
        Role.create({ name: 'r', membership: { resource: 'User', predicate: 'user => false' },
          privileges: { resource: 'User', actions: { read: true, write: true } } })
        Array.sequence(1, 3).forEach(id => Key.create({ id: id, role: 'server' }))
        Key.create({ id: 3, role: 'server', ttl: Time.now().add(1, 'day') })""",
        caller=root,
    )
    secret = audited.run("Key.create({ role: 'admin' }).secret", caller=root)
    child = msgspec.structs.replace(caller(secret), path=("child",))
    audited.run("Array.sequence(0, 40).forEach(_ => Key.create({ role: 'server' }))", caller=child)
    audited.take()
    return caller(secret)


def test_changes_beyond_the_budget_are_refused_until_it_refills(
    audited: Audited, flooded: Caller
) -> None:
    outcomes = [audited.submit(query(text, caller=flooded)) for text in GRANTS]

    assert [TooManyPending] * len(GRANTS) == statuses(outcomes)
    assert [] == audited.take()
    audited.cluster.now_s += int(re.findall(r"Retry in (\d+) s", str(outcomes[0]))[0])
    audited.run(GRANTS[0], caller=flooded)


def test_used_up_budget_spares_logins_the_root_secret_and_other_databases(
    audited: Audited, flooded: Caller
) -> None:
    bank = caller(audited.run("Key.create({ role: 'admin', database: 'bank' }).secret"))

    audited.run(f"User.create({{}}); {LOGIN}", caller=flooded)
    audited.run("Credential.all().first()!.update({ password: 'plum' })", caller=flooded)
    audited.run("Key.create({ role: 'admin' })", caller=Caller(path=("shop",)))
    audited.run("Key.create({ role: 'admin' })", caller=bank)

    assert 5 == len(audited.take())


def test_logins_have_a_limit_of_their_own(
    audited: Audited, flooded: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(audit_budget.BURST_BYTES, "logins", 100)

    outcomes = [audited.submit(query(LOGIN, caller=flooded)) for _ in range(2)]

    assert [200, TooManyPending] == statuses(outcomes)


@pytest.mark.parametrize("burst_bytes", [100, 100_000])
def test_revocations_are_never_refused_and_cannot_flood_the_log(
    audited: Audited, flooded: Caller, monkeypatch: pytest.MonkeyPatch, burst_bytes: int
) -> None:
    monkeypatch.setitem(audit_budget.BURST_BYTES, "revocations", burst_bytes)
    monkeypatch.setattr(audit_record, "LOG_BYTES_MAX", 100)
    monkeypatch.setattr(audit_log, "SUMMARY_INTERVAL_S", 0)
    lines: list[Any] = []

    async def write() -> None:
        writer = audit_log.AuditWriter(lambda *line: lines.append(line))
        for entry in audited.entries:
            writer.committed(entry)
        await asyncio.sleep(0.001)

    for text in REVOCATIONS:
        audited.run(f"{text}; null", caller=flooded)
    asyncio.run(write())

    if burst_bytes == 100:
        [(action, fields)] = lines
        assert ("revocation.summary", "/shop") == (action, fields["database"])
        assert len(REVOCATIONS) == sum(fields["counts"].values())
    else:
        assert len(REVOCATIONS) == len(lines)


def test_denials_of_one_database_do_not_displace_those_of_another() -> None:
    lines: list[dict[str, Any]] = []
    failures = FailedAuthentications(lambda _, fields: lines.append(fields))

    for database in [*(f"/shop/{number}" for number in range(100)), "/bank"]:
        denial = Denial("key.create", database, Actor("key"))
        failures.count_denial(QueryResponse(403, b"", "", 0, 0, denial=denial), "10.0.0.9")
    failures.report()

    assert [("/shop", 100 - DATABASE_REPORTED_MAX), ("/bank", 1)] == [
        (line["database"], line["count"]) for line in lines[DATABASE_REPORTED_MAX:]
    ]


def test_export_beyond_its_budget_is_withheld(
    audited: Audited, flooded: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(audit_budget.BURST_BYTES, "exports", 100)
    actions: list[str] = []
    responses, start = ExportEndpoints(lambda action, _: actions.append(action)), ExportRequest()
    responses.audit_budget.kib_per_minute = 1

    outcomes = [audited.submit(Query(Export(start), who)) for who in (flooded, flooded, Caller())]

    assert [200, 429, 200] == [responses.response(start, each).status for each in outcomes]
    assert ["export.start"] * 2 == actions
