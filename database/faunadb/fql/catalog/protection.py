"""What may not happen to the schema of a protected database (schema.md §8)?

Whatever could lose data by one careless push: a collection, an index, history, documents that
would begin to expire. `Database` definitions carry the setting; children inherit it.
"""

from collections.abc import Iterator
from typing import Any

from faunadb.fql.runtime.errors import Failure

Fields = dict[str, Any]
FOR_EVER = float("inf")


def deletes_collection() -> Failure:
    return _forbidden("Cannot delete collection", ())


def destructive(before: Fields, after: Fields) -> Iterator[Failure]:
    """Yield what of a change to a collection's definition is forbidden."""
    if any(shape not in _shapes(after) for shape in _shapes(before)):
        yield _forbidden("Cannot cause deletion of backing index", ())
    if _history(after) < _history(before):
        verb = "decrease" if "history_days" in after else "remove"
        yield _forbidden(f"Cannot {verb} `history_days` field", ("history_days",))
    old, new = before.get("ttl_days"), after.get("ttl_days")
    if new is not None and (old is None or new < old):
        verb = "remove" if old is None else "decrease"  # the original's words for adding it
        yield _forbidden(f"Cannot {verb} `ttl_days` field", ("ttl_days",))


def _forbidden(what: str, path: tuple[str, ...]) -> Failure:
    text = "destructive change forbidden because database is in protected mode."
    return ((path,), f"{what}: {text}")


def _history(fields: Fields) -> float:
    days = fields.get("history_days", 0)
    return FOR_EVER if days is None else float(days)


def _shapes(fields: Fields) -> list[Any]:
    """Return what decides the entries of each index, whatever its name."""
    found = [
        (index.get("terms", []), index.get("values", []))
        for index in fields.get("indexes", {}).values()
    ]
    return found + [item["unique"] for item in fields.get("constraints", []) if "unique" in item]
