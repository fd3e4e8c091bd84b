"""Tests of a log whose reader stalls or leaves."""

import json
import os
import socket
import subprocess
import sys
import tty

import pytest

from faunadb.server.process import log_output
from faunadb.server.process.log_output import LogOutput

SCRIPT = """
from faunadb.server.process.exit_codes import fail, halt
from faunadb.server.process.log import Logger
logger = Logger("json", "m")
logger.stop_blocking()
for number in range(200):
    logger.event("noise", text="x" * 9000)
    logger.audit("key.create", {"number": number})
print(flush=True)
"""


def terminal() -> tuple[int, int]:
    reader, writer = os.openpty()
    tty.setraw(writer)
    return reader, writer


OUTPUTS = {
    "pipe": os.pipe,
    "socket": lambda: [each.detach() for each in socket.socketpair()],
    "terminal": terminal,
}


@pytest.mark.parametrize("kind", ["ordinary", "audit"])
@pytest.mark.parametrize("name", OUTPUTS)
def test_every_line_is_written_in_order_or_reported(
    name: str, kind: log_output.Kind, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(log_output.BACKLOG_BYTES_MAX, kind, 50_000)
    reader, writer = OUTPUTS[name]()
    output = LogOutput(writer, lambda counts: f"{-counts[kind]}\n")

    for number in range(60):
        output.write(f"{number:<9000}\n", kind)
    output.drain(stall_s=0)

    assert output.dropped[kind] > 0
    with os.fdopen(reader, "rb") as lines, os.fdopen(writer, "wb"):
        expected = 0
        while expected < 60:
            number = int(lines.readline())
            assert number < 0 or number == expected
            expected += max(1, -number)


def test_lines_are_counted_after_the_reader_has_gone() -> None:
    reader, writer = os.pipe()
    output = LogOutput(writer, str)
    os.close(reader)
    os.close(writer)

    for _ in range(100):
        output.write("x" * 9000)
    output.drain()

    assert output.dropped["ordinary"] > 0


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "ending", ['logger.event("last")', 'fail(74, "last", "")', 'halt(74, "last", "")']
)
def test_audit_entries_and_the_last_line_reach_a_late_reader(ending: str) -> None:
    command = [sys.executable, "-c", SCRIPT + ending]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        process.stdout.readline()
        lines = [json.loads(line) for line in process.stderr]

    assert list(range(200)) == [line["number"] for line in lines if "number" in line]
    assert 200 == sum(line.get("ordinary", "text" in line) for line in lines)
    assert "last" in lines[-1].values()
