"""Benchmark of a cluster with a large data set: memory, restarts, slow disks and adding a member.

    make bench NAME=large_member ARGS="[--mib 1024] [--seconds 6]"

A three-member cluster is filled with 1 KiB documents. The benchmark measures:

- the anonymous memory of each member
- the time from process start to the first response, after a clean stop and after SIGKILL
- the throughput while the fsyncs of one follower take 50 ms longer
- the additional growth of the LMDB file while a query reads every document
- the time for a fourth member to join under load

The join is timed from the request that adds the member to each of these stages:

    installed   it runs on the leader's snapshot (MB/s refers to the snapshot size)
    joined      it has applied the commit index at the time it was added (MB/s: leader's state)
    caught up   it has applied the commit index of the previous poll

The leader's p99 latency is reported for the time before the join, until `installed` and until
`joined`. The result is saved to `bench/results/<date>-large-member.json`.

Note: members and clients share the CPUs and one disk, and a joining member writes every byte twice.
The calibration in the result file shows what the machine was capable of.
"""

import argparse
import asyncio
import datetime as dt
import json
import signal
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import uvloop
from bench import calibrate, load
from bench.backup import fill
from bench.throughput import query_succeeds, writes

from kind_test_helpers.bad_disk import BadDisk, compile_shim, slow
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
CLIENTS = 16
SLOW_S = 0.05  # added to each fsync of the slow member
BEFORE_S = 6.0  # load before the new member is added
POLL_INTERVAL_S = 0.1  # each poll costs a TLS handshake on the CPUs being measured
TIMEOUT_S = 600.0
SLOW, NEW = 3, 4
MB = 1_000_000
READ_ALL = "Bench.where(document => document.n == -1).count()"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--mib", type=int, default=1024, help="size of the data set in MiB")
    parser.add_argument("--seconds", type=float, default=6.0, help="duration of each measurement")
    options = parser.parse_args()
    temp_dir = Path(tempfile.gettempdir())
    result: dict[str, Any] = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "mib": options.mib,
        "yardstick_before": calibrate.measure(temp_dir),
    }
    with tempfile.TemporaryDirectory() as folder:
        disk = BadDisk(compile_shim(Path(folder)), Path(folder) / "order")
        with cluster(4, formed=False, environments={SLOW: disk.environment}) as all_four:
            members = Cluster(all_four.members[:3], all_four.folder, all_four.cluster_id)
            all_four[NEW].kill()
            members.form()
            start_s = time.monotonic()
            fill(members, options.mib)
            result["filled_mb_per_s"] = round(options.mib * 2**20 / MB / _since(start_s), 1)
            measure_steady_state(result, members, disk, options.seconds)
            result["growth_by_long_query"] = measure_long_query(members, options.seconds)
            result["disk_mb_per_s"] = round(calibrate.written_bytes_per_s(temp_dir) / MB)
            result |= measure_join(members, all_four[NEW])
            result["anonymous_mib_after"] = [anonymous_mib(m) for m in all_four.members]
    result["yardstick_after"] = calibrate.measure(temp_dir)
    save_result(result)


def measure_steady_state(
    result: dict[str, Any], members: Cluster, disk: BadDisk, seconds: float
) -> None:
    """Add memory usage, restart times and the effect of one slow member to `result`."""
    follower = next(m for m in members.followers() if m.address.id != SLOW)
    result["state_mb"] = round(state_bytes(follower) / MB)
    result["anonymous_mib"] = [anonymous_mib(member) for member in members.members]
    result["restart_s"] = {"clean": [], "killed": []}
    for _ in range(3):
        for kind, signal_number in (("clean", signal.SIGTERM), ("killed", signal.SIGKILL)):
            elapsed_s = restart_s(follower, signal_number)
            result["restart_s"][kind].append(round(elapsed_s, 2))
            members.wait_for_catch_up()
    print(json.dumps(result), flush=True)
    if members[SLOW].is_leader():
        members[SLOW].admin("/cluster/transfer", {})
        wait_until(lambda: not members[SLOW].is_leader(), "another member is the leader")
    ratios = []
    for _ in range(3):
        baseline = run(members, seconds)
        with disk.obeys(slow(SLOW_S)):
            with_slow_member = run(members, seconds)
        ratios.append(round(with_slow_member.per_second / baseline.per_second, 3))
        print(f"baseline {baseline}\nwith a slow member {with_slow_member}", flush=True)
    result["slow_member_ratio"] = statistics.median(ratios)
    result["slow_member_ratios"] = ratios


def measure_long_query(members: Cluster, seconds: float) -> dict[str, float]:
    """Write during a full scan. Return its duration and the extra file growth as a fraction."""
    leader = members.leader()
    baseline_bytes, baseline_writes = measure_growth(members, seconds)
    headers = {"x-query-timeout-ms": str(int(TIMEOUT_S * 1000))}
    start_s = time.monotonic()
    with ThreadPoolExecutor(1) as thread:
        reading = thread.submit(leader.query, READ_ALL, TIMEOUT_S, headers)
        size_bytes = state_bytes(leader)
        windows = [measure_growth(members, seconds)]
        while not reading.done():
            windows.append(measure_growth(members, seconds))
    assert reading.result().status == 200, reading.result().body
    total_writes = sum(count for _, count in windows)
    extra_bytes = (
        sum(growth for growth, _ in windows) - baseline_bytes * total_writes / baseline_writes
    )
    return {"query_s": round(_since(start_s), 1), "part": round(extra_bytes / size_bytes, 3)}


def measure_growth(members: Cluster, seconds: float) -> tuple[int, float]:
    """Run the write load. Return the growth of the leader's file in bytes and the write count."""
    before = state_bytes(members.leader())
    per_second = run(members, seconds).per_second
    return state_bytes(members.leader()) - before, per_second * (seconds + load.WARMUP_S)


def measure_join(members: Cluster, new_member: MemberProcess) -> dict[str, Any]:
    """Add a member under load. Return the timings and the effect on the leader's p99 latency."""
    new_member.start()
    wait_until(new_member.status, "the new member responds")
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(JoinMeasurement(members.leader(), new_member).under_load())


class JoinMeasurement:
    """Adds one member under continuous load and records the latency of every request."""

    def __init__(self, leader: MemberProcess, new_member: MemberProcess) -> None:
        self._leader, self._new_member = leader, new_member
        self._times: list[float] = []  # latencies of all clients, in order of completion
        self._start_s = 0.0
        self._status: dict[str, Any] = {}
        self._peaks_mib = {"leader": 0, "new": 0}

    async def under_load(self) -> dict[str, Any]:
        loop, address = asyncio.get_running_loop(), self._leader.address
        clients = []
        for _ in range(CLIENTS):
            _, client = await loop.create_connection(
                lambda: load.Client(writes()), address.host, address.client_port
            )
            client.times = self._times
            clients.append(client)
        try:
            await asyncio.sleep(load.WARMUP_S)
            self._times.clear()
            await asyncio.sleep(BEFORE_S)
            figures = await asyncio.to_thread(self._watch)
        finally:
            for client in clients:
                client.transport.close()
        return figures | {"writes_failed": sum(client.failed for client in clients)}

    def _watch(self) -> dict[str, Any]:
        before, size = self._times[:], state_bytes(self._leader)
        commit = self._add()
        installed_s, installing = self._until(lambda status: status["applied"]), self._times[:]
        index, snapshot_mb = self._status["applied"], state_bytes(self._new_member) / MB
        has_snapshot = (self._new_member.data_dir / "state-2").exists()
        assert has_snapshot, "the data was too small to need a snapshot; increase --mib"
        joined_s, joining = self._until_applied(commit), self._times[:]
        caught_up_s = self._until_caught_up()
        return {
            "snapshot_mb": round(snapshot_mb),
            "installed_s": installed_s,
            "installed_mb_per_s": round(snapshot_mb / installed_s, 1),
            "entries_after_snapshot": max(0, commit - index),
            "joined_s": joined_s,
            "joined_mb_per_s": round(size / MB / joined_s, 1),
            "caught_up_s": caught_up_s,
            "p99_ms_before": p99_ms(before),
            "p99_ms_until_installed": p99_ms(installing),
            "p99_ratio_until_installed": round(p99_ms(installing) / p99_ms(before), 2),
            "p99_ms_meanwhile": p99_ms(joining),
            "p99_ratio": round(p99_ms(joining) / p99_ms(before), 2),
            "writes_per_s_before": round(len(before) / BEFORE_S),
            "writes_per_s_meanwhile": round(len(joining) / joined_s),
            "anonymous_mib_peak": self._peaks_mib,
        }

    def _add(self) -> int:
        """Start the timer, add the member and return the leader's commit index at that time."""
        status, address = self._leader.status(), self._new_member.address
        body = {
            "op": "add_learner",
            "member": {"id": address.id, "name": address.name},
            "if": status["configuration"]["id"],
        }
        self._times.clear()
        self._start_s = time.monotonic()
        response = self._leader.admin("/cluster/membership", body)
        assert response.status == 200, response.body
        return int(status["commit"])

    def _until_caught_up(self) -> float:
        """Wait until the member has applied the leader's commit index of the previous poll."""
        commits = [self._leader.status()["commit"]]

        def is_caught_up(status: dict[str, Any]) -> bool:
            commits.append(self._leader.status()["commit"])
            return bool(status["applied"] >= commits[-2])

        return self._until(is_caught_up)

    def _until_applied(self, index: int) -> float:
        return self._until(lambda status: status["applied"] >= index)

    def _until(self, condition: Callable[[dict[str, Any]], object]) -> float:
        """Poll until the new member's status meets `condition`. Return the seconds since `_add`."""
        while not (self._status and condition(self._status)):
            assert _since(self._start_s) < TIMEOUT_S, self._status
            time.sleep(POLL_INTERVAL_S)
            self._status = self._new_member.status()
            for name, member in (("leader", self._leader), ("new", self._new_member)):
                self._peaks_mib[name] = max(self._peaks_mib[name], anonymous_mib(member))
        return round(_since(self._start_s), 2)


def p99_ms(times_s: list[float]) -> float:
    return round(sorted(times_s)[len(times_s) * 99 // 100] * 1e3, 2)


def run(members: Cluster, seconds: float) -> load.LoadResult:
    """Run the write load on the leader."""
    address = members.leader().address
    return load.run([(address.host, address.client_port)], CLIENTS, writes, seconds)


def restart_s(member: MemberProcess, signal_number: int) -> float:
    """Stop a member with a signal and return the seconds from its start to its first response."""
    member.signal(signal_number)
    member.exit_code(TIMEOUT_S)
    start_s = time.monotonic()
    member.start()
    wait_until(
        lambda: query_succeeds(member, "Bench.all().first()!.n"),
        "the member serves reads",
        TIMEOUT_S,
    )
    return _since(start_s)


def state_bytes(member: MemberProcess) -> int:
    return max(path.stat().st_size for path in member.data_dir.glob("state-*/data.mdb"))


def anonymous_mib(member: MemberProcess) -> int:
    """Return the resident memory of a member that is not backed by a file."""
    text = Path(f"/proc/{member.pid}/status").read_text()
    return int(text.partition("RssAnon:")[2].split()[0]) // 1024


def _since(start_s: float) -> float:
    return time.monotonic() - start_s


def save_result(result: dict[str, Any]) -> None:
    RESULTS.mkdir(exist_ok=True)
    path = RESULTS / f"{result['date'].replace(':', '')[:15]}-large-member.json"
    path.write_text(json.dumps(result, indent=1) + "\n")
    print(json.dumps(result, indent=1))
    print(f"written to {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
