"""The size limits of the text and the lists that the operator reports.

Users, tenants and members choose much of what ends up in a status, an Event, a metric or the log.
"""

from collections.abc import Mapping
from typing import Any

TEXT_BYTES_MAX = 1_000  # the API server rejects an Event whose note exceeds 1 KiB
LIST_ITEMS_MAX = 256
VERBATIM_FIELDS = ("podTemplate",)  # a copy of a spec, from which Jobs are rendered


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
