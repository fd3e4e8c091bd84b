"""The client's exceptions.

    QueryError         the cluster rejected or aborted the query
      Contended        409: every attempt conflicted with other writes; nothing was applied
      DeadlineExceeded 440: the query timed out; nothing was applied
      ServerError      500: internal error in a member; the outcome is unknown
    Unauthorized       401: the secret was rejected
    Unavailable        no member accepted the query; nothing was applied
    OutcomeUnknown     the query was sent and may have been applied, or may still be
      ResponseNotStored the write was applied, but its result was lost

`Unauthorized` and `Unavailable` are also `ConnectionError`s, because they are raised when a client
connects.
"""

from typing import Any


class FaunaError(Exception):
    """The base class of errors from the cluster or the network."""


class QueryError(FaunaError):
    """An error response to a query.

    If `certain` is true, the query was not applied and never will be. It is false for a
    `ServerError`, and when an earlier attempt received no response and may still be applied.
    """

    def __init__(
        self,
        code: str,
        message: str,
        *,
        status: int = 400,
        summary: str = "",
        constraint_failures: tuple[dict[str, Any], ...] = (),
        abort: Any = None,
        txn_ts: int = 0,
    ) -> None:
        super().__init__(code, message)
        self.code, self.message, self.status = code, message, status
        self.summary = summary  # shows the location of the error in the query
        self.constraint_failures = constraint_failures
        self.abort = abort  # the argument of abort(), if `code` is "abort"
        self.txn_ts = txn_ts
        self.certain = True
        self.retry_after = 0.0  # the seconds of the response's `Retry-After`, or 0 if it has none

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" + (f"\n{self.summary}" if self.summary else "")


class Contended(QueryError):
    """Every attempt within the timeout conflicted with other writes. Nothing was applied."""


class DeadlineExceeded(QueryError):
    """The timeout expired before the query committed anything. Nothing was applied."""


class ServerError(QueryError):
    """A member had an internal error. The query may have been applied, so `certain` is false."""


class Unauthorized(FaunaError, ConnectionError):
    """The cluster rejected the secret.

    `certain` is false if an earlier attempt may have been applied. That attempt may itself have
    revoked the secret, as a logout does.
    """

    certain = True


class Unavailable(FaunaError, ConnectionError):
    """No member accepted the query within the timeout. Nothing was applied."""


class OutcomeUnknown(FaunaError):
    """The query may have been applied, or may be within seconds. Check before you retry it."""


class ResponseNotStored(OutcomeUnknown):
    """The write was applied, but its result was lost. Do not send it again."""
