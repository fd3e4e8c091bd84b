"""Parsing of the Authorization header into a `Caller`.

    secret [":" [path ":"] role]
    role := admin | server | server-readonly | client | @role/Name | @doc/Coll/ID | @unlimited

The root secret is compared here, in constant time. Any other secret is reduced to a claim: the key
it refers to and a digest of its random part. The claim is verified, and the database path resolved,
in the snapshot in which the query runs. A caller is therefore authenticated only once a query has
accepted it. A request without a query of its own must run the query `null`.

Note: a secret cannot contain a colon, so the first colon always starts the scope. Unlike in Fauna,
an invalid scope is rejected. A misspelled role must not grant the key's full privileges.
"""

import base64
import binascii
import hashlib
import hmac
import re
from collections.abc import Callable, Sequence

import msgspec

from faunadb.api.ports import Secret
from faunadb.cache import LookupTable
from faunadb.errors import Unauthorized
from faunadb.fql.auth.credentials import decode_secret
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES
from faunadb.model.codec import RequestId
from faunadb.node.requests import Caller

_PATH = re.compile(r"[A-Za-z0-9_/-]+", re.ASCII)
ROOT_KEY_FORMAT = (
    "the root secret must be printable ASCII, without `:` and without leading or trailing spaces"
)
ROOT_SECRET_CHARACTERS_MIN = 16
ROOT_SECRET_DISTINCT_MIN = 6
UNLIMITED_SCOPE = "@unlimited"  # for the root secret: admin, without the limits of the database
HEADERS_CACHED_BYTES_MAX = 4 * 1024 * 1024  # for each cache; about 5,000 keys or tokens
_SECRET_CHARACTERS_MAX = 16 * 1024  # a JWT may list many groups


def header_bytes(authorization: str | None) -> int:
    """Estimate the memory of an Authorization header and of what is parsed from it."""
    text = authorization or ""
    return 200 + 4 * len(text) + 64 * text.count("/")  # Each database of a path is a string.


class Authenticator:
    """Converts Authorization headers to callers, with a cache.

    Invariants: the root secrets change while the member runs, and a root `Caller` does not record
    which one it presented. Anything that keeps a root caller beyond one iteration of the event loop
    must check `is_revoked` or add a function to `on_change`.
    """

    def __init__(self, *root_secrets: str) -> None:
        self.on_change: list[Callable[[], None]] = []  # called after the root secrets have changed
        # Claims are only parsed here, and verified on every query. Root secrets are verified here.
        self._jwts = LookupTable(self._jwt, header_bytes, HEADERS_CACHED_BYTES_MAX)
        self._callers = LookupTable(self._caller, header_bytes, HEADERS_CACHED_BYTES_MAX)
        self.jwt = self._jwts.__getitem__
        self.caller = self._callers.__getitem__
        self.set_root_secrets(root_secrets)

    def set_root_secrets(self, secrets: Sequence[str]) -> None:
        """Accept exactly these root secrets from now on."""
        assert all(secrets), "a root secret must not be empty"
        self._roots = tuple(secret.encode() for secret in secrets)
        self._jwts.clear()
        self._callers.clear()
        for callback in self.on_change:
            callback()

    def is_revoked(self, caller: Caller, authorization: str | None) -> bool:
        """Return whether `caller` came from a root secret that is no longer accepted."""
        if caller.claim is not None:
            return False
        try:
            return self.caller(authorization).claim is not None
        except Unauthorized:
            return True

    def _is_root(self, key: str) -> bool:
        return any(hmac.compare_digest(key.encode(), root) for root in self._roots)

    def _jwt(self, authorization: str | None) -> str | None:
        """Return the JWT in the header, or None if the header holds anything else."""
        secret = parse_secret(authorization)
        if secret is None or not secret.key.startswith("ey") or "." not in secret.key:
            return None
        return None if self._is_root(secret.key) or secret.role is not None else secret.key

    def _caller(self, authorization: str | None) -> Caller:
        """Return the caller, whose claim is not verified yet. Raises `Unauthorized`."""
        secret = parse_secret(authorization)
        if secret is None:
            raise Unauthorized("Access token required")
        if self._is_root(secret.key):
            if secret.role == UNLIMITED_SCOPE:
                return Caller(path=secret.database, ignores_limits=True)
            return Caller(role=secret.role or "admin", path=secret.database)
        claim = decode_secret(secret.key)
        if claim is None or secret.role == UNLIMITED_SCOPE:
            raise Unauthorized("Access token required")
        return Caller(role="", path=secret.database, claim=claim, requested_role=secret.role or "")


def is_root_with_built_in_role(caller: Caller) -> bool:
    """Return whether `caller` is valid whatever the database contains."""
    return caller.claim is None and not caller.path and caller.role in BUILT_IN_ROLES


def scope_request_id(caller: Caller, request: RequestId | None) -> RequestId | None:
    """Derive a request ID that is specific to `caller`.

    Responses are stored under this ID for deduplication. The same client-supplied ID from another
    caller or for another database must count as a different request.
    """
    if request is None:
        return None
    encoded_caller = msgspec.msgpack.encode(caller)
    nonce = hashlib.blake2b(
        encoded_caller, key=request.nonce, digest_size=len(request.nonce)
    ).digest()
    return RequestId(request.created_us, nonce)


def parse_secret(authorization: str | None) -> Secret | None:
    """Parse `Bearer <secret>`, or Basic auth with the secret as the user. None if invalid."""
    credentials = _credentials(authorization)
    return _scoped(credentials) if len(credentials) <= _SECRET_CHARACTERS_MAX else None


def _credentials(authorization: str | None) -> str:
    """Return the secret of a header with its scope, or "" if it has none."""
    scheme, _, credentials = (authorization or "").partition(" ")
    credentials = credentials.strip()
    if scheme.lower() == "basic":
        try:
            return base64.b64decode(credentials, validate=True).decode().removesuffix(":")
        except binascii.Error, ValueError:
            return ""
    return credentials if scheme.lower() == "bearer" else ""


def is_valid_root_secret(secret: str) -> bool:
    """Return whether `secret` can be used in a header, where a `:` would start a scope."""
    is_text = secret.isascii() and secret.isprintable() and secret == secret.strip()
    return is_text and secret != "" and ":" not in secret


def root_secret_weakness(secret: str) -> str:
    """Return why `secret` is too easy to guess and what to do, or "" if it is acceptable."""
    if len(secret) < ROOT_SECRET_CHARACTERS_MIN:
        reason = f"it has fewer than {ROOT_SECRET_CHARACTERS_MIN} characters"
    elif len(set(secret)) < ROOT_SECRET_DISTINCT_MIN:
        reason = f"it has fewer than {ROOT_SECRET_DISTINCT_MIN} different characters"
    elif any(secret[n:] == secret[:-n] for n in range(1, ROOT_SECRET_CHARACTERS_MIN * 3 // 4)):
        reason = "it repeats a short text"
    else:
        return ""
    return f"the root secret is too weak: {reason}. Generate one with `openssl rand -hex 32`"


def _scoped(text: str) -> Secret | None:
    key, *scope = text.split(":")
    if not key or len(scope) > 2:
        return None
    role = scope.pop() if scope else None
    if role is not None and not _is_role(role):
        return None
    if not scope:
        return Secret(key, (), role)
    if not _PATH.fullmatch(scope[0]):
        return None
    return Secret(key, tuple(scope[0].split("/")), role)


def _is_role(text: str) -> bool:
    if text in BUILT_IN_ROLES or text == UNLIMITED_SCOPE:
        return True
    kind, *parts = text.split("/")
    needed = {"@role": 1, "@doc": 2, "collections": 2}.get(kind)
    return needed == len(parts) and all(parts)
