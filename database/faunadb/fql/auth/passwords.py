"""Password hashing.

A stored hash is a string in the PHC format, `$scheme$parameters$salt$hash`, so the scheme and its
cost can change without a migration. A login replaces every hash that `is_current` rejects. To
accept the hashes of another scheme, such as bcrypt's `$2a$`, add it to `_VERIFIERS`.

The cost is the minimum that OWASP recommends for Argon2id. It fits in the smallest query worker,
which has 96 MiB.
"""

import hashlib
import hmac
from collections.abc import Callable

from cryptography.exceptions import InvalidKey
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from faunadb.model.values import replace_surrogates

SALT_BYTES = 16
WRONG_PASSWORDS_MAX = 5  # in one request, because throttling applies to requests
_MEMORY_KIB, _ITERATIONS, _LANES = 19 * 1024, 2, 1
_CURRENT_PREFIX = f"$argon2id$v=19$m={_MEMORY_KIB},t={_ITERATIONS},p={_LANES}$"


def password_hash(password: str, salt: bytes) -> str:
    """Return the Argon2id hash of the password as a PHC string."""
    assert len(salt) == SALT_BYTES
    kdf = Argon2id(
        salt=salt, length=32, iterations=_ITERATIONS, lanes=_LANES, memory_cost=_MEMORY_KIB
    )
    return kdf.derive_phc_encoded(_encoded(password))


def password_matches(password: str, stored: object) -> bool:
    """Return whether `password` matches a stored hash. A missing or unknown hash matches none."""
    if isinstance(stored, bytes):
        return _matches_scrypt(_encoded(password), stored)
    if not isinstance(stored, str) or not stored.startswith("$"):
        return False
    verifier = _VERIFIERS.get(stored.split("$")[1])
    return verifier is not None and verifier(_encoded(password), stored)


def is_current(stored: object) -> bool:
    """Return whether a stored hash has the scheme and the cost of `password_hash`."""
    return isinstance(stored, str) and stored.startswith(_CURRENT_PREFIX)


def _encoded(password: str) -> bytes:
    return replace_surrogates(password).encode()


def _matches_argon2id(password: bytes, stored: str) -> bool:
    try:
        Argon2id.verify_phc_encoded(password, stored)
    except InvalidKey:
        return False
    return True


def _matches_scrypt(password: bytes, stored: bytes) -> bool:
    """Check the format that preceded PHC strings: the salt, followed by an scrypt hash."""
    salt, expected = stored[:SALT_BYTES], stored[SALT_BYTES:]
    found = hashlib.scrypt(password, salt=salt, n=4096, r=8, p=1, dklen=32)
    return hmac.compare_digest(found, expected)


_VERIFIERS: dict[str, Callable[[bytes, str], bool]] = {"argon2id": _matches_argon2id}
