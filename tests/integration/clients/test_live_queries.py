"""Live queries on real members: both HTTP versions, workers, a leader kill and a shutdown."""

import json
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import httpx
import pytest

from support.fql.workers import COUNT_IN_WORKER
from support.process.cluster import SECRET, TIMEOUT_S, Cluster, MemberProcess, cluster, wait_until

pytestmark = pytest.mark.process
QUERIES = {
    "count": "Item.all().count()",
    "slow": f"{COUNT_IN_WORKER} + Item.all().count()",
}
Messages = Iterator[dict[str, Any]]


@contextmanager
def subscribed(member: MemberProcess, *, is_http2: bool) -> Iterator[Messages]:
    body = {"subscriptions": [{"id": name, "query": text} for name, text in QUERIES.items()]}
    url, headers = f"{member.address.endpoint}/live/1", {"authorization": f"Bearer {SECRET}"}
    with (
        httpx.Client(
            http1=not is_http2, http2=is_http2, timeout=TIMEOUT_S, trust_env=False
        ) as client,
        client.stream("POST", url, json=body, headers=headers) as response,
    ):
        assert 200 == response.status_code
        yield map(json.loads, response.iter_lines())


def next_results(messages: Messages) -> dict[str, Any] | None:
    """Return the results of the next update, or None if the member asks for a reconnect."""
    message = next(each for each in messages if each["type"] in ("update", "error"))
    if message["type"] == "error":
        assert 429 == message["status"]
        return None
    return {entry["id"]: entry["data"] for entry in message["results"]}


def test_results_follow_writes_until_the_member_stops() -> None:
    with cluster(1) as members:
        member = members[1]
        assert 200 == member.query("Collection.create({name: 'Item'}).name").status
        with subscribed(member, is_http2=True) as messages:
            assert {"count": 0, "slow": 5000} == next_results(messages)
            assert 200 == member.query("Item.create({}).id").status
            assert {"count": 1, "slow": 5001} == next_results(messages)
            assert 2 == member.metric("faunadb_live_subscriptions")
        wait_until(lambda: member.metric("faunadb_live_memory_bytes") == 0, "the session has ended")

        with subscribed(member, is_http2=False) as messages:
            assert {"count": 1, "slow": 5001} == next_results(messages)
            assert {"type": "heartbeat"} == next(messages)
            member.signal(signal.SIGTERM)
            assert next_results(messages) is None
        assert 0 == member.exit_code()


@pytest.mark.extended
def test_subscription_on_a_follower_outlives_the_leader() -> None:
    with cluster(3) as members:
        leader, (follower, _) = members.leader(), members.followers()
        assert 200 == leader.query("Collection.create({name: 'Item'}).name").status
        with subscribed(follower, is_http2=False) as messages:
            assert {"count": 0, "slow": 5000} == next_results(messages)

            leader.kill()
            assert 200 == members.leader().query("Item.create({}).id").status

            assert {"count": 1, "slow": 5001} == next_results(messages)


@pytest.mark.extended
def test_read_replica_serves_live_queries() -> None:
    with cluster(2, formed=False) as members:
        voters, replica = Cluster([members[1]], members.folder, members.cluster_id), members[2]
        voters.form()
        assert 200 == members[1].query("Collection.create({name: 'Item'}).name").status
        wait_until(replica.status, "the replica responds")
        voters.change_membership("add_learner", lambda _: {"id": 2, "name": replica.address.name})
        members.wait_for_catch_up()

        with subscribed(replica, is_http2=False) as messages:
            assert {"count": 0, "slow": 5000} == next_results(messages)
            assert 200 == members[1].query("Item.create({}).id").status
            assert {"count": 1, "slow": 5001} == next_results(messages)
