"""The hand-over of a member's clients before the member stops or is removed from the cluster.

A load balancer learns only after a delay that a member is going away, and it never moves an open
connection. A draining member therefore keeps serving while it takes these steps:

1. It fails its readiness probe, so that it receives no new connections.
2. It asks clients to reconnect, with `Connection: close` or an HTTP/2 GOAWAY frame. This starts
   later than step 1, so that the new connections reach other members.
3. It reports that it is drained, once the delay has passed and no request is in progress.
"""

import asyncio

from faunadb.api.transport.server_state import ServerState
from faunadb.node.admin.models import DrainState

RECONNECT_AFTER = 0.5  # the fraction of a drain after which clients are asked to reconnect
RESUME_AFTER_S = 30.0  # a drained member that is neither stopped nor removed serves again


class Drainer:
    """Drains the client port in `delay_s`, and gives requests another `timeout_s` to finish."""

    def __init__(self, http_state: ServerState, delay_s: float, timeout_s: float) -> None:
        self._http_state = http_state
        self._delay_s = delay_s
        self._timeout_s = timeout_s
        self._loop = asyncio.get_running_loop()
        self._ends_at_s: float | None = None  # None unless a drain has begun
        self._resume_timer: asyncio.TimerHandle | None = None

    @property
    def state(self) -> DrainState | None:
        """The progress of the drain. None if there is no delay, and so nothing to wait for."""
        if not self._delay_s:
            return None
        if self._ends_at_s is None:
            return "serving"
        busy_s = self._timeout_s if self._http_state.in_flight else 0.0
        return "draining" if self._loop.time() < self._ends_at_s + busy_s else "drained"

    def before_removal(self) -> None:
        """Begin a drain that is cancelled if nothing follows it. A repeated call does nothing.

        It takes twice the delay, because Kubernetes must first notice the failing probe.
        """
        if self.state == "serving":
            self._begin(2 * self._delay_s)
            after_s = 2 * self._delay_s + self._timeout_s + RESUME_AFTER_S
            self._resume_timer = self._loop.call_later(after_s, self._resume)

    async def before_stop(self) -> None:
        """Begin a drain unless one has begun, and wait for the rest of the delay."""
        if self._resume_timer is not None:
            self._resume_timer.cancel()
        ends_at_s = self._ends_at_s or self._begin(self._delay_s)
        await asyncio.sleep(min(self._delay_s, ends_at_s - self._loop.time()))

    def _begin(self, duration_s: float) -> float:
        self._ends_at_s = self._loop.time() + duration_s
        self._loop.call_later(RECONNECT_AFTER * duration_s, self._ask_to_reconnect)
        return self._ends_at_s

    def _ask_to_reconnect(self) -> None:
        self._http_state.closing = True

    def _resume(self) -> None:
        self._ends_at_s = None
        self._http_state.closing = False
