"""Validation of a migration against the live schema of a collection that has documents.

Every live field must have a destination that admits all its values. Every field that the statements
presume to exist must be in the live schema, and the wildcards must correspond. A problem with a
field that no statement names is only a narrowing, which the documents decide (`narrowing.py`).
"""

from collections.abc import Iterator

from msgspec.structs import replace

from faunadb.fql.migrations.additions import with_additions
from faunadb.fql.migrations.declarations import Declaration
from faunadb.fql.migrations.errors import Pointer, Problem, Suggestion, format_path
from faunadb.fql.migrations.lineage import Field, Lineage, Wildcard
from faunadb.model.field_types import contains
from faunadb.model.migration_steps import FieldPath

_INCOMPATIBLE = Problem("Submitted schema is not compatible with the live schema")
"""Reported only if there is no more specific problem."""


def check_live_schema(
    lineage: Lineage, live: Declaration, *, explicit_wildcard: bool
) -> list[Problem]:
    """Return the problems of a migration whose statements have passed `check_statements`.

    `explicit_wildcard` is true if the submitted definition declares a wildcard.
    """
    problems: list[Problem] = []
    new_name = _only_new_name(lineage, live) or "<new_name>"
    live, _ = with_additions(live, lineage.submitted, lineage.named)
    for name in {**live.members, **lineage.document.initial_members}:
        if name in live.members:
            found = _check_live_field(name, live.members[name], lineage, new_name)
        else:
            found = _check_new_field(name, lineage.initial_field((name,)), lineage.wildcard)
        is_narrowed = name in lineage.submitted.members and name not in lineage.named
        if is_narrowed and live.has_wildcard and name not in live.members:
            hints = (_conflicts_hint(name, lineage.submitted),)
            found = iter([replace(one, suggestions=hints) for one in found])
        problems += [replace(one, narrows=name) if is_narrowed else one for one in found]
    problems += _check_wildcard(lineage, live, explicit_wildcard)
    specific = [problem for problem in problems if problem is not _INCOMPATIBLE]
    is_explained = any(problem.narrows is None for problem in specific)
    return specific if is_explained else list(dict.fromkeys(problems))


def _conflicts_hint(name: str, submitted: Declaration) -> Suggestion:
    """Return the steps that define a field whose name existing documents may have."""
    path, field = format_path((name,)), submitted.members[name]
    steps = ["add .conflicts", f"add {path}", "move_conflicts .conflicts"]
    steps += [] if submitted.has_wildcard else ["move_wildcard .conflicts"]
    steps += [] if field.is_nullable or field.default else [f"backfill {path} = <expr>"]
    text = "Or define `conflicts: { *: Any }?`, and move the values that do not fit there"
    return Suggestion(text, steps=tuple(steps))


def _only_new_name(lineage: Lineage, live: Declaration) -> str | None:
    """Return the new top-level field that no statement moves data into, if there is exactly one."""
    targets = {
        path[0]
        for operation in lineage.operations
        if operation.statement.kind in ("move", "split", "move_conflicts", "move_wildcard")
        for path in operation.statement.paths
    }
    names = lineage.submitted.members.keys() - live.members.keys() - targets
    return names.pop() if len(names) == 1 else None


def _check_live_field(
    name: str, live: Declaration, lineage: Lineage, new_name: str
) -> Iterator[Problem]:
    """Check a top-level field of the live schema. `new_name` is suggested if it is missing."""
    field = lineage.initial_field((name,))
    path = format_path((name,))
    declaration = field.declaration
    creator = field.backfills[-1] if field.backfills else field.overwritten_by
    if creator is not None:
        yield Problem(
            f"Field `{path}` is in the live schema, so it cannot be added or backfilled",
            ("migrations", creator.number),
        )
    elif declaration is None:
        move = f"move {path} -> {format_path((new_name,))}"
        keep = f"If you renamed the field, keep its data with `{move}` instead of `drop` and `add`"
        drop = "Drop the field and its data with a `drop` migration"
        yield Problem(
            f"Field `{path}` is missing from the submitted schema",
            suggestions=(
                Suggestion(keep, steps=(move,)),
                Suggestion(drop, steps=(f"drop {path}",)),
            ),
        )
    elif not contains(field.initial_type, live.type):
        location = (name,) if name in lineage.submitted.members else _submitted_path(field)
        keep = "Or define another field, and move each value that does not fit there as a whole"
        hints = [Suggestion(keep, steps=(f"split {path} -> {path}, .<other_field>",))]
        if name in lineage.named:
            own = (
                "A narrower type needs no step if all documents fit, but push it after these steps"
            )
            hints.insert(0, Suggestion(own))
        yield Problem(
            f"Field `{path}` of type `{declaration.type_text}` "
            f"does not match the live type `{live.type_text}`",
            ("types", *location) if location else (),
            tuple(hints),
        )


def _submitted_path(field: Field) -> FieldPath:
    """Return the path of the field, or of its first part, in the submitted schema. May be empty."""
    if field.split_into:
        return next(filter(None, map(_submitted_path, field.split_into)), ())
    return () if field.declaration is None else field.declaration.path


def _check_new_field(name: str, field: Field, wildcard: Wildcard) -> Iterator[Problem]:
    """Check a top-level name that is not in the live schema."""
    if field.declaration is None:
        if _supplies_values(field):
            yield _INCOMPATIBLE
    elif field.split_into or field.backfills:
        yield _INCOMPATIBLE
    elif field.dropped_by is not None:
        if not field.receives_conflicts:
            path = format_path((name,))
            yield Problem(
                f"Field `{path}` was dropped but it doesn't exist in the live schema",
                ("migrations", field.dropped_by.number),
            )
    else:
        # An object needs no `add` of its own if all its fields are added, unless a wildcard may
        # already have allowed another value under its name.
        missing = list(_unadded_fields((name,), field, field.declaration))
        if len(missing) == 1:
            yield _not_present(*missing[0], field.declaration)
        elif missing or wildcard is not Wildcard.ABSENT:
            yield _not_present((name,), field.declaration, field.declaration)


def _supplies_values(field: Field) -> bool:
    """Return True if a statement splits or moves a field that was nested in `field` at first."""
    return any(
        member.split_into or member.parent is not field or _supplies_values(member)
        for member in field.initial_members.values()
    )


def _unadded_fields(
    path: FieldPath, field: Field, declaration: Declaration
) -> Iterator[tuple[FieldPath, Declaration]]:
    """Yield the innermost fields at or below `path` that no `add` statement creates."""
    names = {**declaration.members, **field.initial_members}
    if not declaration.is_object or declaration.has_wildcard or not names:
        yield path, declaration
        return
    for name in names:
        member = field.initial_members.get(name)
        if member is None:
            yield from _unadded_fields((*path, name), Field(), declaration.members[name])
        elif member.declaration is not None:
            yield from _unadded_fields((*path, name), member, member.declaration)
        elif member.overwritten_by is not None and member.overwritten_by.kind != "add":
            yield (*path, name), declaration.members.get(name, declaration)


def _not_present(path: FieldPath, declaration: Declaration, outermost: Declaration) -> Problem:
    message = f"Field `{format_path(path)}` is not present in the live schema"
    hint = "Provide an `add` migration for this field"
    at: Pointer = ("fields", *path)
    if len(path) == 1 and (declaration.is_nullable or declaration.default is not None):
        return Problem(message, at, (Suggestion(hint, steps=(f"add {format_path(path)}",)),))
    name = format_path(path[-1:])
    type_at = ("types", *outermost.path, *path[1:])
    block = f"migrations {{\n    add {name}\n    backfill {name} = <expr>\n  }}\n"
    suggestions = (
        Suggestion(hint, at, block, before=True),
        Suggestion("Add a default value to this field", type_at, " = <expr>"),
        Suggestion("Make the field nullable", type_at, "?"),
    )
    return Problem(message, at, suggestions)


def _check_wildcard(lineage: Lineage, live: Declaration, is_explicit: bool) -> Iterator[Problem]:
    if lineage.wildcard is Wildcard.ABSENT and live.has_wildcard:
        # A step could displace an undefined value, and the result would still fit.
        narrows = None if lineage.operations else "*"
        yield replace(_missing_wildcard(lineage.submitted, live), narrows=narrows)
    elif lineage.wildcard is Wildcard.PRESENT and not (
        live.has_wildcard or is_explicit or lineage.submitted.members
    ):
        yield Problem(
            "All fields from the live schema are dropped, reintroducing the implicit wildcard "
            "that requires an `add_wildcard` migration. Are you sure you meant to do this?"
        )


def _missing_wildcard(submitted: Declaration, live: Declaration) -> Problem:
    at = ("fields", next(iter(submitted.members)))
    if not live.members:
        hint = (
            "Collections with no fields defined allow arbitrary fields by default. "
            "To keep this behavior, add a wildcard declaration to the schema definition"
        )
        suggestions = [Suggestion(hint, at, "*: Any\n", before=True)]
    else:
        move = "move_wildcard .conflicts"
        drop = "drop .conflicts"
        suggestions = [
            Suggestion("Add the wildcard back", at, "*: Any\n", before=True),
            Suggestion("Move the extra fields with a `move_wildcard` migration", at, steps=(move,)),
            Suggestion(
                "Drop the extra fields with a `move_wildcard` and `drop` migration",
                at,
                steps=(move, drop),
            ),
        ]
    return Problem("Missing wildcard definition", (), tuple(suggestions))
