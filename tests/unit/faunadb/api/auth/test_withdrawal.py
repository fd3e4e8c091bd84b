"""Every kind of subscription against every way of withdrawing access, in virtual time.

The reference is a new request with the same secret: a subscription must end if that is refused.
"""

import asyncio
import json
import ssl
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

import pytest

from faunadb.api.auth import jwks
from faunadb.api.auth.header import Authenticator
from faunadb.api.auth.jwks import CACHE_TTL_S, IDLE_S, REFETCH_INTERVAL_S, KeySets
from faunadb.api.endpoints.streams import Streams
from faunadb.api.limits import Limits
from faunadb.api.routes import Routes
from faunadb.node.requests import Caller
from support.http_server import FakeRequest
from support.jwt import jwk, published, token
from support.node.cluster import Cluster, HostDatabase, query
from support.node.live import Client

SHOP = Caller(path=("shop",))
SCHEMA = """
Collection.create({ name: "Note" })
Collection.create({ name: "User" })
Collection.create({ name: "Team" })
Role.create({ name: "idle" })
Role.create({ name: "reader", privileges: { resource: "Note", actions: { read: true } },
  membership: { resource: "User", predicate: "u => u.active && u.team!.active" } })
Role.create({ name: "guest", privileges: { resource: "Note", actions: { read: true } },
  membership: { resource: "Team", predicate: "t => Time.now() < t.until" } })
Role.create({ name: "fan", privileges: { resource: "Note", actions: { read: true } },
  membership: { resource: "Note", predicate: "n => n.teams.every(id => !Team(id).exists())" } })
AccessProvider.create({ name: "p", issuer: "i", jwks_uri: "https://i/keys", roles: "reader" })
null
"""
DOCUMENTS = """
let team = Team.create({ id: 1, active: true, until: Time.now().add(1, "day") })
let user = User.create({ id: 1, active: true, team: team })
let fan = Note.create({ id: 1, teams: Array.sequence(2, 40) })
{
  key: Key.create({ role: "reader" }).secret,
  server: Key.create({ role: "server" }).secret,
  token: Token.create({ document: user }).secret,
  guest: Token.create({ document: team }).secret,
  fan: Token.create({ document: fan }).secret,
  audience: AccessProvider.byName("p")!.audience
}
"""
SOON = 'Time.now().add(3, "seconds")'
ALL = ("root", "server", "key", "token", "jwt")
WITH_ROLE = ("key", "token", "jwt", "scope")
SOURCES = {"stream": "Note.all()", "routed stream": "Note.where(.kind == 1)"}
LIVE = {"live query": False, "recovering live query": True}


class World:
    """The client API of one member, and the issuer of its JWTs.

    The caches of the API see `skipped_s` in addition to the time of the cluster.
    """

    def __init__(self) -> None:
        self.host = Cluster(1).elect()
        self.skipped_s, self.fetches, self.failures_left = 0.0, 0, 0
        self.published = published("k1", "k2")
        self.host.data('Database.create({ name: "shop" }).name')
        self.write(SCHEMA)
        self.secrets = self.write(DOCUMENTS)
        self.host.cluster.tick(10)
        self.secrets |= {"root": "secret:shop:admin", "scope": "secret:shop:@doc/User/1"}
        self.secrets |= {"jwt": self.jwt(), "short jwt": self.jwt(lifetime_s=3.5)}
        self.keys = KeySets(self.now_s, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        self.keys._download = self._download
        self.authenticator = Authenticator("secret")
        database = HostDatabase(self.host)
        self.routes = Routes(database, self.authenticator, Streams(database, Limits()), self.keys)
        self.routes.gate._now_s = self.routes.live.now_s = self.routes.streams.now_s = self.now_s
        self.routes.live.call_later = lambda _, callback: self._timers.append(callback)
        self._timers: list[Callable[[], None]] = []

    def now_s(self) -> float:
        return self.host.cluster.now_s + self.skipped_s

    async def _download(self, uri: str) -> bytes:
        self.fetches += 1
        if self.failures_left:
            self.failures_left -= 1
            raise OSError("connection reset")
        return self.published if uri == "https://i/keys" else published("k2")

    def jwt(self, key: str = "k1", lifetime_s: float = 86_400) -> str:
        """Return a JWT that has become valid after the last write."""
        now_s = self.host.clock.wall_us() / 1e6
        claims = {"iss": "i", "aud": self.secrets["audience"], "exp": now_s + lifetime_s}
        return token({**claims, "nbf": now_s - 0.05}, key=key)

    def write(self, text: str, caller: Caller = SHOP) -> Any:
        outcomes = self.host.submit(query(text, caller=caller))
        self._pump()
        assert 200 == outcomes[0].http_status, outcomes
        return json.loads(outcomes[0].data)

    def _pump(self) -> None:
        self.host.cluster.pump()
        while self.host.workers.jobs:
            self.host.workers.evaluate()()
            self.host.cluster.pump()

    async def settle(self) -> None:
        for _ in range(40):
            timers, self._timers = self._timers, []
            for callback in timers:
                callback()
            await asyncio.sleep(0)
            self._pump()

    async def run(self, seconds: int) -> None:
        for _ in range(seconds):
            self.host.cluster.now_s += 0.98
            self.host.cluster.tick(2)
            await self._sweep()

    async def skip(self, seconds: float, step_s: float = 20) -> None:
        """Let time pass for the keys, while the cluster is idle."""
        for _ in range(round(seconds / step_s)):
            self.skipped_s += step_s
            await self._sweep()

    async def _sweep(self) -> None:
        self.routes.streams.sweep(self.now_s())
        self.routes.live.sweep()
        await self.settle()

    async def post(self, path: str, secret: str, body: object, caller: Any = None) -> Client:
        client = Client()
        headers = {"authorization": f"Bearer {secret}", "x-typecheck": "false"}
        request = FakeRequest(target=path, headers=headers, on_response=client.respond)
        request.body, request.caller = json.dumps(body).encode(), caller
        self.routes.handle(request)
        await self.settle()
        return client

    async def status(self, secret: str, text: str = "Note.all().first()") -> int:
        return (await self.post("/query/1", secret, {"query": text})).refusal.status

    async def subscribe(self, secret: str) -> dict[str, Client]:
        """Open one subscription of each kind."""
        clients = {}
        for kind, source in SOURCES.items():
            created = await self.post("/query/1", secret, {"query": f"{source}.eventSource()"})
            body = {"token": json.loads(created.refusal.body)["data"]}
            clients[kind] = await self.post("/stream/1", secret, body)
        for kind, recover in LIVE.items():
            queries = [{"id": "a", "query": "Note.all().map(.text).toArray()"}]
            body = {"subscriptions": queries, "recover": recover}
            clients[kind] = await self.post("/live/1", secret, body)
        return clients

    async def receivers(self, clients: dict[str, Client], text: str) -> set[str]:
        """Write a document, and return the kinds of subscription that deliver it."""
        self.write(f'Note.create({{ kind: 1, text: "{text}" }}).id')
        await self.settle()
        return {kind for kind, client in clients.items() if text in json.dumps(client.messages)}


def play(scenario: Callable[[World], Awaitable[None]]) -> None:
    async def main() -> None:
        world = World()
        fetching = asyncio.create_task(world.keys.run())
        await asyncio.sleep(0)
        await scenario(world)
        fetching.cancel()

    asyncio.run(main())


def ending(client: Client) -> object:
    """Return the code of a stream's error, the status of a live query's, or else its result."""
    last = next((each for each in reversed(client.messages) if each["type"] != "heartbeat"), {})
    if last.get("type") == "error":
        return last.get("status") or last["error"]["code"]
    return client.results.get("a")


def endings(clients: dict[str, Client]) -> dict[str, object]:
    return {kind: ending(client) for kind, client in clients.items()}


class Withdrawal(NamedTuple):
    """An `action`, the secrets that it affects, and the time in which their subscriptions end."""

    action: str | Callable[[World], object]
    secrets: tuple[str, ...]
    within_s: int = 1
    skipped_s: float = 0
    code: str = "permission_loss"  # of a stream's last event


def in_root(text: str) -> Callable[[World], object]:
    return lambda world: world.write(f"{text}; null", Caller())


def publish(body: Callable[[], bytes]) -> Callable[[World], object]:
    return lambda world: setattr(world, "published", body())


ROLE, PROVIDER = 'Role.byName("reader")!', 'AccessProvider.byName("p")!'
WITHDRAWALS = {
    "key deleted": Withdrawal("Key.all().forEach(.delete())", ("server", "key")),
    "key expired": Withdrawal(f"Key.all().forEach(.update({{ ttl: {SOON} }}))", ("server",), 4),
    "role of key changed": Withdrawal('Key.all().forEach(.update({ role: "idle" }))', ("server",)),
    # The event source of one user-defined role is invalid for another.
    "user-defined role of key changed": Withdrawal(
        'Key.all().forEach(.update({ role: "idle" }))', ("key",), code="invalid_request"
    ),
    "token deleted": Withdrawal("Token.all().forEach(.delete())", ("token",)),
    "token expired": Withdrawal(f"Token.all().forEach(.update({{ ttl: {SOON} }}))", ("token",), 4),
    "identity deleted": Withdrawal('User("1")!.delete()', ("token", "scope")),
    "identity expired": Withdrawal(f'User("1")!.update({{ ttl: {SOON} }})', ("token", "scope"), 4),
    "role deleted": Withdrawal(
        f"Key.all().forEach(.delete()); {PROVIDER}.update({{ roles: [] }}); {ROLE}.delete()",
        WITH_ROLE,
    ),
    "role loses read": Withdrawal(f"{ROLE}.update({{ privileges: [] }})", WITH_ROLE),
    "membership removed": Withdrawal(f"{ROLE}.update({{ membership: [] }})", ("token", "scope")),
    "membership false": Withdrawal('User("1")!.update({ active: false })', ("token", "scope")),
    "membership false by another document": Withdrawal(
        'Team("1")!.update({ active: false })', ("token",)
    ),
    "membership false by an expiry": Withdrawal(
        f'Team("1")!.update({{ ttl: {SOON} }})', ("token",), 4
    ),
    "membership false by the clock": Withdrawal(
        f'Team("1")!.update({{ until: {SOON} }})', ("guest",), 32
    ),
    "membership false by one of many reads": Withdrawal("Team.create({ id: 30 })", ("fan",), 32),
    "provider deleted": Withdrawal(f"{PROVIDER}.delete()", ("jwt",)),
    "provider has no role": Withdrawal(f"{PROVIDER}.update({{ roles: [] }})", ("jwt",)),
    "provider has another role": Withdrawal(f'{PROVIDER}.update({{ roles: "idle" }})', ("jwt",)),
    "predicate of provider false": Withdrawal(
        f'{PROVIDER}.update({{ roles: [{{ role: "reader", predicate: "_ => false" }}] }})', ("jwt",)
    ),
    "issuer changed": Withdrawal(f'{PROVIDER}.update({{ issuer: "j" }})', ("jwt",)),
    "jwks_uri changed": Withdrawal(f'{PROVIDER}.update({{ jwks_uri: "https://j/" }})', ("jwt",)),
    "JWT expired": Withdrawal(lambda _: None, ("short jwt",), 4),
    "database deleted": Withdrawal(in_root('Database.byName("shop")!.delete()'), ALL),
    "database disabled": Withdrawal(
        in_root('Database.byName("shop")!.update({ mode: "disabled" })'), ALL[1:]
    ),
    "root secret rotated": Withdrawal(
        lambda world: world.authenticator.set_root_secrets(["new"]), ("root", "scope")
    ),
    "signing key removed": Withdrawal(publish(lambda: published("k2")), ("jwt",), 1, IDLE_S),
    "signing key replaced under its ID": Withdrawal(
        publish(lambda: json.dumps({"keys": [{**jwk("k2"), "kid": "k1"}]}).encode()),
        ("jwt",),
        1,
        IDLE_S,
    ),
}
EVERY_KIND = {*SOURCES, *LIVE}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_idle", [True, False], ids=["idle", "busy"])
@pytest.mark.parametrize(
    ("name", "who"), [(name, who) for name, each in WITHDRAWALS.items() for who in each.secrets]
)
def test_subscription_ends_with_its_access(name: str, who: str, *, is_idle: bool) -> None:
    """An idle one ends without a write, and a busy one delivers nothing that a query could not."""
    action, _, within_s, skipped_s, code = WITHDRAWALS[name]

    async def scenario(world: World) -> None:
        clients = await world.subscribe(secret := world.secrets[who])
        assert EVERY_KIND == await world.receivers(clients, "before")

        _ = world.write(f"{action}; null") if isinstance(action, str) else action(world)
        await world.skip(skipped_s)
        if is_idle or within_s > 1:
            await world.run(within_s if is_idle else 4)
        if not is_idle and name != "database deleted":
            unlimited = Caller(path=("shop",), ignores_limits=True)
            world.write('Note.create({ kind: 1, text: "after" }).id', unlimited)
        await world.run(not is_idle)
        found = endings(clients)

        await world.skip(REFETCH_INTERVAL_S, REFETCH_INTERVAL_S)
        status = await world.status(secret, "Note.all().eventSource()")
        assert status in (400, 401)
        # Without the privilege, a set is empty. A live query shows that, and stays open.
        live = 401 if status == 401 else []
        assert dict.fromkeys(SOURCES, code) | dict.fromkeys(LIVE, live) == found
        assert "after" not in json.dumps([client.messages for client in clients.values()])
        still_open = {kind for kind, client in clients.items() if not client.has_ended}
        assert (set(LIVE) if status == 400 else set()) == still_open
        assert len(still_open) == len(world.host.state.watches.clients)

    play(scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("who", [*ALL, "scope", "guest", "fan"])
def test_subscription_outlasts_changes_that_leave_its_access(who: str) -> None:
    async def scenario(world: World) -> None:
        clients = await world.subscribe(world.secrets[who])
        world.write('User("1")!.update({ seen: true }); Collection.create({ name: "Other" }).name')
        world.write(f"{ROLE}.update({{ data: {{ note: 1 }} }}).name")
        world.authenticator.set_root_secrets(["new", "secret"])
        world.published = published("k2", "k1")
        await world.run(32)
        await world.skip(IDLE_S)

        assert EVERY_KIND == await world.receivers(clients, "later")

    play(scenario)


def test_stream_names_the_privilege_that_it_has_lost() -> None:
    async def scenario(world: World) -> None:
        stream = (await world.subscribe(world.secrets["key"]))["stream"]
        world.write(f"{ROLE}.update({{ privileges: [] }}).name")
        await world.run(1)

        assert "`read` privilege on collection Note" in str(stream.messages[-1])

    play(scenario)


def test_idle_stream_ends_when_its_index_is_removed() -> None:
    async def scenario(world: World) -> None:
        indexes = 'Collection.byName("User")!.update({ indexes: { byName: %s } }).name'
        world.write(indexes % '{ terms: [{ field: ".name" }] }')
        body = {"token": world.write('User.byName("a").eventSource()')}
        stream = await world.post("/stream/1", world.secrets["server"], body)
        world.write(indexes % "null")
        await world.run(1)

        assert "invalid_request" == ending(stream)

    play(scenario)


def test_key_ends_at_once_when_another_token_causes_a_fetch() -> None:
    """That includes a signature that is cached, and a request whose body has just arrived."""

    async def scenario(world: World) -> None:
        await world.status(old := world.secrets["jwt"])
        await world.skip(REFETCH_INTERVAL_S, REFETCH_INTERVAL_S)
        clients, others = await world.subscribe(old), await world.subscribe(world.jwt("k2"))
        caller = world.routes.gate.recognize(f"Bearer {old}")
        world.published = published("k2")

        assert 401 == await world.status(world.jwt("k3"))

        assert set() == await world.receivers(clients, "after")
        assert EVERY_KIND == await world.receivers(others, "after")
        assert 401 == (await world.post("/query/1", old, {"query": "1"}, caller)).refusal.status
        assert 401 == await world.status(old)

    play(scenario)


@pytest.mark.parametrize("idle_s", [0, IDLE_S, 2 * CACHE_TTL_S])
def test_one_failed_fetch_refuses_nobody(idle_s: float) -> None:
    async def scenario(world: World) -> None:
        if idle_s:
            await world.status(world.secrets["jwt"])
        world.skipped_s += idle_s
        world.failures_left = 1

        assert 200 == await world.status(world.secrets["jwt"])
        assert 0 == world.failures_left

    play(scenario)


@pytest.mark.parametrize("pause_s", [20, 280, 1000])
def test_removed_key_is_refused_within_five_minutes_however_rarely_it_is_used(pause_s: int) -> None:
    async def scenario(world: World) -> None:
        assert 200 == await world.status(world.secrets["jwt"])
        world.published = published("k2")
        while world.skipped_s < IDLE_S:
            world.skipped_s += pause_s
            status = await world.status(world.secrets["jwt"])

        assert (401, True) == (status, world.fetches <= 4)

    play(scenario)


def test_subscriptions_outlast_an_outage_of_the_issuer_until_the_keys_expire() -> None:
    """They then end as if their member had stopped, so that their clients keep reconnecting."""

    async def scenario(world: World) -> None:
        clients = await world.subscribe(secret := world.secrets["jwt"])
        world.failures_left = 10**6
        await world.skip(CACHE_TTL_S - 100, 100)
        assert EVERY_KIND == await world.receivers(clients, "during")
        assert 200 == await world.status(secret)

        await world.skip(100, 100)

        assert dict.fromkeys(SOURCES) | dict.fromkeys(LIVE, 503) == endings(clients)
        assert all(client.has_ended for client in clients.values())
        assert 503 == await world.status(secret)

    play(scenario)


def test_subscriptions_follow_a_key_set_that_has_been_evicted(monkeypatch) -> None:
    monkeypatch.setattr(jwks, "SETS_MAX", 1)

    async def scenario(world: World) -> None:
        clients = await world.subscribe(world.secrets["jwt"])
        world.keys.find("https://j/", None, lambda _: None)
        await world.run(2)
        assert EVERY_KIND == await world.receivers(clients, "evicted")

        world.published = published("k2")
        await world.skip(IDLE_S)

        assert all(client.has_ended for client in clients.values())

    play(scenario)
