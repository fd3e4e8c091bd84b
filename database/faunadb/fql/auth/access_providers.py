"""JWTs of access providers: for which database one is, and what opens it there (schema.md §7).

The member that takes a request has checked the signature, with a key from where the provider
publishes them (`api/auth/jwt.py`). Everything else is judged here, in the snapshot of the query:
that the database and the provider are there, that the keys are still published at that place, and
that the times in the token are those of now.

Trap: letters of a database alone are easily guessed, and no secret.
"""

from typing import Any, TypeVar

import msgspec

from faunadb.fql.auth.credentials import SecretClaim, secret_hash
from faunadb.fql.runtime.view import View
from faunadb.fql.syntax.lexer import as_float
from faunadb.model.schema import Document, SystemCollection
from faunadb.model.values import LONG_MAX, LONG_MIN, Long

AUDIENCE = "https://db.fauna.com/db/"
_ALPHABET = "ybndrfg8ejkmcpqxot1uwisza345h769"  # z-base-32
_GLOBAL_ID_LENGTH = 13  # of 64 bits: the number of the database, then what was drawn for it
_DEPTH_MAX = 64
V = TypeVar("V", bound=View)


class JwtClaims(msgspec.Struct, frozen=True):
    """What every JWT says; times are seconds since 1970."""

    iss: str
    aud: str | list[str]
    exp: float
    nbf: float | None = None


def global_id(number: int, random_bits: int) -> str:
    """Return letters for a database that no other one has had, in no cluster."""
    value = (number << 32 | random_bits & 0xFFFF_FFFF) << 1
    return "".join(
        _ALPHABET[value >> 5 * digit & 31] for digit in reversed(range(_GLOBAL_ID_LENGTH))
    )


def audience(view: View) -> str:
    """Return what a JWT calls the database of `view`."""
    above = view.ancestors
    return AUDIENCE + (str(above[-1].data.get("global_id")) if above else global_id(0, 0))


def parse_jwt_claims(payload: bytes) -> JwtClaims | None:
    """Read what a token says of itself; None when something is missing."""
    try:
        return msgspec.json.decode(payload, type=JwtClaims)
    except (msgspec.MsgspecError, RecursionError):
        return None


def audience_database(claims: JwtClaims) -> int | None:
    """Return the number of the only database that a token is for."""
    encoded_id = (_database_audience(claims) or "").removeprefix(AUDIENCE)
    if len(encoded_id) != _GLOBAL_ID_LENGTH or not set(encoded_id) <= set(_ALPHABET):
        return None
    value = 0
    for char in encoded_id:
        value = value << 5 | _ALPHABET.index(char)
    return value >> 33


def _database_audience(claims: JwtClaims) -> str | None:
    audiences = [claims.aud] if isinstance(claims.aud, str) else claims.aud
    matching = [name for name in audiences if name.startswith(AUDIENCE)]
    return matching[0] if len(matching) == 1 else None


def jwt_secret_claim(payload: bytes, jwks_uri: str, database: int) -> SecretClaim:
    """Return what a token claims whose signature fits a key that is published at `jwks_uri`."""
    return SecretClaim("jwt", 0, secret_hash(jwks_uri.encode()), database, payload)


def find_provider(view: View, issuer: str) -> Document | None:
    """Return the access provider of a database that answers for an issuer."""
    for provider in view.scan(SystemCollection.ACCESS_PROVIDER):
        if provider.data.get("issuer") == issuer:
            return provider
    return None


def authenticate_jwt(view: V, claim: SecretClaim) -> tuple[V, Document] | None:
    """Return the database that a JWT opens and the provider that vouches for it, if one does."""
    claims, database_view = parse_jwt_claims(claim.payload), view.database(claim.database)
    if claims is None or database_view is None:
        return None
    now_s = view.snapshot_ts / 1_000_000
    if claims.exp <= now_s or (claims.nbf is not None and claims.nbf >= now_s):
        return None
    provider = find_provider(database_view, claims.iss)
    if provider is None or audience(database_view) != _database_audience(claims):
        return None
    if secret_hash(str(provider.data["jwks_uri"]).encode()) != claim.digest:
        return None
    return database_view, provider


def jwt_payload(claim: SecretClaim | None) -> dict[str, Any] | None:
    """Return a JWT's payload as a value of the language; None when there is none."""
    if claim is None or claim.kind != "jwt":
        return None
    try:
        payload = _to_fql_value(msgspec.json.decode(claim.payload), 0)
    except (msgspec.MsgspecError, RecursionError):
        return None
    return payload if isinstance(payload, dict) else None


def _to_fql_value(value: Any, depth: int) -> Any:
    if depth > _DEPTH_MAX:
        raise RecursionError
    if isinstance(value, dict):
        return {key: _to_fql_value(item, depth + 1) for key, item in value.items()}
    if isinstance(value, list):
        return [_to_fql_value(item, depth + 1) for item in value]
    if isinstance(value, int) and not isinstance(value, bool):
        return Long(value) if LONG_MIN <= value <= LONG_MAX else as_float(value)
    return value
