"""Loads of databases into an in-memory cluster, with the product's own sequence of steps."""

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import msgspec

from faunadb.api.auth.header import Authenticator
from faunadb.backup.database.loader import load_steps
from faunadb.backup.database.source import reading_source
from faunadb.model.codec import QueryResponse
from faunadb.model.loads import Load, LoadRefused, LoadResponse, Step, Target
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Query
from faunadb_sim.loads import plan_of, step_query
from support.disk.history import in_memory
from support.disk.streams import pairs_of
from support.node.cluster import Cluster, Host, query
from support.node.helpers import SECONDS, run_workers


class Site:
    """A cluster that has raised its feature level, and whose requests go to its current leader."""

    def __init__(self, cluster: Cluster | None = None) -> None:
        self.cluster = cluster or Cluster(1)
        self.cluster.elect()
        self.cluster.tick(2 * SECONDS)
        self.available_bytes = 2**60
        self.cluster_id = ""  # Every plan has this one.

    @property
    def leader(self) -> Host:
        return self.cluster.leaders()[-1]

    def outcome(self, request: Query) -> Any:
        return self._wait(self.leader.submit(request))

    def run(self, text: str, caller: str | Caller = "") -> Any:
        """Return the result or the error code of a query. `caller` can be a path or a secret."""
        if isinstance(caller, str):
            is_secret = caller.startswith("fn")
            secret = caller if is_secret else f"root:{caller}:admin".replace("::admin", "")
            caller = Authenticator("root").caller(f"Bearer {secret}")
        response = self.outcome(query(text, caller=caller))
        data = json.loads(response.data)
        return data if response.http_status == 200 else data["code"]

    def submit(self, step: Step) -> list[Any]:
        """Pass a step to the leader as the admin API does, and return a list for its outcome."""
        outcomes: list[Any] = []
        request = step_query(step, self.available_bytes, self.cluster_id)
        write = Call(request, deadline_s=self.cluster.now_s + 30)
        write.on_done = lambda _, outcome: outcomes.append(outcome)
        self.leader.member.leadership.write([write])
        return outcomes

    def send(self, step: Step) -> Any:
        """Return the record after a step. Raises `LoadRefused`, or the error of the write path."""
        outcome = self._wait(self.submit(step))
        if not isinstance(outcome, QueryResponse):
            raise outcome
        response = msgspec.json.decode(outcome.data, type=LoadResponse)
        if response.reason:
            raise LoadRefused(response.reason, response.detail)
        return response.load

    def pairs(self) -> dict[bytes, bytes]:
        """Return the leader's whole state."""
        self.leader.state.flush()
        return pairs_of(self.leader.kv)

    def backup(self) -> Backup:
        return Backup(self.pairs())

    def advance(self, seconds: int) -> None:
        """Let time pass, and then let history removal sweep the whole state."""
        for _ in range(0, seconds, 60):
            self.cluster.now_s += 60
            self.cluster.tick(2)
        self.cluster.tick(10 * SECONDS)

    def stored_keys(self, numbers: range) -> list[bytes]:
        """Return the keys of these databases in the leader's store, with their usage counters."""
        return [
            key
            for key in self.pairs()
            if key[:1] in b"cdis" and int.from_bytes(key[1:5]) in numbers
        ]

    def _wait(self, outcomes: list[Any]) -> Any:
        self.cluster.pump()
        for _ in range(60 * SECONDS):
            for host in self.cluster.hosts:
                run_workers(host)
            if outcomes:
                return outcomes[0]
            self.cluster.tick()
        raise AssertionError("the request got no outcome")


class Backup:
    """A copy of a state."""

    def __init__(self, pairs: dict[bytes, bytes]) -> None:
        self._engine = in_memory()
        with self._engine.write() as writer:
            writer.put_many(pairs.items())

    def to(self, site: Site, source: str, database: str, **target: Any) -> Attempt:
        """Prepare a load. `target` has further fields of `Target`."""
        return Attempt(
            self._engine,
            site,
            source,
            Target(**{"operation": database, **target}, database=database),
        )


class Attempt:
    """One run of the command, which a test can interrupt between any two steps."""

    def __init__(self, engine: Any, site: Site, source: str, target: Target) -> None:
        self._site = site
        with reading_source():
            self.tree, self.plan = plan_of(engine.read_in_bulk().__enter__(), source, target)
        self.load: Any = None

    def steps(self) -> Iterator[Step]:
        """Yield each step before it is sent."""
        steps = load_steps(self.plan, self.tree.pairs, lambda _: None, pairs_max=8)
        with suppress(StopIteration):
            step = next(steps)
            while True:
                yield step
                self.load = self._site.send(step)
                step = steps.send(self.load)

    def until(self, kind: type) -> Any:
        """Run up to the first step of a kind, and return that step without sending it."""
        return next(step for step in self.steps() if isinstance(step, kind))

    def run(self) -> Load:
        """Run all steps, and return the record."""
        list(self.steps())
        load: Load = self.load
        return load

    def refusal(self) -> str:
        """Run all steps, and return the reason of the refusal, or "" if there is none."""
        try:
            self.run()
        except LoadRefused as refused:
            return refused.reason
        return ""
