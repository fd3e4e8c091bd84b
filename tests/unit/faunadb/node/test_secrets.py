"""Tests that keys and tokens take effect, and are revoked, on all members at once."""

import base64
import json
from functools import partial
from typing import Any

import msgspec
import pytest

from faunadb.errors import InvalidRequest
from faunadb.fql.auth.credentials import decode_secret, key_secret
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller, Fql
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import identified

WRONG_SECRET = key_secret(1, b"w" * 20)
LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"


def as_key(secret: str, text: str, **options: Any) -> Any:
    claim = decode_secret(secret)
    assert claim is not None
    caller = Caller("", claim=claim)
    return msgspec.structs.replace(query(text), caller=caller, **options)


def execute(host: Host, request: Any) -> Any:
    """Return the query's value, the (status, code) of an error response, or the error's type."""
    responses = host.submit(request)
    host.cluster.pump()
    (response,) = responses
    if not isinstance(response, QueryResponse):
        return type(response)
    body = json.loads(response.data)
    return body if response.http_status == 200 else (response.http_status, body["code"])


@pytest.fixture
def three() -> Cluster:
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data('Collection.create({name: "A"})')
    return cluster


def test_key_creation_and_deletion_take_effect_on_every_member(three: Cluster) -> None:
    leader = three.elect()
    secret = leader.data('Key.create({role: "server"}).secret')
    for host in three.hosts:
        assert 1 == execute(host, as_key(secret, "1"))
        assert 2 == execute(host, as_key(secret, "A.create({n: 2}).n"))
        assert (400, "permission_denied") == execute(
            host, as_key(secret, 'Role.create({name: "r"})')
        )
    leader.data("Key.all().first()!.delete()")
    for host in three.hosts:
        assert (401, "unauthorized") == execute(host, as_key(secret, "1"))
        assert (401, "unauthorized") == execute(host, as_key(secret, "A.create({n: 2}).n"))


def test_lagging_member_accepts_new_key(three: Cluster) -> None:
    """It waits for the read point instead of rejecting a key that it has not applied yet."""
    leader = three.elect()
    lagging = next(host for host in three.hosts if host is not leader)
    lagging.log.stalled = True
    secret = leader.data('Key.create({role: "server"}).secret')
    responses = lagging.submit(as_key(secret, "A.create({n: 1}).n"))
    three.pump()
    assert [] == responses
    lagging.log.stalled = False
    three.pump()
    assert [200] == [
        response.http_status for response in responses if isinstance(response, QueryResponse)
    ]


def test_query_with_wrong_secret_is_treated_as_read(three: Cluster) -> None:
    """It is neither compiled nor forwarded to the leader as a write."""
    leader = three.elect()
    secret = leader.data('Key.create({role: "server"}).secret')
    for host in three.hosts:
        reads, admitted = host.member.reads, partial(identified, host)
        assert reads.is_read_only(admitted(as_key(WRONG_SECRET, "A.create({})")))
        assert not reads.is_read_only(admitted(as_key(secret, "A.create({})")))


def test_wrong_secret_is_unauthorized_for_any_body(three: Cluster) -> None:
    """This includes invalid bodies and bodies that are large enough to need a worker."""
    for host in three.hosts:
        for text in ("1", "A.create({})", "let x = ", "1 + " * 30_000 + "1"):
            assert (401, "unauthorized") == execute(host, as_key(WRONG_SECRET, text))
        assert (401, "unauthorized") == execute(host, as_key(WRONG_SECRET, "1", kind=Fql(b"{")))


def test_valid_secret_with_invalid_body_is_invalid_request(three: Cluster) -> None:
    leader = three.elect()
    secret = leader.data('Key.create({role: "server"}).secret')
    assert InvalidRequest is execute(leader, as_key(secret, "1", kind=Fql(b"{")))


def test_worker_enforces_callers_privileges(three: Cluster) -> None:
    leader = three.elect()
    secret = leader.data('Key.create({role: "client"}).secret')
    responses = leader.submit(as_key(secret, f"{LONG}\nA.create({{}})"))
    leader.cluster.pump()
    assert [] == responses
    leader.workers.evaluate()()
    leader.cluster.pump()
    (response,) = responses
    assert isinstance(response, QueryResponse)
    assert b"permission_denied" in response.data


def test_secrets_are_not_stored(three: Cluster) -> None:
    """They appear neither in documents nor in the responses that are kept for retries."""
    leader = three.elect()
    secret = leader.data('Key.create({role: "server"}).secret')
    token_secret = leader.data("let a = A.create({id: 1})\nToken.create({document: a}).secret")
    for host in three.hosts:
        with host.kv.read() as reader:
            stored = b"".join(key + value for key, value in reader.scan(b"", None))
        assert secret.encode() not in stored
        assert token_secret.encode() not in stored


def test_token_has_current_roles_of_its_document(three: Cluster) -> None:
    leader = three.elect()
    leader.data('Collection.create({name: "P"})')
    leader.data(
        'Role.create({name: "in", membership: {resource: "P", predicate: "p => p.in"}, '
        'privileges: {resource: "A", actions: {read: "a => a.owner == Query.identity()"}}})'
    )
    leader.data("let p = P.create({id: 1, in: true})\nA.create({id: 5, owner: p})\nA.create({})")
    secret = leader.data("Token.create({document: P(1)}).secret")
    host = next(host for host in three.hosts if host is not leader)
    assert ["5"] == execute(host, as_key(secret, "A.all().map(a => a.id.toString()).toArray()"))
    assert ["1", True] == execute(
        host, as_key(secret, "[Query.identity().id.toString(), Query.token()!.exists()]")
    )
    leader.data("P(1)!.update({in: false})")
    assert 0 == execute(host, as_key(secret, "A.all().count()"))
    execute(host, as_key(secret, "Query.token()!.delete()"))
    assert (401, "unauthorized") == execute(host, as_key(secret, "1"))


def test_key_expires_by_cluster_time(three: Cluster) -> None:
    leader = three.elect()
    secret = leader.data('Key.create({role: "server", ttl: Time.now().add(1, "minute")}).secret')
    assert 1 == execute(leader, as_key(secret, "1"))
    three.tick(6100)
    assert (401, "unauthorized") == execute(leader, as_key(secret, "1"))


def test_rejection_based_on_unsynced_deletion_waits_for_sync() -> None:
    """The deletion could still be lost, so the rejection waits like any other response."""
    one = Cluster(1).elect()
    secret = one.data('Key.create({role: "server"}).secret')
    one.log.stalled = True
    deleted = one.submit(query("Key.all().first()!.delete()"))
    one.cluster.pump()
    write = one.submit(as_key(secret, 'Collection.create({name: "B"})'))
    one.cluster.pump()
    assert [[], []] == [deleted, write]
    one.log.stalled = False
    one.cluster.pump()
    assert [401] == [
        response.http_status for response in write if isinstance(response, QueryResponse)
    ]


def test_isolated_leader_does_not_accept_deleted_key(three: Cluster) -> None:
    """The new leader has deleted the key. The old one responds only after it rejoins."""
    old = three.elect()
    secret = old.data('Key.create({role: "server"}).secret')
    three.isolate(old)
    new = three.elect(after=old)
    new.data("Key.all().first()!.delete()")
    read, write = (old.submit(as_key(secret, text)) for text in ("1", "A.create({n: 1}).n"))
    three.tick(50)
    assert [[], []] == [read, write]
    three.heal()
    three.tick(300)
    assert [401, 401] == [a.http_status for a in (*read, *write) if isinstance(a, QueryResponse)]
    assert 0 == new.data("A.all().count()")


def test_server_key_cannot_escalate_through_function_role() -> None:
    """A function with a user-defined role could otherwise create an admin key."""
    host = Cluster(1).elect()
    create = "{ resource: 'Key', actions: { create: true } }"
    host.data(f"Role.create({{ name: 'keeper', privileges: [{create}] }}).name")
    secret = host.data('Key.create({role: "server"}).secret')
    text = """Function.create({
      name: "up", role: "keeper", body: "() => Key.create({ role: 'admin' }).secret"
    })"""

    assert (400, "constraint_failure") == execute(host, as_key(secret, text))


def test_deleting_document_requires_reading_current_version() -> None:
    """Read access to a past version is not enough."""
    cluster = Cluster(1)
    host = cluster.elect()
    host.data("Collection.create({ name: 'A', history_days: 5 })")
    host.data("A.create({ id: 1, n: 5 }).n")
    cluster.tick(10)
    then = host.data("Time.now().toString()")
    cluster.tick(10)
    host.data("A.byId(1)!.update({ n: 500 }).n")
    low = "a => a.n < 100"
    host.data(f"""Role.create({{ name: "low", privileges: [{{ resource: "A", actions: {{
      read: "{low}", history_read: "{low}", delete: true
    }} }}] }}).name""")
    secret = host.data('Key.create({role: "low"}).secret')

    text = f"let a = at (Time('{then}')) {{ A.byId(1)! }}\na.delete()"
    assert (400, "document_not_found") == execute(host, as_key(secret, text))
    assert 500 == host.data("A.byId(1)!.n")


def test_cursor_does_not_reveal_captured_values() -> None:
    """A function may have captured values that its caller must not see."""
    host = Cluster(1).elect()
    host.data("Collection.create({ name: 'A' })")
    host.data("Set.sequence(0, 40).forEach(n => A.create({ n: n }))")
    page = host.data("let pin = 'hidden' + 'words'\nA.all().where(a => a.n.toString() != pin)")

    sealed = base64.b64decode(page["after"].partition(".")[0])

    assert b"hiddenwords" not in sealed
    assert 16 == len(host.data(f"Set.paginate('{page['after']}')")["data"])
