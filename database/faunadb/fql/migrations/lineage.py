"""Field lineage: where each field of a migration comes from and where it ends up.

Statements name fields but carry no types, and a name can denote different fields over time. `trace`
therefore runs the statements in order on a tree of `Field` objects, which keep their identity when
they move. Each field then takes its type from its destination: its declaration in the submitted
schema, `Any` if it is dropped, or the union of the targets if it is split.

Tracing never fails and does not use the live schema, so it also works for a new collection. A field
that no statement creates is presumed to exist already. The checks verify these presumptions.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property

from faunadb.fql.migrations.declarations import Declaration
from faunadb.fql.migrations.statements import Statement
from faunadb.model.field_types import ANY, NULL, FieldType, ObjectOf, OneOf
from faunadb.model.migration_steps import FieldPath


@dataclass(eq=False)
class Field:
    """A field, followed through all the statements.

    A field ends in at most one of three ways: `dropped_by`, `split_into` or `overwritten_by`.
    Otherwise it stays in `parent` under `name`.
    """

    parent: Field | None = None
    name: str = ""
    receives_conflicts: bool = False
    """True if the field is the target of a `move_conflicts` or `move_wildcard`."""
    backfills: list[Statement] = field(default_factory=list)
    dropped_by: Statement | None = None
    split_into: Sequence[Field] = ()
    overwritten_by: Statement | None = None
    replacement: Field | None = None
    """The field that `overwritten_by` put in this field's place."""
    members: dict[str, Field] = field(default_factory=dict)
    """The nested fields that are tracked, by their current names."""
    initial_members: dict[str, Field] = field(default_factory=dict)
    """The fields that had those names before any statement changed them."""
    schema: Declaration | None = None
    """The submitted schema. Set on the document only."""

    def member(self, name: str) -> Field:
        """Return the nested field that currently has `name`, and track it from now on."""
        if name not in self.members:
            self.members[name] = self.initial_members[name] = Field(self, name)
        return self.members[name]

    def attach(self, name: str, member: Field) -> None:
        self.members[name] = member
        member.parent = self
        member.name = name

    @cached_property
    def declaration(self) -> Declaration | None:
        """The declaration at the field's destination, or None if it has no destination.

        Valid only after tracing has finished.
        """
        if self.parent is None:
            return self.schema
        if self.overwritten_by is not None:
            return None
        if self.dropped_by is not None:
            return Declaration(ANY, "Any")
        if self.split_into:
            union = OneOf((*[part.initial_type for part in self.split_into], NULL))
            texts = [part.type_text for part in self.split_into]
            return Declaration(union, " | ".join([*texts, "Null"]))
        outer = self.parent.declaration
        return None if outer is None else outer.members.get(self.name)

    @cached_property
    def initial_type(self) -> FieldType:
        """The type that the field must have before any statement changes its nested fields."""
        final = ANY if self.declaration is None else self.declaration.type
        if not isinstance(final, ObjectOf):
            return final
        types = dict(final.fields)
        for name, member in self.initial_members.items():
            if member.declaration is None:
                types.pop(name, None)
            else:
                types[name] = member.initial_type
        return ObjectOf(types, final.rest)

    @property
    def fill_value(self) -> str | None:
        """The expression for documents that lack the field: its backfill or else its default."""
        if self.backfills:
            return self.backfills[-1].value
        return None if self.declaration is None else self.declaration.default

    @property
    def type_text(self) -> str:
        return "Any" if self.declaration is None else self.declaration.type_text

    def is_backfilled_after(self, statement: Statement) -> bool:
        return any(backfill.number > statement.number for backfill in self.backfills)


class Wildcard(Enum):
    """The state of the top-level wildcard at some point in a migration."""

    ABSENT = auto()
    PRESENT = auto()
    PENDING = auto()
    """A later `add_wildcard` adds it. The live schema may have a wildcard already."""


@dataclass(frozen=True)
class Operand:
    """A path in a statement, with the field and the enclosing objects that it denoted then."""

    path: FieldPath
    field: Field
    ancestors: Sequence[Field]
    """The enclosing objects, outermost first, without the document."""

    def is_inside_discarded(self, statement: Statement) -> bool:
        """Return True if a later statement drops or backfills one of the enclosing objects."""
        return any(
            outer.dropped_by is not None or outer.is_backfilled_after(statement)
            for outer in self.ancestors
        )


@dataclass(frozen=True)
class Operation:
    """A statement and the fields that it acted on."""

    statement: Statement
    operands: Sequence[Operand]
    """One for each path. The target of a `move` or `split` holds the field that it received."""
    vacancy: Field | None
    """The empty field left at the first path, if the statement removed the field from there."""
    top_level: dict[str, Field]
    """The top-level fields at that point. Recorded for `move_wildcard` only."""
    wildcard: Wildcard
    """The state of the wildcard after the statement."""


@dataclass(frozen=True)
class Lineage:
    """The result of `trace`. `wildcard` is the state before the first statement."""

    document: Field
    submitted: Declaration
    operations: Sequence[Operation]
    wildcard: Wildcard

    @cached_property
    def named(self) -> frozenset[str]:
        """The top-level names that occur in the statements."""
        return frozenset(path[0] for one in self.operations for path in one.statement.paths)

    def initial_field(self, path: FieldPath) -> Field:
        """Return the field that was at `path` before the first statement."""
        found = self.document
        for name in path:
            found = found.initial_members.get(name) or Field()
        return found


def trace(statements: Sequence[Statement], submitted: Declaration) -> Lineage:
    """Run the statements and record their effect on every field."""
    document = Field(schema=submitted)
    mentioned = [path[0] for statement in reversed(statements) for path in statement.paths]
    for name in (*submitted.members, *mentioned):
        document.member(name)
    wildcards = _wildcard_states(statements, submitted)
    operations = []
    for statement, wildcard in zip(statements, wildcards[1:], strict=True):
        operands, vacancy = _run(document, statement)
        top_level = dict(document.members) if statement.kind == "move_wildcard" else {}
        operations.append(Operation(statement, operands, vacancy, top_level, wildcard))
    return Lineage(document, submitted, operations, wildcards[0])


def _wildcard_states(statements: Sequence[Statement], submitted: Declaration) -> list[Wildcard]:
    """Return the state before each statement, followed by the state after the last one."""
    states = [Wildcard.PRESENT if submitted.has_wildcard else Wildcard.ABSENT]
    for statement in reversed(statements):
        state = states[-1]
        if statement.kind == "move_wildcard":
            state = Wildcard.PRESENT
        elif statement.kind == "add_wildcard" and state is Wildcard.PRESENT:
            state = Wildcard.PENDING
        states.append(state)
    return states[::-1]


def _run(document: Field, statement: Statement) -> tuple[list[Operand], Field | None]:
    """Apply one statement. Return its operands and the vacancy that it leaves."""
    if not statement.paths:
        return [], None
    first, *targets = statement.paths
    if statement.kind == "add":
        return [_put(document, first, Field(), statement)], None
    source = _find(document, first)
    operands = [source]
    if statement.kind == "backfill":
        source.field.backfills.append(statement)
        return operands, None
    if statement.kind in ("move_conflicts", "move_wildcard"):
        source.field.receives_conflicts = True
        return operands, None
    vacancy = Field()
    _parent(document, source).attach(first[-1], vacancy)
    if statement.kind == "drop":
        source.field.dropped_by = statement
    elif statement.kind == "move":
        operands.append(_put(document, targets[0], source.field, statement))
        if targets[0] in (first[:depth] for depth in range(1, len(first))):
            # The field replaced an enclosing object, so its old path now leads into the field.
            inner = _find(document, first)
            operands[0], vacancy = Operand(first, source.field, inner.ancestors), inner.field
    else:
        parts = [_put(document, path, Field(), statement) for path in targets]
        source.field.split_into = [part.field for part in parts]
        operands += parts
    return operands, vacancy


def _find(document: Field, path: FieldPath) -> Operand:
    chain = [document]
    for name in path:
        chain.append(chain[-1].member(name))
    return Operand(path, chain[-1], chain[1:-1])


def _parent(document: Field, operand: Operand) -> Field:
    return operand.ancestors[-1] if operand.ancestors else document


def _put(document: Field, path: FieldPath, new: Field, statement: Statement) -> Operand:
    old = _find(document, path)
    old.field.overwritten_by = statement
    old.field.replacement = new
    _parent(document, old).attach(path[-1], new)
    return Operand(path, new, old.ancestors)
