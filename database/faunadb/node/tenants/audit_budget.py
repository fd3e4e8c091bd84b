"""The budgets that keep one top-level database from displacing the audit log of the others.

A top-level database and its children share one token bucket for each `Account`. The buckets are in
memory, because they protect the log of the member that holds them. Limited callers leave half of a
bucket for logins and sign-ups, and sign-ups leave a quarter for administrators.

Invariants: a change is either refused or recorded. A revocation is never refused. Beyond its
budget, it is recorded in a summary, whose size does not depend on the number of changes.
"""

from collections import Counter
from math import ceil

from faunadb.errors import FaunaError, InvalidRequest, RateLimited
from faunadb.model.audit import Account, AuditCharge
from faunadb.node.tenants.tenant import LIMITED, LOGINS, TenantPath, group_of

KIB_PER_MINUTE = 256
# The size of each bucket. That of revocations can undo all that the others allow at once.
BURST_BYTES: dict[Account, int] = {
    "changes": 4 * 1024 * 1024,
    "logins": 2 * 1024 * 1024,
    "exports": 2 * 1024 * 1024,
    "revocations": 8 * 1024 * 1024,
}
_SWEPT_FROM = 1024  # buckets, beyond which the full ones are forgotten


class AuditBudget:
    """The buckets of one member. Times are in seconds of a monotonic clock.

    A `kib_per_minute` of 0 refills them at once. `exceeded_totals` counts the requests that were
    refused or summarized, by account.
    """

    def __init__(self, kib_per_minute: int = KIB_PER_MINUTE) -> None:
        self.kib_per_minute = kib_per_minute
        self.exceeded_totals = Counter[Account]()
        self._full_s: dict[tuple[str, Account], float] = {}  # when each bucket is full again
        self._sweep_at = _SWEPT_FROM

    def refusal(
        self, charge: AuditCharge | None, now_s: float, tenant: TenantPath = ()
    ) -> FaunaError | None:
        """Return the error for a request that its bucket cannot pay for, or None."""
        if charge is None or charge.account == "revocations":
            return None
        group = group_of(tenant)
        kept_bytes = 0
        if group == LOGINS and charge.account == "changes":
            kept_bytes = BURST_BYTES[charge.account] // 4
        elif group in LIMITED:
            kept_bytes = BURST_BYTES[charge.account] // 2
            if charge.size_bytes > kept_bytes:
                return InvalidRequest(
                    f"The transaction would write {charge.size_bytes} bytes to the audit log, and "
                    f"the limit for a user-defined role is {kept_bytes} bytes. Split it into "
                    "smaller transactions."
                )
        if not (wait_s := self._wait_s(charge, now_s, kept_bytes)):
            return None
        self.exceeded_totals[charge.account] += 1
        return RateLimited(
            f"The database and its children exceeded their budget of {self.kib_per_minute} KiB per "
            f"minute for {charge.account} in the audit log. Nothing was applied. Retry in "
            f"{ceil(wait_s)} s. A query that only revokes access is always accepted.",
            retry_after_s=wait_s,
        )

    def spend(self, charge: AuditCharge, now_s: float) -> bool:
        """Charge an accepted request. Return False for revocations that must be summarized."""
        is_too_large = charge.size_bytes > BURST_BYTES[charge.account]
        if charge.account == "revocations" and (is_too_large or self._wait_s(charge, now_s)):
            self.exceeded_totals[charge.account] += 1
            return False
        if len(self._full_s) >= self._sweep_at:
            self._full_s = {key: full_s for key, full_s in self._full_s.items() if full_s > now_s}
            self._sweep_at = max(_SWEPT_FROM, 2 * len(self._full_s))
        key = charge.database, charge.account
        owed_s = self._seconds(charge.size_bytes)
        self._full_s[key] = max(self._full_s.get(key, now_s), now_s) + owed_s
        return True

    def _wait_s(self, charge: AuditCharge, now_s: float, kept_bytes: int = 0) -> float:
        """Return the time until a charge fits. A full bucket pays for any, and goes into debt."""
        spare_s = self._seconds(
            max(0, BURST_BYTES[charge.account] - kept_bytes - charge.size_bytes)
        )
        full_s = self._full_s.get((charge.database, charge.account), now_s)
        return max(0.0, full_s - now_s - spare_s)

    def _seconds(self, size_bytes: int) -> float:
        return size_bytes * 60 / (self.kib_per_minute * 1024) if self.kib_per_minute else 0.0
