"""What the tests of the store stand on: a map in memory, and a small world around it."""

from support.store.harness import (
    LEADER_TERM,
    LogEntry,
    World,
    collection,
    deleting,
    no_computed_fields,
    putting,
)
from support.store.memory import Crash, MemoryKeyValue

__all__ = [
    "LEADER_TERM",
    "Crash",
    "LogEntry",
    "MemoryKeyValue",
    "World",
    "collection",
    "deleting",
    "no_computed_fields",
    "putting",
]
