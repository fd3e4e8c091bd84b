"""Fixtures for all unit tests of the database."""

import random
from collections.abc import Iterator

import pytest

from faunadb.cache import MEMO
from support.fql.batch_modes import begin_batches_at
from support.fql.column_cache import cache_small_collections
from support.system_trust import small_system_trust, unrelated_ca_file  # noqa: F401 - fixtures


@pytest.fixture(autouse=True)
def _restore_memo_limit() -> Iterator[None]:
    """Undo the cache size that a member sets for its process, which would affect later tests."""
    bytes_max = MEMO.bytes_max
    yield
    MEMO.bytes_max = bytes_max
    MEMO.shrink(bytes_max)


@pytest.fixture
def small_batches(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let batches begin at three rows, so that a test with few documents reaches them.

    A generated test keeps the product's thresholds for its odd seeds.
    """
    if "seed" not in request.fixturenames or request.getfixturevalue("seed") % 2 == 0:
        begin_batches_at(monkeypatch, 3)


@pytest.fixture
def column_cache(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each `EngineStore` a cache with the mode that `seeds_and_caches` has chosen, if any."""
    if request.param:
        cache_small_collections(monkeypatch, random.Random(request.node.name), request.param)
