"""Whom does a JWT open a database to, and with which rights? One member, keys at hand."""

import asyncio
import json
from typing import Any

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.api.auth.jwks import parse_keys
from faunadb.api.auth.jwt import Bearers
from faunadb.api.limits import Limits
from faunadb.api.routes import Request, Routes
from faunadb.api.streams import Streams
from faunadb.errors import FaunaError, KeysUnreachable, Unauthorized
from faunadb.model.codec import Answer
from faunadb.node.query.request import Caller
from support.jwt import published, token
from support.node import Cluster, Host
from support.node.cluster import BEGAN_US

NOW_S = BEGAN_US // 1_000_000
ROOT = "https://db.fauna.com/db/yyyyyyyyyyyyy"
GOOD = {"iss": "https://id", "aud": [ROOT, "https://other"], "exp": NOW_S + 3600, "sub": "ann"}
SETUP = """
Collection.create({ name: "A" })
Role.create({ name: "reader", privileges: { resource: "A", actions: { read: true } } })
Role.create({ name: "chief", privileges: { resource: "A", actions: { create: true, read: true } } })
AccessProvider.create({ name: "p", issuer: "https://id", jwks_uri: "https://id/keys", roles: [
    { role: "reader", predicate: "p => p.sub != 'bob'" },
    { role: "chief", predicate: "p => p.groups.includes('chiefs')" }] })
"""


class Keys:
    """Has the keys of one place."""

    def find(self, uri: str, kid: str | None, found: Any) -> None:
        if uri != "https://id/keys":
            found(KeysUnreachable("not to be had"))
            return
        known = dict(parse_keys(published("k1", "k2")))
        found(known.get(kid) or Unauthorized("Access token required"))


@pytest.fixture(scope="module")
def host() -> Host:
    """A member whose root database knows a provider."""
    found = Cluster(1).elect()
    make(found, Caller())
    return found


def make(host: Host, caller: Caller) -> None:
    for text in SETUP.replace("\n    ", " ").strip().splitlines():
        host.data(f"{text}; null", caller=caller)


def enter(host: Host, secret: str) -> Caller | FaunaError:
    came: list[Caller | FaunaError] = []
    Bearers(host.member, Keys()).believe(secret, came.append)
    host.cluster.pump()
    (found,) = came
    return found


def ask(host: Host, secret: str, text: str) -> Any:
    """Return the result, or what status or code it failed with."""
    caller = enter(host, secret)
    if isinstance(caller, FaunaError):
        return caller.http_status
    return result(host.ask(text, caller=caller))


def result(answer: Any) -> Any:
    assert isinstance(answer, Answer), answer
    found = json.loads(answer.data)
    return found if answer.http_status == 200 else found.get("code", answer.http_status)


@pytest.mark.parametrize(
    ("changes", "header", "expected"),
    [
        ({}, {}, "ann"),
        ({"aud": ROOT}, {"alg": "RS384"}, "ann"),
        ({"nbf": NOW_S - 1}, {"alg": "RS512", "key": "k2"}, "ann"),
        ({"nbf": NOW_S + 1000}, {}, "unauthorized"),
        ({"exp": NOW_S - 1}, {}, "unauthorized"),
        ({"exp": None}, {}, 401),
        ({"sub": "bob"}, {}, "unauthorized"),
        ({"many": 10**30}, {}, "ann"),
        ({"many": 10**400}, {}, "ann"),
        ({"iss": "https://elsewhere"}, {}, 401),
        ({"aud": "https://other"}, {}, 401),
        ({"aud": [ROOT, ROOT]}, {}, 401),
        ({"aud": f"{ROOT}y"}, {}, 401),
        ({"aud": ROOT.replace("yyy", "yby", 1)}, {}, 401),
        ({}, {"key": "k3"}, 401),
        ({}, {"key": "k3", "kid": "k1"}, 401),
        ({}, {"alg": "HS256"}, 401),
        ({}, {"alg": "none"}, 401),
        ({}, {"crit": ["exp"]}, 401),
    ],
)
def test_a_token_opens_what_it_is_for(
    host: Host, changes: dict[str, Any], header: dict[str, Any], expected: Any
) -> None:
    """Signed by the issuer that a provider names, for this database, now, and with a role."""
    secret = token({**GOOD, **changes}, **header)
    assert expected == ask(host, secret, "Query.token()!.sub")


@pytest.mark.parametrize("text", ["ey", "ey.", "ey..", "ey.e30.", "eyé.a.b", "a.b.c.d", "." * 900])
def test_what_is_no_token_opens_nothing(host: Host, text: str) -> None:
    """Refused before anybody is asked."""
    assert isinstance(enter(host, text), Unauthorized)


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("POST", "/query/1", 200),
        ("POST", "/feed/1", 400),
        ("POST", "/stream/1", 400),
        ("GET", "/schema/1/files", 403),
        ("GET", "/environment/1", 403),
    ],
)
def test_every_path_takes_tokens(host: Host, method: str, path: str, status: int) -> None:
    """A good one is let in, with few rights; a bad one is 401 in the path's own words."""
    found: list[Any] = []

    async def story() -> None:
        streams = Streams(host.member, Limits())
        routes = Routes(host.member, Authenticator("secret"), streams, Keys())
        for secret in (token(GOOD), token(GOOD, key="k3"), "ey.e30.AAAA"):
            headers = {"authorization": f"Bearer {secret}", "origin": "https://app"}
            routes.handle(Request(method, path, headers, b'{"query":"1"}'), found.append)
            host.cluster.pump()
            while host.workers.jobs:
                host.workers.evaluate()()
                host.cluster.pump()

    asyncio.run(story())
    assert sorted([status, 401, 401]) == sorted(answer.status for answer in found)


def test_a_token_has_the_roles_that_its_payload_fits(host: Host) -> None:
    """It has no identity; what it says is a value of the language."""
    chief = token({**GOOD, "groups": ["chiefs"], "n": 2**70, "none": None})
    assert "permission_denied" == ask(host, token(GOOD), "A.create({}).exists()")
    assert ask(host, chief, "A.create({}).exists()")
    assert [None, True, 2.0**70, None] == ask(
        host, chief, "let t = Query.token(); [Query.identity(), t.exp > 5, t.n, t.none]"
    )


def test_a_child_database_has_its_own_providers(host: Host) -> None:
    """Its audience is its own, and its parent's tokens open nothing there."""
    host.data('Database.create({ name: "shop" }).name')
    below = Caller(path=("shop",))
    make(host, below)
    audience = host.data('AccessProvider.byName("p")!.audience', caller=below)
    assert ROOT != audience
    host.data("A.create({ id: 1 }).exists()", caller=below)
    assert ask(host, token({**GOOD, "aud": audience}), "A(1).exists()")
    assert not ask(host, token(GOOD), "A(1).exists()")
    host.data('Database.byName("shop")!.delete(); null')
    assert 401 == ask(host, token({**GOOD, "aud": audience}), "1")


def test_who_was_believed_is_judged_anew_by_every_query() -> None:
    """A provider that is changed or deleted, or time, ends it at once."""
    host = Cluster(1).elect()
    make(host, Caller())
    caller = enter(host, token(GOOD))
    provider = 'AccessProvider.byName("p")!'
    assert 1 == host.data("1", caller=caller)
    host.data(f'{provider}.update({{ jwks_uri: "https://id/new" }}); null')
    assert "unauthorized" == result(host.ask("1", caller=caller))
    assert 503 == ask(host, token(GOOD), "1")
    host.data(f'{provider}.update({{ jwks_uri: "https://id/keys" }}); null')
    assert 1 == host.data("1", caller=caller)
    host.data(f"{provider}.delete(); null")
    assert "unauthorized" == result(host.ask("1", caller=caller))
