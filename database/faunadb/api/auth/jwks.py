"""A cache of the public keys of access providers, fetched over HTTPS as JSON Web Key Sets (JWKS).

A key set that is in use is fetched again in the background, so a removed key ends within five
minutes. While fetches fail, the keys stay valid for an hour. An unknown key ID also triggers a
fetch. A URI is fetched at most every 30 s, so that forged tokens cannot cause a flood of requests.
Each callback verifies a signature, so the callbacks run in time slices, in which the databases take
turns.

Note: any user who can write an access provider chooses the URI. To limit server-side request
forgery, only the addresses in `destinations.py` are contacted, and errors reveal only whether keys
were found.
"""

import asyncio
import math
import socket
import ssl
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
lazy import aiohttp
lazy import jwt
lazy from yarl import URL

from faunadb.api.auth.destinations import Destinations
from faunadb.api.auth.jwt import SignedJwt, SigningKey, refused
from faunadb.errors import FaunaError, KeysUnreachable, TooManyPending
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.auth.credentials import decode_base64url
from faunadb.node.tenants.fair_queue import QUANTUM_S, FairQueue
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath
from faunadb.trust import verifying_context

REFRESH_S = 240.0  # the age at which a key set that is in use is fetched again
IDLE_S = 300.0  # after this time without a fetch, a lookup waits for one
CACHE_TTL_S = 3600.0  # the age up to which a key set is used while fetches fail
REFETCH_INTERVAL_S = 30.0  # minimum time between two fetches of one URI
FETCH_S = 5.0  # total; equal to the drivers' default query timeout
FETCH_ATTEMPTS = 2  # so that a single error refuses no token even if no keys are cached
SET_BYTES_MAX = 256 * 1024
SETS_MAX = 256
KEYS_PER_SET_MAX = 64
KEY_ID_CHARS_MAX = 256
URI_CHARS_MAX = 2048
WAITING_MAX = 4096  # lookups that wait for a fetch or for their turn
FETCH_WEIGHT = 128  # a fetch counts as this many lookups, for its socket and buffers
_KEY_BITS = range(2048, 4097)  # smaller keys are insecure; larger ones block the event loop
_EXPONENT_MAX = 2**32
_ALGORITHMS = {  # by key type and curve
    ("RSA", ""): ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    ("EC", "P-256"): ("ES256",),
    ("EC", "P-384"): ("ES384",),
    ("EC", "P-521"): ("ES512",),
    ("OKP", "Ed25519"): ("EdDSA",),
}
_UNREACHABLE = (
    "The public keys of the token's issuer could not be fetched. Check the jwks_uri. "
    "An address that is not public must be allowed with --jwks-allow (spec.server.jwksAllow)."
)
_BUSY = (
    "Too many tokens are waiting for the public keys of their issuers. All databases share "
    f"{WAITING_MAX} places in the queue, so retry later."
)
KeyCallback = Callable[[SigningKey | FaunaError], None]


class _Key(msgspec.Struct, frozen=True):
    """The public part of a JSON Web Key. Loading a private part could take seconds."""

    kty: str
    alg: str | None = None
    crv: str | None = None
    x: str | None = None
    y: str | None = None
    kid: str | None = None
    use: str | None = None
    n: str = ""
    e: str = ""


class _JwksDocument(msgspec.Struct, frozen=True):
    keys: list[_Key]


class KeySet(msgspec.Struct):
    """The cached keys of one URI, with the times of the last success and the last attempt."""

    keys: list[tuple[str | None, SigningKey]]
    fetched_s: float
    tried_s: float

    def find(self, kid: str | None) -> SigningKey | None:
        """Return the unique key with ID `kid`, or else the unique RSA key. None is any ID."""
        matching = [key for name, key in self.keys if kid is None or name == kid]
        if len(matching) > 1:  # An issuer that adds another type of key keeps its RSA tokens valid.
            matching = [key for key in matching if key.algorithms[0] in _ALGORITHMS["RSA", ""]]
        return matching[0] if len(matching) == 1 else None

    def lists(self, kid: str | None, key: SigningKey) -> bool:
        """Return whether the set has this very key under the ID `kid`. None is any ID."""
        return any(kid in (None, name) and each == key for name, each in self.keys)

    def can_decide(self, kid: str | None, now_s: float) -> bool:
        """Return whether a lookup may use this set without waiting for a fetch."""
        return now_s - self.tried_s < REFETCH_INTERVAL_S or (
            now_s - self.tried_s < IDLE_S
            and now_s - self.fetched_s < CACHE_TTL_S
            and self.find(kid) is not None
        )


def parse_keys(body: bytes) -> list[tuple[str | None, SigningKey]]:
    """Return (key ID, key) for each usable signing key. Raises `msgspec.MsgspecError`."""
    items = msgspec.json.decode(body, type=_JwksDocument).keys
    items = [i for i in items if i.use in (None, "sig") and len(i.kid or "") <= KEY_ID_CHARS_MAX]
    return [(item.kid, key) for item in items[:KEYS_PER_SET_MAX] if (key := _signing_key(item))]


def _signing_key(item: _Key) -> SigningKey | None:
    possible = _ALGORITHMS.get((item.kty, item.crv or ""), ())
    algorithms = tuple(name for name in possible if item.alg in (None, name))
    try:
        is_affordable = item.kty != "RSA" or (
            _number(item.n).bit_length() in _KEY_BITS and _number(item.e) < _EXPONENT_MAX
        )
        if algorithms and is_affordable:
            return SigningKey(jwt.PyJWK(msgspec.to_builtins(item), algorithms[0]).key, algorithms)
    except jwt.PyJWTError, ValueError:
        pass
    return None


def _number(text: str) -> int:
    return int.from_bytes(decode_base64url(text), "big")


class _PinnedResolver:
    """An aiohttp resolver that returns the addresses that have been checked, for any host."""

    def __init__(self, addresses: list[str]) -> None:
        self._addresses = addresses

    async def resolve(self, host: str, port: int = 0, **_: object) -> list[dict[str, object]]:
        fixed = {"hostname": host, "port": port, "proto": 0, "flags": socket.AI_NUMERICHOST}
        return [
            {
                **fixed,
                "host": address,
                "family": socket.AF_INET6 if ":" in address else socket.AF_INET,
            }
            for address in self._addresses
        ]

    async def close(self) -> None:
        """Do nothing, as there is nothing to release."""


class KeySets:
    """Implements `jwt.KeyProvider`. Tests pass `tls`; by default the system CAs are trusted."""

    def __init__(
        self,
        now_s: Callable[[], float],
        tls: ssl.SSLContext | None = None,
        allowed: tuple[str, ...] = (),
    ) -> None:
        self._now_s = now_s
        self._tls = tls or verifying_context()
        self._destinations = Destinations(allowed)
        self._shares = Shares(WAITING_MAX)
        self._sets: dict[str, KeySet] = {}
        self._waiting: dict[str, list[tuple[str | None, KeyCallback, TenantPath]]] = {}
        self._ready = FairQueue[tuple[KeyCallback, SigningKey | FaunaError]]()
        self._has_ready = asyncio.Event()
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Run the work that `find` starts. Cancellation drops the pending callbacks."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                while await self._has_ready.wait():
                    self._run_slice()
                    await asyncio.sleep(0)
            finally:
                self._group = None

    def find(self, uri: str, kid: str | None, done: KeyCallback, tenant: TenantPath = ()) -> None:
        """Call `done` once with the key or an error, either immediately or later."""
        key_set = self._sets.get(uri)
        is_cached = key_set is not None and key_set.can_decide(kid, self._now_s())
        if self._group is None or len(uri) > URI_CHARS_MAX:
            done(KeysUnreachable(_UNREACHABLE))
            return
        weight = 1 if is_cached or uri in self._waiting else FETCH_WEIGHT
        if not self._shares.allows(tenant, weight):
            done(TooManyPending(_BUSY, retry_after_s=1))
            return
        self._shares.take(tenant, weight)
        if key_set is not None and is_cached:
            self._ready.push(tenant, (done, self._lookup(key_set, kid)))
            self._has_ready.set()
            self._refresh_if_due(uri, key_set.fetched_s, tenant)
            return
        self._waiting.setdefault(uri, []).append((kid, done, tenant))
        if len(self._waiting[uri]) == 1:
            self._group.create_task(self._fetch(uri))

    def refusal(self, jwt: SignedJwt) -> FaunaError | None:
        """Return why the key that verified `jwt` is no longer trusted, and keep its set fresh."""
        key_set = self._sets.get(jwt.uri)  # It may have been evicted.
        if key_set is not None and key_set.fetched_s > jwt.fetched_s:
            jwt.fetched_s = key_set.fetched_s
            jwt.is_key_listed = key_set.lists(jwt.kid, jwt.key)
        if not jwt.is_key_listed:
            return refused("unknown_key")
        self._refresh_if_due(jwt.uri, jwt.fetched_s, jwt.tenant)
        is_expired = self._now_s() - jwt.fetched_s >= CACHE_TTL_S
        return KeysUnreachable(_UNREACHABLE) if is_expired else None

    def _refresh_if_due(self, uri: str, fetched_s: float, tenant: TenantPath) -> None:
        """Start a fetch for which no lookup waits, if the keys from `fetched_s` are too old."""
        now_s = self._now_s()
        if now_s - fetched_s < REFRESH_S or uri in self._waiting or self._group is None:
            return
        key_set = self._sets.get(uri)
        is_too_soon = key_set is not None and now_s - key_set.tried_s < REFETCH_INTERVAL_S
        if not is_too_soon and self._shares.allows(tenant, FETCH_WEIGHT):
            self._shares.take(tenant, FETCH_WEIGHT)
            self._waiting[uri] = [(None, lambda _: None, tenant)]
            self._group.create_task(self._fetch(uri))

    def _run_slice(self) -> None:
        until_s = self._now_s() + QUANTUM_S
        while self._ready and (began_s := self._now_s()) < until_s:
            tenant, (done, key) = self._ready.pop()
            self._shares.release(tenant, 1)
            try:
                done(key)
            except Exception as error:  # noqa: BLE001 - a failure boundary
                FAILURES.contain(Boundary.REQUEST, error)
            self._ready.charge(tenant, self._now_s() - began_s)
        if not self._ready:
            self._has_ready.clear()

    def _lookup(self, key_set: KeySet, kid: str | None) -> SigningKey | FaunaError:
        if self._now_s() - key_set.fetched_s >= CACHE_TTL_S:
            return KeysUnreachable(_UNREACHABLE)
        return key_set.find(kid) or refused("unknown_key")

    async def _fetch(self, uri: str) -> None:
        key_set = self._sets.get(uri) or KeySet([], -math.inf, 0.0)
        with suppress(TimeoutError):
            async with asyncio.timeout(FETCH_S):
                for _ in range(FETCH_ATTEMPTS):
                    with suppress(Exception):  # An untrusted server can cause any error.
                        key_set.keys = parse_keys(await self._download(uri))
                        key_set.fetched_s = self._now_s()
                        break
        key_set.tried_s = self._now_s()
        self._sets.pop(uri, None)
        while len(self._sets) >= SETS_MAX:
            del self._sets[next(iter(self._sets))]
        self._sets[uri] = key_set
        for position, (kid, done, tenant) in enumerate(self._waiting.pop(uri)):
            self._shares.release(tenant, 0 if position else FETCH_WEIGHT - 1)
            self._ready.push(tenant, (done, self._lookup(key_set, kid)))
        self._has_ready.set()

    async def _download(self, uri: str) -> bytes:
        """Return the response body. Redirects are not followed, as they could leave HTTPS."""
        url = URL(uri)
        body = b""
        if not url.raw_host or url.user is not None or url.password is not None:
            raise ValueError("the URI has no host, or contains credentials")
        addresses = await self._destinations.resolve(url.raw_host)
        proxy = (
            None
            if urllib.request.proxy_bypass(url.raw_host)
            else urllib.request.getproxies().get("https")
        )
        resolver: Any = _PinnedResolver(addresses) if addresses and not proxy else None
        async with (
            aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(ssl=self._tls, resolver=resolver),
                auto_decompress=False,
            ) as session,
            session.get(
                url, proxy=proxy, allow_redirects=False, headers={"accept-encoding": "identity"}
            ) as response,
        ):
            if response.status != 200:
                raise ValueError(f"status {response.status}")
            async for chunk in response.content.iter_chunked(64 * 1024):
                body += chunk
                if len(body) > SET_BYTES_MAX:
                    raise ValueError("the JWKS document is too large")
        return body
