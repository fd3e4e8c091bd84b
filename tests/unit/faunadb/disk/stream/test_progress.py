"""Tests of the estimated time until a snapshot ends."""

from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.progress import ESTIMATE_WINDOW_S, CopyProgress


def test_estimate_follows_a_resumption_a_stall_and_a_restart() -> None:
    now_s = 0.0
    progress = CopyProgress(Position(total_bytes=1000, done_bytes=500), lambda: now_s)
    assert progress.remaining_s is None

    now_s = 10.0
    progress.record(Position(applied=5, total_bytes=1000, done_bytes=600), 8)
    assert (40, 3) == (progress.remaining_s, progress.lag_entries)

    now_s += ESTIMATE_WINDOW_S
    assert progress.remaining_s is None

    progress.record(Position(total_bytes=2000, done_bytes=100, restarts=1), 0)
    now_s += 5
    assert 95 == progress.remaining_s
