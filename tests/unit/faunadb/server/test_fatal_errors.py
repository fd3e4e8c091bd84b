"""Tests of the fatal errors after which a member rebuilds its state (safety rule 18)."""

import errno
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from faunadb.disk.ports import DATA_NAME
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.server.process import exit_codes
from faunadb.server.runtime import RunningMember

FAILED_STATE_WRITE = OSError(errno.EIO, "state: mdb_txn_commit", DATA_NAME)


@pytest.mark.parametrize(
    ("error", "free_bytes", "expected"),
    [
        (Corrupt("state", "damaged"), 2**30, ["rebuild", 78]),
        (UnsupportedFormat("too-new", "intact"), 2**30, [78]),
        (FAILED_STATE_WRITE, 2**30, ["rebuild", 74]),
        (FAILED_STATE_WRITE, 0, [74]),
        (OSError(errno.EIO, "the log"), 2**30, [74]),
    ],
    ids=["damage", "newer-format", "failed-write", "full-volume", "other-file"],
)
def test_state_is_rebuilt_only_if_it_is_suspect(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    error: Exception,
    free_bytes: int,
    expected: list[object],
) -> None:
    steps: list[object] = []
    monkeypatch.setattr(os, "_exit", steps.append)
    monkeypatch.setattr(exit_codes, "TERMINATION_MESSAGE", tmp_path / "absent")
    directory = SimpleNamespace(invalidate_state=lambda: steps.append("rebuild"))
    member: Any = SimpleNamespace(directory=directory, _free_bytes=lambda: free_bytes)

    RunningMember.fatal(member, error)

    assert steps == expected
