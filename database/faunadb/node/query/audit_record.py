"""The construction of the audit record for a query that has changed the catalog, or tried to."""

import json

import msgspec

from faunadb.errors import InvalidRequest
from faunadb.fql.auth.access_providers import jwt_payload
from faunadb.model.audit import Actor, AuditRecord, Denial
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import SystemCollection, database_path
from faunadb.model.values import Ref, replace_surrogates
from faunadb.node.requests import Caller, Query
from faunadb.store.catalog.audit import AUDITED
from faunadb.store.transaction import QueryView
from faunadb.store.writes.buffer import PAIR_BYTES, TRANSACTION_BYTES_MAX
from faunadb.store.writes.effects import Effects

CLAIM_CHARACTERS_MAX = 256
LOG_BYTES_MAX = 8 * 1024 * 1024  # for one transaction. The kubelet keeps five files of 10 MiB.
_LINE_OVERHEAD_BYTES = 256  # the time, the member's name, the ID and the names of the fields


def with_audit_record(effects: Effects, query: Query, view: QueryView) -> Effects:
    """Add the record of the changes in `view` to its effects, unless they cancel out.

    Raises `InvalidRequest` if the record does not fit in the transaction's log entry, or would
    write more than `LOG_BYTES_MAX` to the audit log.
    """
    unaudited = query.kind.unaudited_changes
    changes = tuple(each for each in view.catalog.changes() if each.action not in unaudited)
    if not changes:
        return effects
    actor, database = actor_of(query.caller, view), database_path(view.ancestors)
    audit = AuditRecord(actor, query.source, database, changes)
    _check_log_size(audit)
    record = msgspec.msgpack.encode(audit)
    pairs_count = len(effects.writes) + len(effects.deferred)
    size_bytes = view.bytes_written + PAIR_BYTES * pairs_count + len(record)
    if size_bytes > TRANSACTION_BYTES_MAX:
        raise InvalidRequest(
            f"The transaction has {size_bytes} bytes with its audit record, and the limit is "
            f"{TRANSACTION_BYTES_MAX} bytes. Split it into smaller transactions."
        )
    return msgspec.structs.replace(effects, audit=record)


def with_denied_write(
    response: QueryResponse, query: Query, view: QueryView, write: tuple[str, int] | None
) -> QueryResponse:
    """Add a `Denial` to the response if the audit log would report `write`.

    `write` is `QueryError.denied`.
    """
    if write is None or write[1] not in AUDITED:
        return response
    verb = {"delete": "delete", "write": "update"}.get(write[0], "create")
    return with_denial(response, query, view, f"{AUDITED[write[1]]}.{verb}")


def with_denial(
    response: QueryResponse, query: Query, view: QueryView, attempted: str
) -> QueryResponse:
    """Add a `Denial` of the action `attempted` to the response."""
    denial = Denial(attempted, database_path(view.ancestors), actor_of(query.caller, view))
    return msgspec.structs.replace(response, denial=denial)


def _check_log_size(record: AuditRecord) -> None:
    """Refuse a record whose lines, which each repeat its origin, could displace earlier ones."""
    origin = json.dumps([msgspec.to_builtins(record.actor), record.source, record.database])
    size_bytes = len(json.dumps(msgspec.to_builtins(record.changes)))
    size_bytes += len(record.changes) * (len(origin) + _LINE_OVERHEAD_BYTES)
    if size_bytes > LOG_BYTES_MAX:
        raise InvalidRequest(
            f"The transaction's {len(record.changes)} changes to definitions and secrets would "
            f"write about {size_bytes} bytes to the audit log, and the limit is {LOG_BYTES_MAX} "
            "bytes. Split it into smaller transactions."
        )


def actor_of(caller: Caller, view: QueryView) -> Actor:
    """Describe a caller that `view` has authenticated."""
    claim = caller.claim
    if claim is None:
        return Actor("root", scope="" if caller.role == "admin" else caller.role)
    if claim.kind == "jwt":
        claims = jwt_payload(claim) or {}
        return Actor("jwt", issuer=_text(claims.get("iss")), subject=_text(claims.get("sub")))
    coll = SystemCollection.KEY if claim.kind == "key" else SystemCollection.TOKEN
    # Without the query's writes, which may have changed or deleted its own secret.
    secret = view.at(view.snapshot_ts).secret(claim.database, coll, claim.id)
    assert secret is not None, "the caller was authenticated in this snapshot"
    if claim.kind == "key":
        return Actor("key", str(claim.id), str(secret.data["role"]), caller.requested_role)
    owner = secret.data["document"]
    assert isinstance(owner, Ref), "a token always refers to an identity document"
    identity = f"{view.schema.collections[owner.coll].name}/{owner.id}"
    return Actor("token", str(claim.id), identity=identity)


def _text(claim: object) -> str:
    return "" if claim is None else replace_surrogates(str(claim)[:CLAIM_CHARACTERS_MAX])
