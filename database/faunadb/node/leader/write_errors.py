"""The errors with which the leader ends a write, and the checks that only choose among them."""

from faunadb.errors import (
    Contended,
    FaunaError,
    InvalidRequest,
    TooManyPending,
)
from faunadb.model.codec import (
    QueryResponse,
    RequestId,
)
from faunadb.node.cluster.write_permit import (
    Obstacle,
    permit_error,
)
from faunadb.node.leader.proposals import PROPOSALS_PENDING_MAX, Share
from faunadb.node.requests import Query
from faunadb.node.tenants.budget import (
    MemoryBudget,
    Refusal,
)
from faunadb.node.workers.jobs import RESPONSE_BYTES_MAX, RESPONSE_TOO_LARGE
from faunadb.ports import WriteCost
from faunadb.store.replicated.idempotency import (
    REQUEST_HORIZON_US,
)

# With the largest entry, this stays below the 64 MiB at which Raft would refuse a whole batch.
# Clients' writes reach the memory budget first, but it does not count the leader's own entries.
UNCOMMITTED_BYTES_MAX = 46 * 1024 * 1024

NO_SPACE = (
    "The write was rejected because a member's disk is nearly full; only deletes are accepted. "
    "Expand the members' volumes, or delete documents, drop indexes, collections or databases, or "
    "lower history_days. Writes resume when the history of the deleted data has expired, which "
    "takes history_days plus about 25 minutes."
)
NO_SPACE_LEFT = (
    "The write was rejected because a member's disk is full; even deletes are not accepted. "
    "Expand the members' volumes."
)
RECLAIMING = (
    "The write was not applied, because the leader was still getting disk space back or sending a "
    "snapshot when its deadline came. Retry later. If this is frequent, expand the members' "
    "volumes."
)
THROTTLED = (
    "The write was rejected because a member's disk is nearly full, and each write keeps its "
    f"response there for {REQUEST_HORIZON_US // 1_000_000} s. Retry later, delete more documents "
    "in each query, or return less data."
)
NOT_PROPOSED = "The deadline passed before the write was proposed."
SLOW_COMMIT = (
    "The write was not applied. Computing its index entries that depend on `TransactionTime()` "
    "held up all other writes for too long. Write fewer documents at once, simplify the computed "
    "field, or store `Time.now()` instead."
)
STALLED_COMMIT = (
    "The write was not applied. An indexed computed field that reads `TransactionTime()` has "
    "stalled the leader, which refuses such writes from these callers for ten minutes. Simplify "
    "the field, or store `Time.now()` instead."
)
SCHEMA_LOADING = (
    "The write was not applied, because the leader was still loading the database's large schema. "
    "Retry."
)
BACKLOG_FULL = (
    f"The leader has more than {UNCOMMITTED_BYTES_MAX >> 20} MiB of uncommitted writes. "
    "Retry later."
)
CONTENDED = (
    "Transaction was aborted due to detection of concurrent modification. The limit of {retries} "
    "retries (x-max-contention-retries) was reached, so retry later or use a shorter transaction."
)
EXPIRED = (
    "Transaction was aborted, because a document that it read reached its `ttl` before the "
    "transaction could commit. Nothing was applied. Use shorter transactions, or read the expiring "
    "documents in a read-only query and write the result in a second query."
)
TOO_MANY_WRITES = f"The leader has {PROPOSALS_PENDING_MAX} writes in flight. Retry later."
WRITES_NOT_ENABLED = "The cluster is not open for writes yet. Retry when all voters have joined."
WRITE_TOO_SLOW = (
    f"The write exceeded the {REQUEST_HORIZON_US // 1_000_000} s limit and was not applied. "
    "Split it into smaller transactions."
)
RETRY_TOO_OLD = (
    "The outcome of this request is unknown: it is a retry, and its request ID is older than the "
    f"{REQUEST_HORIZON_US // 1_000_000} s deduplication window. "
    "Check whether the write was applied before you send it again."
)
TIME_STEPPED = (
    "Cluster time was corrected after this request was created. Nothing was applied. "
    "Retry, with a new request ID if you sent one."
)
RESPONSE_NOT_STORED = (
    "This request was already applied, but its response was not stored. "
    "Do not send it again; read the data to see the result."
)
NOW_WRITES = QueryResponse(
    Contended.http_status,
    b'{"code":"contended_transaction","message":"An earlier attempt of this request wrote nothing, '
    b'and the data has changed since. Nothing was applied. Retry with a new request ID."}',
    "",
    0,
    0,
)


def response_error(
    memory: MemoryBudget, query: Query, response: QueryResponse
) -> FaunaError | None:
    """Return the error for a response that is too large to send, or None."""
    if len(response.data) + 4 * len(response.summary) > RESPONSE_BYTES_MAX:
        return InvalidRequest(RESPONSE_TOO_LARGE)
    if not memory.fits_result(query.tenant.path, len(response.data)):
        return memory.refuse(Refusal.RESULT)
    return None


def not_writable(obstacle: Obstacle) -> FaunaError:
    if obstacle:
        return permit_error(obstacle)
    return TooManyPending(WRITES_NOT_ENABLED, retry_after_s=1)


def check_backlog(
    memory: MemoryBudget, uncommitted_bytes: int, share: Share
) -> TooManyPending | None:
    """Return the error for a write that does not fit beside those that are not stored yet."""
    if uncommitted_bytes > UNCOMMITTED_BYTES_MAX:
        return TooManyPending(BACKLOG_FULL, retry_after_s=1)
    return None if memory.fits_write(*share) else memory.refuse(Refusal.WRITE)


def too_large_for_disk(cost: WriteCost) -> TooManyPending:
    return TooManyPending(
        f"The write was rejected because a member's disk is too nearly full for a transaction of "
        f"{cost.stored} bytes in {cost.pairs} keys. Split it into smaller transactions, or expand "
        "the members' volumes."
    )


def request_id_out_of_range(request: RequestId, time_us: int) -> InvalidRequest:
    offset_s = (request.created_us - time_us) // 1_000_000
    return InvalidRequest(
        f"The request ID is dated {abs(offset_s)} s {'after' if offset_s > 0 else 'before'} the"
        " cluster's time. Generate a new ID for each query, and check the client's clock."
    )
