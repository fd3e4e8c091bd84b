"""The admission of a tenant's requests to a member: its rate limits and its share of the member."""

from faunadb.errors import RateLimited, TooManyPending
from faunadb.node.tenants.rates import RateLimiter
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import Tenant

IN_FLIGHT_BYTES_MAX = 48 * 1024 * 1024  # the client port's limit on buffered bodies
REQUEST_BYTES_MIN = IN_FLIGHT_BYTES_MAX // 8192  # so that the share also limits their number
_OVER_SHARE = (
    "This database or key has used up its share of the member's requests in flight. "
    "Nothing was applied. Retry later, and send fewer requests at once."
)


class TenantAdmission:
    """Decides whether a request may start. The totals count the requests that it refused."""

    def __init__(self) -> None:
        self.rates = RateLimiter()
        self._in_flight = Shares(IN_FLIGHT_BYTES_MAX)
        self.over_rate_total = self.over_share_total = 0

    def admit(self, tenant: Tenant, body_bytes: int, now_s: float) -> TooManyPending | None:
        """Return the error for a request, or None if it is admitted and needs `release` later."""
        amount = max(body_bytes, REQUEST_BYTES_MIN)
        if tenant.path and not self._in_flight.allows(tenant.path, amount):
            self.over_share_total += 1
            return TooManyPending(_OVER_SHARE, retry_after_s=1)
        if tenant.rates and (exceeded := self.rates.admit(tenant.rates, now_s)):
            self.over_rate_total += 1
            return RateLimited(
                f"The database exceeded its limit of {exceeded[0]} requests per second. Nothing was"
                " applied. Retry later, or ask an administrator to raise the limit.",
                retry_after_s=exceeded[1],
            )
        self._in_flight.take(tenant.path, amount)
        return None

    def release(self, tenant: Tenant, body_bytes: int) -> None:
        self._in_flight.release(tenant.path, max(body_bytes, REQUEST_BYTES_MIN))
