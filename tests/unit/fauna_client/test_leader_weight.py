"""The choice of a member while the leader is saturated."""

import random

import httpx
import pytest

from fauna_client.endpoints import BUSY_S, EndpointDirectory
from fauna_client.retry import Call, execute_query
from fauna_client.steps import Responded
from fauna_client.transport import classify_outcome

LEADER, FOLLOWER = "http://leader", "http://follower"


def directory_with(follower_latency_s: float) -> EndpointDirectory:
    directory = EndpointDirectory([LEADER, FOLLOWER])
    directory.record_success(LEADER, 1.0, 0.001)
    directory.record_success(FOLLOWER, 1.0, follower_latency_s)
    return directory


@pytest.mark.parametrize(("header", "next_endpoint"), [("0", FOLLOWER), ("x", LEADER)])
def test_next_query_obeys_the_header(header: str, next_endpoint: str) -> None:
    directory = directory_with(0.1)
    steps = execute_query(Call("/query/1", b"", {}, 10.0, 1.0), directory, float, float)
    next(steps)
    headers = {"x-fauna-leader-weight": header}
    outcome = classify_outcome(httpx.Response(200, headers=headers, json={"data": 1, "txn_ts": 1}))
    assert isinstance(outcome, Responded)

    with pytest.raises(StopIteration):
        steps.send(outcome)

    assert next_endpoint == directory.order()[0]


def test_weight_is_the_share_of_clients_that_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    directories = []
    for client in range(100):  # The random numbers of the clients are evenly spaced.
        share = (client + 0.5) / 100
        monkeypatch.setattr(random, "uniform", lambda a, b, share=share: a + (b - a) * share)
        directories.append(directory_with(0.1))

    for weight in (1.0, 0.7, 0.7, 0.7, 0.3, 0.0):
        for directory in directories:
            directory.record_weight(LEADER, 2.0, weight)

        staying = sum(directory.order()[0] == LEADER for directory in directories)
        assert round(100 * weight) == staying


@pytest.mark.parametrize(("follower_latency_s", "finally_used"), [(0.1, LEADER), (0.001, FOLLOWER)])
def test_client_returns_only_to_a_nearer_leader(
    follower_latency_s: float, finally_used: str
) -> None:
    directory = directory_with(follower_latency_s)
    directory.record_weight(LEADER, 2.0, 0.0)

    directory.record_weight(LEADER, BUSY_S, 1.0)
    assert FOLLOWER == directory.order()[0]
    directory.record_weight(LEADER, 2 * BUSY_S, 1.0)
    assert finally_used == directory.order()[0]


def test_saturated_leader_precedes_a_failed_member() -> None:
    directory = directory_with(0.001)
    directory.record_weight(LEADER, 2.0, 0.0)
    directory.record_failure(FOLLOWER, 2.0)

    assert LEADER == directory.order()[0]
