"""Tests of the pacer, and of the pace of outgoing snapshots in virtual time."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from faunadb.disk.stream.outgoing import Purpose
from faunadb.node.overload.pacer import BACKUP_SHARE_MIN, FULL_SHARE, WRITE_SHARE_MIN, Pacer
from faunadb.server.storage import block_reader


def test_task_yields_although_it_hides_the_saturation_of_the_member() -> None:
    pacer = Pacer()
    for _ in range(4):
        pacer.update(1 - pacer.share(BACKUP_SHARE_MIN))

    assert pacer.share(BACKUP_SHARE_MIN) == BACKUP_SHARE_MIN


@pytest.mark.parametrize(
    ("queries", "unpaced_writes", "share"),
    [(0.0, 0.7, 1.0), (0.0, 1.0, 0.8), (0.5, 0.6, 0.5), (0.9, 0.6, WRITE_SHARE_MIN)],
)
def test_background_writes_settle_at_the_time_that_the_queries_leave(
    queries: float, unpaced_writes: float, share: float
) -> None:
    pacer = Pacer()
    for _ in range(10):
        pacer.update(min(1.0, queries + unpaced_writes * pacer.write_share))

    assert share == pytest.approx(pacer.write_share, abs=0.01)


@pytest.mark.parametrize(
    ("purpose", "utilization", "entries_bytes", "share"),
    [
        (Purpose.BACKUP, 0.0, 0, FULL_SHARE),
        (Purpose.BACKUP, 0.6, 0, 0.2),
        (Purpose.BACKUP, 1.0, 400, BACKUP_SHARE_MIN),
        (Purpose.BACKUP, 1.0, 600, FULL_SHARE),
        (Purpose.MEMBER, 1.0, 0, FULL_SHARE),
    ],
)
def test_only_a_backup_that_is_ahead_of_the_writes_yields(
    purpose: Purpose,
    utilization: float,
    entries_bytes: int,
    share: float,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    read = SimpleNamespace(passed_bytes=1000, entries_bytes=entries_bytes)
    transfer = Mock(purpose=purpose, end_index=None, begin_block=lambda: read)
    pacer = Pacer()
    pacer.update(utilization)
    pauses_s: list[float] = []

    async def pause(seconds: float) -> None:
        pauses_s.append(seconds)
        transfer.end_index = 1 if len(pauses_s) == 5 else None

    async def send() -> list[bytes]:
        return [data async for data in reader.blocks(transfer)]

    monkeypatch.setattr(block_reader, "_run", lambda _: (b"", 1.0))
    monkeypatch.setattr(asyncio, "sleep", pause)
    reader = block_reader.BlockReader(pacer)
    work_s = len(asyncio.run(send()))
    reader.close()

    assert share == pytest.approx(work_s / (work_s + sum(pauses_s)))
