"""Where language and store meet: one query, one snapshot, one answer.

The language knows a `View`, the store implements it, and here they are put together. An error
of the query is an answer like any other: it is computed at a view and held like one (SAFETY 4).

Trap: a program is cached with the schema version that its proof of reading only stands on.
"""

import string
from collections import OrderedDict
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any

import msgspec

from faunadb.errors import Forbidden, QueryError, Unauthorized
from faunadb.fql.auth.access_providers import payload_of
from faunadb.fql.auth.authenticate import authenticate
from faunadb.fql.auth.database_scope import enter, settled
from faunadb.fql.compile import compile_query, compiler_of
from faunadb.fql.evaluate import STEPS_PER_COMPUTE_OP, run
from faunadb.fql.executor.computed_index import computer
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, Budget, OverBudget
from faunadb.fql.runtime.program import Program
from faunadb.fql.runtime.state import Context
from faunadb.fql.runtime.summary import summarize_error, summarize_log
from faunadb.fql.runtime.view import View
from faunadb.fql.schema_api.endpoints import SchemaAsked, Told, answer_schema, describe
from faunadb.fql.syntax.error_summary import Source, draw, summary, until_full
from faunadb.fql.typecheck.checker import TypeCheckResult, type_query
from faunadb.fql.wire.request_body import ValueInQueryRefused, decode_request
from faunadb.fql.wire.tagged import Format, encode_error, encode_result, fill_transaction_time
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import EMPTY_SCHEMA, ROOT, Schema
from faunadb.node.query.feeds import CachedChanges, FeedContext, answer_feed
from faunadb.node.query.internal_error import INTERNAL_ERROR_ANSWER, INTERNAL_ERRORS
from faunadb.node.query.request import Query
from faunadb.store.effects import Effects, ReadSet
from faunadb.store.index_entries import Compute
from faunadb.store.keyspace.ports import Reader
from faunadb.store.metadata import read_metadata
from faunadb.store.schema import SchemaCache
from faunadb.store.transaction import QueryView, SchemaOf

PROGRAMS_CACHED_MAX = 4096
CONTEXTS_CACHED_MAX = 64
PREPARED_KEPT_MAX = 256  # reads that wait for their read point: 16 MiB of bodies at most
_json = msgspec.json.Encoder().encode
_ROLES_THAT_SEE_FUNCTION_BODIES = frozenset({"admin", "server", "server-readonly"})
_FORMATS = {form.value: form for form in Format}
BODY_BYTES_ON_LOOP_MAX = 64 * 1024  # decoding a larger one takes longer than the step budget
TEXT_MARKS_ON_LOOP_MAX = 4096  # commas, dots, brackets: compiling takes microseconds for each
_NO_MARKS = dict.fromkeys(map(ord, string.ascii_letters + string.digits + "_ "))


class PreparedQuery(msgspec.Struct, frozen=True):
    """A query that is compiled for one schema, with its values."""

    text: str
    program: Program
    values: tuple[Any, ...]
    arguments: dict[str, Any]
    format: Format
    checked: TypeCheckResult | None = None  # where types are checked


class Stats(msgspec.Struct):
    """What an answer tells about its cost; field names are Fauna's.

    How long it took is known when it is sent, to whoever has a clock.
    """

    compute_ops: int
    read_ops: int
    write_ops: int
    query_time_ms: int = 0
    contention_retries: int = 0
    storage_bytes_read: int = 0
    storage_bytes_write: int = 0
    rate_limits_hit: tuple[str, ...] = ()


class EvaluationParams(msgspec.Struct, frozen=True):
    """A snapshot, what may be spent on it, and whether it is time to stop."""

    ts: int
    budget: Budget
    is_late: Callable[[], bool]
    generate_id: Callable[[int], int]
    cached_changes: CachedChanges | None = None  # of this member, if it remembers


class QueryEngine:
    """Compiles and evaluates. `cursor_key` and `incarnation` are the cluster's.

    `on_internal_error` is told of each mistake of our own that a query meets, and may raise it.
    """

    def __init__(
        self,
        cursor_key: bytes,
        incarnation: bytes,
        draw: Callable[[int], bytes],
        on_internal_error: Callable[[Exception], object],
    ) -> None:
        make_context = partial(
            Context, cursor_key=cursor_key, incarnation=incarnation, random_bytes=draw
        )
        self._context_for = lru_cache(CONTEXTS_CACHED_MAX)(
            lambda role, hints: make_context(role=role, hints=hints)
        )
        self.on_internal_error = on_internal_error
        self._compile = lru_cache(PROGRAMS_CACHED_MAX)(_compile)
        # By the id of the body, which is held here and so keeps its id.
        self._prepared: OrderedDict[
            int, tuple[bytes, tuple[Any, ...], PreparedQuery | QueryResponse]
        ]
        self._prepared = OrderedDict()
        self._schema_key = _SchemaKey.of(EMPTY_SCHEMA)  # of the schema that was asked for last

    def prepare(
        self,
        query: Query,
        schema: Schema,
        steps_max: int = STEPS_ON_LOOP,
        *,
        typechecked: bool = False,
    ) -> PreparedQuery | QueryResponse:
        """Decode and compile; what does not compile is answered.

        Raises `InvalidRequest`, and `OverBudget` for a text that is too long for the event loop.

        `typechecked` is the database's setting, for a query that says nothing itself.

        The member that takes a query asks twice, whether it only reads and then to evaluate it:
        the answer is kept for the second time.
        """
        typecheck = typechecked if query.typecheck_unspecified else query.typecheck
        key = (query.format, typecheck, schema.scope, schema.version)
        body = query.body
        known = self._prepared.pop(id(body), None)
        if known is not None and known[1] == key:
            return known[2]
        try:
            prepared = self._prepare(query, schema, steps_max, typecheck=typecheck)
        except (
            INTERNAL_ERRORS
        ) as error:  # whoever takes a query compiles it first, outside of `answer`
            self.on_internal_error(error)
            prepared = INTERNAL_ERROR_ANSWER
        if self.is_large(query):
            return prepared  # in a worker, which asks once
        if len(self._prepared) >= PREPARED_KEPT_MAX:
            self._prepared.popitem(last=False)
        self._prepared[id(body)] = body, key, prepared
        return prepared

    def forget(self) -> None:
        """Forget all programs: those of schemas that never commit may share a version with one
        that does, because the next leader may issue the same timestamp."""
        self._compile.cache_clear()
        self._prepared.clear()

    def _prepare(
        self, query: Query, schema: Schema, steps_max: int, *, typecheck: bool
    ) -> PreparedQuery | QueryResponse:
        form, text = _FORMATS[query.format], ""
        try:
            request = decode_request(query.body, form)
            text = request.text
            if steps_max <= STEPS_ON_LOOP and _is_long(text):
                raise OverBudget
            program = self._compile(text, self._key(schema), tuple(request.arguments))
            checked = type_query(request, schema) if typecheck else None
        except QueryError as error:
            text = error.text if isinstance(error, ValueInQueryRefused) else text
            return error_answer(error, summary(error, Source(text)), form, schema.version)
        return PreparedQuery(text, program, request.values, request.arguments, form, checked)

    def _key(self, schema: Schema) -> "_SchemaKey":
        if self._schema_key.schema is not schema:
            self._schema_key = _SchemaKey.of(schema)
        return self._schema_key

    @staticmethod
    def is_large(query: Query) -> bool:
        """Return whether the mere decoding belongs into a worker."""
        return len(query.body) > BODY_BYTES_ON_LOOP_MAX

    @staticmethod
    def view(
        reader: Reader,
        schema_of: SchemaOf,
        ts: int,
        generate_id: Callable[[int], int],
        complete_through_us: int | None = None,
    ) -> QueryView:
        """Return what one query sees and writes, at `ts` microseconds: at first the root.

        `complete_through_us`: up to when the reader knows every transaction, if not up to `ts`.
        """
        return QueryView(
            reader,
            schema_of(ROOT),
            snapshot_ts=ts,
            generate_id=generate_id,
            computer=_computer,
            schema_of=schema_of,
            complete_through_us=complete_through_us,
        )

    def evaluate_write_on_state(
        self,
        query: Query,
        schemas: SchemaCache,
        reader: Reader,
        params: EvaluationParams,
        term: int,
    ) -> tuple[QueryResponse, Effects]:
        """Evaluate a write away from the leader's tip, on a stored state that may be behind it.

        It was given its time when it was sent, and sees all that was applied by now. Raises as
        `answer_and_effects`.
        """
        record = read_metadata(reader)
        ts = record.write_snapshot_ts(params.ts)
        schema_of = partial(schemas.at, reader, ts=ts)
        root = self.view(reader, schema_of, ts, params.generate_id, record.last_ts)
        return self.answer_and_effects(query, root, params.budget, record.applied, term)

    def feed(
        self, query: Query, schema_of: SchemaOf, reader: Reader, params: EvaluationParams
    ) -> QueryResponse:
        """Return a page of events, or how a source is followed; a 401 as `enter` does.

        Raises `InvalidRequest`, `OverBudget`.
        """
        try:
            return self._feed(query, schema_of, reader, params)
        except INTERNAL_ERRORS as error:
            self.on_internal_error(error)
            return INTERNAL_ERROR_ANSWER

    def _feed(
        self, query: Query, schema_of: SchemaOf, reader: Reader, params: EvaluationParams
    ) -> QueryResponse:
        assert query.feed is not None
        entered = self.enter(
            query, self.view(reader, schema_of, params.ts, params.generate_id), params.budget
        )
        if isinstance(entered, QueryResponse):
            return entered
        view, context = entered
        schema = view.schema
        feed_context = FeedContext(
            reader=reader,
            schema=schema,
            context=context,
            view_at=view.at,
            ts=params.ts,
            budget=params.budget,
            is_late=params.is_late,
            cached_changes=params.cached_changes,
        )
        return QueryResponse(
            200, answer_feed(query.feed, feed_context), "", params.ts, schema.version
        )

    def enter(
        self, query: Query, view: QueryView, budget: Budget
    ) -> tuple[QueryView, Context] | QueryResponse:
        """Return the database that `query` acts in, and who asks with which rights; else a 401.

        `view` is of the root. What was read of it counts as read by the query in its database.

        The refusal is an answer like others: it counts when its view is proven (SAFETY 4). What
        goes on for long (a stream) asks again at each later view. Raises `OverBudget` when the
        predicates of memberships need more.
        """
        caller = query.caller
        is_root_builtin = caller.claim is None and caller.role in BUILT_IN_ROLES
        if is_root_builtin and not caller.path:
            return view, self._context(query, view)
        try:
            view, secret = enter(view, caller.claim, caller.path)
            context = self._context(query, view)
            if is_root_builtin:
                return view, context
            scope = caller.role if caller.claim is None else caller.requested_role
            compiler = compiler_of(view.schema)
            return view, authenticate(view, context, compiler, secret, scope, budget.steps_max)
        except Unauthorized as error:
            return _unauthorized(error)

    def _context(self, query: Query, view: QueryView) -> Context:
        caller = query.caller
        context = self._context_for(caller.role, query.hints)
        if caller.claim is not None:
            context = msgspec.structs.replace(context, payload=payload_of(caller.claim))
        return settled(context, view.ancestors) if view.ancestors else context

    def answer(
        self, query: Query, view: QueryView, budget: Budget
    ) -> tuple[QueryResponse, QueryView]:
        """Authenticate, compile and evaluate: `enter`, `prepare`, `evaluate`.

        `view` is of the root; return also the view whose effects count. Raises `OverBudget`,
        `InvalidRequest`.
        """
        try:
            return self._answer(query, view, budget)
        except INTERNAL_ERRORS as error:
            self.on_internal_error(error)
            return INTERNAL_ERROR_ANSWER, view

    def answer_and_effects(
        self, query: Query, view: QueryView, budget: Budget, base: tuple[int, int], term: int
    ) -> tuple[QueryResponse, Effects]:
        """Answer, and return also what the query read and would write, from a view at `base`."""
        answer, used = self.answer(query, view, budget)
        try:
            return answer, used.effects(base, term)
        except INTERNAL_ERRORS as error:
            self.on_internal_error(error)
            return INTERNAL_ERROR_ANSWER, Effects(base, term, view.snapshot_ts, ReadSet())

    def _answer(
        self, query: Query, view: QueryView, budget: Budget
    ) -> tuple[QueryResponse, QueryView]:
        entered = self.enter(query, view, budget)
        if isinstance(entered, QueryResponse):
            return entered, view
        view, context = entered
        if query.schema is not None:
            return self.schema(query.schema, view, budget, context), view
        prepared = self.prepare(
            query, view.schema, budget.steps_max, typechecked=context.typechecked
        )
        if isinstance(prepared, QueryResponse):
            return prepared, view
        return self.evaluate(prepared, view, budget, context), view

    def schema(
        self, request: SchemaAsked, view: View, budget: Budget, context: Context
    ) -> QueryResponse:
        """Answer for the schema's files; what has files to read is for a worker.

        `stats` says whether a version of the schema was made. Raises `OverBudget`.
        """
        if budget.steps_max <= STEPS_ON_LOOP and request.action != "keys":
            raise OverBudget
        version = view.schema.version
        try:
            response = answer_schema(
                request, view, context, compiler_of(view.schema), budget.steps_max
            )
        except Forbidden as error:
            response = Told(error.http_status, {"message": str(error)})
        except QueryError as error:
            response = Told(error.http_status, {"message": describe(error)})
        changed = _json({"changed": response.changed})
        return QueryResponse(response.status, _json(response.body), "", 0, version, changed)

    def evaluate(
        self, prepared: PreparedQuery, view: QueryView, budget: Budget, context: Context
    ) -> QueryResponse:
        """Evaluate; an error of the query is an answer too. Raises `OverBudget`.

        The time of the transaction stays a placeholder: see `fill_txn_time`.
        """
        text, schema = prepared.text, view.schema
        sees_functions = context.role in _ROLES_THAT_SEE_FUNCTION_BODIES
        try:
            outcome = run(
                prepared.program,
                prepared.values,
                view,
                context,
                budget,
                prepared.arguments,
            )
            data = encode_result(outcome.result, prepared.format)
        except QueryError as error:
            summary_text = summarize_error(error, text, schema, include_stored=sees_functions)
            compute_ops = 1 + budget.spent // STEPS_PER_COMPUTE_OP
            stats = Stats(compute_ops, error.read_ops, 0, storage_bytes_read=view.bytes_read)
            return error_answer(error, summary_text, prepared.format, schema.version, stats)
        summary_text = summarize_log(outcome.log, text, schema, include_stored=sees_functions)
        stats = Stats(
            outcome.stats.compute_ops,
            outcome.stats.read_ops,
            outcome.stats.write_ops,
            storage_bytes_read=view.bytes_read,
            storage_bytes_write=view.bytes_written,
        )
        answer = QueryResponse(200, data, summary_text, 0, schema.version, _json(stats))
        checked = prepared.checked
        if checked is None:
            return answer
        warnings = until_full(
            draw(warning, Source(text), "warning") for warning in checked.warnings
        )
        summary_text = "\n\n".join([*warnings, summary_text] if summary_text else warnings)
        return msgspec.structs.replace(answer, summary=summary_text, static_type=checked.type)


def _is_long(text: str) -> bool:
    """Return whether compiling takes longer than a turn of the event loop; strings are quick."""
    most = TEXT_MARKS_ON_LOOP_MAX
    return len(text) > most and len(text.translate(_NO_MARKS)) > most


def _unauthorized(error: Unauthorized) -> QueryResponse:
    body = _json({"code": error.code, "message": str(error)})
    return QueryResponse(error.http_status, body, "", 0, 0)


def error_answer(
    error: QueryError,
    summary_text: str,
    form: Format,
    schema_version: int,
    stats: Stats | None = None,
) -> QueryResponse:
    """Return the answer that an error of a query is; `summary_text` is its summary."""
    return QueryResponse(
        error.http_status,
        encode_error(error, form),
        summary_text,
        0,
        schema_version,
        _json(stats or Stats(0, 0, 0)),
    )


def fill_txn_time(answer: QueryResponse, ts: int) -> QueryResponse:
    """Put the time of the transaction into an answer."""
    return msgspec.structs.replace(answer, data=fill_transaction_time(answer.data, ts), txn_ts=ts)


class _SchemaKey(tuple[int, int]):  # noqa: SLOT001 - a tuple cannot have any
    """A schema as part of a cache key: equal for equal (scope, version)."""

    schema: Schema

    @classmethod
    def of(cls, schema: Schema) -> "_SchemaKey":
        made = cls((schema.scope, schema.version))
        made.schema = schema
        return made


def _computer(schema: Schema) -> Compute:
    return computer(schema, compiler_of(schema))


def _compile(text: str, key: _SchemaKey, names: tuple[str, ...]) -> Program:
    return compile_query(text, key.schema, names)
