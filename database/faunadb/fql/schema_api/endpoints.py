"""Handling of `/schema/1` requests: reading, comparing, validating, staging and pushing files.

A push is one transaction. A validation does the same work, but its writes are discarded. A staged
push stores the files separately and starts the index builds (see `staging`). A push that is not
staged abandons any staged schema.

Only admins see roles and access providers. For other callers they are omitted from files and diffs.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from faunadb.errors import Forbidden, QueryError
from faunadb.fql.auth.access_providers import find_provider, parse_jwt_claims, token_database
from faunadb.fql.catalog import system_collections
from faunadb.fql.fsl.files import (
    Change,
    Files,
    InvalidSchemaFiles,
    check_file_names,
    current_files,
    diff_definitions,
    live_definitions,
    parse_files,
    without_access_rules,
)
from faunadb.fql.migrations import planner
from faunadb.fql.migrations.steps import StepSummary
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import lookup
from faunadb.fql.runtime.state import Compiler, Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.runtime.view import View
from faunadb.fql.schema_api.apply import apply_files, store_files
from faunadb.fql.schema_api.decision import describe_destructive, find_data_loss, list_confirmations
from faunadb.fql.schema_api.diff import semantic_diff
from faunadb.fql.schema_api.diff_text import textual_diff
from faunadb.fql.schema_api.environment import environment
from faunadb.fql.schema_api.indexes import list_indexes
from faunadb.fql.schema_api.items import KINDS, get_item, list_items, with_item, without_item
from faunadb.fql.schema_api.staging import (
    Rename,
    abandon,
    background_builds,
    changes_of_active,
    commit,
    stage,
    staged_files,
    staged_renames,
    staging_status,
)
from faunadb.fql.schema_warnings.duplicates import added_duplicates, list_duplicates
from faunadb.fql.syntax.error_summary import full_message
from faunadb.model.schema import SystemCollection
from faunadb.text import MESSAGE

READER_ROLES = BUILT_IN_ROLES - {"client"}
STALE_VERSION_MESSAGE = "Stale schema version provided"


class SchemaRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request to one of the schema endpoints.

    `action` is one of the following:

    - For all files: files, file, status, diff (or its synonym validate), update, commit, abandon,
      indexes and environment.
    - For one item: item, put and delete, or check and check_delete, which return the diff and
      change nothing. `kind` is a key of `items.KINDS`, and the only entry of `files` is the FSL
      snippet. `item` without a name lists the active definitions of that kind.
    - keys: return the JWKS URI of the access provider for a JWT, whose claims are the JSON in
      `name`. Only members send this request, with root privileges.
    - cluster: succeed only if the caller may list the members of the cluster.

    `diff` selects the diff format: "", semantic, summary or textual. `version` is the schema
    version that the client expects, in microseconds, or None to skip that check. `staged` selects
    the staged schema instead of the active one. `override` makes a push delete the files that it
    omits. `details` is an extension for tools: a diff validates as a staged push does, locates
    every error, and returns the `decision` on the push and its warnings. A status returns those of
    a commit, and a list of files includes their contents.
    """

    action: str
    files: tuple[tuple[str, str], ...] = ()
    name: str = ""
    version: int | None = None
    override: bool = True
    diff: str = ""
    staged: bool = False
    kind: str = ""
    details: bool = False

    @property
    def writes(self) -> bool:
        """Return whether the request changes the schema and must therefore run on the leader."""
        return self.action in ("update", "commit", "abandon", "put", "delete")


class SchemaResponse(msgspec.Struct, frozen=True):
    """The HTTP status and the body without `version`. `changed` means that the version is new."""

    status: int
    body: dict[str, Any]
    changed: bool = False


def handle_schema_request(
    request: SchemaRequest, view: View, context: Context, compiler: Compiler, steps: int
) -> SchemaResponse:
    """Execute a schema request, leaving its writes in `view`.

    Raises `Forbidden`, `QueryError` or `OverBudget`.
    """
    if request.action == "cluster":  # Every client asks, so a refusal must not count as an error.
        return SchemaResponse(200, {"listed": context.role in READER_ROLES and not view.ancestors})
    if context.role not in READER_ROLES or (request.writes and context.role != "admin"):
        raise Forbidden("Access denied")
    if request.action == "environment":
        if context.role == "server-readonly":
            raise Forbidden("Access denied")
        return SchemaResponse(200, environment(view.schema))
    if request.action == "keys":
        return _handle_jwks_lookup(view, request)
    if request.version is not None and request.version != view.schema.version:
        return SchemaResponse(409, {"message": STALE_VERSION_MESSAGE})
    # Definitions are written with admin privileges. That is safe for a validation by a role that
    # may only read, because its writes are discarded.
    rt = Runtime(view, context, compiler, steps_left=steps)
    rt.context = context.child(role="admin")
    rt.schema_edit.is_push = True
    if request.action in ("commit", "abandon"):
        (commit if request.action == "commit" else abandon)(rt)
        return SchemaResponse(200, _with_warnings(rt, {}), changed=True)
    if request.action == "indexes":
        return SchemaResponse(200, {"indexes": list_indexes(rt)})
    if request.action == "status":
        return _handle_status(rt, request)
    if request.action == "item" and not request.name:
        return SchemaResponse(200, {"definitions": list_items(rt, request.kind)})
    files = staged_files(rt) if request.staged and rt.schema.is_staged else current_files(rt)
    files = _visible(rt, files)
    if request.action == "files":
        body: dict[str, Any] = {"files": [{"filename": name} for name in sorted(files)]}
        if request.details:
            body |= {"contents": files, "omits_access_rules": context.role != "admin"}
        return SchemaResponse(200, body)
    if request.action == "file":
        if request.name not in files:
            return SchemaResponse(404, {"message": "Not found"})
        return SchemaResponse(200, {"content": files[request.name]})
    if request.kind:
        return _handle_item(rt, request, files)
    return _handle_push(rt, request, files)


def _visible(rt: Runtime, files: Files) -> Files:
    return files if rt.caller.role == "admin" else without_access_rules(files)


def _handle_jwks_lookup(view: View, request: SchemaRequest) -> SchemaResponse:
    assert not view.ancestors, "a JWKS lookup runs in the root database"
    claims = parse_jwt_claims(request.name.encode())
    database = None if claims is None else token_database(view, claims)
    if claims is None or database is None:
        return SchemaResponse(404, {"reason": "unknown_audience"})
    if (provider := find_provider(database, claims.iss)) is None:
        return SchemaResponse(404, {"reason": "unknown_issuer"})
    path = [definition.id for definition in database.ancestors] or [database.schema.scope]
    return SchemaResponse(200, {"jwks_uri": provider.data["jwks_uri"], "databases": path})


def _handle_item(rt: Runtime, request: SchemaRequest, before: Files) -> SchemaResponse:
    kind = request.kind
    name = request.name
    if request.action == "item":
        found = get_item(rt, before, kind, name)
        return (
            SchemaResponse(404, {"message": "Not found"})
            if found is None
            else SchemaResponse(200, found)
        )
    deletes = request.action in ("delete", "check_delete")
    new_name = ""
    if deletes:
        after = without_item(before, kind, name)
    else:
        put = with_item(before, kind, name, request.files[0][1])
        after, new_name = put or (None, "")
    if after is None:
        return SchemaResponse(404, {"message": "Not found"})
    keys = (KINDS[kind][0], name), (KINDS[kind][0], new_name)
    renames = [keys] if name and not deletes and new_name != name else []
    if request.action.startswith("check"):
        diff = _diff_files(rt, before, after, request.diff, renames)
        apply_files(rt, after)
        return SchemaResponse(200, _with_warnings(rt, {"diff": diff}))
    if deletes:
        deleted = {**(get_item(rt, before, kind, name) or {}), "definition": None}
        _activate(rt, after)
        return SchemaResponse(200, _with_warnings(rt, deleted), changed=True)
    if renames:  # The files alone would delete the definition, and create another.
        renamed = Doc(KINDS[kind][0], 0, name=name)
        system_collections.update(rt, renamed, {"name": new_name}, replace=False)
    _activate(rt, after)
    item = get_item(rt, after, kind, new_name) or {}
    return SchemaResponse(200, _with_warnings(rt, item), changed=rt.writes > 0)


def _activate(rt: Runtime, files: Files) -> None:
    """Apply and store the files, and abandon any staged schema."""
    apply_files(rt, files)
    store_files(rt, files)
    if rt.schema.is_staged:
        abandon(rt)


def _handle_status(rt: Runtime, request: SchemaRequest) -> SchemaResponse:
    is_building = staging_status(rt)[0] == "pending"  # Clients then ask again and again.
    duplicates = list_duplicates(rt, with_examples=request.details and not is_building)
    destructive = describe_destructive(rt, changes_of_active(rt)) if request.details else []
    body = _status(rt, request.diff)  # It tries the commit, so it must follow the other reads.
    if request.details:
        added = []
        if body["status"] == "ready":  # The trial commit has counted a small collection again.
            added = added_duplicates(rt)
            duplicates = [*(each for each in duplicates if not each.staged), *added]
        confirm = list_confirmations(destructive, added)
        body |= {"destructive": destructive, "confirm": confirm, "warnings": _warnings(rt)}
    return SchemaResponse(200, {**body, "duplicates": duplicates} if duplicates else body)


def _status(rt: Runtime, style: str) -> dict[str, Any]:
    if not rt.schema.is_staged:
        return {"status": "none"} | ({"pending_summary": "", "diff": ""} if style else {})
    status, pending_summary = staging_status(rt)
    diff = style and _diff_files(rt, current_files(rt), staged_files(rt), style, staged_renames(rt))
    if status == "ready" and (refusal := _try_commit(rt)):
        status = "failed"
        pending_summary = refusal
    return {"status": status} | (
        {"pending_summary": pending_summary, "diff": diff} if style else {}
    )


def _try_commit(rt: Runtime) -> str:
    """Return why a commit would be refused, or "". The caller must discard the writes.

    Documents and keys that were created since the schema was staged can prevent its commit.
    """
    try:
        commit(rt)
    except QueryError as error:
        if rt.caller.role != "admin":  # The error may quote a role.
            return "The staged schema cannot be committed. An admin secret can see the reason.\n"
        return f"The staged schema cannot be committed.\n{schema_error_message(error)}\n"
    return ""


def _handle_push(rt: Runtime, request: SchemaRequest, before: Files) -> SchemaResponse:
    files = dict(request.files)
    check_file_names(files, before)
    after = {} if request.override else dict(before)
    after = {name: text for name, text in {**after, **files}.items() if text.strip()}
    check_file_names(after, before)
    rt.charge(sum(map(len, after.values())) // 4)
    if request.action in ("diff", "validate"):
        rt.schema_edit.may_check_later = True
        body: dict[str, Any] = {"diff": _diff_files(rt, before, after, request.diff, ())}
        if request.details:
            body["staged_schema"] = _compare_with_staged(rt, after)
        if request.details:
            body |= _validate_with_details(rt, after)
        else:
            apply_files(rt, after)
        if request.diff in ("", "semantic"):  # Every client shows this text before a push.
            body["diff"] += "".join(f"warning: {text}\n" for text in _warnings(rt))
        return SchemaResponse(200, body)
    (stage if request.staged else _activate)(rt, after)
    return SchemaResponse(200, _with_warnings(rt, {}), changed=request.staged or rt.writes > 0)


def _with_warnings(rt: Runtime, body: dict[str, Any]) -> dict[str, Any]:
    """Add `warnings` if there are any. Fauna's responses do not have that field."""
    warnings = _warnings(rt)
    return {**body, "warnings": warnings} if warnings else body


def _warnings(rt: Runtime) -> list[str]:
    return list(MESSAGE.take(line.text for line in rt.log if line.severity == "warning"))


def _compare_with_staged(rt: Runtime, files: Files) -> str:
    """Return "none", "same", or "other" if a push of `files` would discard the staged schema."""
    if not rt.schema.is_staged:
        return "none"
    return "other" if _diff_files(rt, staged_files(rt), files, "summary", ()) else "same"


def _validate_with_details(rt: Runtime, files: Files) -> dict[str, Any]:
    changes = list(diff_definitions(live_definitions(rt), parse_files(files).definitions))
    data_loss = find_data_loss(rt, changes)
    destructive = describe_destructive(rt, changes)
    active = [each for each in list_duplicates(rt, with_examples=False) if not each.staged]
    with rt.view.catalog.staging():
        apply_files(rt, files, locate_errors=True)
        added = added_duplicates(rt)
        return {
            "data_loss": data_loss,
            "destructive": destructive,
            "confirm": list_confirmations(destructive, added),
            "duplicates": [*active, *added],
            "builds": background_builds(rt),
            "warnings": _warnings(rt),
        }


def _diff_files(
    rt: Runtime,
    before: Files,
    after: Files,
    style: str,
    renames: Sequence[Rename],
) -> str:
    """Return the diff of two sets of files. Renames that they do not contain are ignored."""
    before = _visible(rt, before)
    after = _visible(rt, after)
    old = parse_files(before)
    new = parse_files(after)
    rt.charge(len(new.definitions) + len(old.definitions))
    if style == "textual":
        return textual_diff(before, after)
    changes = [
        Change(old_key, old.definitions.pop(old_key), new.definitions.pop(new_key))
        for old_key, new_key in renames
        if old_key in old.definitions and new_key in new.definitions
    ]
    changes += diff_definitions(old.definitions, new.definitions)
    migrated = {}
    if style != "summary":
        migrated = {change.key: _migration_summary(rt, change) for change in changes}
    return semantic_diff(
        changes, old.locations, new.locations, migrated, titles_only=style == "summary"
    )


def _migration_summary(rt: Runtime, change: Change) -> Sequence[StepSummary]:
    """Return the migrations that a change applies to documents. An empty collection has none."""
    coll, name = change.key
    if coll != SystemCollection.COLLECTION or change.before is None or change.after is None:
        return ()
    live = lookup(rt, Doc(coll, 0, name=name))
    if live is None or rt.view.is_empty(live.id):
        return ()
    return planner.summarize_migration(rt, change.after, change.before)


def schema_error_message(error: QueryError) -> str:
    """Return the message that the schema endpoints send for a rejected push."""
    return error.message if isinstance(error, InvalidSchemaFiles) else full_message(error)
