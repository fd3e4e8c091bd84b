"""The work of a query while many databases are used in turn, counted in function calls."""

import sys
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from faunadb.api.auth.gate import Gate
from faunadb.api.auth.header import Authenticator
from support.node import Cluster, Host
from support.node.cluster import HostDatabase, query
from support.node.helpers import statuses, value

FEW, MANY = 20, 2000
SAMPLE = 100


def run_in_worker_if_needed(leader: Host, text: str, **options: Any) -> Any:
    outcomes = leader.submit(query(text, **options))
    leader.cluster.pump()
    while leader.workers.jobs:
        leader.workers.evaluate()()
        leader.cluster.pump()
    assert [200] == statuses([*outcomes])
    return value(outcomes[0])


def calls_per_query(send: Callable[[str], object], secrets: Sequence[str]) -> float:
    """Use every secret once, and count the calls of the queries that follow in the same order."""
    for secret in secrets:
        send(secret)
    calls = 0

    def count(*_: object) -> None:
        nonlocal calls
        calls += 1

    sys.setprofile(count)
    try:
        for number in range(SAMPLE):
            send(secrets[number % len(secrets)])
    finally:
        sys.setprofile(None)
    return calls / SAMPLE


@pytest.mark.slow
@pytest.mark.parametrize("collections", [0, pytest.param(10, marks=pytest.mark.extended)])
def test_work_of_a_query_does_not_depend_on_the_number_of_active_databases(
    collections: int,
) -> None:
    leader = Cluster(1).elect()
    authenticator = Authenticator("root")
    gate = Gate(HostDatabase(leader), authenticator, None, leader.clock.monotonic_s)  # type: ignore[arg-type]
    create = f"""Array.sequence(0, {MANY}).map(n => "d#{{n}}").map(name => {{
        Database.create({{ name: name }})
        Key.create({{ role: "admin", database: name }}).secret
    }})"""
    secrets = [f"Bearer {each}" for each in run_in_worker_if_needed(leader, create)]
    schema = (
        f'Array.sequence(0, {collections}).forEach(n => Collection.create({{name: "C#{{n}}"}}))'
    )
    for secret in secrets if collections else ():
        run_in_worker_if_needed(leader, schema, caller=gate.recognize(secret))

    def send(secret: str) -> None:
        leader.data("C1.byId(1)?.n" if collections else "1", caller=gate.recognize(secret))

    # The queries that created the schemas fill the cache, and take some rounds to be evicted.
    for secret in secrets * 5 if collections else ():
        send(secret)
    few = calls_per_query(send, secrets[:FEW])

    assert calls_per_query(send, secrets) <= 1.01 * few
