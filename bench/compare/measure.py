"""Single measurements: a run of the load generator, and the CPU time of server processes."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bench.compare import workloads
from bench.compare.other_load import recording_other_load
from bench.compare.programs import LOADGEN, install
from bench.compare.systems import System

from faunadb.syscalls import cpu_time_s
from support.process.cluster import DIE_WITH_PARENT

Row = dict[str, Any]  # one measurement in the result file
Observer = Callable[[Sequence[int]], AbstractContextManager[object]]
WARM_UP_S = 0.3
IDLE_SHARE_MAX = 0.15  # of one core, for all servers together
NEW_KEYS_PER_RUN = 10_000_000
DEFERRED_WORK_S = 0.3  # a server may store and sync a write after it has responded


def cpu_s(pid: int) -> float:
    """Return the CPU time of a process and all its descendants, including those that ended."""
    total_s = 0.0
    with suppress(OSError):  # a child may end at any time, and then counts for its parent
        total_s = cpu_time_s(pid)
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        total_s += (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
        total_s += sum(map(cpu_s, _children(pid)))
    return total_s


def _children(pid: int) -> Iterator[int]:
    for path in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):
            yield from map(int, path.read_text().split())


def wait_until_idle(pids: Sequence[int]) -> None:
    """Wait a few seconds at most for the background work that follows a start or a load."""
    for _ in range(10):
        before_s = sum(map(cpu_s, pids))
        time.sleep(DEFERRED_WORK_S)
        if sum(map(cpu_s, pids)) - before_s < IDLE_SHARE_MAX * DEFERRED_WORK_S:
            return


@dataclass
class Meter:
    """Measures a system whose collections each have `documents` documents.

    `observer` is entered around each measurement with the PIDs of the servers.
    """

    system: System
    documents: int
    seconds: float
    observer: Observer = nullcontext
    _runs: int = field(default=0, init=False)

    def load(self, *collections: str) -> None:
        keys = range(workloads.FIRST_KEY, workloads.FIRST_KEY + self.documents)
        for name in collections:
            self.system.load(name, [workloads.DOCUMENTS[name](key) for key in keys])
        self.settle()

    def settle(self) -> None:
        self.system.settle()
        wait_until_idle(self.system.pids)

    def run(self, name: str, clients: int, *, multiplexed: bool = False, rate: float = 0) -> Row:
        """Run a workload, in a closed loop or at `rate` requests per second."""
        workload = workloads.workloads(self.documents)[name]
        self._runs += 1
        job = self.system.job(workload, clients, multiplexed=multiplexed) | {
            "Clients": clients,
            "Seconds": self.seconds,
            "WarmUpSeconds": min(WARM_UP_S, self.seconds),
            "Rate": rate,
            "Keys": {
                "First": workloads.FIRST_KEY,
                "Count": self.documents,
                "FirstNew": workloads.FIRST_NEW_KEY + self._runs * NEW_KEYS_PER_RUN,
                "Categories": workloads.CATEGORIES,
                "Prices": workloads.PRICES,
                "Zipfian": workload.zipfian,
            },
        }
        row: Row = {"workload": name, "clients": clients, "multiplexed": multiplexed, "rate": rate}
        command, pipe = [*DIE_WITH_PARENT, str(install(LOADGEN))], subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as loadgen:
            try:
                exchange_line(loadgen, json.dumps(job))
                with self.cpu_per_operation(row):
                    row |= json.loads(exchange_line(loadgen, ""))
            finally:
                loadgen.kill()
        return row

    def once(self, name: str, action: Callable[[], None]) -> Row:
        """Measure an action on the entire collection. Each document counts as one operation."""
        row: Row = {"workload": name, "operations": self.documents, "errors": 0}
        self.settle()  # also because a process that ends has its CPU time rounded to 10 ms
        with self.cpu_per_operation(row):
            start_s = time.monotonic()
            action()
            row["seconds"] = time.monotonic() - start_s
            time.sleep(DEFERRED_WORK_S)
        return row

    @contextmanager
    def cpu_per_operation(self, row: Row) -> Iterator[None]:
        """Add the rate and the CPU times to `row`. The block sets `operations` and `seconds`."""
        pids = self.system.pids
        with self.observer(pids), recording_other_load(row):
            before = [cpu_s(pid) for pid in pids]
            yield
            spent = [cpu_s(pid) - start for pid, start in zip(pids, before, strict=True)]
        each_us = [round(seconds * 1e6 / max(1, row["operations"]), 3) for seconds in spent]
        row["per_second"] = round(row["operations"] / row["seconds"], 3)
        row["seconds"] = round(row["seconds"], 3)
        row["cpu_us"], row["member_cpu_us"] = round(sum(each_us), 3), each_us
        row["leader_cpu_us"] = each_us[0]


def exchange_line(loadgen: subprocess.Popen[str], line: str) -> str:
    assert loadgen.stdout is not None
    assert loadgen.stderr is not None
    print(line, file=loadgen.stdin, flush=True)
    response: str = loadgen.stdout.readline()
    assert response, loadgen.stderr.read()[-300:]
    return response
