"""The query engine, which runs FQL against a snapshot of the store.

The FQL implementation depends only on the `View` protocol, which the store implements. This module
connects the two: it authenticates the caller and passes the request to the handler of its kind
(`handlers.py`). The event loop and the worker processes use the same engine.

An FQL error is an ordinary response. It depends on the data that the query saw, so it is released
under the same conditions as a result (safety rule 4 in `docs/internals/safety.md`).
"""

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any

import msgspec

from faunadb.cache import CACHE_BYTES_DEFAULT
from faunadb.errors import FaunaError, Forbidden, Unauthorized
from faunadb.fql.auth.access_providers import jwt_payload
from faunadb.fql.auth.authenticate import authenticate
from faunadb.fql.auth.database_scope import select_database, unauthorized, with_inherited_settings
from faunadb.fql.auth.password_state import PasswordState, SpeculationEnded
from faunadb.fql.compile import compiler_of
from faunadb.fql.executor.computed_index import IndexFieldEvaluator
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES, may_ever_write
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, Budget, OverBudget
from faunadb.fql.runtime.compile_budget import within_budget
from faunadb.fql.runtime.context import SERVER_ROLES, Context
from faunadb.model.codec import HashResult, PasswordCheck, QueryResponse
from faunadb.model.limits import DISABLED, mode_on_path
from faunadb.model.schema import ROOT, CollectionDefinition, Schema, SystemCollection
from faunadb.node.activity.models import Shape
from faunadb.node.activity.totals import ShapeTotals
from faunadb.node.overload import pauses
from faunadb.node.query.audit_record import with_audit_record, with_denial
from faunadb.node.query.caller_cache import CallerCache, WatchedView
from faunadb.node.query.feeds import CachedChanges
from faunadb.node.query.handlers import HANDLERS, Evaluation
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE, INTERNAL_ERRORS
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.query.past_roles import with_role_times
from faunadb.node.query.program_cache import ProgramCache
from faunadb.node.query.responses import (
    forbidden_response,
    read_only_response,
    unauthorized_response,
)
from faunadb.node.requests import Access, Caller, Fql, NotReadOnly, Query
from faunadb.node.tenants.logins import handles_passwords, parse_request, plain_call
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader
from faunadb.store.transaction import QueryView, SchemaOf
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.dead_ranges import DeadRanges
from faunadb.store.writes.effects import Effects, ReadSet

CONTEXTS_CACHED_MAX = 64
# The index of each of these collections has the collection's ID.
_SECRETS = frozenset(
    coll.to_bytes(4, "big") for coll in (SystemCollection.KEY, SystemCollection.TOKEN)
)


class QueryEngine:
    """Evaluates every kind of client request.

    `cursor_key` and `incarnation` are the same on all members. `on_internal_error` is called with
    each bug that a query triggers, and may re-raise it. The caches of programs and of callers take
    up to `cache_bytes_max` each. `typechecked` is the setting of the root database, which its
    descendants inherit.
    """

    def __init__(
        self,
        cursor_key: bytes,
        incarnation: bytes,
        random_bytes: Callable[[int], bytes],
        on_internal_error: Callable[[Exception], object],
        *,
        programs_max: int = sys.maxsize,
        cache_bytes_max: int = CACHE_BYTES_DEFAULT,
        typechecked: bool = True,
        totals: ShapeTotals | None = None,
    ) -> None:
        self.passwords = PasswordState()  # of the current request
        make_context = partial(
            Context,
            cursor_key=cursor_key,
            incarnation=incarnation,
            random_bytes=random_bytes,
            passwords=self.passwords,
            typechecked=typechecked,
        )
        self._context_for = lru_cache(CONTEXTS_CACHED_MAX)(
            lambda role, hints: make_context(role=role, hints=hints)
        )
        self._last_context = make_context()  # that of the current request in a worker
        self.on_internal_error = on_internal_error
        self.programs = ProgramCache(on_internal_error, programs_max, cache_bytes_max)
        self.callers = CallerCache(cache_bytes_max)
        self.totals = totals or ShapeTotals()

    @staticmethod
    def view(
        reader: Reader,
        schema_of: SchemaOf,
        ts: int,
        generate_id: Callable[[int], int],
        complete_through_us: int | None = None,
        *,
        known_dead: DeadRanges | None = None,
    ) -> QueryView:
        """Return a query's view of the root database at `ts` microseconds.

        `complete_through_us` is the time up to which `reader` contains every transaction. None
        means every time before `ts`. Scans skip the ranges in `known_dead`.
        """
        return QueryView(
            reader,
            schema_of(ROOT),
            snapshot_ts=ts,
            generate_id=generate_id,
            computer=_computer_on_loop if isinstance(reader, MeteredReader) else _computer,
            schema_of=schema_of,
            complete_through_us=complete_through_us,
            buffer=Buffer(reader, ROOT, ts, None, known_dead),
        )

    def _take_password_checks(self) -> tuple[PasswordCheck, ...]:
        checks = tuple(self.passwords.checks.values())
        self.passwords.checks.clear()
        return checks

    def enter(
        self, query: Query, view: QueryView, budget: Budget, revision: object = None
    ) -> tuple[QueryView, Context] | QueryResponse:
        """Authenticate the caller, and return the view and context of its database, or a 401.

        `view` is an unused view of the root database. Its reads count as reads of the query.
        Like any other response, a 401 is released only once its view is confirmed (safety rule 4).
        A stream authenticates again for each later view. `revision` is as in `CallerCache.find`.

        Raises `OverBudget` if role membership predicates exceed the budget.
        """
        caller = query.caller
        if caller.claim is None and not caller.path and caller.role in BUILT_IN_ROLES:
            return view, self._context_for(caller.role, query.kind.hints)
        cached = self.callers.find(query, view, revision)
        if cached is not None:
            return cached
        try:
            view, context, is_repeatable = self._authenticate(query, view, budget)
            if view.valid_before is not None and view.valid_before <= query.now_us:
                raise unauthorized()  # It has expired since the snapshot of a standby.
        except Unauthorized as error:
            return unauthorized_response(error)
        if is_repeatable:
            self.callers.add(query, view, context, revision)
        return view, context

    def _authenticate(
        self, query: Query, root: QueryView, budget: Budget
    ) -> tuple[QueryView, Context, bool]:
        """Return the caller's view and context, and whether they may be cached.

        Raises `Unauthorized` and `OverBudget`.
        """
        caller = query.caller
        view, secret = select_database(root, caller.claim, caller.path, query.now_us)
        context = self._context(query, view)
        if caller.claim is None and caller.role in BUILT_IN_ROLES:
            return view, context, True
        scope = caller.role if caller.claim is None else caller.requested_role
        compiler = within_budget(compiler_of(view.schema), budget)
        watched = WatchedView(view)
        context = authenticate(watched, context, compiler, secret, scope, budget.steps_max)
        if context.role not in SERVER_ROLES:
            context = with_role_times(context, secret, watched, view.snapshot_ts)
        return view, context, watched.is_repeatable and not self.passwords.checks

    def forget_uncommitted(self) -> None:
        """Discard everything that was derived from the tip, after leadership is lost."""
        self.programs.clear()
        self.callers.clear()

    def _context(self, query: Query, view: QueryView) -> Context:
        caller = query.caller
        context = self._context_for(caller.role, query.kind.hints)
        if caller.claim is not None:
            context = msgspec.structs.replace(context, payload=jwt_payload(caller.claim))
        return with_inherited_settings(context, view.ancestors) if view.ancestors else context

    def execute(
        self, query: Query, view: QueryView, budget: Budget
    ) -> tuple[QueryResponse, QueryView]:
        """Authenticate and evaluate a request, starting from a view of the root database.

        Return the response and the view that holds the query's effects. Raises `OverBudget`,
        `InvalidRequest` and `TooManyPending`.
        """
        try:
            response, view = self._execute(query, view, budget)
        except INTERNAL_ERRORS as error:
            self.on_internal_error(error)
            response = INTERNAL_ERROR_RESPONSE
        finally:
            checks = self._take_password_checks() if self.passwords.checks else ()
        if checks:
            response = msgspec.structs.replace(response, password_checks=checks)
        return response, view

    def first_hash(self, query: Query, view: QueryView, budget: Budget) -> HashResult | None:
        """Evaluate a request only as far as its first password hash, and return that result.

        Return None if the leader must hash the password, or there is none. Raises like `execute`.
        """
        self.passwords.is_speculative = True
        try:
            self.execute(query, view, budget)
        except SpeculationEnded as end:
            return end.result
        finally:
            self.passwords.is_speculative = False
        return None

    def read(
        self,
        query: Query,
        view: QueryView,
        budget: Budget,
        cached_changes: CachedChanges | None = None,
        revision: object = None,
    ) -> QueryResponse:
        """Like `execute`, for a query that was routed as a read and runs on the event loop.

        Raises `NotReadOnly` if the query may write, and lets `INTERNAL_ERRORS` propagate.
        """
        return self._execute(query, view, budget, cached_changes, revision, is_read=True)[0]

    def metered[*Arguments, T](
        self,
        evaluation: pauses.Evaluation[Any],
        root_of: Callable[[Reader], QueryView],
        evaluate: Callable[[Query, QueryView, Budget, *Arguments], T],
        *arguments: *Arguments,
    ) -> tuple[T, QueryView]:
        """Call `evaluate` within the limits of the event loop, and count it for the call's shape.

        Return its result, and its view of the root database. Raises `OverBudget`.
        """
        call = evaluation.call
        query = call.query
        entry = call.shape or self.totals.find(query)
        reader = MeteredReader(evaluation.stored, evaluation.now_s, evaluation)
        evaluation.around_pause = partial(self._around_pause, reader)
        self.passwords.supplied = call.hashed
        self.passwords.request = query.request or query.login_id
        is_complete = False
        try:
            root = root_of(reader)
            result = evaluate(query, root, reader.budget, *arguments)
            is_complete = True
            return result, root
        finally:
            self.passwords.supplied = None
            cpu_s = evaluation.cpu_s()
            call.cpu_s = cpu_s
            evaluation.owner.costs.record(query, entry, cpu_s, is_complete=is_complete)
            is_due = self.totals.add_evaluation(entry, cpu_s, reader.keys_read)
            if is_due and evaluation.stop is None and (reader.budget.has_plan or not is_complete):
                reader = MeteredReader(evaluation.stored, evaluation.owner.clock.monotonic_s)
                self.sample(query, entry.shape, reader.budget, partial(root_of, reader))

    def _around_pause(self, reader: MeteredReader, pause: Callable[[], Reader]) -> None:
        with self.passwords.set_aside():
            reader.move_to(pause())

    def sample(
        self, query: Query, into: Shape, budget: Budget, root: Callable[[], QueryView]
    ) -> None:
        """Evaluate an FQL query once more for its plan and hints, and discard its effects.

        Hints cost steps, which can change the statistics and errors. No client may notice that.
        """
        if not query.kind.label:
            into.evaluations += 1
            budget.sample = into
            with suppress(OverBudget, NotReadOnly, FaunaError):
                self.execute(query, root(), budget)

    def execute_with_effects(
        self, query: Query, view: QueryView, budget: Budget, base: tuple[int, int], term: int
    ) -> tuple[QueryResponse, Effects]:
        """Run `execute`, and return the response with the query's reads and writes.

        `base` is the (term, index) of the last log entry that `view` includes.
        """
        response, used = self.execute(query, view, budget)
        try:
            effects = used.effects(base, term)
            mode = mode_on_path(used.ancestors) if used.ancestors else None
            if (
                mode
                and response.http_status == 200
                and not _mode_allows(mode, query.caller, effects)
            ):
                response = read_only_response(mode, response)
            if used.is_audited and response.http_status == 200:
                effects = with_audit_record(effects, query, used, response)
            if query.caller.ignores_limits:
                effects = msgspec.structs.replace(effects, quotas=())
            if query.attempt > 1 and effects.read_only and not self._may_write(query, view, budget):
                effects = msgspec.structs.replace(effects, may_write=False)
            if budget.deep and query.caller.claim is not None and not effects.read_only:
                reservable = _reservable(query, self._last_context, used.schema)
                effects = msgspec.structs.replace(effects, reservable=reservable)
        except INTERNAL_ERRORS as error:
            self.on_internal_error(error)
            return INTERNAL_ERROR_RESPONSE, Effects(base, term, view.snapshot_ts, ReadSet())
        return response, effects

    def _may_write(self, query: Query, root: QueryView, budget: Budget) -> bool:
        try:
            view, context, _ = self._authenticate(query, root, budget)
        except Unauthorized:
            return False
        finally:
            self.passwords.checks.clear()  # `execute` has reported those of role predicates
        return may_ever_write(context, view.schema)

    def _execute(
        self,
        query: Query,
        view: QueryView,
        budget: Budget,
        cached_changes: CachedChanges | None = None,
        revision: object = None,
        *,
        is_read: bool = False,
    ) -> tuple[QueryResponse, QueryView]:
        entered = self.enter(query, view, budget, revision)
        if isinstance(entered, QueryResponse):
            return entered, view
        view, context = entered
        self._last_context = context
        kind = query.kind
        if is_read and kind.access is Access.WRITE:
            raise NotReadOnly
        if kind.admin_only is not None and context.role != "admin":
            response = forbidden_response(kind.admin_only, view.schema.version)
        elif kind.needs_worker and budget.steps_max <= STEPS_ON_LOOP:
            raise OverBudget
        else:
            response = HANDLERS[type(kind)](
                kind,
                Evaluation(query, view, context, budget, self.programs, is_read, cached_changes),
            )
        if kind.denied_action and response.http_status == Forbidden.http_status:
            response = with_denial(response, query, view, kind.denied_action)
        return response, view


def _mode_allows(mode: str, caller: Caller, effects: Effects) -> bool:
    """Return whether `caller` may commit `effects` under a database's mode (safety rule 47)."""
    if caller.ignores_limits and mode == DISABLED:
        return True
    return not effects.deferred and all(
        prefix[keys.OWNER] in _SECRETS and (raw == mvcc.DELETED or caller.ignores_limits)
        for prefix, raw in effects.writes
    )


def _reservable(query: Query, context: Context, schema: Schema) -> frozenset[int] | None:
    """Return the IDs of the collections and indexes that a caller may reserve, or None for all.

    A user may reserve the collections in which it may change every document. A key may reserve
    anything, unless it looks public: it has no such collection, and may log users in. Such a key
    reserves only for a plain call of a function that is not a login.
    """
    if context.role:
        return None
    owners = set[int]()
    may_log_in = False
    for role in context.roles:
        for name, privileges in schema.privileges(role).items():
            found = schema.names.get(name)
            if not isinstance(found, CollectionDefinition):
                may_log_in = may_log_in or handles_passwords([name], schema)
            elif any(True in (each.get("write"), each.get("delete")) for each in privileges):
                owners.update([found.id], [index.id for index in found.backing_indexes])
    if context.token is not None or context.payload is not None:
        return frozenset(owners)
    if owners or not may_log_in:
        return None
    kind = query.kind
    parsed = parse_request(kind.body, kind.format) if isinstance(kind, Fql) else None
    called = plain_call(parsed) if parsed else ""
    return None if called and not handles_passwords([called], schema) else frozenset()


def _computer(schema: Schema) -> IndexFieldEvaluator:
    return IndexFieldEvaluator(schema, compiler_of(schema))


def _computer_on_loop(schema: Schema) -> IndexFieldEvaluator:
    return IndexFieldEvaluator(schema, compiler_of(schema), is_on_loop=True)
