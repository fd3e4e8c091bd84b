"""The definition of an index that would serve a set, for the hint `missing_index`. It is pure."""

import json
from collections.abc import Sequence

from faunadb.fql.planner.choice import Between, Constraint, OneOf, choose
from faunadb.model.schema import IndexDefinition, IndexStatus, IndexValue, Path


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
    parts = [f"terms [{', '.join(map(_path, terms))}]"] if terms else []
    texts = [f"desc({_path(one.path)})" if one.descending else _path(one.path) for one in values]
    parts += [f"values [{', '.join(texts)}]"] if values else []
    return f"index {name} {{ {'; '.join(parts)} }}"


def _path(path: Path) -> str:
    names = map(str, path.parts)
    text = "".join(f".{name}" if name.isidentifier() else f"[{json.dumps(name)}]" for name in names)
    text = "." + text.removeprefix(".")
    return f"mva({text})" if path.mva else text
