"""Tests of the in-memory timers that measure how long a member has been in a given state."""

from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster.observe.timers import Timers
from fauna_operator.model import (
    Configuration,
    ConfigurationId,
    Inventory,
    MemberResponse,
    Node,
    Observed,
    Peer,
    Pod,
    Progress,
    Pvc,
)

ID = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"


def observed(*, has_leader: bool = True, contact_ms: int | None = 5, **overrides: Any) -> Observed:
    """Return two voters and a learner. The leader last had contact with 2 `contact_ms` ago."""
    responses = {1: MemberResponse("member", ID, 1, 1)}
    if has_leader:
        responses[1] = msgspec.structs.replace(
            responses[1],
            role="leader",
            configuration=Configuration(
                ConfigurationId(1, 1, 1), (Peer(1, ""), Peer(2, "")), learners=(Peer(3, ""),)
            ),
            members=(
                Progress(1),
                Progress(2, last_contact_ms=contact_ms),
                Progress(
                    3,
                    last_contact_ms=5,
                    match=overrides.pop("match", 7),
                    caught_up=overrides.pop("caught_up", False),
                ),
            ),
        )
    return Observed(
        **{"resource_version": "1", "inventory": Inventory(), "responses": responses, **overrides}
    )


def test_no_contact_time_grows_until_leader_reports_contact() -> None:
    timers = Timers()
    durations = [
        timers.update(observed(contact_ms=None), at).no_contact_s.get(2) for at in (0, 10, 25)
    ]
    assert [0.0, 10.0, 25.0] == durations
    assert {} == timers.update(observed(), 30).no_contact_s


def test_short_election_does_not_reset_no_contact_time() -> None:
    timers = Timers()
    timers.update(observed(contact_ms=None), 0)
    timers.update(observed(has_leader=False), 10)
    assert {2: 20.0} == timers.update(observed(contact_ms=None), 20).no_contact_s


@pytest.mark.parametrize("missing", ["the operator", "the leader"])
def test_timers_reset_after_a_minute_without_observation_or_leader(missing: str) -> None:
    timers = Timers()
    timers.update(observed(contact_ms=None), 0)
    if missing == "the leader":
        for at in (10, 20, 30, 40, 50):
            timers.update(observed(has_leader=False), at)
    assert {2: 0.0} == timers.update(observed(contact_ms=None), 60).no_contact_s


def test_caught_up_learner_is_not_stalled() -> None:
    """In an idle cluster its match index has no reason to advance."""
    timers = Timers()
    samples = [(0, True), (20, True), (25, False), (35, False)]
    idle = [
        timers.update(observed(caught_up=caught_up), at).learner_stalled_s[3]
        for at, caught_up in samples
    ]
    assert [0.0, 0.0, 5.0, 15.0] == idle


def test_lagging_learner_is_stalled_while_match_index_is_unchanged() -> None:
    timers = Timers()
    assert [0.0, 20.0, 0.0] == [
        timers.update(observed(match=match), at).learner_stalled_s[3]
        for match, at in ((7, 0), (7, 20), (8, 30))
    ]


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        ((Node("n2", ready=True),), {2: 20.0}),
        ((Node("n1", ready=False), Node("n2", ready=True)), {}),
        ((Node("other", ready=True, hostname="n1"),), {}),
        ((), {}),
        (None, {}),
    ],
)
def test_node_is_gone_only_when_missing_from_node_list(
    nodes: tuple[Node, ...] | None, expected: dict[int, float]
) -> None:
    """A NotReady node still exists. Nodes match by name or by hostname label.

    If nodes cannot be listed, none of them counts as gone.
    """
    pvcs = (Pvc(2, "data-2", "c2", "1", nodes=("n1",)), Pvc(3, "data-3", "c3", "1"))
    timers = Timers()
    timers.update(observed(inventory=Inventory(pvcs=pvcs, nodes=nodes)), 0)
    found = timers.update(observed(inventory=Inventory(pvcs=pvcs, nodes=nodes)), 20)
    assert expected == found.node_gone_s


@pytest.mark.parametrize(
    ("nodes", "expected"), [((Node("n2", ready=False),), {"n1": 20.0}), ((), {}), (None, {})]
)
def test_missing_node_of_a_pod_is_timed(
    nodes: tuple[Node, ...] | None, expected: dict[str, float]
) -> None:
    pods = tuple(Pod(1, "orders-1", "a", "1", node=node) for node in ("n1", "n2", ""))
    timers, state = Timers(), observed(inventory=Inventory(pods=pods, nodes=nodes))
    timers.update(state, 0)
    assert expected == timers.update(state, 20).node_missing_s


def test_readiness_is_timed_per_pod_uid() -> None:
    """A pod that is recreated under the same name starts from zero."""
    timers, found = Timers(), []
    for at, uid, ready in ((0, "a", False), (10, "a", False), (15, "a", True), (30, "a", True)):
        pods = (Pod(1, "orders-1", uid, "1", ready=ready),)
        updated = timers.update(observed(inventory=Inventory(pods=pods)), at)
        found.append((updated.unready_s, updated.ready_s))
    again = timers.update(
        observed(inventory=Inventory(pods=(Pod(1, "orders-1", "b", "1", ready=True),))), 40
    )
    assert [({"a": 0.0}, {}), ({"a": 10.0}, {}), ({}, {"a": 0.0}), ({}, {"a": 15.0})] == found
    assert {"b": 0.0} == again.ready_s


@pytest.mark.parametrize("serving", ["catching_up", "disk_stalled"])
def test_time_spent_behind_does_not_count_as_unready(serving: str) -> None:
    """Otherwise it would fail a rollout. A member that keeps crashing still becomes overdue."""
    timers, inventory = Timers(), Inventory(pods=(Pod(2, "orders-2", "p2", "1"),))
    behind = {2: MemberResponse("member", ID, 1, 2, serving=serving)}

    durations = [
        timers.update(observed(inventory=inventory, responses=responses), 10.0 * step).unready_s
        for step, responses in enumerate([{}, {}, behind, behind, behind, {}])
    ]

    assert [0, 10, 10, 10, 10, 20] == [each["p2"] for each in durations]
