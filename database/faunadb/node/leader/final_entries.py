"""The leader's computation of the index entries that depend on a transaction's timestamp.

It runs a tenant's code on the event loop while all other writes wait, so each piece of the work and
their sum are limited. The limits count steps and bytes, and never time. The outcome of a write
therefore does not depend on the load (safety rules 29 and 52 in `docs/internals/safety.md`).
"""

from collections.abc import Callable, Generator

import msgspec

from faunadb.errors import Contended, QueryError
from faunadb.fql.compile import compiler_of
from faunadb.fql.executor.computed_index import IndexFieldEvaluator
from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import Schema
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE, INTERNAL_ERRORS
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.query.responses import error_response
from faunadb.node.requests import Evaluated, Fql, Query
from faunadb.store.keyspace.ports import Reader
from faunadb.store.writes.effects import Effects, ReadSet
from faunadb.store.writes.pending import with_final_entries

_TOO_LARGE = (
    "The write was not applied. An index entry depends on `TransactionTime()`, and its document is "
    "too large to be indexed during the commit. Index fewer or smaller values together with that "
    "time, or store `Time.now()` in its place."
)
_TOO_MANY_VERSIONS = (
    "The write was not applied. A unique value depends on `TransactionTime()` and changed before "
    "the commit, and too many earlier documents have had the new value. Retry."
)


def finalize(
    query: Query,
    evaluated: Evaluated,
    ts: int,
    *,
    schema: Schema,
    tip: Callable[[], Reader],
    on_internal_error: Callable[[Exception], object],
) -> Generator[None, None, Evaluated]:
    """Return `evaluated` with its final entries, or a failure without writes. Yield often."""
    response = evaluated.response
    effects = evaluated.effects
    evaluator = IndexFieldEvaluator(schema, compiler_of(schema))
    try:
        final = yield from with_final_entries(
            effects, schema, evaluator, lambda: MeteredReader(tip(), lambda: 0.0), ts
        )
    except QueryError as error:
        failure = _error_response(query, error, schema)
    except (OverBudget, RecursionError) as error:
        if isinstance(error, OverBudget) and error.resource == "keys":
            body = msgspec.json.encode({"code": Contended.code, "message": _TOO_MANY_VERSIONS})
            failure = QueryResponse(Contended.http_status, body, "", 0, schema.version)
        else:
            failure = _error_response(query, QueryError("invalid_request", _TOO_LARGE), schema)
    except INTERNAL_ERRORS as error:
        on_internal_error(error)
        failure = INTERNAL_ERROR_RESPONSE
    else:
        return Evaluated(response, final)
    return Evaluated(
        msgspec.structs.replace(failure, password_checks=response.password_checks),
        Effects(effects.base, effects.leader_term, effects.snapshot_ts, ReadSet()),
    )


def _error_response(query: Query, error: QueryError, schema: Schema) -> QueryResponse:
    form = Format(query.kind.format) if isinstance(query.kind, Fql) else Format.SIMPLE
    return error_response(error, f"error: {error}", form, schema.version)
