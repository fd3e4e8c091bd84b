"""The selection of the plain evaluator and of batch sizes, for tests of the batch executor."""

import random
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from faunadb.fql.executor import subqueries
from faunadb.fql.executor.batches import control, documents, filters
from faunadb.fql.optimizer import groups, predicates
from faunadb.fql.planner.choice import Race
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.stdlib import arrays
from faunadb.model.codec import QueryResponse
from faunadb.store import row_blocks
from faunadb.store.keyspace import blocks
from faunadb.store.writes.effects import Effects
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate

_THRESHOLDS = {
    name: getattr(control, name)
    for name in ("SUBQUERY_ROWS_MIN", "BATCH_ROWS_MIN", "COMPUTED_ROWS_MIN")
}
_SIZES = (
    (filters, "AHEAD_ROW_STEPS", (0, 256, 256)),
    (subqueries, "SETS_MAX", (2, 64)),
    (subqueries, "GROWTH", (2, 8)),
    (arrays, "SEARCHED_BY_ROW", ((0, 1), (3, 64))),
    (groups, "ENTRIES_MAX", (2, 64)),
    (row_blocks, "DECODER_FROM_ROWS", (0, 5, 64)),
    (row_blocks, "NEARBY_IDS_MIN", (2, 24)),
    (blocks, "BLOCK_PAIRS_MAX", (3, 16, 512)),
)


@contextmanager
def plain_evaluator() -> Iterator[None]:
    """Let the queries inside the block run without batches."""
    initialize = Runtime.__post_init__

    def without_batches(rt: Runtime) -> None:
        initialize(rt)
        rt.is_batched = False

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Runtime, "__post_init__", without_batches)
        yield


@contextmanager
def without_rivals() -> Iterator[None]:
    """Let each read inside the block use only the index that the planner prefers."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Race, "__new__", lambda cls, options: cls._make([options[:1]]))
        yield


def begin_batches_at(patch: pytest.MonkeyPatch, rows: int) -> None:
    """Let every kind of work run in batches from `rows` rows on."""
    for name in _THRESHOLDS:
        patch.setattr(control, name, rows)


@contextmanager
def without_proofs() -> Iterator[None]:
    """Let the read predicates judge each document of the queries inside the block."""
    with pytest.MonkeyPatch.context() as patch:
        for module in (documents, predicates):
            patch.setattr(module, "is_granted", lambda *_: False)
        yield


@contextmanager
def random_sizes(rng: random.Random) -> Iterator[None]:
    """Choose the sizes of batches and blocks for the queries inside the block."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(control, "BATCH_ROWS", rng.choice((1, 2, 7, 512, 512)))
        rows = rng.choice((1, 3, None))
        for name, default in _THRESHOLDS.items():
            patch.setattr(control, name, rows or default)
        for module, name, sizes in _SIZES:
            patch.setattr(module, name, rng.choice(sizes))
        yield


@contextmanager
def counted_calls() -> Iterator[Counter[str]]:
    """Count the functions that the plain evaluator calls, and the reads that it repeats."""
    counts = Counter[str]()
    call = Runtime.call
    by_row = control.by_row

    def counted_call(*args: Any) -> Any:
        counts["calls"] += 1
        return call(*args)

    def counted_read(rt: Runtime, *args: Any) -> Any:
        counts["repetitions"] += rt.is_batched is None
        return by_row(rt, *args)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Runtime, "call", counted_call)
        patch.setattr(control, "by_row", counted_read)
        yield counts


def may_write(text: str) -> str:
    """Return a query with the same result that is not provably read-only, so it has no surplus."""
    return f"if (false) T.create({{}})\n{text}"


def assert_same_as_plain(
    store: EngineStore, text: str, who: str = "server"
) -> tuple[QueryResponse, Effects]:
    """Compare a query's response and writes with those of the plain evaluator, and return them."""
    found, effects = evaluate(store, text, who)
    with plain_evaluator():
        plain, expected = evaluate(store, text, who)
        # A batch of subqueries uses one index. A rival may find a document on which a filter fails.
        if plain.http_status == 400 and plain.data != found.data:
            with without_rivals():
                plain, expected = evaluate(store, text, who)
    note = f"{who}: {text}"
    assert plain.data == found.data, note
    assert plain.http_status == found.http_status, note
    assert plain.summary == found.summary, note
    assert (expected.writes, expected.deferred) == (effects.writes, effects.deferred), note
    return found, effects
