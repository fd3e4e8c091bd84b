"""The handler of each kind of request, and the table through which `QueryEngine` calls them.

A handler receives its kind and an `Evaluation`, and returns the response. It reads and writes only
through `evaluation.view`. The engine has authenticated the caller, and has enforced the kind's
`admin_only` and `needs_worker`. A handler may raise `InvalidRequest` and `OverBudget`. It can run
more than once for a request, and its writes are committed only if the status is 200.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from faunadb.errors import Forbidden, QueryError
from faunadb.fql.bulk import handle_bulk
from faunadb.fql.compile import compiler_of
from faunadb.fql.evaluate import run
from faunadb.fql.importing.endpoint import handle_import
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.context import SERVER_ROLES, Context, LiveClock
from faunadb.fql.runtime.login_budget import LoginBudget
from faunadb.fql.runtime.program import Program
from faunadb.fql.runtime.state import WriteAttempted
from faunadb.fql.runtime.summary import summarize_error, summarize_log
from faunadb.fql.schema_api.endpoints import (
    SchemaResponse,
    handle_schema_request,
    schema_error_message,
)
from faunadb.fql.wire.tagged import encode_result
from faunadb.model.codec import QueryResponse
from faunadb.node.query.audit_record import with_denied_write
from faunadb.node.query.export import export_response
from faunadb.node.query.feeds import CachedChanges, FeedContext, build_feed_response
from faunadb.node.query.live import live_response
from faunadb.node.query.program_cache import PreparedQuery, ProgramCache, TypeCheckResult
from faunadb.node.query.responses import error_response, forbidden_response, response_stats
from faunadb.node.requests import (
    Bulk,
    Export,
    FeedRequest,
    Fql,
    Import,
    Kind,
    LiveQuery,
    NotReadOnly,
    Query,
    SchemaCall,
)
from faunadb.node.tenants.tenant import LOGINS, group_of
from faunadb.store.transaction import QueryView
from faunadb.text import SUMMARY

_UNCHECKED = TypeCheckResult("", ())
_json = msgspec.json.Encoder().encode


class Evaluation(msgspec.Struct, frozen=True):
    """One evaluation of `query`. `view` and `context` are those of the caller's database."""

    query: Query
    view: QueryView
    context: Context
    budget: Budget
    programs: ProgramCache
    is_read: bool  # it was routed as a read, and runs on the event loop
    cached_changes: CachedChanges | None  # the member's change cache; None in a worker


def _fql(fql: Fql, evaluation: Evaluation) -> QueryResponse:
    """Compile and evaluate a query. Raises `NotReadOnly` for a read that may write."""
    schema = evaluation.view.schema
    prepared = evaluation.programs.prepare(fql, schema, evaluation.budget)
    if isinstance(prepared, QueryResponse):
        return prepared
    if evaluation.is_read and not may_run_as_read(prepared.program, evaluation.query):
        raise NotReadOnly
    query = evaluation.query
    if query.login_id and group_of(query.tenant.path) == LOGINS:
        evaluation.budget.login = LoginBudget()
        evaluation.budget.login.charge_request(fql.body, prepared.text)
    try:
        return _run_prepared(fql, prepared, evaluation)
    except WriteAttempted:
        raise NotReadOnly from None


def may_run_as_read(program: Program, query: Query) -> bool:
    """Return whether `program` is expected not to write.

    A retry needs a proof, because its first attempt may have written, and have a stored response.
    """
    return program.read_only or (query.attempt == 1 and not program.names_a_write)


def _run_prepared(fql: Fql, prepared: PreparedQuery, evaluation: Evaluation) -> QueryResponse:
    """Type check a prepared query if required, and evaluate it. An FQL error is a response.

    The transaction time remains a placeholder until `fill_txn_time`. Raises `OverBudget`.
    """
    view = evaluation.view
    context = evaluation.context
    budget = evaluation.budget
    text = prepared.text
    schema = view.schema
    verdict: TypeCheckResult | QueryResponse = _UNCHECKED
    if context.typechecked if fql.typecheck is None else fql.typecheck:
        roles = None if context.sees_schema else context.roles
        verdict = evaluation.programs.check_types(prepared, schema, budget, roles)
    if isinstance(verdict, QueryResponse):
        return verdict
    sees_functions = context.role in SERVER_ROLES
    try:
        outcome = run(
            prepared.program,
            prepared.values,
            view,
            context,
            budget,
            prepared.arguments,
            explain=fql.explain,
            as_read=evaluation.is_read,
        )
        data = encode_result(outcome.result, prepared.format, budget.check_text)
    except QueryError as error:
        summary_text = summarize_error(
            error, text, schema, include_stored=sees_functions, check_time=budget.check_time
        )
        cost = error.stats
        stats = None if cost is None else response_stats(cost, has_failed=True)
        response = error_response(
            error,
            summary_text,
            prepared.format,
            schema.version,
            stats,
            check_text=budget.check_text,
        )
        if cost is not None and cost.plan:
            response = msgspec.structs.replace(response, plan=cost.plan)
        return with_denied_write(response, evaluation.query, view, error.denied)
    if verdict.refusal is not None and view.bytes_written:
        return verdict.refusal
    summary_text = ""
    if outcome.log:
        summary_text = summarize_log(
            outcome.log, text, schema, include_stored=sees_functions, check_time=budget.check_time
        )
    stats = response_stats(outcome.stats, has_failed=False)
    if warnings := verdict.warnings:
        summary_text = SUMMARY.join("\n\n", [*warnings, summary_text] if summary_text else warnings)
    return QueryResponse(
        200,
        data,
        summary_text,
        0,
        schema.version,
        _json(stats),
        verdict.static_type,
        plan=outcome.stats.plan,
    )


def _live(request: LiveQuery, evaluation: Evaluation) -> QueryResponse:
    """Evaluate a live query, in which a write is an error. Return an encoded `LiveResult`."""
    view = evaluation.view
    fql = request.fql
    prepared = evaluation.programs.prepare(fql, view.schema, evaluation.budget)
    context = msgspec.structs.replace(evaluation.context, live=LiveClock(request.frozen_us))
    if isinstance(prepared, QueryResponse):
        return live_response(request, prepared, view, context)
    response = _run_prepared(fql, prepared, msgspec.structs.replace(evaluation, context=context))
    return live_response(request, response, view, context)


def _feed(request: FeedRequest, evaluation: Evaluation) -> QueryResponse:
    """Return a page of events, or an encoded `OpenedStream` or `ChangeList`."""
    view = evaluation.view
    feed = FeedContext(
        reader=view.reader,
        schema=view.schema,
        context=evaluation.context,
        view=view,
        caller=evaluation.query.caller,
        ts=view.snapshot_ts,
        budget=evaluation.budget,
        cached_changes=evaluation.cached_changes,
    )
    try:
        data = build_feed_response(request, feed)
    except Forbidden as error:
        return forbidden_response(str(error), feed.schema.version)
    return QueryResponse(200, data, "", feed.ts, feed.schema.version)


def _schema(call: SchemaCall, evaluation: Evaluation) -> QueryResponse:
    """Handle a schema API request. The response's `stats` report whether the schema changed."""
    view = evaluation.view
    steps_max = evaluation.budget.steps_max
    version = view.schema.version
    try:
        response = handle_schema_request(
            call.request, view, evaluation.context, compiler_of(view.schema), steps_max
        )
    except Forbidden as error:
        response = SchemaResponse(error.http_status, {"message": str(error)})
    except QueryError as error:
        response = SchemaResponse(error.http_status, {"message": schema_error_message(error)})
    changed = _json({"changed": response.changed})
    return QueryResponse(response.status, _json(response.body), "", 0, version, changed)


def _export(export: Export, evaluation: Evaluation) -> QueryResponse:
    return export_response(
        export.request, evaluation.query, evaluation.view, evaluation.context, evaluation.budget
    )


def _import(request: Import, evaluation: Evaluation) -> QueryResponse:
    view = evaluation.view
    context = evaluation.context
    budget = evaluation.budget
    status, data = handle_import(request.body, view, context, compiler_of(view.schema), budget)
    return QueryResponse(status, data, "", 0, view.schema.version)


def _bulk(request: Bulk, evaluation: Evaluation) -> QueryResponse:
    view = evaluation.view
    context = evaluation.context
    budget = evaluation.budget
    status, data = handle_bulk(request.body, view, context, compiler_of(view.schema), budget)
    return QueryResponse(status, data, "", 0, view.schema.version)


HANDLERS: dict[type[Kind], Callable[[Any, Evaluation], QueryResponse]] = {
    Fql: _fql,
    FeedRequest: _feed,
    SchemaCall: _schema,
    Export: _export,
    Import: _import,
    Bulk: _bulk,
    LiveQuery: _live,
}
