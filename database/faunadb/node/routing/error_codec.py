"""Serialization of refusals: the errors that prevent a query from being evaluated or committed.

A refusal is sent from the leader to the member that forwarded the query, or from a worker to its
parent process. Only errors meant for clients are sent. Any other exception crashes the process in
which it occurs. FQL errors do not use this codec, because they are ordinary responses.
"""

import msgspec

from faunadb.errors import (
    Contended,
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    LeaseExpired,
    Malformed,
    OutcomeUnknown,
    QuotaExceeded,
    ReadOnlyStandby,
    TooManyPending,
)

_ERROR_TYPES: dict[str, type[FaunaError]] = {
    "quota": QuotaExceeded,
    "standby": ReadOnlyStandby,
    "invalid": InvalidRequest,
    "lease": LeaseExpired,
    "pending": TooManyPending,
    "deadline": DeadlineExceeded,
    "unknown": OutcomeUnknown,
    "contended": Contended,
}
_NAMES = {error_type: name for name, error_type in _ERROR_TYPES.items()}


def encode_refusal(error: FaunaError) -> bytes:
    """Encode an error's type and message. An unlisted type is encoded as `OutcomeUnknown`."""
    name = next((n for error_type, n in _NAMES.items() if isinstance(error, error_type)), "unknown")
    return msgspec.msgpack.encode((name, str(error)))


def decode_refusal(data: bytes) -> FaunaError:
    """Decode the output of `encode_refusal`. Raises `Malformed`."""
    try:
        name, text = msgspec.msgpack.decode(data, type=tuple[str, str])
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Malformed(f"cannot decode a refusal: {error}") from error
    error_type = _ERROR_TYPES.get(name)
    if error_type is None:
        raise Malformed(f"unknown refusal type {name!r}")
    return error_type(text)
