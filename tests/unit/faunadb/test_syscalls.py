"""The substitutes for missing system calls, and the refusal of `serve` to use the weaker ones."""

import errno
import fcntl
import os
import resource
from unittest.mock import Mock

import pytest

from faunadb import syscalls
from faunadb.cli import serve
from faunadb.server.process.exit_codes import USAGE


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """The two ways to sync a file on macOS."""
    calls = Mock()
    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.setattr(os, "fsync", calls.fsync)
    monkeypatch.setattr(syscalls, "fcntl", Mock(fcntl, F_FULLFSYNC=51, fcntl=calls.fcntl))
    return calls


def test_sync_flushes_the_drive_if_the_file_system_can(calls: Mock) -> None:
    calls.fcntl.side_effect = 0, OSError(errno.ENOTSUP, "")

    syscalls.sync_data(7)
    syscalls.sync_data(8)

    assert [("fcntl", (7, 51)), ("fcntl", (8, 51)), ("fsync", (8,))] == calls.mock_calls


def test_failed_flush_is_not_hidden_by_a_weaker_sync(calls: Mock) -> None:
    calls.fcntl.side_effect = OSError(errno.EIO, "lost")

    with pytest.raises(OSError, match="lost"):
        syscalls.sync_data(7)


def test_open_files_rise_although_the_hard_limit_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (256, 2**63 - 1))
    monkeypatch.setattr(resource, "setrlimit", Mock(side_effect=(ValueError, None)))

    assert 10_240 == syscalls.raise_open_files_limit()


@pytest.mark.needs_linux
def test_cpu_time_of_an_absent_process_is_an_error() -> None:
    with pytest.raises(OSError, match="Invalid argument"):
        syscalls.cpu_time_s(2**22 + 1)


@pytest.mark.parametrize(
    ("name", "substitute", "missing"),
    [
        ("time", object(), "CLOCK_BOOTTIME"),
        ("_LIBC", object(), "prctl"),
        ("sys", Mock(platform="darwin"), "RLIMIT_DATA"),
        ("resource.setrlimit", Mock(side_effect=ValueError), "RLIMIT_DATA"),
    ],
)
def test_serve_refuses_a_system_that_weakens_a_guarantee(
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    name: str,
    substitute: object,
    missing: str,
) -> None:
    monkeypatch.setattr(f"faunadb.syscalls.{name}", substitute)
    monkeypatch.setattr(serve, "_parse_options", Mock())

    with pytest.raises(SystemExit, match=str(USAGE)):
        serve.serve.callback()

    assert missing in capfd.readouterr().err
