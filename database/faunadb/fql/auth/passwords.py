"""Password hashing.

A stored hash is a string in the PHC format, `$scheme$parameters$salt$hash`, so the scheme and its
cost can change without a migration. A login replaces every hash that `is_current` rejects, such
as the bcrypt hash of an imported credential.

The cost is the minimum that OWASP recommends for Argon2id. It fits in the smallest query worker,
which has 96 MiB.
"""

import re
from collections.abc import Callable
from operator import gt

import bcrypt
from cryptography.exceptions import InvalidKey
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from faunadb.model.values import replace_surrogates

SALT_BYTES = 16
WRONG_PASSWORDS_MAX = 5  # in one request, so that a limit on requests also limits guesses
_MEMORY_KIB = 19 * 1024
_ITERATIONS = 2
_LANES = 1
_CURRENT_PREFIX = f"$argon2id$v=19$m={_MEMORY_KIB},t={_ITERATIONS},p={_LANES}$"
BCRYPT_COST_MAX = 14  # about a second for each check; Fauna used 5
_BCRYPT_PASSWORD_BYTES_MAX = 72  # The algorithm ignores the rest.
_BCRYPT_HASH = re.compile(r"\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{21}[.Oeu][./A-Za-z0-9]{31}")
_CURRENT_HASH = re.compile(re.escape(_CURRENT_PREFIX) + r"[+/A-Za-z0-9]{22}\$[+/A-Za-z0-9]{43}")
_ARGON2ID_HASH = re.compile(
    r"\$argon2id\$v=19\$m=([0-9]{1,9}),t=([0-9]{1,9}),p=([0-9]{1,9})(?:\$[+/A-Za-z0-9]{1,128}){2}"
)


def password_hash(password: str, salt: bytes) -> str:
    """Return the Argon2id hash of the password as a PHC string."""
    assert len(salt) == SALT_BYTES
    kdf = Argon2id(
        salt=salt, length=32, iterations=_ITERATIONS, lanes=_LANES, memory_cost=_MEMORY_KIB
    )
    return kdf.derive_phc_encoded(_encoded(password))


def password_matches(password: str, stored: object) -> bool:
    """Return whether `password` matches a stored hash. A missing or unknown hash matches none."""
    if not isinstance(stored, str) or not stored.startswith("$"):
        return False
    verifier = _VERIFIERS.get(stored.split("$")[1])
    return verifier is not None and verifier(_encoded(password), stored)


def is_current(stored: object) -> bool:
    """Return whether a stored hash has the scheme and the cost of `password_hash`."""
    return isinstance(stored, str) and stored.startswith(_CURRENT_PREFIX)


def unusable_hash_reason(stored: object) -> str:
    """Return why a hash from another database must not be stored, or "" if it may.

    The parameters in a hash determine the time and memory that each check takes.
    """
    if isinstance(stored, str) and (found := _BCRYPT_HASH.fullmatch(stored)):
        if 4 <= int(found[1]) <= BCRYPT_COST_MAX:
            return ""
        return f"has the bcrypt cost {int(found[1])}, which is not from 4 to {BCRYPT_COST_MAX}"
    if isinstance(stored, str) and _CURRENT_HASH.fullmatch(stored):
        return ""
    return "is neither a bcrypt hash nor an Argon2id hash with the parameters of this database"


def _encoded(password: str) -> bytes:
    return replace_surrogates(password).encode()


def _matches_argon2id(password: bytes, stored: str) -> bool:
    found = _ARGON2ID_HASH.fullmatch(stored)
    if found is None or any(map(gt, map(int, found.groups()), (_MEMORY_KIB, _ITERATIONS, _LANES))):
        return False  # A hash from a forged backup must not choose the cost of the check.
    try:
        Argon2id.verify_phc_encoded(password, stored)
    except InvalidKey:
        return False
    return True


def _matches_bcrypt(password: bytes, stored: str) -> bool:
    if unusable_hash_reason(stored):
        return False
    return bcrypt.checkpw(password[:_BCRYPT_PASSWORD_BYTES_MAX], stored.encode())


_VERIFIERS: dict[str, Callable[[bytes, str], bool]] = {
    "argon2id": _matches_argon2id,
    **dict.fromkeys(("2a", "2b", "2y"), _matches_bcrypt),
}
