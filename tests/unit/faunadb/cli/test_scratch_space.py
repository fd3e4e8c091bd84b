"""Tests that each command checks for disk space before it writes any data.

`test_restore_database.py` has those of the restore of one database.
"""

import json
import signal
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from faunadb.backup.space import LIMIT_VARIABLE, RESERVED_VARIABLE
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.cli.main import commands
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from support.backup import CLUSTER_ID
from support.backup.history import History

MEMBERS = f"--members=m1:1 --tls-dir=DIR --cluster-id={CLUSTER_ID}"
WITH_SCRATCH = (
    f"create {MEMBERS} --backup-id=b2 --verify=restore --allow-existing",
    f"verify --cluster-id={CLUSTER_ID} --backup-id=b2 --restore",
)
RESTORE = f"restore --cluster-id={'ab' * 16} --incarnation=1 --member-id=1 --name=m1"


@pytest.fixture(autouse=True)
def history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> History:
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    monkeypatch.setattr(LmdbEngines, "open", Mock(side_effect=AssertionError("data is written")))
    history = History(FolderObjectStore(tmp_path / "store"))
    history.write(1, 2).backup("b2", 2.5)
    return history


def failure(line: str, folder: Path, **environment: str) -> dict[str, str | int]:
    arguments = [*line.replace("=DIR", f"={folder}").split(), f"--store=file://{folder}/store"]
    runner = CliRunner(env=environment)
    outcome = runner.invoke(commands, ["backup", *arguments], catch_exceptions=False)
    return dict(json.loads(outcome.stderr.splitlines()[-1]))


@pytest.mark.parametrize("line", WITH_SCRATCH)
def test_command_asks_once_for_a_larger_reservation(line: str, tmp_path: Path) -> None:
    needed_bytes = failure(line, tmp_path, **{RESERVED_VARIABLE: "1"})["needed_bytes"]

    with pytest.raises(AssertionError, match="data is written"):
        failure(line, tmp_path, **{RESERVED_VARIABLE: str(needed_bytes)})


@pytest.mark.parametrize("line", WITH_SCRATCH)
def test_command_respects_the_size_limit_of_its_directory(line: str, tmp_path: Path) -> None:
    assert "only 10 are free" in str(failure(line, tmp_path, **{LIMIT_VARIABLE: "10"})["detail"])


@pytest.mark.parametrize("line", [*WITH_SCRATCH, f"{RESTORE} --data-dir=DIR/data"])
def test_command_refuses_a_file_system_that_is_too_small(
    line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("shutil.disk_usage", lambda _: Mock(free=10))
    monkeypatch.setattr(DirectoryFiles, "free_bytes", lambda _: 10)

    assert "only 10 are free" in str(failure(line, tmp_path)["detail"])
