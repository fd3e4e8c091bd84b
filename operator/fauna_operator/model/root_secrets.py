"""The root secrets that a cluster's members accept: the current one, and recently replaced ones.

The operator copies the user's root Secret into a Secret of its own, which the members mount. That
copy remembers the previous values, and it stays in force if the user's Secret becomes unusable.
Its format is the body of `POST /root-secrets` (`RootSecretSet` in the database).
"""

import msgspec

from fauna_operator.model.objects import Object, secret_data

CHARACTERS_MIN = 16
CHARACTERS_MAX = 1024
DISTINCT_MIN = 6
PREVIOUS_MAX = 7  # members accept eight secrets
ENTRY = "root-secrets.json"  # the key in the operator's Secret


class RootSecret(msgspec.Struct, frozen=True, omit_defaults=True):
    """One root secret. The times are in Unix seconds, and are None for the current secret."""

    secret: str
    replaced_at: int | None = None
    expires_at: int | None = None

    def __repr__(self) -> str:
        return f"RootSecret(expires_at={self.expires_at})"


class RootSecretSet(msgspec.Struct, frozen=True):
    """The current secret, followed by the previous ones from newest to oldest.

    `generation` rises with every change. It starts from the time of the change, so that it also
    rises if the operator's Secret has been lost.
    """

    generation: int
    secrets: tuple[RootSecret, ...]

    @property
    def current(self) -> str:
        """Return the secret that new clients should use."""
        return self.secrets[0].secret

    @property
    def overlap_ends_at(self) -> int:
        """Return when the last previous secret expires, or 0 if there is none."""
        return max(each.expires_at or 0 for each in self.secrets)


class LoadedRootSecrets(msgspec.Struct, frozen=True):
    """The generation that a member has loaded, and the highest that it has ever loaded."""

    generation: int
    required: int


class RootSecretState(msgspec.Struct, frozen=True):
    """The user's root Secret and the operator's copy, as observed."""

    exists: bool = False  # whether the user's Secret exists
    requested: RootSecret | None = None  # None if the Secret or its key does not exist
    stored: RootSecretSet | None = None  # None if the copy is missing or malformed
    stored_version: str = ""  # the copy's resourceVersion; "" if it does not exist


def parse_root_secrets(document: bytes) -> RootSecretSet | None:
    """Parse the operator's copy. Returns None if members would not accept it."""
    try:
        found = msgspec.json.decode(document, type=RootSecretSet)
    except msgspec.DecodeError, UnicodeDecodeError:
        return None
    usable = found.generation > 0 and 0 < len(found.secrets) <= PREVIOUS_MAX + 1
    return found if usable and not any(defect(each.secret) for each in found.secrets) else None


def defect(secret: str) -> str:
    """Return why members would refuse `secret`, or "" if they accept it."""
    if not (secret.isascii() and secret.isprintable()) or ":" in secret or secret != secret.strip():
        return "must be one line of printable ASCII without `:`"
    if not CHARACTERS_MIN <= len(secret) <= CHARACTERS_MAX:
        return f"must have between {CHARACTERS_MIN} and {CHARACTERS_MAX} characters"
    if len(set(secret)) < DISTINCT_MIN:
        return f"must have at least {DISTINCT_MIN} different characters"
    if any(secret[n:] == secret[:-n] for n in range(1, CHARACTERS_MIN * 3 // 4)):
        return "must not repeat a short text"
    return ""


def stored_root_secrets(copy: Object | None) -> RootSecretSet | None:
    """Return the root secrets in the operator's copy, or None if it is missing or malformed."""
    return parse_root_secrets(secret_data(copy or {}).get(ENTRY, b""))
