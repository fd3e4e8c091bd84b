"""Tests of restored, copied and surviving directories on real files (safety rule 16)."""

import dataclasses
import re
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random

import pytest

from faunadb.backup.restore import RestoreOptions, Restorer
from faunadb.cli.inspect_data import inspect_directory, summarize_directory
from faunadb.disk.directory import DataDirectory
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.errors import Corrupt
from faunadb.raft.entries import MemberId
from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.settings import Address, MemberSettings, RecoverSingle
from support.backup import CLUSTER_ID, apply_log, make_log, make_manifest, state_pairs
from support.disk.edit import edited_state
from support.store import MemoryKeyValue

OPTIONS = RestoreOptions(CLUSTER_ID, "monday", b"C" * 16, 1, 4, "orders-4")
STATE = MemoryKeyValue()
BACKUP = make_manifest(apply_log(STATE, make_log(3)))


@pytest.fixture
def restored(tmp_path: Path) -> Path:
    folder = tmp_path / "restored"
    with closing(DirectoryFiles(folder)) as files:
        engines, random_bytes = LmdbEngines(folder), Random(1).randbytes
        restorer = Restorer(files, engines, OPTIONS, random_bytes=random_bytes, created_us=1)
        restorer.run(BACKUP, [state_pairs(STATE)])
    return folder


@contextmanager
def started(folder: Path, *, recover: bool = False) -> Iterator[DataDirectory]:
    listen = Address("127.0.0.1", 0)
    settings = MemberSettings(folder, OPTIONS.cluster_id, 1, MemberId(4), OPTIONS.name, listen)
    if recover:
        settings = dataclasses.replace(settings, incarnation=2, recovery=RecoverSingle(1))
    opener = DirectoryOpener(settings)
    with closing(opener.files):
        opened = opener.open()
        assert opened is not None
        yield opened[0]
        opened[0].close_cleanly()


def lose_a_pair(folder: Path) -> None:
    """Damage the state so that only its hash shows it."""
    with edited_state(folder) as engine, engine.write() as writer:
        writer.delete_many([state_pairs(STATE)[0][0]])


def copy_of(folder: Path) -> Path:
    return Path(shutil.copytree(folder, folder.with_name("copy")))


def test_restored_directory_starts_from_its_checkpoint(restored: Path) -> None:
    report = inspect_directory(restored)
    with started(restored) as directory:
        assert state_pairs(STATE) == state_pairs(directory.engine)

    assert () == directory.notes
    assert ["state-1"] == [path.parent.name for path in restored.rglob("data.mdb")]
    assert (BACKUP.index, "state-1") == (
        report["checkpoint"]["index"],
        report["checkpoint"]["state"],
    )
    assert {"term": BACKUP.term, "index": BACKUP.index} == report["log"]["last"]
    assert [4] == report["configuration"]["voters"]


@pytest.mark.parametrize("was_stopped", [False, True])
def test_intact_copy_starts(
    restored: Path, was_stopped: bool, capfd: pytest.CaptureFixture[str]
) -> None:
    if was_stopped:
        with started(restored):
            pass

    with started(copy_of(restored)) as directory:
        assert state_pairs(STATE) == state_pairs(directory.engine)
        assert ([] if was_stopped else [True]) == ["verified" in note for note in directory.notes]

    progress = re.findall(
        r"state_verification.*?(reading the state(?!:)|\d+ %)", "".join(capfd.readouterr())
    )
    steps = ["reading the state", *(f"{percent} %" for percent in range(10, 100, 10))]
    assert ([] if was_stopped else steps) == progress


def test_copy_of_a_running_member_is_verified(restored: Path) -> None:
    lose_a_pair(restored)

    with pytest.raises(Corrupt, match="recorded state hash"), started(copy_of(restored)):
        pass


def test_quorum_recovery_refuses_a_damaged_state(restored: Path) -> None:
    """It keeps the incarnation and the state, so that another survivor can be chosen."""
    lose_a_pair(restored)

    with pytest.raises(Corrupt, match="recorded state hash"), started(restored, recover=True):
        pass
    report = inspect_directory(restored)
    assert (1, ["state-1"]) == (report["incarnation"], report["states"])


def test_inspection_reports_a_lost_checkpoint_record(restored: Path) -> None:
    (restored / "CHECKPOINT").write_bytes(bytes(100))

    assert "corrupt" == summarize_directory(restored).state
