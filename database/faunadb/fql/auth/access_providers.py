"""Authentication of JWTs that an access provider issued.

The member that receives the request verifies the signature with a key from the provider's JWKS URI
(`api/auth/jwt.py`). This module checks everything else against the query's snapshot: the database
and the provider exist, the provider still has the same JWKS URI, and the token is valid at the
snapshot time.

A token names its database by the generated audience. For an issuer that chooses its own audience,
the root database's provider of that issuer maps it to a generated one, in `audiences`. Only a root
administrator can write there, so no tenant can claim the tokens of another.

A generated audience contains the number of its database. A restored database has another number, so
the root database lists the heirs of each inherited audience (`store/catalog/loads.py`).
The root database's own audience is chosen when the cluster is created (`server/bootstrap.py`).

Note: a database's global ID is easy to guess. It identifies the audience and is not a secret.
"""

from collections.abc import Iterator, Mapping
from typing import Any
from zlib import crc32

import msgspec

from faunadb.fql.auth.credentials import SecretClaim, secret_hash
from faunadb.fql.runtime.view import View
from faunadb.fql.syntax.lexer import as_float
from faunadb.model.limits import DISABLED, mode_on_path
from faunadb.model.schema import ROOT, Document, SystemCollection, audience_id
from faunadb.model.values import LONG_MAX, LONG_MIN, Long

AUDIENCE = "https://db.fauna.com/db/"
_ALPHABET = "ybndrfg8ejkmcpqxot1uwisza345h769"  # z-base-32
_GLOBAL_ID_LENGTH = 13  # Characters that encode 64 bits: the database number, then 32 random bits.
_DEPTH_MAX = 64


class JwtClaims(msgspec.Struct, frozen=True):
    """The JWT claims that authentication uses. Times are seconds since the Unix epoch."""

    iss: str
    aud: str | list[str]
    exp: float
    nbf: float | None = None
    sub: msgspec.Raw = msgspec.Raw(b"null")


def global_id(number: int, random_bits: int) -> str:
    """Return the global ID of a database. The random bits distinguish it across clusters."""
    value = (number << 32 | random_bits & 0xFFFF_FFFF) << 1
    return "".join(
        _ALPHABET[value >> 5 * digit & 31] for digit in reversed(range(_GLOBAL_ID_LENGTH))
    )


def new_global_id(view: View, number: int) -> str:
    """Generate the global ID of a new database."""
    return global_id(number, crc32(view.new_id().to_bytes(8, "big")))


def audience(view: View) -> str:
    """Return the `aud` claim that a JWT must have for the database of `view`."""
    if above := view.ancestors:
        return audience_in(above[-1].data)
    return AUDIENCE + global_id(ROOT, view.audience_bits())


def audience_in(definition: Mapping[str, Any]) -> str:
    """Return the audience of the child database with this definition."""
    return str(definition.get("audience") or f"{AUDIENCE}{definition.get('global_id')}")


def parse_jwt_claims(payload: bytes) -> JwtClaims | None:
    """Parse a JWT payload. Return None if it is malformed or lacks a required claim."""
    try:
        return msgspec.json.decode(payload, type=JwtClaims)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return None


def audience_database(name: str) -> int | None:
    """Return the number of the database in a generated audience, or None for any other text."""
    encoded_id = name.removeprefix(AUDIENCE) if name.startswith(AUDIENCE) else ""
    if len(encoded_id) != _GLOBAL_ID_LENGTH or not set(encoded_id) <= set(_ALPHABET):
        return None
    value = 0
    for char in encoded_id:
        value = value << 5 | _ALPHABET.index(char)
    return value >> 33


def token_database[V: View](root: V, claims: JwtClaims) -> V | None:
    """Return the view of the database that `aud` names, or None unless it names exactly one."""
    audiences = [claims.aud] if isinstance(claims.aud, str) else claims.aud
    names = [name for name in audiences if name.startswith(AUDIENCE)]
    if not names and (provider := find_provider(root, claims.iss)) is not None:
        root.get(provider.coll, provider.id)  # A cached caller repeats lookups, but not scans.
        if isinstance(bound := provider.data.get("audiences"), dict):
            names = list({str(bound[name]) for name in audiences if name in bound})
    return accepting_database(root, names[0]) if len(names) == 1 else None


def accepting_database[V: View](root: V, name: str) -> V | None:
    """Return the newest database with this audience that is not disabled, or None."""
    holders = audience_holders(root, name)
    return next((each for each in holders if mode_on_path(each.ancestors) != DISABLED), None)


def audience_owner[V: View](root: V, name: str) -> V | None:
    """Return the database that accepts an audience, or else the disabled one that had it last."""
    last = _holders_among(root, name, _holder_numbers(root, name)[:1])
    return accepting_database(root, name) or next(last, None)


def audience_holders[V: View](root: V, name: str) -> Iterator[V]:
    """Yield the existing databases that have an audience, newest first."""
    return _holders_among(root, name, _holder_numbers(root, name))


def _holder_numbers(root: View, name: str) -> list[int]:
    """Return the numbers of the databases that may have an audience, newest first."""
    if (original := audience_database(name)) is None:
        return []
    record = root.secret(ROOT, SystemCollection.AUDIENCE, audience_id(name))
    heirs: Any = [] if record is None else record.data["heirs"]
    return [*dict.fromkeys([*heirs, original])]


def _holders_among[V: View](root: V, name: str, numbers: list[int]) -> Iterator[V]:
    for number in numbers:
        database = root.database(number)
        if database is not None and audience(database) == name:
            yield database


def jwt_secret_claim(payload: bytes, jwks_uri: str, database: int) -> SecretClaim:
    """Return the claim for a JWT whose signature was verified with a key from `jwks_uri`."""
    return SecretClaim("jwt", 0, secret_hash(jwks_uri.encode()), database, payload)


def find_provider(view: View, issuer: str) -> Document | None:
    """Return the database's access provider for `issuer`, or None."""
    for provider in view.scan(SystemCollection.ACCESS_PROVIDER):
        if provider.data.get("issuer") == issuer:
            return provider
    return None


def authenticate_jwt[V: View](
    view: V, claim: SecretClaim, now_us: int
) -> tuple[V, Document] | None:
    """Return the view of the JWT's database and its access provider, or None if it is invalid.

    It must be valid at the snapshot time, or at `now_us` if that is later.
    """
    claims = parse_jwt_claims(claim.payload)
    database_view = None if claims is None else token_database(view, claims)
    if claims is None or database_view is None or database_view.schema.scope != claim.database:
        return None
    now_s = max(view.snapshot_ts, now_us) / 1_000_000
    if claims.exp <= now_s or (claims.nbf is not None and claims.nbf >= now_s):
        return None
    provider = find_provider(database_view, claims.iss)
    if provider is None:
        return None
    if secret_hash(str(provider.data["jwks_uri"]).encode()) != claim.digest:
        return None
    return database_view, provider


def jwt_payload(claim: SecretClaim | None) -> dict[str, Any] | None:
    """Return a JWT's payload as an FQL object, or None if there is no JWT or no usable payload."""
    if claim is None or claim.kind != "jwt":
        return None
    try:
        payload = _to_fql_value(msgspec.json.decode(claim.payload), 0)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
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
