"""Authentication with JSON Web Tokens (JWTs).

1. Parse the token to get its issuer and database, which are not trusted yet.
2. Look up the issuer's access provider in that database, with a query that runs as root.
3. Get the provider's public key from its JWKS URI, through a `KeyProvider`.
4. Verify the signature and produce a claim. The query engine checks it like any other claim
   (`fql/auth/access_providers.py`).

Note: only RS256, RS384 and RS512 are accepted. With `none` or HS256, knowing the public key would
be enough to forge a token.
"""

from collections.abc import Callable
from http import HTTPStatus
from typing import Literal, Protocol

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.hashes import SHA256, SHA384, SHA512

from faunadb.errors import FaunaError
from faunadb.fql.auth.access_providers import audience_database, jwt_secret_claim, parse_jwt_claims
from faunadb.fql.auth.credentials import decode_base64url
from faunadb.fql.auth.database_scope import unauthorized
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.requests import Caller, Outcome, Query, Reply, SchemaCall

_HASHES = {"RS256": SHA256(), "RS384": SHA384(), "RS512": SHA512()}
AuthCallback = Callable[[Caller | FaunaError], None]


class KeyProvider(Protocol):
    """A source of the public keys published at a JWKS URI."""

    def find(
        self,
        uri: str,
        kid: str | None,
        done: Callable[[RSAPublicKey | FaunaError], None],
        tenant: tuple[int, ...],
    ) -> None:
        """Call `done` once, immediately or later, with the key or an error.

        A fetch is charged to `tenant`, the path of the provider's database.
        """
        ...


class _Header(msgspec.Struct, frozen=True):
    alg: Literal["RS256", "RS384", "RS512"]
    kid: str | None = None
    crit: None = None  # tokens with critical extensions are rejected


class _ProviderKeys(msgspec.Struct, frozen=True):
    jwks_uri: str
    databases: tuple[int, ...]


class Token(msgspec.Struct, frozen=True):
    """A parsed but unverified JWT."""

    alg: str
    kid: str | None
    issuer: str
    database: int
    payload: bytes
    signed: bytes
    signature: bytes

    def is_signed_with(self, key: RSAPublicKey) -> bool:
        try:
            key.verify(self.signature, self.signed, PKCS1v15(), _HASHES[self.alg])
        except InvalidSignature:
            return False
        return True


def parse_token(text: str) -> Token | None:
    """Parse a JWT. Return None if it is malformed or does not identify a database."""
    signed, _, last = text.rpartition(".")
    try:
        head, payload = map(decode_base64url, signed.split("."))
        header = msgspec.json.decode(head, type=_Header)
        signature = decode_base64url(last)
    except (ValueError, msgspec.MsgspecError, RecursionError):
        return None
    claims = parse_jwt_claims(payload)
    database = None if claims is None else audience_database(claims)
    if claims is None or database is None:
        return None
    return Token(header.alg, header.kid, claims.iss, database, payload, signed.encode(), signature)


class JwtAuthenticator:
    """Verifies JWT signatures and converts the tokens to callers. `submit` runs a query."""

    def __init__(self, submit: Callable[[Query, Reply], object], keys: KeyProvider) -> None:
        self._submit, self._keys = submit, keys

    def authenticate(self, text: str, done: AuthCallback) -> None:
        """Verify the token `text`, and call `done` once with the caller or an error."""
        token = parse_token(text)
        if token is None:
            done(unauthorized())
            return

        def on_provider(outcome: Outcome) -> None:
            if isinstance(outcome, FaunaError):
                done(outcome)
            elif outcome.http_status != HTTPStatus.OK:
                done(unauthorized())
            else:
                provider = msgspec.json.decode(outcome.data, type=_ProviderKeys)
                self._verify_signature(token, provider, done)

        request = SchemaRequest("keys", name=token.issuer, kind=str(token.database))
        self._submit(Query(SchemaCall(request), is_probe=True), on_provider)

    def _verify_signature(self, token: Token, provider: _ProviderKeys, done: AuthCallback) -> None:
        uri = provider.jwks_uri

        def on_key(key: RSAPublicKey | FaunaError) -> None:
            if isinstance(key, FaunaError):
                done(key)
            elif token.is_signed_with(key):
                done(Caller("", claim=jwt_secret_claim(token.payload, uri, token.database)))
            else:
                done(unauthorized())

        self._keys.find(uri, token.kid, on_key, provider.databases)
