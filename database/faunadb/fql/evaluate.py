"""Evaluation of a compiled program against a view of the database.

`run` returns the result together with its log and cost. The program's writes are then in the view's
buffer. If `run` raises, the caller must discard the view.

Note: a `RecursionError` on a normal-sized stack becomes `OverBudget`, so that the caller retries
the query on a worker with a large stack.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import msgspec

from faunadb.errors import InvalidRequest, QueryError
from faunadb.fql.catalog.error_locations import check_schema
from faunadb.fql.executor.hints import Hints, concealed_hint
from faunadb.fql.executor.materialize import materialize
from faunadb.fql.executor.member_access import global_value
from faunadb.fql.optimizer.predicates import PredicateCache
from faunadb.fql.optimizer.selection import IndexPlanner
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.compile_budget import within_budget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import MODULES, SYSTEM_BY_NAME, missing_cause, read
from faunadb.fql.runtime.errors import stack_overflow
from faunadb.fql.runtime.page_time import PageDocuments, PageIsWritten
from faunadb.fql.runtime.program import Program
from faunadb.fql.runtime.registry import parse_decimal
from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import READ, LogLine, Runtime
from faunadb.fql.runtime.values import NAMED_COLLECTIONS, Collection, Doc, Id, Module
from faunadb.fql.runtime.view import View
from faunadb.fql.schema_warnings.report import log_schema_warnings
from faunadb.fql.syntax.diagnostics import Diagnostic, InvalidQuery
from faunadb.fql.typecheck.schema_changes import check_schema_types
from faunadb.fql.wire.plans import CACHE, SAMPLE_CHARACTERS_MAX, Access, plan_text
from faunadb.fql.wire.result import IdResult, Result
from faunadb.fql.wire.tagged import DocumentArgument, InvalidValue, ModuleArgument
from faunadb.model.schema import SystemCollection
from faunadb.model.values import Date, Long, Ref, Time

STEPS_PER_COMPUTE_OP = 50
_UNCONVERTED_TYPES = frozenset({str, int, Long, float, bool, type(None), bytes, Time, Date})


class Stats(msgspec.Struct, frozen=True):
    """The cost of a query. The node adds timings before it reports it."""

    compute_ops: int
    read_ops: int
    write_ops: int
    bytes_read: int = 0
    bytes_written: int = 0
    plan: str = ""  # All reads of sets, for the slow-query log. The caller must not see it.
    accesses: tuple[Access, ...] | None = None  # Those that it may see, if it asked for them.


class EvaluationResult(msgspec.Struct, frozen=True):
    """The result, log and cost of a query."""

    result: Result
    log: tuple[LogLine, ...]
    stats: Stats


def run(
    program: Program,
    arguments: Sequence[Any],
    view: View,
    context: Context,
    budget: Budget,
    variables: Mapping[str, Any] | None = None,
    *,
    explain: bool = False,
    as_read: bool = False,
) -> EvaluationResult:
    """Evaluate `program` and store the number of steps used in `budget.spent`.

    `arguments` are the values of the template's placeholders, and `variables` are the request's
    named arguments. `explain` adds the plans to the statistics, and turns on hints. With `as_read`,
    a program that is not proven to be read-only raises `WriteAttempted` instead of writing.

    Raises `QueryError`, with the lines logged so far in its `log` attribute. Raises
    `InvalidRequest` if a variable refers to a module or definition that does not exist, and
    `OverBudget` or `LoginOverBudget` if a budget runs out.

    A query that has read ahead and exceeds a worker's budget is evaluated again without a surplus,
    so that only the rows that it needs can make it fail. One that writes to the collection of a
    later page, or fails before it could, is evaluated again with the current versions of its pages.
    """
    attempt = partial(
        _attempt, program, arguments, view, context, budget, variables, as_read=as_read
    )
    try:
        return attempt(explain=explain, is_repeated=False)
    except PageIsWritten:
        view.discard_writes()
        view.past_reads.clear()
    except OverBudget:
        if not (budget.deep and budget.has_read_ahead):
            raise
    budget.refilled = budget.spent  # The query gets these steps again, and still counts them.
    return attempt(explain=explain, is_repeated=True)


def _attempt(
    program: Program,
    arguments: Sequence[Any],
    view: View,
    context: Context,
    budget: Budget,
    variables: Mapping[str, Any] | None,
    *,
    explain: bool,
    as_read: bool,
    is_repeated: bool,
) -> EvaluationResult:
    rt = _runtime(program, view, context, budget, as_read=as_read)
    if is_repeated:
        rt.bytes_charged = rt.view.bytes_read
        rt.exact_stats = budget.exact_stats  # The cost includes that of the first evaluation.
        rt.pages = PageDocuments(are_current=True) if rt.may_write else None
    else:
        rt.may_read_ahead = rt.effect_limit == READ and budget.login is None
    if explain:
        rt.explained = {}
        rt.unprepared = {}
        rt.exact_stats |= rt.is_explained_to_admin
    wants_hints = context.hints or explain
    if (wants_hints and rt.exact_stats) or budget.sample:
        rt.hints = Hints(("*query*", program.span))
    try:
        if budget.login is None:
            result = _evaluate(rt, program, arguments, variables)
        else:
            with budget.login.limiting(rt):
                result = _evaluate(rt, program, arguments, variables)
        if rt.pages is not None:
            rt.pages.check_end(rt)
    except QueryError as error:
        if rt.pages is not None and not rt.pages.are_current:
            raise PageIsWritten from None  # An old version may have stopped it before its write.
        if error.constraint_failures:  # Many paths can repeat one long field name.
            charge_value(rt, error.constraint_failures)
        error.log = _log_lines(rt, program, wants_hints=wants_hints)
        error.stats = reported_stats(rt, budget.steps_max + budget.refilled - rt.steps_left)
        raise
    except RecursionError:
        if not budget.deep:
            raise OverBudget("stack") from None
        raise stack_overflow() from None
    finally:
        del rt.planner
        budget.has_plan = bool(rt.plan)
        budget.has_read_ahead = rt.has_read_ahead
        budget.exact_stats = rt.exact_stats
        if budget.sample and rt.plan and rt.hints:
            budget.sample.plan = plan_text(rt.plan)[:SAMPLE_CHARACTERS_MAX]
            budget.sample.hint = rt.hints.advice(rt, budget.sample.query)[:SAMPLE_CHARACTERS_MAX]
        budget.spent = budget.steps_max + budget.refilled - rt.steps_left
    stats = reported_stats(rt, budget.spent)
    return EvaluationResult(result, _log_lines(rt, program, wants_hints=wants_hints), stats)


def _runtime(
    program: Program, view: View, context: Context, budget: Budget, *, as_read: bool
) -> Runtime:
    compiler = within_budget(program.compiler, budget)
    rt = Runtime(view, context, compiler, budget.steps_max, IndexPlanner())
    rt.predicates = PredicateCache()
    rt.is_on_loop = budget.check_time is not None
    if budget.memory_bytes is not None:
        rt.refill = budget.refill
    if context.live is not None:
        rt.effect_limit = READ
        rt.effect_scope = "live queries"
    elif program.read_only or as_read:
        rt.is_presumed_read = not program.read_only
        rt.effect_limit = READ
        rt.effect_scope = "a query that is proven to be read-only"
    else:
        rt.may_write = True
    return rt


def _evaluate(
    rt: Runtime, program: Program, arguments: Sequence[Any], variables: Mapping[str, Any] | None
) -> Result:
    frame = _placeholder_values(rt, program, arguments)
    if program.names:
        frame += _variables(rt, program, variables or {})
    value = program.body(rt, frame + [None] * program.slots)
    if rt.redefined:
        _check_schema(rt, program.span)
    return materialize(rt, value)


def reported_stats(rt: Runtime, steps: int) -> Stats:
    """Return the cost of an evaluation as the caller may see it.

    The true cost includes the documents that were skipped as unreadable, and the work of predicates
    and of functions with a role. With a range query it would reveal hidden values.
    """
    view = rt.view
    cached = (
        {(CACHE, name, ""): count for name, count in view.cached_reads.items()} if rt.plan else {}
    )
    plan = plan_text(rt.plan | dict.fromkeys(cached)) if rt.plan else ""
    if not rt.exact_stats:
        return Stats(1, 0, rt.own_writes, plan=plan)
    accesses = None
    if rt.explained is not None:
        uses = [Access(*key, documents=count) for key, count in cached.items()]
        accesses = (*rt.explained.values(), *uses)
    compute_ops = 1 + steps // STEPS_PER_COMPUTE_OP
    return Stats(
        compute_ops, rt.reads, rt.writes, view.bytes_read, view.bytes_written, plan, accesses
    )


def _log_lines(rt: Runtime, program: Program, *, wants_hints: bool) -> tuple[LogLine, ...]:
    """Return the lines of the summary. Like the cost, hints depend on unreadable documents."""
    if wants_hints and not rt.exact_stats:
        return (*rt.log, concealed_hint(program.span))
    return tuple(rt.log) if rt.hints is None else (*rt.log, *rt.hints.lines())


def _check_schema(rt: Runtime, span: tuple[int, int]) -> None:
    """Validate the rules that span definitions, and locate errors at the last definition write."""
    try:
        check_schema(rt)
        check_schema_types(rt)
        log_schema_warnings(rt, is_push=False)
    except QueryError as error:
        error.source, error.span = rt.schema_edit.site or (error.source, span)
        raise


def _placeholder_values(rt: Runtime, program: Program, arguments: Sequence[Any]) -> list[Any]:
    """Decode the placeholder values, raising `InvalidQuery` at the first invalid one."""
    assert len(arguments) == len(program.placeholder_spans)
    if _UNCONVERTED_TYPES.issuperset(map(type, arguments)):
        return list(arguments)
    values: list[Any] = []
    for value in arguments:
        try:
            values.append(decode_argument(rt, value))
        except InvalidValue as error:
            raise InvalidQuery(
                Diagnostic(str(error), program.placeholder_spans[len(values)])
            ) from None
    return values


def _variables(rt: Runtime, program: Program, given: Mapping[str, Any]) -> list[Any]:
    values = []
    for name in program.names:
        try:
            values.append(decode_argument(rt, given[name]))
        except InvalidValue as error:
            raise InvalidRequest(f"Invalid argument '{name}': {error}") from None
    return values


def decode_argument(rt: Runtime, value: Any) -> Any:
    """Convert a value from the request into a run-time value.

    Raises `ValueRefused` if it names a module, collection or definition that does not exist.
    """
    kind = type(value)
    if kind in _UNCONVERTED_TYPES:
        return value
    if kind is dict:
        if _UNCONVERTED_TYPES.issuperset(map(type, value.values())):
            return value
        fields = value.copy()
        for key, item in value.items():
            if type(item) not in _UNCONVERTED_TYPES:
                fields[key] = decode_argument(rt, item)
        return fields
    if kind is list:
        if _UNCONVERTED_TYPES.issuperset(map(type, value)):
            return value
        return [decode_argument(rt, item) for item in value]
    match value:
        case ModuleArgument(name=name):
            return module_argument(rt, name)
        case DocumentArgument():
            return document_argument(rt, value)
        case Ref():
            return Doc(value.coll, value.id, author=rt.context)
        case IdResult():
            return Id(value.id)
    return value


def module_argument(rt: Runtime, name: str) -> Any:
    """Return the module or collection `name`, or raise `ValueRefused`."""
    if name.startswith("FQL."):
        name = name.removeprefix("FQL.")
    found = global_value(rt, name)
    if isinstance(found, Module | Collection):
        return found
    raise InvalidValue(f"no such module '{name}'")


def document_argument(rt: Runtime, argument: DocumentArgument) -> Doc:
    """Return the document that a tagged reference identifies, or raise `ValueRefused`."""
    for value in argument.extra_values:
        decode_argument(rt, value)
    if argument.text is not None:
        return _legacy_document_argument(rt, argument.coll, argument.text)
    system = SYSTEM_BY_NAME.get(argument.coll)
    if system in NAMED_COLLECTIONS:
        if argument.name is None:
            raise InvalidValue(f"{argument.tag} field 'name' is required")
        return _definition(rt, system, argument.name, "schema object")
    number = system or _user_collection(rt, argument.coll)
    if number is None:
        if argument.coll in MODULES:
            raise InvalidValue(f"{argument.tag} field 'coll' requires a module value")
        raise InvalidValue(f"no such module '{argument.coll}'")
    if argument.id is None:
        raise InvalidValue(f"{argument.tag} field 'id' is required")
    return Doc(number, argument.id, author=rt.context)


def _legacy_document_argument(rt: Runtime, coll: str, text: str) -> Doc:
    """Return the document for a reference in the legacy string form "Coll:id"."""
    system = SYSTEM_BY_NAME.get(coll)
    if system in NAMED_COLLECTIONS:
        return _definition(rt, system, text, "schema definition document")
    number = system or _user_collection(rt, coll)
    if number is None:
        raise InvalidValue(f"no such collection '{coll}'")
    doc_id = parse_decimal(text)
    if doc_id is None:
        raise InvalidValue(f"invalid document id '{text}'")
    return Doc(number, doc_id, author=rt.context)


def _definition(rt: Runtime, system: int, name: str, description: str) -> Doc:
    doc = Doc(system, 0, name=name, author=rt.context)
    if read(rt, doc) is None and missing_cause(rt, doc) == "not found":
        raise InvalidValue(f"no such {description} '{name}'")
    # A client must be able to write back a stored `X.definition` that it has read.
    if system <= SystemCollection.FUNCTION and doc.id and name in rt.schema.names:
        doc.stored_as = Ref(system, doc.id)
    return doc


def _user_collection(rt: Runtime, name: str) -> int | None:
    found = global_value(rt, name)
    return found.id if isinstance(found, Collection) else None
