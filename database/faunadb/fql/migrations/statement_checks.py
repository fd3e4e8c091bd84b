"""Validation of migration statements against each other and against the submitted schema.

These checks do not need the live schema, so they also apply to new and empty collections.
"""

from collections.abc import Iterator

from faunadb.fql.migrations.declarations import Declaration, object_types
from faunadb.fql.migrations.errors import Problem, Suggestion, format_path
from faunadb.fql.migrations.lineage import Field, Lineage, Operand, Operation, Wildcard
from faunadb.fql.migrations.statements import Statement
from faunadb.model.field_types import ANY, NULL, FieldType, ObjectOf, OneOf, contains

_CATCH_ALL = (ObjectOf({}, ANY), NULL)


def check_statements(lineage: Lineage) -> list[Problem]:
    """Return the problems of all statements, in the order of the statements."""
    problems: list[Problem] = []
    for operation in lineage.operations:
        if found := list(_check(operation, lineage)):
            problems += list(_inside_unions(operation)) or found
    return problems


def _inside_unions(operation: Operation) -> Iterator[Problem]:
    """Yield a problem for each path that leads into an optional object, or one in a union."""
    for operand in operation.operands:
        for depth, outer in enumerate(operand.ancestors, 1):
            declared = None if outer.split_into else outer.declaration
            if declared is not None and not declared.is_object and object_types(declared.type):
                path = format_path(operand.path)
                yield _problem(
                    operation.statement,
                    f"Cannot migrate field `{path}`, as `{format_path(operand.path[:depth])}` is "
                    "optional or a union, and a migration cannot change the fields inside it",
                    Suggestion(
                        f"Remove this step, keep the existing fields, and define `{path}` as "
                        "optional. Then change the values with `faunadb bulk update`"
                    ),
                )


def _check(operation: Operation, lineage: Lineage) -> Iterator[Problem]:
    match operation.statement.kind:
        case "add":
            return _check_add(operation, lineage)
        case "backfill":
            return _check_backfill(operation, lineage)
        case "drop":
            return _check_drop(operation)
        case "move":
            return _check_move(operation)
        case "split":
            return _check_split(operation)
        case "add_wildcard":
            return _check_add_wildcard(operation)
    return _check_catch_all(operation)


def _problem(statement: Statement, message: str, *suggestions: Suggestion) -> Problem:
    return Problem(message, ("paths", statement.number), suggestions)


def _is_addressable(operand: Operand, statement: Statement) -> bool:
    """Return True if every enclosing field is an object that no later backfill replaces."""
    return all(
        outer.declaration is not None
        and outer.declaration.is_object
        and not outer.is_backfilled_after(statement)
        for outer in operand.ancestors
    )


def _is_removable(operand: Operand) -> bool:
    """Return True if every enclosing field is an object, or is later overwritten by one."""
    if not operand.ancestors:
        return True
    outermost, *inner = operand.ancestors
    declaration = _declaration_or_replacement(outermost)
    for outer, name in zip(inner, operand.path[1:], strict=False):
        inherited = None if declaration is None else declaration.members.get(name)
        declaration = _declaration_or_replacement(outer) or inherited
    return declaration is not None and declaration.is_object


def _declaration_or_replacement(field: Field) -> Declaration | None:
    if field.replacement is None:
        return field.declaration
    return field.replacement.declaration


def _has_destination(operand: Operand, statement: Statement) -> bool:
    field = operand.field
    is_used = field.declaration is not None or field.overwritten_by is not None
    return is_used and _is_addressable(operand, statement)


def _is_beside_wildcard(operand: Operand) -> bool:
    """Return True if an enclosing object, other than the document, has a wildcard."""
    return any(map(_has_wildcard, operand.ancestors))


def _has_wildcard(field: Field) -> bool:
    return field.declaration is not None and field.declaration.has_wildcard


def _is_parent_removed(operand: Operand) -> bool:
    """Return True if the field's parent is missing altogether, rather than of another type."""
    parent = operand.ancestors[-1]
    return parent.declaration is None and parent.overwritten_by is None


def _still_defined(operand: Operand) -> Suggestion:
    return Suggestion("Field defined here", ("fields", *operand.path))


def _check_fill_value(operand: Operand, statement: Statement) -> Iterator[Problem]:
    declaration = operand.field.declaration
    if declaration is None or declaration.is_nullable or operand.field.fill_value is not None:
        return
    path = format_path(operand.path)
    at = ("types", *declaration.path)
    yield _problem(
        statement,
        f"Cannot declare non-nullable field `{path}`: it has no default and no backfill value",
        Suggestion("Make the field nullable", at, "?"),
        Suggestion("Add a default value to this field", at, " = <expr>"),
        Suggestion("Add a `backfill` migration", steps=(f"backfill {path} = <expr>",)),
    )


def _check_add(operation: Operation, lineage: Lineage) -> Iterator[Problem]:
    statement = operation.statement
    (operand,) = operation.operands
    path = format_path(operand.path)
    overwriter = operand.field.overwritten_by
    if _is_beside_wildcard(operand):
        message = f"Cannot add field, as there is a wildcard in the same struct as `{path}`"
        yield _problem(statement, message)
    elif not _has_destination(operand, statement):
        yield _problem(statement, f"Cannot add field, as `{path}` is not in the submitted schema")
    elif overwriter is not None:
        messages = {
            "add": f"Cannot add field `{path}` twice",
            "move": f"Cannot move into field `{path}` as it was also added",
            "split": (
                f"Cannot split field: field `{path}` cannot both be added and be a split output"
            ),
        }
        yield _problem(statement, messages[overwriter.kind])
    else:
        yield from _check_fill_value(operand, statement)
        if _has_unhandled_conflicts(operation, lineage):
            at = ("migrations", statement.number)
            text = "\n    move_conflicts .conflicts"
            yield _problem(
                statement,
                f"Cannot add field, as `{path}` conflicts with the wildcard",
                Suggestion("Add a `move_conflicts` migration", at, text),
            )


def _has_unhandled_conflicts(add: Operation, lineage: Lineage) -> bool:
    """Return True if `add` can displace a wildcard value that no `move_conflicts` collects."""
    (operand,) = add.operands
    if operand.ancestors or add.wildcard is Wildcard.ABSENT:
        return False
    return not contains(operand.field.initial_type, ANY) and not any(
        other.statement.kind == "move_conflicts" and other.statement.number > add.statement.number
        for other in lineage.operations
    )


def _check_backfill(operation: Operation, lineage: Lineage) -> Iterator[Problem]:
    statement = operation.statement
    (operand,) = operation.operands
    field = operand.field
    path = format_path(operand.path)
    overwriter = None if field.overwritten_by is None else field.overwritten_by.kind
    if _is_beside_wildcard(operand):
        message = f"Cannot backfill field, as there is a wildcard in the same struct as `{path}`"
        yield _problem(statement, message)
    elif not _has_destination(operand, statement) or overwriter == "move":
        message = f"Cannot backfill field `{path}`, as it is not in the submitted schema"
        yield _problem(statement, message)
    elif field.is_backfilled_after(statement):
        yield _problem(statement, f"Cannot backfill field `{path}` multiple times")
    elif overwriter is not None:
        messages = {
            "add": f"Cannot add field `{path}` after it's backfilled",
            "split": (
                f"Cannot split field `{path}`: cannot split into a field after it's backfilled"
            ),
        }
        yield _problem(statement, messages[overwriter])
    elif _backfills_existing_field(operand, lineage):
        yield Problem(
            f"Field `{path}` is backfilled without being declared by an `add` or `split` migration",
            ("migrations", statement.number),
        )


def _backfills_existing_field(operand: Operand, lineage: Lineage) -> bool:
    """Return True if the field that initially had the operand's path is backfilled."""
    initial = lineage.initial_field(operand.path)
    return bool(initial.backfills) and initial.overwritten_by is None


def _check_drop(operation: Operation) -> Iterator[Problem]:
    statement, (operand,), vacancy = operation.statement, operation.operands, operation.vacancy
    assert vacancy is not None
    path = format_path(operand.path)
    is_hidden = any(_has_wildcard(outer) for outer in operand.ancestors[:-1])
    if is_hidden or not _is_removable(operand) or operand.is_inside_discarded(statement):
        is_removed = is_hidden or _is_parent_removed(operand)
        reason = "object was removed" if is_removed else "is not an object"
        yield _problem(statement, f"Cannot drop field `{path}`, as the parent {reason}")
    elif vacancy.declaration is not None and not (
        _is_beside_wildcard(operand) and vacancy.declaration.is_nullable
    ):
        yield _problem(
            statement,
            f"Cannot drop field `{path}`. Dropped fields must be removed from schema",
            _still_defined(operand),
        )


def _check_move(operation: Operation) -> Iterator[Problem]:
    statement = operation.statement
    (source, target) = operation.operands
    vacancy = operation.vacancy
    assert vacancy is not None
    old = format_path(source.path)
    new = format_path(target.path)
    here = ("migrations", statement.number)
    if source.path == target.path and _has_destination(target, statement):
        remove = Suggestion("Remove the futile `move`", here, "")
        yield _problem(statement, "Cannot move a field to itself", remove)
    elif _is_beside_wildcard(target):
        message = f"Cannot move field `{new}` into a struct with a wildcard definition"
        yield _problem(statement, message)
    elif _is_beside_wildcard(source) and not source.is_inside_discarded(statement):
        message = f"Cannot move field `{old}` out of a struct with a wildcard definition"
        yield _problem(statement, message)
    elif not _has_destination(target, statement):
        define = Suggestion(f"Define the target `{new}` in the submitted schema", here)
        message = f"Cannot move field `{old}`, as it is not in the live schema"
        yield _problem(statement, message, define)
    elif not _is_removable(source) and source.ancestors[-1].dropped_by is None:
        reason = "object was removed" if _is_parent_removed(source) else "value is not an object"
        yield _problem(statement, f"Cannot move field `{old}`, as the parent {reason}.")
    elif _needs_value(vacancy) and not source.is_inside_discarded(statement):
        hint = (
            f"To move `{old}` to `{new}` and add a new field named `{source.path[-1]}`, "
            "add an `add` migration"
        )
        yield _problem(
            statement,
            f"Cannot move field `{old}`, as it is in the submitted schema",
            _still_defined(source),
            Suggestion(hint, here, f"\n    add {old}"),
        )


def _needs_value(vacancy: Field) -> bool:
    """Return True if the name that a `move` vacates is still in use and cannot stay empty."""
    declaration = vacancy.declaration
    if declaration is None:
        return False
    if vacancy.dropped_by is not None:
        return True
    return not declaration.is_nullable and (declaration.default is None or bool(vacancy.backfills))


def _check_split(operation: Operation) -> Iterator[Problem]:
    statement = operation.statement
    (source, *targets) = operation.operands
    vacancy = operation.vacancy
    assert vacancy is not None
    if _is_beside_wildcard(source):
        path = format_path(source.path)
        message = f"Cannot split field `{path}`, which is in a struct with a wildcard definition"
        yield _problem(statement, message)
    for target in targets:
        yield from _check_split_target(target, statement)
    if vacancy.declaration is not None:
        yield _problem(statement, "Cannot split field: field is still present in submitted schema")


def _check_split_target(target: Operand, statement: Statement) -> Iterator[Problem]:
    path = format_path(target.path)
    overwriter = target.field.overwritten_by
    if _is_beside_wildcard(target):
        yield _problem(
            statement,
            f"Cannot split into field `{path}`, which is in a struct with a wildcard definition",
        )
    elif not _has_destination(target, statement):
        yield _problem(statement, f"Cannot split field, as `{path}` is not in the submitted schema")
    elif overwriter is not None:
        messages = {
            "add": "Cannot add a field that is also created by a split",
            "move": "Cannot move into a field that is also a split target",
            "split": "Cannot split into a field that is already split into",
        }
        yield _problem(statement, messages[overwriter.kind])
    else:
        yield from _check_fill_value(target, statement)


def _check_catch_all(operation: Operation) -> Iterator[Problem]:
    """Check a `move_conflicts` or a `move_wildcard`, which both move values into an object."""
    statement = operation.statement
    (operand,) = operation.operands
    field = operand.field
    path = format_path(operand.path)
    has_wildcard = operation.wildcard is Wildcard.PRESENT
    if statement.kind == "move_wildcard" and has_wildcard:
        message = "Cannot move wildcard, as there is still a wildcard in the submitted schema"
        yield _problem(statement, message)
    elif statement.kind == "move_conflicts" and not has_wildcard:
        yield _problem(
            statement,
            "Cannot move wildcard conflicts, as there is no wildcard in the submitted schema",
            Suggestion(
                "Move the extra fields into a conflicts field with `move_wildcard`",
                steps=(f"move_wildcard {path}",),
            ),
        )
    elif _is_beside_wildcard(operand):
        yield _problem(
            statement,
            "Cannot move wildcard conflicts to field, "
            f"as there is a wildcard in the same struct as `{path}`",
        )
    elif field.declaration is None or not _is_addressable(operand, statement):
        yield _problem(
            statement,
            f"Cannot move wildcard conflicts to field `{path}`, "
            "as it is not in the submitted schema",
        )
    elif field.dropped_by is None and not _is_catch_all(field.initial_type):
        yield _problem(statement, "Wildcard conflicts field must have the type `{ *: Any } | Null`")


def _is_catch_all(field_type: FieldType) -> bool:
    return isinstance(field_type, OneOf) and (
        len(field_type.members) == 2 and all(one in field_type.members for one in _CATCH_ALL)
    )


def _check_add_wildcard(operation: Operation) -> Iterator[Problem]:
    statement = operation.statement
    if operation.wildcard is Wildcard.ABSENT:
        yield _problem(statement, "Cannot add wildcard, as the submitted schema lacks a wildcard")
    elif operation.wildcard is Wildcard.PENDING:
        here = ("migrations", statement.number)
        remove = Suggestion("Remove the duplicate `add_wildcard` migration", here, "")
        yield _problem(statement, "Cannot add a wildcard twice", remove)
