"""JWTs of access providers: for which database one is, and what opens it there (schema.md §7).

The member that takes a request has checked the signature, with a key from where the provider
publishes them (`api/auth/jwt.py`). Everything else is judged here, in the snapshot of the query:
that the database and the provider are there, that the keys are still published at that place, and
that the times in the token are those of now.

Trap: letters of a database alone are easily guessed, and no secret.
"""

from typing import Any, TypeVar

import msgspec

from faunadb.fql.auth.credentials import Claim, secret_hash
from faunadb.fql.runtime.view import View
from faunadb.fql.syntax.lexer import as_float
from faunadb.model.schema import Document, SystemCollection
from faunadb.model.values import LONG_MAX, LONG_MIN, Long

AUDIENCE = "https://db.fauna.com/db/"
_LETTERS = "ybndrfg8ejkmcpqxot1uwisza345h769"  # z-base-32
_LENGTH = 13  # of 64 bits: the number of the database, then what was drawn for it
_DEPTH_MAX = 64
V = TypeVar("V", bound=View)


class Promises(msgspec.Struct, frozen=True):
    """What every JWT says; times are seconds since 1970."""

    iss: str
    aud: str | list[str]
    exp: float
    nbf: float | None = None


def global_id(number: int, drawn: int) -> str:
    """Return letters for a database that no other one has had, in no cluster."""
    value = (number << 32 | drawn & 0xFFFF_FFFF) << 1
    return "".join(_LETTERS[value >> 5 * place & 31] for place in reversed(range(_LENGTH)))


def audience(view: View) -> str:
    """Return what a JWT calls the database of `view`."""
    above = view.above
    return AUDIENCE + (str(above[-1].data.get("global_id")) if above else global_id(0, 0))


def promises_of(payload: bytes) -> Promises | None:
    """Read what a token says of itself; None when something is missing."""
    try:
        return msgspec.json.decode(payload, type=Promises)
    except (msgspec.MsgspecError, RecursionError):
        return None


def database_of(said: Promises) -> int | None:
    """Return the number of the only database that a token is for."""
    letters = (_audience_of(said) or "").removeprefix(AUDIENCE)
    if len(letters) != _LENGTH or not set(letters) <= set(_LETTERS):
        return None
    value = 0
    for letter in letters:
        value = value << 5 | _LETTERS.index(letter)
    return value >> 33


def _audience_of(said: Promises) -> str | None:
    named = [said.aud] if isinstance(said.aud, str) else said.aud
    ours = [name for name in named if name.startswith(AUDIENCE)]
    return ours[0] if len(ours) == 1 else None


def claim_of_jwt(payload: bytes, keys_at: str, database: int) -> Claim:
    """Return what a token claims whose signature fits a key that is published at `keys_at`."""
    return Claim("jwt", 0, secret_hash(keys_at.encode()), database, payload)


def provider_of(view: View, issuer: str) -> Document | None:
    """Return the access provider of a database that answers for an issuer."""
    for found in view.scan(SystemCollection.ACCESS_PROVIDER):
        if found.data.get("issuer") == issuer:
            return found
    return None


def vouched(view: V, claim: Claim) -> tuple[V, Document] | None:
    """Return the database that a JWT opens and the provider that vouches for it, if one does."""
    said, here = promises_of(claim.payload), view.database(claim.database)
    if said is None or here is None:
        return None
    now_s = view.snapshot_ts / 1_000_000
    if said.exp <= now_s or (said.nbf is not None and said.nbf >= now_s):
        return None
    provider = provider_of(here, said.iss)
    if provider is None or audience(here) != _audience_of(said):
        return None
    if secret_hash(str(provider.data["jwks_uri"]).encode()) != claim.digest:
        return None
    return here, provider


def payload_of(claim: Claim | None) -> dict[str, Any] | None:
    """Return a JWT's payload as a value of the language; None when there is none."""
    if claim is None or claim.kind != "jwt":
        return None
    try:
        found = _value(msgspec.json.decode(claim.payload), 0)
    except (msgspec.MsgspecError, RecursionError):
        return None
    return found if isinstance(found, dict) else None


def _value(found: Any, depth: int) -> Any:
    if depth > _DEPTH_MAX:
        raise RecursionError
    if isinstance(found, dict):
        return {key: _value(item, depth + 1) for key, item in found.items()}
    if isinstance(found, list):
        return [_value(item, depth + 1) for item in found]
    if isinstance(found, int) and not isinstance(found, bool):
        return Long(found) if LONG_MIN <= found <= LONG_MAX else as_float(found)
    return found
