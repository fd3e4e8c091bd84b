"""The `semantic` and `summary` schema diffs, which describe changes in Fauna's format.

    * Modifying collection `Foo` at main.fsl:1:1:
      * Indexes:
      + add index `byName`

Additions come first, then removals, then modifications, each ordered by kind and name. Changes to
fields are listed as the migrations that existing documents go through, if there are any. A modified
item with nothing to list gets the line "No semantic changes."

Note: the diff must be empty if nothing changes, because Fauna's CLI tests for that.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from faunadb.fql.fsl.files import KINDS, Change, DefinitionKey, Location
from faunadb.fql.fsl.to_definition import Fields, path_text
from faunadb.fql.migrations.steps import StepSummary
from faunadb.fql.schema_api.diff_parts import FIELDS_GROUP, Part, definition_parts, field_parts
from faunadb.model.schema import SystemCollection

_GROUPS = (FIELDS_GROUP, "Computed fields", "Indexes", "Constraints", "Configuration")
_KIND_ORDER = list(KINDS)
_REQUIRED_FIELDS = ("name", "body", "signature", "issuer", "jwks_uri")
Locations = Mapping[DefinitionKey, Location]
MigrationSummaries = Mapping[DefinitionKey, Sequence[StepSummary]]


def semantic_diff(
    changes: Sequence[Change],
    before: Locations,
    after: Locations,
    migrated: MigrationSummaries,
    *,
    titles_only: bool = False,
) -> str:
    """Describe the changes item by item. With `titles_only`, return one line for each item."""
    lines: list[str] = []
    for change in sorted(changes, key=_sort_key):
        title = _title(change, before, after)
        if titles_only:
            lines.append(title)
        elif body := [*_body(change, migrated.get(change.key, ()))]:
            lines += [f"{title}:", *(f"  {line}" if line else "" for line in body)]
        else:
            lines += [title, ""]
    return "".join(f"{line}\n" for line in lines)


def _sort_key(change: Change) -> tuple[int, int, str]:
    category = 0 if change.before is None else 1 if change.after is None else 2
    return category, _KIND_ORDER.index(SystemCollection(change.key[0])), change.key[1]


def _title(change: Change, before: Locations, after: Locations) -> str:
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


def _minimal_parts(coll: int, fields: Fields) -> dict[str, Part]:
    return definition_parts(
        coll, {name: fields[name] for name in _REQUIRED_FIELDS if name in fields}
    )


def _body(change: Change, migrated: Sequence[StepSummary]) -> Iterator[str]:
    (coll, name), before, after = change.key, change.before, change.after
    old = _minimal_parts(coll, after or {}) if before is None else definition_parts(coll, before)
    new = _minimal_parts(coll, before or {}) if after is None else definition_parts(coll, after)
    if before is not None and after is not None and not migrated:
        old |= field_parts(before)
        new |= field_parts(after)
    groups: dict[str, list[str]] = {}
    if after is not None and after["name"] != name:
        group = "Configuration" if coll == SystemCollection.COLLECTION else ""
        groups[group] = [f"~ rename to `{after['name']}`"]
    for group, line in _diff_parts(old, new):
        groups.setdefault(group, []).append(line)
    if migrated:
        yield f"* {FIELDS_GROUP}:"
        for step in migrated:
            yield from _STEP_FORMATTERS[step.kind](step)
            for field in step.displaced:
                old_path, new_path = _quote_path((field,)), _quote_path((f"_{field}",))
                yield f"  - a wildcard value in field {old_path} may move to field {new_path}"
        yield ""
    for group in ("", *_GROUPS):
        if group in groups:
            yield from [f"* {group}:"] if group else []
            yield from groups[group]
            yield ""
    if before is not None and after is not None and not migrated and not groups:
        yield from ("No semantic changes.", "")


def _diff_parts(old: Mapping[str, Part], new: Mapping[str, Part]) -> Iterator[tuple[str, str]]:
    """Yield (group, line) for each added, removed or changed part."""
    for key, part in new.items():
        if key not in old:
            yield part.group, f"+ add {part.description}"
    for key, part in old.items():
        if key not in new:
            yield part.group, f"- remove {part.description}"
    for key, part in old.items():
        if key in new and part != new[key]:
            for line in _diff_part(part, new[key]):
                yield part.group, line


def _diff_part(old: Part, new: Part) -> Iterator[str]:
    if old.is_implied or new.is_implied:
        if old.value != new.value:
            yield f"+ add {new.description}" if old.is_implied else f"- remove {old.description}"
    elif old.inner or new.inner:
        yield f"~ change {old.label}"
        yield from (f"  {line}" for _, line in _diff_parts(old.inner, new.inner))
    elif old.value != new.value:
        values = f"from {old.value} to {new.value}"
        yield (
            f"~ change {old.description}" if old.is_annotation else f"~ change {old.label} {values}"
        )
    elif old.predicate != new.predicate:
        how = "by adding a" if not old.predicate else "by removing a"
        how = "by modifying its" if old.predicate and new.predicate else how
        yield f"~ change {old.label} {how} predicate"
    else:
        yield f"~ change {old.label}{old.aspect}"


# ---------------------------------------------------------------- migrations


def _quote_path(path: Sequence[str]) -> str:
    return f"`{path_text(tuple(path))}`"


def _describe_add(step: StepSummary) -> Iterator[str]:
    """Describe an `add`, unless it leaves existing documents unchanged."""
    if step.values[0] is not None:
        yield f"+ add field {_quote_path(step.paths[0])} with backfill `{step.values[0]}`"


def _describe_split(step: StepSummary) -> Iterator[str]:
    source, *targets = step.paths
    yield f"~ split field {_quote_path(source)} into fields {','.join(map(_quote_path, targets))}"
    for nth, (path, kind) in enumerate(zip(targets, step.names, strict=True)):
        condition = "else if" if nth else "if"
        verb = "stays in" if path == source else "moves to"
        field = _quote_path(path)
        yield f"  - {condition} the value matches type `{kind}`, the value {verb} field {field}"
    for path, value in zip(targets, step.values, strict=True):
        if value is not None:
            yield f"+ backfill field {_quote_path(path)} with value `{value}`"


def _describe_move_wildcard(step: StepSummary) -> Iterator[str]:
    kept = ", ".join(path_text((name,)) for name in step.names)
    into = _quote_path(step.paths[0])
    yield f"~ move all fields into the field {into} except fields in the list `[{kept}]`"


_STEP_FORMATTERS: dict[str, Callable[[StepSummary], Iterable[str]]] = {
    "add": _describe_add,
    "drop": lambda step: [f"- drop field {_quote_path(step.paths[0])}"],
    "move": lambda step: [
        f"~ move field {_quote_path(step.paths[0])} to field {_quote_path(step.paths[1])}"
    ],
    "split": _describe_split,
    "move_conflicts": lambda step: [
        f"~ move values with type conflicts into {_quote_path(step.paths[0])}"
    ],
    "move_wildcard": _describe_move_wildcard,
    "add_wildcard": lambda _: ["+ add a top-level wildcard"],
}
