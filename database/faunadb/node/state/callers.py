"""The identification of callers by a member's own applied state.

That state may be stale, so the answers decide only how a request is admitted, routed and logged.
`QueryEngine.enter` authenticates the caller again in the snapshot that the query reads.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial

from msgspec.structs import replace

from faunadb.errors import Unauthorized
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.auth.database_scope import select_database
from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.wire.query_shape import query_text
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import Document, Schema, database_path
from faunadb.node.activity.totals import ShapeEntry
from faunadb.node.call import Call
from faunadb.node.cluster.clock import ClusterClock
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.internal_error import INTERNAL_ERRORS
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.requests import Caller, Fql, NotReadOnly, Query
from faunadb.node.state.applied import AppliedState
from faunadb.node.tenants.logins import (
    LOGIN_BYTES_MAX,
    has_login_words,
    is_login,
)
from faunadb.node.tenants.tenant import (
    LOGINS,
    ROOT_TENANT,
    UNVERIFIED,
    USERS,
    Tenant,
    group_of,
    in_group,
)
from faunadb.ports import Clock

_LOAD_INTERVAL_S = 0.05  # between two loads of a schema for requests that are not admitted yet


class Callers:
    """Resolves secrets to their keys, databases and tenants. Times are in microseconds."""

    def __init__(
        self, state: AppliedState, engine: QueryEngine, clock: Clock, cluster_clock: ClusterClock
    ) -> None:
        self._state = state
        self._engine = engine
        self._clock = clock
        self._cluster_clock = cluster_clock
        self._next_load_s = 0.0

    def accepts(self, caller: Caller, now_us: int) -> bool:
        """Return whether the applied state, which may be stale, authenticates `caller`."""
        ts = max(self._state.last_ts, now_us)
        try:
            with self._state.read() as stored:
                reader = MeteredReader(stored, self._clock.monotonic_s)
                schema_of = partial(self._state.schema, reader, ts)
                root = self._engine.view(reader, schema_of, ts, defer_id_to_worker)
                entered = self._engine.enter(Query(Fql(b""), caller=caller), root, reader.budget)
                return not isinstance(entered, QueryResponse)
        except OverBudget:
            pass  # The role predicates are too expensive here, so check only the secret.
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
            return False
        try:
            return self.schema_at(caller, ts) is not None
        except OverBudget:
            pass
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
        return False

    def is_root_admin_key(self, caller: Caller, now_us: int) -> bool:
        """Return whether `caller` is an admin key of the root database, by the applied state."""
        claim = caller.claim
        is_scoped = caller.path or caller.requested_role not in ("", "admin")
        if claim is None or claim.kind != "key" or is_scoped:
            return False
        path, key = self.locate(caller, now_us)
        return path == database_path(()) and key is not None and key.data.get("role") == "admin"

    def administered(self, caller: Caller) -> tuple[int, ...] | None:
        """Return the database numbers down to the caller's, or None if it is not an admin there."""
        claim = caller.claim
        ts = max(self._state.last_ts, self.now_us())
        role = caller.role if claim is None else caller.requested_role or "admin"
        if role != "admin" or (claim is not None and claim.kind != "key"):
            return None
        with _contained(), self._state.read() as reader:
            root = self._engine.view(reader, _no_schema, ts, defer_id_to_worker)
            view, key = select_database(root, claim, caller.path)
            if key is None or key.data.get("role") == "admin":
                return tuple(database.id for database in view.ancestors)
        return None

    def path_of(self, database: int, depth: int) -> str | None:
        """Return the path of a database from its ancestor at `depth`, or None if it is unknown."""
        ts = self._state.last_ts
        with _contained(), self._state.read() as reader:
            root = self._engine.view(reader, _no_schema, ts, defer_id_to_worker)
            if (view := root.database(database)) is not None:
                return database_path(view.ancestors[depth:])
        return None

    def locate(self, caller: Caller, now_us: int = 0) -> tuple[str | None, Document | None]:
        """Return the path of the caller's database and its key or token, by the applied state.

        The path is None if the state does not accept the caller. A JWT is not verified.
        """
        ts = max(self._state.last_ts, now_us)
        claim = caller.claim
        with _contained(), self._state.read() as reader:
            root = self._engine.view(reader, _no_schema, ts, defer_id_to_worker)
            if claim is not None and claim.kind == "jwt":
                view = root.database(claim.database)
                secret = None
            else:
                view, secret = select_database(root, claim, caller.path)
            return None if view is None else database_path(view.ancestors), secret
        return None, None

    def tenant_of(self, caller: Caller) -> Tenant:
        """Return the tenant whose limits apply to `caller`, or `UNVERIFIED`."""
        if caller.claim is None and not caller.path:
            return ROOT_TENANT
        try:
            return self._state.tenants.find(caller)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
            return UNVERIFIED

    def now_us(self) -> int:
        """Return the cluster time, or this member's wall clock while that is unknown."""
        return self._cluster_clock.follower_now_us() or self._clock.wall_us()

    def identify(self, calls: Iterable[Call]) -> None:
        """Give each call its shape, the tenant of its caller, and at most that tenant's timeout.

        On a standby, whose snapshots are in the past, its query also gets the current time.
        """
        now_us = 0 if self._state.record.standby is None else self.now_us()
        caller = None
        own = ROOT_TENANT
        find = self._engine.totals.find
        for call in calls:
            query = call.query
            if query.caller is not caller and not query.is_probe:
                caller = query.caller
                own = self.tenant_of(query.caller)
            tenant = UNVERIFIED if query.is_probe else own
            if now_us:
                query = replace(query, now_us=now_us)
            if tenant is not ROOT_TENANT:
                query = replace(query, tenant=tenant)
            if 0 < tenant.timeout_ms < query.timeout_ms:
                query = replace(query, timeout_ms=tenant.timeout_ms)
                call.deadline_s = call.began_s + tenant.timeout_ms / 1000
            call.query = query
            call.shape = find(query)
            if tenant is not ROOT_TENANT and self._parses_as_login(query, call.shape):
                logins = replace(tenant, path=in_group(tenant.path, LOGINS))
                call.query = replace(query, tenant=logins)

    def is_login(self, query: Query, entry: ShapeEntry) -> bool:
        """Return whether an identified query is a login. Those of the root secret have no group."""
        path = query.tenant.path
        return group_of(path) == LOGINS if path else self._parses_as_login(query, entry)

    def _parses_as_login(self, query: Query, entry: ShapeEntry) -> bool:
        kind = query.kind
        group = group_of(query.tenant.path)
        if group == USERS or not isinstance(kind, Fql) or len(kind.body) > LOGIN_BYTES_MAX:
            return False
        if (database := query.tenant.database) is None:
            return False
        try:
            schema = self._state.schemas.cached_latest(database)
            if schema is None and self._clock.monotonic_s() >= self._next_load_s:
                self._next_load_s = self._clock.monotonic_s() + _LOAD_INTERVAL_S
                schema = self.schema_at(query.caller, self._state.last_ts)
            if schema is not None and _needs_parser(entry, kind.body, schema):
                return is_login(kind.body, kind.format, schema, is_trusted=not group)
        except OverBudget:
            pass
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
        return False

    def schema_at(self, caller: Caller, ts: int) -> Schema | None:
        """Return the schema of the caller's database, or None if the caller cannot access it.

        Raises `OverBudget`.
        """
        with self._state.read() as stored:
            reader = MeteredReader(stored, self._clock.monotonic_s)
            schema_of = partial(self._state.schema, reader, ts)
            root = self._engine.view(reader, schema_of, ts, defer_id_to_leader)
            try:
                return select_database(root, caller.claim, caller.path)[0].schema
            except Unauthorized:
                return None
            except INTERNAL_ERRORS as error:
                self._engine.on_internal_error(error)
                return None


def _needs_parser(entry: ShapeEntry, body: bytes, schema: Schema) -> bool:
    """Return whether a query has the words of a login.

    Note: the cached answer must depend on the shape alone. A request can hide code from its shape,
    and could otherwise decide for the logins of other callers.
    """
    if not entry.is_complete:
        return has_login_words(query_text(body)[0], schema)
    if entry.no_login_version != schema.version:
        if has_login_words(entry.shape.query, schema):
            return True
        entry.no_login_version = schema.version
    return False


@contextmanager
def _contained() -> Iterator[None]:
    """Leave the block if a secret is rejected, or if reading the state fails."""
    try:
        yield
    except Unauthorized:
        pass
    except Exception as error:  # noqa: BLE001 - a failure boundary
        FAILURES.contain(Boundary.QUERY, error)


def defer_id_to_leader(_: int) -> int:
    """Reroute a read that needs a new ID, as a cursor or computed field may, to the leader."""
    raise NotReadOnly


def defer_id_to_worker(_: int) -> int:
    """Move a request that needs a new ID to a worker, if its kind never goes to the leader."""
    raise OverBudget


def _no_schema(database: int) -> Schema:
    return Schema(database, 0, {}, {}, {})
