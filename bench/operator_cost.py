"""Benchmark of the operator's CPU time, memory and requests, against a simulated Kubernetes.

    make bench NAME=operator_cost ARGS="--output bench/results/operator-cost.json"

The operator is a real process. The API server and the members are those of
`bench.simulated_kubernetes`, and each cluster has three members and no backups. `--python` selects
the interpreter of another checkout, for a comparison.
"""

import argparse
import asyncio
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median_low

import uvloop
from bench.compare import results
from bench.compare.measure import Row, cpu_s
from bench.simulated_kubernetes import SimulatedKubernetes

from fauna_operator.controllers.cluster.reconciler import IDLE_S
from fauna_operator.manager.resync import RESYNC_INTERVAL_S
from fauna_operator.model.conditions import is_ready
from fauna_operator.model.objects import Object
from support.k8s.apiserver import free_ports, process

CHANGES = 30
FEW_NODES, MANY_NODES = 6, 506
NEW_CLUSTERS = 50
QUIET_S = 5.0  # without a write, after which the operator counts as settled
WAITING_S = 15.0
IDLE_REQUESTS_MAX = 40  # of two resyncs, apart from the further pages of their lists


@dataclass(frozen=True)
class Operator:
    """A running operator, and the Kubernetes that it manages."""

    process: subprocess.Popen[bytes]
    kubernetes: SimulatedKubernetes

    def usage(self) -> tuple[float, int]:
        """Return the CPU time in seconds and the requests since the operator started."""
        return cpu_s(self.process.pid), self.kubernetes.requests.total()

    def usage_since(self, before: tuple[float, int]) -> tuple[float, int]:
        """Return the difference to an earlier `usage`."""
        used_s, requests = self.usage()
        return used_s - before[0], requests - before[1]

    def peak_mib(self) -> int:
        """Return the largest resident size so far."""
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) >> 10

    async def settle(self) -> None:
        """Wait until each status has all pods, and nothing has been written for `QUIET_S`."""
        while True:
            assert self.process.poll() is None, "the operator has exited"
            is_quiet = time.monotonic() > self.kubernetes.written_at_s + QUIET_S
            if is_quiet and all(map(_reports_all_pods, self.kubernetes.clusters())):
                return
            await asyncio.sleep(0.5)


def _reports_all_pods(cluster: Object) -> bool:
    """Return whether the operator has found each member on a node, or unschedulable."""
    members = cluster.get("status", {}).get("members", ())
    return len([each for each in members if each["node"] or each["state"] == "Unschedulable"]) == 3


@asynccontextmanager
async def running(python: str, clusters: int, nodes: int) -> AsyncIterator[Operator]:
    """Start an operator with healthy clusters, and wait until it has reconciled them all."""
    with tempfile.TemporaryDirectory() as folder:
        kubernetes = SimulatedKubernetes(Path(folder), nodes)
        for number in range(clusters):
            await kubernetes.add_healthy_cluster(f"healthy-{number}")
        async with kubernetes.serving() as kubeconfig:
            options = f"--health-port={free_ports(1)[0]}", f"--kubeconfig={kubeconfig}"
            log = Path(folder) / "operator.log"
            with process([python, "-m", "fauna_operator", "run", *options], log) as started:
                operator = Operator(started, kubernetes)
                await operator.settle()
                yield operator
                text = log.read_text()
                assert started.poll() is None, text
                assert "continuing as a standby" not in text, "the machine is too busy"
        assert sum(map(is_ready, kubernetes.clusters())) == clusters, text


async def measure_change(python: str, nodes: int) -> Row:
    """Return the cost of a change that needs no action. Medians leave out the resync."""
    async with running(python, 1, nodes) as operator:
        costs = []
        for number in range(CHANGES):
            before = operator.usage()
            operator.kubernetes.annotate("healthy-0", str(number))
            seen = before[1]
            while (requests := operator.usage()[1]) != seen or requests == before[1]:
                seen = requests
                await asyncio.sleep(0.5)
            costs.append(operator.usage_since(before))
    used_s, requests = map(median_low, zip(*costs, strict=True))
    return {"nodes": nodes, "cpu_ms": round(1000 * used_s, 1), "requests": requests}


async def measure_creation(python: str) -> Row:
    """Return the cost of creating clusters that cannot be scheduled, and then of their waiting."""
    async with running(python, 1, FEW_NODES) as operator:
        before = operator.usage()
        for number in range(NEW_CLUSTERS):
            operator.kubernetes.add_unschedulable_cluster(f"new-{number}")
        await operator.settle()
        used_s, requests = operator.usage_since(before)
        await asyncio.sleep(RESYNC_INTERVAL_S)  # The next resync finds the new Services.
        await operator.settle()
        before = operator.usage()
        await asyncio.sleep(WAITING_S)
        waiting_s, waiting_requests = operator.usage_since(before)
    return {
        "clusters": NEW_CLUSTERS,
        "cpu_s": round(used_s, 1),
        "requests": requests,
        "waiting_millicores": round(1000 * waiting_s / WAITING_S),
        "waiting_requests_per_s": round(waiting_requests / WAITING_S, 1),
    }


async def measure_fleet(python: str, clusters: int) -> Row:
    """Return the cost of one resync interval with healthy clusters."""
    async with running(python, clusters, max(FEW_NODES, clusters // 2)) as operator:
        await asyncio.sleep(2 * IDLE_S)  # until every cluster has a cached observation
        before = operator.usage()
        await asyncio.sleep(RESYNC_INTERVAL_S)
        used_s, requests = operator.usage_since(before)
        assert requests < IDLE_REQUESTS_MAX + clusters, "the machine is too busy to let it idle"
        return {
            "clusters": clusters,
            "idle_millicores": round(1000 * used_s / RESYNC_INTERVAL_S),
            "idle_requests_per_s": round(requests / RESYNC_INTERVAL_S, 1),
            "peak_mib": operator.peak_mib(),
        }


async def measure(python: str, part: str) -> object:
    """Run one part of the benchmark."""
    if part == "change":
        return [await measure_change(python, nodes) for nodes in (FEW_NODES, MANY_NODES)]
    if part == "creation":
        return await measure_creation(python)
    return await measure_fleet(python, int(part))


def main() -> None:
    """Run the parts, and add each result to the output."""
    parser = argparse.ArgumentParser(description=__doc__)
    parts = ["change", "creation", "10", "30", "100"]
    parser.add_argument("parts", nargs="*", default=parts, help="a number is a count of clusters")
    parser.add_argument("--python", default=sys.executable)
    parser.add_argument("--output", type=Path)
    arguments = parser.parse_args()
    commit = results.commit_of(Path(arguments.python).parent)
    for part in arguments.parts:
        result = results.origin() | {"commit": commit}
        result["figures"] = uvloop.run(measure(arguments.python, part))
        print(part, json.dumps(result))
        if arguments.output:
            results.save(arguments.output, part, result)


if __name__ == "__main__":
    main()
