"""Column caches that hold the small collections of tests, and that are cold, warm or tiny."""

import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from faunadb.fql.executor import aggregates
from faunadb.fql.executor.arrays import ordering
from faunadb.fql.executor.batches import control
from faunadb.fql.lookups import cached as matches
from faunadb.fql.lookups import operators
from faunadb.store import row_blocks
from faunadb.store.columns import cache, reading, segments
from support.effort import IS_SMALL
from support.fql.engine_store import EngineStore

MODES = ("cold", "warm", "tiny")
TINY_BYTES = 12_000  # Two or three segments of a few documents.


def cache_small_collections(patch: pytest.MonkeyPatch, rng: random.Random, mode: str) -> None:
    """Let each `EngineStore` use its cache for any collection, with segments of a few documents."""
    patch.setattr(EngineStore, "cache_mode", mode)
    patch.setattr(EngineStore, "cache_bytes_max", TINY_BYTES if mode == "tiny" else 10**9)
    for module, name, sizes in (
        (control, "BATCH_ROWS", (1, 2, 3, 7)),
        (reading, "FIRST_BLOCK_ROWS", (1, 2)),
        (reading, "LARGE_ROWS", (1, 1, 4)),
        (cache, "PATCHED_ROWS_MIN", (2, 1024, 1024)),
        (reading, "SCANNED_PER_LOOKUP", (4, 1000)),
        (reading, "FREE_PATCHED_ROWS", (0, 256, 256)),
        (reading, "SMALL_PART", (4, 1000, 1000)),
        (segments, "ROWS_MAX", (4, 16, 1000)),
        (cache, "WRITES_MIN", (8, 64)),
        (ordering, "RANKED_VALUES_MAX", (2, 2048, 2048)),
        (row_blocks, "CACHED_FROM_LOOKUPS", (0, 3)),
        (row_blocks, "RUN_WEIGHT_MIN", (0, 0, 3)),
        (reading, "VECTOR_RUN_MIN", (0, 0, 3)),
        (row_blocks, "RUN_ROWS_MAX", (5, 1000)),
        (operators, "CACHED_FROM_ENTRIES", (0, 1, 3)),
        (matches, "ENTRIES_PER_SEGMENT", (0, 0, 1)),
        (aggregates, "MANY_GROUPS", (0, 0, 512)),
        (aggregates, "JOINED_ROWS", (20, 1000)),
    ):
        patch.setattr(module, name, rng.choice(sizes))


@contextmanager
def cached(rng: random.Random, mode: str = "warm") -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        cache_small_collections(patch, rng, mode)
        yield


def seeds_and_caches(seeds: range, *, small: str = "") -> Callable[[Any], Any]:
    """Return a decorator that runs a test for each `seed` without a cache, and again with one.

    The modes take turns. At the small effort, only one seed is repeated, with the mode `small`.
    """
    count = bool(small) if IS_SMALL else max(len(seeds), len(MODES))
    cases = [pytest.param(seed, "", id=str(seed)) for seed in seeds]
    for seed in range(seeds.start, seeds.start + count):
        mode = small if IS_SMALL else MODES[seed % len(MODES)]
        cases.append(pytest.param(seed, mode, id=f"{seed}-{mode}"))
    for_each = pytest.mark.parametrize(("seed", "column_cache"), cases, indirect=["column_cache"])
    return lambda test: for_each(pytest.mark.usefixtures("column_cache")(test))
