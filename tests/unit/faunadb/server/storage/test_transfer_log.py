"""Tests of the log events of snapshot transfers."""

import json

import pytest

from faunadb.raft.entries import MemberId
from faunadb.server.process.log import Logger
from faunadb.server.storage.transfer_log import FAILURE_INTERVAL_S, TransferLog


def test_repeated_failures_are_counted_for_each_peer(capsys: pytest.CaptureFixture[str]) -> None:
    now_s = 0.0
    log = TransferLog(Logger("json", "m"), lambda: now_s)
    two, three = log.start(MemberId(2)), log.start(MemberId(3))
    for step in (two, two, three, two):
        log.failed("snapshot_send_failed", step, "full")
    now_s = FAILURE_INTERVAL_S
    log.failed("snapshot_send_failed", two, "full")

    lines = [json.loads(line) for line in capsys.readouterr().err.splitlines()]
    assert [(2, 1), (3, 1), (2, 3)] == [(line["peer"], line["count"]) for line in lines]
    assert FAILURE_INTERVAL_S == lines[-1]["duration_s"]
    assert "full" == lines[-1]["error"]
