"""Health checks, which distinguish a slow query from a member that cannot respond.

While attempts are overdue at an endpoint, it is checked with `GET /ping`. All of them share one
check, and are abandoned if it fails. An attempt that ends in time causes no request.

Each health request has a new connection outside the pool. It therefore never waits for a query, and
a load balancer sends successive requests to different members.

The monitor also abandons attempts at their deadline, because each timeout of httpx applies only to
a single read or write.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import httpx

from fauna_client.endpoints import EndpointDirectory
from fauna_client.retry import OVERDUE_S, STALL_S
from fauna_client.retry_policy import UNKNOWN_OUTCOME_STATUSES
from fauna_client.steps import Exchange, Responded, Send, Wait

CHECK_TIMEOUT_S = 2.0  # Longer than a normal leader election.
CHECK_TIMEOUT_MAX_S = 8.0
CHECK_RETRY_S = 0.5
_EXPIRED = "the response was not complete at the deadline"
_FAILED = "the member failed a health check"


@dataclass(eq=False)
class _Attempt:
    endpoint: str
    check_at: float
    expires_at: float
    abandon: Callable[[], None]
    abandoned_because: str = ""


class HealthMonitor:
    """The attempts that a client has in flight, and the policy for checking their endpoints."""

    def __init__(self, directory: EndpointDirectory, now: Callable[[], float]) -> None:
        self._directory = directory
        self._now = now
        self._lock = threading.Lock()
        self._attempts: set[_Attempt] = set()
        self._last_failure = ("", 0.0)  # the endpoint and the time

    @contextlib.contextmanager
    def watch(self, send: Send, queued_at: float, abandon: Callable[[], None]) -> Iterator[None]:
        """Watch the attempt that the block makes. `abandon` must interrupt it without blocking.

        Raises `httpx.ConnectError` if the endpoint has failed a check since `queued_at`, when the
        attempt began to wait for a connection.
        """
        attempt = _Attempt(
            send.endpoint, self._now() + send.overdue_s, queued_at + send.total_s, abandon
        )
        with self._lock:
            endpoint, failed_at = self._last_failure
            if endpoint == send.endpoint and failed_at > queued_at:
                raise httpx.ConnectError(_FAILED)
            self._attempts.add(attempt)
        try:
            yield
        except (httpx.ReadError, httpx.RemoteProtocolError, TimeoutError) as error:
            if attempt.abandoned_because:
                raise httpx.ReadError(attempt.abandoned_because) from error
            raise
        finally:
            with self._lock:
                self._attempts.remove(attempt)

    def run(self) -> Exchange:
        """Yield the steps of the checks forever.

        No pause exceeds `OVERDUE_S`, so a new attempt does not have to wake the monitor.
        """
        while True:
            pause_max_s = min(OVERDUE_S, self._abandon_expired())
            with self._lock:
                first = min(self._attempts, key=lambda attempt: attempt.check_at, default=None)
            if first is None:
                yield Wait(OVERDUE_S)
            elif (pause_s := first.check_at - self._now()) > 0:
                yield Wait(min(pause_s, pause_max_s))
            else:
                self._record(first.endpoint, is_healthy=(yield from self._check(first.endpoint)))

    def _abandon_expired(self) -> float:
        """Abandon the attempts that are past their deadline. Return the seconds until the next."""
        now = self._now()
        with self._lock:
            for attempt in self._attempts:
                if attempt.expires_at <= now:
                    attempt.expires_at = now + CHECK_RETRY_S  # It may still be connecting.
                    attempt.abandoned_because = _EXPIRED
                    attempt.abandon()
            return min((each.expires_at - now for each in self._attempts), default=OVERDUE_S)

    def _check(self, endpoint: str) -> Exchange[bool]:
        """Return whether a health request succeeds within `CHECK_TIMEOUT_S`.

        A stalled client may have missed the response, so it repeats the check with twice the time.
        """
        # The scope "write" requires a leader. Without another endpoint, it is better to wait for a
        # member that has none, because its response shows whether the query was applied.
        path = f"/ping?scope={'write' if self._directory.has_alternative else 'node'}"
        timeout_s = CHECK_TIMEOUT_S
        deadline = self._now() + timeout_s
        while (left_s := deadline - self._now()) > 0:
            outcome = yield Send(
                endpoint, "GET", path, left_s, left_s, left_s, {"connection": "close"}
            )
            if isinstance(outcome, Responded) and outcome.status not in UNKNOWN_OUTCOME_STATUSES:
                return True
            yield Wait(max(0.0, min(CHECK_RETRY_S, deadline - self._now())))
            self._abandon_expired()
            if self._now() > deadline + STALL_S and timeout_s < CHECK_TIMEOUT_MAX_S:
                timeout_s *= 2
                deadline = self._now() + timeout_s
        return False

    def _record(self, endpoint: str, *, is_healthy: bool) -> None:
        now = self._now()
        # The lock keeps `abandon` from interrupting the next request on the same connection.
        with self._lock:
            if not is_healthy:
                self._last_failure = endpoint, now
                self._directory.record_failure(endpoint, now)
            for attempt in self._attempts:
                if attempt.endpoint != endpoint:
                    continue
                if not is_healthy and attempt.check_at <= now:
                    attempt.abandoned_because = _FAILED
                    attempt.abandon()
                attempt.check_at = max(attempt.check_at, now + OVERDUE_S)
