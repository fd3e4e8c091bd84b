"""Errors from the Kubernetes API and from members, classified by how to handle them.

    Stale         the object changed after it was read; observe again and retry
    Refused       the request was rejected; report it in a condition and retry later
    Unreachable   no usable response arrived; the request may or may not have taken effect

A violated invariant is a bug and raises `AssertionError` instead.
"""

import re
from collections.abc import Mapping
from typing import Any


class OperatorError(Exception):
    """The base class of these errors. It is never raised directly."""


class Stale(OperatorError):
    """The object has changed or disappeared since it was observed (HTTP 404, 409, 410 or 412)."""


class Refused(OperatorError):
    """The Kubernetes API or a member rejected the request. `code` is its status or error code."""

    def __init__(self, message: str, *, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class CreateRefused(Refused):
    """The Kubernetes API rejected a new object, for example because of a quota or a policy."""


class ChangeRefused(Refused):
    """The Kubernetes API rejected the update or the deletion of an object."""


class DatabaseRefused(Refused):
    """A member rejected a new database, because of its name or a limit."""


class InvalidName(Refused):
    """A value is not a valid name or label, so no request that contains it is sent."""


class NameConflict(Refused):
    """An object that does not belong to the resource has a name that the operator needs."""


class NotAllowed(Refused):
    """The resource names a forbidden image or store, or leads to another namespace."""


class Unreachable(OperatorError):
    """The request timed out or failed in transit or on the server, so its outcome is unknown."""


class WebhookDown(Unreachable):
    """A write had no effect, because the API server could not call an admission webhook.

    It holds up work like a refusal, but is no evidence of a fault in the object.
    """


class WriteTimedOut(Unreachable):
    """Kubernetes did not answer a write in time, as when an admission webhook hangs.

    It holds up work like `WebhookDown`, but the write may have taken effect.
    """


class TooLarge(Unreachable):
    """A response was not decoded because of its size. Some callers take `Refused` to mean absent.

    `outline` is that of the oversized object, with its status, if both are known.
    """

    def __init__(self, message: str, outline: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.outline = outline


def error_message(error: BaseException) -> str:
    """Return a client error's message without the repr of its SSL context. It may be "".

    >>> error_message(OSError("cannot reach n1 ssl:<ssl.SSLContext object at 0x7e> [refused]"))
    'cannot reach n1 [refused]'
    """
    return re.sub(r"ssl:<[^>]*> ", "", str(error))
