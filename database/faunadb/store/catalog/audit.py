"""The changes of a transaction to definitions and secrets, as the audit log reports them.

They are derived from the buffered writes, so they include indirect changes, such as the keys of a
renamed role, and omit what the transaction has undone itself.
"""

from collections.abc import Iterator, Mapping

from faunadb.model.audit import Change
from faunadb.model.schema import STAGED_ID_BITS, Schema, SystemCollection
from faunadb.model.values import Fields, Ref
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.document_writes import WrittenDocument

AUDITED: dict[int, str] = {
    SystemCollection.COLLECTION: "collection",
    SystemCollection.FUNCTION: "function",
    SystemCollection.ROLE: "role",
    SystemCollection.ACCESS_PROVIDER: "access_provider",
    SystemCollection.DATABASE: "database",
    SystemCollection.KEY: "key",
    SystemCollection.TOKEN: "token",
    SystemCollection.CREDENTIAL: "credential",
    SystemCollection.SCHEMA_SOURCE: "schema_file",
    SystemCollection.IMPORT_RECEIPT: "import_batch",
    SystemCollection.BULK_RUN: "bulk_change",
}


def catalog_changes(
    buffer: Buffer, written: Mapping[bytes, WrittenDocument], schema: Schema
) -> Iterator[Change]:
    """Yield one change for each audited document that `buffer` writes."""
    for prefix, state in written.items():
        _, coll, doc_id = keys.parse_document_prefix(prefix)
        if coll not in AUDITED or (entry := buffer.own.get(prefix)) is None:
            continue
        base = state.base
        before = mvcc.decode_fields(base.raw, None) if base and base.live_at(buffer.ts) else {}
        after = {} if state.deleted else mvcc.decode_fields(entry.raw, None)
        if coll != SystemCollection.SCHEMA_SOURCE or not doc_id >> STAGED_ID_BITS:
            yield _change(AUDITED[coll], doc_id, before, after, schema)
        elif after:  # see `fql/runtime/staged_view.py`
            verb = "write" if "definition" in after else "delete"
            yield Change(f"staged_{AUDITED[doc_id >> STAGED_ID_BITS]}.{verb}", str(after["item"]))


def _change(resource: str, doc_id: int, before: Fields, after: Fields, schema: Schema) -> Change:
    latest = after or before
    name = str(latest.get("name", doc_id))
    role, key_database = str(latest.get("role") or ""), str(latest.get("database") or "")
    identity = ""
    if isinstance(owner := latest.get("document"), Ref):
        collection = schema.collections.get(owner.coll)
        identity = f"{collection.name if collection else owner.coll}/{owner.id}"
    if "files" in latest:  # see `fql/schema_api/staging.py`
        resource, name = "staged_schema", ""
    if not (before and after):
        action = f"{resource}.{'create' if after else 'delete'}"
        return Change(action, name, role=role, key_database=key_database, identity=identity)
    fields = tuple(
        field
        for field in sorted(before.keys() | after.keys())
        if not field.startswith("$") and before.get(field) != after.get(field)
    )
    previous_name = str(before["name"]) if "name" in fields else ""
    return Change(f"{resource}.update", name, previous_name, fields, role, key_database, identity)
