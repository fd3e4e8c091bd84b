"""The format of key and token secrets, and the hashes that are stored in their place.

A secret is the URL-safe Base64 encoding of these bytes:

    key of the root database   126 112, key ID (8 bytes), 20 random bytes
    key of a child database    126 112, key ID (8), database number (8), 20 random bytes
    token                      126 113, token ID (8), database number (8), 20 random bytes

The random part has 160 bits, so a single SHA-256 is enough to protect it. Passwords are hashed in
`passwords.py`.

Note: this module generates no randomness and is unrelated to Python's `secrets` module. Callers
supply the random bytes.
"""

import base64
import binascii
import hashlib
from typing import Literal

import msgspec

from faunadb.model.schema import ROOT

_KEY_PREFIX, _TOKEN_PREFIX = bytes((126, 112)), bytes((126, 113))
RANDOM_BYTES = 20


class SecretClaim(msgspec.Struct, frozen=True, array_like=True):
    """The contents of a secret that a client presented, before `database_scope` verifies them.

    Members forward the claim to each other instead of the secret.
    """

    kind: Literal["key", "token", "jwt"]
    id: int
    digest: bytes  # The hash of the secret's random part. For a JWT, the hash of the JWKS URI.
    database: int = ROOT  # The database in which the key or token was created.
    payload: bytes = b""  # The payload of a JWT whose signature has been verified.


def decode_base64url(text: str) -> bytes:
    """Decode unpadded URL-safe Base64, as used in secrets and JWTs. Raises `ValueError`."""
    return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)


def key_secret(key_id: int, random: bytes, database: int = ROOT) -> str:
    """Return the secret of a key that is created in `database`."""
    assert len(random) == RANDOM_BYTES
    database_bytes = b"" if database == ROOT else database.to_bytes(8, "big")
    return _encode_base64url(_KEY_PREFIX + key_id.to_bytes(8, "big") + database_bytes + random)


def token_secret(token_id: int, database: int, random: bytes) -> str:
    """Return the secret of a token that is created in `database`."""
    assert len(random) == RANDOM_BYTES
    return _encode_base64url(
        _TOKEN_PREFIX + token_id.to_bytes(8, "big") + database.to_bytes(8, "big") + random
    )


def _encode_base64url(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def decode_secret(text: str) -> SecretClaim | None:
    """Parse a key or token secret. Return None if `text` has neither format."""
    if len(text) > 128 or not text.isascii():
        return None
    try:
        raw = decode_base64url(text)
    except binascii.Error, ValueError:
        return None
    if raw.startswith(_KEY_PREFIX) and len(raw) == 10 + RANDOM_BYTES:
        return SecretClaim("key", int.from_bytes(raw[2:10], "big"), secret_hash(raw[10:]))
    if raw.startswith((_KEY_PREFIX, _TOKEN_PREFIX)) and len(raw) == 18 + RANDOM_BYTES:
        kind: Literal["key", "token"] = "key" if raw.startswith(_KEY_PREFIX) else "token"
        database = int.from_bytes(raw[10:18], "big")
        return SecretClaim(kind, int.from_bytes(raw[2:10], "big"), secret_hash(raw[18:]), database)
    return None


def secret_hash(random: bytes) -> bytes:
    """Return the hash that is stored for the random part of a secret."""
    return hashlib.sha256(random).digest()
