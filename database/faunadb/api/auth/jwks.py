"""A cache of the public keys of access providers, fetched over HTTPS as JSON Web Key Sets (JWKS).

At most one fetch per URI runs at a time. A key set is cached for an hour. An unknown key ID
triggers a new fetch, but at most every 30 s, so that forged tokens cannot cause a flood of
requests.

Note: any user who can write an access provider chooses the URI. To limit server-side request
forgery, errors reveal only whether keys were found, and nothing else about the response.
"""

import asyncio
import ssl
from collections.abc import Callable

import msgspec
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey, RSAPublicNumbers

from faunadb.errors import FaunaError, KeysUnreachable
from faunadb.fql.auth.credentials import decode_base64url
from faunadb.fql.auth.database_scope import unauthorized

CACHE_TTL_S = 3600.0
REFETCH_INTERVAL_S = 30.0  # minimum time between two fetches of one URI
FETCH_S = 5.0  # total; equal to the drivers' default query timeout
SET_BYTES_MAX = 256 * 1024
SETS_MAX = 256
_KEY_BITS = range(2048, 4097)  # smaller keys are insecure; larger ones block the event loop
_EXPONENT_MAX = 2**32
_UNREACHABLE = "The public keys of the token's issuer could not be fetched. Check the jwks_uri."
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
    keys = []
    for item in msgspec.json.decode(body, type=_JwksDocument).keys:
        if item.kty != "RSA" or item.use not in (None, "sig"):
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


class KeySets:
    """Implements `jwt.KeyProvider`. Tests pass `tls`; by default the system CAs are trusted."""

    def __init__(self, now_s: Callable[[], float], tls: ssl.SSLContext | None = None) -> None:
        self._now_s, self._tls = now_s, tls
        self._sets: dict[str, KeySet] = {}
        self._waiting: dict[str, list[tuple[str | None, KeyCallback]]] = {}
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Run the fetches that `find` starts, until cancelled. Pending callbacks are then
        dropped.
        """
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                await asyncio.Event().wait()
            finally:
                self._group = None

    def find(self, uri: str, kid: str | None, done: KeyCallback) -> None:
        """Call `done` once with the key or an error, either immediately or after a fetch."""
        key_set, now_s = self._sets.get(uri), self._now_s()
        if key_set is not None:
            is_fresh = now_s - key_set.fetched_s < CACHE_TTL_S and key_set.find(kid) is not None
            if is_fresh or now_s - key_set.tried_s < REFETCH_INTERVAL_S:
                done(self._lookup(key_set, kid))
                return
        if self._group is None:
            done(KeysUnreachable(_UNREACHABLE))
            return
        self._waiting.setdefault(uri, []).append((kid, done))
        if len(self._waiting[uri]) == 1:
            self._group.create_task(self._fetch(uri))

    def _lookup(self, key_set: KeySet, kid: str | None) -> RSAPublicKey | FaunaError:
        if self._now_s() - key_set.fetched_s >= CACHE_TTL_S:
            return KeysUnreachable(_UNREACHABLE)
        return key_set.find(kid) or unauthorized()

    async def _fetch(self, uri: str) -> None:
        key_set = self._sets.get(uri) or KeySet([], -CACHE_TTL_S, 0.0)
        try:
            key_set.keys = parse_keys(await self._download(uri))
            key_set.fetched_s = self._now_s()
        except Exception:  # noqa: BLE001, S110 - an untrusted server can cause any error
            pass  # the cached keys remain valid until they expire
        key_set.tried_s = self._now_s()
        self._sets.pop(uri, None)
        while len(self._sets) >= SETS_MAX:
            del self._sets[next(iter(self._sets))]
        self._sets[uri] = key_set
        for kid, done in self._waiting.pop(uri):
            done(self._lookup(key_set, kid))

    async def _download(self, uri: str) -> bytes:
        """Return the response body. Redirects are not followed, as they could leave HTTPS."""
        import aiohttp  # noqa: PLC0415 - `faunadb dev` starts without it

        body = b""
        async with (
            aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(ssl=self._tls or True),
                timeout=aiohttp.ClientTimeout(total=FETCH_S),
                auto_decompress=False,
                trust_env=True,
            ) as session,
            session.get(
                uri, allow_redirects=False, headers={"accept-encoding": "identity"}
            ) as response,
        ):
            if response.status != 200:
                raise ValueError(f"status {response.status}")
            async for chunk in response.content.iter_chunked(64 * 1024):
                body += chunk
                if len(body) > SET_BYTES_MAX:
                    raise ValueError("the JWKS document is too large")
        return body
