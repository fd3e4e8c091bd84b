"""Authentication with JSON Web Tokens (JWTs).

1. Parse the token to get its issuer and audience, which are not trusted yet.
2. Look up the issuer's access provider in the database of that audience, with a root query.
3. Get the provider's public key from its JWKS URI, through a `KeyProvider`.
4. Verify the signature and produce a claim. The query engine checks it like any other claim
   (`fql/auth/access_providers.py`). It cannot know the key, so the user of the claim must ask the
   `KeyProvider` whether the issuer still lists that.

Note: the key decides the algorithm. If a token could choose `none` or HS256, knowing the public key
would be enough to forge it.
"""

import math
from collections.abc import Callable
from functools import cached_property
from http import HTTPStatus
from typing import Any, Protocol

import msgspec
lazy import jwt

from faunadb.errors import FaunaError, Unauthorized
from faunadb.fql.auth.access_providers import jwt_secret_claim, parse_jwt_claims
from faunadb.fql.auth.credentials import decode_base64url
from faunadb.fql.auth.database_scope import unauthorized
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Outcome, Query, SchemaCall

_NO_AUDIENCE = (
    "The JWT has no `aud` claim. Send the issuer's ID token, or configure the issuer to put the "
    "`audience` of the access provider in that claim."
)


class TokenRefused(Unauthorized):
    """The refusal of a JWT. `reason` is only for the audit log, as it reveals the configuration."""

    reason = ""


def refused(reason: str, hint: str = "") -> TokenRefused:
    """Return the error for one of the reasons in `docs/how-to/logins.md`.

    The client sees `hint`, which must therefore follow from the token alone.
    """
    error = TokenRefused(f"{unauthorized()}. {hint}" if hint else str(unauthorized()))
    error.reason = reason
    return error


class SigningKey(msgspec.Struct, frozen=True, dict=True):
    """A public key of the package `cryptography`, and the algorithms that it may verify."""

    public: Any
    algorithms: tuple[str, ...]

    @cached_property
    def _by_algorithm(self) -> dict[str, jwt.Key]:
        return {name: jwt.Key.load(self.public, name) for name in self.algorithms}

    def refusal(self, text: str, algorithm: str) -> TokenRefused | None:
        """Verify the signature of a token whose header names `algorithm`, but not its claims."""
        if algorithm not in self.algorithms:
            return refused("wrong_algorithm")
        try:
            jwt.api_jws.decode(text, self._by_algorithm[algorithm])
        except jwt.PyJWTError, ValueError, RecursionError:
            return refused("invalid_signature")
        return None


class SignedJwt(msgspec.Struct):
    """The caller of a JWT, and the key from the JWKS `uri` that has verified its signature.

    `tenant` is the path of the provider's database. The `KeyProvider` keeps the last two fields:
    the time of the latest fetch that it has compared with the key, and the result.
    """

    caller: Caller
    uri: str
    kid: str | None
    key: SigningKey
    tenant: tuple[int, ...]
    fetched_s: float = -math.inf
    is_key_listed: bool = True


JwtCallback = Callable[[SignedJwt | FaunaError], None]


class KeyProvider(Protocol):
    """A source of the public keys published at a JWKS URI."""

    def find(
        self,
        uri: str,
        kid: str | None,
        done: Callable[[SigningKey | FaunaError], None],
        tenant: tuple[int, ...],
    ) -> None:
        """Call `done` once, immediately or later, with the key or an error.

        A fetch is charged to `tenant`, the path of the provider's database.
        """
        ...

    def refusal(self, jwt: SignedJwt) -> FaunaError | None:
        """Return why the key of `jwt` is no longer trusted, or None. Call it while that is in use.

        The error is `Unauthorized` if the issuer has removed the key, and otherwise temporary.
        """
        ...


class _Header(msgspec.Struct, frozen=True):
    alg: str = ""
    kid: str | None = None
    crit: None = None  # tokens with critical extensions are rejected


class _Audience(msgspec.Struct, frozen=True):
    aud: str | list[str] | None = None


class _ProviderKeys(msgspec.Struct, frozen=True):
    jwks_uri: str
    databases: tuple[int, ...]


class Token(msgspec.Struct, frozen=True):
    """A parsed but unverified JWT."""

    text: str
    algorithm: str
    kid: str | None
    payload: bytes


def parse_token(text: str) -> Token | TokenRefused:
    """Parse a JWT. Return the refusal if it is malformed or lacks a required claim."""
    try:
        head, payload, _ = map(decode_base64url, text.split("."))
        header = msgspec.json.decode(head, type=_Header)
        if parse_jwt_claims(payload) is not None:
            return Token(text, header.alg, header.kid, payload)
        if msgspec.json.decode(payload, type=_Audience).aud is None:
            return refused("missing_audience", _NO_AUDIENCE)
    except ValueError, msgspec.MsgspecError, RecursionError:
        pass
    return refused("malformed")


def claims_refusal(payload: bytes, now_s: float) -> TokenRefused:
    """Return the likely reason that the query engine has refused a correctly signed token."""
    claims = parse_jwt_claims(payload)
    assert claims is not None, "`parse_token` has accepted the payload"
    if claims.exp <= now_s:
        return refused("expired")
    return refused("not_yet_valid" if (claims.nbf or 0) >= now_s else "no_role")


class JwtAuthenticator:
    """Verifies JWT signatures and converts the tokens to callers. `submit` runs a query."""

    def __init__(self, submit: Callable[[Call], None], keys: KeyProvider) -> None:
        self._submit = submit
        self._keys = keys

    def authenticate(self, text: str, done: JwtCallback) -> None:
        """Verify the token `text`, and call `done` once with the result or an error."""
        token = parse_token(text)
        if isinstance(token, TokenRefused):
            done(token)
            return

        def on_provider(outcome: Outcome) -> None:
            if isinstance(outcome, FaunaError):
                done(outcome)
            elif outcome.http_status != HTTPStatus.OK:
                done(refused(msgspec.json.decode(outcome.data).get("reason", "unknown_issuer")))
            else:
                provider = msgspec.json.decode(outcome.data, type=_ProviderKeys)
                self._verify_signature(token, provider, done)

        request = SchemaRequest("keys", name=token.payload.decode(errors="replace"))
        self._submit(Call(Query(SchemaCall(request), is_probe=True), on_provider))

    def _verify_signature(self, token: Token, provider: _ProviderKeys, done: JwtCallback) -> None:
        uri = provider.jwks_uri

        def on_key(key: SigningKey | FaunaError) -> None:
            if isinstance(key, FaunaError):
                done(key)
            else:
                claim = jwt_secret_claim(token.payload, uri, provider.databases[-1])
                signed = SignedJwt(Caller("", claim=claim), uri, token.kid, key, provider.databases)
                done(key.refusal(token.text, token.algorithm) or signed)

        self._keys.find(uri, token.kid, on_key, provider.databases)
