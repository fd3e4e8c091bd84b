"""Tests of JWT authentication and role assignment, on a single member with a fake key source."""

import asyncio
import json
from typing import Any

import pytest

from faunadb.api.auth.gate import Gate
from faunadb.api.auth.header import Authenticator
from faunadb.api.auth.jwks import parse_keys
from faunadb.api.auth.jwt import JwtAuthenticator, SignedJwt
from faunadb.api.cors import BrowserPolicy
from faunadb.api.endpoints.streams import Streams
from faunadb.api.limits import Limits
from faunadb.api.routes import Routes
from faunadb.errors import FaunaError, KeysUnreachable, Unauthorized
from faunadb.fql.auth.access_providers import AUDIENCE, global_id
from faunadb.model.codec import FEATURE_LEVEL, QueryResponse, RaiseFeatureLevel
from faunadb.node.requests import Caller
from support.http_server import FakeRequest
from support.jwt import published, token
from support.node import Cluster, Host
from support.node.cluster import START_US, HostDatabase

NOW_S = START_US // 1_000_000
ROOT = "https://db.fauna.com/db/yyyyyyyyyyyyy"
VALID_CLAIMS = {
    "iss": "https://id",
    "aud": [ROOT, "https://other"],
    "exp": NOW_S + 3600,
    "sub": "ann",
}
SETUP = """
Collection.create({ name: "A" })
Role.create({ name: "reader", privileges: { resource: "A", actions: { read: true } } })
Role.create({ name: "chief", privileges: { resource: "A", actions: { create: true, read: true } } })
AccessProvider.create({ name: "p", issuer: "https://id", jwks_uri: "https://id/keys", roles: [
    { role: "reader", predicate: "p => p.sub != 'bob'" },
    { role: "chief", predicate: "p => p.groups.includes('chiefs')" }] })
"""


class FakeKeySets:
    """A key source that knows the keys of a single URL."""

    def find(self, uri: str, kid: str | None, callback: Any, tenant: object) -> None:
        if uri != "https://id/keys":
            callback(KeysUnreachable("unknown URL"))
            return
        known = dict(parse_keys(published("k1", "k2")))
        callback(known.get(kid) or Unauthorized("Access token required"))

    def refusal(self, jwt: SignedJwt) -> None:
        """Trust every key for ever."""


@pytest.fixture(scope="module")
def host() -> Host:
    """Provide a member whose root database has an access provider."""
    leader = Cluster(1).elect()
    create_schema(leader, Caller())
    return leader


def create_schema(host: Host, caller: Caller) -> None:
    for text in SETUP.replace("\n    ", " ").strip().splitlines():
        host.data(f"{text}; null", caller=caller)


def authenticate(host: Host, secret: str) -> Caller | FaunaError:
    outcomes: list[SignedJwt | FaunaError] = []
    JwtAuthenticator(host.member.router.submit, FakeKeySets()).authenticate(secret, outcomes.append)
    host.cluster.pump()
    (outcome,) = outcomes
    return outcome.caller if isinstance(outcome, SignedJwt) else outcome


def query_with(host: Host, secret: str, text: str) -> Any:
    """Run a query with `secret`. Return its result, or the error's code or HTTP status."""
    caller = authenticate(host, secret)
    if isinstance(caller, FaunaError):
        return caller.http_status
    return result(host.execute(text, caller=caller))


def result(response: Any) -> Any:
    assert isinstance(response, QueryResponse), response
    data = json.loads(response.data)
    return data if response.http_status == 200 else data.get("code", response.http_status)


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
def test_token_is_accepted_only_if_valid_for_this_database(
    host: Host, changes: dict[str, Any], header: dict[str, Any], expected: Any
) -> None:
    """It needs a known issuer's signature, this audience, a current lifetime and a role."""
    secret = token({**VALID_CLAIMS, **changes}, **header)
    assert expected == query_with(host, secret, "Query.token()!.sub")


@pytest.mark.parametrize("text", ["ey", "ey.", "ey..", "ey.e30.", "eyé.a.b", "a.b.c.d", "." * 900])
def test_malformed_token_is_unauthorized(host: Host, text: str) -> None:
    assert isinstance(authenticate(host, text), Unauthorized)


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
def test_every_endpoint_accepts_jwts(host: Host, method: str, path: str, status: int) -> None:
    """A valid token passes authentication with its limited privileges. An invalid one gets 401."""
    responses: list[Any] = []

    async def scenario() -> None:
        streams = Streams(HostDatabase(host), Limits())
        routes = Routes(
            HostDatabase(host),
            Authenticator("secret"),
            streams,
            FakeKeySets(),
            browsers=BrowserPolicy(frozenset({"https://app"})),
        )
        for secret in (token(VALID_CLAIMS), token(VALID_CLAIMS, key="k3"), "ey.e30.AAAA"):
            headers = {"authorization": f"Bearer {secret}", "origin": "https://app"}
            routes.handle(
                FakeRequest(
                    method=method,
                    target=path,
                    headers=headers,
                    body=b'{"query":"1"}',
                    on_response=responses.append,
                )
            )
            host.cluster.pump()
            while host.workers.jobs:
                host.workers.evaluate()()
                host.cluster.pump()

    asyncio.run(scenario())
    assert sorted([status, 401, 401]) == sorted(response.status for response in responses)


def test_token_gets_the_roles_whose_predicates_match(host: Host) -> None:
    """The caller has no identity document, and `Query.token()` returns the claims."""
    chief = token({**VALID_CLAIMS, "groups": ["chiefs"], "n": 2**70, "none": None})
    assert "permission_denied" == query_with(host, token(VALID_CLAIMS), "A.create({}).exists()")
    assert query_with(host, chief, "A.create({}).exists()")
    assert [None, True, 2.0**70, None] == query_with(
        host, chief, "let t = Query.token(); [Query.identity(), t.exp > 5, t.n, t.none]"
    )


def test_child_database_has_its_own_access_providers(host: Host) -> None:
    """It has its own audience, so tokens for the parent give no access to its data."""
    host.data('Database.create({ name: "shop" }).name')
    child_caller = Caller(path=("shop",))
    create_schema(host, child_caller)
    audience = host.data('AccessProvider.byName("p")!.audience', caller=child_caller)
    assert ROOT != audience
    host.data("A.create({ id: 1 }).exists()", caller=child_caller)
    assert query_with(host, token({**VALID_CLAIMS, "aud": audience}), "A(1).exists()")
    assert not query_with(host, token(VALID_CLAIMS), "A(1).exists()")
    host.data('Database.byName("shop")!.delete(); null')
    assert 401 == query_with(host, token({**VALID_CLAIMS, "aud": audience}), "1")


@pytest.mark.parametrize(("at_creation", "statuses"), [(0, [1, 401]), (7, [401, 1])])
def test_root_database_accepts_only_the_audience_of_its_creation(
    at_creation: int, statuses: list[int]
) -> None:
    """A later rise of the feature level changes nothing."""
    host = Cluster(1).elect()
    for command in RaiseFeatureLevel(FEATURE_LEVEL, at_creation), RaiseFeatureLevel(FEATURE_LEVEL):
        host.member.leadership.propose(command)
    host.cluster.pump()
    host.state.flush()
    create_schema(host, Caller())
    tokens = [token({**VALID_CLAIMS, "aud": AUDIENCE + global_id(0, bits)}) for bits in (0, 7)]

    assert statuses == [query_with(host, each, "1") for each in tokens]


def test_authenticated_caller_is_rechecked_on_every_query() -> None:
    """Changing or deleting the access provider revokes access immediately."""
    host = Cluster(1).elect()
    create_schema(host, Caller())
    caller = authenticate(host, token(VALID_CLAIMS))
    provider = 'AccessProvider.byName("p")!'
    assert 1 == host.data("1", caller=caller)
    host.data(f'{provider}.update({{ jwks_uri: "https://id/new" }}); null')
    assert "unauthorized" == result(host.execute("1", caller=caller))
    assert 503 == query_with(host, token(VALID_CLAIMS), "1")
    host.data(f'{provider}.update({{ jwks_uri: "https://id/keys" }}); null')
    assert 1 == host.data("1", caller=caller)
    host.data(f"{provider}.delete(); null")
    assert "unauthorized" == result(host.execute("1", caller=caller))


def test_root_database_binds_an_audience_of_the_issuer_to_one_database() -> None:
    host, shop, rival = Cluster(1).elect(), Caller(path=("shop",)), Caller(path=("rival",))
    provider, secret = 'AccessProvider.byName("p")!', token({**VALID_CLAIMS, "aud": "app"})
    host.data('["shop", "rival"].forEach(name => Database.create({ name: name }))')
    for caller in (Caller(), shop, rival):
        create_schema(host, caller)
    host.data("A.create({ id: 1 }).exists()", caller=shop)
    ours, theirs = (host.data(f"{provider}.audience", caller=each) for each in (shop, rival))

    def bind(audiences: dict[str, Any], **options: Any) -> Any:
        text = f"{provider}.update({{ audiences: {json.dumps(audiences)} }}).name"
        return result(host.execute(text, **options))

    assert "constraint_failure" == bind({"app": theirs}, caller=rival)
    assert "constraint_failure" == bind({"app": "shop"})
    assert 401 == query_with(host, secret, "1")
    assert "p" == bind({"app": ours, "other": theirs})
    assert 401 == query_with(host, token({**VALID_CLAIMS, "aud": ["app", "other"]}), "1")
    assert 401 == query_with(host, token({**VALID_CLAIMS, "aud": "app", "iss": "x"}), "1")
    cached = authenticate(host, secret)
    for revoking in (None, theirs):
        assert host.data("A(1).exists()", caller=cached)
        bind({"app": revoking})
        assert "unauthorized" == result(host.execute("1", caller=cached))
        bind({"app": ours})
    host.data('Database.byName("shop")!.delete(); null')
    host.data('Database.byName("rival")!.update({ name: "shop" }).name')
    assert 401 == query_with(host, secret, "1")


def test_binding_follows_a_renamed_database() -> None:
    host, shop = Cluster(1).elect(), Caller(path=("shop",))
    provider, secret = 'AccessProvider.byName("p")!', token({**VALID_CLAIMS, "aud": "app"})
    host.data('Database.create({ name: "shop" }).name')
    for caller in (Caller(), shop):
        create_schema(host, caller)
    host.data("A.create({ id: 1 }).exists()", caller=shop)
    audience = host.data(f"{provider}.audience", caller=shop)
    host.data(f"{provider}.update({{ audiences: {{ app: '{audience}' }} }}).name")

    host.data('Database.byName("shop")!.update({ name: "store" }).name')

    assert query_with(host, secret, "A(1).exists()") is True


@pytest.mark.parametrize(
    ("reason", "changes", "header"),
    [
        ("malformed", {"exp": None}, {}),
        ("unknown_audience", {"aud": "x"}, {}),
        ("unknown_issuer", {"iss": "x"}, {}),
        ("wrong_algorithm", {}, {"alg": "HS256"}),
        ("invalid_signature", {}, {"key": "k2", "kid": "k1"}),
        ("expired", {"exp": 1}, {}),
        ("not_yet_valid", {"exp": 10**11, "nbf": 10**10}, {}),
        ("no_role", {"exp": 10**11, "sub": "bob"}, {}),
    ],
)
def test_refusal_has_a_reason_that_its_message_hides(
    host: Host, reason: str, changes: dict[str, Any], header: dict[str, Any]
) -> None:
    errors: list[Any] = []
    gate = Gate(HostDatabase(host), Authenticator("secret"), FakeKeySets())
    gate.authenticate(f"Bearer {token({**VALID_CLAIMS, **changes}, **header)}", errors.append)
    host.cluster.pump()

    assert [(reason, "Access token required")] == [(each.reason, str(each)) for each in errors]


@pytest.mark.parametrize("audience", [{}, {"aud": None}])
def test_refusal_names_a_missing_audience(host: Host, audience: dict[str, Any]) -> None:
    claims = {"iss": "https://id", "exp": NOW_S + 3600, "client_id": "app", **audience}

    error: Any = authenticate(host, token(claims))

    assert (401, "missing_audience") == (error.http_status, error.reason)
    assert str(error).startswith("Access token required. The JWT has no `aud` claim. Send the")
