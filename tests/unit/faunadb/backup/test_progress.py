"""Tests of progress logging and bandwidth limiting for backups and restores."""

import threading
import time
from types import SimpleNamespace
from typing import Any

import pytest

from faunadb.backup.progress import Progress
from faunadb.backup.work import Measurement, Work


def test_progress_is_logged_while_the_work_is_blocked() -> None:
    """Each line repeats the current stage and the last reported byte count."""
    logged_three, lines = threading.Event(), list[tuple[str, dict[str, Any]]]()
    advanced = threading.Event()

    def log(event: str, **fields: Any) -> None:
        if event == "progress" and not advanced.is_set():
            return  # On a busy machine, the first interval can end before the work has begun.
        lines.append((event, fields))
        if len([each for each, _ in lines if each == "progress"]) == 3:
            logged_three.set()

    with Progress(log, every_s=0.01) as progress:
        progress.stage("upload", 4 << 20, parts=2)
        progress.advance(1 << 20)
        advanced.set()
        assert logged_three.wait(60), "no progress was logged"

    assert ("upload", {"parts": 2}) == lines[0]
    event, fields = lines[-1]
    assert ("progress", "upload", 1, 4, 25) == (
        event,
        *(fields[key] for key in ("stage", "done_mib", "total_mib", "percent")),
    )
    count = len(lines)
    time.sleep(0)
    assert count == len(lines), "progress was logged after the block ended"


@pytest.mark.slow
def test_bandwidth_limit_applies_to_each_stage() -> None:
    """Bandwidth that one stage leaves unused is not carried over to the next."""
    progress = Progress(lambda *_, **__: None, mib_s=100)
    time.sleep(0.2)
    started_s = time.monotonic()
    progress.stage("download")
    progress.advance(10 << 20)
    progress.stage("upload")
    for _ in range(10):
        progress.advance(1 << 20)
    assert time.monotonic() - started_s >= 0.2


def test_measurement_leaves_out_the_waits_for_the_bandwidth_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    elapsed_s: list[float] = []
    clock = SimpleNamespace(monotonic=lambda: sum(elapsed_s), sleep=elapsed_s.append)
    monkeypatch.setattr("faunadb.backup.progress.time", clock)
    progress = Progress(lambda *_, **__: None, mib_s=1)
    for _ in range(2):
        began_s = progress.busy_s()
        clock.sleep(1.5)
        progress.advance(10 << 20)
        progress.measure("read", Work(bytes=10 << 20), began_s)

    assert 20 == clock.monotonic()
    assert {"read": Measurement(bytes=20 << 20, milliseconds=3000)} == progress.measurements()
