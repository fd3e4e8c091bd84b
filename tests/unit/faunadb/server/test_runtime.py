"""The shutdown order of a running member."""

import asyncio
import gc
from pathlib import Path

import pytest

from faunadb.node.overload.pacer import Pacer
from faunadb.node.pipeline import Pipeline
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.dev import NoPeers, dev_settings
from faunadb.server.runtime import RunningMember
from faunadb.server.settings import Address


@pytest.mark.slow
def test_node_stops_before_the_snapshot_thread_is_joined(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In the other order, a copy that waits for an open write transaction never returns."""
    monkeypatch.setattr(gc, "freeze", lambda: None)
    monkeypatch.setattr(gc, "set_threshold", lambda *_: None)
    stopped: list[str] = []

    async def start_and_cancel() -> None:
        settings = dev_settings(tmp_path / "data", Address("localhost", 0), "secret")
        opener = DirectoryOpener(settings)
        running = RunningMember(
            settings,
            opener,
            opener.bootstrap(),
            NoPeers(),
            transfer=None,
            memory=MemoryBudget(),
            pipeline=Pipeline(),
            pacer=Pacer(),
        )
        with monkeypatch.context() as patch:
            patch.setattr(running.driver, "stop", lambda: stopped.append("driver"))
            patch.setattr(
                running.snapshots.block_reader, "close", lambda: stopped.append("snapshots")
            )
            task = asyncio.create_task(running.run())
            await asyncio.sleep(0.01)
            task.cancel()
            await asyncio.wait([task])
        running.close()

    asyncio.run(start_and_cancel())

    assert ["driver", "snapshots"] == stopped
