"""Thirty simulated days on three real members with 256 MiB volumes.

The clocks advance six hours between rounds of work. History, TTLs and the request ID window keep
their real durations, and Raft's timers run in real time. The workload repeats every five days.

A restart would hide a leak. Member 1 is therefore never restarted, and it leads between faults.
The samples are saved in `SAMPLES`, even after a failure.
"""

import contextlib
import csv
import itertools
import re
import shutil
import signal
import time
from pathlib import Path
from statistics import mean
from typing import Any, NamedTuple

import pytest

from faunadb.disk.space import MIB
from integration.backup.test_backup import backup_args, backup_id_args
from integration.disk.test_small_volumes import BLOB, query, small_cluster
from support.process.cluster import ROOT, Cluster, MemberProcess, run_program, wait_until
from support.process.markers import needs_root
from support.process.shifted_clock import PROGRAM, ShiftedClock
from support.texts import incompressible_text

pytestmark = [pytest.mark.process, pytest.mark.extended, needs_root]
SAMPLES = ROOT / ".run" / "logs" / "soak.csv"
VOLUME_BYTES = 256 * MIB
DAYS, CYCLE_DAYS, ROUNDS_PER_DAY = 30, 5, 4
ROUND_S = 86_400 // ROUNDS_PER_DAY
# The real time that background work gets in place of the six hours. A sweep for expired versions
# takes about two seconds. A clock report that was in flight during the step is replaced within one.
IDLE_S = 2.2
# The work of one round.
LARGE_UPDATES, COUNTERS, SESSIONS, JOBS, EVENTS = 30, 10, 100, 50, 200
SCHEMA = (
    'Collection.create({name: "Large", history_days: 0})',
    'Collection.create({name: "Counter", history_days: 1})',
    'Collection.create({name: "Session", indexes: {byUser: {terms: [{field: "user"}]}}})',
    'Collection.create({name: "Job", indexes: {inOrder: {values: [{field: "n"}]}}})',
    'Collection.create({name: "Event", history_days: 1})',
    "Large.create({id: 1, n: 0, blob: blob}).id",
    f"Set.sequence(0, {COUNTERS}).forEach(n => Counter.create({{id: n + 1, n: 0}}))",
)
# For each resource, by how much its level in days 21 to 30 may exceed that in days 11 to 20.
# File sizes depend on the timing of snapshots and compactions, and vary by about 6%.
DISK_GROWTH_MAX = {"volume_kib": 0.20, "state_file_kib": 0.10, "data_kib": 0.05}
# These apply to member 1. The others start afresh in each cycle, and start a worker only on demand.
PROCESS_GROWTH_MAX = {"memory_kib": 0.05, "descriptors": 0.05}


class Sample(NamedTuple):
    """The resources of one member after a round. Memory and descriptors include its workers."""

    day: float
    member: int
    term: int
    fault: str  # injected in this round
    written_kib: int  # by the client, in updates of the large document alone
    volume_kib: int
    state_file_kib: int
    data_kib: int
    memory_kib: int  # resident and not backed by a file
    descriptors: int


class Workload:
    """A client that sends its queries to each running member in turn, and never retries."""

    def __init__(self, members: Cluster) -> None:
        self._members, self._turns = members, itertools.count()
        self.rounds = 0
        for text in SCHEMA:
            self._query(text, blob=BLOB)

    def run_round(self) -> None:
        self._update_hot_keys()
        self._create_sessions()
        self._fill_and_drain_queue()
        create = "Set.sequence(0, count).forEach(n => Event.create({text: text}))"
        self._query(create, count=EVENTS, text=incompressible_text(1000))
        self.rounds += 1

    def delete_events(self) -> None:
        count = EVENTS * CYCLE_DAYS * ROUNDS_PER_DAY
        assert count == self._query("Event.all().count()")
        for _ in range(0, count, 1000):
            self._query("Event.all().take(1000).forEach(.delete())")
        assert self._query("Event.all().isEmpty()")

    def _update_hot_keys(self) -> None:
        increment = "let doc = {}.byId(id)!; doc.update({{n: doc.n + 1}}).n"
        for number in range(self.rounds * LARGE_UPDATES, (self.rounds + 1) * LARGE_UPDATES):
            assert number + 1 == self._query(increment.format("Large"), id=1)
        for number in range(COUNTERS):
            assert self.rounds + 1 == self._query(increment.format("Counter"), id=number + 1)

    def _create_sessions(self) -> None:
        create = 'Session.create({user: n, text: text, ttl: Time.now().add(23, "hours")})'
        self._query(f"Set.sequence(0, {SESSIONS}).forEach(n => {create})", text="s" * 500)
        assert min(self.rounds + 1, ROUNDS_PER_DAY) == self._query("Session.byUser(0).count()")

    def _fill_and_drain_queue(self) -> None:
        first, end = self.rounds * JOBS, (self.rounds + 1) * JOBS
        self._query("Set.sequence(a, b).forEach(n => Job.create({n: n}))", a=first, b=end)
        take = "Job.inOrder().take(10).toArray().map(job => { let n = job.n; job.delete(); n })"
        taken = []
        while batch := self._query(take):
            taken += batch
        assert list(range(first, end)) == taken

    def _query(self, text: str, /, **arguments: object) -> Any:
        alive = self._members.alive
        return query(alive[next(self._turns) % len(alive)], text, **arguments).data


class Soak:
    """The schedule of work, faults and backups, and the samples taken so far."""

    def __init__(self, members: Cluster, clock: ShiftedClock, store: Path) -> None:
        self._members, self._clock = members, clock
        self._store = ["--store", f"file://{store}"]
        self._workload = Workload(members)
        self._term = members[1].status()["term"]
        self.samples: list[Sample] = []

    def run_round(self) -> None:
        members, workload = self._members, self._workload
        self._clock.advance(ROUND_S)
        time.sleep(IDLE_S)
        workload.run_round()
        day, fault = workload.rounds / ROUNDS_PER_DAY, ""
        match day % CYCLE_DAYS:
            case 1:
                fault = "follower stopped"
                members[3].signal(signal.SIGTERM)
                assert 0 == members[3].exit_code()
            case 2:
                self._start(members[3])
            case 3:
                fault = "leader killed"
                self._kill_leader()
            case 4:
                run_program(*backup_args(members, f"day-{day:.0f}", *self._store))
                run_program(
                    "backup", "verify", *backup_id_args(members, f"day-{day:.0f}"), *self._store
                )
            case 0:
                workload.delete_events()
        assert (2 if 1 <= day % CYCLE_DAYS < 2 else 3) == len(members.alive), f"day {day}"
        for member in members.alive:
            self.samples.append(self._sample(member, day, fault))
            assert self._term == self.samples[-1].term, f"unexpected election on day {day}"

    def _kill_leader(self) -> None:
        members = self._members
        assert self._term == members[1].status()["term"], "an election before the fault"
        self._transfer(members[2])
        members[2].kill()
        members.leader()
        self._start(members[2])
        self._transfer(members[1])
        self._term = members[1].status()["term"]
        wait_until(
            lambda: all(member.status()["term"] == self._term for member in members.members),
            "every member knows the new term",
        )

    def _transfer(self, target: MemberProcess) -> None:
        def attempt() -> bool:
            leader = self._members.leader()
            if leader is not target:
                leader.admin("/cluster/transfer", {"to": target.address.id})
            return leader is target

        wait_until(attempt, f"member {target.address.id} is the leader")

    def _start(self, member: MemberProcess) -> None:
        member.start()
        self._members.wait_for_catch_up()

    def _sample(self, member: MemberProcess, day: float, fault: str) -> Sample:
        metrics = dict(
            re.findall(r"^faunadb_(\w+) (\S+)$", member.admin("/metrics").body, re.MULTILINE)
        )
        memory_kib = descriptors = 0
        for process in process_tree(member.pid):
            with contextlib.suppress(FileNotFoundError, IndexError):  # a helper that has exited
                memory_kib += int((process / "status").read_text().split("RssAnon:")[1].split()[0])
                descriptors += len(list((process / "fd").iterdir()))
        return Sample(
            day=day,
            member=member.address.id,
            term=int(float(metrics["term"])),
            fault=fault,
            written_kib=self._workload.rounds * LARGE_UPDATES * len(BLOB) // 1024,
            volume_kib=shutil.disk_usage(member.data_dir).used // 1024,
            state_file_kib=int(float(metrics["db_size_bytes"])) // 1024,
            data_kib=int(float(metrics["db_size_in_use_bytes"])) // 1024,
            memory_kib=memory_kib,
            descriptors=descriptors,
        )


def process_tree(pid: int) -> list[Path]:
    """Return the /proc directories of a process and its children."""
    found = [Path(f"/proc/{pid}")]
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if int(stat.read_text().rpartition(")")[2].split()[1]) == pid:
                found.append(stat.parent)
    return found


def growth(samples: list[Sample], member: int, resource: str) -> float:
    """Return the relative growth of a resource's level from days 11 to 20 to days 21 to 30.

    The level is the mean, except for the state file, whose peak counts. Only some cycles free
    enough of that file for a second compaction, which changes its mean by a fifth.
    """
    level = max if resource == "state_file_kib" else mean
    earlier, late = (
        level(getattr(s, resource) for s in samples if s.member == member and 0 < s.day - day <= 10)
        for day in (10, 20)
    )
    return late / earlier - 1


def test_resources_level_off_in_thirty_days(tmp_path: Path) -> None:
    clock = ShiftedClock(tmp_path / "clock")
    with small_cluster(
        tmp_path, 3, volume_bytes=VOLUME_BYTES, program=PROGRAM, environment=clock.environment
    ) as members:
        soak = Soak(members, clock, tmp_path / "backups")
        try:
            for _ in range(DAYS * ROUNDS_PER_DAY):
                soak.run_round()
        finally:
            with SAMPLES.open("w") as file:
                csv.writer(file, lineterminator="\n").writerows([Sample._fields, *soak.samples])
        now_s = members.leader().query("1").body["txn_ts"] / 1e6

    assert now_s - time.time() == pytest.approx(DAYS * 86_400, abs=600)
    assert soak.samples[-1].written_kib * 1024 > VOLUME_BYTES
    assert {} == {
        (member, resource): f"{found:+.1%}"
        for member in (1, 2, 3)
        for resource, limit in (
            DISK_GROWTH_MAX | (PROCESS_GROWTH_MAX if member == 1 else {})
        ).items()
        if (found := growth(soak.samples, member, resource)) > limit
    }
