"""The memory that requests in flight may hold on a member.

`server/process/memory.py` derives the two sizes from the container's limit.

`clients` counts request bodies, forwarded queries, results that are being read from workers, unread
responses and live queries. Its last third is kept from large work, so small requests and the
responses to admitted work still fit when large requests have filled the rest.

`backlog` counts log entries from their evaluation until they are in the store. Nothing in `clients`
draws on it, so slow clients cannot delay replication. A write counts with the objects of its keys,
which can take ten times its encoded size. Only one write of `WRITE_BYTES_MAX` fits at a time, and
what it needs beyond that is the memory of the worker that evaluated it (`workers/pool.py`).

Invariants: a caller asks before its work has any effect. `take` never fails, so the response to a
proposed write is counted but never refused.
"""

from collections import Counter
from collections.abc import Callable
from enum import StrEnum

from faunadb.errors import TooManyPending
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath

MIB = 1024 * 1024
SMALL_BYTES = 64 * 1024  # the largest query, result or write that may use the reserves
REQUEST_BYTES = 4096  # the objects of a request in flight, apart from its body
LARGE_BYTES_MAX = 256 * MIB
# A tenant can always hold two thirds of an otherwise free budget (see `shares.py`). The minimum
# therefore admits the largest log entry.
BACKLOG_BYTES_MIN = 26 * MIB
BACKLOG_BYTES_MAX = 32 * MIB
WRITE_BYTES_MAX = 17 * MIB  # no write counts more, so that each one fits when it is alone
KEY_BYTES = 260  # the objects of a key that a transaction has read or written, apart from its bytes
DEFERRED_KEY_BYTES = 3 * KEY_BYTES  # those of an index entry that contains the transaction time


class Refusal(StrEnum):
    """The work that did not fit. The values are labels of a metric."""

    REQUEST = "request"
    RESULT = "result"
    WRITE = "write"
    SUBSCRIPTION = "subscription"  # a live query, its read set or its result
    UNREAD_RESPONSE = "unread_response"  # its connection was closed
    APPEND = "append"  # the leader sends the entries again


class MemoryBudget:
    """Decides whether work fits. `large_bytes` is the part of `clients` that large work may use."""

    def __init__(
        self, large_bytes: int = LARGE_BYTES_MAX, backlog_bytes: int = BACKLOG_BYTES_MAX
    ) -> None:
        self.large_bytes = large_bytes
        self.backlog_bytes = backlog_bytes
        self.clients = Shares(large_bytes)
        self.backlog = Shares(backlog_bytes)
        self.refusals = Counter(dict.fromkeys(Refusal, 0))
        self.connections_count: Callable[[], int] = int  # They displace the column cache.
        self._queues: list[Callable[[], int]] = []
        self.unstored_bytes = 0

    @property
    def client_bytes(self) -> int:
        """The memory that `clients` and the watched queues hold."""
        return self.clients.used + sum(queued_bytes() for queued_bytes in self._queues)

    def watch(self, queued_bytes: Callable[[], int]) -> None:
        """Subtract other memory, such as queued messages, from the room for large work."""
        self._queues.append(queued_bytes)

    def fits(self, tenant: TenantPath, size_bytes: int, *, is_small: bool) -> bool:
        """Return whether the tenant may take `size_bytes` more of `clients`."""
        extra_bytes = self.large_bytes // 2 if is_small else self.clients.used - self.client_bytes
        return self.clients.allows(tenant, size_bytes, extra_bytes)

    def fits_result(self, tenant: TenantPath, size_bytes: int) -> bool:
        """Return whether a result may be kept. A small one was admitted with its request."""
        return size_bytes <= SMALL_BYTES or self.fits(tenant, size_bytes, is_small=False)

    def fits_unread(self, tenant: TenantPath) -> bool:
        """Return whether the tenant's connections may keep their unread responses."""
        return self.clients.allows(tenant, 0, self.large_bytes // 4)

    @property
    def may_hold_oversized_write(self) -> bool:
        """Whether `backlog` may include a write that takes more memory than it counts."""
        return self.backlog.used >= WRITE_BYTES_MAX

    def fits_write(self, tenant: TenantPath, size_bytes: int) -> bool:
        """Return whether the tenant may take `size_bytes` more of `backlog`."""
        extra_bytes = self.backlog_bytes // 4 if size_bytes <= SMALL_BYTES else 0
        return self.backlog.allows(tenant, size_bytes, extra_bytes)

    def count_unstored(self, size_bytes: int) -> None:
        """Record the current memory of the applied entries that have not reached the store."""
        if size_bytes != self.unstored_bytes:
            self.backlog.take((), size_bytes - self.unstored_bytes)
            self.unstored_bytes = size_bytes

    def refuse(self, refusal: Refusal) -> TooManyPending:
        """Count a request, result or write that does not fit, and return its error."""
        self.refusals[refusal] += 1
        bytes_max = self.backlog_bytes if refusal is Refusal.WRITE else self.large_bytes
        error = TooManyPending(
            f"The member has no memory for this {refusal} now, or this database or key has used up"
            f" its share of the {bytes_max // MIB} MiB. Nothing was applied. Retry later, and send"
            " fewer large requests at once.",
            retry_after_s=1,
        )
        error.lacks_memory = True
        return error
