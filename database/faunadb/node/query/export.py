"""The evaluation of export requests: one database as of one point in time, a page at a time.

A start fixes the time. Each page is then read with the schema of that time, so later migrations,
renames and deletions do not affect it. The documents are lines in the tagged format of Fauna's
snapshot exports. A start also returns a snapshot of the same time for each child database.

Nothing holds the snapshot. A page is refused once the history of its collection no longer reaches
back to it, because garbage collection may then have removed a version.

Note: lowering `history_days` can remove versions while a page is being read. The horizon never
moves back, so a client confirms a whole collection by requesting one more page after the last.
"""

import hmac
from collections.abc import Callable
from itertools import islice
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.auth.access_providers import audience
from faunadb.fql.compile import compiler_of
from faunadb.fql.documents.identities import identity_exists
from faunadb.fql.fsl.files import current_files
from faunadb.fql.runtime.authorization import SYSTEM_NAMES
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import collection_name, computed_field_names
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import NAMED_COLLECTIONS
from faunadb.fql.wire.exports import (
    LAST_ID,
    DatabaseDefinition,
    ExportDetails,
    ExportedChild,
    ExportedCollection,
    ExportRequest,
    ExportSnapshot,
    ExportStart,
)
from faunadb.fql.wire.result import ModuleResult, ReferenceResult
from faunadb.fql.wire.tagged import Format, encode_result
from faunadb.model.codec import QueryResponse
from faunadb.model.limits import mode_on_path
from faunadb.model.schema import (
    CREDENTIALS,
    DATABASES,
    SPECIAL_FIELDS,
    Bound,
    Document,
    FunctionDefinition,
    database_path,
    document_ts,
)
from faunadb.model.times import format_nanos
from faunadb.model.values import Ref
from faunadb.node.query.audit_record import actor_of, export_charge
from faunadb.node.requests import Query
from faunadb.store.horizon import collection_horizon, system_horizon
from faunadb.store.transaction import QueryView

PAGE_BYTES = 1024 * 1024  # the last document of a page may exceed it
PAGE_DOCUMENTS_MAX = 5000
_CONTAINERS_AND_REFERENCES = frozenset({dict, list, Ref})
_json = msgspec.json.Encoder().encode


def export_response(
    request: ExportRequest, query: Query, view: QueryView, context: Context, budget: Budget
) -> QueryResponse:
    """Return an `ExportStart`, the lines of a page, or an error. The caller must be an admin."""
    ts = view.snapshot_ts if request.snapshot is None else request.snapshot.ts
    origin = _snapshot(context, view.schema.scope, ts).origin
    snapshot = request.snapshot or ExportSnapshot(ts, origin)
    if (
        not hmac.compare_digest(snapshot.origin.encode(), origin.encode())
        or snapshot.ts > view.snapshot_ts
    ):
        message = "The database was recreated or restored after the export began. Export again."
        return _error(QueryError.http_status, "snapshot_gone", message)
    past = view.with_schema_at(snapshot.ts)
    rt = Runtime(past, context, compiler_of(past.schema), steps_left=budget.steps_max)
    read: dict[str, object] = {}
    try:
        if request.collection is None:
            data = _json(_start(rt, view, snapshot))
            details = ExportDetails()
            action = "export.start"
        else:
            data, details = _page(rt, view, request.collection, request.after)
            read = {"name": collection_name(rt, request.collection), "count": details.documents}
            action = "export.credentials" if request.collection == CREDENTIALS.id else "export.page"
    except QueryError as error:
        return _error(error.http_status, error.code, error.message)
    if request.collection is None or details.documents:
        fields: dict[str, object] = {
            "database": database_path(view.ancestors),
            "snapshot_ts": snapshot.ts,
            **read,
            "actor": actor_of(query.caller, view),
            "source": query.source,
        }
        charge = export_charge(query, view, fields)
        details = msgspec.structs.replace(
            details, audit_action=action, audit_fields=fields, audit_charge=charge
        )
    return QueryResponse(200, data, "", 0, view.schema.version, _json(details))


def _snapshot(context: Context, database: int, ts: int) -> ExportSnapshot:
    signed = b"export/%d/%d/%b" % (database, ts, context.incarnation)
    return ExportSnapshot(ts, hmac.digest(context.cursor_key, signed, "sha256").hex()[:32])


def _error(status: int, code: str, message: str) -> QueryResponse:
    return QueryResponse(status, _json({"code": code, "message": message}), "", 0, 0)


def _horizon(current: QueryView, coll: int) -> int:
    """Return the earliest complete time. A deleted collection keeps as much as credentials do."""
    definition = current.schema.collections.get(coll)
    if definition is None:
        return system_horizon(CREDENTIALS.id, current.snapshot_ts)
    return collection_horizon(definition, current.snapshot_ts)


def _start(rt: Runtime, current: QueryView, snapshot: ExportSnapshot) -> ExportStart:
    if snapshot.ts < system_horizon(DATABASES.id, current.snapshot_ts):
        raise QueryError(
            "snapshot_gone",
            "The history of the child databases no longer reaches back to the beginning of the "
            "export. Export them separately.",
        )
    collections = [
        ExportedCollection(each.id, each.name, _horizon(current, each.id))
        for each in (CREDENTIALS, *rt.schema.collections.values())
    ]
    collections.sort(key=lambda each: -each.horizon_us)
    children = tuple(
        ExportedChild(
            msgspec.convert(child.data, DatabaseDefinition),
            _snapshot(rt.context, child.id, snapshot.ts),
        )
        for child in rt.view.scan(DATABASES.id)
    )
    return ExportStart(
        snapshot,
        current_files(rt),
        tuple(collections),
        rt.context.typechecked,
        children,
        audience(current),
        mode_on_path(current.ancestors[-1:]),
        {
            each.name: each.written_by
            for each in rt.schema.names.values()
            if isinstance(each, FunctionDefinition) and each.written_by != "admin"
        },
    )


def _page(
    rt: Runtime, current: QueryView, coll: int, after: int | None
) -> tuple[bytes, ExportDetails]:
    """Return the lines of one page. `rt` is in the snapshot, and `current` in the present."""
    ts = rt.view.snapshot_ts
    definition = CREDENTIALS if coll == CREDENTIALS.id else rt.schema.collections.get(coll)
    if definition is None:
        raise QueryError("invalid_request", f"The snapshot has no collection with the ID {coll}.")
    if ts < _horizon(current, coll):
        raise QueryError(
            "snapshot_gone",
            f"The history of the collection `{definition.name}` no longer reaches back to "
            f"{format_nanos(ts * 1000)}, when the export began. Set `history_days` to at least 1 "
            "on the large collections, and export again.",
        )
    if after == LAST_ID:
        return b"", ExportDetails()
    lower = None if after is None else Bound((), after, exclusive=True)
    encode = _line_encoder(rt, coll, definition.name)
    lines = []
    size_bytes = 0
    for count, document in enumerate(
        islice(rt.view.scan(coll, lower=lower), PAGE_DOCUMENTS_MAX), 1
    ):
        if coll != CREDENTIALS.id or identity_exists(rt, document.data["document"]):
            lines.append(encode(document))
            size_bytes += len(lines[-1])
        if size_bytes >= PAGE_BYTES or count == PAGE_DOCUMENTS_MAX:
            return b"".join(lines), ExportDetails(document.id, len(lines))
    return b"".join(lines), ExportDetails(None, len(lines))


def _reference(rt: Runtime, ref: Ref) -> ReferenceResult:
    """Name the target of a reference, without reading it unless it is a definition."""
    if (target := rt.schema.collections.get(ref.coll)) is not None:
        return ReferenceResult(target.name, ref.id, None)
    if ref.coll in NAMED_COLLECTIONS:
        if (found := rt.view.get(ref.coll, ref.id)) is not None:
            return ReferenceResult(collection_name(rt, ref.coll), None, str(found.data["name"]))
    elif ref.coll in SYSTEM_NAMES:
        return ReferenceResult(collection_name(rt, ref.coll), ref.id, None)
    deleted = "Deleted"  # as in Fauna's exports, unless that would name an existing collection
    while deleted in rt.schema.names:
        deleted += "_"
    return ReferenceResult(deleted, ref.id, None)


def _with_named_references(rt: Runtime, value: Any) -> Any:
    if type(value) is dict:
        if _CONTAINERS_AND_REFERENCES.isdisjoint(map(type, value.values())):
            return value
        return {key: _with_named_references(rt, item) for key, item in value.items()}
    if type(value) is list:
        return [_with_named_references(rt, item) for item in value]
    return _reference(rt, value) if type(value) is Ref else value


def _line_encoder(rt: Runtime, coll: int, name: str) -> Callable[[Document], bytes]:
    """Return a function that encodes a document of the collection `coll` as one line."""
    module = ModuleResult(name)
    reserved = SPECIAL_FIELDS.union(computed_field_names(rt, coll))

    def encode(document: Document) -> bytes:
        line: dict[str, Any] = {"id": str(document.id), "coll": module, "ts": document_ts(document)}
        if document.ttl is not None:
            line["ttl"] = document.ttl
        fields = _with_named_references(rt, document.data)
        if coll == CREDENTIALS.id:
            line["document"] = fields["document"]
            stored = {"data": fields.get("data"), "hashed_password": fields.get("password_hash")}
            line |= {key: value for key, value in stored.items() if value is not None}
        elif reserved.isdisjoint(fields):
            line |= fields
        else:
            line |= {key: value for key, value in fields.items() if key not in reserved}
            line["data"] = {key: value for key, value in fields.items() if key in reserved}
        return encode_result(line, Format.TAGGED) + b"\n"

    return encode
