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
from faunadb.fql.runtime.summary import explain, notes
from faunadb.fql.runtime.view import View
from faunadb.fql.schema_api.endpoints import SchemaAsked, Told, answer_schema, describe
from faunadb.fql.syntax.error_summary import Source, draw, summary, until_full
from faunadb.fql.typecheck.checker import Checked, type_query
from faunadb.fql.wire.request_body import ValueInQueryRefused, decode_request
from faunadb.fql.wire.tagged import Format, encode_error, encode_result, fill_transaction_time
from faunadb.model.codec import Answer
from faunadb.model.schema import EMPTY_SCHEMA, ROOT, Schema
from faunadb.node.query.feeds import Latest, Reading, answer_feed
from faunadb.node.query.internal_error import BROKEN, BUGS
from faunadb.node.query.request import Query
from faunadb.store.effects import Effects, ReadSet
from faunadb.store.index_entries import Compute
from faunadb.store.keyspace.ports import Reader
from faunadb.store.metadata import read_bookkeeping
from faunadb.store.schema import SchemaCache
from faunadb.store.transaction import QueryView, SchemaOf

PROGRAMS_CACHED_MAX = 4096
CONTEXTS_CACHED_MAX = 64
PREPARED_KEPT_MAX = 256  # reads that wait for their read point: 16 MiB of bodies at most
_json = msgspec.json.Encoder().encode
_SEE_FUNCTIONS = frozenset({"admin", "server", "server-readonly"})
_FORMATS = {form.value: form for form in Format}
BODY_BYTES_ON_LOOP_MAX = 64 * 1024  # decoding a larger one takes longer than the step budget
TEXT_MARKS_ON_LOOP_MAX = 4096  # commas, dots, brackets: compiling takes microseconds for each
_NO_MARKS = dict.fromkeys(map(ord, string.ascii_letters + string.digits + "_ "))


class Prepared(msgspec.Struct, frozen=True):
    """A query that is compiled for one schema, with its values."""

    text: str
    program: Program
    values: tuple[Any, ...]
    arguments: dict[str, Any]
    format: Format
    checked: Checked | None = None  # where types are checked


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


class At(msgspec.Struct, frozen=True):
    """A snapshot, what may be spent on it, and whether it is time to stop."""

    ts: int
    budget: Budget
    is_late: Callable[[], bool]
    draw_id: Callable[[int], int]
    latest: Latest | None = None  # of this member, if it remembers


class Language:
    """Compiles and evaluates. `cursor_key` and `incarnation` are the cluster's.

    `broke` is told of each mistake of our own that a query meets, and may raise it.
    """

    def __init__(
        self,
        cursor_key: bytes,
        incarnation: bytes,
        draw: Callable[[int], bytes],
        broke: Callable[[Exception], object],
    ) -> None:
        lent = partial(Context, cursor_key=cursor_key, incarnation=incarnation, draw=draw)
        self._context_of = lru_cache(CONTEXTS_CACHED_MAX)(
            lambda role, hints: lent(role=role, hints=hints)
        )
        self.broke = broke
        self._compile = lru_cache(PROGRAMS_CACHED_MAX)(_compile)
        # By the id of the body, which is held here and so keeps its id.
        self._prepared: OrderedDict[int, tuple[bytes, tuple[Any, ...], Prepared | Answer]]
        self._prepared = OrderedDict()
        self._schema_key = _SchemaKey.of(EMPTY_SCHEMA)  # of the schema that was asked for last

    def prepare(
        self,
        query: Query,
        schema: Schema,
        steps_max: int = STEPS_ON_LOOP,
        *,
        typechecked: bool = False,
    ) -> Prepared | Answer:
        """Decode and compile; what does not compile is answered.

        Raises `InvalidRequest`, and `OverBudget` for a text that is too long for the event loop.

        `typechecked` is the database's setting, for a query that says nothing itself.

        The member that takes a query asks twice, whether it only reads and then to evaluate it:
        the answer is kept for the second time.
        """
        typecheck = typechecked if query.typecheck_unsaid else query.typecheck
        key = (query.format, typecheck, schema.scope, schema.version)
        body = query.body
        known = self._prepared.pop(id(body), None)
        if known is not None and known[1] == key:
            return known[2]
        try:
            prepared = self._prepare(query, schema, steps_max, typecheck=typecheck)
        except BUGS as error:  # whoever takes a query compiles it first, outside of `answer`
            self.broke(error)
            prepared = BROKEN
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
    ) -> Prepared | Answer:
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
            return _refusal(error, summary(error, Source(text)), form, schema.version)
        return Prepared(text, program, request.values, request.arguments, form, checked)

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
        draw_id: Callable[[int], int],
        settled_us: int | None = None,
    ) -> QueryView:
        """Return what one query sees and writes, at `ts` microseconds: at first the root.

        `settled_us`: up to when the reader knows every transaction, if not up to `ts`.
        """
        return QueryView(
            reader,
            schema_of(ROOT),
            snapshot_ts=ts,
            draw_id=draw_id,
            computer=_computer,
            schema_of=schema_of,
            settled_us=settled_us,
        )

    def write_on_state(
        self, query: Query, schemas: SchemaCache, reader: Reader, at: At, term: int
    ) -> tuple[Answer, Effects]:
        """Evaluate a write away from the leader's tip, on a stored state that may be behind it.

        It was given its time when it was sent, and sees all that was applied by now. Raises as
        `answer_and_effects`.
        """
        record = read_bookkeeping(reader)
        ts = record.after_all(at.ts)
        schema_of = partial(schemas.at, reader, ts=ts)
        root = self.view(reader, schema_of, ts, at.draw_id, record.last_ts)
        return self.answer_and_effects(query, root, at.budget, record.applied, term)

    def feed(self, query: Query, schema_of: SchemaOf, reader: Reader, at: At) -> Answer:
        """Return a page of events, or how a source is followed; a 401 as `enter` does.

        Raises `InvalidRequest`, `OverBudget`.
        """
        try:
            return self._feed(query, schema_of, reader, at)
        except BUGS as error:
            self.broke(error)
            return BROKEN

    def _feed(self, query: Query, schema_of: SchemaOf, reader: Reader, at: At) -> Answer:
        assert query.feed is not None
        entered = self.enter(query, self.view(reader, schema_of, at.ts, at.draw_id), at.budget)
        if isinstance(entered, Answer):
            return entered
        view, context = entered
        schema = view.schema
        reading = Reading(
            reader=reader,
            schema=schema,
            context=context,
            view_at=view.at,
            ts=at.ts,
            budget=at.budget,
            is_late=at.is_late,
            latest=at.latest,
        )
        return Answer(200, answer_feed(query.feed, reading), "", at.ts, schema.version)

    def enter(
        self, query: Query, view: QueryView, budget: Budget
    ) -> tuple[QueryView, Context] | Answer:
        """Return the database that `query` acts in, and who asks with which rights; else a 401.

        `view` is of the root. What was read of it counts as read by the query in its database.

        The refusal is an answer like others: it counts when its view is proven (SAFETY 4). What
        goes on for long (a stream) asks again at each later view. Raises `OverBudget` when the
        predicates of memberships need more.
        """
        caller = query.caller
        is_plain = caller.claim is None and caller.role in BUILT_IN_ROLES
        if is_plain and not caller.path:
            return view, self._context(query, view)
        try:
            view, secret = enter(view, caller.claim, caller.path)
            context = self._context(query, view)
            if is_plain:
                return view, context
            scope = caller.role if caller.claim is None else caller.asked
            compiler = compiler_of(view.schema)
            return view, authenticate(view, context, compiler, secret, scope, budget.steps_max)
        except Unauthorized as error:
            return _unauthorized(error)

    def _context(self, query: Query, view: QueryView) -> Context:
        caller = query.caller
        context = self._context_of(caller.role, query.hints)
        if caller.claim is not None:
            context = msgspec.structs.replace(context, payload=payload_of(caller.claim))
        return settled(context, view.above) if view.above else context

    def answer(self, query: Query, view: QueryView, budget: Budget) -> tuple[Answer, QueryView]:
        """Authenticate, compile and evaluate: `enter`, `prepare`, `evaluate`.

        `view` is of the root; return also the view whose effects count. Raises `OverBudget`,
        `InvalidRequest`.
        """
        try:
            return self._answer(query, view, budget)
        except BUGS as error:
            self.broke(error)
            return BROKEN, view

    def answer_and_effects(
        self, query: Query, view: QueryView, budget: Budget, base: tuple[int, int], term: int
    ) -> tuple[Answer, Effects]:
        """Answer, and return also what the query read and would write, from a view at `base`."""
        answer, used = self.answer(query, view, budget)
        try:
            return answer, used.effects(base, term)
        except BUGS as error:
            self.broke(error)
            return BROKEN, Effects(base, term, view.snapshot_ts, ReadSet())

    def _answer(self, query: Query, view: QueryView, budget: Budget) -> tuple[Answer, QueryView]:
        entered = self.enter(query, view, budget)
        if isinstance(entered, Answer):
            return entered, view
        view, context = entered
        if query.schema is not None:
            return self.schema(query.schema, view, budget, context), view
        prepared = self.prepare(
            query, view.schema, budget.steps_max, typechecked=context.typechecked
        )
        if isinstance(prepared, Answer):
            return prepared, view
        return self.evaluate(prepared, view, budget, context), view

    def schema(self, asked: SchemaAsked, view: View, budget: Budget, context: Context) -> Answer:
        """Answer for the schema's files; what has files to read is for a worker.

        `stats` says whether a version of the schema was made. Raises `OverBudget`.
        """
        if budget.steps_max <= STEPS_ON_LOOP and asked.action != "keys":
            raise OverBudget
        version = view.schema.version
        try:
            told = answer_schema(asked, view, context, compiler_of(view.schema), budget.steps_max)
        except Forbidden as error:
            told = Told(error.http_status, {"message": str(error)})
        except QueryError as error:
            told = Told(error.http_status, {"message": describe(error)})
        changed = _json({"changed": told.changed})
        return Answer(told.status, _json(told.body), "", 0, version, changed)

    def evaluate(
        self, prepared: Prepared, view: QueryView, budget: Budget, context: Context
    ) -> Answer:
        """Evaluate; an error of the query is an answer too. Raises `OverBudget`.

        The time of the transaction stays a placeholder: see `fill`.
        """
        text, schema = prepared.text, view.schema
        sees_functions = context.role in _SEE_FUNCTIONS
        try:
            found = run(
                prepared.program,
                prepared.values,
                view,
                context,
                budget,
                prepared.arguments,
            )
            data = encode_result(found.result, prepared.format)
        except QueryError as error:
            said = explain(error, text, schema, everything=sees_functions)
            compute_ops = 1 + budget.spent // STEPS_PER_COMPUTE_OP
            stats = Stats(compute_ops, error.read_ops, 0, storage_bytes_read=view.bytes_read)
            return _refusal(error, said, prepared.format, schema.version, stats)
        said = notes(found.log, text, schema, everything=sees_functions)
        stats = Stats(
            found.stats.compute_ops,
            found.stats.read_ops,
            found.stats.write_ops,
            storage_bytes_read=view.bytes_read,
            storage_bytes_write=view.bytes_written,
        )
        answer = Answer(200, data, said, 0, schema.version, _json(stats))
        checked = prepared.checked
        if checked is None:
            return answer
        warned = until_full(draw(one, Source(text), "warning") for one in checked.warnings)
        said = "\n\n".join([*warned, said] if said else warned)
        return msgspec.structs.replace(answer, summary=said, static_type=checked.type)


def _is_long(text: str) -> bool:
    """Return whether compiling takes longer than a turn of the event loop; strings are quick."""
    most = TEXT_MARKS_ON_LOOP_MAX
    return len(text) > most and len(text.translate(_NO_MARKS)) > most


def _unauthorized(error: Unauthorized) -> Answer:
    said = _json({"code": error.code, "message": str(error)})
    return Answer(error.http_status, said, "", 0, 0)


def _refusal(
    error: QueryError, said: str, form: Format, schema_version: int, stats: Stats | None = None
) -> Answer:
    """Return the answer that an error of a query is; `said` is its summary."""
    return Answer(
        error.http_status,
        encode_error(error, form),
        said,
        0,
        schema_version,
        _json(stats or Stats(0, 0, 0)),
    )


def fill(answer: Answer, ts: int) -> Answer:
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
