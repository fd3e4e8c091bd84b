"""The attempts of one query, with their request ID and timeouts. `retry_policy` paces them.

    response_not_stored   raise it; an earlier attempt was applied
    another final code    raise it, or `OutcomeUnknown` if its status is 503
    a retried status      see `retry_policy`
    401                   retry once if the secret file has changed, unless the outcome is unknown
    any other error       raise it
    200                   return the result

Every attempt that may have reached the cluster carries the same request ID, so a write is applied
at most once. An attempt has all of the remaining time, unless its endpoint fails a health check
(see `health`). The checks begin after `OVERDUE_S`. That delay doubles with each unanswered attempt,
because a check through a load balancer can fail while the query runs on a healthy member.

The cluster deduplicates the request IDs of each key separately. A query that may have been applied
is therefore never sent with another secret.

Note: an abandoned attempt may keep running in the cluster. If a later attempt fails, or succeeds
without writing, the earlier one may still write. `certain` is false in that case.
"""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from fauna_client.endpoints import EndpointDirectory
from fauna_client.errors import (
    DeadlineExceeded,
    FaunaError,
    OutcomeUnknown,
    QueryError,
    ResponseNotStored,
    ServerError,
    Unavailable,
)
from fauna_client.responses import is_final, read_error, read_result
from fauna_client.retry_policy import (
    NO_RESPONSE,
    NOT_SENT,
    RETRIED_STATUSES,
    RETRY_WINDOW_S,
    UNKNOWN_OUTCOME_STATUSES,
    Attempts,
)
from fauna_client.secret import SecretSource
from fauna_client.steps import Exchange, NoResponse, NotSent, Responded, Send, Wait
from fauna_client.values import Result

QUERY_PATH = "/query/1"
FEED_PATH = "/feed/1"
TIMEOUT_HEADER = "x-query-timeout-ms"
ID_HEADER = "x-fauna-request-id"
OVERDUE_S = 1.0
FAILOVER_CONNECT_S = 1.0  # The time to connect if another member could take over.
STALL_S = 0.5  # A timeout that is noticed this late suggests that the client was stalled.
# The time after the deadline for a member to report the timeout, and a busy client to read it.
GRACE_S = 2.0
QUERY_TIMEOUT_MAX_S = 600.0


def new_request_id(nonce: bytes, clock_offset_us: int) -> str:
    """Return a request ID made of the cluster's current time and `nonce`, 16 random bytes."""
    return f"{time.time_ns() // 1000 + clock_offset_us}-{nonce.hex()}"


@dataclass(frozen=True)
class Call:
    """An encoded request with its headers and timeouts. `secret` can renew a rejected secret."""

    path: str
    body: bytes
    headers: dict[str, str]
    timeout_s: float
    connect_s: float
    secret: SecretSource | None = None


@dataclass
class _RetryState:
    deadline: float
    retry_until: float
    attempts: Attempts
    attempts_count: int = 0
    overdue_s: float = OVERDUE_S
    was_stalled: bool = False  # so `FAILOVER_CONNECT_S` may be too short for any member
    last_error: FaunaError | None = None


def execute_query(
    call: Call, directory: EndpointDirectory, now: Callable[[], float], random: Callable[[], float]
) -> Exchange[Result]:
    """Yield the steps that run a query, and return its result or raise `FaunaError`.

    `now` is a monotonic clock in seconds. `random` returns a number from 0 to 1 for backoff jitter.
    """
    body, state = yield from _execute(call, directory, now, random)
    return _result(body, state)


def execute_read(
    call: Call, directory: EndpointDirectory, now: Callable[[], float], random: Callable[[], float]
) -> Exchange[bytes]:
    """Retry a request that cannot write like a query, and return the body of its response."""
    try:
        body, _ = yield from _execute(call, directory, now, random)
    except OutcomeUnknown as error:
        if isinstance(cause := error.__cause__, QueryError) and is_final(cause):
            raise cause from None
        raise Unavailable(f"no member responded within {call.timeout_s:g} s") from error
    return body


def _execute(
    call: Call, directory: EndpointDirectory, now: Callable[[], float], random: Callable[[], float]
) -> Exchange[tuple[bytes, _RetryState]]:
    """Send attempts until one returns status 200."""
    started = now()
    budget = directory.retry_budget_of(hash(call.headers.get("authorization")))
    attempts = Attempts(budget, now, random)
    state = _RetryState(started + call.timeout_s, started + RETRY_WINDOW_S, attempts)
    while (remaining_s := state.deadline - now()) > 0 and not (
        attempts.maybe_applied and now() > state.retry_until
    ):
        endpoints = directory.order()
        if pause_s := attempts.pause_s(endpoints):
            yield Wait(min(remaining_s, pause_s))
            continue
        endpoint = next(each for each in endpoints if each not in attempts.tried)
        state.attempts_count += 1
        sent_at = now()
        call = _refresh_request_id(call, state, directory, sent_at)
        outcome = yield _attempt(call, endpoint, remaining_s, state, directory)
        assert outcome is not None, "a Send step must be resumed with an outcome"
        match outcome:
            case Responded():
                directory.record_success(endpoint, now())
                directory.record_weight(endpoint, now(), outcome.leader_weight)
                if outcome.status == 200:
                    attempts.record_success()
                    return outcome.body, state
                if outcome.status == 401:
                    call = _renew_secret(call, outcome, state)
                else:
                    _handle_error(outcome, endpoint, state, directory, now())
            case NotSent(reason, pool_exhausted):
                attempts.record_failure(endpoint, NOT_SENT)
                failed_at = now()
                state.was_stalled |= failed_at - sent_at > FAILOVER_CONNECT_S + STALL_S
                if not pool_exhausted:
                    directory.record_failure(endpoint, failed_at, since=sent_at)
                state.last_error = Unavailable(f"{endpoint}: {reason}")
            case NoResponse(reason):
                attempts.record_failure(endpoint, NO_RESPONSE)
                state.overdue_s *= 2
                directory.record_failure(endpoint, now(), since=sent_at)
                state.last_error = OutcomeUnknown(f"{endpoint}: {reason}")
    raise _timeout_error(state, call)


def _refresh_request_id(
    call: Call, state: _RetryState, directory: EndpointDirectory, now: float
) -> Call:
    """Replace an expiring request ID, which is safe only if no attempt can have been applied."""
    if state.attempts.maybe_applied or now <= state.retry_until:
        return call
    state.retry_until = now + RETRY_WINDOW_S
    nonce = bytes.fromhex(call.headers[ID_HEADER].partition("-")[2])
    headers = {**call.headers, ID_HEADER: new_request_id(nonce, directory.clock_offset_us)}
    return replace(call, headers=headers)


def _renew_secret(call: Call, response: Responded, state: _RetryState) -> Call:
    """Return the call with the successor of its rejected secret, or raise `Unauthorized`."""
    error = read_error(response.status, response.body)
    error.certain = not state.attempts.maybe_applied
    if call.secret is None or (state.attempts.maybe_applied and call.path != FEED_PATH):
        raise error
    call.secret.renew(call.headers["authorization"].removeprefix("Bearer "), error)
    state.last_error = error
    state.attempts.tried.clear()
    headers = {**call.headers, "authorization": f"Bearer {call.secret.current}"}
    return replace(call, headers=headers, secret=None)


def _attempt(
    call: Call, endpoint: str, remaining_s: float, state: _RetryState, directory: EndpointDirectory
) -> Send:
    """Build the next request. The only member of a cluster is never abandoned.

    The attempt header shows the member whether an earlier attempt may still be applied.
    """
    connect_s = min(call.connect_s, remaining_s)
    overdue_s = math.inf
    if not directory.is_single_member:
        overdue_s = state.overdue_s
        if directory.has_alternative and not state.was_stalled:
            connect_s = min(connect_s, FAILOVER_CONNECT_S)
    remaining_ms = max(1, int(min(remaining_s, QUERY_TIMEOUT_MAX_S) * 1000))
    headers = {
        **call.headers,
        TIMEOUT_HEADER: str(remaining_ms),
        "x-fauna-request-attempt": "2" if state.attempts.maybe_applied else "1",
    }
    return Send(
        endpoint,
        "POST",
        call.path,
        connect_s,
        remaining_s + GRACE_S,
        remaining_s,
        headers,
        call.body,
        overdue_s,
        total_s=remaining_s + GRACE_S,
    )


def _handle_error(
    response: Responded, endpoint: str, state: _RetryState, directory: EndpointDirectory, now: float
) -> None:
    """Record an error that is retried, or raise a final one."""
    error = read_error(response.status, response.body, response.retry_after_s)
    if isinstance(error, QueryError) and error.code == "response_not_stored":
        raise ResponseNotStored(error.message)
    is_unknown = response.status in UNKNOWN_OUTCOME_STATUSES
    error.certain = not state.attempts.maybe_applied and not isinstance(error, ServerError)
    if response.status in RETRIED_STATUSES and not is_final(error):
        state.attempts.record_failure(endpoint, response.status, response.retry_after_s)
        state.last_error = OutcomeUnknown(str(error)) if is_unknown else error
        if endpoint in state.attempts.tried:
            directory.record_failure(endpoint, now)
        return
    if isinstance(error, QueryError) and is_unknown:
        raise OutcomeUnknown(error.message) from error
    if isinstance(error, DeadlineExceeded) and state.attempts.maybe_applied:
        raise OutcomeUnknown(
            f"an earlier attempt may have been applied, and the last one timed out: {error}"
        ) from error
    raise error


def _result(body: bytes, state: _RetryState) -> Result:
    try:
        result = read_result(body)
    except ValueError as error:
        raise OutcomeUnknown(f"the query returned status 200, but {error}") from error
    certain = not state.attempts.maybe_applied or bool(result.stats.get("write_ops"))
    return replace(result, attempts=state.attempts_count, certain=certain)


def _timeout_error(state: _RetryState, call: Call) -> FaunaError:
    """Return the exception for a query that ran out of time."""
    attempts = "1 attempt" if state.attempts_count == 1 else f"{state.attempts_count} attempts"
    summary = f"query failed after {attempts} in {call.timeout_s:g} s"
    if state.attempts.maybe_applied:
        return OutcomeUnknown(f"{summary} and may have been applied: {state.last_error}")
    if isinstance(state.last_error, QueryError) and state.last_error.status == 409:
        return state.last_error
    return Unavailable(f"{summary}: {state.last_error or 'the timeout expired'}")
