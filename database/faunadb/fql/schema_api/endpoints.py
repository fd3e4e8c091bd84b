"""The schema endpoints' work: read, compare, check, stage and push the files of a schema.

A push is one transaction. A check does the same and keeps nothing. A staged push keeps the files
apart and prepares what takes long (`schema_staged`); a push that is not staged ends the staging.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from faunadb.errors import Forbidden, QueryError
from faunadb.fql.auth.access_providers import provider_of
from faunadb.fql.fsl.files import (
    BadFiles,
    Change,
    Files,
    Key,
    changes_of,
    checked_names,
    current_files,
    parse_files,
)
from faunadb.fql.migrations import planner, reverse
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES
from faunadb.fql.runtime.documents import lookup
from faunadb.fql.runtime.state import Compiler, Context, Doc, Runtime
from faunadb.fql.runtime.view import View
from faunadb.fql.schema_api.apply import apply_files, keep_files
from faunadb.fql.schema_api.diff import semantic
from faunadb.fql.schema_api.diff_text import textual
from faunadb.fql.schema_api.items import KINDS, item_of, rename_item, with_item, without_item
from faunadb.fql.schema_api.staging import Staged, abandon, commit, stage, staged_schema, status_of
from faunadb.fql.syntax.error_summary import told_message
from faunadb.fql.typecheck.environment import environment
from faunadb.model.schema import SystemCollection

READERS = BUILT_IN_ROLES - {"client"}
STALE = "Stale schema version provided"


class SchemaAsked(msgspec.Struct, frozen=True, array_like=True):
    """What a client asks of the schema's files.

    `action` is files, file, status, diff (validate is the same), update, commit, abandon or
    environment; `diff` is "", semantic, summary or textual. `version` (microseconds) is what the
    client believes the schema's version to be. `staged` speaks of the staged schema instead of
    the active one.

    Of a single item (`kind` is a word of `schema_items.KINDS`) the actions are item, put and
    delete, and check and check_delete, which tell the difference and keep nothing; the only file
    is the snippet.

    `keys` is asked by members alone, as the root: where does the access provider for the issuer
    `name`, of the database with the number `kind`, publish his keys?
    """

    action: str
    files: tuple[tuple[str, str], ...] = ()
    name: str = ""
    version: int | None = None
    override: bool = True
    diff: str = ""
    staged: bool = False
    kind: str = ""

    @property
    def writes(self) -> bool:
        """Return whether it changes anything, so that only the leader can do it."""
        return self.action in ("update", "commit", "abandon", "put", "delete")


class Told(msgspec.Struct, frozen=True):
    """An HTTP status and what is said beside the version; `changed` says that it is a new one."""

    status: int
    body: dict[str, Any]
    changed: bool = False


def answer_schema(
    asked: SchemaAsked, view: View, context: Context, compiler: Compiler, steps: int
) -> Told:
    """Do what is asked; the writes are in `view`.

    Raises `Forbidden`, `QueryError`, `OverBudget`.
    """
    if context.role not in READERS or (asked.writes and context.role != "admin"):
        raise Forbidden("Access denied")
    if asked.action == "environment":
        if context.role == "server-readonly":
            raise Forbidden("Access denied")
        return Told(200, environment(view.schema))
    if asked.action == "keys":
        return _keys(view, asked)
    if asked.version is not None and asked.version != view.schema.version:
        return Told(409, {"message": STALE})
    # definitions are written with the rights of an admin: a check by a reader keeps nothing
    rt = Runtime(view, msgspec.structs.replace(context, role="admin"), compiler, left=steps)
    staged = staged_schema(rt)
    if asked.action in ("commit", "abandon"):
        (commit if asked.action == "commit" else abandon)(rt, staged)
        return Told(200, {}, changed=True)
    if asked.action == "status":
        return Told(200, _status(rt, staged, asked.diff))
    files = current_files(rt) if staged is None or not asked.staged else staged.files
    if asked.action == "files":
        return Told(200, {"files": [{"filename": name} for name in sorted(files)]})
    if asked.action == "file":
        if asked.name not in files:
            return Told(404, {"message": "Not found"})
        return Told(200, {"content": files[asked.name]})
    if asked.kind:
        return _of_item(rt, asked, files, staged)
    return _pushed(rt, asked, files, staged)


def _keys(view: View, asked: SchemaAsked) -> Told:
    assert not view.above, "members ask as the root"
    database = view.database(int(asked.kind))
    provider = None if database is None else provider_of(database, asked.name)
    if provider is None:
        return Told(404, {"message": "Not found"})
    return Told(200, {"jwks_uri": provider.data["jwks_uri"]})


def _of_item(rt: Runtime, asked: SchemaAsked, before: Files, staged: Staged | None) -> Told:
    kind, name = asked.kind, asked.name
    if asked.action == "item":
        found = item_of(rt, before, kind, name)
        return Told(404, {"message": "Not found"}) if found is None else Told(200, found)
    deletes, own = asked.action in ("delete", "check_delete"), ""
    if deletes:
        after = without_item(before, kind, name)
    else:
        put = with_item(before, kind, name, asked.files[0][1])
        after, own = put or (None, "")
    if after is None:
        return Told(404, {"message": "Not found"})
    if asked.action.startswith("check"):
        keys = (KINDS[kind][0], name), (KINDS[kind][0], own)
        renamed = keys if name and not deletes and own != name else None
        diff = _difference(rt, before, after, asked.diff, renamed)
        apply_files(rt, after)
        return Told(200, {"diff": diff})
    if deletes:
        gone = item_of(rt, before, kind, name)
        _make_active(rt, after, staged)
        return Told(200, {**(gone or {}), "definition": None}, changed=True)
    if name and own != name:
        rename_item(rt, kind, name, own)
    _make_active(rt, after, staged)
    return Told(200, item_of(rt, after, kind, own) or {}, changed=rt.writes > 0)


def _make_active(rt: Runtime, files: Files, staged: Staged | None) -> None:
    """Push files; what was staged beside others is staged no more."""
    apply_files(rt, files)
    keep_files(rt, files)
    if staged is not None:
        abandon(rt, staged)


def _status(rt: Runtime, staged: Staged | None, style: str) -> dict[str, Any]:
    if staged is None:
        return {"status": "none"} | ({"pending_summary": "", "diff": ""} if style else {})
    status, waiting = status_of(rt, staged)
    if not style:
        return {"status": status}
    diff = _difference(rt, current_files(rt), staged.files, style)
    return {"status": status, "pending_summary": waiting, "diff": diff}


def _pushed(rt: Runtime, asked: SchemaAsked, before: Files, staged: Staged | None) -> Told:
    files = dict(asked.files)
    checked_names(files)
    after = {} if asked.override else dict(before)
    after = {name: text for name, text in {**after, **files}.items() if text.strip()}
    checked_names(after)
    rt.tick(sum(map(len, after.values())) // 4)
    if asked.action in ("diff", "validate"):
        diff = _difference(rt, before, after, asked.diff)
        apply_files(rt, after)
        return Told(200, {"diff": diff})
    if asked.staged:
        stage(rt, after)
        return Told(200, {}, changed=True)
    _make_active(rt, after, staged)
    return Told(200, {}, changed=rt.writes > 0)


def _difference(
    rt: Runtime, before: Files, after: Files, style: str, renamed: tuple[Key, Key] | None = None
) -> str:
    """Return what changes between two sets of files; `renamed` is an item's old and new name."""
    old, new = parse_files(before), parse_files(after)
    rt.tick(len(new.definitions) + len(old.definitions))
    if style == "textual":
        return textual(before, after)
    changes = list(changes_of(old.definitions, new.definitions))
    if renamed is not None:
        changes = [change for change in changes if change.key not in renamed]
        was, now = renamed
        changes.append(Change(was, old.definitions[was], new.definitions[now]))
    migrated = {}
    if style != "summary":
        migrated = {change.key: _migrated(rt, change) for change in changes}
    return semantic(changes, old.places, new.places, migrated, titles_only=style == "summary")


def _migrated(rt: Runtime, change: Change) -> Sequence[reverse.Told]:
    """Return how the documents of a collection follow it; none have to when there are none."""
    coll, name = change.key
    if coll != SystemCollection.COLLECTION or change.before is None or change.after is None:
        return ()
    live = lookup(rt, Doc(coll, 0, name=name))
    if live is None or rt.view.is_empty(live.id):
        return ()
    return planner.told(rt, change.after, change.before)


def describe(error: QueryError) -> str:
    """Return what the schema endpoints say of a refused push."""
    return error.message if isinstance(error, BadFiles) else told_message(error)
