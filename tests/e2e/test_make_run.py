"""`make run` and `make down` on a machine that has no cluster."""

import os
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from devcluster.leftovers import assert_same, traces
from devcluster.paths import REPOSITORY
from support.e2e import run_output

# The test starts its own cluster, and compares the state of the whole machine.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]

TIMEOUT_S = 1200.0


@dataclass(frozen=True)
class Checkout:
    """Runs `make` with the `.run` directory redirected into `folder`."""

    folder: Path

    def make(self, target: str) -> str:
        """Run a target and return its output. Print the longest interval without output."""
        started = last_output = time.monotonic()
        silence, lines = 0.0, []
        with subprocess.Popen(
            ["make", "--no-print-directory", target],
            cwd=REPOSITORY,
            env={**os.environ, "FAUNA_RUN": str(self.folder / ".run")},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            watchdog = threading.Timer(TIMEOUT_S, process.kill)
            watchdog.start()
            assert process.stdout is not None
            for line in process.stdout:
                silence = max(silence, time.monotonic() - last_output)
                last_output = time.monotonic()
                lines.append(line)
            watchdog.cancel()
        assert process.returncode == 0, "".join(lines)
        took = time.monotonic() - started
        print(f"\nmake {target}: {took:.1f} s, never silent for more than {silence:.1f} s")
        return "".join(lines)


@pytest.fixture
def checkout(tmp_path: Path) -> Iterator[Checkout]:
    run_output.fake_checkout(tmp_path)
    found = Checkout(tmp_path)
    yield found
    found.make("down")


def test_make_run_works_and_make_down_leaves_nothing(checkout: Checkout) -> None:
    before = traces()

    output = checkout.make("run")
    print(*(line for line in output.splitlines() if "apply to Ready" in line))
    run_output.assert_output_is_correct(output, checkout.folder)
    checkout.make("down")

    assert_same(before)
