"""Simulated writes that take many election timeouts to cross a link (safety rule M18)."""

from functools import partial
from random import Random

import msgspec
import pytest

from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.requests import Outcome
from faunadb.raft.events import Role
from faunadb_sim import network
from faunadb_sim.clients import make_query
from faunadb_sim.options import generate_options
from faunadb_sim.run import Simulation
from faunadb_sim.scheduler import US_PER_S

BYTES_PER_S = 50_000
TEXT = "x" * 2 * BYTES_PER_S
WRITE = 'Collection.create({ name: "Big", data: { text: text } }).data'


def write_over_narrow_links(role: Role) -> tuple[list[Outcome], int]:
    """Send a write with a large request, entry and response. Also count the new terms."""
    options = msgspec.structs.replace(generate_options(1), voters=3, learner=False, disk_ms=0.5)
    simulation, outcomes = Simulation(1, options=options), list[Outcome]()
    simulation._bootstrap()
    hosts = simulation.hosts.values()
    for host in hosts:
        simulation.network.limit_bandwidth(host.id, BYTES_PER_S)
    host = next(host for host in hosts if host.member.core.role is role)
    term, query = host.member.core.term, make_query(WRITE, {"text": TEXT}, timeout_ms=15_000)
    host.do(partial(host.member.router.submit, Call(query, outcomes.append)))
    while not outcomes:
        simulation.scheduler.run(simulation.scheduler.now_us + US_PER_S)
    return outcomes, max(host.member.core.term for host in hosts) - term


@pytest.mark.parametrize("role", [Role.LEADER, Role.FOLLOWER])
def test_large_write_on_narrow_links_causes_no_election(role: Role) -> None:
    (outcome,), new_terms = write_over_narrow_links(role)

    assert isinstance(outcome, QueryResponse)
    assert 200 == outcome.http_status
    assert len(outcome.data) > len(TEXT)
    assert 0 == new_terms


def test_same_write_causes_elections_if_heartbeats_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(network, "QUEUE_DELAY_S", 1000)

    assert write_over_narrow_links(Role.LEADER)[1] > 0


@pytest.mark.slow
@pytest.mark.parametrize(("voters", "restores_redundancy"), [(1, True), (3, False)])
def test_writes_wait_for_a_learner_on_a_narrow_link_only_if_it_restores_redundancy(
    voters: int, *, restores_redundancy: bool
) -> None:
    """The writes are three times as fast as the learner's link, and it needs no snapshot."""
    options = msgspec.structs.replace(
        generate_options(1), voters=voters, learner=True, disk_ms=0.5, log_entries_kept=10_000
    )
    simulation, outcomes, rng = Simulation(1, options=options), list[Outcome](), Random(1)
    simulation._bootstrap()
    by_role = {host.member.core.role: host for host in simulation.hosts.values()}
    leader, learner = by_role[Role.LEADER], by_role[Role.LEARNER]
    simulation.network.limit_bandwidth(learner.id, 10_000)
    query = make_query('Collection.create({ name: "Big" }).name', {}, timeout_ms=15_000)
    lags, sent_count = [], 0
    for _ in range(100):
        if len(outcomes) == sent_count:
            leader.do(partial(leader.member.router.submit, Call(query, outcomes.append)))
            arguments, sent_count = {"text": rng.randbytes(1500).hex()}, sent_count + 1
            query = make_query("Big.create({ text: text }).id", arguments, timeout_ms=15_000)
        simulation.scheduler.run(simulation.scheduler.now_us + US_PER_S // 10)
        lags.append(leader.member.core.last.index - learner.member.core.last.index)

    assert restores_redundancy == (max(lags) < 25), lags
    assert restores_redundancy == (sent_count < 70)
    assert sent_count > 20
