"""Progress output on a terminal and in a log."""

import io
import os
import re
import select
import termios
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

from devcluster.api import Json
from devcluster.deploy import Database, summary
from devcluster.failures import WaitTimeout
from devcluster.progress import Reporter

HANG_S = 60.0


class Clock:
    """A clock that the test sets."""

    now_s = 0.0

    def __call__(self) -> float:
        return self.now_s


class Terminal:
    """A pseudo-terminal with a reporter, and a minimal emulator of its screen."""

    def __init__(self) -> None:
        self.master, slave = os.openpty()
        self.stream = os.fdopen(slave, "w")
        self.clock = Clock()
        self.reporter = Reporter(self.stream, self.clock)
        self.output = ""
        self.resize(24, 80)

    def resize(self, rows: int, columns: int) -> None:
        termios.tcsetwinsize(self.master, (rows, columns))

    def screen(self) -> list[str]:
        """Return the lines that a user would see now."""
        os.write(self.stream.fileno(), b"\0")  # Marks the end of the output written until now.
        received = b""
        while b"\0" not in received:
            assert select.select([self.master], [], [], HANG_S)[0]
            received += os.read(self.master, 65536)
        self.output += received.decode().replace("\0", "")
        lines, row, column = [""], 0, 0
        for token in re.findall(r"\x1b\[.|.", self.output, re.DOTALL):
            if token == "\r":
                column = 0
            elif token == "\n":
                row += 1
                lines += [""] * (row + 1 - len(lines))
            elif token == "\x1b[A":
                row -= 1
            elif token == "\x1b[J":
                lines[row:] = [lines[row][:column]]
            else:
                lines[row] = lines[row][:column] + token + lines[row][column + 1 :]
                column += 1
        return [line for line in lines if line]


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> Iterator[Terminal]:
    monkeypatch.setenv("TERM", "xterm")
    opened = Terminal()
    yield opened
    opened.stream.close()
    os.close(opened.master)


@contextmanager
def step_in_thread(reporter: Reporter, title: str) -> Iterator[None]:
    """Keep a step running in another thread while the block runs."""
    started, finish = threading.Event(), threading.Event()

    def work() -> None:
        with reporter.stage(title):
            started.set()
            finish.wait(HANG_S)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        assert started.wait(HANG_S)
        yield
    finally:
        finish.set()
        thread.join()


def test_step_updates_one_line_in_place(terminal: Terminal) -> None:
    """A shorter text leaves nothing of the longer one behind."""
    with terminal.reporter.stage("orders") as step:
        step.detail = "waiting for\nthe operator"
        terminal.reporter.refresh()
        assert ["...    orders: waiting for the operator (0 s)"] == terminal.screen()
        step.detail, terminal.clock.now_s = "Running", 75
        terminal.reporter.refresh()
        assert ["...    orders: Running (1 min 15 s)"] == terminal.screen()

    assert ["ok     orders: Running (1 min 15 s)"] == terminal.screen()


def test_nested_and_concurrent_steps_stay_below_messages(terminal: Terminal) -> None:
    """Each running step has one line, and a nested step follows its parent."""
    reporter = terminal.reporter
    with reporter.stage("outer"), step_in_thread(reporter, "other"), reporter.stage("inner"):
        reporter.say("note")
        assert [
            "       note",
            "...    outer (0 s)",
            "...      inner (0 s)",
            "...    other (0 s)",
        ] == terminal.screen()

    ended = [f"ok     {title} (0 s)" for title in ("inner", "other", "outer")]
    assert ["       note", *ended] == terminal.screen()


@pytest.mark.parametrize("columns", [5, 20, 40])
def test_running_steps_fit_a_small_terminal(terminal: Terminal, columns: int) -> None:
    """A line that wraps or scrolls off the screen could not be erased."""
    terminal.resize(3, columns)
    with ExitStack() as steps:
        for _ in range(5):
            steps.enter_context(terminal.reporter.stage("x" * 50))
        assert [columns - 1] * 2 == [len(line) for line in terminal.screen()]


def test_redraw_keeps_output_of_other_code(terminal: Terminal) -> None:
    """A warning printed during a step stays on the screen."""
    with terminal.reporter.stage("build"):
        print("a warning from another library", file=terminal.stream, flush=True)

    assert ["a warning from another library", "ok     build (0 s)"] == terminal.screen()


def test_dumb_terminal_gets_log_format(terminal: Terminal, monkeypatch: pytest.MonkeyPatch) -> None:
    """It does not support cursor movement."""
    monkeypatch.setenv("TERM", "dumb")
    with terminal.reporter.stage("build"):
        assert [] == terminal.screen()

    assert ["ok     build (0 s)"] == terminal.screen()
    assert "\x1b" not in terminal.output


def test_log_gets_one_line_every_30_seconds_for_all_steps() -> None:
    """Neither more steps nor a changing detail add lines."""
    log, clock = io.StringIO(), Clock()
    reporter = Reporter(log, clock)
    clock.now_s = 1000  # Idle time before the first step does not count.
    with step_in_thread(reporter, "other"), reporter.stage("outer"), reporter.stage("a") as step:
        for second in range(1, 71):
            step.detail = f"part {second}"
            clock.now_s += 1
            reporter.refresh()

    assert [
        "...    a: part 30 (30 s) and 1 more",
        "...    a: part 60 (1 min 0 s) and 1 more",
        "ok     a: part 70 (1 min 10 s)",
        "ok     outer (1 min 10 s)",
        "ok     other (1 min 10 s)",
        "",
    ] == log.getvalue().split("\n")


@pytest.mark.slow
def test_running_step_is_refreshed_in_the_background(terminal: Terminal) -> None:
    """The caller may block without calling `refresh`."""
    with terminal.reporter.stage("build"):
        terminal.screen()
        terminal.clock.now_s = 7
        assert select.select([terminal.master], [], [], HANG_S)[0]
        terminal.reporter.refresh()  # Waits for the lock, and so for the end of that redraw.
        assert ["...    build (7 s)"] == terminal.screen()


def test_interrupted_step_is_reported_as_failed(terminal: Terminal) -> None:
    """The exception reaches the caller."""
    with pytest.raises(KeyboardInterrupt), terminal.reporter.stage("build"):
        raise KeyboardInterrupt

    assert ["FAILED build (0 s)"] == terminal.screen()


def test_conditions_appear_only_in_the_timeout_error(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The progress line has the phase and the member count."""
    message = "no node has enough memory " * 30
    condition = {"type": "Ready", "status": "False", "reason": "Pending", "message": message}
    status = {"phase": "Bootstrapping", "readyReplicas": 2, "conditions": [condition]}
    resource: Json = {"spec": {"replicas": 3}, "status": status}
    monkeypatch.setattr(Database, "resource", lambda _: resource)

    with pytest.raises(WaitTimeout, match=f"Ready=False Pending: {message}\nkind enforces Network"):
        Database(SimpleNamespace(provider="kind"), "default").await_ready(seconds_max=0)

    printed = capsys.readouterr().err
    assert "orders: Bootstrapping, 2 members ready (3 desired)" in printed
    assert "Ready=False" not in printed
    assert "waiting for the operator" == summary({"spec": {"replicas": 3}})
