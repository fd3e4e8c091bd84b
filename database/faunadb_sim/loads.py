"""Loads of copies of a database that is being written, under faults (safety rules 48 and 49).

Each load takes the pairs from a random member, and runs the product's own sequence of steps. Some
loads are abandoned. Others make their versions an hour older, so that history removal would delete
them. A reader must find the copy either absent or complete.

The members' state hashes and the checks of their snapshots cover the rest.
"""

from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

import msgspec

from faunadb.backup.database.loader import load_steps
from faunadb.backup.database.source import SourceTree, find_database
from faunadb.disk.ports import BulkReader
from faunadb.errors import Unauthorized
from faunadb.model.audit import Actor
from faunadb.model.codec import QueryResponse
from faunadb.model.loads import Abandon, Load, LoadResponse, Origin, Part, Plan, Step, Target
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.node.call import Call
from faunadb.node.leader import tip
from faunadb.node.leader.leadership import Leadership
from faunadb.node.requests import LoadStep, Query
from faunadb.raft.entries import MemberId
from faunadb.state_machine import describe
from faunadb.store.history import mvcc_gc
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import Pair
from faunadb_sim.clients import PAUSE_US_MAX, ClientRequest, make_query
from faunadb_sim.host import Host
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Scheduler, Violation

SOURCE = "original"
LOAD_SETUP = (
    ((), f'Database.byName("{SOURCE}") ?? Database.create({{ name: "{SOURCE}" }})'),
    ((SOURCE,), 'Database.byName("child") ?? Database.create({ name: "child" })'),
    (
        (SOURCE,),
        """Collection.byName("Note") ??
        Collection.create({ name: "Note", indexes: { byN: { values: [{ field: ".n" }] } } })""",
    ),
    ((SOURCE,), "Set.sequence(0, 30).forEach(n => Note.byId(n) ?? Note.create({ id: n }))"),
)
COUNT = "[Note.all().count(), Note.byN().count(), Database.all().count()]"
AT_THE_TIP = "if (Time.now() == Time.epoch(0, 'seconds')) Note.create({})\n"
PAIRS_MAX = 12  # of a part
SWEEP_SLICES = 8  # before each step, because the leader's own ticks are too rare
AGE_US = 3600 * US_PER_S
STEP_TIMEOUT_US = 500 * US_PER_MS


def plan_of(reader: BulkReader, path: str, target: Target) -> tuple[SourceTree, Plan]:
    """Return the database at `path` of a state, and the plan to load it."""
    found = find_database(reader, path)
    assert found is not None, f"the state has no database {path}"
    tree = SourceTree(reader, *found)
    size_bytes, volume_bytes = tree.measure()
    record = describe(reader)
    origin = Origin(path, found[1]["global_id"], record.last_ts, record.applied_index, size_bytes)
    return tree, Plan(target, origin, tree.databases, volume_bytes)


def step_query(step: Step, available_bytes: int = 2**60, cluster_id: str = "") -> Query:
    """Return the query that the admin API submits for a step."""
    body = msgspec.msgpack.encode(step)
    return Query(LoadStep(body, Actor("certificate"), "", available_bytes, cluster_id))


@contextmanager
def sweeps_without_pause() -> Iterator[None]:
    """Let history removal pass the state continuously, beginning with the next leader."""
    with patch.object(mvcc_gc, "SWEEP_PAUSE_US", 0), patch.object(tip, "SWEEP_STEP_PAUSE_S", 0):
        yield


class Loads:
    """One load after another, with a writer of the source and a reader of the latest copy."""

    def __init__(self, scheduler: Scheduler, hosts: dict[MemberId, Host]) -> None:
        self._scheduler = scheduler
        self._hosts = hosts
        self._counts: dict[str, int] = {}  # the notes of each copy
        self.published: list[str] = []
        self.is_stopped = False
        self._attempt = 0
        self._begin()
        self._write()
        self._read()

    def check(self, copy: str, response: QueryResponse) -> None:
        """Raise `Violation` unless a response to `COUNT` shows the whole copy."""
        count = self._counts[copy]
        if response.http_status != 200 or msgspec.json.decode(response.data) != [count, count, 1]:
            raise Violation(f"the loaded {copy} has {count} notes, but shows {response.data!r}")

    def _begin(self) -> None:
        rng = self._scheduler.rng
        host = rng.choice(list(self._hosts.values()))
        if self.is_stopped:
            return
        copy = f"copy{len(self._counts)}"
        plan, pairs = _source_on(host, copy)
        notes = keys.collection_prefix(0, USER_COLLECTION_MIN)
        count = sum(key.startswith(notes) for key, _ in pairs)
        if plan is None or not count:  # This member is down or behind.
            self._scheduler.after(PAUSE_US_MAX, "load", self._begin)
            return
        self._counts[copy] = count
        pairs_for = partial(_moved, pairs, rng.choice((0, AGE_US)))
        steps = load_steps(plan, pairs_for, lambda _: None, PAIRS_MAX)
        self._send(steps, next(steps))

    def _send(self, steps: Generator[Step, Load], step: Step) -> None:
        """Send a step until it gets a response. Earlier attempts may still be in flight."""
        self._attempt += 1
        attempt = self._attempt

        def repeat() -> None:
            if attempt == self._attempt and not self.is_stopped:
                self._send(steps, step)

        def on_done(_: Call, outcome: object) -> None:
            if isinstance(outcome, QueryResponse):
                response = msgspec.json.decode(outcome.data, type=LoadResponse)
                self._scheduler.after(US_PER_MS, "load", partial(proceed, response))

        def proceed(response: LoadResponse) -> None:
            if attempt == self._attempt and response.reason != "clock_behind":
                self._attempt += 1
                self._continue(steps, step, response)

        self._scheduler.after(STEP_TIMEOUT_US, "load", repeat)
        for host in self._hosts.values():
            if host.is_up and host.member.leadership.leader is not None:
                deadline_s = host.clock.monotonic_s() + 3
                write = Call(step_query(step), deadline_s=deadline_s, on_done=on_done)
                host.do(partial(_write_after_sweeping, host.member.leadership, write))

    def _continue(self, steps: Generator[Step, Load], step: Step, response: LoadResponse) -> None:
        load = response.load
        if isinstance(step, Abandon) or response.reason == "load_ended":  # The time may leap.
            self._scheduler.coverage["load abandoned"] += 1
            self._begin()
        elif load is None:
            raise Violation(f"a step of a load was refused: {response.detail}")
        elif load.is_published:
            self._scheduler.coverage["load published"] += 1
            self.published.append(load.database)
            self._scheduler.after(2 * PAUSE_US_MAX, "load", self._begin)
        elif isinstance(step, Part) and self._scheduler.occurs(0.02):
            self._send(steps, Abandon(load.operation))
        else:
            self._send(steps, steps.send(load))

    def _write(self) -> None:
        self._request(make_query("Note.create({}).id", {}, path=(SOURCE,)), self._write, 5)

    def _read(self) -> None:
        copy = next(reversed(self._counts), "none")
        text = self._scheduler.rng.choice(("", AT_THE_TIP)) + COUNT
        self._request(make_query(text, {}, path=(copy,)), self._read, 1, copy)

    def _request(
        self, query: Query, repeat: Callable[[], None], pauses: int, copy: str = ""
    ) -> None:
        def on_response(response: QueryResponse) -> None:
            if copy and response.http_status != Unauthorized.http_status:
                self._scheduler.coverage["loaded database read"] += 1
                self.check(copy, response)

        def done(*_: object, **__: object) -> None:
            scheduler.after(scheduler.uniform_us(0, pauses * PAUSE_US_MAX), "client", repeat)

        scheduler = self._scheduler
        if not self.is_stopped:
            ClientRequest(scheduler, self._hosts, query, done=done, on_response=on_response)


def _write_after_sweeping(leadership: Leadership, write: Call) -> None:
    for _ in range(SWEEP_SLICES):
        leadership.tick()
    leadership.write([write])


def _source_on(host: Host, copy: str) -> tuple[Plan | None, list[Pair]]:
    """Return the plan for a copy of a member's source, and its pairs for numbers from 0 on."""
    if host.process is None or not host.process.directory.has_state or host.is_corrupted:
        return None, []
    with host.process.directory.engine.read_in_bulk() as reader:
        if find_database(reader, f"{SOURCE}/child") is None:
            return None, []
        tree, plan = plan_of(reader, SOURCE, Target(copy, copy))
        return plan, [pair for block in tree.pairs(0) for pair in block]


def _moved(pairs: list[Pair], age_us: int, first: int) -> Iterator[list[Pair]]:
    """Yield pairs whose numbers begin with 0 for the numbers from `first` on, and made older."""
    for key, raw in pairs:
        number = first + int.from_bytes(key[1 : keys.SCOPE_HEAD_BYTES])
        rest = key[keys.SCOPE_HEAD_BYTES : -keys.SUFFIX_BYTES]
        yield [(key[:1] + number.to_bytes(4) + rest + keys.suffix(keys.key_ts(key) - age_us), raw)]
