"""What may not happen to the schema of a protected database (schema.md §8)?

Whatever could lose data by one careless push: a collection, an index, history, documents that
would begin to expire. `Database` definitions carry the setting; children inherit it.
"""

from collections.abc import Iterator
from typing import Any

from faunadb.fql.runtime.errors import ConstraintFailure

Fields = dict[str, Any]
FOREVER = float("inf")


def collection_deletion_failure() -> ConstraintFailure:
    return _forbidden("Cannot delete collection", ())


def destructive_changes(before: Fields, after: Fields) -> Iterator[ConstraintFailure]:
    """Yield what of a change to a collection's definition is forbidden."""
    if any(layout not in _index_layouts(after) for layout in _index_layouts(before)):
        yield _forbidden("Cannot cause deletion of backing index", ())
    if _history_days(after) < _history_days(before):
        verb = "decrease" if "history_days" in after else "remove"
        yield _forbidden(f"Cannot {verb} `history_days` field", ("history_days",))
    old, new = before.get("ttl_days"), after.get("ttl_days")
    if new is not None and (old is None or new < old):
        verb = "remove" if old is None else "decrease"  # the original's words for adding it
        yield _forbidden(f"Cannot {verb} `ttl_days` field", ("ttl_days",))


def _forbidden(change: str, path: tuple[str, ...]) -> ConstraintFailure:
    text = "destructive change forbidden because database is in protected mode."
    return ((path,), f"{change}: {text}")


def _history_days(fields: Fields) -> float:
    days = fields.get("history_days", 0)
    return FOREVER if days is None else float(days)


def _index_layouts(fields: Fields) -> list[Any]:
    """Return what decides the entries of each index, whatever its name."""
    layouts = [
        (index.get("terms", []), index.get("values", []))
        for index in fields.get("indexes", {}).values()
    ]
    return layouts + [item["unique"] for item in fields.get("constraints", []) if "unique" in item]
