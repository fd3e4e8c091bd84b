"""The password checks of one request, and the result of a hash that another member has computed.

Hashing is a pure function of a password and a salt, and a stored hash contains its salt. A result
that is identified by exactly these inputs is therefore valid on every member and at any time. See
safety rule 44 in `docs/internals/safety.md`.
"""

from hashlib import sha256

import msgspec

from faunadb.model.codec import HashResult, PasswordCheck


class SpeculationEnded(Exception):
    """A speculative evaluation has computed its first hash, or has met one that it must not."""

    def __init__(self, result: HashResult | None) -> None:
        super().__init__()
        self.result = result


def input_digest(stored: object, password: str) -> bytes:
    """Return a value that identifies the comparison of a password with a stored hash."""
    return sha256(ascii((stored, password)).encode()).digest()


class PasswordState(msgspec.Struct):
    """The state of the current evaluation.

    - `checks` holds its comparisons, by credential ID and `input_digest`.
    - `supplied` comes from the member that received the request, and never from the client.
    - `is_speculative` means that the evaluation runs only to produce such a result.
    """

    checks: dict[tuple[int, bytes], PasswordCheck] = {}
    supplied: HashResult | None = None
    is_speculative: bool = False

    def supplied_match(self, digest: bytes) -> bool | None:
        """Return the outcome of the comparison with this `input_digest`, or None if unknown."""
        if self.supplied is None or self.supplied.digest != digest:
            return None
        return self.supplied.matched

    def take_new_hash(self, password: str) -> str:
        """Return a supplied hash of `password` whose salt has not been used, or ""."""
        supplied = self.supplied
        if supplied is None or not self.supplied_match(input_digest(supplied.new_hash, password)):
            return ""
        self.supplied = msgspec.structs.replace(supplied, new_hash="")
        return supplied.new_hash

    def end_speculation(self, result: HashResult | None) -> None:
        """Raise `SpeculationEnded` if the evaluation is speculative.

        The rest of the query must not run, because its duration would reveal the result.
        """
        if self.is_speculative:
            raise SpeculationEnded(result)
