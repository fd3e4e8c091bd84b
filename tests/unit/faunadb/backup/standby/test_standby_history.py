"""A generated test: whatever happens to two sites, the standby serves a prefix of one history."""

import asyncio
from bisect import bisect_right
from random import Random
from typing import Any

import pytest

from faunadb.backup.standby import batch
from faunadb.model.codec import QueryResponse, RemoveVersions, decode_payload
from faunadb.raft.entries import EntryKind
from support.effort import seeds
from support.node.cluster import query
from support.node.helpers import value
from support.node.sites import Site, Sites, served

READ = "A.all().map(.n).toArray().order()"
MAY_WRITE = f"if (false) A.create({{}}).n else {READ}"
STEPS = 40


class History:
    """Two sites that take turns as the primary, and the contents of `A` after each write."""

    def __init__(self, sites: Sites, seed: int) -> None:
        self.sites, self.random = sites, Random(seed)
        self.primary = sites.add(3)
        created = served(self.primary.leader, query('Collection.create({name: "A"})'))
        self.times, self.states = [created.txn_ts], [dict[int, int]()]
        self.primary.archive()
        self.standby = sites.add(3, follows=self.primary)
        self.standby.replay()
        self.served_us = 0  # the latest snapshot of the standby
        self.indexes = 0

    def write(self) -> None:
        """Commit a few transactions in one entry."""
        state, changes = self.states[-1], []
        for doc_id in self.random.sample(range(1, 7), self.random.randint(1, 4)):
            n = len(self.times) + len(changes)
            if doc_id in state and self.random.random() < 0.3:
                text = f'A.byId("{doc_id}")!.delete()'
                state = {key: old for key, old in state.items() if key != doc_id}
            else:
                update = f'A.byId("{doc_id}")!.update({{n: {n}}})'
                text = update if doc_id in state else f"A.create({{id: {doc_id}, n: {n}}})"
                state = {**state, doc_id: n}
            changes.append((query(text), state))
        outcomes = self.primary.leader.submit_all([request for request, _ in changes])
        self.primary.cluster.pump()
        for (response,), (_, state) in zip(outcomes, changes, strict=True):
            assert isinstance(response, QueryResponse)
            assert 200 == response.http_status
            assert response.txn_ts > max(self.times[-1], self.served_us)
            self.times.append(response.txn_ts)
            self.states.append(state)

    def add_index(self) -> None:
        self.indexes += 1
        definition = f'{{indexes: {{by{self.indexes}: {{values: [{{field: ".n"}}]}}}}}}'
        response = served(self.primary.leader, query(f"A.definition.update({definition})"))
        assert 200 == response.http_status

    def age(self) -> None:
        """Let the primary remove history and idempotency records."""
        self.sites.skip(self.random.choice((5, 200, 2000)))
        self.sites.tick(110)

    def archive(self) -> None:
        self.random.choice((self.primary, self.primary, self.standby)).archive()

    def replay(self) -> None:
        """Run two replayers at once, and sometimes stop them or their leader midway."""
        standby, passes = self.standby, []
        for _ in range(2):
            passes.append(self.sites.loop.create_task(standby.replayer.make_pass()))
            standby.follow(self.primary.store, self.random.choice((0, 0, 3)))
        for _ in range(self.random.choice((1, 3, 30))):
            self.sites.run(asyncio.sleep(0.01))
        if self.random.random() < 0.2:
            standby.change_leader()
        for task in passes:
            task.cancel()
        self.sites.run(asyncio.wait(passes))
        for task in passes:
            assert task.cancelled() or task.exception() is None

    def change_leader(self) -> None:
        self.random.choice((self.primary, self.standby)).change_leader()

    def switch_over(self) -> None:
        self.join()
        old, new = self.primary, self.standby
        token = old.demote()
        if self.random.random() < 0.5:
            self.change_leader()
        old.archive()
        while error := new.promote(token=token):
            assert "is applying the archive" in error or "has not reached" in error
            assert self.sites.now_s < 1e6
            self.sites.skip(1e5 * ("has not reached" in error))
        assert old.record.state_hash == new.record.state_hash
        self.primary, self.standby = new, old
        old.follow(new.store)

    def join(self) -> None:
        self.primary.archive()
        self.standby.follow(self.primary.store)
        assert "replaying" == self.standby.replay().state

    def check_read(self) -> None:
        options: dict[str, Any] = {"max_staleness_ms": self.random.choice((0, 60_000))}
        request = query(self.random.choice((READ, MAY_WRITE)), typecheck=False, **options)
        response = served(self.random.choice(self.standby.cluster.hosts), request)
        state = self.states[bisect_right(self.times, response.txn_ts) - 1]
        assert sorted(state.values()) == value(response)
        assert request.max_staleness_ms or response.txn_ts >= self.served_us
        self.served_us = max(self.served_us, response.txn_ts)


@pytest.mark.parametrize("seed", seeds(1, 4, 20))
def test_standby_serves_a_prefix_of_the_history_and_ends_with_equal_data(
    sites: Sites, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch, "ENTRIES_MAX", (1, 3, 2048)[seed % 3])
    history = History(sites, seed)
    steps = [history.write] * 5 + [history.archive, history.replay] * 3
    steps += [history.add_index, history.age, history.change_leader, history.switch_over]

    for _ in range(STEPS):
        history.random.choice(steps)()
        history.check_read()

    history.primary.demote()
    history.join()
    hosts = [*history.primary.cluster.hosts, *history.standby.cluster.hosts]
    sites.tick(20)
    assert 1 == len({host.state.record.state_hash for host in hosts})


def test_standby_leaves_index_builds_and_removals_to_its_source_until_promoted(
    sites: Sites, east: Site, west: Site
) -> None:
    east.leader.workers.holds_builds = True
    served(east.leader, query("Set.sequence(2, 300).forEach(n => A.create({id: n, n: n}))"))
    east.leader.data('A.byId("1")!.update({n: 1})')
    index = 'A.definition.update({indexes: {byN: {values: [{field: ".n"}]}}})'
    served(east.leader, query(index))
    east.archive()
    west.replay()
    replayed = west.record.state_hash

    sites.skip(3600)
    sites.tick(200)
    assert replayed == west.record.state_hash

    assert "" == west.promote(accept_data_loss=True)
    sites.tick(200)
    assert 299 == value(served(west.leader, query("A.byN().count()")))
    data = [decode_payload(each.payload) for each in west.log if each.kind is EntryKind.DATA]
    assert any(isinstance(each, RemoveVersions) for each in data)
