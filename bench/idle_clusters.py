"""Benchmark of the resources that the operator uses while its clusters are idle.

    make bench NAME=idle_clusters ARGS="[--clusters 200] [--settle 330] [--seconds 300] [--keep]"

A real operator process runs against a real etcd and kube-apiserver. Each cluster has three fake
members that implement only the admin API (`tests/support/k8s/fake_admin_api.py`), each on its own
TLS address. The operator creates the clusters, which are then left alone. After `--settle` seconds
the benchmark measures the operator's resident memory, its calls in the API server's audit log, and
its reconcile durations. With `--keep`, the result is saved to
`bench/results/<date>-idle-clusters.json`.
"""

import argparse
import asyncio
import datetime as dt
import json
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from bench import calibrate

from faunadb.syscalls import cpu_time_s
from support.k8s.apiserver import ApiServer, free_ports, process, standalone_api_server
from support.k8s.fake_admin_api import FakeAdminApi, fake_admin_api
from support.k8s.fake_cluster import NAME, resource

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
NAMESPACE = "idle-{:03d}"
GOALS = {"resident_mib": 150.0, "api_calls_per_s": 1.0, "pass_p99_s": 1.0}
HISTOGRAM = "fauna_operator_reconcile_duration_seconds_bucket"
IDLE_EVERY_S = 20.0  # polling interval of the fakes, whose API calls are not counted
READY_S_MAX = 3600.0
CREATE_CONCURRENCY = 6


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--clusters", type=int, default=200)
    parser.add_argument(
        "--settle", type=float, default=330.0, help="idle seconds before the measurement"
    )
    parser.add_argument("--seconds", type=float, default=300.0, help="duration of the measurement")
    parser.add_argument("--keep", action="store_true", help="write the result to bench/results")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="bench-idle-") as folder:
        figures = run(Path(folder), options.clusters, options.settle, options.seconds)
    text = json.dumps(figures, indent=1)
    if options.save_result:
        today = dt.datetime.now(dt.UTC).date()
        (RESULTS / f"{today}-idle-clusters.json").write_text(text + "\n")
    print(text)


def run(folder: Path, clusters: int, warmup_s: float, seconds: float) -> dict[str, Any]:
    """Start the API server and the operator, run the benchmark and return its result."""
    with standalone_api_server(folder) as bare, ExitStack() as stack:
        (port,) = free_ports(1)
        command = [
            *(sys.executable, "-m", "fauna_operator", "run", f"--health-port={port}"),
            f"--kubeconfig={bare.kubeconfig('program')}",
        ]
        log = folder / "operator.log"

        def start() -> subprocess.Popen[bytes]:
            return stack.enter_context(process(command, log, PYTHONPATH=str(ROOT / "operator")))

        operator = Operator(start, port)
        try:
            return asyncio.run(measure(bare, operator, clusters, warmup_s, seconds))
        finally:
            print(log.read_text()[-1500:], file=sys.stderr)


class Operator:
    """The operator process, restarted after an exit as a Deployment would do."""

    def __init__(self, start: Callable[[], subprocess.Popen[bytes]], port: int) -> None:
        self._start = start
        self._running = start()
        self.port = port
        self.restarts = 0

    @property
    def pid(self) -> int:
        """The PID of the current process."""
        return self._running.pid

    def restart_if_exited(self) -> None:
        """Restart the operator if it has exited, for example because it was starved of CPU."""
        if self._running.poll() is not None:
            self.restarts += 1
            self._running = self._start()


async def measure(
    bare: ApiServer, operator: Operator, clusters: int, warmup_s: float, seconds: float
) -> dict[str, Any]:
    """Create the clusters, wait until they are ready and idle, and measure the operator."""
    async with fake_admin_api(bare.kubeconfig("script")) as fakes:
        start_s = time.monotonic()
        await create_clusters(bare, fakes, operator, clusters)
        creation_s = time.monotonic() - start_s
        fakes.poll_interval_s = IDLE_EVERY_S
        await asyncio.sleep(warmup_s)
        pid, port, restarts = operator.pid, operator.port, operator.restarts
        audit_offset, buckets_before, cpu_s = (
            bare.audit_log_bytes,
            reconcile_buckets(port),
            cpu_time_s(pid),
        )
        memory = []
        start_s = time.monotonic()
        while time.monotonic() - start_s < seconds:
            await asyncio.sleep(5.0)
            memory.append(resident_mib(pid))
        elapsed_s = time.monotonic() - start_s
        api_calls = await asyncio.to_thread(bare.calls, audit_offset)
        buckets, used_s = reconcile_buckets(port) - buckets_before, cpu_time_s(pid) - cpu_s
        machine = calibrate.measure(bare.folder)
    figures = {
        "resident_mib": round(max(memory), 1),
        "api_calls_per_s": round(api_calls.total() / elapsed_s, 3),
        "pass_p99_s": quantile(buckets, 0.99),
    }
    return {
        "clusters": clusters,
        "seconds": round(elapsed_s, 1),
        "goals": GOALS,
        "figures": figures,
        "reached": all(figures[name] <= goal for name, goal in GOALS.items()),
        "passes": buckets[float("inf")],
        "processor_percent": round(100 * used_s / elapsed_s, 1),
        "from_nothing_to_all_ready_s": round(creation_s, 1),
        "operator_ended_while_they_were_made": restarts,
        "api_calls": dict(api_calls.most_common()),
        "machine": machine,
    }


async def create_clusters(
    bare: ApiServer, fakes: FakeAdminApi, operator: Operator, clusters: int
) -> None:
    """Create clusters, `CREATE_CONCURRENCY` at a time, and wait until all are ready."""
    created, last_progress_s = 0, 0.0
    async with asyncio.timeout(READY_S_MAX):
        while (ready := fakes.ready_count()) < clusters:
            operator.restart_if_exited()
            while created < min(clusters, ready + CREATE_CONCURRENCY):
                create_cluster(bare, NAMESPACE.format(created))
                created += 1
            if time.monotonic() - last_progress_s > 10:
                last_progress_s = time.monotonic()
                print(f"{ready} of {clusters} clusters are ready", file=sys.stderr)
            await asyncio.sleep(0.2)


def create_cluster(bare: ApiServer, namespace_name: str) -> None:
    """Create a namespace and a FaunaCluster in it."""
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace_name}}
    bare.call("POST", "/api/v1/namespaces", namespace)
    manifest = resource()
    manifest["metadata"] = {"name": NAME, "namespace": namespace_name}
    path = f"/apis/fauna.dev/v1beta1/namespaces/{namespace_name}/faunaclusters"
    bare.call("POST", path, manifest)


def resident_mib(pid: int) -> float:
    """Return the resident memory of a process."""
    match = re.search(r"VmRSS:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert match is not None
    return int(match[1]) / 1024


def reconcile_buckets(port: int) -> Counter[float]:
    """Return the operator's reconcile duration histogram as cumulative counts by upper bound."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=30) as response:
        text = response.read().decode()
    pattern = re.compile(HISTOGRAM + r'\{le="([^"]+)"\} (\S+)')
    return Counter({float(bound): int(float(count)) for bound, count in pattern.findall(text)})


def quantile(buckets: Counter[float], fraction: float) -> float:
    """Return the lowest bucket bound that covers `fraction` of all reconciles."""
    return min(
        bound for bound, count in buckets.items() if count >= fraction * buckets[float("inf")]
    )


if __name__ == "__main__":
    main()
