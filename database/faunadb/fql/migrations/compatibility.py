"""Error messages for a submitted schema that its migrations do not connect to the live schema.

This runs only after `shapes.is_compatible` has failed. It reports each difference, with a suggested
fix where there is one. `rewound` is the submitted schema with its migrations undone, and `live` is
the schema that the documents have now.
"""

from collections.abc import Iterator

from faunadb.fql.migrations.errors import Problem, Suggestion, format_path
from faunadb.fql.migrations.shapes import Field, FieldOrigin, Shape, Wildcard, leaves
from faunadb.model.field_types import contains


def explain_incompatibility(rewound: Shape, live: Shape) -> list[Problem]:
    """Return the differences between the two shapes. The list is never empty."""
    found = [
        *_live_field_problems(rewound, live),
        *_new_field_problems(rewound, live),
        *_wildcard_problems(rewound, live),
    ]
    return found or [Problem("Submitted schema is not compatible with the live schema")]


def _live_field_problems(rewound: Shape, live: Shape) -> Iterator[Problem]:
    for name, before in live.fields.items():
        field = rewound.fields.get(name)
        if field is None:
            yield Problem(
                f"Field `.{name}` is missing from the submitted schema",
                suggestions=(
                    Suggestion(
                        "Drop the field and its data with a `drop` migration",
                        steps=(f"drop .{name}",),
                    ),
                ),
            )
        elif not field.is_present or field.origin is FieldOrigin.BACKFILL:
            yield Problem(
                f"Field `.{name}` is in the live schema, so it cannot be added or backfilled",
                ("migrations", field.step),
            )
        elif not contains(field.kind, before.kind):
            yield Problem(
                f"Field `.{name}` of type `{field.text}` does not match the live type "
                f"`{before.text}`",
                ("types", name),
                (
                    Suggestion(
                        "Add a migration to split the invalid types into another field",
                        steps=(f"split .{name} -> .{name}, .tmp",),
                    ),
                ),
            )


def _new_field_problems(rewound: Shape, live: Shape) -> Iterator[Problem]:
    for name, field in rewound.fields.items():
        if name in live.fields:
            continue
        if field.origin is FieldOrigin.DROP and not field.is_implicit:
            yield Problem(
                f"Field `.{name}` was dropped but it doesn't exist in the live schema",
                ("migrations", field.step),
            )
        elif field.origin is FieldOrigin.SCHEMA:
            yield _missing_add_problem(name, field)


def _missing_add_problem(name: str, field: Field) -> Problem:
    """Report a field that lacks an `add`. If only one of its nested fields does, name that one."""
    message = "Provide an `add` migration for this field"
    if not field.is_required:
        hint = Suggestion(message, steps=(f"add .{name}",))
        text = f"Field `.{name}` is not present in the live schema"
        return Problem(text, ("fields", name), (hint,))
    found = [leaf for leaf in leaves(field, (name,)) if leaf[1].origin is not FieldOrigin.ADD]
    path = found[0][0] if len(found) == 1 else (name,)
    steps = f"    add .{path[-1]}\n    backfill .{path[-1]} = <expr>\n"
    return Problem(
        f"Field `{format_path(path)}` is not present in the live schema",
        ("fields", *path),
        (
            Suggestion(message, ("fields", *path), f"migrations {{\n{steps}  }}\n", before=True),
            Suggestion("Add a default value to this field", ("types", *path), " = <expr>"),
            Suggestion("Make the field nullable", ("types", *path), "?"),
        ),
    )


def _wildcard_problems(rewound: Shape, live: Shape) -> Iterator[Problem]:
    if live.wildcard is not None:
        if rewound.wildcard is None:
            yield _missing_wildcard_problem(next(iter(rewound.fields)), live.wildcard)
    elif rewound.wildcard is Wildcard.IMPLICIT:
        yield Problem(
            "All fields from the live schema are dropped, reintroducing the implicit wildcard that "
            "requires an `add_wildcard` migration. Are you sure you meant to do this?"
        )
    elif rewound.wildcard not in (None, Wildcard.ADDED):
        hint = Suggestion(
            "Add the wildcard with an `add_wildcard` migration", steps=("add_wildcard",)
        )
        yield Problem("Wildcard was not present in the live schema", ("fields", "*"), (hint,))


def _missing_wildcard_problem(first: str, live: Wildcard) -> Problem:
    """Report a removed wildcard. Suggested text is inserted before the field named `first`."""
    at, declaration = ("fields", first), "*: Any\n"
    if live is Wildcard.IMPLICIT:
        message = (
            "Collections with no fields defined allow arbitrary fields by default. To keep this "
            "behavior, add a wildcard declaration to the schema definition"
        )
        return Problem(
            "Missing wildcard definition",
            suggestions=(Suggestion(message, at, declaration, before=True),),
        )
    move, drop = "move_wildcard .conflicts", "drop .conflicts"
    return Problem(
        "Missing wildcard definition",
        suggestions=(
            Suggestion("Add the wildcard back", at, declaration, before=True),
            Suggestion("Move the extra fields with a `move_wildcard` migration", at, steps=(move,)),
            Suggestion(
                "Drop the extra fields with a `move_wildcard` and `drop` migration",
                at,
                steps=(move, drop),
            ),
        ),
    )
