"""What would a push change? In words (`semantic`, `summary`) or in lines (`textual`).

    * Modifying collection `Foo` at main.fsl:1:1:
      * Indexes:
      + add index `byName`

First what is new, then what is gone, then what is another; each by kind and name.

Traps: the command line takes an empty text for "nothing changes". Fields are told only where
documents have to follow them, by `migrated`; an item of which nothing is told has a sentence.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from faunadb.fql.fsl.files import KINDS, Change, Key, Place
from faunadb.fql.fsl.to_definition import Fields, path_text
from faunadb.fql.migrations.reverse import Told
from faunadb.fql.schema_api.diff_parts import Part, parts_of
from faunadb.model.schema import SystemCollection

_GROUPS = ("Computed fields", "Indexes", "Constraints", "Configuration")
_KIND_ORDER = list(KINDS)
_ESSENTIALS = ("name", "body", "signature", "issuer", "jwks_uri")
Places = Mapping[Key, Place]
Migrated = Mapping[Key, Sequence[Told]]


def semantic(
    changes: Sequence[Change],
    before: Places,
    after: Places,
    migrated: Migrated,
    *,
    titles_only: bool = False,
) -> str:
    """Return the changes item by item; with `titles_only` a line each."""
    lines: list[str] = []
    for change in sorted(changes, key=_position):
        title = _title(change, before, after)
        if titles_only:
            lines.append(title)
        elif _is_bare(change):
            lines += [title, ""]
        else:
            body = _body(change, migrated.get(change.key, ()))
            lines += [f"{title}:", *(f"  {line}" if line else "" for line in body)]
    return "".join(f"{line}\n" for line in lines)


def _position(change: Change) -> tuple[int, int, str]:
    category = 0 if change.before is None else 1 if change.after is None else 2
    return category, _KIND_ORDER.index(SystemCollection(change.key[0])), change.key[1]


def _title(change: Change, before: Places, after: Places) -> str:
    coll, name = change.key
    what = f"{KINDS[SystemCollection(coll)]} `{name}`"
    if change.after is None:
        return f"* Removing {what} from {before[change.key]}"
    new = after[coll, str(change.after["name"])]
    if change.before is None:
        return f"* Adding {what} to {new}"
    old = before.get(change.key)
    moved = f" (previously defined at {old})" if old is not None and old.file != new.file else ""
    return f"* Modifying {what} at {new}{moved}"


def _is_bare(change: Change) -> bool:
    """Return whether an item that comes or goes says no more than it must."""
    if change.before is not None and change.after is not None:
        return False
    fields = change.before or change.after or {}
    given = fields.get("fields") or fields.get("migrations")
    return not given and parts_of(change.key[0], fields) == _bare(change.key[0], fields)


def _bare(coll: int, fields: Fields) -> dict[str, Part]:
    return parts_of(coll, {name: fields[name] for name in _ESSENTIALS if name in fields})


def _body(change: Change, migrated: Sequence[Told]) -> Iterator[str]:
    (coll, name), before, after = change.key, change.before, change.after
    old = _bare(coll, after or {}) if before is None else parts_of(coll, before)
    new = _bare(coll, before or {}) if after is None else parts_of(coll, after)
    groups: dict[str, list[str]] = {}
    if after is not None and after["name"] != name:
        group = "Configuration" if coll == SystemCollection.COLLECTION else ""
        groups[group] = [f"~ rename to `{after['name']}`"]
    for group, line in _changes(old, new):
        groups.setdefault(group, []).append(line)
    if migrated:
        yield "* Defined fields:"
        for told in migrated:
            yield from _TELL[told.kind](told)
        yield ""
    for group in ("", *_GROUPS):
        if group in groups:
            yield from [f"* {group}:"] if group else []
            yield from groups[group]
            yield ""
    if not migrated and not groups:
        yield from ("No semantic changes.", "")


def _changes(old: Mapping[str, Part], new: Mapping[str, Part]) -> Iterator[tuple[str, str]]:
    """Yield what differs, each line with its group."""
    for key, part in new.items():
        if key not in old:
            yield part.group, f"+ add {part.shown}"
    for key, part in old.items():
        if key not in new:
            yield part.group, f"- remove {part.shown}"
    for key, part in old.items():
        if key in new and part != new[key]:
            for line in _changed(part, new[key]):
                yield part.group, line


def _changed(old: Part, new: Part) -> Iterator[str]:
    if old.is_implied or new.is_implied:
        if old.value != new.value:
            yield f"+ add {new.shown}" if old.is_implied else f"- remove {old.shown}"
    elif old.inner or new.inner:
        yield f"~ change {old.label}"
        yield from (f"  {line}" for _, line in _changes(old.inner, new.inner))
    elif old.value != new.value:
        values = f"from {old.value} to {new.value}"
        yield f"~ change {old.shown}" if old.is_annotation else f"~ change {old.label} {values}"
    elif old.predicate != new.predicate:
        how = "by adding a" if not old.predicate else "by removing a"
        how = "by modifying its" if old.predicate and new.predicate else how
        yield f"~ change {old.label} {how} predicate"
    else:
        yield f"~ change {old.label}{old.aspect}"


# ---------------------------------------------------------------- migrations


def _named(path: Sequence[str]) -> str:
    return f"`{path_text(tuple(path))}`"


def _added(told: Told) -> Iterator[str]:
    """Documents that get nothing are not spoken of."""
    if told.values[0] is not None:
        yield f"+ add field {_named(told.paths[0])} with backfill `{told.values[0]}`"


def _split(told: Told) -> Iterator[str]:
    source, *targets = told.paths
    yield f"~ split field {_named(source)} into fields {','.join(map(_named, targets))}"
    for nth, (path, kind) in enumerate(zip(targets, told.names, strict=True)):
        begin = "else if" if nth else "if"
        goes = "stays in" if path == source else "moves to"
        yield f"  - {begin} the value matches type `{kind}`, the value {goes} field {_named(path)}"
    for path, value in zip(targets, told.values, strict=True):
        if value is not None:
            yield f"+ backfill field {_named(path)} with value `{value}`"


def _wildcard_moved(told: Told) -> Iterator[str]:
    kept = ", ".join(path_text((name,)) for name in told.names)
    into = _named(told.paths[0])
    yield f"~ move all fields into the field {into} except fields in the list `[{kept}]`"


_TELL: dict[str, Callable[[Told], Iterable[str]]] = {
    "add": _added,
    "drop": lambda told: [f"- drop field {_named(told.paths[0])}"],
    "move": lambda told: [f"~ move field {_named(told.paths[0])} to field {_named(told.paths[1])}"],
    "split": _split,
    "move_conflicts": lambda told: [
        f"~ move values with type conflicts into {_named(told.paths[0])}"
    ],
    "move_wildcard": _wildcard_moved,
    "add_wildcard": lambda _: ["+ add a top-level wildcard"],
}
