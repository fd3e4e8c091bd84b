"""JWTs as secrets: whose signature is it, and is it good?

    what the token says       its issuer, its database: unproven
    the provider there        found by a query of this member, as the root
    his key                   `KeyProvider`: fetched from where he publishes them
    the signature is good     a claim, that the language judges like any other
    (`fql/auth/access_providers.py`)

Trap: only RS256 and its like. With `none` or HS256 whoever knows a public key could sign.
"""

from collections.abc import Callable
from http import HTTPStatus
from typing import Literal, Protocol

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.hashes import SHA256, SHA384, SHA512

from faunadb.api.ports import Database
from faunadb.errors import FaunaError
from faunadb.fql.auth.access_providers import claim_of_jwt, database_of, promises_of
from faunadb.fql.auth.credentials import decode_base64url
from faunadb.fql.auth.database_scope import refused
from faunadb.fql.schema_api.endpoints import SchemaAsked
from faunadb.model.codec import QueryResponse
from faunadb.node.query.request import Caller, Outcome, Query

_HASHES = {"RS256": SHA256(), "RS384": SHA384(), "RS512": SHA512()}
AuthCallback = Callable[[Caller | FaunaError], None]


class KeyProvider(Protocol):
    """Public keys that are published somewhere."""

    def find(
        self, uri: str, kid: str | None, done: Callable[[RSAPublicKey | FaunaError], None]
    ) -> None:
        """Call `done` once, now or later: with the key, or with why there is none."""
        ...


class _Header(msgspec.Struct, frozen=True):
    alg: Literal["RS256", "RS384", "RS512"]
    kid: str | None = None
    crit: None = None  # extensions that one has to understand: none


class _ProviderKeys(msgspec.Struct, frozen=True):
    jwks_uri: str


class Token(msgspec.Struct, frozen=True):
    """A JWT taken apart; nothing of it is proven."""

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
    """Take a JWT apart; None when it cannot open any database."""
    signed, _, last = text.rpartition(".")
    try:
        head, payload = map(decode_base64url, signed.split("."))
        header = msgspec.json.decode(head, type=_Header)
        signature = decode_base64url(last)
    except (ValueError, msgspec.MsgspecError, RecursionError):
        return None
    claims = promises_of(payload)
    database = None if claims is None else database_of(claims)
    if claims is None or database is None:
        return None
    return Token(header.alg, header.kid, claims.iss, database, payload, signed.encode(), signature)


class JwtAuthenticator:
    """Turns JWTs into callers."""

    def __init__(self, database: Database, keys: KeyProvider) -> None:
        self._database, self._keys = database, keys

    def authenticate(self, text: str, done: AuthCallback) -> None:
        """Find out who comes with a token: `done` is called once, with him or with a refusal."""
        token = parse_token(text)
        if token is None:
            done(refused())
            return

        def on_provider(outcome: Outcome) -> None:
            if isinstance(outcome, FaunaError):
                done(outcome)
            elif outcome.http_status != HTTPStatus.OK:
                done(refused())
            else:
                self._verify_signature(token, _jwks_uri(outcome), done)

        request = SchemaAsked("keys", name=token.issuer, kind=str(token.database))
        self._database.submit(Query(b"", schema=request), on_provider)

    def _verify_signature(self, token: Token, uri: str, done: AuthCallback) -> None:
        def on_key(key: RSAPublicKey | FaunaError) -> None:
            if isinstance(key, FaunaError):
                done(key)
            elif token.is_signed_with(key):
                done(Caller("", claim=claim_of_jwt(token.payload, uri, token.database)))
            else:
                done(refused())

        self._keys.find(uri, token.kid, on_key)


def _jwks_uri(answer: QueryResponse) -> str:
    return msgspec.json.decode(answer.data, type=_ProviderKeys).jwks_uri
