"""The admission of a tenant's requests to a member: its rate limits and its share of the member."""

from faunadb.errors import RateLimited, TooManyPending
from faunadb.node.tenants.budget import REQUEST_BYTES, SMALL_BYTES, MemoryBudget, Refusal
from faunadb.node.tenants.rates import RateLimiter
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import Tenant

REQUESTS_IN_FLIGHT_MAX = 8192  # including those that wait for a leader or a disk, and in no queue
_OVER_SHARE = (
    f"This database or key has used up its share of the member's {REQUESTS_IN_FLIGHT_MAX} requests "
    "in flight. Nothing was applied. Retry later, and send fewer requests at once."
)


class TenantAdmission:
    """Decides whether a request may start. The totals count the requests that it refused."""

    def __init__(self, budget: MemoryBudget) -> None:
        self.rates = RateLimiter()
        self._budget, self._in_flight = budget, Shares(REQUESTS_IN_FLIGHT_MAX)
        self.over_rate_total = self.over_share_total = 0

    def admit(self, tenant: Tenant, body_bytes: int, now_s: float) -> TooManyPending | None:
        """Return the error for a request, or None if it is admitted and needs `release` later."""
        path, size_bytes = tenant.path, REQUEST_BYTES + body_bytes  # with a copy for a worker
        if not self._in_flight.allows(path, 1):
            self.over_share_total += 1
            return TooManyPending(_OVER_SHARE, retry_after_s=1)
        if not self._budget.fits(path, size_bytes, is_small=body_bytes <= SMALL_BYTES):
            return self._budget.refuse(Refusal.REQUEST)
        if tenant.rates and (exceeded := self.rates.admit(tenant.rates, now_s, path)):
            self.over_rate_total += 1
            return RateLimited(
                f"The database exceeded its limit of {exceeded[0]} requests per second. Nothing was"
                " applied. Retry later, or ask an administrator to raise the limit.",
                retry_after_s=exceeded[1],
            )
        self._in_flight.take(path, 1)
        self._budget.clients.take(path, size_bytes)
        return None

    def release(self, tenant: Tenant, body_bytes: int) -> None:
        self._in_flight.release(tenant.path, 1)
        self._budget.clients.release(tenant.path, REQUEST_BYTES + body_bytes)
