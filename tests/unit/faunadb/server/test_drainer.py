"""Tests of the order of the steps in which a member hands over its clients."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from faunadb.server import drainer
from faunadb.server.drainer import Drainer


def test_drain_asks_clients_to_reconnect_waits_for_requests_and_expires(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> list[tuple[str | None, bool]]:
        loop, now_s = asyncio.get_running_loop(), 0.0
        monkeypatch.setattr(loop, "time", lambda: now_s)
        http: Any = SimpleNamespace(closing=False, in_flight={"request"})
        assert Drainer(http, 0, 15).state is None
        member, seen = Drainer(http, 5, 15), []
        member.before_removal()
        for now_s in (4, 6, 24, 26, 26 + drainer.RESUME_AFTER_S):  # noqa: B007 - the loop's clock
            member.before_removal()
            for _ in range(2):
                await asyncio.sleep(0)
            seen.append((member.state, http.closing))
        return seen

    assert [
        ("draining", False),
        ("draining", True),
        ("draining", True),
        ("drained", True),
        ("serving", False),
    ] == asyncio.run(main())
