"""Test harness for `faunadb.store`: an in-memory key-value store and a leader without Raft."""

from support.store.harness import (
    LEADER_TERM,
    LogEntry,
    StoreHarness,
    collection,
    compute_state_hash,
    delete_document,
    next_build_step,
    next_index_id,
    no_computed_fields,
    put_document,
)
from support.store.memory import Crash, MemoryKeyValue

__all__ = [
    "LEADER_TERM",
    "Crash",
    "LogEntry",
    "MemoryKeyValue",
    "StoreHarness",
    "collection",
    "compute_state_hash",
    "delete_document",
    "next_build_step",
    "next_index_id",
    "no_computed_fields",
    "put_document",
]
