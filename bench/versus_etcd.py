"""Durable writes and linearizable reads a second, beside etcd 3.6: `python -m bench.versus_etcd`.

One Go program (`bench/loadgen`) drives both systems with the same connections, keys, sizes and
clock. Three members of each stand on the same file system, etcd with its default fsync. Only one
system runs at a time; runs alternate A B B A, and the figure of each is the median of its runs.
A write is 256 bytes: a put there, a document with one index through FQL here. Reads are
linearizable in both. `half` is writes at half the rate that the system just reached with as many
clients: there its p99 says something. The result goes to `bench/results/<date>-etcd.json`.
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
from bench.cpu_per_write import MADE

from devcluster.tool_versions import GO, KUBERNETES_FROM_SOURCE
from devcluster.tools import ensure
from support.process.cluster import TIED, Cluster, Place, cluster, find_places, is_free, wait_until

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
HERE = Path(__file__).parent
SETTLE_S_MAX = 60.0


@contextmanager
def etcd() -> Iterator[list[str]]:
    """Run three members of etcd; give their client addresses, the leader's first."""
    program = ensure(KUBERNETES_FROM_SOURCE).with_name("etcd")  # 3.6; conda-forge has only 3.4
    places = find_places(3)
    peers = ",".join(f"m{p.id}=http://{p.host}:{p.peer_port}" for p in places)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-etcd-")))
        for p in places:
            client = f"http://{p.host}:{p.client_port}"
            words = {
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
                *TIED,
                str(program),
                *(f"{key}={word}" for key, word in words.items()),
            ]
            log = stack.enter_context((folder / f"{p.id}.log").open("wb"))
            member = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
            stack.callback(member.kill)
        for p in places:
            wait_until(partial(is_taken, p), "etcd listens")
        leader = wait_until(lambda: next(filter(leads_etcd, places), None), "etcd has a leader")
        yield addresses(places, leader)


def leads_etcd(place: Place) -> bool:
    metrics = httpx.get(
        f"http://{place.host}:{place.client_port}/metrics", timeout=SETTLE_S_MAX, trust_env=False
    )
    return "etcd_server_is_leader 1" in metrics.text.splitlines()


def addresses(places: Sequence[Place], leader: Place) -> list[str]:
    """Return the leader first: a single client asks there, and a follower would cost it a hop."""
    return [f"{p.host}:{p.client_port}" for p in sorted(places, key=lambda p: p != leader)]


def is_taken(place: Place) -> bool:
    return not is_free(place.host, place.client_port)


@contextmanager
def faunadb() -> Iterator[list[str]]:
    """Run three members of ours; give their client addresses, the leader's first."""
    with cluster(3) as members:
        yield prepared(members)


def prepared(members: Cluster) -> list[str]:
    """Make the collection that the load generator asks; return the addresses for it."""
    assert members.leader().query(MADE).status == 200
    members.wait_until_all_agree()
    return addresses([member.place for member in members.members], members.leader().place)


SYSTEMS: dict[str, Callable[[], Any]] = {"etcd": etcd, "faunadb": faunadb}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=4.0)
    parser.add_argument("--clients", type=int, nargs="*", default=[1, 64, 512])
    parser.add_argument("--rounds", type=int, default=5, help="runs of each system")
    options = parser.parse_args()
    loadgen = build()
    with tempfile.TemporaryDirectory() as folder:
        before = calibrate.measure(Path(folder))
    order = [name for n in range(options.rounds) for name in in_turn(n)]
    runs = [found for name in order for found in measure(name, loadgen, options)]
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


def in_turn(round_: int) -> Sequence[str]:
    """Return A B, then B A, then A B …"""
    names = list(SYSTEMS)
    return names if round_ % 2 == 0 else names[::-1]


def build() -> Path:
    """Compile the load generator, once for each state of its sources."""
    target = ROOT / ".run" / "loadgen"
    sources = [HERE / "loadgen" / name for name in ("main.go", "go.mod", "go.sum")]
    if not target.exists() or any(s.stat().st_mtime > target.stat().st_mtime for s in sources):
        target.parent.mkdir(exist_ok=True)
        command = [str(ensure(GO)), "build", "-trimpath", "-o", str(target), "."]
        subprocess.run(command, cwd=HERE / "loadgen", check=True)
    return target


def measure(name: str, loadgen: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Start one system, fill it, and measure every kind of work on it."""
    with SYSTEMS[name]() as places:
        words = [str(loadgen), "-system", name, "-endpoints", ",".join(places)]
        subprocess.run([*words, "-work", "prepare"], check=True, timeout=SETTLE_S_MAX)

        def run(work: str, clients: int, rate: float = 0.0) -> dict[str, Any]:
            asked = [f"-work={work}", f"-clients={clients}", f"-rate={rate}"]
            asked.append(f"-seconds={options.seconds}")
            said = subprocess.run([*words, *asked], check=True, capture_output=True, text=True)
            found: dict[str, Any] = json.loads(said.stdout)
            if rate:
                found["work"] = "half"
            print("  ".join(f"{key} {value}" for key, value in found.items()), flush=True)
            return found

        for clients in options.clients:
            peak = run("write", clients)
            yield peak
            yield run("write", clients, peak["per_second"] / 2)
        for clients in options.clients:
            yield run("read", clients)


def summary(runs: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the medians of both systems and their ratio, for each kind of work."""
    found = []
    for work, clients in sorted({(run["work"], run["clients"]) for run in runs}):
        line: dict[str, Any] = {"work": work, "clients": clients}
        for name in SYSTEMS:
            of = [
                r for r in runs if (r["work"], r["clients"], r["system"]) == (work, clients, name)
            ]
            line[name] = round(statistics.median(run["per_second"] for run in of))
            line[f"{name}_p99_ms"] = round(statistics.median(run["p99_ms"] for run in of), 1)
        line["ratio"] = round(line["faunadb"] / line["etcd"], 2) if line["etcd"] else None
        print("  ".join(f"{key} {value}" for key, value in line.items()))
        found.append(line)
    return found


if __name__ == "__main__":
    main()
