"""Advice on indexes: the one that a hint suggests, and the predicates that none serves."""

from collections.abc import Sequence

from msgspec.structs import replace

from faunadb.fql.fsl.index_text import index_text, path_text
from faunadb.fql.planner.choice import Chooser, is_in_id_order, names_a_term
from faunadb.fql.planner.conditions import AllOf, AnyOf, Condition, Guard, condition_of
from faunadb.fql.planner.constraints import (
    EVERYTHING,
    ID,
    NOTHING,
    UNKNOWN,
    Between,
    Constraint,
    Formula,
    OneOf,
    all_of,
    any_of,
    members_of,
)
from faunadb.fql.planner.fields import follows_reference
from faunadb.fql.runtime.state import LambdaCode
from faunadb.model.schema import (
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    IndexValue,
    Path,
)
from faunadb.text import MESSAGE


def missing_index(
    existing: Sequence[IndexDefinition],
    constraints: Sequence[Constraint],
    order: Sequence[IndexValue],
) -> str | None:
    """Return an index in the schema language, or None if none helps or it is already defined."""
    terms = tuple(dict.fromkeys(one.path for one in constraints if type(one) is OneOf))
    ranges = [IndexValue(one.path) for one in constraints if type(one) is Between]
    values = tuple([IndexValue(one.path, one.descending) for one in order or ranges[:1]])
    if not (terms or values) or ID in terms:
        return None
    if any((index.terms, index.values) == (terms, values) for index in existing if not index.text):
        return None
    index = IndexDefinition(0, "", terms, values, IndexStatus.COMPLETE, queryable=True, collation=0)
    return index_text(replace(index, name=unused_name(index.paths, existing)))


def unused_name(paths: Sequence[Path], existing: Sequence[IndexDefinition]) -> str:
    """Return a name for a new index on `paths`."""
    words = [str(path.parts[-1]) for path in paths]
    name = "by" + "".join(w[0].upper() + w[1:] for w in words if w.isidentifier() and w.isascii())
    name = name if paths else "totals"
    while any(name == one.name for one in existing) or name == "byId":
        name += "2"
    return name


def field_list(formula: Formula, separator: str) -> str:
    """Return the fields that `formula` constrains, for a message."""
    paths = dict.fromkeys(one.path for one in formula.walk())
    return MESSAGE.join(separator, (f"`{path_text(path)}`" for path in paths))


def exposure_warning(coll: CollectionDefinition, predicate: LambdaCode) -> str | None:
    """Return why the reads under a read predicate examine hidden documents, or None if they do not.

    A predicate that compares an indexed field with a constant is reported only for a text index.
    """
    formula = _outline(coll, condition_of(predicate, is_role=True))
    chooser = Chooser([one for one in coll.indexes if one.paths and not one.text], is_in_id_order)
    if formula is EVERYTHING or chooser._replace(is_confined=True).choose(formula) is not None:
        return None
    if chooser.choose(formula) is None:
        reads = "Its reads"
        remedy = "Compare a stored, indexed field with a value such as `Query.identity()`."
        if not formula.is_open:
            remedy = f"Add an index that begins with {field_list(formula, ' and one with ')}."
        if formula.is_open or any(one.path.parts[1:] for one in formula.walk()):
            remedy += (
                " An index does not follow references, so store a copy of a referenced document's "
                "field in this document."
            )
    else:
        exposed = (one for one in coll.indexes if one.text and not names_a_term(formula, one))
        if (index := next(exposed, None)) is None:
            return None
        reads = f"Its searches in `{index.name}`"
        remedy = f"Add {field_list(formula, ' or ')} to the terms of that index."
    return (
        f"{reads} examine documents that it cannot read, which is slow and lets a caller infer "
        f"hidden values from response times. {remedy} "
        "See docs/how-to/query-plans.md#reads-under-a-role."
    )


def _outline(coll: CollectionDefinition, condition: Condition) -> Formula:
    """Return a formula with arbitrary values. It is `EVERYTHING` if no field matters."""
    if condition is None:
        return UNKNOWN
    if isinstance(condition, Guard):
        return EVERYTHING
    if isinstance(condition, AllOf | AnyOf):
        parts = [_outline(coll, part) for part in condition.parts]
        parts = [part for part in parts if part is not EVERYTHING]
        found = all_of(parts) if isinstance(condition, AllOf) else any_of(parts)
        return EVERYTHING if found is NOTHING or not parts else found
    path = condition.path if condition.path.parts else ID
    if path.parts[0] in coll.computed_field_names or follows_reference(coll, path):
        return UNKNOWN
    if condition.relation in ("above", "below", "starts with"):
        return Formula((Between(path, 0, 1),))
    if path.parts[1:] and path.parts[-1] == "id" and path.parts not in coll.indexed_paths:
        path = Path(path.parts[:-1])
    return Formula((OneOf(path, members_of([0]), is_own=not condition.operand.is_literal),))
