"""Tests that a state which crashes its reader or cannot be opened is rebuilt at startup."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from faunadb.disk.crash_marker import CRASHED
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngine, LmdbEngines
from faunadb.errors import Corrupt
from support.disk.member import StoredMember

CRASH_SCRIPT = """
import os, pathlib, signal, sys
from faunadb.disk.crash_marker import enable_crash_marker
enable_crash_marker(pathlib.Path(sys.argv[1]))
os.kill(os.getpid(), getattr(signal, sys.argv[2]))
"""


@pytest.fixture
def member(tmp_path: Path) -> Iterator[StoredMember]:
    """Provide a member on real files that has applied entries and then crashed."""
    files = DirectoryFiles(tmp_path)
    member = StoredMember(files, LmdbEngines(tmp_path), Random(1))
    member.open()
    member.vote()
    member.append(5)
    member.commit_and_apply()
    member.compact_log()
    member.append(5)
    member.commit_and_apply()
    member.crash()
    yield member
    files.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "verified"), [("SIGBUS", True), ("SIGABRT", True), ("SIGKILL", False)]
)
def test_state_is_verified_after_fatal_signal(
    member: StoredMember, tmp_path: Path, name: str, *, verified: bool
) -> None:
    """A signal such as SIGBUS causes one check. SIGKILL does not suggest a corrupt state."""
    process = subprocess.run(
        [sys.executable, "-c", CRASH_SCRIPT, str(tmp_path), name],
        env={"PYTHONPATH": ":".join(sys.path)},
        capture_output=True,
        check=False,
        timeout=60,
    )
    assert process.returncode < 0
    notes = member.open().notes
    member.crash()
    second_notes = member.open().notes
    member.crash()

    assert verified == any("the checkpoint is intact" in note for note in notes)
    assert () == second_notes
    assert [] == member.findings
    assert 0 == (tmp_path / CRASHED).stat().st_size


def test_state_that_cannot_be_opened_is_rebuilt(member: StoredMember, tmp_path: Path) -> None:
    """The log and the snapshot hold all the data, so startup succeeds."""
    data = next(tmp_path.glob("state-*/data.mdb"))
    data.write_bytes(data.read_bytes()[:8192])

    notes = member.open().notes
    member.crash()

    assert ["rebuilding"] == [note.rpartition(": ")[2] for note in notes]
    assert ["state"] == [each.part for each in member.findings]


def test_state_that_crashes_its_reader_does_not_crash_the_check_at_startup(
    member: StoredMember, tmp_path: Path
) -> None:
    """A damaged offset of a pair leads LMDB beyond the end of the file."""
    data = next(tmp_path.glob("state-*/data.mdb"))
    block = bytearray(data.read_bytes())
    for at in range(2 * 4096, len(block), 4096):
        block[at + 17] |= 0xF0  # the high byte of the first offset
    data.write_bytes(block)
    (tmp_path / CRASHED).write_text("Fatal Python error: Bus error")

    notes = member.open().notes
    member.crash()

    assert "of the LMDB database is corrupt" in notes[0]


@pytest.mark.parametrize("pages", [0, 1, 2, 50])
@pytest.mark.parametrize("use", ["read", "read_in_bulk", "write", "pin", "usage", "data_bytes"])
def test_state_that_is_truncated_while_open_raises_corrupt(
    tmp_path: Path, use: str, pages: int
) -> None:
    with closing(LmdbEngine(tmp_path, "state")) as engine:
        with engine.write() as writer:
            writer.put_many((b"k%06d" % n, bytes(1000)) for n in range(1000))
        data = tmp_path / "state/data.mdb"
        message = f"has {pages * 4096} bytes, expected {data.stat().st_size}"
        os.truncate(data, pages * 4096)

        with pytest.raises(Corrupt, match=message):
            getattr(engine, use)()


def test_invalid_page_raises_corrupt(member: StoredMember, tmp_path: Path) -> None:
    """Errors that LMDB detects itself are raised as `Corrupt`, by both `get` and `scan`."""
    path = next(tmp_path.glob("state-*"))
    engine = LmdbEngine(tmp_path, path.name)
    with engine.write() as writer:
        writer.put_many((b"k%06d" % n, bytes(100)) for n in range(10_000))
    engine.close()
    data = path / "data.mdb"
    block = bytearray(data.read_bytes())
    for at in range(3 * 4096, len(block), 4096):
        block[at + 10] = 0x40  # not a valid page type
    data.write_bytes(block)
    engine = LmdbEngine(tmp_path, path.name)

    with engine.read() as reader, pytest.raises(Corrupt, match="state: a page"):
        reader.get(b"k005000")
    with engine.read() as reader, pytest.raises(Corrupt, match="state: a page"):
        list(reader.scan(b"", None))
    engine.close()
