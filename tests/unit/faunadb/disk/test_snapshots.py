"""Tests of how local snapshots are written and checked."""

import contextlib
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from faunadb.disk.files import DirectoryFile, DirectoryFiles
from faunadb.disk.snapshots import (
    CHUNK_BYTES,
    WRITEBACK_LAG_BYTES,
    write_paced,
)
from faunadb.errors import Corrupt
from faunadb_sim.disk import SimDisk, SimEngines
from support.disk.member import Storage


def member(number: int) -> Storage:
    storage = Storage(SimDisk(Random(number)), Random(number), member_id=number)
    storage.open()
    return storage


def test_paced_writes_limit_the_writeback_lag(tmp_path: Path) -> None:
    """Otherwise the final sync of a large file would take long enough to look like a hung disk."""

    class WritebackTracker(DirectoryFile):
        """A file that tracks how many bytes have been written out to the device."""

        out_bytes = 0

        def write_out(self, length: int, offset: int) -> None:
            assert self.out_bytes == offset
            self.out_bytes += length

    with (
        contextlib.closing(DirectoryFiles(tmp_path)) as files,
        contextlib.closing(WritebackTracker(files.open("large", create=True).fd)) as file,
    ):
        for at in range(0, 3 * WRITEBACK_LAG_BYTES, CHUNK_BYTES):
            write_paced(file, bytes(CHUNK_BYTES), at)
            assert min(file.size(), WRITEBACK_LAG_BYTES) == file.size() - file.out_bytes


def test_corrupt_copy_is_reported_as_corrupt_state() -> None:
    """The state is then rebuilt at the next start."""

    class FailingCheckEngines(SimEngines):
        """Engines whose integrity check always fails."""

        def check(self, path: str, check_cancelled: Callable[[], None]) -> int:
            raise Corrupt("snapshot", f"{path} does not match")

    storage = member(2)
    storage.disk.crash_process()
    storage.engines = FailingCheckEngines(storage.disk)
    storage.open()
    storage.append(1)
    storage.apply(1)

    with pytest.raises(Corrupt) as caught:
        storage.snapshot()

    assert "state" == caught.value.reason
