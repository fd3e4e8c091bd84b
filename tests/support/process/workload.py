"""`faunadb workload run` as a process, against a cluster of member processes."""

import contextlib
import json
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.process.cluster import DIE_WITH_PARENT, PROGRAM, SECRET, Cluster, wait_until

RUN_S_MAX = 600.0


@dataclass(frozen=True)
class Workload:
    """A running command. `log` has its progress."""

    process: subprocess.Popen[bytes]
    log: Path

    def await_intervals(self, count: int) -> None:
        """Wait until the load has run for `count` more intervals."""

        def rows() -> int:
            assert self.process.poll() is None, self.log.read_text()
            return sum(line[:1].isdigit() for line in self.log.read_text().splitlines())

        target = rows() + count
        wait_until(lambda: rows() >= target, f"the workload shows {target} intervals", RUN_S_MAX)

    def report(self, limit_s: float = RUN_S_MAX) -> Any:
        """Wait for the command, and return its JSON output."""
        output, _ = self.process.communicate(timeout=limit_s)
        print(self.log.read_text())
        report = json.loads(output)
        assert (0 if report["passed"] else 1) == self.process.returncode
        return report


@contextlib.contextmanager
def workload(members: Cluster, *arguments: str, https: bool = False) -> Iterator[Workload]:
    """Start `faunadb workload run` with `arguments`, and kill it at the end."""
    endpoint = members.alive[0].address.endpoint.replace("http", "https" if https else "http")
    command = [*DIE_WITH_PARENT, *PROGRAM, "workload", "run", *arguments, "--output=json"]
    command += [
        f"--endpoint={endpoint}",
        f"--secret={SECRET}",
        f"--ca-file={members.folder}/tls/ca.crt",
    ]
    with (
        tempfile.NamedTemporaryFile(
            dir=members[1].log.parent, prefix="workload-", delete=False
        ) as log,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log) as process,
    ):
        try:
            yield Workload(process, Path(log.name))
        finally:
            process.kill()
