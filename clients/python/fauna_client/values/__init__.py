"""Types for the FQL values that have no Python equivalent, and for query results.

Numbers, strings, booleans, null, arrays, objects, times, dates, bytes and UUIDs map to standard
Python types. The types in this package are frozen and compare by value.
"""

from fauna_client.values.documents import Document, Reference
from fauna_client.values.results import (
    Event,
    EventSource,
    FeedPage,
    LiveResult,
    LiveSnapshot,
    Page,
    Result,
    SetCursor,
    T_co,
)
from fauna_client.values.scalars import Module, Moment, StoredUUID

__all__ = [
    "Document",
    "Event",
    "EventSource",
    "FeedPage",
    "LiveResult",
    "LiveSnapshot",
    "Module",
    "Moment",
    "Page",
    "Reference",
    "Result",
    "SetCursor",
    "StoredUUID",
    "T_co",
]
