"""The admission of queries to a member, by its load and by each tenant's rate limits and share."""

from collections.abc import Sequence

from msgspec.structs import replace

from faunadb.errors import RateLimited, TooManyPending
from faunadb.node.call import Call
from faunadb.node.overload.costs import CEILING_S
from faunadb.node.routing.router import Admitter
from faunadb.node.run_queue import RunQueue
from faunadb.node.state.callers import Callers
from faunadb.node.state.reads import no_state_error
from faunadb.node.tenants.budget import REQUEST_BYTES, SMALL_BYTES, MemoryBudget, Refusal
from faunadb.node.tenants.rates import RateLimiter
from faunadb.node.tenants.shares import Shares
from faunadb.node.workers.jobs import Workers
from faunadb.raft.core import Core

REQUESTS_IN_FLIGHT_MAX = 8192  # including those that wait for a leader or a disk, and in no queue
_OVER_SHARE = (
    f"This database or key has used up its share of the member's {REQUESTS_IN_FLIGHT_MAX} requests "
    "in flight. Nothing was applied. Retry later, and send fewer requests at once."
)


class Admission(Admitter):
    """Decides whether a request may start. The totals count the requests that it refused."""

    def __init__(
        self,
        core: Core,
        callers: Callers,
        run_queue: RunQueue,
        workers: Workers,
        budget: MemoryBudget,
    ) -> None:
        self._core = core
        self._callers = callers
        self._run_queue = run_queue
        self._workers = workers
        self.rates = RateLimiter()
        self._budget = budget
        self._in_flight = Shares(REQUESTS_IN_FLIGHT_MAX)
        self.over_rate_total = 0
        self.over_share_total = 0

    def admit(self, calls: Sequence[Call]) -> None:
        """Charge each call to its tenant until `release`, or end it with a refusal."""
        if not self._core.storage.has_state:
            for call in calls:
                call.done(no_state_error())
            return
        self._callers.identify(calls)
        for call in calls:
            if error := self.overload(call) or self._charge(call, call.query.tenant.rates):
                call.done(error)

    def is_login(self, call: Call) -> bool:
        """Return whether a call was rightly admitted as a login. See `Callers.is_login`."""
        return self._callers.is_login(call)

    def readmit(self, call: Call) -> bool:
        """Admit a supposed login as an ordinary query of its key, or end it and return False."""
        assert call.key_tenant is not None
        self.release(call)
        call.charged_bytes = 0
        call.query = replace(call.query, tenant=call.key_tenant)
        call.key_tenant = None
        if error := self.overload(call) or self._charge(call, rates=()):  # It has paid its rates.
            call.done(error)
        return error is None

    def release(self, call: Call) -> None:
        """Return the share of an admitted call."""
        path = call.query.tenant.path
        self._in_flight.release(path, 1)
        self._budget.clients.release(path, call.charged_bytes)

    def overload(self, call: Call) -> TooManyPending | None:
        """Return the error with which a queue would refuse `call`, before any work is done for it.

        A retry may have a stored response, for which it needs no worker.
        """
        if self._run_queue.backlog.count and (refusal := self._run_queue.refusal(call)):
            return refusal
        query = call.query
        if self._workers.waiting_count and query.attempt == 1:
            expected_s = self._run_queue.costs.expected_s(query, call.shape) or 0.0
            return self._workers.refusal(query) if expected_s >= CEILING_S else None
        return None

    def _charge(self, call: Call, rates: Sequence[tuple[int, int]]) -> TooManyPending | None:
        body_bytes = len(call.query.kind.body)
        path = call.query.tenant.path
        size_bytes = REQUEST_BYTES + body_bytes  # with a copy for a worker
        if not self._in_flight.allows(path, 1):
            self.over_share_total += 1
            return TooManyPending(_OVER_SHARE, retry_after_s=1)
        if not self._budget.fits(path, size_bytes, is_small=body_bytes <= SMALL_BYTES):
            return self._budget.refuse(Refusal.REQUEST)
        if rates and (exceeded := self.rates.admit(rates, call.began_s, path)):
            self.over_rate_total += 1
            return RateLimited(
                f"The database exceeded its limit of {exceeded[0]} requests per second. Nothing was"
                " applied. Retry later, or ask an administrator to raise the limit.",
                retry_after_s=exceeded[1],
            )
        self._in_flight.take(path, 1)
        self._budget.clients.take(path, size_bytes)
        call.charged_bytes = size_bytes
        return None
