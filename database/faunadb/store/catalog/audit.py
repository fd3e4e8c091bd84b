"""The changes of a transaction to definitions and secrets, as the audit log reports them.

They are derived from the buffered writes, so they include indirect changes, such as the keys of a
renamed role, and omit what the transaction has undone itself.
"""

from collections.abc import Iterator, Mapping

from faunadb.model.audit import Change
from faunadb.model.schema import STAGED_ID_BITS, Schema, SystemCollection
from faunadb.model.values import Fields, Ref, Time, Value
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
_GRANTS = frozenset({"key", "token", "credential", "role", "access_provider", "database"})
_GRANT_LISTS = frozenset({"privileges", "membership", "roles"})


def catalog_changes(
    buffer: Buffer, written: Mapping[bytes, WrittenDocument], schema: Schema
) -> Iterator[Change]:
    """Yield one change for each audited document that `buffer` writes."""
    for prefix, state in written.items():
        _, coll, doc_id = keys.parse_document_prefix(prefix)
        if coll not in AUDITED or (entry := buffer.own.get(prefix)) is None:
            continue
        base = state.base
        before = mvcc.decode_fields(base.raw, base.ts) if base and base.live_at(buffer.ts) else {}
        after = {} if state.deleted else mvcc.decode_fields(entry.raw, None)
        if coll != SystemCollection.SCHEMA_SOURCE or not doc_id >> STAGED_ID_BITS:
            yield _change(AUDITED[coll], doc_id, before, after, schema)
        elif after:  # see `fql/schema_api/staging.py`
            verb = "write" if "definition" in after else "delete"
            yield Change(f"staged_{AUDITED[doc_id >> STAGED_ID_BITS]}.{verb}", str(after["item"]))


def _change(resource: str, doc_id: int, before: Fields, after: Fields, schema: Schema) -> Change:
    latest = after or before
    name = str(latest.get("name", doc_id))
    role = str(latest.get("role") or "")
    key_database = str(latest.get("database") or "")
    identity = ""
    if isinstance(owner := latest.get("document"), Ref):
        collection = schema.collections.get(owner.coll)
        identity = f"{collection.name if collection else owner.coll}/{owner.id}"
    if "files" in latest:  # see `fql/schema_api/staging.py`
        resource = "staged_schema"
        name = ""
    if not (before and after):
        action = f"{resource}.{'create' if after else 'delete'}"
        revokes = resource in _GRANTS and not after
        return Change(action, name, "", (), role, key_database, identity, revokes)
    fields = tuple(
        field
        for field in sorted(before.keys() | after.keys())
        if not field.startswith("$") and before.get(field) != after.get(field)
    )
    previous_name = str(before["name"]) if "name" in fields else ""
    revokes = resource in _GRANTS and all(_narrows(f, before.get(f), after.get(f)) for f in fields)
    action = f"{resource}.update"
    return Change(action, name, previous_name, fields, role, key_database, identity, revokes)


def _narrows(field: str, before: Value, after: Value) -> bool:
    """Return whether the new value of a field grants no access that the old one did not."""
    if field == "ttl":
        return isinstance(after, Time) and (not isinstance(before, Time) or after < before)
    remaining = iter(_as_list(before))  # Each new item must match a later old one.
    return field in _GRANT_LISTS and all(
        any(_is_within(new, old) for old in remaining) for new in _as_list(after)
    )


def _as_list(value: Value) -> list[Value]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _is_within(new: Value, old: Value) -> bool:
    """Return whether two grants are equal, except for actions that the new one lacks."""
    if not (isinstance(new, dict) and isinstance(old, dict)):
        return new == old
    actions, allowed = new.get("actions"), old.get("actions")
    if not (isinstance(actions, dict) and isinstance(allowed, dict)):
        return new == old
    is_subset = all(
        not value or allowed.get(name) in (value, True) for name, value in actions.items()
    )
    return is_subset and {**new, "actions": None} == {**old, "actions": None}
