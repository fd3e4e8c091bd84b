"""Comparison with etcd 3.6: throughput and latency of durable writes and linearizable reads.

    make bench NAME=versus_etcd ARGS="[--seconds 4] [--clients 1 64 512] [--rounds 5]"

One Go program (`bench/loadgen`) drives both systems with the same connections, keys, value sizes
and timing. Each system runs three members on the same file system, and etcd uses its default fsync
settings. Only one system runs at a time, in the order A B B A, and each result is the median of its
runs.

A write stores 256 bytes: a put in etcd, and a document with one index, through FQL, in this
database. Reads are linearizable in both. The workload `half` writes at half of the peak rate that
the system just reached with the same number of clients, where p99 latency is meaningful. The result
is saved to `bench/results/<date>-etcd.json`.
"""

import argparse
import datetime as dt
import json
import os
import statistics
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import httpx
from bench import calibrate
from bench.cpu_per_write import CREATE_COLLECTION

from devcluster.tool_versions import GO, KUBERNETES_FROM_SOURCE
from devcluster.tools import ensure
from support.process.cluster import (
    DIE_WITH_PARENT,
    Cluster,
    MemberAddress,
    cluster,
    free_addresses,
    is_free,
    wait_until,
)

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
BENCH_DIR = Path(__file__).parent
SETUP_TIMEOUT_S = 60.0


@contextmanager
def etcd() -> Iterator[list[str]]:
    """Run a three-member etcd cluster and yield its client addresses, the leader's first."""
    program = ensure(KUBERNETES_FROM_SOURCE).with_name("etcd")  # 3.6; conda-forge has only 3.4
    member_addresses = free_addresses(3)
    peers = ",".join(f"m{p.id}=http://{p.host}:{p.peer_port}" for p in member_addresses)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-etcd-")))
        for p in member_addresses:
            client = f"http://{p.host}:{p.client_port}"
            args = {
                "--name": f"m{p.id}",
                "--data-dir": folder / f"data-{p.id}",
                "--listen-client-urls": client,
                "--advertise-client-urls": client,
                "--listen-peer-urls": f"http://{p.host}:{p.peer_port}",
                "--initial-advertise-peer-urls": f"http://{p.host}:{p.peer_port}",
                "--initial-cluster": peers,
                "--log-level": "error",
            }
            command = [
                *DIE_WITH_PARENT,
                str(program),
                *(f"{key}={value}" for key, value in args.items()),
            ]
            log = stack.enter_context((folder / f"{p.id}.log").open("wb"))
            member = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
            stack.callback(member.kill)
        for p in member_addresses:
            wait_until(partial(is_listening, p), "etcd listens")
        leader = wait_until(
            lambda: next(filter(is_etcd_leader, member_addresses), None), "etcd has a leader"
        )
        yield addresses(member_addresses, leader)


def is_etcd_leader(address: MemberAddress) -> bool:
    metrics = httpx.get(
        f"http://{address.host}:{address.client_port}/metrics",
        timeout=SETUP_TIMEOUT_S,
        trust_env=False,
    )
    return "etcd_server_is_leader 1" in metrics.text.splitlines()


def addresses(member_addresses: Sequence[MemberAddress], leader: MemberAddress) -> list[str]:
    """Return the client addresses, the leader's first, so that a single client avoids a hop."""
    return [
        f"{p.host}:{p.client_port}" for p in sorted(member_addresses, key=lambda p: p != leader)
    ]


def is_listening(address: MemberAddress) -> bool:
    return not is_free(address.host, address.client_port)


@contextmanager
def faunadb() -> Iterator[list[str]]:
    """Run a three-member cluster of this database and yield its addresses, the leader's first."""
    with cluster(3) as members:
        yield prepare_cluster(members)


def prepare_cluster(members: Cluster) -> list[str]:
    """Create the collection that the load generator uses and return the client addresses."""
    assert members.leader().query(CREATE_COLLECTION).status == 200
    members.wait_for_catch_up()
    return addresses([member.address for member in members.members], members.leader().address)


SYSTEMS: dict[str, Callable[[], Any]] = {"etcd": etcd, "faunadb": faunadb}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=4.0, help="duration of each measurement")
    parser.add_argument(
        "--clients", type=int, nargs="*", default=[1, 64, 512], help="client counts to measure"
    )
    parser.add_argument("--rounds", type=int, default=5, help="runs of each system")
    options = parser.parse_args()
    loadgen = build_loadgen()
    with tempfile.TemporaryDirectory() as folder:
        before = calibrate.measure(Path(folder))
    order = [name for n in range(options.rounds) for name in system_order(n)]
    runs = [run for name in order for run in measure(name, loadgen, options)]
    result: dict[str, Any] = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "yardstick": before,
        "load_average_1_min": round(os.getloadavg()[0], 2),
        "summary": summary(runs),
        "runs": runs,
    }
    RESULTS.mkdir(exist_ok=True)
    path = RESULTS / f"{result['date'].replace(':', '')[:15]}-etcd.json"
    path.write_text(json.dumps(result, indent=1) + "\n")
    print(f"written to {path.relative_to(ROOT)}")


def system_order(round_: int) -> Sequence[str]:
    """Return the systems in the order A B for even rounds and B A for odd rounds."""
    names = list(SYSTEMS)
    return names if round_ % 2 == 0 else names[::-1]


def build_loadgen() -> Path:
    """Compile the load generator if its sources have changed, and return its path."""
    target = ROOT / ".run" / "loadgen"
    sources = [BENCH_DIR / "loadgen" / name for name in ("main.go", "go.mod", "go.sum")]
    if not target.exists() or any(s.stat().st_mtime > target.stat().st_mtime for s in sources):
        target.parent.mkdir(exist_ok=True)
        command = [str(ensure(GO)), "build", "-trimpath", "-o", str(target), "."]
        subprocess.run(command, cwd=BENCH_DIR / "loadgen", check=True)
    return target


def measure(name: str, loadgen: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Start one system, fill it, and yield the result of every workload."""
    with SYSTEMS[name]() as endpoints:
        args = [str(loadgen), "-system", name, "-endpoints", ",".join(endpoints)]
        subprocess.run([*args, "-work", "prepare"], check=True, timeout=SETUP_TIMEOUT_S)

        def run(work: str, clients: int, rate: float = 0.0) -> dict[str, Any]:
            flags = [f"-work={work}", f"-clients={clients}", f"-rate={rate}"]
            flags.append(f"-seconds={options.seconds}")
            process = subprocess.run([*args, *flags], check=True, capture_output=True, text=True)
            result: dict[str, Any] = json.loads(process.stdout)
            if rate:
                result["work"] = "half"
            print("  ".join(f"{key} {value}" for key, value in result.items()), flush=True)
            return result

        for clients in options.clients:
            peak = run("write", clients)
            yield peak
            yield run("write", clients, peak["per_second"] / 2)
        for clients in options.clients:
            yield run("read", clients)


def summary(runs: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Print and return the medians of both systems and their ratio for each workload."""
    lines = []
    for work, clients in sorted({(run["work"], run["clients"]) for run in runs}):
        line: dict[str, Any] = {"work": work, "clients": clients}
        for name in SYSTEMS:
            matching = [
                r for r in runs if (r["work"], r["clients"], r["system"]) == (work, clients, name)
            ]
            line[name] = round(statistics.median(run["per_second"] for run in matching))
            line[f"{name}_p99_ms"] = round(statistics.median(run["p99_ms"] for run in matching), 1)
        line["ratio"] = round(line["faunadb"] / line["etcd"], 2) if line["etcd"] else None
        print("  ".join(f"{key} {value}" for key, value in line.items()))
        lines.append(line)
    return lines


if __name__ == "__main__":
    main()
