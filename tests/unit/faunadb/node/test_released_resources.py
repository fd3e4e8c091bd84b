"""A member releases what a request has held when the request ends (safety rule 42)."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from faunadb.node.call import Call
from faunadb.node.requests import Cancel, Outcome
from support.fql.engine_store import caller_of
from support.fql.requests import fql_query
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, run_workers
from support.node.live import LiveCluster
from support.resources import leaves_nothing_behind

SETUP = (
    "Collection.create({ name: 'A', indexes: { byN: { terms: [{ field: '.n' }] } } })",
    "Set.sequence(0, 20).forEach(id => A.create({ id: id, n: id % 2 }))",
    """Role.create({ name: 'user', membership: [{ resource: 'A' }], privileges: [
        { resource: 'A', actions: { read: 'a => a.n == Query.identity()!.n', write: true } }
    ] })""",
)
LONG = "A.firstWhere(.n == 1); 'ab'.matches('(a*)*')"
QUERIES = {
    "read": "A.firstWhere(.n == 1)",
    "page": "A.all().paginate(2)",
    "write": "A.firstWhere(.n == 1)!.update({ m: 1 })",
    "abort": "A.where(.n == 1).forEach(a => abort(a))",
    "denied": "A.create({})",
    "syntax error": "1 +",
    "new ID": "[A.firstWhere(.n == 1), newId()]",
    "long read": LONG,
    "long write": f"{LONG}; A(1)!.update({{ m: 1 }})",
}
Ending = Callable[[Host, Cancel], object]
ENDINGS: dict[str, Ending] = {
    "completed": lambda host, _: host.cluster.pump(),
    "cancelled at once": lambda _, cancel: cancel(),
    "cancelled later": lambda host, cancel: [host.cluster.pump(), cancel()],
    "sent again": lambda host, _: [
        host.member.router.route(),
        host.member.router._requeue(lambda _: True),
        host.member.router.leader_changed(),
    ],
    "timed out": lambda host, _: host.cluster.isolate(host),
}


def prepare() -> tuple[Host, str]:
    """Return the leader of two members, and the token of a user."""
    leader = Cluster(2).elect()
    for text in SETUP:
        leader.data(text)
    return leader, leader.data("Token.create({ document: A(1) }).secret")


@contextmanager
def releases_everything(cluster: Cluster) -> Iterator[None]:
    with leaves_nothing_behind():
        yield
        for host in cluster.hosts:
            host.state.flush()
            host.member.end_batch()
            assert 0 == host.member.memory.client_bytes
            assert 0 == host.member.memory.backlog.used
            assert 0 == host.member.admission._in_flight.used
            assert 0 == host.member.router.pending_count
            assert {} == host.state.watches.clients
            assert {} == host.state.watches._index._reads


@pytest.mark.sampled(3)
@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("name", QUERIES)
def test_query_releases_everything(name: str, ending: str, *, is_leader: bool) -> None:
    leader, token = prepare()
    cluster, statuses = leader.cluster, list[int]()
    host = leader if is_leader else cluster.others(leader)[0]

    def reply(outcome: Outcome) -> None:
        statuses.append(outcome.http_status)

    with releases_everything(cluster):
        request = query(QUERIES[name], caller=caller_of(token), timeout_ms=100)
        host.member.router.submit(call := Call(request, reply))
        cancel = call.cancel
        assert cancel is not None
        ENDINGS[ending](host, cancel)
        for _ in range(2):
            for each in cluster.hosts:
                run_workers(each)
            cluster.tick(SECONDS // 4)
            cluster.heal()
        del call, cancel

    assert 1 == len(statuses)


def test_read_with_an_invalid_argument_releases_everything() -> None:
    leader, _ = prepare()
    request = fql_query(b'{"query": "x", "arguments": {"x": {"@mod": "B"}}}', format="tagged")

    with releases_everything(leader.cluster):
        outcomes = leader.submit(request)
        leader.cluster.pump()
        assert 400 == outcomes.pop().http_status


def test_long_query_runs_in_a_worker() -> None:
    leader, _ = prepare()

    leader.submit(query(LONG))
    leader.cluster.pump()

    assert 1 == len(leader.workers.jobs)


@pytest.mark.parametrize("ending", ["disconnected", "disconnected during a job", "revoked"])
def test_live_queries_release_everything(ending: str) -> None:
    leader, token = prepare()
    live = LiveCluster(leader.cluster)

    with releases_everything(leader.cluster):
        client = live.subscribe(leader, token, **QUERIES)
        assert "read" in client.results
        live.holds_jobs = ending == "disconnected during a job"
        leader.data(QUERIES["write"])
        live.run(0.3)
        if ending == "revoked":
            leader.data("Token.all().forEach(.delete())")
        else:
            client.disconnect()
        live.run(2)
        assert client.has_ended
        client.stream = None
