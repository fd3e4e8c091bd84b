"""Tests of the pacer, and of the pace of outgoing snapshots in virtual time."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from faunadb.disk.stream.outgoing import Purpose
from faunadb.server.storage import block_reader
from faunadb.server.storage.pacer import BACKUP_SHARE_MIN, FULL_SHARE, Pacer


def test_task_yields_although_it_hides_the_saturation_of_the_member() -> None:
    pacer = Pacer()
    for _ in range(4):
        pacer.utilization = 1 - 1 / (1 + pacer.pause_s(1.0, BACKUP_SHARE_MIN))

    assert 1 - BACKUP_SHARE_MIN == pytest.approx(pacer.utilization)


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
    pacer.utilization = utilization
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
