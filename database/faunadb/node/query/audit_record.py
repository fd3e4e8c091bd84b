"""The construction of the audit record for a query that has changed the catalog, or tried to."""

import json
from collections import Counter

import msgspec

from faunadb.errors import InvalidRequest
from faunadb.fql.auth.access_providers import jwt_payload
from faunadb.model.audit import (
    LINE_OVERHEAD_BYTES,
    Account,
    Actor,
    AuditCharge,
    AuditRecord,
    Change,
    Denial,
    top_level,
)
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


def with_audit_record(
    effects: Effects, query: Query, view: QueryView, response: QueryResponse
) -> Effects:
    """Add the record of the changes in `view` to its effects, unless they cancel out.

    Raises `InvalidRequest` if the record does not fit in the transaction's log entry, or would
    write more than `LOG_BYTES_MAX` to the audit log. Revocations are summarized instead.
    """
    unaudited = query.kind.unaudited_changes
    changes = tuple(each for each in view.catalog.changes() if each.action not in unaudited)
    if not changes:
        return effects
    actor = actor_of(query.caller, view)
    database = database_path(view.ancestors)
    audit = AuditRecord(actor, query.source, database, changes)
    charge = _charge(audit, response)
    record = msgspec.msgpack.encode(audit)
    pairs_count = len(effects.writes) + len(effects.deferred)
    writes_bytes = view.bytes_written + effects.growth_bytes + PAIR_BYTES * pairs_count
    if charge.summary and writes_bytes + len(record) > TRANSACTION_BYTES_MAX:
        record = charge.summary
    elif (size_bytes := writes_bytes + len(record)) > TRANSACTION_BYTES_MAX:
        raise InvalidRequest(
            f"The transaction has {size_bytes} bytes with its audit record, and the limit is "
            f"{TRANSACTION_BYTES_MAX} bytes. Split it into smaller transactions."
        )
    is_root = query.caller.claim is None
    return msgspec.structs.replace(effects, audit=record, audit_charge=None if is_root else charge)


def export_charge(query: Query, view: QueryView, fields: dict[str, object]) -> AuditCharge | None:
    """Return the cost of an export's entry with these fields, or None for the root secret."""
    size_bytes = len(json.dumps(msgspec.to_builtins(fields))) + LINE_OVERHEAD_BYTES
    database = top_level(database_path(view.ancestors))
    return None if query.caller.claim is None else AuditCharge(database, "exports", size_bytes)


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


def _charge(record: AuditRecord, response: QueryResponse) -> AuditCharge:
    """Return the cost of a record, whose lines each repeat its origin. Raises `InvalidRequest`."""
    origin = json.dumps([msgspec.to_builtins(record.actor), record.source, record.database])
    size_bytes = len(json.dumps(msgspec.to_builtins(record.changes)))
    size_bytes += len(record.changes) * (len(origin) + LINE_OVERHEAD_BYTES)
    database = top_level(record.database)
    account = _account(record.changes, response)
    if account == "revocations":
        counts = dict(Counter(each.action for each in record.changes))
        summary = msgspec.structs.replace(record, database=database, changes=(), counts=counts)
        return AuditCharge(database, account, size_bytes, msgspec.msgpack.encode(summary))
    if size_bytes > LOG_BYTES_MAX:
        raise InvalidRequest(
            f"The transaction's {len(record.changes)} changes to definitions and secrets would "
            f"write about {size_bytes} bytes to the audit log, and the limit is {LOG_BYTES_MAX} "
            "bytes. Split it into smaller transactions."
        )
    return AuditCharge(database, account, size_bytes)


def _account(changes: tuple[Change, ...], response: QueryResponse) -> Account:
    """Return the budget of a transaction. A login is a token for each password that matched."""
    grants = [each for each in changes if not each.is_revocation]
    if not grants:
        return "revocations"
    tokens = sum(each.action == "token.create" for each in grants)
    passwords = sum(each.fields == ("password_hash",) for each in grants)
    logins = sum(check.matched for check in response.password_checks)
    return "logins" if tokens <= logins and tokens + passwords == len(grants) else "changes"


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
