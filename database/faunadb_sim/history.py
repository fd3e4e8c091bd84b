"""Client histories: the record of operations that the linearizability checker verifies.

Each operation has one of three outcomes:

    ok        the client received a response, which is in `result`
    failed    the operation certainly had no effect
    unknown   the operation may have taken effect at any time after `start`, or never

All times come from one monotonic clock on one machine. A history is stored as JSON lines, one per
operation, so that a failed run can be checked again.
"""

from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Any, Literal

import msgspec


class Outcome(StrEnum):
    """How an operation ended, from the client's point of view."""

    OK = "ok"
    FAILED = "failed"
    UNKNOWN = "unknown"


Kind = Literal["read", "write", "cas", "insert", "append", "transfer"]


class Operation(msgspec.Struct, frozen=True, omit_defaults=True):
    """One operation on one key.

        read       result: the value (None if absent), the list, or the account balances
        write      argument: the value
        cas        argument: [expected, new]     result: whether it took effect
        insert     argument: the value           result: whether the key was free
        append     argument: the element
        transfer   argument: [from, to, amount]  result: whether the balance was sufficient

    `start` and `end` are in nanoseconds. `end` is meaningful only if the outcome is ok.
    """

    key: str
    kind: Kind
    argument: Any
    result: Any
    outcome: Outcome
    start: int
    end: int
    client: str = ""
    ts: int = 0  # the transaction timestamp in microseconds, or 0 if unknown
    now_us: int = 0  # the result of `Time.now()` in the query, or 0 if unknown
    new_id: str = ""  # the result of `newId()` in the query, or "" if unknown

    def __post_init__(self) -> None:
        assert self.start <= self.end, "an operation cannot end before it starts"

    def __str__(self) -> str:
        result = f" -> {self.result!r}" if self.outcome is Outcome.OK else f" {self.outcome}"
        argument = "" if self.argument is None else f" {self.argument!r}"
        return f"[{self.start}..{self.end}] {self.client} {self.key}: {self.kind}{argument}{result}"


def to_lines(operations: Iterable[Operation]) -> Iterator[bytes]:
    """Yield one newline-terminated line of JSON for each operation."""
    for operation in operations:
        yield msgspec.json.encode(operation) + b"\n"


def from_lines(lines: Iterable[bytes]) -> list[Operation]:
    """Parse the output of `to_lines`. Raises `msgspec.DecodeError`."""
    decoder = msgspec.json.Decoder(Operation)
    return [decoder.decode(line) for line in lines if line.strip()]
