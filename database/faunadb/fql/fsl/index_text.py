"""A compiled index as one line of the schema language, for hints and listings."""

import json
from collections.abc import Iterable

from faunadb.model.schema import IndexDefinition, IndexValue, Path


def index_text(index: IndexDefinition, aggregates: str = "") -> str:
    """Return a text such as `index byA { terms [.a]; values [desc(.b)] }` or `unique [.a]`.

    `aggregates` is a result of `aggregates_text`, or "" if the index has none.
    """
    if not index.name:
        return f"unique {_list(map(path_text, index.terms))}"
    parts = [f"terms {_list(map(path_text, index.terms))}"] if index.terms else []
    values = [
        f"desc({path_text(v.path)})" if v.descending else path_text(v.path) for v in index.values
    ]
    parts += [f"values {_list(values)}"] if values else []
    if index.text is not None:
        parts += [f"text {_list(map(path_text, index.text.paths))}"]
        parts += [f'language "{index.text.language}"'] if index.text.language else []
    parts += [aggregates] if aggregates else []
    return f"index {index.name} {{ {'; '.join(parts)} }}"


def aggregates_text(sums: Iterable[IndexValue]) -> str:
    """Return a text such as `aggregates [count, sum(.a)]`."""
    return f"aggregates {_list(['count', *(f'sum({path_text(one.path)})' for one in sums)])}"


def _list(items: Iterable[str]) -> str:
    return f"[{', '.join(items)}]"


def path_text(path: Path) -> str:
    """Return a text such as `.a.b` or `mva(.a)`."""
    text = "".join(
        f".{part}" if isinstance(part, str) and part.isidentifier() else f"[{json.dumps(part)}]"
        for part in path.parts
    )
    text = "." + text.removeprefix(".")
    return f"mva({text})" if path.mva else text
