"""A member with much data: `python -m bench.large_member [--mib 1024] [--seconds 6]`.

Three members with so many MiB of documents of 1 KiB. Measured: anonymous memory; seconds from the
start of a process to its first answer, after a clean stop and after kill -9; throughput with one
follower whose syncs take 50 ms longer; by how much the state's file grows more beside a query that
reads every document; and a fourth member that joins under load, from the call that adds it:

    received    the leader's snapshot is on its disk, verified and synced
    installed   it runs on a state of that snapshot; MB/s are of the snapshot's bytes
    joined      it has applied what was committed when it was added; MB/s are of the leader's state
    caught up   it has applied what was committed a moment ago

The leader's p99 is of all answers before, of all until `installed`, and of all until `joined`.
The result goes to `bench/results/<date>-large-member.json`.

Trap: members and load share the processors and one disk, where who joins writes every byte twice;
the yardsticks say what the machine could do.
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
from bench.throughput import answers, writes

from kind_test_helpers.bad_disk import BadDisk, compile_shim, slow
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
CLIENTS = 16
SLOW_S = 0.05  # of each sync of the slow member
BEFORE_S = 6.0  # of load before a member is added
LOOK_EVERY_S = 0.1  # each look costs a TLS handshake, on the processors that are measured
HANG_S = 600.0
SLOW, NEW = 3, 4
MB = 1_000_000
READ_ALL = "Bench.where(document => document.n == -1).count()"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=1024)
    parser.add_argument("--seconds", type=float, default=6.0)
    options = parser.parse_args()
    temporary = Path(tempfile.gettempdir())
    result: dict[str, Any] = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "mib": options.mib,
        "yardstick_before": calibrate.measure(temporary),
    }
    with tempfile.TemporaryDirectory() as folder:
        disk = BadDisk(compile_shim(Path(folder)), Path(folder) / "order")
        with cluster(4, formed=False, environments={SLOW: disk.environment}) as all_four:
            members = Cluster(all_four.members[:3], all_four.folder, all_four.cluster_id)
            all_four[NEW].kill()
            members.form()
            began_s = time.monotonic()
            fill(members, options.mib)
            result["filled_mb_per_s"] = round(options.mib * 2**20 / MB / _since(began_s), 1)
            measured(result, members, disk, options.seconds)
            result["growth_by_long_query"] = long_query(members, options.seconds)
            result["disk_mb_per_s"] = round(calibrate.written_bytes_per_s(temporary) / MB)
            result |= joined(members, all_four[NEW])
            result["anonymous_mib_after"] = [anonymous_mib(m) for m in all_four.members]
    result["yardstick_after"] = calibrate.measure(temporary)
    keep(result)


def measured(result: dict[str, Any], members: Cluster, disk: BadDisk, seconds: float) -> None:
    """Memory, restarts and one slow member."""
    follower = next(m for m in members.followers() if m.place.id != SLOW)
    result["state_mb"] = round(state_bytes(follower) / MB)
    result["anonymous_mib"] = [anonymous_mib(member) for member in members.members]
    result["restart_s"] = {"clean": [], "killed": []}
    for _ in range(3):
        for how, number in (("clean", signal.SIGTERM), ("killed", signal.SIGKILL)):
            took_s = restart_s(follower, number)
            result["restart_s"][how].append(round(took_s, 2))
            members.wait_until_all_agree()
    print(json.dumps(result), flush=True)
    if members[SLOW].leads():
        members[SLOW].admin("/cluster/transfer", {})
        wait_until(lambda: not members[SLOW].leads(), "another one leads")
    ratios = []
    for _ in range(3):
        alone = run(members, seconds)
        with disk.obeys(slow(SLOW_S)):
            beside = run(members, seconds)
        ratios.append(round(beside.per_second / alone.per_second, 3))
        print(f"alone {alone}\nwith a slow member {beside}", flush=True)
    result["slow_member_ratio"] = statistics.median(ratios)
    result["slow_member_ratios"] = ratios


def long_query(members: Cluster, seconds: float) -> dict[str, float]:
    """Write beside a query that reads every document; return what the file grew more by it."""
    leader = members.leader()
    alone_bytes, alone_writes = grown(members, seconds)
    headers = {"x-query-timeout-ms": str(int(HANG_S * 1000))}
    began_s = time.monotonic()
    with ThreadPoolExecutor(1) as thread:
        reading = thread.submit(leader.query, READ_ALL, HANG_S, headers)
        size_bytes = state_bytes(leader)
        windows = [grown(members, seconds)]
        while not reading.done():
            windows.append(grown(members, seconds))
    assert reading.result().status == 200, reading.result().body
    writes_made = sum(made for _, made in windows)
    more_bytes = sum(more for more, _ in windows) - alone_bytes * writes_made / alone_writes
    return {"query_s": round(_since(began_s), 1), "part": round(more_bytes / size_bytes, 3)}


def grown(members: Cluster, seconds: float) -> tuple[int, float]:
    """Write for a while; return by how many bytes the leader's file grew, and the writes."""
    before = state_bytes(members.leader())
    per_second = run(members, seconds).per_second
    return state_bytes(members.leader()) - before, per_second * (seconds + load.WARM_S)


def joined(members: Cluster, fresh: MemberProcess) -> dict[str, Any]:
    """Add a member under load; return how fast, and what it cost the leader's p99."""
    fresh.start()
    wait_until(fresh.status, "the new member answers")
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(Joining(members.leader(), fresh).under_load())


class Joining:
    """One member is added beside a load without a gap, of which every answer counts."""

    def __init__(self, leader: MemberProcess, fresh: MemberProcess) -> None:
        self._leader, self._fresh = leader, fresh
        self._times: list[float] = []  # of all clients, in the order of the answers
        self._began_s = 0.0
        self._status: dict[str, Any] = {}
        self._peaks_mib = {"leader": 0, "new": 0}

    async def under_load(self) -> dict[str, Any]:
        loop, place = asyncio.get_running_loop(), self._leader.place
        clients = []
        for _ in range(CLIENTS):
            _, client = await loop.create_connection(
                lambda: load.Client(writes()), place.host, place.client_port
            )
            client.times = self._times
            clients.append(client)
        try:
            await asyncio.sleep(load.WARM_S)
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
        received_s = self._until(lambda status: status["snapshot"] or status["applied"])
        assert self._status["snapshot"], "so few data are sent as a log: raise --mib"
        index = self._status["snapshot"]["index"]
        (data,) = self._fresh.data_dir.glob(f"snap-{index}-*/data.mdb")
        snapshot_mb = data.stat().st_size / MB
        installed_s, installing = self._until_applied(index), self._times[:]
        joined_s, joining = self._until_applied(commit), self._times[:]
        caught_up_s = self._until_caught_up()
        return {
            "snapshot_mb": round(snapshot_mb),
            "received_s": received_s,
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
        """Start the clock and add the member; return what was committed then."""
        status, place = self._leader.status(), self._fresh.place
        body = {
            "op": "add_learner",
            "member": {"id": place.id, "name": place.name},
            "if": status["configuration"]["id"],
        }
        self._times.clear()
        self._began_s = time.monotonic()
        answer = self._leader.admin("/cluster/membership", body)
        assert answer.status == 200, answer.body
        return int(status["commit"])

    def _until_caught_up(self) -> float:
        """Wait until the member has what was committed one look earlier."""
        commits = [self._leader.status()["commit"]]

        def has_it(status: dict[str, Any]) -> bool:
            commits.append(self._leader.status()["commit"])
            return bool(status["applied"] >= commits[-2])

        return self._until(has_it)

    def _until_applied(self, index: int) -> float:
        return self._until(lambda status: status["applied"] >= index)

    def _until(self, holds: Callable[[dict[str, Any]], object]) -> float:
        """Wait for something in the new member's status; return the seconds since it was added."""
        while not (self._status and holds(self._status)):
            assert _since(self._began_s) < HANG_S, self._status
            time.sleep(LOOK_EVERY_S)
            self._status = self._fresh.status()
            for name, member in (("leader", self._leader), ("new", self._fresh)):
                self._peaks_mib[name] = max(self._peaks_mib[name], anonymous_mib(member))
        return round(_since(self._began_s), 2)


def p99_ms(times_s: list[float]) -> float:
    return round(sorted(times_s)[len(times_s) * 99 // 100] * 1e3, 2)


def run(members: Cluster, seconds: float) -> load.Figures:
    """Write to the leader."""
    place = members.leader().place
    return load.run([(place.host, place.client_port)], CLIENTS, writes, seconds)


def restart_s(member: MemberProcess, number: int) -> float:
    """End a member; return the seconds from its start to its first answer."""
    member.signal(number)
    member.exit_code(HANG_S)
    began_s = time.monotonic()
    member.start()
    wait_until(lambda: answers(member, "Bench.all().first()!.n"), "it serves", HANG_S)
    return _since(began_s)


def state_bytes(member: MemberProcess) -> int:
    return max(path.stat().st_size for path in member.data_dir.glob("state-*/data.mdb"))


def anonymous_mib(member: MemberProcess) -> int:
    """Return the memory that is not a page of a file."""
    text = Path(f"/proc/{member.pid}/status").read_text()
    return int(text.partition("RssAnon:")[2].split()[0]) // 1024


def _since(began_s: float) -> float:
    return time.monotonic() - began_s


def keep(result: dict[str, Any]) -> None:
    RESULTS.mkdir(exist_ok=True)
    path = RESULTS / f"{result['date'].replace(':', '')[:15]}-large-member.json"
    path.write_text(json.dumps(result, indent=1) + "\n")
    print(json.dumps(result, indent=1))
    print(f"written to {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
