"""The password checks of one request, and the result of a hash that another member has computed.

Hashing is a pure function of a password and a salt, and a stored hash contains its salt. A result
that is identified by exactly these inputs is therefore valid on every member and at any time. See
safety rules 44 and 45 in `docs/internals/safety.md`.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from hashlib import sha256

import msgspec

from faunadb.model.codec import HashResult, PasswordCheck


class SpeculationEnded(Exception):
    """A speculative evaluation has computed its first hash, or has met one that it must not."""

    def __init__(self, result: HashResult | None) -> None:
        super().__init__()
        self.result = result


class PasswordAttempt(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """A password check that needs the leader's approval. It is sent between members.

    - `tenant` is the number of the credential's top-level database.
    - `account` identifies the credential together with its stored hash, so a new password is a new
      account for exactly the queries that see it.
    - `fingerprint` identifies the account, the password and the request.
    - `matched` is the outcome, or None before the comparison.
    - `is_speculative` means that the leader will evaluate the request itself.
    - `database` and `credential` name the account in the log, as in a `PasswordCheck`.
    """

    tenant: int
    account: bytes
    fingerprint: bytes
    matched: bool | None = None
    is_speculative: bool = False
    database: str = ""
    credential: int = 0


Approve = Callable[[PasswordAttempt], None]  # raises `TooManyPending` to refuse an attempt


def digest_of(*inputs: object) -> bytes:
    """Return a value that identifies `inputs`, such as a stored hash and a password."""
    return sha256(ascii(inputs).encode()).digest()


class PasswordState(msgspec.Struct):
    """The state of the current evaluation.

    - `checks` holds its comparisons, by credential ID and by the digest of their inputs.
    - `supplied` comes from the member that received the request, and never from the client.
    - `is_speculative` means that the evaluation runs only to produce such a result.
    - `request` is the same in all evaluations of one request.
    - `approve` consults the leader. The default is for an engine that belongs to no member.
    """

    checks: dict[tuple[int, bytes], PasswordCheck] = {}
    supplied: HashResult | None = None
    is_speculative: bool = False
    request: object = None
    approve: Approve = lambda _: None

    @contextmanager
    def set_aside(self) -> Iterator[None]:
        """Let other evaluations use this object in the block, during a pause of the current one."""
        saved = self.checks, self.supplied, self.request
        self.checks = {}
        self.supplied = None
        try:
            yield
        finally:
            self.checks, self.supplied, self.request = saved

    def supplied_match(self, digest: bytes) -> bool | None:
        """Return the outcome of the comparison of these inputs, or None if unknown."""
        if self.supplied is None or self.supplied.digest != digest:
            return None
        return self.supplied.matched

    def take_new_hash(self, password: str) -> str:
        """Return a supplied hash of `password` whose salt has not been used, or ""."""
        supplied = self.supplied
        if supplied is None or not self.supplied_match(digest_of(supplied.new_hash, password)):
            return ""
        self.supplied = msgspec.structs.replace(supplied, new_hash="")
        return supplied.new_hash

    def end_speculation(self, result: HashResult | None) -> None:
        """Raise `SpeculationEnded` if the evaluation is speculative.

        The rest of the query must not run, because its duration would reveal the result.
        """
        if self.is_speculative:
            raise SpeculationEnded(result)
