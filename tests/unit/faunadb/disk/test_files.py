"""Tests that removing a large file truncates it in steps, unless it is still in use."""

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
    """Remove the file's directory and return the size that the unlinked file still has.

    An `O_PATH` descriptor can report the size without counting as a reader of the file.
    """
    fd = os.open(path, os.O_PATH)
    try:
        with closing(DirectoryFiles(path.parent.parent)) as files:
            files.remove(path.parent.name)
        assert not path.parent.exists()
        return os.fstat(fd).st_size
    finally:
        os.close(fd)


@pytest.mark.needs_linux
def test_large_file_is_truncated_on_removal(large: Path) -> None:
    assert 0 == bytes_left_by_removal(large)


def test_file_that_is_being_read_is_not_truncated(large: Path) -> None:
    with large.open("rb"):
        assert SIZE_BYTES == bytes_left_by_removal(large)


def test_file_with_hard_link_is_not_truncated(large: Path, tmp_path: Path) -> None:
    (tmp_path / "kept").hardlink_to(large)

    assert SIZE_BYTES == bytes_left_by_removal(large)
