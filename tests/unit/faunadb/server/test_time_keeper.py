"""The CLOCK file, which carries cluster time across a restart within one boot."""

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.disk.files import DirectoryFiles
from faunadb.node.cluster.steady_time import SteadyTime
from faunadb.server.process.log import Logger
from faunadb.server.time_keeper import CLOCK_FILE, TimeKeeper
from support.node.cluster import START_US, Clock

HELD = SteadyTime(START_US).steered(START_US + 3_600_000_000, 0)


def keeper(files: DirectoryFiles, boot_id: str, uptime_s: float) -> TimeKeeper:
    return TimeKeeper(files, boot_id, Clock(lambda: uptime_s), Logger("text", "m1"))


@pytest.fixture
def files(tmp_path: Path) -> Iterator[DirectoryFiles]:
    """A directory in which a member saved `HELD` at an uptime of 100 s."""
    with contextlib.closing(DirectoryFiles(tmp_path)) as files:
        asyncio.run(keeper(files, "boot", 100).record(HELD))
        yield files


def test_time_continues_within_the_same_boot(files: DirectoryFiles) -> None:
    assert HELD.after(60_000_000) == keeper(files, "boot", 160).load()


def test_time_from_another_boot_is_ignored(files: DirectoryFiles) -> None:
    assert keeper(files, "other boot", 160).load() is None
    assert keeper(files, "boot", 99).load() is None


def test_damaged_or_missing_file_is_ignored(files: DirectoryFiles, tmp_path: Path) -> None:
    path = tmp_path / CLOCK_FILE
    path.write_bytes(path.read_bytes()[:-1])
    assert keeper(files, "boot", 160).load() is None
    path.unlink()

    assert keeper(files, "boot", 160).load() is None
