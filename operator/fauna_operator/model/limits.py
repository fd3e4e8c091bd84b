"""The size limits of the text and the lists that the operator reports, and of a spec.

Users, tenants and members choose much of what ends up in a status, an Event, a metric or the log.
"""

from collections.abc import Mapping
from itertools import chain, islice
from typing import Any

TEXT_BYTES_MAX = 1_000  # the API server rejects an Event whose note exceeds 1 KiB
LIST_ITEMS_MAX = 256
VERBATIM_FIELDS = ("podTemplate", "proven")  # copies of a spec, from which Jobs are rendered
# Kubernetes does not limit the free-form parts of a spec, and every reconcile copies them.
SPEC_VALUES_MAX = 10_000
SPEC_DEPTH_MAX = 32


def truncated(text: str, bytes_max: int = TEXT_BYTES_MAX) -> str:
    """Return the longest prefix of `text` that has at most `bytes_max` bytes in UTF-8.

    >>> truncated("añb", 2), truncated("añb", 3)
    ('a', 'añ')
    """
    return text[:bytes_max].encode(errors="replace")[:bytes_max].decode(errors="ignore")


def bounded(value: Any) -> Any:
    """Return a JSON value with every string and every list cut to its limit."""
    if isinstance(value, str):
        return truncated(value)
    if isinstance(value, list | tuple):
        return type(value)(map(bounded, value[:LIST_ITEMS_MAX]))
    if isinstance(value, Mapping):
        return {k: each if k in VERBATIM_FIELDS else bounded(each) for k, each in value.items()}
    return value


def is_oversized(spec: Mapping[str, Any]) -> bool:
    """Return whether a spec has too many values or too many levels of nesting.

    >>> is_oversized({"a": [{"b": 1}] * 100}), is_oversized({"a": [{"b": 1}] * 5_000})
    (False, True)
    """
    level: list[Any] = [spec]
    remaining = SPEC_VALUES_MAX
    for _ in range(SPEC_DEPTH_MAX):
        containers = (each for each in level if isinstance(each, dict | list))
        values = (each.values() if isinstance(each, dict) else each for each in containers)
        level = list(islice(chain.from_iterable(values), remaining + 1))
        remaining -= len(level)
        if not level or remaining < 0:
            break
    return bool(level)
