"""Measurement of the work that a query really does, whatever its statistics show to its caller."""

import sys
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple
from unittest.mock import patch

from faunadb.fql import evaluate
from faunadb.store.row_blocks import DocumentBlock, DocumentLookup, EntryBlock
from faunadb.store.rows import IndexRows
from faunadb.store.writes.buffer import Buffer
from support.fql.engine_store import EngineStore


class Work(NamedTuple):
    """The steps of a query, the documents and the keys that it read, its plan and its response."""

    steps: int
    documents: int
    keys: int
    plan: tuple[tuple[str, str, str], ...]
    response: dict[str, Any]


def measure(store: EngineStore, text: str, who: str = "admin", **options: Any) -> Work:
    """Run a query without committing it. `options` are those of `EngineStore.query`."""
    live_pairs, visible, stats = Buffer.live_pairs, Buffer.visible, evaluate.reported_stats
    first_entry = IndexRows.first_entry
    read_block: dict[type, Any] = {kind: kind.read for kind in (DocumentBlock, EntryBlock)}
    fetch_documents = DocumentLookup.fetch
    keys, totals = [0], []

    def scan(*args: Any, **kwargs: Any) -> Iterator[Any]:
        for pair in live_pairs(*args, **kwargs):
            keys[0] += 1
            yield pair

    def get(*args: Any) -> Any:
        keys[0] += 1
        return visible(*args)

    def first(rows: IndexRows) -> Any:
        before = keys[0]
        entry = first_entry(rows)
        keys[0] += entry is not None and keys[0] == before  # Otherwise `scan` has counted it.
        return entry

    def record_block(block: Any, end: int) -> None:
        # The pairs of a block that has no function to record them have come from `scan`.
        keys[0] += 0 if block._record is None else end - block.read_count
        read_block[type(block)](block, end)

    def fetch(lookup: DocumentLookup, ids: Any) -> Any:
        keys[0] += len(ids)
        return fetch_documents(lookup, ids)

    def record(rt: Any, steps: int) -> Any:
        totals.append((steps, rt.reads, tuple(rt.plan)))
        return stats(rt, steps)

    with (
        patch.multiple(Buffer, live_pairs=scan, visible=get),
        patch.object(IndexRows, "first_entry", first),
        patch.object(DocumentBlock, "read", record_block),
        patch.object(EntryBlock, "read", record_block),
        patch.object(DocumentLookup, "fetch", fetch),
        patch.object(evaluate, "reported_stats", record),
    ):
        response = store.query(text, who, commit=False, **options)
    steps, documents, plan = totals[-1]
    return Work(steps, documents, keys[0], plan, response)


def count_calls(run: Callable[[], Any]) -> int:
    """Return the calls of Python and C functions that `run` makes.

    Unlike steps and keys, they include planning, authorization and the overhead of each batch.
    """
    count = 0

    def on_event(_frame: Any, event: str, _argument: Any) -> None:
        nonlocal count
        count += event in ("call", "c_call")

    sys.setprofile(on_event)
    try:
        run()
    finally:
        sys.setprofile(None)
    return count
