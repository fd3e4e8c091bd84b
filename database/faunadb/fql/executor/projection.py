"""What `value { a, b: .c }` gives for each kind of value.

Traps: null and scalars pass through unchanged, but not as elements. Those of arrays and sets are
mapped, sets lazily: a null or a missing document among them is an error.
"""

from typing import Any

from faunadb.fql.executor.sets import MapSet
from faunadb.fql.runtime.documents import read
from faunadb.fql.runtime.state import (
    Collection,
    Doc,
    EventSource,
    Lambda,
    Module,
    Runtime,
    SetValue,
)


def project(rt: Runtime, value: Any, function: Lambda) -> Any:
    """Apply a projection."""
    kind = type(value)
    if kind is dict or kind is Module or kind is Collection:
        return rt.call(function, (value,))
    if kind is Doc:
        return None if read(rt, value) is None else rt.call(function, (value,))
    if kind is list:
        return [rt.call(function, (item,)) for item in value]
    if isinstance(value, SetValue):
        return MapSet(value, function, rt.explicit_at, value.size)
    if kind is EventSource:
        return EventSource(
            MapSet(value.source, function, rt.explicit_at, value.source.size), value.fields
        )
    return value
