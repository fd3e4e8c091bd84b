"""Benchmark of three members whose data can be much larger than their memory limit of 1 GiB.

    make bench NAME=large_member ARGS="[--mib 1024] [--folder DIRECTORY] [STEP ...]"

    load            write the documents, which cannot be compressed, directly to the members' states
    power-loss      kill a follower under load, drop its files from the page cache, and start it
    updates         count the bytes that reach the disk for each update of a random document
    join            replace a follower while the clients insert as fast as they can
    join-updates    the same while they update random documents as fast as they can
    backup-inserts  back up while the clients insert as fast as they can
    backup-updates  the same while they update random documents as fast as they can
    backup-latency  back up to the members' disk while the clients insert at half their full rate
    leader-change   count the bytes that are sent again if the leader changes at 75% of a snapshot
    failover        kill the leader, and start it again
    replace         replace a follower whose volume is lost
    backup          back up to a directory, and read the backup back
    restore         restore that backup as a new cluster, while the old one keeps running

The last four steps run under a load of `--rate` writes per second. Each step with a load counts the
elections, and then looks for every insert that was acknowledged so far on every member. For a copy,
`sent_ratio` divides the bytes that were sent by the state at the start plus the writes meanwhile.

Each step saves its figures in `bench/results/large-member.json`, from which `bench.tables`
writes the tables of the manual. With `--folder`, the cluster is kept, and later runs omit `load`.

Note: it needs root for the cgroups, and five times `--mib` of disk space. Members and clients share
the CPUs and one disk, and `updates` counts everything that is written to that disk.
"""

import argparse
import json
import os
import random
import shutil
import statistics
import subprocess
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from bench import calibrate
from bench.compare import results
from bench.preload import preload
from bench.steady_writes import SteadyWrites, Template

from faunadb.disk.space import MIB
from support.process.cluster import (
    CONNECTION_ERRORS,
    DIE_WITH_PARENT,
    SECRET,
    Cluster,
    MemberAddress,
    MemberProcess,
    free_addresses,
    make_certificates,
    serve_arguments,
    wait_until,
)
from support.process.memory_limit import Limit, drop_from_page_cache, memory_limit
from support.texts import incompressible_text

RESULT = Path(__file__).parent / "results" / "large-member.json"
STEPS = (
    *("load", "power-loss", "updates", "join", "join-updates", "backup-inserts", "backup-updates"),
    *("backup-latency", "leader-change", "failover", "replace", "backup", "restore"),
)
MEMORY_BYTES = 1024 * MIB
DOCUMENT_BYTES = 8000
TEXT = "x" * 100  # the payload of a small document
CREATE_COLLECTION = 'Collection.create({name: "Bench", indexes: {byN: {terms: [{field: "n"}]}}})'
TEXTS = incompressible_text(32 * MIB)  # longer than the distances at which zstd finds repetitions
ADDRESSES = 15  # for three members, their replacements and a restored member
UPDATE_EVERY = 20  # so many writes include one update of a large document
POWER_LOSSES = 5
LEADER_CHANGE_SHARE = 0.75
POLL_INTERVAL_S = 0.25  # each poll costs a TLS handshake on the CPUs being measured
TIMEOUT_S = 3600.0
CHECK_BATCH = 2000
LONG_QUERY = {"x-query-timeout-ms": "60000"}
Figures = dict[str, Any]


class Load(NamedTuple):
    """Writes at `rate` a second, or at the full rate if it is 0. Each one `inserts` a document."""

    template: Template
    rate: float
    inserts: bool = True


class Layout(msgspec.Struct):
    """What a later run must know of a kept cluster. `member_ids` are the current voters."""

    cluster_id: str
    addresses: list[MemberAddress]
    member_ids: list[int]
    backup_id: str = ""
    backed_up: list[int] = []  # the writes that were acknowledged before the backup began


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("steps", nargs="*", metavar="STEP", help="steps to run, in this order (default: all)")
    add("--mib", type=int, default=1024, help="size of the documents in MiB")
    add("--folder", type=Path, help="where the cluster is kept (default: a temporary directory)")
    add("--rate", type=float, default=200, help="writes per second")
    add("--seconds", type=float, default=10, help="duration of each steady measurement")
    add("--nice", type=int, default=0, help="CPU niceness of a backup; 19 imitates its own node")
    add("--output", type=Path, default=RESULT, help="the result file")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"unknown steps: {', '.join(unknown)}; choose from {', '.join(STEPS)}")
    with ExitStack() as stack:
        folder = options.folder or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        benchmark = Benchmark(stack, folder.resolve(), options)
        for step in options.steps or STEPS:
            about = results.origin()
            figures = benchmark.run(step)
            print(step, json.dumps(figures), flush=True)
            figures |= about | {"machine": calibrate.measure(folder)}
            saved = json.loads(options.output.read_text()) if options.output.exists() else {}
            saved.setdefault(str(options.mib), {})[step] = figures
            options.output.write_text(json.dumps(saved, indent=1) + "\n")


class Benchmark:
    """The steps, on a cluster in `folder`. `stack` stops its processes."""

    def __init__(self, stack: ExitStack, folder: Path, options: argparse.Namespace) -> None:
        self._stack, self._folder = stack, folder
        self._rate, self._seconds, self._nice = options.rate, options.seconds, options.nice
        self._documents = -(-options.mib * MIB // DOCUMENT_BYTES)
        self._limits: dict[int, Limit] = {}
        self._acknowledged: list[int] = []
        self._peak_bytes = 0
        if (folder / "layout.json").exists():
            self._layout = msgspec.json.decode((folder / "layout.json").read_bytes(), type=Layout)
        else:
            self._layout = Layout(uuid.uuid4().hex, free_addresses(ADDRESSES), [1, 2, 3])
            folder.mkdir(exist_ok=True)
            (folder / "root-secret").write_text(SECRET)
            make_certificates(folder / "tls", self._layout.cluster_id, self._layout.addresses)
        members = [self._member(number) for number in self._layout.member_ids]
        self._members = Cluster(members, folder, self._layout.cluster_id)
        for member in members:
            drop_from_page_cache(member.data_dir)
            member.start()
        self._poll(lambda: all(member.status() for member in members))

    def run(self, step: str) -> Figures:
        if step != "load":
            self._members.wait_for_catch_up()
        try:
            figures: Figures = getattr(self, f"_{step.replace('-', '_')}")()
        finally:
            (self._folder / "layout.json").write_bytes(msgspec.json.encode(self._layout))
        state_mib = state_bytes(self._members.leader()) // MIB
        return figures | {"documents": self._documents, "state_mib": state_mib}

    # ------------------------------------------------------------ steps

    def _load(self) -> Figures:
        self._members.form()
        for query in (CREATE_COLLECTION, f'Bench.create({{id: 1, n: 1, text: "{text(1)}"}})'):
            assert self._members.leader().query(query, TIMEOUT_S, LONG_QUERY).data
        self._members.wait_for_catch_up()
        preload(self._members, range(2, self._documents + 1), text)
        for member in self._members.members:
            drop_from_page_cache(member.data_dir)
        return {}

    def _power_loss(self) -> Figures:
        """Time a follower from its start until it returns the last acknowledged write."""
        times_s = []
        for _ in range(POWER_LOSSES):
            follower = self._members.followers()[0]
            with SteadyWrites(self._members, self._create, self._rate) as writes:
                time.sleep(self._seconds / POWER_LOSSES)
                follower.kill()
            drop_from_page_cache(follower.data_dir)
            query, start_s = f"Bench.byId({writes.acknowledged()[-1]})!.n", time.monotonic()
            follower.start()
            wait_until(partial(query_succeeds, follower, query), "it serves", TIMEOUT_S)
            times_s.append(round(time.monotonic() - start_s, 2))
        return {"seconds": statistics.median(times_s), "samples_s": times_s}

    def _updates(self) -> Figures:
        with SteadyWrites(self._members, self._update, self._rate) as writes:
            os.sync()
            start_s, before = time.monotonic(), written_bytes(self._folder)
            time.sleep(2 * self._seconds)
            os.sync()
            written, figures = written_bytes(self._folder) - before, writes.figures(start_s)
        each_bytes = written / figures["acknowledged"] / len(self._members.members)
        return {"kib_per_update_and_member": round(each_bytes / 1024, 1), "writes": figures}

    def _join(self) -> Figures:
        return self._replace(Load(create, 0))

    def _join_updates(self) -> Figures:
        return self._replace(Load(self._update, 0, inserts=False))

    def _backup_inserts(self) -> Figures:
        return self._backup(Load(create, 0))

    def _backup_updates(self) -> Figures:
        return self._backup(Load(self._update, 0, inserts=False))

    def _backup_latency(self) -> Figures:
        with SteadyWrites(self._members, create, 0) as writes:
            start_s = time.monotonic()
            time.sleep(self._seconds)
            full_rate = writes.figures(start_s)["per_second"]
        figures = self._backup(Load(create, full_rate / 2))
        ratio = figures["writes"]["p99_ms"] / figures["writes_before"]["p99_ms"]
        return figures | {"full_rate": full_rate, "p99_ratio": round(ratio, 2), "nice": self._nice}

    def _leader_change(self) -> Figures:
        """Compare the bytes of an undisturbed snapshot with those of one across a leader change."""
        undisturbed_bytes, _ = self._copy_to_learner(changes_leader=False)
        sent_bytes, done = self._copy_to_learner(changes_leader=True)
        return {
            "changed_at_percent": round(100 * done),
            "sent_again_percent": round(100 * max(0.0, sent_bytes / undisturbed_bytes - 1), 1),
        }

    def _failover(self) -> Figures:
        leader = self._members.leader()
        with self._under_load(planned_elections=1) as (_, figures):
            leader.kill()
            time.sleep(self._seconds / 2)
            leader.start()
            self._wait_until_caught_up(leader)
        return figures

    def _replace(self, load: Load | None = None) -> Figures:
        old, ids = self._members.followers()[0], self._layout.member_ids
        new = self._start_new_member()
        old.kill()
        shutil.rmtree(old.data_dir)
        os.sync()
        with self._under_load(load) as (writes, figures):
            start_s = time.monotonic()
            with self._counting_sent_bytes(figures):
                self._add_learner(new)
                self._poll(lambda: new.status().get("applied"))
            figures["snapshot_s"] = round(time.monotonic() - start_s, 1)
            figures["writes_during_snapshot"] = writes.figures(start_s)
            self._wait_until_caught_up(new)
            voter = {"id": new.address.id, "nonce": new.status()["nonce"]}
            self._members.change_membership("swap", lambda _: voter, outgoing=old.address.id)
            ids[ids.index(old.address.id)] = new.address.id
            self._members.members[self._members.members.index(old)] = new
        return figures

    def _backup(self, load: Load | None = None) -> Figures:
        layout, members = self._layout, self._members.members
        addresses = ",".join(f"{m.address.host}:{m.address.admin_port}" for m in members)
        shutil.rmtree(self._folder / "backups", ignore_errors=True)
        with self._under_load(load) as (writes, figures), ExitStack() as download:
            layout.backup_id = uuid.uuid4().hex
            layout.backed_up = self._acknowledged + self._inserted(load, writes)
            download.enter_context(self._counting_sent_bytes(figures))
            start_s = time.monotonic()
            result, figures["stages_s"] = self._command(
                *("backup", "create", "--members", addresses, "--cluster-id", layout.cluster_id),
                *("--tls-dir", self._folder / "tls" / "backup", "--scratch-dir", self._folder),
                on_stage=lambda stage: download.close() if stage == "upload" else None,
            )
            starts_s = [start_s + offset_s for offset_s in figures["stages_s"].values()]
            periods = zip(figures["stages_s"], pairwise([*starts_s, time.monotonic()]), strict=True)
            figures["stages_p99_ms"] = {
                stage: writes.figures(*period)["p99_ms"]
                for stage, period in periods
                if period[0] < period[1]
            }
        return figures | {"stored_mib": result["stored_bytes"] // MIB}

    def _restore(self) -> Figures:
        member, cluster_id = self._member(ADDRESSES), self._layout.cluster_id
        shutil.rmtree(member.data_dir, ignore_errors=True)
        with self._under_load() as (_, figures):
            _, figures["stages_s"] = self._command(
                *("backup", "restore", "--from-cluster-id", cluster_id, "--cluster-id", cluster_id),
                *("--data-dir", member.data_dir, "--incarnation", 2),
                *("--member-id", ADDRESSES, "--name", member.address.name),
            )
            arguments = list(member.arguments)
            arguments[arguments.index("--incarnation") + 1] = "2"
            member.arguments = arguments
            member.start()
            self._poll(lambda: query_succeeds(member, "Bench.byId(1)!.n"))
        for number in (*random.sample(range(1, self._documents), 100), self._documents):
            assert member.query(f"Bench.byId({number})!.text").data == text(number)
        figures["restored_writes"] = len(self._layout.backed_up)
        figures["missing_after_restore"] = count_missing(member, self._layout.backed_up)
        member.kill()
        shutil.rmtree(member.data_dir)
        return figures

    # ------------------------------------------------------------ their parts

    @contextmanager
    def _under_load(
        self, load: Load | None = None, *, planned_elections: int = 0
    ) -> Iterator[tuple[SteadyWrites, Figures]]:
        """Write before and during the block, and then add the figures that all faults share."""
        term, figures, self._peak_bytes = self._members.leader().status()["term"], Figures(), 0
        template, rate = (load.template, load.rate) if load else (self._create, self._rate)
        with SteadyWrites(self._members, template, rate) as writes:
            start_s = time.monotonic()
            time.sleep(self._seconds)
            figures["writes_before"], start_s = writes.figures(start_s), time.monotonic()
            yield writes, figures
            figures["seconds"] = round(time.monotonic() - start_s, 1)
            figures["writes"] = writes.figures(start_s)
        self._acknowledged += self._inserted(load, writes)
        members = self._members.members
        figures |= {
            "checked_writes": len(self._acknowledged),
            "missing": sum(count_missing(member, self._acknowledged) for member in members),
            "unplanned_elections": self._members.leader().status()["term"]
            - term
            - planned_elections,
            "out_of_memory_kills": sum(each.counter("oom_kill") for each in self._limits.values()),
            "anonymous_mib_peak": self._peak_bytes // MIB,
        }

    @staticmethod
    def _inserted(load: Load | None, writes: SteadyWrites) -> list[int]:
        return writes.acknowledged() if load is None or load.inserts else []

    @contextmanager
    def _counting_sent_bytes(self, figures: Figures) -> Iterator[None]:
        """Add the bytes that the members send for copies during the block to `figures`."""
        leader = self._members.leader()
        state = leader.metric("faunadb_db_size_in_use_bytes")
        sent, written = self._sent_bytes(), leader.metric("faunadb_db_written_bytes_total")
        yield
        sent = self._sent_bytes() - sent
        written = leader.metric("faunadb_db_written_bytes_total") - written
        figures["sent_mib"], figures["written_mib"] = round(sent / MIB), round(written / MIB)
        figures["sent_ratio"] = round(sent / (state + written), 2)

    def _sent_bytes(self) -> float:
        return sum(member.metric("faunadb_copy_sent_bytes_total") for member in self._members.alive)

    def _copy_to_learner(self, *, changes_leader: bool) -> tuple[float, float]:
        """Add and remove a learner. Return the bytes sent, and the share done at the change."""
        new, before = self._start_new_member(), self._sent_bytes()

        def done() -> float:
            status = new.status()
            shares = [each["done_bytes"] / (each["total_bytes"] or 1) for each in status["copies"]]
            return 1.0 if status["applied"] else max(shares, default=0.0)

        self._add_learner(new)
        share = wait_until(lambda: (d := done()) >= LEADER_CHANGE_SHARE and d, "75%", TIMEOUT_S)
        if changes_leader:
            self._members.move_leadership(self._members.followers()[-1])
        self._poll(lambda: new.status().get("applied"))
        self._members.change_membership("remove", lambda _: {"id": new.address.id})
        new.kill()
        shutil.rmtree(new.data_dir)
        return self._sent_bytes() - before, share

    def _start_new_member(self) -> MemberProcess:
        highest = self._members.leader().status()["configuration"]["highest_member_id"]
        new = self._member(highest + 1)
        new.start()
        wait_until(new.status, "the new member responds")
        return new

    def _add_learner(self, new: MemberProcess) -> None:
        added = {"id": new.address.id, "name": new.address.name}
        self._members.change_membership("add_learner", lambda _: added)

    def _member(self, number: int) -> MemberProcess:
        """Return a member that has not been started."""
        limit = self._limits[number] = self._stack.enter_context(memory_limit(MEMORY_BYTES))
        address = self._layout.addresses[number - 1]
        member = MemberProcess(
            address=address,
            data_dir=self._folder / f"data-{number}",
            arguments=serve_arguments(self._folder, self._layout.cluster_id, address),
            operator_tls=self._folder / "tls" / "operator",
            log=self._folder / f"member-{number}.log",
            program=limit.program,
        )
        self._stack.callback(member.kill)
        return member

    def _command(
        self, *arguments: object, on_stage: Callable[[str], None] = lambda _: None
    ) -> tuple[Figures, dict[str, float]]:
        """Run a backup command under the memory limit. Return its result and when stages began."""
        store = ("--store", f"file://{self._folder}/backups", "--backup-id", self._layout.backup_id)
        with memory_limit(MEMORY_BYTES) as limit, (self._folder / "job.log").open("w+") as log:
            program = (*DIE_WITH_PARENT, "nice", "-n", self._nice, *limit.program)
            command = (*program, *arguments, *store, "--log-format", "json")
            stages_s, start_s = dict[str, float](), time.monotonic()
            with subprocess.Popen(
                list(map(str, command)), stdout=subprocess.PIPE, stderr=log
            ) as job:

                def has_ended() -> bool:
                    for line in Path(log.name).read_text().splitlines():
                        if (
                            line.endswith("}")
                            and (event := json.loads(line)["event"]) != "progress"
                        ):
                            stages_s.setdefault(event, round(time.monotonic() - start_s, 1))
                            on_stage(event)
                    return job.poll() is not None

                self._poll(has_ended)
                output, _ = job.communicate()
            assert job.returncode == 0, Path(log.name).read_text()[-2000:]
        return json.loads(output), stages_s

    def _wait_until_caught_up(self, member: MemberProcess) -> None:
        """Wait until a member has applied the leader's commit index of the previous poll."""
        commits = [self._members.leader().status()["commit"]]

        def is_caught_up() -> bool:
            commits.append(self._members.leader().status()["commit"])
            return bool(member.status().get("applied", 0) >= commits[-2])

        self._poll(is_caught_up)

    def _poll(self, condition: Callable[[], object]) -> None:
        def check() -> object:
            time.sleep(POLL_INTERVAL_S)
            used = [limit.anonymous_bytes() for limit in self._limits.values()]
            self._peak_bytes = max(self._peak_bytes, *used)
            return condition()

        wait_until(check, "the step has ended", TIMEOUT_S)

    def _create(self, number: int) -> list[object]:
        if number % UPDATE_EVERY:
            return create(number)
        return [*self._update(number), "\n", *create(number)]

    def _update(self, number: int) -> list[object]:
        document = {"value": str(random.randrange(self._documents) + 1)}
        return ["Bench.byId(", document, ")!.update({n: ", _long(number), "}).id"]


def text(number: int) -> str:
    """Return the text of a large document, which the database stores without compression."""
    start = number * DOCUMENT_BYTES % (len(TEXTS) - DOCUMENT_BYTES)
    return TEXTS[start : start + DOCUMENT_BYTES]


def create(number: int) -> list[object]:
    """Return the query that creates a small document with the ID `number`."""
    id_, n = {"value": str(number)}, _long(random.randrange(10**9))
    return ["Bench.create({id: ", id_, ", n: ", n, f', text: "{TEXT}"}}).id']


def _long(number: int) -> object:
    return {"value": {"@long": str(number)}}


def count_missing(member: MemberProcess, numbers: Sequence[int]) -> int:
    """Return how many of the small documents a member does not have."""
    query, missing = "ids.where(id => !Bench.byId(id).exists()).length", 0
    for first in range(0, len(numbers), CHECK_BATCH):
        ids = [str(number) for number in numbers[first : first + CHECK_BATCH]]
        body = json.dumps({"query": query, "arguments": {"ids": ids}}).encode()
        missing += member.post(body, TIMEOUT_S, LONG_QUERY).data
    return missing


def written_bytes(folder: Path) -> int:
    """Return the bytes that have been written to the block device of a folder."""
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counters.split()[6]) * 512


def query_succeeds(member: MemberProcess, text: str) -> bool:
    try:
        return member.query(text).status == 200
    except CONNECTION_ERRORS:
        return False


def state_bytes(member: MemberProcess) -> int:
    return max(path.stat().st_size for path in member.data_dir.glob("state-*/data.mdb"))


if __name__ == "__main__":
    main()
