"""`faunadb workload` and the other client commands, run on this machine against a FaunaCluster."""

import json
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from devcluster.api import Json
from devcluster.commands import run, wait_for
from devcluster.deploy import Database
from support.process.cluster import DIE_WITH_PARENT, PROGRAM

COMMAND_S_MAX = 1800.0  # An index build and the checks read all orders of a long run.


def command_line(site: Database, *arguments: str, program: Sequence[str] = PROGRAM) -> list[str]:
    """Return a `faunadb` command that connects to `site` with the root secret."""
    return [
        *(*DIE_WITH_PARENT, *program, *arguments),
        f"--endpoint={site.endpoint()}",
        f"--secret={site.secret()}",
        f"--ca-file={site.ca_file()}",
    ]


def faunadb(site: Database, *arguments: str) -> str:
    """Run a client command and return its output. Raises `CommandFailed`."""
    return run(*command_line(site, *arguments), seconds_max=COMMAND_S_MAX)


class Mix:
    """The mixed workload in the background, which writes `stem`.log and `stem`.json.

    It can be started again once it has finished. Leaving the context kills it.
    """

    def __init__(self, stem: Path, *options: str, program: Sequence[str] = PROGRAM) -> None:
        self._program = program
        self._log, self._report = stem.with_suffix(".log"), stem.with_suffix(".json")
        self._options = ("--duration=24h", "--no-discover", "--output=json", *options)
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def start(self, site: Database) -> None:
        """Load any missing data, and return when the transactions begin."""
        command = command_line(
            site, "workload", "run", "mix", *self._options, program=self._program
        )
        with self._log.open("w") as log, self._report.open("w") as report:
            self._process = subprocess.Popen(command, stdout=report, stderr=log)
        wait_for("the workload", lambda: "DONE/S" in self._progress(), seconds_max=COMMAND_S_MAX)

    def intervals(self) -> list[tuple[float, int]]:
        """Return the transactions per second, and those failed or skipped, of each interval."""
        rows = (line.split() for line in self._progress().splitlines() if line[:1].isdigit())
        return [(float(row[2]), int(row[4]) + int(row[5])) for row in rows]

    def reasons(self, after: int, through: int) -> list[str]:
        """Return the lines of errors for a range of intervals, whose numbers start at 1."""
        intervals = re.split(r"(?m)^\d.*\n", self._progress())
        return "".join(intervals[after + 1 : through + 1]).splitlines()

    def finish(self) -> Json:
        """End the load, wait for the checks of the invariants, and return the report."""
        assert self._process is not None
        self._process.terminate()
        self._process.wait(COMMAND_S_MAX)
        report: Json = json.loads(self._report.read_text() or "{}")
        assert "passed" in report, self._log.read_text()
        return report

    def _progress(self) -> str:
        assert self._process is not None
        assert self._process.poll() is None, self._log.read_text()
        return self._log.read_text()
