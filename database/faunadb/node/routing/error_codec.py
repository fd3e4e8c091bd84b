"""How a refusal travels from the leader to the member that the client asked.

Only errors that a client may see travel; everything else is a crash of the member that met it.
"""

import msgspec

from faunadb.errors import (
    Contended,
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    Malformed,
    OutcomeUnknown,
    TooManyPending,
)

_ERROR_TYPES: dict[str, type[FaunaError]] = {
    "invalid": InvalidRequest,
    "pending": TooManyPending,
    "deadline": DeadlineExceeded,
    "unknown": OutcomeUnknown,
    "contended": Contended,
}
_NAMES = {error_type: name for name, error_type in _ERROR_TYPES.items()}


def encode_refusal(error: FaunaError) -> bytes:
    """Encode a refusal; errors of queries travel as answers, already rendered."""
    name = next((n for error_type, n in _NAMES.items() if isinstance(error, error_type)), "unknown")
    return msgspec.msgpack.encode((name, str(error)))


def decode_refusal(data: bytes) -> FaunaError:
    """Undo `encode_refusal`; raises `Malformed`."""
    try:
        name, text = msgspec.msgpack.decode(data, type=tuple[str, str])
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Malformed(f"cannot decode a refusal: {error}") from error
    error_type = _ERROR_TYPES.get(name)
    if error_type is None:
        raise Malformed(f"unknown refusal type {name!r}")
    return error_type(text)
