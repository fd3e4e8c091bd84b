"""The internal form of a client request, and the types that carry it through a member.

The body is kept as received, so forwarding does not re-encode it and every member decodes the same
bytes. Monotonic clocks are not comparable between members, so a query carries its remaining timeout
instead of a deadline (safety rule 6 in `docs/internals/safety.md`).

Note: `Query` and its parts are sent between members as arrays. Add new fields only at the end.
"""

from collections.abc import Callable
from enum import Enum, auto

import msgspec

from faunadb.cache import text_bytes
from faunadb.errors import FaunaError
from faunadb.fql.auth.credentials import SecretClaim
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.exports import ExportRequest
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.tenants.tenant import ROOT_TENANT, Tenant, TenantPath
from faunadb.store.catalog.index_builds import BuildStep
from faunadb.store.writes.effects import Effects

ATTEMPTS_DEFAULT = 5
HOLD_WITHOUT_LEADER_S = 5.0
CANCELLED = (
    "The query was cancelled because its client disconnected or its root secret was revoked. "
    "Nothing was applied."
)


class Caller(msgspec.Struct, frozen=True, array_like=True, cache_hash=True):
    """The credentials of a request and the database that it addresses.

    The caller holds either the root secret or an unverified `claim`. `QueryEngine.enter` verifies
    the claim and resolves the database where the query is evaluated. Until then the caller has no
    privileges, and `role` is "", which matches no role.
    """

    role: str = "admin"  # for the root secret: admin, server, ..., @role/Name or @doc/Coll/ID
    path: tuple[str, ...] = ()  # database names, relative to the secret's database
    claim: SecretClaim | None = None
    requested_role: str = ""  # the role suffix of a claim's scoped secret, in the form of `role`
    ignores_limits: bool = False  # only for the root secret with the scope `@unlimited`


def caller_bytes(caller: Caller) -> int:
    """Estimate the memory of a caller that is the key of a cache."""
    payload = b"" if caller.claim is None else caller.claim.payload
    return text_bytes(caller.role, caller.requested_role, *caller.path) + len(payload)


class FeedRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for one page of events from the event source `token`.

    `start` is the (timestamp, ordinal) position to resume after. If it is None, the page starts at
    the token's own time. A `page_size` of 0 only opens the source.

    `changes` lists the (timestamp, ordinal, document ID) changes that a live stream was notified
    of. If it is None, the changes are read from history. `is_replay` means that they may be older
    than the stream's request. With `lists_changes`, the response is a `ChangeList`.
    """

    token: str
    page_size: int
    start: tuple[int, int] | None = None
    stream: bool = False
    changes: tuple[tuple[int, int, int], ...] | None = None
    is_replay: bool = False
    lists_changes: bool = False


# The error code and message for a stream that cannot catch up.
OVERFLOW = ("stream_overflow", "Too many events to process.")


class ChangeList(msgspec.Struct, frozen=True):
    """The next changes in the history, for a stream that has missed their notifications.

    If no other change exists up to some timestamp, `complete_through_us` is that timestamp.
    """

    changes: bytes  # see `store.history.changes.packed`
    complete_through_us: int | None = None
    is_expired: bool = False  # the history no longer reaches back to the stream's position


class OpenedStream(msgspec.Struct, frozen=True):
    """The key range that a stream must subscribe to, and its (timestamp, ordinal) start position.

    With `by_id`, the stream's positions are those of `changes.ordered_by_id`.
    """

    start: bytes
    end: bytes
    position: tuple[int, int]
    by_id: bool = False
    opened_us: int = 0  # when the caller presented its secret


class Query(msgspec.Struct, frozen=True, array_like=True):
    """A query, or a feed, schema, export, import or bulk request, with validated headers."""

    body: bytes  # JSON: {"query": …, "arguments": …}
    format: str = "tagged"  # tagged | simple | decorated
    caller: Caller = Caller()
    timeout_ms: int = 120_000  # counted from arrival; forwarding reduces it to the remainder
    last_txn_ts: int = 0
    attempts_max: int = ATTEMPTS_DEFAULT
    typecheck: bool = False
    request: RequestId | None = None
    attempt: int = 1  # above 1, an earlier attempt may still be in flight
    feed: FeedRequest | None = None  # set for a feed request, whose `body` is empty
    schema: SchemaRequest | None = None  # set for a schema API request
    hints: bool = False  # include performance hints in the summary
    typecheck_unspecified: bool = False  # use the database's setting and ignore `typecheck`
    # A read that only checks a secret. It sees every committed write, but gets no timestamp of its
    # own, so it can cause no log entry. Its `txn_ts` must not reach a client.
    is_probe: bool = False
    tenant: Tenant = ROOT_TENANT  # set by the member that received the request
    source: str = ""  # the client's IP address, for the audit log
    max_staleness_ms: int = 0  # applies only to a read-only query; 0 is linearizable
    export: ExportRequest | None = None  # set for an export request, whose `body` is empty
    is_import: bool = False  # `body` is that of a request to `/import/1`
    build: BuildStep | None = None  # set only by the leader, for a step of an index build
    explain: bool = False  # include the plans in the statistics, and hints in the summary
    is_bulk: bool = False  # `body` is that of a request to `/bulk/1`
    # Set by a member of a standby: the current time, by which credentials expire. Otherwise 0.
    now_us: int = 0


class Access(Enum):
    """Whether a request writes."""

    READ = auto()
    WRITE = auto()
    UNKNOWN = auto()  # the compiler decides


def access_of(query: Query) -> Access:
    """Return what is known about a request without compiling it."""
    if query.is_import or query.is_bulk:
        return Access.WRITE
    if query.feed is not None or query.export is not None:
        return Access.READ
    if query.schema is not None:
        return Access.WRITE if query.schema.writes else Access.READ
    return Access.UNKNOWN


class NotReadOnly(Exception):
    """A query that was routed as a read must be rerouted to the leader.

    Either it was classified with an outdated schema and does write at its read point, or it needs a
    new document ID.
    """


Outcome = QueryResponse | FaunaError  # an FQL error is a response, not a FaunaError
Reply = Callable[[Outcome], None]
Cancel = Callable[[], None]  # stops a query whose client has gone; it still gets its reply


class NotLeader(Exception):
    """This member is not the leader, or no longer is. Resend the query with its request ID."""


Done = Callable[[Outcome | NotLeader], None]
ReadDone = Callable[[Outcome | NotReadOnly], None]


class Write(msgspec.Struct):
    """A query for the leader to evaluate. `done` is called exactly once."""

    query: Query
    deadline_s: float
    done: Done
    has_waited: bool = False  # for a reservation; see `leader/reservations.py`
    is_recorded: bool = False  # an earlier attempt has recorded that this request wrote nothing


class Read(msgspec.Struct):
    """A read-only query to evaluate at `ts` microseconds. `done` is called at most once."""

    query: Query
    ts: int
    deadline_s: float
    done: ReadDone


def tenant_path(call: Write | Read) -> TenantPath:
    return call.query.tenant.path


class Evaluated(msgspec.Struct, frozen=True):
    """The result of evaluating a query, before it has a timestamp.

    `response.txn_ts` is 0, and the response data holds placeholders for the transaction time.
    """

    response: QueryResponse
    effects: Effects

    @property
    def writes(self) -> bool:
        """Whether there are writes to commit. A query that ends in an error writes nothing."""
        return self.response.http_status == 200 and not self.effects.read_only
