"""The public keys of access providers, fetched over HTTPS from where they are published (JWKS).

One fetch at a time and place. A set is kept for an hour; a key that it lacks has it fetched anew,
but not every time that somebody invents one.

Trap: whoever may write an access provider chooses the address. He learns whether keys were found,
and nothing else of what answered, or did not.
"""

import asyncio
import ssl
from collections.abc import Callable

import msgspec
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey, RSAPublicNumbers

from faunadb.errors import FaunaError, KeysUnreachable
from faunadb.fql.auth.credentials import decode_base64url
from faunadb.fql.auth.database_scope import refused

CACHE_TTL_S = 3600.0
REFETCH_INTERVAL_S = 30.0  # between two fetches from one place
FETCH_S = 5.0  # in all, as long as a driver waits for a query
SET_BYTES_MAX = 256 * 1024
SETS_MAX = 256
_KEY_BITS = range(2048, 4097)  # a weak key protects nobody, a huge one takes the loop's time
_EXPONENT_MAX = 2**32
_UNREACHABLE = "The keys of this token's issuer cannot be fetched from here."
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
    """What one place published, and when it was asked last."""

    keys: list[tuple[str | None, RSAPublicKey]]
    fetched_s: float
    tried_s: float

    def find(self, kid: str | None) -> RSAPublicKey | None:
        """Return the key of that name; a token that names none means the only one."""
        matching = [key for name, key in self.keys if kid is None or name == kid]
        return matching[0] if len(matching) == 1 else None


def parse_keys(body: bytes) -> list[tuple[str | None, RSAPublicKey]]:
    """Read a JSON Web Key Set; keys of other kinds are left out. Raises `msgspec.MsgspecError`."""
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
    """Implements `bearers.Keys`. `tls` is for tests; without it the system's authorities count."""

    def __init__(self, now_s: Callable[[], float], tls: ssl.SSLContext | None = None) -> None:
        self._now_s, self._tls = now_s, tls
        self._sets: dict[str, KeySet] = {}
        self._waiting: dict[str, list[tuple[str | None, KeyCallback]]] = {}
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Fetch what `find` asks for, until cancelled; who waits then is told nothing."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                await asyncio.Event().wait()
            finally:
                self._group = None

    def find(self, uri: str, kid: str | None, done: KeyCallback) -> None:
        """Call `done` once, now or when the keys have come."""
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
        return key_set.find(kid) or refused()

    async def _fetch(self, uri: str) -> None:
        key_set = self._sets.get(uri) or KeySet([], -CACHE_TTL_S, 0.0)
        try:
            key_set.keys = parse_keys(await self._download(uri))
            key_set.fetched_s = self._now_s()
        except Exception:  # noqa: BLE001, S110 - whatever a stranger's server does to us
            pass  # what is known stays so for its hour
        key_set.tried_s = self._now_s()
        self._sets.pop(uri, None)
        while len(self._sets) >= SETS_MAX:
            del self._sets[next(iter(self._sets))]
        self._sets[uri] = key_set
        for kid, done in self._waiting.pop(uri):
            done(self._lookup(key_set, kid))

    async def _download(self, uri: str) -> bytes:
        """Return what is published; a redirection is none, it might leave HTTPS."""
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
                    raise ValueError("too large for keys")
        return body
