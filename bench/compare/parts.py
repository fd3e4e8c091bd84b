"""The parts of the comparison. Each is a list of sessions, and a session starts one system."""

import json
import os
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from pathlib import Path

from bench import calibrate, preload
from bench.compare import blog, recovery, systems, workloads
from bench.compare.measure import Meter, Observer, Row, cpu_s
from bench.compare.mongodb import MongoDB, mongodb
from bench.compare.orders.measure import CONTENTION, order_entry
from bench.compare.other_load import recording_other_load
from bench.compare.systems import Fauna, System, add_learner, members_of

from faunadb.disk.wal.writer import LOG_MEMORY_BYTES
from support.process.cluster import DIE_WITH_PARENT, MemberProcess

BASELINE = "baseline"  # another checkout of this database
CLIENTS = (1, 64, 512)
BASIC = ("read", "create")  # reads come first, so that every system reads the same data
APPLICATIONS = ("ycsb-c", "ycsb-b", "ycsb-a", "ycsb-e", "checkout")
INDEX_QUERIES = ("page-20", "covered-page", "index-count", "distinct-terms")
CREATES = ("create", "create-with-aggregate", "create-with-index")
PAGE_CLIENTS = (1, 8)
REPLICA_CLIENTS = (1, 32)
STALENESS = "x-max-staleness-ms"
MB = 1_000_000


@dataclass
class Settings:
    """What is compared, and at which sizes. `checkouts` maps a system's name to its source."""

    checkouts: Mapping[str, Path]
    rounds: int = 3
    documents: int = 5000  # in each collection
    large_documents: int = 100_000
    catch_up_mib: int = 512
    seconds: float = 1.0  # of each run
    observer: Observer = nullcontext
    fixed_rates: dict[str, float] = field(default_factory=dict)  # by workload

    def start(self, name: str, count: int) -> AbstractContextManager[System]:
        if name in self.checkouts:
            return systems.faunadb(self.checkouts[name], count)
        if name == "mongodb":
            return mongodb(count)
        return {"etcd": systems.etcd, "postgresql": systems.postgres}[name](count)

    def meter(self, system: System, documents: int) -> Meter:
        return Meter(system, documents, self.seconds, self.observer)


@dataclass(frozen=True)
class Session:
    """Measurements of one system: `runs` of adjustable length and about `fixed_s` of set-up."""

    system: str
    measure: Callable[[], Iterator[Row]]
    runs: int
    fixed_s: float


# ---------------------------------------------------------------- create and read by ID


def basic(settings: Settings) -> list[Session]:
    """Alternate the order of the systems. etcd is first, because it sets the fixed rates."""

    def session(name: str, *, has_variants: bool) -> Session:
        measure = partial(_basic, settings, name, has_variants=has_variants)
        return Session(name, measure, len(BASIC) * (len(CLIENTS) + 2 * has_variants), 6)

    names = ["etcd", *settings.checkouts]
    sessions = [
        session(name, has_variants=number == 0 and name != BASELINE)
        for number in range(settings.rounds)
        for name in (names[::-1] if number % 2 else names)
    ]
    sessions.insert(len(names), session("postgresql", has_variants=False))
    return sessions


def _basic(settings: Settings, name: str, *, has_variants: bool) -> Iterator[Row]:
    """With `has_variants`, 64 clients also share connections, and also send at a fixed rate."""
    with settings.start(name, 3) as system:
        meter = settings.meter(system, settings.documents)
        meter.load("Item")
        for workload in BASIC:
            for clients in CLIENTS:
                yield (row := meter.run(workload, clients))
                if not has_variants or clients != 64:
                    continue
                if name == "etcd" and not row["errors"]:
                    settings.fixed_rates[workload] = round(row["per_second"] / 2)
                yield meter.run(workload, clients, multiplexed=True)
                if rate := settings.fixed_rates.get(workload):
                    yield meter.run(workload, clients, rate=rate)


# ---------------------------------------------------------------- YCSB and checkout


def applications(settings: Settings) -> list[Session]:
    return [
        Session(name, partial(_applications, settings, name), len(APPLICATIONS), 8)
        for name in ("etcd", *settings.checkouts, "postgresql")
    ]


def _applications(settings: Settings, name: str) -> Iterator[Row]:
    with settings.start(name, 3) as system:
        meter = settings.meter(system, settings.documents)
        meter.load("Record", "Product", "Customer")
        for workload in APPLICATIONS:
            if name != "etcd" or workloads.workloads(0)[workload].runs_on_etcd:
                yield meter.run(workload, 64)


# ---------------------------------------------------------------- order entry


def orders(settings: Settings) -> list[Session]:
    return [
        Session(name, partial(_orders, settings, name), len(CONTENTION), 25)
        for name in ("mongodb", *settings.checkouts, "postgresql")
    ]


def _orders(settings: Settings, name: str) -> Iterator[Row]:
    with settings.start(name, 3) as system, order_entry(settings.meter(system, 0)) as measure:
        rows = [measure(workload) for workload in CONTENTION]
    yield from rows  # only if the invariants hold


# ---------------------------------------------------------------- pages with joins


def pages(settings: Settings) -> list[Session]:
    runs = len(workloads.BLOG_PAGES) * len(PAGE_CLIENTS)
    return [
        Session(name, partial(_pages, settings, name), 2 * runs if name == "mongodb" else runs, 20)
        for name in ("mongodb", *settings.checkouts, "postgresql")
    ]


def _pages(settings: Settings, name: str) -> Iterator[Row]:
    cases = list(product(workloads.BLOG_PAGES, PAGE_CLIENTS))
    with settings.start(name, 3) as system:
        meter = settings.meter(system, blog.AUTHORS)
        blog.load(system)
        blog.verify(system)
        meter.settle()
        yield from (meter.run(*case) for case in cases)
        if isinstance(system, MongoDB):
            system.read_concern = "majority"
            yield from (meter.run(*case) | {"system": "mongodb-majority"} for case in cases)


# ---------------------------------------------------------------- large operations


def large(settings: Settings) -> list[Session]:
    fixed_s = {"faunadb": 8 + settings.large_documents / 4000, "postgresql": 8}
    return [
        Session(name, partial(large_operations, settings, name), 1, fixed_s[name])
        for name in fixed_s
    ]


def large_operations(settings: Settings, name: str, only: str = "") -> Iterator[Row]:
    count = settings.large_documents
    items = [workloads.item(workloads.FIRST_KEY + number) for number in range(count)]
    with settings.start(name, 1) as system:
        meter = settings.meter(system, count)
        system.load("WarmUp", items[:2000], ids=False)  # starts the worker processes
        loaded = meter.once("bulk-load", partial(system.load, "Item", items, ids=False))
        meter.settle()
        for workload in [only] if only else ["bulk-load", "index-page", "index-build"]:
            if workload == "bulk-load":
                yield loaded
            elif workload == "index-build":
                yield meter.once(workload, system.build_index)
            else:
                yield meter.run(workload, 1) | {"documents": count}


# ---------------------------------------------------------------- MongoDB


def against_mongodb(settings: Settings) -> list[Session]:
    reads, fixed_s = len(INDEX_QUERIES) + len(CLIENTS), 20 + settings.large_documents / 1600
    return [
        Session("faunadb", partial(_ours_beside_mongodb, settings), reads + len(CLIENTS), fixed_s),
        Session("mongodb", partial(_mongodb, settings), 2 * reads + len(CLIENTS), fixed_s),
    ]


def _ours_beside_mongodb(settings: Settings) -> Iterator[Row]:
    with settings.start("faunadb", 3) as system:
        meter = settings.meter(system, settings.large_documents)
        meter.load("Item", "User")
        yield from _reads(meter)
        yield from (meter.run("create", clients) for clients in CLIENTS)


def _mongodb(settings: Settings) -> Iterator[Row]:
    with mongodb(3) as system:
        meter = settings.meter(system, settings.large_documents)
        meter.load("Item", "User")
        yield from _reads(meter)
        system.read_concern = "majority"
        yield from (row | {"system": "mongodb-majority"} for row in _reads(meter))
        yield from (meter.run("create", clients) for clients in CLIENTS)


def _reads(meter: Meter) -> Iterator[Row]:
    yield from (meter.run(name, 1) | {"documents": meter.documents} for name in INDEX_QUERIES)
    yield from (meter.run("read", clients) for clients in CLIENTS)


# ---------------------------------------------------------------- indexes and aggregates


def write_costs(settings: Settings) -> list[Session]:
    return [Session("faunadb", partial(_write_costs, settings), settings.rounds * len(CREATES), 8)]


def _write_costs(settings: Settings) -> Iterator[Row]:
    with settings.start("faunadb", 1) as system:
        meter = settings.meter(system, settings.documents)
        meter.load("Item", "IndexedItem", "SummedItem")
        for number in range(settings.rounds):
            for workload in CREATES[::-1] if number % 2 else CREATES:
                yield meter.run(workload, 64)


# ---------------------------------------------------------------- read replicas


def replicas(settings: Settings) -> list[Session]:
    return [Session("faunadb", partial(_replicas, settings), 1 + 2 * len(REPLICA_CLIENTS), 6)]


def _replicas(settings: Settings) -> Iterator[Row]:
    """Read from a learner. The leader's cost is its CPU time beyond that of an idle leader."""
    with members_of(settings.checkouts["faunadb"], 3, spares=1) as (members, spares):
        system, (learner,) = Fauna(members), spares.members
        meter = settings.meter(system, min(1000, settings.documents))
        meter.load("Item")
        before_s = cpu_s(system.leader.pid)
        time.sleep(settings.seconds)
        idle_share = (cpu_s(system.leader.pid) - before_s) / settings.seconds
        add_learner(members, learner)
        systems.wait_until_applied(learner, system.leader.status()["commit"])
        system.targets, system.pids = [learner], [system.leader.pid, learner.pid]
        meter.settle()
        for mode in ("linearizable", "stale"):
            if mode == "stale":
                system.extra_headers = [(STALENESS, "1000")]
            for clients in REPLICA_CLIENTS:
                extra = {"mode": mode, "idle_leader_cpu_share": round(idle_share, 5)}
                yield meter.run("read", clients) | extra


# ---------------------------------------------------------------- a new member


def catch_up(settings: Settings) -> list[Session]:
    fixed_s = 10 + 105 * settings.catch_up_mib / 1024
    copy = Session("faunadb", partial(new_member, settings), 0, fixed_s)
    return [copy, *_recovery_sessions(settings)]


def _recovery_sessions(settings: Settings) -> Iterator[Session]:
    count = settings.large_documents
    for data in recovery.Dataset("small", 2 * count), recovery.Dataset("large", count // 5):
        for name, checkout in settings.checkouts.items():
            yield Session(name, partial(recovery.of_faunadb, checkout, data), 0, 15 + count / 2000)
        yield Session("postgresql", partial(recovery.of_postgresql, data), 0, 10 + count / 10_000)


def new_member(settings: Settings) -> Iterator[Row]:
    """Add a learner to one voter that has documents of 1 KiB."""
    checkout, count = settings.checkouts["faunadb"], settings.catch_up_mib * 1024
    row: Row = {"workload": "catch-up", "errors": 0, "mib": settings.catch_up_mib}
    with members_of(checkout, 1, spares=1) as (members, spares):
        leader, (learner,) = members.leader(), spares.members
        _preload(leader, checkout, count)
        _displace_log(members.leader())
        os.sync()
        folder = Path(tempfile.gettempdir())
        disk = statistics.median(calibrate.written_bytes_per_s(folder) for _ in range(3))
        commit = leader.status()["commit"]
        state_mb = leader.metric("faunadb_db_size_in_use_bytes") / MB
        with settings.observer([leader.pid, learner.pid]), recording_other_load(row):
            start_s = time.monotonic()
            add_learner(members, learner)
            systems.wait_until_applied(learner, commit)
            seconds = time.monotonic() - start_s
        assert learner.query(f'Bench.byId("{count}")!.text').data == preload.distinct_text(count)
        yield row | {
            "state_mb": round(state_mb, 1),
            "seconds": round(seconds, 2),
            "mb_per_s": round(state_mb / seconds, 1),
            "disk_mb_per_s": round(disk / MB, 1),
        }


def _preload(member: MemberProcess, checkout: Path, count: int) -> None:
    """Write documents directly to a member's state, because queries would take minutes."""
    definition = '{name: "Bench", indexes: {byN: {terms: [{field: "n"}]}}}'
    assert member.query(f"Collection.create({definition})").data
    text = json.dumps(preload.distinct_text(1))
    assert member.query(f"Bench.create({{id: 1, n: 1, text: {text}}})").data
    member.signal(signal.SIGTERM)
    assert member.exit_code() == 0
    (state,) = member.data_dir.glob("state-*")
    script = checkout / "bench/preload.py"  # which knows that checkout's data directory
    command = [
        *DIE_WITH_PARENT,
        systems.python_of(checkout),
        "-P",
        str(script),
        str(state),
        str(count),
    ]
    environment = os.environ | systems.environment_of(checkout)
    environment["PYTHONPATH"] += f"{os.pathsep}{checkout / 'tests'}"
    subprocess.run(command, env=environment, check=True)
    member.start()


def _displace_log(leader: MemberProcess) -> None:
    """Push the first entries out of the leader's memory, so that a new member gets a snapshot."""
    for _ in range(LOG_MEMORY_BYTES // MB + 4):
        arguments = {"text": os.urandom(MB // 2).hex()}
        body = {"query": "Bench.create({n: 0, text: text}).id", "arguments": arguments}
        assert leader.post(json.dumps(body).encode()).data


# The parts whose set-up time is hardest to predict come first, so that the others can adapt.
PARTS: Mapping[str, Callable[[Settings], Sequence[Session]]] = {
    "mongodb": against_mongodb,
    "large": large,
    "catch-up": catch_up,
    "replicas": replicas,
    "write-costs": write_costs,
    "orders": orders,
    "pages": pages,
    "applications": applications,
    "basic": basic,
}
