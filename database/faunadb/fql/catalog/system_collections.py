"""Creation, update and deletion of documents in system collections: definitions and secrets.

`DEFINITION_TYPES` gives the fields of each system collection as an FQL type, which is checked in
the same way as the fields of a user document. The functions in `_CHECKS` cover what a type cannot
express: names, function bodies, paths and references.

Note: one query cannot change both a collection's definition and its documents. A new definition
cannot be used by name until the next query. While a schema is staged, only the schema endpoints can
change a definition, because the commit would overwrite the change or rely on its absence.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from typing import Any

from faunadb.errors import ConstraintFailure
from faunadb.fql.auth.access_providers import audience, new_global_id
from faunadb.fql.auth.credentials import (
    RANDOM_BYTES,
    key_secret,
    secret_hash,
    token_secret,
)
from faunadb.fql.auth.password_state import PasswordState, digest_of
from faunadb.fql.auth.passwords import SALT_BYTES, is_current, password_hash
from faunadb.fql.catalog.name_lengths import length_failures
from faunadb.fql.catalog.protection import collection_deletion_failure
from faunadb.fql.catalog.validate import (
    ACTIONS,
    check_access_provider,
    check_collection_code,
    check_database,
    check_function,
    check_role,
    check_secret_owner,
    check_unique_name,
    reference_failures,
)
from faunadb.fql.catalog.validate_collection import check_collection, with_stored_paths
from faunadb.fql.catalog.validate_schema import charge_schema_change
from faunadb.fql.documents.field_types import check_value
from faunadb.fql.documents.write_plan import parsed_type
from faunadb.fql.documents.writes import (
    authorize_expiry,
    authorize_explicit_id,
    check_id_unused,
    check_write_allowed,
    explicit_id,
    record_write,
    reject_reserved_fields,
    ttl_failures,
    version_to_replace,
)
from faunadb.fql.migrations.narrowing import require_fit
from faunadb.fql.migrations.planner import plan_migration
from faunadb.fql.runtime.authorization import SYSTEM_NAMES, authorize, predicate_document
from faunadb.fql.runtime.budget import READ_STEPS, STEP_BYTES
from faunadb.fql.runtime.documents import document_value, find_definition, read
from faunadb.fql.runtime.errors import constraint_error, not_supported, query_error
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.storable import apply_patch, to_stored
from faunadb.fql.runtime.values import NAMED_COLLECTIONS, Doc
from faunadb.fql.runtime.view import Document
from faunadb.model.codec import HashResult
from faunadb.model.field_types import ObjectOf
from faunadb.model.migration_steps import Step
from faunadb.model.schema import KEYS, RESERVED_FIELDS, STAGED_COLLECTIONS, SystemCollection
from faunadb.model.values import TRANSACTION_TIME, Ref, Time

Fields = dict[str, Any]
COLLECTION_IDS = range(1024, 32_768)
DEFINITION_CHARS_ON_LOOP_MAX = 4096  # Validation parses the code in a definition several times.
PASSWORD_STEPS = 50_000  # Hashing is slow, so this must exceed the event loop's budget.
_ONE_OR_MANY = "{0} | Array<{0}> | Null"
_ACTION = "Boolean | String | Query | Null"
_PRIVILEGE = (
    f"{{ resource: String, actions: {{ {', '.join(f'{action}: {_ACTION}' for action in ACTIONS)} }}"
    " | Null }"
)
_MEMBERSHIP = "{ resource: String, predicate: Query | String | Null }"
DEFINITION_TYPES = {
    SystemCollection.COLLECTION: """{
        name: String, alias: String | Null,
        fields: { *: { signature: String, default: String | Null } } | Null,
        computed_fields: { *: { body: String, signature: String | Null } } | Null,
        wildcard: String | Null, migrations: Array<
            { add: { field: String } } | { drop: { field: String } }
            | { backfill: { field: String, value: String } }
            | { move: { field: String, to: String } }
            | { split: { field: String, to: Array<String> } }
            | { move_conflicts: { into: String } } | { move_wildcard: { into: String } }
            | { add_wildcard: {} }> | Null,
        history_days: Long | Null, ttl_days: Long | Null, document_ttls: Boolean | Null,
        indexes: { *: {
            terms: Array<{ field: String, mva: Boolean | Null }> | Null,
            values: Array<{ field: String, order: "asc" | "desc" | Null,
                            mva: Boolean | Null }> | Null,
            text: Array<{ field: String }> | Null, language: String | Null,
            aggregates: Array<{ kind: "count" | "sum", field: String | Null }> | Null,
            queryable: Boolean | Null, status: String | Null, reason: String | Null } } | Null,
        constraints: Array<
            { check: { name: String, body: String } }
            | { unique: Array<String> | Array<{ field: String, mva: Boolean | Null }>,
                status: String | Null, reason: String | Null }> | Null,
        data: { *: Any } | Null }""",
    SystemCollection.FUNCTION: """{ name: String, alias: String | Null, role: String | Null,
        body: Query | String, signature: String | Null, data: { *: Any } | Null }""",
    SystemCollection.ROLE: f"""{{ name: String, privileges: {_ONE_OR_MANY.format(_PRIVILEGE)},
        membership: {_ONE_OR_MANY.format(_MEMBERSHIP)}, data: {{ *: Any }} | Null }}""",
    SystemCollection.ACCESS_PROVIDER: f"""{{ name: String, issuer: String, jwks_uri: String,
        roles: {_ONE_OR_MANY.format("String | { role: String, predicate: Query | String }")},
        audience: String | Null, audiences: {{ *: String }} | Null, data: {{ *: Any }} | Null }}""",
    SystemCollection.DATABASE: """{ name: String, typechecked: Boolean | Null,
        protected: Boolean | Null, priority: Long | Null, global_id: String | Null,
        mode: "read_only" | "disabled" | Null, mode_ts: Time | Null, audience: String | Null,
        restored: { operation: String, ts: Time, source: String, source_ts: Time,
                    moved_at: Time | Null, replaced: String | Null } | Null,
        limits: { requests_per_second: Long | Null, storage_bytes: Long | Null,
                  query_timeout_ms: Long | Null, databases: Long | Null } | Null,
        data: { *: Any } | Null }""",
    SystemCollection.KEY: """{ role: String, database: String | Database | Null,
        ttl: Time | Null, secret: String | Null, data: { *: Any } | Null }""",
    SystemCollection.TOKEN: """{ document: Doc, ttl: Time | Null, secret: String | Null,
        data: { *: Any } | Null }""",
    SystemCollection.CREDENTIAL: """{ document: Doc, password: String | Null,
        data: { *: Any } | Null }""",
}
DEFINITION_TYPES = {kind: " ".join(text.split()) for kind, text in DEFINITION_TYPES.items()}
_CHECKS: dict[int, Callable[[Runtime, Fields, Document | None], list[ConstraintFailure]]] = {
    SystemCollection.COLLECTION: check_collection,
    SystemCollection.FUNCTION: check_function,
    SystemCollection.ROLE: check_role,
    SystemCollection.ACCESS_PROVIDER: check_access_provider,
    SystemCollection.DATABASE: check_database,
    SystemCollection.TOKEN: check_secret_owner,
    SystemCollection.CREDENTIAL: check_secret_owner,
}
_INTERNAL_FIELDS = frozenset({"secret_hash", "password_hash", "written_by"})
_WRITERS = ("admin", "server", "user")  # From the most to the least trusted.
_UNIQUE_NAMES = (
    SystemCollection.ROLE,
    SystemCollection.ACCESS_PROVIDER,
    SystemCollection.DATABASE,
)
_READ_ONLY = ("audience", "global_id", "mode_ts", "restored", "secret")


def create(rt: Runtime, coll: int, data: Fields) -> Doc:
    """Create a document in a system collection, as `Collection.create(data)` does."""
    for action in ("create_with_id", "create") if "id" in data else ("create",):
        check_write_allowed(rt, "create", action, coll)
    subject = SYSTEM_NAMES[SystemCollection(coll)]
    _require_unstaged(rt, coll, f"create a new {subject}")
    doc_id = explicit_id(rt, data, subject)
    stored = to_stored(rt, {key: value for key, value in data.items() if key != "id"})
    if coll == SystemCollection.COLLECTION and data.get("history_days", 0) is None:
        stored["history_days"] = None  # Unlike an absent field, null means "keep forever".
    stored = validate_definition(rt, coll, stored, None, "create", subject)
    # Named definitions get internal IDs, which clients never see and which are never reused.
    if coll in NAMED_COLLECTIONS:
        doc = Doc(coll, rt.view.catalog.next_definition_id(coll), name=stored["name"])
        if coll == SystemCollection.DATABASE:
            stored["global_id"] = new_global_id(rt.view, doc.id)
        if coll == SystemCollection.ACCESS_PROVIDER:
            stored["audience"] = audience(rt.view)
    else:
        doc = Doc(coll, rt.view.free_id(coll) if doc_id is None else doc_id)
    new = pending_document(rt, doc, stored)
    if doc_id is not None:
        authorize_explicit_id(rt, new)
    authorize(rt, "create", coll, lambda: [new])
    if doc_id is not None:
        check_explicit_id(rt, doc, doc_id)
    if coll not in NAMED_COLLECTIONS:
        stored = add_secret(rt, doc, stored)
    if coll == SystemCollection.COLLECTION:
        plan_migration(rt, stored, None, has_documents=False)
    if coll == SystemCollection.FUNCTION:
        stored = _with_writer(rt, stored, data)
    write(rt, doc, stored)
    _check_references_later(rt, doc, "create", subject)
    return doc


def _is_frozen(rt: Runtime, coll: int) -> bool:
    return rt.schema.is_staged and coll in STAGED_COLLECTIONS and not rt.schema_edit.is_push


def _require_unstaged(rt: Runtime, coll: int, change: str) -> None:
    if _is_frozen(rt, coll):
        raise query_error(
            "invalid_schema",
            f"Cannot {change} while a schema is staged. Run `faunadb schema commit` or "
            "`faunadb schema abandon`, and repeat the query. `faunadb schema status` shows the "
            "staged changes.",
        )


def _check_references_later(rt: Runtime, doc: Doc, action: str, subject: str) -> None:
    """Require the role or database of a function or key to exist at the end of the query."""

    def check(rt: Runtime) -> None:
        document = rt.view.get(doc.coll, doc_id)
        if document is not None and (failures := reference_failures(rt, document.data)):
            raise constraint_error(action, subject, failures)

    doc_id = doc.id
    if doc.coll in (SystemCollection.FUNCTION, SystemCollection.KEY):
        rt.schema_edit.deferred_checks += (check,)


def _with_writer(rt: Runtime, stored: Fields, given: Fields) -> Fields:
    """Set a function's `written_by` (see `FunctionDefinition`), which is omitted for an admin.

    A write that gives the body or the role vouches for the body. Any other write, such as a rename,
    cannot make the function more trusted.
    """
    writer = rt.context.role or "user"
    previous = stored.pop("written_by", "admin")
    if given.get("body") is None and given.get("role") is None:
        writer = max(writer, previous, key=_WRITERS.index)
    return stored if writer == "admin" else {**stored, "written_by": writer}


def check_explicit_id(rt: Runtime, doc: Doc, explicit: int) -> None:
    """Raise if the ID that the caller supplied is out of range or already in use."""
    name = str(SYSTEM_NAMES[SystemCollection(doc.coll)])
    if doc.coll == SystemCollection.COLLECTION and explicit not in COLLECTION_IDS:
        text = f"Create in collection {name} failed due to invalid document id {explicit}"
        raise query_error("invalid_document_id", text)
    if doc.name is None:
        check_id_unused(rt, doc.coll, explicit, name)


def migration_steps(
    rt: Runtime, stored: Fields, old: Document, checked: ObjectOf | None = None
) -> Sequence[Step]:
    """Return the steps that migrate a collection's documents to its new definition.

    Raises `invalid_schema` if they may not fit it. All are known to have the type `checked`.
    """
    if old.coll != SystemCollection.COLLECTION or rt.schema_edit.is_importing:
        return ()  # An import only creates collections, whose documents need no migration.
    migration = plan_migration(rt, stored, old.data, has_documents=not rt.view.is_empty(old.id))
    if migration.fits != checked:
        require_fit(rt, old.id, stored, migration)
    return migration.steps


def validate_definition(
    rt: Runtime, coll: int, stored: Fields, old: Document | None, action: str, subject: str
) -> Fields:
    """Return the fields as they will be stored. Raises `constraint_failure` if they are invalid."""
    if coll in NAMED_COLLECTIONS and len(str(stored)) > DEFINITION_CHARS_ON_LOOP_MAX:
        rt.require_worker()
    if coll == SystemCollection.COLLECTION:
        charge_schema_change(rt)
    if coll == SystemCollection.COLLECTION and old is not None:
        rt.compiler.check(str(old.data))  # planning the migration parses the old fields
    if failures := length_failures(stored):
        raise constraint_error(action, subject, failures)
    reject_reserved_fields(stored, RESERVED_FIELDS - {"data"}, action, subject)
    failures = check_value(rt, parsed_type(DEFINITION_TYPES[SystemCollection(coll)]), stored, ())
    failures = failures or ttl_failures(stored.get("ttl"))
    before: Fields = {} if old is None else old.data
    failures += [
        (((key,),), "Failed to update field because it is readonly")
        for key in _READ_ONLY
        if stored.get(key) is not None and stored[key] != before.get(key)
    ]
    if not failures and coll in _CHECKS:
        failures += _CHECKS[coll](rt, stored, old)
    if not failures and coll == SystemCollection.COLLECTION:
        failures += check_collection_code(rt, stored, before)
    if failures:
        raise constraint_error(action, subject, failures)
    if coll in _UNIQUE_NAMES:
        check_unique_name(rt, coll, stored, old)
    if coll == SystemCollection.COLLECTION:
        return without_status(with_stored_paths(stored))
    if coll == SystemCollection.DATABASE and stored.get("mode") != before.get("mode"):
        return {**stored, "mode_ts": TRANSACTION_TIME}
    return stored


def without_status(stored: Fields) -> Fields:
    """Remove the `status` and `reason` of indexes and constraints, which are only reported."""
    for item in (*stored.get("indexes", {}).values(), *stored.get("constraints", ())):
        item.pop("status", None)
        item.pop("reason", None)
    return stored


def write(
    rt: Runtime, doc: Doc, stored: Fields, steps: Sequence[Step] = (), old: Fields | None = None
) -> None:
    """Store a validated definition or secret, together with its migration steps.

    `old` holds the fields that it replaces, and is None for a new one.
    """
    if doc.coll == SystemCollection.COLLECTION:
        if ("documents", doc.id) in rt.changed:
            raise query_error(
                "invalid_write", "Cannot modify a document and its collection in the same query."
            )
        rt.changed.add(("definition", doc.id))
    found = rt.view.catalog.put_definition(doc.coll, doc.id, stored, steps)
    rt.schema_edit.previous_definitions.setdefault((doc.coll, doc.id), old)
    rt.redefined[doc.coll, doc.id] = found
    rt.schema_edit.site = None
    record_write(rt)


def pending_document(rt: Runtime, doc: Doc, stored: Fields) -> Doc:
    """Return the document that a role predicate sees for a definition about to be written."""
    ttl = stored.get("ttl")
    return predicate_document(rt, doc, Document(doc.coll, doc.id, None, stored, ttl))


def random_bytes(rt: Runtime, count: int) -> bytes:
    if rt.context.random_bytes is None:
        raise not_supported("Generating secrets in this context")
    return rt.context.random_bytes(count)


def add_secret(rt: Runtime, doc: Doc, stored: Fields) -> Fields:
    """Generate the secret of a new key or token, or hash the password of a new credential."""
    if doc.coll == SystemCollection.CREDENTIAL:
        return hash_password(rt, stored)
    random = random_bytes(rt, RANDOM_BYTES)
    if doc.coll == SystemCollection.KEY:
        secret = key_secret(doc.id, random, rt.schema.scope)
    else:
        secret = token_secret(doc.id, rt.schema.scope, random)
    doc.extra = {"secret": secret}
    return {**stored, "secret_hash": secret_hash(random)}


def charge_hash(rt: Runtime) -> None:
    """Charge the hashing of one password. Raises `OverBudget`, always on the event loop."""
    with nullcontext() if rt.login is None else rt.login.lifted(rt):
        rt.charge(PASSWORD_STEPS)


def charge_digest(rt: Runtime, password: str) -> None:
    """Charge for `digest_of`, which writes a character that is not ASCII as up to ten."""
    rt.charge(len(password) * (1 if password.isascii() else 10) // STEP_BYTES)


def hash_password(rt: Runtime, stored: Fields) -> Fields:
    """Replace the `password` field, if there is one, with `password_hash`."""
    password = stored.pop("password", None)
    if password is None:
        return stored
    state = rt.context.passwords or PasswordState()
    charge_digest(rt, password)
    hashed = state.take_new_hash(password)
    if not is_current(hashed):
        charge_hash(rt)
        hashed = password_hash(password, random_bytes(rt, SALT_BYTES))
        digest = digest_of(hashed, password)
        state.end_speculation(HashResult(digest, matched=True, new_hash=hashed))
    return {**stored, "password_hash": hashed}


def upgrade_password_hash(rt: Runtime, credential: Document, password: str) -> None:
    """Replace an outdated hash of a verified password, regardless of the caller's privileges."""
    if not is_current(credential.data["password_hash"]):
        stored = hash_password(rt, {**credential.data, "password": password})
        rt.view.catalog.put_definition(credential.coll, credential.id, stored)
        rt.epoch += 1


def describe_definition(rt: Runtime, doc: Doc) -> str:
    """Name a definition for an error message: "Collection `name`" or "Key with id 1"."""
    coll = SYSTEM_NAMES[SystemCollection(doc.coll)]
    return f"{coll} with id {doc.id}" if doc.name is None else f"{coll} `{doc.name}`"


def _names_resource(privileges: Any) -> bool:
    return type(privileges) is dict and "resource" in privileges


def update(rt: Runtime, doc: Doc, data: Fields, *, replace: bool, keep: Sequence[str] = ()) -> Doc:
    """Merge `data` into a definition or secret, or `replace` all of its fields except `keep`."""
    check_write_allowed(rt, "replace" if replace else "update", "write", doc.coll)
    document = version_to_replace(rt, doc)
    if data or replace or doc.coll != SystemCollection.COLLECTION:
        _require_unstaged(rt, doc.coll, f"change {describe_definition(rt, doc)}")
    hidden: dict[str, Any] = {
        key: value for key, value in document.data.items() if key in _INTERNAL_FIELDS
    }
    base = {key: value for key, value in document.data.items() if key not in _INTERNAL_FIELDS}
    if doc.coll == SystemCollection.ROLE and _names_resource(data.get("privileges")):
        base.pop("privileges", None)  # A merge would keep the actions that the update omits.
    merged = apply_patch({} if replace else base, to_stored(rt, data, keep_nulls=True))
    for kept in ("global_id", "audience", "mode_ts", "restored", *keep):
        if kept in base:
            merged.setdefault(kept, base[kept])
    if data.get("history_days", 0) is None:
        merged["history_days"] = None
    stored = (
        validate_definition(rt, doc.coll, merged, document, "update", describe_definition(rt, doc))
        | hidden
    )
    updated = Doc(doc.coll, document.id, name=None if doc.name is None else stored["name"])
    authorize(
        rt,
        "write",
        doc.coll,
        lambda: [predicate_document(rt, updated, document), pending_document(rt, updated, stored)],
    )
    authorize_expiry(rt, document, data.get("ttl"))
    if _is_frozen(rt, doc.coll):  # An empty update of a collection only counts its duplicates.
        rt.view.catalog.recount_duplicates(rt.schema.collections[document.id])
        record_write(rt)
        return updated
    if doc.coll == SystemCollection.CREDENTIAL:
        stored = hash_password(rt, stored)
    if doc.coll == SystemCollection.FUNCTION:
        stored = _with_writer(rt, stored, data)
    write(rt, updated, stored, migration_steps(rt, stored, document), document.data)
    _check_references_later(rt, updated, "update", describe_definition(rt, doc))
    rt.schema_edit.former_names |= _names(document)
    if doc.name is not None and stored["name"] != document.data["name"]:
        own_writes = rt.own_writes  # The number of roles and keys that change stays hidden.
        rename_references(rt, doc.coll, str(document.data["name"]), stored["name"])
        rt.own_writes = own_writes
    return updated


def _names(document: Document) -> set[str]:
    return {str(document.data[key]) for key in ("name", "alias") if key in document.data}


_REFERENCING_FIELDS: dict[int, tuple[tuple[int, str], ...]] = {
    SystemCollection.ROLE: (
        (SystemCollection.FUNCTION, "role"),
        (SystemCollection.KEY, "role"),
        (SystemCollection.ACCESS_PROVIDER, "roles"),
    ),
    SystemCollection.COLLECTION: (
        (SystemCollection.ROLE, "privileges"),
        (SystemCollection.ROLE, "membership"),
    ),
    SystemCollection.FUNCTION: ((SystemCollection.ROLE, "privileges"),),
}


def rename_references(rt: Runtime, coll: int, old: str, new: str) -> None:
    """Update the definitions and keys that refer to a renamed definition by name."""
    if coll == SystemCollection.DATABASE:
        for key in child_database_keys(rt, old):
            rt.view.catalog.put_definition(key.coll, key.id, {**key.data, "database": new})
            record_write(rt)
    for referrer_coll, field in _REFERENCING_FIELDS.get(coll, ()):
        for other in list(rt.view.scan(referrer_coll)):
            rt.charge(READ_STEPS)
            if _is_child_database_key(other):
                continue
            before = other.data.get(field)
            after = _renamed(before, old, new)
            if after != before:
                was_written = (referrer_coll, other.id) in rt.redefined
                write(
                    rt, Doc(referrer_coll, other.id), {**other.data, field: after}, old=other.data
                )
                if not was_written:  # Its earlier errors must not block the rename.
                    del rt.redefined[referrer_coll, other.id]


def rename_roles_of_keys(rt: Runtime, names: Mapping[str, str]) -> None:
    """Update the keys whose roles a schema staged by 0.5.0 renames. `names` maps old to new."""
    for key in list(rt.view.scan(SystemCollection.KEY)) if names else ():
        rt.charge(READ_STEPS)
        new = names.get(str(key.data["role"]))
        if new is not None and not _is_child_database_key(key):
            write(rt, Doc(key.coll, key.id), {**key.data, "role": new}, old=key.data)


def _renamed(value: Any, old: str, new: str) -> Any:
    if isinstance(value, list):
        return [_renamed(item, old, new) for item in value]
    if isinstance(value, dict):
        return {
            key: new if key in ("resource", "role") and named == old else named
            for key, named in value.items()
        }
    return new if value == old else value


def delete(rt: Runtime, doc: Doc) -> Doc:
    """Delete a definition or secret.

    Raises `constraint_failure` for a collection in protected mode. A role must be unused by the end
    of the query.
    """
    check_write_allowed(rt, "delete", "delete", doc.coll)
    document = version_to_replace(rt, doc)
    authorize(rt, "delete", doc.coll, lambda: [predicate_document(rt, doc, document)])
    _require_unstaged(rt, doc.coll, f"delete {describe_definition(rt, doc)}")
    rt.schema_edit.former_names |= _names(document)
    if doc.coll == SystemCollection.ROLE:
        check = partial(check_role_unused, name=str(document.data["name"]))
        rt.schema_edit.deferred_checks += (check,)
    if doc.coll == SystemCollection.COLLECTION:
        if rt.context.protected:
            subject = describe_definition(rt, doc)
            raise constraint_error("delete", subject, [collection_deletion_failure()])
        if ("documents", document.id) in rt.changed:
            raise query_error(
                "invalid_write", "Cannot modify a document and its collection in the same query."
            )
        rt.changed.add(("definition", document.id))
    if doc.coll == SystemCollection.DATABASE:
        for key in child_database_keys(rt, str(document.data["name"])):
            rt.view.catalog.delete_definition(key.coll, key.id)
    rt.redefined[doc.coll, document.id] = None
    rt.schema_edit.site = None
    rt.view.catalog.delete_definition(doc.coll, document.id)
    record_write(rt)
    return Doc(doc.coll, document.id, name=doc.name, cause="deleted")


def check_role_unused(rt: Runtime, name: str) -> None:
    """Raise `constraint_failure` if a function or key has the role `name`, which is gone."""
    if find_definition(rt, SystemCollection.ROLE, name) is not None:
        return
    failures: list[ConstraintFailure] = []
    for coll, kind in ((SystemCollection.FUNCTION, "function"), (SystemCollection.KEY, "key")):
        for other in rt.view.scan(coll):
            rt.charge(1)
            if other.data.get("role") == name and not _is_child_database_key(other):
                subject = f"A {kind}"
                if read(rt, document_value(rt, other, None)) is not None:
                    subject = f"The {kind} `{other.data.get('name', other.id)!s}`"
                text = (
                    f"{subject} refers to this document by its previous identifier `{name}`. "
                    f"Delete that {kind}, or give it another role, before you remove this role."
                )
                failures.append(((("name",),), text))
    if failures:
        raise constraint_error("delete", f"Role `{name}`", list(dict.fromkeys(failures)))


def child_database_keys(rt: Runtime, database: str) -> list[Document]:
    """Return the keys that were created in this database for the child named `database`."""
    (index,) = KEYS.indexes
    entries = list(rt.view.scan_index(index, KEYS.id, [database]))
    rt.charge(READ_STEPS * len(entries))
    found = [rt.view.get(KEYS.id, entry.id) for entry in entries]
    return [key for key in found if key is not None]


def _is_child_database_key(document: Document) -> bool:
    """Return whether `document` is a key for a child database, whose role is defined there."""
    return document.coll == SystemCollection.KEY and document.data.get("database") is not None


def create_token(rt: Runtime, owner: Ref, ttl: Time | None) -> Doc:
    """Create the token that a successful login returns."""
    check_write_allowed(rt, "login", "create", SystemCollection.TOKEN)
    doc = Doc(SystemCollection.TOKEN, rt.view.free_id(SystemCollection.TOKEN))
    fields: Fields = {"document": owner}
    if ttl is not None:
        fields["ttl"] = ttl
    authorize(rt, "create", SystemCollection.TOKEN, lambda: [pending_document(rt, doc, fields)])
    write(rt, doc, add_secret(rt, doc, fields))
    return doc
