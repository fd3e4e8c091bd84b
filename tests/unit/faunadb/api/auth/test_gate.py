"""Tests of the check that precedes every route, on a cluster of three members."""

import asyncio
from typing import Any
from unittest.mock import Mock

import pytest

from faunadb.api.auth import gate as gate_module
from faunadb.api.auth.gate import PROBES_MAX, RECHECK_S, Gate
from faunadb.api.auth.header import Authenticator
from faunadb.api.auth.jwks import KeySets
from faunadb.api.endpoints.streams import Streams
from faunadb.api.limits import Limits
from faunadb.api.routes import Routes
from faunadb.errors import TooManyPending, Unauthorized
from faunadb.fql.auth.access_providers import AUDIENCE, global_id
from faunadb.node.requests import Caller
from support.http_server import FakeRequest
from support.jwt import token
from support.node.cluster import Cluster, Host, HostDatabase
from support.node.costly_requests import hash_s, stopwatch
from support.node.helpers import SECONDS, request, statuses

MADE_UP = "fn" + "A" * 38
ROUTES = [
    ("POST", "/query/1"),
    ("POST", "/feed/1"),
    ("POST", "/stream/1"),
    ("POST", "/live/1"),
    ("POST", "/live/1/change"),
    ("POST", "/schema/1/update"),
    ("GET", "/schema/1/files"),
    ("GET", "/environment/1"),
    ("GET", "/cluster/1"),
    ("GET", "/cluster/1/status"),
    ("POST", "/activity/1"),
    ("GET", "/export/1"),
]


@pytest.fixture
def leader() -> Host:
    host = Cluster(3).elect()
    host.data('Collection.create({name: "A"}).name')
    return host


def new_gate(host: Host) -> Gate:
    return Gate(
        HostDatabase(host), Authenticator("secret"), KeySets(lambda: 0.0), host.clock.monotonic_s
    )


def authenticate(gate: Gate, secret: str) -> list[Any]:
    results: list[Any] = []
    gate.authenticate(f"Bearer {secret}", results.append)
    return results


def test_rejected_secret_leaves_no_log_entry(leader: Host) -> None:
    """This holds for every route and member, after the timestamp ceiling has run out."""
    cluster = leader.cluster
    server_key = leader.data('Key.create({role: "server"}).secret')
    deleted = leader.data('Key.create({role: "admin"})')
    leader.data(f'Key.byId("{deleted["id"]}")!.delete(); null')
    jwt = token({"iss": "https://id", "aud": AUDIENCE + global_id(0, 0), "exp": 2**40})
    secrets = [MADE_UP, deleted["secret"], f"{server_key}:admin", "secret:absent:admin", jwt, "x"]
    cluster.tick(3 * SECONDS)
    assert leader.member.leadership.leader is not None
    before = leader.member.core.last.index, leader.member.leadership.leader.timestamps.last_us
    now_us = leader.member.leadership.now_us()
    headers = {
        "x-last-txn-ts": str(now_us + 58_000_000),
        "x-fauna-request-id": f"{now_us}-{'0' * 32}",
    }
    responses: list[Any] = []

    async def send_all(database: HostDatabase) -> None:
        streams = Streams(database, Limits())
        routes = Routes(database, Authenticator("secret"), streams, KeySets(lambda: 0.0))
        for secret in secrets:
            for method, path in ROUTES:
                sent = {**headers, "authorization": f"Bearer {secret}"}
                body = b'{"query":"A.create({})","token":"t"}'
                routes.handle(
                    FakeRequest(
                        method=method,
                        target=path,
                        headers=sent,
                        body=body,
                        on_response=responses.append,
                    )
                )
        cluster.pump()

    for host in cluster.hosts:
        asyncio.run(send_all(HostDatabase(host)))

    assert [401] * 3 * len(secrets) * len(ROUTES) == [each.status for each in responses]
    assert before == (
        leader.member.core.last.index,
        leader.member.leadership.leader.timestamps.last_us,
    )


@pytest.mark.slow
@pytest.mark.parametrize("path", [path for method, path in ROUTES if method == "POST"])
def test_large_body_is_cheap_to_examine_before_admission(leader: Host, path: str) -> None:
    """Each body has nearly 1 MB of small parts, in a field that some endpoint decodes."""
    part = '--b\r\ncontent-disposition: form-data; name="a.fsl"\r\n\r\n\r\n'
    bodies = [part * count + "--b--\r\n" for count in (1000, 15_000)]
    for field in ("subscriptions", "add", "remove", "query", "token"):
        for element in ("0,", "[],", '"a",', '{"id":"a","query":"1"},', f'0],"{field}":['):
            elements = element * (900_000 // len(element))
            bodies.append(f'{{"session":"a","revision":1,"{field}":[{elements}0]}}')
    headers = {"authorization": "Bearer secret", "content-type": "multipart/form-data; boundary=b"}

    async def cost_s(body: bytes) -> float:
        database = HostDatabase(leader)
        database.submit = Mock()
        routes = Routes(
            database, Authenticator("secret"), Streams(database, Limits()), KeySets(float)
        )
        sent = FakeRequest(method="POST", target=path, headers=headers, body=body, on_response=id)
        with stopwatch() as elapsed_s:
            routes.handle(sent)
            return elapsed_s()

    limit_s = hash_s()
    for body in bodies:
        assert any(asyncio.run(cost_s(body.encode())) < limit_s for _ in range(3)), body[:80]


def test_write_that_the_leader_rejects_leaves_no_log_entry(leader: Host) -> None:
    """Its secret may have passed the gate of a member with a stale state."""
    leader.cluster.tick(3 * SECONDS)
    before = leader.member.core.last.index
    caller = Caller(role="@role/absent")

    outcome = leader.execute("A.create({})", caller=caller, request=request(leader), attempt=2)

    assert ([401], before) == (statuses([outcome]), leader.member.core.last.index)


def test_key_is_accepted_by_a_member_that_has_not_applied_it_yet(leader: Host) -> None:
    cluster = leader.cluster
    lagging = cluster.others(leader)[0]
    lagging.log.stalled = True
    secret = leader.data('Key.create({role: "server"}).secret')
    gate = new_gate(lagging)

    results = authenticate(gate, secret)
    cluster.tick(10)
    assert [] == results

    lagging.log.stalled = False
    cluster.tick(10)
    assert [Caller] == statuses(results)


def test_known_key_needs_no_leader_and_is_rejected_after_its_deletion(leader: Host) -> None:
    cluster = leader.cluster
    key = leader.data('Key.create({role: "server"})')
    cluster.tick(20)
    gate = new_gate(cluster.others(leader)[0])
    assert [Caller] == statuses(authenticate(gate, key["secret"]))  # no message was delivered

    leader.data(f'Key.byId("{key["id"]}")!.delete(); null')
    cluster.tick(round(RECHECK_S * SECONDS) + 1)
    results = authenticate(gate, key["secret"])
    cluster.pump()

    assert [Unauthorized] == statuses(results)
    assert not gate.is_familiar(f"Bearer {key['secret']}")


def test_unknown_secrets_have_their_own_limit(
    leader: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Few of them reach the router at once, and valid secrets do not wait behind them."""
    monkeypatch.setattr(gate_module, "PENDING_MAX", 3 * PROBES_MAX)
    secret = leader.data('Key.create({role: "server"}).secret')
    gate = new_gate(leader)

    results = [authenticate(gate, MADE_UP) for _ in range(3 * PROBES_MAX + 1)]

    assert PROBES_MAX == leader.member.router.pending_count
    assert [TooManyPending] == statuses(results.pop())
    assert [Caller] == statuses(authenticate(gate, secret))
    leader.cluster.tick(10)
    assert ({Unauthorized}, 0) == ({type(result) for (result,) in results}, gate.pending)
