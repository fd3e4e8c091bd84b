"""Fixtures for all unit tests of the database."""

from collections.abc import Iterator

import pytest

from faunadb.cache import MEMO


@pytest.fixture(autouse=True)
def _restore_memo_limit() -> Iterator[None]:
    """Undo the cache size that a member sets for its process, which would affect later tests."""
    bytes_max = MEMO.bytes_max
    yield
    MEMO.bytes_max = bytes_max
    MEMO.shrink(bytes_max)
