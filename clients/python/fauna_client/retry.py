"""The retry and failover policy for one query.

    not sent              try the next endpoint
    response_not_stored   raise it; an earlier attempt was applied
    a final code          raise it, or `OutcomeUnknown` if its status is 503 (see `is_final`)
    no response, 502-504  try the next endpoint; the query may have been applied
    429                   try the next endpoint within the `RetryBudget`; this attempt did nothing
    409                   retry with backoff; this attempt did nothing
    401                   retry once if the secret file has changed, unless the outcome is unknown
    any other error       raise it
    200                   return the result

After all endpoints have failed, the query pauses for a backoff or for `Retry-After`, with jitter.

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
from dataclasses import dataclass, field, replace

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
from fauna_client.retry_budget import RetryBudget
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
BACKOFF_S = 0.02
BACKOFF_MAX_S = 1.0
BUDGET_JITTER_S = 0.25
RETRY_WINDOW_S = 100.0  # The cluster deduplicates request IDs for 120 s.
QUERY_TIMEOUT_MAX_S = 600.0
UNKNOWN_OUTCOME_STATUSES = frozenset({502, 503, 504})
_RETRYABLE_STATUSES = frozenset({409, 429})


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
    budget: RetryBudget
    backoff_s: float = BACKOFF_S
    overdue_s: float = OVERDUE_S
    attempts: int = 0
    retry_after_s: float = 0.0  # the longest that a member has requested since the last pause
    was_refused: bool = False
    was_stalled: bool = False  # so `FAILOVER_CONNECT_S` may be too short for any member
    maybe_applied: bool = False  # the outcome of an earlier attempt is unknown
    last_error: FaunaError | None = None
    tried: list[str] = field(default_factory=list)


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
    state = _RetryState(started + call.timeout_s, started + RETRY_WINDOW_S, budget)
    while (remaining_s := state.deadline - now()) > 0 and not (
        state.maybe_applied and now() > state.retry_until
    ):
        endpoints = directory.order()
        untried = [endpoint for endpoint in endpoints if endpoint not in state.tried]
        pause_s = _budget_delay_s(state, now, random) if untried else _end_round(state, random())
        if pause_s:
            yield Wait(min(remaining_s, pause_s))
            continue
        endpoint = untried[0]
        state.tried.append(endpoint)
        state.attempts += 1
        sent_at = now()
        call = _refresh_request_id(call, state, directory, sent_at)
        outcome = yield _attempt(call, endpoint, remaining_s, state, directory)
        assert outcome is not None, "a Send step must be resumed with an outcome"
        match outcome:
            case Responded():
                directory.record_success(endpoint, now())
                directory.record_weight(endpoint, now(), outcome.leader_weight)
                if outcome.status == 200:
                    budget.record_success(now())
                    return outcome.body, state
                if outcome.status == 401:
                    call = _renew_secret(call, outcome, state)
                elif pause_s := _handle_error(outcome, endpoint, state, directory, now()):
                    pause_s = max(_backoff(state, random()), pause_s)
                    yield Wait(min(max(0.0, state.deadline - now()), pause_s))
            case NotSent(reason, pool_exhausted):
                failed_at = now()
                state.was_stalled |= failed_at - sent_at > FAILOVER_CONNECT_S + STALL_S
                if not pool_exhausted:
                    directory.record_failure(endpoint, failed_at, since=sent_at)
                state.last_error = Unavailable(f"{endpoint}: {reason}")
            case NoResponse(reason):
                state.overdue_s *= 2
                state.maybe_applied = True
                directory.record_failure(endpoint, now(), since=sent_at)
                state.last_error = OutcomeUnknown(f"{endpoint}: {reason}")
    raise _timeout_error(state, call)


def _end_round(state: _RetryState, jitter: float) -> float:
    """Return the seconds to wait before all endpoints are tried again."""
    retry_after_s = state.retry_after_s
    state.retry_after_s = 0.0
    state.tried.clear()
    return max(_backoff(state, jitter), retry_after_s * (1 + jitter / 2))


def _budget_delay_s(
    state: _RetryState, now: Callable[[], float], random: Callable[[], float]
) -> float:
    """Return 0 if an attempt may be sent. One that could resolve an unknown outcome always may."""
    delay_s = state.budget.delay_s(now()) if state.was_refused and not state.maybe_applied else 0.0
    return delay_s and delay_s + BUDGET_JITTER_S * random()


def _refresh_request_id(
    call: Call, state: _RetryState, directory: EndpointDirectory, now: float
) -> Call:
    """Replace an expiring request ID, which is safe only if no attempt can have been applied."""
    if state.maybe_applied or now <= state.retry_until:
        return call
    state.retry_until = now + RETRY_WINDOW_S
    nonce = bytes.fromhex(call.headers[ID_HEADER].partition("-")[2])
    headers = {**call.headers, ID_HEADER: new_request_id(nonce, directory.clock_offset_us)}
    return replace(call, headers=headers)


def _renew_secret(call: Call, response: Responded, state: _RetryState) -> Call:
    """Return the call with the successor of its rejected secret, or raise `Unauthorized`."""
    error = read_error(response.status, response.body)
    error.certain = not state.maybe_applied
    if call.secret is None or (state.maybe_applied and call.path != FEED_PATH):
        raise error
    call.secret.renew(call.headers["authorization"].removeprefix("Bearer "), error)
    state.last_error = error
    state.tried.clear()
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
        "x-fauna-request-attempt": "2" if state.maybe_applied else "1",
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
) -> float:
    """Return the minimum seconds to wait before a retry, or raise a final error."""
    error = read_error(response.status, response.body, response.retry_after_s)
    if isinstance(error, QueryError) and error.code == "response_not_stored":
        raise ResponseNotStored(error.message)
    state.retry_after_s = max(state.retry_after_s, response.retry_after_s)
    if response.status in UNKNOWN_OUTCOME_STATUSES:
        if isinstance(error, QueryError) and is_final(error):
            raise OutcomeUnknown(error.message) from error
        state.maybe_applied = True
        state.last_error = OutcomeUnknown(str(error))
        directory.record_failure(endpoint, now)
        return BACKOFF_S
    error.certain = not state.maybe_applied and not isinstance(error, ServerError)
    if response.status in _RETRYABLE_STATUSES and not is_final(error):
        state.last_error = error
        if response.status == 409:
            state.tried.clear()
            return BACKOFF_S
        directory.record_failure(endpoint, now)
        if state.was_refused:
            state.budget.record_refused_retry(now)
        state.was_refused = True
        return 0.0
    if isinstance(error, DeadlineExceeded) and state.maybe_applied:
        raise OutcomeUnknown(
            f"an earlier attempt may have been applied, and the last one timed out: {error}"
        ) from error
    raise error


def _result(body: bytes, state: _RetryState) -> Result:
    try:
        result = read_result(body)
    except ValueError as error:
        raise OutcomeUnknown(f"the query returned status 200, but {error}") from error
    certain = not state.maybe_applied or bool(result.stats.get("write_ops"))
    return replace(result, attempts=state.attempts, certain=certain)


def _backoff(state: _RetryState, jitter: float) -> float:
    seconds = state.backoff_s * (0.5 + jitter)
    state.backoff_s = min(BACKOFF_MAX_S, state.backoff_s * 2)
    return seconds


def _timeout_error(state: _RetryState, call: Call) -> FaunaError:
    """Return the exception for a query that ran out of time."""
    attempts = "1 attempt" if state.attempts == 1 else f"{state.attempts} attempts"
    summary = f"query failed after {attempts} in {call.timeout_s:g} s"
    if state.maybe_applied:
        return OutcomeUnknown(f"{summary} and may have been applied: {state.last_error}")
    if isinstance(state.last_error, QueryError) and state.last_error.status == 409:
        return state.last_error
    return Unavailable(f"{summary}: {state.last_error or 'the timeout expired'}")
