"""A large file that is removed is freed piece by piece, and never under somebody who reads it."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from faunadb.disk.files import FREED_AT_ONCE_BYTES_MAX, DirectoryFiles

SIZE_BYTES = FREED_AT_ONCE_BYTES_MAX + 1


@pytest.fixture
def large(tmp_path: Path) -> Path:
    path = tmp_path / "snap" / "data.mdb"
    path.parent.mkdir()
    with path.open("wb") as file:
        file.truncate(SIZE_BYTES)
    return path


def bytes_left_by_removal(path: Path) -> int:
    """A descriptor of `O_PATH` sees the size of a file and is no reader of it."""
    witness = os.open(path, os.O_PATH)
    try:
        with closing(DirectoryFiles(path.parent.parent)) as files:
            files.remove(path.parent.name)
        assert not path.parent.exists()
        return os.fstat(witness).st_size
    finally:
        os.close(witness)


def test_a_large_file_is_freed_before_its_last_close(large: Path) -> None:
    assert 0 == bytes_left_by_removal(large)


def test_a_snapshot_that_is_being_sent_stays_whole(large: Path) -> None:
    with large.open("rb"):
        assert SIZE_BYTES == bytes_left_by_removal(large)


def test_a_file_with_another_name_stays_whole(large: Path, tmp_path: Path) -> None:
    (tmp_path / "kept").hardlink_to(large)

    assert SIZE_BYTES == bytes_left_by_removal(large)
