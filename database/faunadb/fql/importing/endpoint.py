"""Handling of a request to `/import/1`, which only an admin secret may send.

The request is evaluated like a query that writes, in the caller's database. Its writes are
therefore replicated, limited and audited like any others.
"""

import msgspec

from faunadb.errors import InvalidRequest, QueryError
from faunadb.fql.importing.accepted_ids import accepted_page
from faunadb.fql.importing.batches import (
    ImportView,
    find_collisions,
    import_batch,
    target_collection,
)
from faunadb.fql.importing.messages import (
    RECORDS_MAX,
    AcceptedIds,
    BatchImport,
    ComparedImport,
    ConvertedImport,
    RestrictedSchemaImport,
    SchemaImport,
    UndoBatch,
)
from faunadb.fql.importing.schema import import_schema
from faunadb.fql.importing.undo import undo_batch
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.state import Compiler, Runtime
from faunadb.fql.schema_api.endpoints import schema_error_message

# A response with this status is successful, but its writes are discarded like those of an error.
NOT_APPLIED = 202
_Header = (
    SchemaImport
    | RestrictedSchemaImport
    | AcceptedIds
    | BatchImport
    | ConvertedImport
    | ComparedImport
    | UndoBatch
)
_header_decoder: msgspec.json.Decoder[_Header] = msgspec.json.Decoder(_Header)


def handle_import(
    body: bytes, view: ImportView, context: Context, compiler: Compiler, budget: Budget
) -> tuple[int, bytes]:
    """Return the status and the JSON of the result or error. Raises `OverBudget`.

    The caller must be an admin, and `budget` that of a worker.
    """
    try:
        rt = Runtime(view, context, compiler, steps_left=budget.steps_max)
        request, lines = _parse(body)
        if isinstance(request, SchemaImport):
            status = NOT_APPLIED if request.dry_run else 200
            return status, msgspec.json.encode(import_schema(rt, request))
        if isinstance(request, UndoBatch):
            status = NOT_APPLIED if request.dry_run else 200
            return status, msgspec.json.encode(undo_batch(rt, view, request, lines, budget))
        if isinstance(request, AcceptedIds):
            coll = target_collection(rt, request.collection)
            return 200, msgspec.json.encode(accepted_page(view, coll, request))
        if isinstance(request, ComparedImport):
            return 200, msgspec.json.encode(find_collisions(rt, view, request, lines))
        result = import_batch(rt, view, request, lines)
        return NOT_APPLIED if result.missing_collections else 200, msgspec.json.encode(result)
    except (InvalidRequest, QueryError) as error:
        message = schema_error_message(error) if isinstance(error, QueryError) else str(error)
        return error.http_status, msgspec.json.encode({"code": error.code, "message": message})


def _parse(body: bytes) -> tuple[_Header, list[bytes]]:
    header, *lines = body.removesuffix(b"\n").split(b"\n", RECORDS_MAX + 1)
    if len(lines) > RECORDS_MAX:
        raise InvalidRequest(f"A batch is limited to {RECORDS_MAX} records. Split it.")
    try:
        return _header_decoder.decode(header), lines
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidRequest(f"The first line is not a valid import request: {error}") from None
