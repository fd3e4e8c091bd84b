"""What keeps a definition from following from the live one? Each difference, with a way out.

Asked only when `shapes.is_compatible` said no. `rewound` is the new definition before its
migrations, `live` what documents have now.
"""

from collections.abc import Iterator

from faunadb.fql.migrations.errors import Advice, Problem, shown
from faunadb.fql.migrations.shapes import Field, Origin, Shape, Wildcard, leaves
from faunadb.model.field_types import contains


def explained(rewound: Shape, live: Shape) -> list[Problem]:
    """Return at least one problem."""
    found = [*_lost(rewound, live), *_new(rewound, live), *_wildcard(rewound, live)]
    return found or [Problem("Submitted schema is not compatible with the live schema")]


def _lost(rewound: Shape, live: Shape) -> Iterator[Problem]:
    for name, before in live.fields.items():
        field = rewound.fields.get(name)
        if field is None:
            yield Problem(
                f"Field `.{name}` is missing from the submitted schema",
                advice=(
                    Advice(
                        "Drop the field and its data with a `drop` migration",
                        steps=(f"drop .{name}",),
                    ),
                ),
            )
        elif not field.is_present or field.origin is Origin.BACKFILL:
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
                    Advice(
                        "Add a migration to split the invalid types into another field",
                        steps=(f"split .{name} -> .{name}, .tmp",),
                    ),
                ),
            )


def _new(rewound: Shape, live: Shape) -> Iterator[Problem]:
    for name, field in rewound.fields.items():
        if name in live.fields:
            continue
        if field.origin is Origin.DROP and not field.is_made:
            yield Problem(
                f"Field `.{name}` was dropped but it doesn't exist in the live schema",
                ("migrations", field.step),
            )
        elif field.origin is Origin.SCHEMA:
            yield _undeclared(name, field)


def _undeclared(name: str, field: Field) -> Problem:
    """Say which field has no `add`: the only one in an object that others were added to."""
    message = "Provide an `add` migration for this field"
    if not field.is_required:
        hint = Advice(message, steps=(f"add .{name}",))
        text = f"Field `.{name}` is not present in the live schema"
        return Problem(text, ("fields", name), (hint,))
    found = [leaf for leaf in leaves(field, (name,)) if leaf[1].origin is not Origin.ADD]
    path = found[0][0] if len(found) == 1 else (name,)
    steps = f"    add .{path[-1]}\n    backfill .{path[-1]} = <expr>\n"
    return Problem(
        f"Field `{shown(path)}` is not present in the live schema",
        ("fields", *path),
        (
            Advice(message, ("fields", *path), f"migrations {{\n{steps}  }}\n", before=True),
            Advice("Add a default value to this field", ("types", *path), " = <expr>"),
            Advice("Make the field nullable", ("types", *path), "?"),
        ),
    )


def _wildcard(rewound: Shape, live: Shape) -> Iterator[Problem]:
    if live.wildcard is not None:
        if rewound.wildcard is None:
            yield _wildcard_lost(next(iter(rewound.fields)), live.wildcard)
    elif rewound.wildcard is Wildcard.IMPLICIT:
        yield Problem(
            "All fields from the live schema are dropped, reintroducing the implicit wildcard that "
            "requires an `add_wildcard` migration. Are you sure you meant to do this?"
        )
    elif rewound.wildcard not in (None, Wildcard.ADDED):
        hint = Advice("Add the wildcard with an `add_wildcard` migration", steps=("add_wildcard",))
        yield Problem("Wildcard was not present in the live schema", ("fields", "*"), (hint,))


def _wildcard_lost(first: str, live: Wildcard) -> Problem:
    """Say how to keep what a wildcard has let in; `first` is a defined field."""
    at, back = ("fields", first), "*: Any\n"
    if live is Wildcard.IMPLICIT:
        said = (
            "Collections with no fields defined allow arbitrary fields by default. To keep this "
            "behavior, add a wildcard declaration to the schema definition"
        )
        return Problem("Missing wildcard definition", advice=(Advice(said, at, back, before=True),))
    move, drop = "move_wildcard .conflicts", "drop .conflicts"
    return Problem(
        "Missing wildcard definition",
        advice=(
            Advice("Add the wildcard back", at, back, before=True),
            Advice("Move the extra fields with a `move_wildcard` migration", at, steps=(move,)),
            Advice(
                "Drop the extra fields with a `move_wildcard` and `drop` migration",
                at,
                steps=(move, drop),
            ),
        ),
    )
