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
    LoginOverBudget,
    Malformed,
    OutcomeUnknown,
    QuotaExceeded,
    ReadOnlyStandby,
    ResponseNotStored,
    TooManyPending,
    TooManyWrongPasswords,
)

_ERROR_TYPES: dict[str, type[FaunaError]] = {
    "quota": QuotaExceeded,
    "standby": ReadOnlyStandby,
    "invalid": InvalidRequest,
    "lease": LeaseExpired,
    "login": LoginOverBudget,
    "pending": TooManyPending,
    "deadline": DeadlineExceeded,
    "not_stored": ResponseNotStored,
    "unknown": OutcomeUnknown,
    "contended": Contended,
}
_NAMES = {error_type: name for name, error_type in _ERROR_TYPES.items()}


class _Refusal(msgspec.Struct, frozen=True, array_like=True):
    name: str
    message: str
    password_delay_s: float | None = None  # the delay of a `TooManyWrongPasswords`


def encode_refusal(error: FaunaError) -> bytes:
    """Encode an error's type and message. An unlisted type is encoded as `OutcomeUnknown`."""
    name = next((n for error_type, n in _NAMES.items() if isinstance(error, error_type)), "unknown")
    delay_s = error.retry_after_s if isinstance(error, TooManyWrongPasswords) else None
    return msgspec.msgpack.encode(_Refusal(name, str(error), delay_s))


def decode_refusal(data: bytes) -> FaunaError:
    """Decode the output of `encode_refusal`. Raises `Malformed`.

    A type that a later version has added becomes `OutcomeUnknown`, with the same message.
    """
    try:
        refusal = msgspec.msgpack.decode(data, type=_Refusal)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode a refusal: {error}") from error
    if refusal.password_delay_s is not None:
        return TooManyWrongPasswords(refusal.message, retry_after_s=refusal.password_delay_s)
    error_type = _ERROR_TYPES.get(refusal.name, OutcomeUnknown)
    if issubclass(error_type, TooManyPending):  # The delay is not encoded.
        return error_type(refusal.message, retry_after_s=1)
    return error_type(refusal.message)


def parse_refusal(data: bytes) -> FaunaError:
    """Like `decode_refusal`, but return an unknown outcome for malformed data."""
    try:
        return decode_refusal(data)
    except Malformed as error:
        return OutcomeUnknown(f"Cannot decode the leader's response: {error}")
