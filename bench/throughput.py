"""Benchmark of the basic performance of a three-member cluster on this machine.

    make bench NAME=throughput ARGS="[--seconds 4] [--clients 1 64 512]"

It measures write and read throughput, CPU time, memory, startup time and failover time. All clients
run in one process and share the CPUs with the members, so the results describe the entire machine.
The result is saved to `bench/results/<date>.json`, with a calibration from before and after the
run.
"""

import argparse
import dataclasses
import datetime as dt
import itertools
import json
import os
import random
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from bench import calibrate, load

from faunadb.server.process.system import cpu_time_s
from support.process.cluster import (
    CONNECTION_ERRORS,
    DIE_WITH_PARENT,
    PROGRAM,
    Cluster,
    MemberProcess,
    cluster,
    wait_until,
)

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
DOCUMENTS_COUNT = 1000
TEXT = "x" * 100  # the payload of each document


def writes() -> Iterator[bytes]:
    """Yield requests that create small documents. They share one query text, compiled once."""
    for _ in itertools.count():
        value = {"value": {"@int": str(random.randrange(10**9))}}
        yield load.request(["Bench.create({n: ", value, f', text: "{TEXT}"}}).id'])


def reads() -> Iterator[bytes]:
    """Yield requests that read a random document by ID."""
    for _ in itertools.count():
        value = {"value": str(random.randrange(DOCUMENTS_COUNT) + 1)}
        yield load.request(["Bench.byId(", value, ")!.n"])


WORKLOADS: Mapping[str, Callable[[], Iterator[bytes]]] = {"writes": writes, "reads": reads}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=4.0, help="duration of each measurement")
    parser.add_argument(
        "--clients", type=int, nargs="*", default=[1, 64, 512], help="client counts to measure"
    )
    parser.add_argument(
        "--hold",
        type=float,
        default=0.0,
        help="for profiling: print the leader's PID and run 64 writers for this many seconds",
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        result: dict[str, Any] = {
            "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
            "yardstick_before": calibrate.measure(Path(folder)),
            "dev_ready_s": [round(dev_ready_s(Path(folder) / str(n)), 2) for n in range(3)],
        }
    start_s = time.monotonic()
    with cluster(3) as members:
        result["formed_s"] = round(time.monotonic() - start_s, 2)
        prepare(members)
        if options.hold:
            hold(members, options.hold)
            return
        result["rss_mib_idle"] = rss_mib(members)
        result["runs"] = [
            run(members, name, clients, target, options.seconds)
            for name in WORKLOADS
            for clients in options.clients
            for target in ("all members", "leader")
        ]
        result["rss_mib_after"] = rss_mib(members)
        result["restart_s"] = round(restart_s(members.followers()[0]), 2)
        result["failover_s"] = round(failover_s(members), 2)
    result["yardstick_after"] = calibrate.measure(Path(tempfile.gettempdir()))
    save_result(result)


def dev_ready_s(folder: Path) -> float:
    """Return the seconds from the start of `faunadb dev` until it reports that it is ready."""
    start_s = time.monotonic()
    command = [
        *DIE_WITH_PARENT,
        *PROGRAM,
        "dev",
        "--data-dir",
        str(folder),
        "--listen",
        "127.0.0.1:0",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert any("ready" in line for line in process.stdout)
        elapsed_s = time.monotonic() - start_s
        process.terminate()
    return elapsed_s


def prepare(members: Cluster) -> None:
    leader = members.leader()
    assert leader.query('Collection.create({name: "Bench"})').status == 200
    create_all = (
        f"Set.sequence(1, {DOCUMENTS_COUNT} + 1).forEach((n) => Bench.create({{id: n, n: n}}))"
    )
    response = leader.query(create_all)
    assert response.status == 200, response.body
    members.wait_for_catch_up()


def run(members: Cluster, name: str, clients: int, target: str, seconds: float) -> dict[str, Any]:
    """Run one workload and return its throughput, latency and CPU time per request in µs."""
    leader = members.leader()
    targets = members.members if target == "all members" else [leader]
    addresses = [(m.address.host, m.address.client_port) for m in targets]
    before = {m.address.id: cpu_time_s(m.pid) for m in members.members}
    result = load.run(addresses, clients, WORKLOADS[name], seconds)
    requests = result.per_second * (seconds + load.WARMUP_S)
    spent = {
        m.address.id: (cpu_time_s(m.pid) - before[m.address.id]) * 1e6 / requests
        for m in members.members
    }
    line = {
        "work": name,
        "clients": clients,
        "target": target,
        **dataclasses.asdict(result),
        "leader_cpu_us": round(spent[leader.address.id]),
        "follower_cpu_us": round(
            sum(us for number, us in spent.items() if number != leader.address.id) / 2
        ),
        "load_average_1_min": round(os.getloadavg()[0], 2),
    }
    print("  ".join(f"{key} {value}" for key, value in line.items()), flush=True)
    return line


def hold(members: Cluster, seconds: float) -> None:
    leader = members.leader()
    print(f"leader's pid: {leader.pid}", flush=True)
    addresses = [(leader.address.host, leader.address.client_port)]
    print(load.run(addresses, 64, writes, seconds))


def restart_s(member: MemberProcess) -> float:
    """Kill a member and return the seconds from its restart to its first successful read."""
    member.kill()
    start_s = time.monotonic()
    member.start()
    wait_until(lambda: query_succeeds(member, 'Bench.byId("1")!.n'), "the member serves reads")
    return time.monotonic() - start_s


def failover_s(members: Cluster) -> float:
    """Return the seconds from kill -9 of the leader to the next acknowledged write."""
    leader = members.leader()
    other = next(member for member in members.alive if member is not leader)
    start_s = time.monotonic()
    leader.kill()
    wait_until(lambda: query_succeeds(other, "Bench.create({n: 1}).n"), "a write is acknowledged")
    return time.monotonic() - start_s


def query_succeeds(member: MemberProcess, text: str) -> bool:
    try:
        return member.query(text).status == 200
    except CONNECTION_ERRORS:
        return False


def rss_mib(members: Cluster) -> list[float]:
    return [round(member.rss_bytes() / 2**20, 1) for member in members.members]


def save_result(result: dict[str, Any]) -> None:
    RESULTS.mkdir(exist_ok=True)
    path = RESULTS / f"{result['date'].replace(':', '')[:15]}.json"
    path.write_text(json.dumps(result, indent=1) + "\n")
    print(json.dumps({key: value for key, value in result.items() if key != "runs"}, indent=1))
    print(f"written to {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
