"""The identification of callers by a member's own applied state.

That state may be stale, so the answers decide only how a request is admitted, routed and logged.
`QueryEngine.enter` authenticates the caller again in the snapshot that the query reads.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from msgspec.structs import replace

from faunadb.errors import Unauthorized
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.auth.database_scope import select_database
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.wire.query_shape import query_text
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import Document, Schema, SystemCollection, database_path
from faunadb.node.call import Call
from faunadb.node.cluster.clock import ClusterClock
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.internal_error import INTERNAL_ERRORS
from faunadb.node.query.metered_reader import AdmissionReader, MeteredReader
from faunadb.node.requests import Caller, Fql, NotReadOnly, Query
from faunadb.node.state.applied import AppliedState
from faunadb.node.tenants.logins import (
    LOGIN_BYTES_MAX,
    handles_passwords,
    has_login_words,
    is_login,
    words_of,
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
from faunadb.store.keyspace.ports import Reader


class Callers:
    """Resolves secrets to their keys, databases and tenants. Times are in microseconds."""

    def __init__(
        self, state: AppliedState, engine: QueryEngine, clock: Clock, cluster_clock: ClusterClock
    ) -> None:
        self._state = state
        self._engine = engine
        self._clock = clock
        self._cluster_clock = cluster_clock

    def accepts(self, caller: Caller, now_us: int) -> bool | None:
        """Return whether the applied state, which may be stale, authenticates `caller`.

        This precedes admission, so it loads no schema and evaluates no predicate (safety rule 29).
        Where the roles would need either, a key or a token is accepted by its secret alone. For a
        JWT or a scope, the result is then None: the secret is genuine, but may grant nothing.
        """
        ts = max(self._state.last_ts, now_us)
        with _contained(), self._state.read() as stored:
            reader = AdmissionReader(stored)
            with suppress(OverBudget):
                schema_of = partial(self._cached_schema, reader, ts)
                root = self._engine.view(reader, schema_of, ts, defer_id_to_worker)
                entered = self._engine.enter(Query(Fql(b""), caller=caller), root, Budget(0))
                return not isinstance(entered, QueryResponse)
            root = self._engine.view(AdmissionReader(stored), _no_schema, ts, defer_id_to_worker)
            try:
                _, secret = select_database(root, caller.claim, caller.path)
            except OverBudget:
                return False if self.tenant_of(caller) is UNVERIFIED else None
            return True if _secret_suffices(caller, secret) else None
        return False

    def _cached_schema(self, reader: Reader, ts: int, database: int) -> Schema:
        schema = self._state.schemas.cached_at(reader, database, ts)
        if schema is None:
            raise OverBudget
        return schema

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
        A call that may be a login gets the tenant of its key's logins.
        """
        now_us = 0 if self._state.record.standby is None else self.now_us()
        caller = None
        own = ROOT_TENANT
        find = self._engine.totals.find
        for call in calls:
            query = call.query
            is_unverified = query.is_probe and not call.has_genuine_secret
            if query.caller is not caller and not is_unverified:
                caller = query.caller
                own = self.tenant_of(query.caller)
            tenant = UNVERIFIED if is_unverified else own
            if now_us:
                query = replace(query, now_us=now_us)
            if tenant is not ROOT_TENANT:
                query = replace(query, tenant=tenant)
            if 0 < tenant.timeout_ms < query.timeout_ms:
                query = replace(query, timeout_ms=tenant.timeout_ms)
                call.deadline_s = call.began_s + tenant.timeout_ms / 1000
            call.query = query
            call.shape = find(query)
            if tenant is not ROOT_TENANT and self.may_be_login(call):
                call.key_tenant = tenant
                logins = replace(tenant, path=in_group(tenant.path, LOGINS))
                call.query = replace(query, tenant=logins, login_id=call.id)

    def may_be_login(self, call: Call) -> bool:
        """Return False if a call is known not to be a login. This reads and parses nothing."""
        kind = call.query.kind
        tenant = call.query.tenant
        if not isinstance(kind, Fql) or len(kind.body) > LOGIN_BYTES_MAX:
            return False
        if group_of(tenant.path) == USERS or (database := tenant.database) is None:
            return False
        if (schema := self._state.schemas.cached_latest(database)) is None:
            return True
        entry = call.shape
        assert entry is not None
        if entry.no_login_version == schema.version:
            return False
        if has_login_words(_words(call), schema):
            return True
        if entry.is_complete:
            entry.no_login_version = schema.version
        return False

    def is_login(self, call: Call) -> bool:
        """Decide for an admitted call that `may_be_login`.

        Raises `OverBudget` after a step of loading or analysing the schema, and resumes next time.
        """
        kind = call.query.kind
        tenant = call.key_tenant or call.query.tenant
        assert isinstance(kind, Fql)
        assert tenant.database is not None
        ts = self._state.last_ts
        with self._state.read() as stored:
            reader = MeteredReader(stored, self._clock.monotonic_s)
            schema = self._state.schema(reader, ts, tenant.database)
        if not self.may_be_login(call):
            return False
        is_trusted = not group_of(tenant.path)
        if is_login(kind.body, kind.format, schema, reader.check_time, is_trusted=is_trusted):
            return True
        with suppress(OverBudget):  # This lets `may_be_login` rule out the next such query.
            handles_passwords(_words(call), schema, reader.check_time)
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


def _secret_suffices(caller: Caller, secret: Document | None) -> bool:
    """Return whether a caller asks only for a role that its verified secret names or implies."""
    if secret is None:
        return caller.role in BUILT_IN_ROLES
    if not caller.requested_role:
        return secret.coll != SystemCollection.ACCESS_PROVIDER
    return secret.data.get("role") == "admin" and caller.requested_role in BUILT_IN_ROLES


def _words(call: Call) -> Collection[str]:
    """Return the words of a call's query.

    Note: a result that is cached for a shape must depend on the shape alone. A request can hide
    code from its shape, and could otherwise decide for the logins of other callers.
    """
    entry = call.shape
    assert entry is not None
    return words_of(entry.shape.query if entry.is_complete else query_text(call.query.kind.body)[0])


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
