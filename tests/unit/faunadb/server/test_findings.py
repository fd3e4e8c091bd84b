"""Tests of whether a finding of damage reports that the member may have committed wrong data."""

import math
from contextlib import closing
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.recovery import Damage
from faunadb.server.monitoring.findings import Finding, Findings


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("history", "damage", "may_have_written"),
    [
        ("never led", Damage("state", 0), False),
        ("never led", Damage("state", 0, was_candidate=True), True),
        ("led until 100", Damage("state", 99), True),
        ("led until 100", Damage("state", 101), False),
        ("offloaded until 100", Damage("state", 99), True),
        ("offloaded until 100", Damage("state", 101), False),
        ("offloads", Damage("state", 199), True),
        ("leads", Damage("state", 199), True),
        ("leads", Damage("log"), False),
        ("unknown", Damage("state", 199), True),
    ],
)
async def test_finding_survives_restarts_and_reports_evaluated_writes_since_the_last_scrub(
    tmp_path: Path, history: str, damage: Damage, may_have_written: bool
) -> None:
    node = Mock(next_poll=Mock(side_effect=InterruptedError))
    node.member.leadership.started_count = int(history.startswith("le"))
    node.member.clock.monotonic_s.return_value = 1000
    offloaded_s = {"offloads": 999, "offloaded until 100": 900}.get(history, -math.inf)
    node.member.write_offload.started_s = offloaded_s
    node.member.leadership.leader = object() if history == "leads" else None
    with closing(DirectoryFiles(tmp_path)) as files:
        if history != "unknown":
            with pytest.raises(InterruptedError):
                await Findings(files, lambda: 100).track(node, (), Mock())
        files.make_directory("wal")

        Findings(files, lambda: 200).record(Mock(), damage)

        assert {Finding(damage.part, may_have_written): 200} == Findings(files, lambda: 300).found_s


@pytest.mark.anyio
async def test_damage_that_a_running_leader_finds_is_recorded_once(tmp_path: Path) -> None:
    node, logger = Mock(next_poll=AsyncMock(side_effect=[None, InterruptedError])), Mock()
    node.member.clock.monotonic_s.return_value = node.member.write_offload.started_s = 0
    with closing(DirectoryFiles(tmp_path)) as files:
        findings = Findings(files, lambda: 100)
        findings.pending = Damage("snapshot", 50)

        with pytest.raises(InterruptedError):
            await findings.track(node, {7}, logger)

        found = {each.part: each.may_have_written for each in Findings(files, lambda: 200).found_s}
    assert {"snapshot": True, "log": False} == found
    assert 2 == logger.event.call_count
