"""A cache of the public keys of access providers, fetched over HTTPS as JSON Web Key Sets (JWKS).

At most one fetch per URI runs at a time. A key set is cached for an hour. An unknown key ID
triggers a new fetch, but at most every 30 s, so that forged tokens cannot cause a flood of
requests.

Note: any user who can write an access provider chooses the URI. To limit server-side request
forgery, only the addresses in `destinations.py` are contacted, and errors reveal only whether keys
were found.
"""

import asyncio
import socket
import ssl
import urllib.request
from collections.abc import Callable
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey, RSAPublicNumbers

from faunadb.api.auth.destinations import Destinations
from faunadb.errors import FaunaError, KeysUnreachable, TooManyPending
from faunadb.fql.auth.credentials import decode_base64url
from faunadb.fql.auth.database_scope import unauthorized
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath

CACHE_TTL_S = 3600.0
REFETCH_INTERVAL_S = 30.0  # minimum time between two fetches of one URI
FETCH_S = 5.0  # total; equal to the drivers' default query timeout
SET_BYTES_MAX = 256 * 1024
SETS_MAX = 256
KEYS_PER_SET_MAX = 64
KEY_ID_CHARS_MAX = 256
URI_CHARS_MAX = 2048
WAITING_MAX = 4096  # lookups that wait for a fetch
FETCH_WEIGHT = 128  # a fetch counts as this many lookups, for its socket and buffers
_KEY_BITS = range(2048, 4097)  # smaller keys are insecure; larger ones block the event loop
_EXPONENT_MAX = 2**32
_UNREACHABLE = (
    "The public keys of the token's issuer could not be fetched. Check the jwks_uri. "
    "An address that is not public must be allowed with --jwks-allow (spec.server.jwksAllow)."
)
_BUSY = (
    "Too many tokens are waiting for the public keys of their issuers. All databases share "
    f"{WAITING_MAX} places in the queue, so retry later."
)
KeyCallback = Callable[[RSAPublicKey | FaunaError], None]


class _Key(msgspec.Struct, frozen=True):
    kty: str
    kid: str | None = None
    use: str | None = None
    n: str = ""
    e: str = ""


class _JwksDocument(msgspec.Struct, frozen=True):
    keys: list[_Key]


class KeySet(msgspec.Struct):
    """The cached keys of one URI, with the times of the last success and the last attempt."""

    keys: list[tuple[str | None, RSAPublicKey]]
    fetched_s: float
    tried_s: float

    def find(self, kid: str | None) -> RSAPublicKey | None:
        """Return the unique key with ID `kid`. If `kid` is None, the set must have one key."""
        matching = [key for name, key in self.keys if kid is None or name == kid]
        return matching[0] if len(matching) == 1 else None


def parse_keys(body: bytes) -> list[tuple[str | None, RSAPublicKey]]:
    """Return (key ID, key) for each usable RSA signing key. Raises `msgspec.MsgspecError`."""
    keys: list[tuple[str | None, RSAPublicKey]] = []
    for item in msgspec.json.decode(body, type=_JwksDocument).keys:
        if item.kty != "RSA" or item.use not in (None, "sig"):
            continue
        if len(keys) >= KEYS_PER_SET_MAX or len(item.kid or "") > KEY_ID_CHARS_MAX:
            continue
        try:
            n, e = (_number(part) for part in (item.n, item.e))
            if n.bit_length() in _KEY_BITS and e < _EXPONENT_MAX:
                keys.append((item.kid, RSAPublicNumbers(e, n).public_key()))
        except ValueError:
            continue
    return keys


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
        self._now_s, self._tls = now_s, tls
        self._destinations = Destinations(allowed)
        self._shares = Shares(WAITING_MAX)
        self._sets: dict[str, KeySet] = {}
        self._waiting: dict[str, list[tuple[str | None, KeyCallback, TenantPath]]] = {}
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Run the fetches that `find` starts. Cancellation drops the pending callbacks."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                await asyncio.Event().wait()
            finally:
                self._group = None

    def find(self, uri: str, kid: str | None, done: KeyCallback, tenant: TenantPath = ()) -> None:
        """Call `done` once with the key or an error, either immediately or after a fetch."""
        key_set, now_s = self._sets.get(uri), self._now_s()
        if key_set is not None:
            is_fresh = now_s - key_set.fetched_s < CACHE_TTL_S and key_set.find(kid) is not None
            if is_fresh or now_s - key_set.tried_s < REFETCH_INTERVAL_S:
                done(self._lookup(key_set, kid))
                return
        if self._group is None or len(uri) > URI_CHARS_MAX:
            done(KeysUnreachable(_UNREACHABLE))
            return
        weight = 1 if uri in self._waiting else FETCH_WEIGHT
        if not self._shares.allows(tenant, weight):
            done(TooManyPending(_BUSY, retry_after_s=1))
            return
        self._shares.take(tenant, weight)
        self._waiting.setdefault(uri, []).append((kid, done, tenant))
        if len(self._waiting[uri]) == 1:
            self._group.create_task(self._fetch(uri))

    def _lookup(self, key_set: KeySet, kid: str | None) -> RSAPublicKey | FaunaError:
        if self._now_s() - key_set.fetched_s >= CACHE_TTL_S:
            return KeysUnreachable(_UNREACHABLE)
        return key_set.find(kid) or unauthorized()

    async def _fetch(self, uri: str) -> None:
        key_set = self._sets.get(uri) or KeySet([], -CACHE_TTL_S, 0.0)
        try:
            async with asyncio.timeout(FETCH_S):
                key_set.keys = parse_keys(await self._download(uri))
            key_set.fetched_s = self._now_s()
        except Exception:  # noqa: BLE001, S110 - an untrusted server can cause any error
            pass  # the cached keys remain valid until they expire
        key_set.tried_s = self._now_s()
        self._sets.pop(uri, None)
        while len(self._sets) >= SETS_MAX:
            del self._sets[next(iter(self._sets))]
        self._sets[uri] = key_set
        for position, (kid, done, tenant) in enumerate(self._waiting.pop(uri)):
            self._shares.release(tenant, 1 if position else FETCH_WEIGHT)
            done(self._lookup(key_set, kid))

    async def _download(self, uri: str) -> bytes:
        """Return the response body. Redirects are not followed, as they could leave HTTPS."""
        import aiohttp  # noqa: PLC0415 - `faunadb dev` starts without it
        from yarl import URL  # noqa: PLC0415

        url, body = URL(uri), b""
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
                connector=aiohttp.TCPConnector(ssl=self._tls or True, resolver=resolver),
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
