"""The definition of an index that would serve a set, for the hint `missing_index`. It is pure."""

from collections.abc import Sequence

from msgspec.structs import replace

from faunadb.fql.fsl.index_text import index_text
from faunadb.fql.planner.choice import Between, Constraint, OneOf, choose
from faunadb.model.schema import IndexDefinition, IndexStatus, IndexValue


def missing_index(
    existing: Sequence[IndexDefinition],
    constraints: Sequence[Constraint],
    order: Sequence[IndexValue],
) -> str | None:
    """Return an index in the schema language, or None if none helps or it is already defined."""
    terms = tuple(dict.fromkeys(one.path for one in constraints if type(one) is OneOf))
    ranges = [IndexValue(one.path) for one in constraints if type(one) is Between]
    values = tuple(order or ranges[:1])
    if any((index.terms, index.values) == (terms, values) for index in existing):
        return None
    index = IndexDefinition(0, "", terms, values, IndexStatus.COMPLETE, queryable=True, collation=0)
    if choose([index], constraints, order) is None:
        return None
    words = [str(path.parts[-1]) for path in index.paths]
    name = "by" + "".join(w[0].upper() + w[1:] for w in words if w.isidentifier() and w.isascii())
    while any(name == one.name for one in existing) or name == "byId":
        name += "2"
    return index_text(replace(index, name=name))
