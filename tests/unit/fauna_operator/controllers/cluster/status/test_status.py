"""Tests of the FaunaCluster status: conditions, phase, member states and current operation."""

from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster.plan import RULES
from fauna_operator.controllers.cluster.status.status import status
from fauna_operator.controllers.cluster.volumes import emptied_members
from fauna_operator.model import (
    Action,
    Annotate,
    Authorities,
    Blocked,
    ChangeMembership,
    ClusterIdentity,
    Configuration,
    ConfigurationId,
    Delete,
    Desired,
    Inventory,
    Job,
    MemberResponse,
    Node,
    Observed,
    Peer,
    Plan,
    Pod,
    Progress,
    Pvc,
    RestoreOrigin,
    TransferLeadership,
)
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.nodes import NodeList

NOW = 1_800_000_000.0
ID = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"
CA = Authorities("ca", NOW + 1e8, ("ca",), "PEM")
IDENTITY = ClusterIdentity(ID, 1, 1, 4, bootstrapped=True)


def desired(**spec: Any) -> Desired:
    metadata = {"name": "orders", "namespace": "default", "uid": "u1", "generation": 7}
    return Desired.from_resource(
        {"metadata": metadata, "spec": {"storage": {"size": "1Gi"}, **spec}}
    )


def observed(
    *, contact_ms: int | None = 5, writes_enabled: bool = True, **overrides: Any
) -> Observed:
    """Return three members led by member 1, which last had contact with 3 `contact_ms` ago."""
    responses = {
        member_id: MemberResponse("member", ID, 1, member_id, nonce=f"n{member_id}")
        for member_id in (1, 2, 3)
    }
    responses[1] = msgspec.structs.replace(
        responses[1],
        role="leader",
        term=7,
        open=writes_enabled,
        configuration=Configuration(
            ConfigurationId(1, 6, 987),
            tuple(Peer(member_id, "", f"n{member_id}") for member_id in (1, 2, 3)),
            highest_member_id=3,
        ),
        members=(
            Progress(1, last_contact_ms=0),
            Progress(2, last_contact_ms=5),
            Progress(3, last_contact_ms=contact_ms),
        ),
    )
    pods = tuple(
        Pod(member_id, f"orders-{member_id}", f"p{member_id}", "1", ready=True)
        for member_id in (1, 2, 3)
    )
    base: dict[str, Any] = {
        "resource_version": "1",
        "inventory": Inventory(pods=pods, ca=CA),
        "status_identity": IDENTITY,
        "responses": responses,
    }
    return Observed(**(base | overrides))


def leaderless(responding: int, **overrides: Any) -> Observed:
    responses = {n: MemberResponse("member", ID, 1, n) for n in range(1, responding + 1)}
    before = {"voters": 3, **overrides.pop("before", {})}
    return observed(responses=responses, status=before, **overrides)


def damaged(observation: Observed, *members: int, blocks_election: bool = False) -> Observed:
    responses = {
        key: msgspec.structs.replace(response, serving="no_state", blocks_election=blocks_election)
        for key, response in observation.responses.items()
        if key in members
    }
    return msgspec.structs.replace(observation, responses={**observation.responses, **responses})


def condition(found: dict[str, Any], kind: str) -> tuple[str, str]:
    entry = next(entry for entry in found["conditions"] if entry["type"] == kind)
    return entry["status"], entry["reason"]


def planned_by(name: str, actions: tuple[Action, ...], blocked: tuple[Blocked, ...] = ()) -> Plan:
    """Return a plan attributed to the rule called `name`."""
    return next(rule for rule in RULES if rule.name == name).to_plan(actions, blocked)


EMPTY_PLAN = Plan()


def status_for(observation: Observed, plan: Plan = EMPTY_PLAN, **overrides: Any) -> dict[str, Any]:
    return status(desired(**overrides.pop("spec", {})), observation, plan, now=NOW, **overrides)


@pytest.mark.parametrize(
    ("observation", "kind", "expected"),
    [
        (observed(), "Available", ("True", "QuorumHealthy")),
        (
            observed(inventory=Inventory(ca=msgspec.structs.replace(CA, not_after=NOW))),
            "CredentialsReady",
            ("False", "CAExpired"),
        ),
        (observed(contact_ms=None), "Available", ("True", "QuorumDegraded")),
        (observed(contact_ms=60_000), "Degraded", ("True", "MemberDown")),
        (damaged(observed(), 3), "Available", ("True", "QuorumHealthy")),
        (damaged(observed(), 3), "Degraded", ("True", "StateMissing")),
        (damaged(leaderless(2), 2), "Available", ("False", "NoLeader")),
        (observed(writes_enabled=False), "Available", ("False", "Bootstrapping")),
        (observed(status_identity=None, responses={}), "Available", ("False", "Bootstrapping")),
        (leaderless(0), "Available", ("False", "Unreachable")),
        (leaderless(1), "Available", ("False", "QuorumLost")),
        (leaderless(2), "Available", ("False", "NoLeader")),
        (leaderless(2), "Degraded", ("Unknown", "NoLeader")),
        (observed(inventory=Inventory()), "CredentialsReady", ("False", "CANotReady")),
        (observed(inventory=Inventory(ca=CA)), "Ready", ("False", "MembersNotReady")),
    ],
)
def test_condition_reflects_observation(
    observation: Observed, kind: str, expected: tuple[str, str]
) -> None:
    assert expected == condition(status_for(observation), kind)


@pytest.mark.parametrize(
    ("observation", "tolerance"),
    [
        (observed(), 1),
        (observed(contact_ms=60_000), 0),
        (damaged(observed(), 3), 0),
        (leaderless(2), None),
    ],
)
def test_fault_tolerance_is_reported(observation: Observed, tolerance: int | None) -> None:
    found = status_for(observation)

    assert tolerance == found.get("faultTolerance")
    assert (tolerance == 0) == (
        "FaultToleranceZero" in find_condition(found, "Degraded")["message"]
    )


@pytest.mark.parametrize(
    ("state", "kind", "connection"),
    [
        (leaderless(0), "Available", "the operator to reach port 8444"),
        (leaderless(2), "Available", "the members to reach port 7500"),
        (observed(contact_ms=60_000), "Degraded", "the members to reach port 7500"),
    ],
)
def test_missing_response_names_the_port_and_suggests_a_policy(
    state: Observed, kind: str, connection: str
) -> None:
    message = find_condition(status_for(state), kind)["message"]

    assert f"NetworkPolicies allow {connection}" in message


def test_certificate_problem_does_not_hide_the_state_of_the_root_secret() -> None:
    found = find_condition(status_for(observed(inventory=Inventory())), "CredentialsReady")

    assert "CANotReady" == found["reason"]
    assert "Pending: Secret orders-root has not been generated yet" in found["message"]


@pytest.mark.parametrize(("responding", "outage"), [(0, "Unreachable"), (1, "QuorumLost")])
@pytest.mark.parametrize("previous", ["Bootstrapping", "Restoring", "QuorumHealthy", "Unreachable"])
@pytest.mark.parametrize(
    ("timers", "is_overdue"),
    [
        ({"inventory": Inventory(ca=CA)}, False),
        ({"unready_s": {"p1": 299.0}}, False),
        ({"unready_s": {"p1": 300.0}}, True),
        ({"ready_s": {"p1": 14.0}}, False),
        ({"ready_s": {"p1": 15.0}}, True),
    ],
)
def test_first_start_is_an_outage_only_when_a_pod_is_overdue(
    responding: int, outage: str, previous: str, timers: dict[str, Any], is_overdue: bool
) -> None:
    available = {"type": "Available", "status": "False", "reason": previous, "message": ""}
    observation = leaderless(responding, before={"conditions": [available]}, **timers)
    is_starting = previous == "Bootstrapping" and not is_overdue
    expected = "Bootstrapping" if is_starting else outage
    assert ("False", expected) == condition(status_for(observation), "Available")

    # The start after a restore is recorded, so it does not depend on the previous condition.
    origin = RestoreOrigin("back", "r1", 1, 1, from_survivor=False)
    identity = msgspec.structs.replace(observation.status_identity, restore_origin=origin)
    inventory = msgspec.structs.replace(observation.inventory, pvcs=(Pvc(1, "data", "v1", "1"),))
    restored = msgspec.structs.replace(observation, status_identity=identity, inventory=inventory)
    expected = outage if is_overdue else "Restoring"
    assert ("False", expected) == condition(status_for(restored), "Available")


@pytest.mark.parametrize(
    ("observation", "advice"),
    [
        (damaged(leaderless(2), 2, blocks_election=True), "bring the previous leader back"),
        (damaged(leaderless(3), 1, 2, 3), "restore a backup"),
    ],
)
def test_damage_that_prevents_an_election_is_named(observation: Observed, advice: str) -> None:
    conditions = status_for(observation)["conditions"]
    (available,) = [entry for entry in conditions if entry["type"] == "Available"]
    assert "QuorumLost" == available["reason"]
    assert advice in available["message"]


def test_ready_pods_without_leader_are_not_available() -> None:
    assert "False" == condition(status_for(leaderless(3)), "Available")[0]


@pytest.mark.parametrize(
    ("since_leader_s", "expected"), [(3.0, "True"), (20.0, "False"), (None, "False")]
)
def test_available_stays_true_during_short_election(
    since_leader_s: float | None, expected: str
) -> None:
    """The grace period is 15 s. An election is assumed only after a leader was seen."""
    before = {"type": "Available", "status": "True", "reason": "QuorumHealthy", "message": ""}
    observation = leaderless(3, before={"conditions": [before]}, since_leader_s=since_leader_s)

    assert expected == condition(status_for(observation), "Available")[0]


@pytest.mark.parametrize(
    ("voters", "others", "expected"),
    [
        (3, [("follower", 1, 50), ("follower", 1, 50)], "QuorumDegraded"),
        (3, [("follower", 1, 50)], "QuorumDegraded"),
        (5, [("follower", 1, 50), ("follower", 1, 50)], "QuorumDegraded"),
        (3, [("follower", 1, 5000), ("follower", 1, 5000)], "NoLeader"),
        (3, [("pre-candidate", 1, 50), ("learner", 1, 50)], "NoLeader"),
        (5, [("follower", 1, 50), ("follower", 5, 50), ("follower", 1, 5000)], "NoLeader"),
        (5, [("follower", 1, 50)], "QuorumLost"),
    ],
)
def test_slow_report_of_a_leader_that_has_a_majority_is_not_an_outage(
    voters: int, others: list[tuple[str, int, int]], expected: str
) -> None:
    """Each other member has a role, a leader, and the milliseconds since their last contact."""
    responses = {
        n: MemberResponse("member", ID, 1, n, role=role, leader=Peer(to, ""), leader_silent_ms=ms)
        for n, (role, to, ms) in enumerate(others, 2)
    }
    before = {"type": "Available", "status": "True", "reason": "QuorumHealthy", "message": ""}
    stored = {"voters": voters, "conditions": [before]}

    found = status_for(observed(responses=responses, status=stored, since_leader_s=20.0))

    assert (str(expected == "QuorumDegraded"), expected) == condition(found, "Available")


def test_transition_time_changes_with_status_but_not_with_reason() -> None:
    first = status_for(observed())
    later = msgspec.structs.replace(observed(contact_ms=None), status=first)

    second = status(desired(), later, Plan(), now=NOW + 100)

    dates = {entry["type"]: entry["lastTransitionTime"] for entry in second["conditions"]}
    assert "2027-01-15T08:00:00Z" == dates["Available"]
    assert "2027-01-15T08:01:40Z" == dates["Degraded"]


def test_same_observation_yields_identical_status() -> None:
    first = status_for(observed())
    again = msgspec.structs.replace(observed(), status=first)

    assert first == status(desired(), again, Plan(), now=NOW + 1000)


@pytest.mark.parametrize(
    ("reason", "kind", "expected"),
    [
        ("CatchingUp", "Reconciling", ("True", "Scaling")),
        ("RolloutStuck", "Degraded", ("True", "RolloutStuck")),
        ("RolloutStuck", "Stalled", ("True", "RolloutStuck")),
        ("WaitingForMember", "Reconciling", ("True", "Updating")),
        ("Unschedulable", "Reconciling", ("True", "Unschedulable")),
        ("ReplaceBlocked", "Degraded", ("True", "ReplaceBlocked")),
        ("ReplaceBlocked", "Stalled", ("True", "ReplaceBlocked")),
        ("CASecretMissing", "CredentialsReady", ("False", "CASecretMissing")),
        ("IdentityMismatch", "Ready", ("False", "IdentityMismatch")),
    ],
)
def test_blocked_reason_is_reported_in_condition(
    reason: str, kind: str, expected: tuple[str, str]
) -> None:
    plan = Plan((), "a_rule", (Blocked(reason, "because"),))

    assert expected == condition(status_for(observed(), plan), kind)


def test_last_reconcile_error_is_reported_in_condition() -> None:
    found = status_for(observed(), last_error=Blocked("ReconcileFailed", "forbidden"))

    assert ("False", "ReconcileFailed") == condition(found, "Ready")


def test_last_known_configuration_is_kept_without_leader() -> None:
    """No voter is counted as healthy."""
    before = status_for(observed())
    found = status_for(observed(responses={}, status=before))

    assert before["internal"]["configuration"] == found["internal"]["configuration"]
    assert (3, 0, "") == (found["voters"], found["healthyVoters"], found["leader"])


def test_phase_summarizes_cluster_state() -> None:
    assert "Running" == status_for(observed())["phase"]
    assert "Degraded" == status_for(observed(contact_ms=None))["phase"]
    assert "Paused" == status_for(observed(), spec={"paused": True})["phase"]
    assert "Unavailable" == status_for(leaderless(1))["phase"]
    assert "Unavailable" == status_for(leaderless(0))["phase"]


def test_member_state_reflects_pod_and_response() -> None:
    pods = (
        Pod(1, "orders-1", "p1", "1", exit_code=78),
        Pod(2, "orders-2", "p2", "1", unschedulable="no node"),
        Pod(3, "orders-3", "p3", "1", phase="Pending"),
        Pod(4, "orders-4", "p4", "1"),
        Pod(5, "orders-5", "p5", "1"),
    )
    responses = {5: MemberResponse("waiting", ID, 1, 5)}
    found = status_for(observed(inventory=Inventory(pods=pods), responses=responses))

    states = ["Quarantined", "Unschedulable", "Starting", "Unreachable", "Waiting"]
    assert states == [member["state"] for member in found["members"]]


def status_on_nodes(*nodes: str, zones: dict[str, str], **scheduling: str) -> dict[str, Any]:
    """Return the status of a cluster whose three members run on `nodes`."""
    pods = tuple(
        Pod(n, f"orders-{n}", f"p{n}", "1", ready=True, node=node)
        for n, node in enumerate(nodes, start=1)
    )
    known = tuple(
        Node(name, ready=True, labels={"topology.kubernetes.io/zone": zone})
        for name, zone in zones.items()
    )
    observation = observed(
        inventory=Inventory(pods=pods, ca=CA, nodes=known, node_list=NodeList.of(known))
    )
    return status_for(observation, spec={"scheduling": scheduling})


ZONES = {"n1": "a", "n2": "a", "n3": "b", "n4": "c"}


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        (("n1", "n3", "n4"), ("False", "FullRedundancy")),
        (("n1", "n2", "n3"), ("False", "ZoneHoldsMajority")),
        (("n1", "n1", "n3"), ("True", "NodeShared")),
    ],
)
def test_topology_requires_distinct_nodes_and_no_zone_with_majority(
    nodes: tuple[str, ...], expected: tuple[str, str]
) -> None:
    assert expected == condition(status_on_nodes(*nodes, zones=ZONES), "Degraded")


def test_topology_is_satisfied_with_single_or_no_zone() -> None:
    for zone in ("a", ""):
        zones = dict.fromkeys(("n1", "n2", "n3"), zone)
        found = status_on_nodes("n1", "n2", "n3", zones=zones)
        assert ("False", "FullRedundancy") == condition(found, "Degraded")


def test_topology_degrades_cluster_only_if_spread_is_required() -> None:
    nodes = ("n1", "n2", "n3")
    preferred = status_on_nodes(*nodes, zones=ZONES)
    required = status_on_nodes(*nodes, zones=ZONES, zoneSpread="Required")
    assert ("False", "ZoneHoldsMajority") == condition(preferred, "Degraded")
    assert ("True", "ZoneHoldsMajority") == condition(required, "Degraded")


def test_missing_read_replica_degrades_cluster() -> None:
    found = status_for(observed(), spec={"replicas": 4})
    assert ("True", "ReadReplicasMissing") == condition(found, "Degraded")
    assert ("False", "MembersNotReady") == condition(found, "Ready")


def test_terminating_pod_of_removed_member_does_not_affect_ready() -> None:
    """On a dead node such a pod can stay indefinitely."""
    pods = (*observed().inventory.pods, Pod(9, "orders-9", "p9", "1", deleting=True))
    found = status_for(observed(inventory=Inventory(pods=pods, ca=CA)))
    assert ("True", "AllMembersReady") == condition(found, "Ready")


ADD = ChangeMembership("add_learner", 1, 4, ConfigurationId(1, 6, 987), host="h")
PROMOTE = ChangeMembership("promote", 1, 4, ConfigurationId(1, 6, 987), nonce="n")


def test_operation_tracks_steps_and_is_cleared_when_done() -> None:
    catching = planned_by("scale_voters", (), (Blocked("CatchingUp", "4 is behind", final=True),))
    steps = [
        (planned_by("scale_voters", (ADD,)), "AddLearner"),
        (
            planned_by("ensure_labels", (Annotate("Pod", "orders-4", "u", "1", why="learner"),)),
            "AddLearner",
        ),
        (catching, "CatchUp"),
        (planned_by("scale_voters", (PROMOTE,)), "Promote"),
    ]
    found: dict[str, Any] = {}
    for at, (plan, step) in enumerate(steps):
        found = status(desired(), observed(status=found), plan, now=NOW + at)
        assert {
            "type": "AddMember",
            "step": step,
            "member": "orders-4",
            "startedAt": "2027-01-15T08:00:00Z",
        } == found["operation"]
    assert "operation" not in status(desired(), observed(status=found), EMPTY_PLAN, now=NOW)


def test_operation_is_kept_during_election() -> None:
    before = status_for(observed(), planned_by("roll_out", (TransferLeadership(1, 2, "why"),)))
    waiting = planned_by("require_leader", (), (Blocked("NoLeader", "an election", final=True),))

    found = status(desired(), leaderless(3, before=before), waiting, now=NOW + 1)

    assert before["operation"] == found["operation"]


@pytest.mark.parametrize(
    ("rule", "action", "expected"),
    [
        ("replace_lost_voter", ADD, ("ReplaceMember", "AddLearner", "orders-4")),
        ("scale_voters", TransferLeadership(1, 2, "why"), ("RemoveMember", "Transfer", "orders-1")),
        ("roll_out", TransferLeadership(1, 2, "why"), ("Rollout", "Transfer", "orders-1")),
        (
            "retire_members",
            Delete("Pod", "orders-4", "u", "1", "why"),
            ("RemoveMember", "StopPod", "orders-4"),
        ),
        (
            "retire_members",
            Annotate("PersistentVolumeClaim", "data-orders-4", "u", "1"),
            ("RemoveMember", "QuarantineVolume", "orders-4"),
        ),
    ],
)
def test_action_maps_to_operation_type_step_and_member(
    rule: str, action: Action, expected: tuple[str, str, str]
) -> None:
    found = status_for(observed(), planned_by(rule, (action,)))["operation"]
    assert expected == (found["type"], found["step"], found["member"])


def test_operation_reports_blocking_reason_and_message() -> None:
    plan = Plan((), "", (Blocked("ReplaceBlocked", "member 2: no majority"),))
    found = status_for(observed(), plan)["operation"]
    assert "ReplaceBlocked: member 2: no majority" == found["blockedBy"]


def test_waiting_for_first_pod_is_not_reported_as_blocked() -> None:
    """Otherwise every new cluster would record a warning Event."""
    waiting = Blocked("Bootstrapping", "waiting for member 1: its pod is Pending", final=True)
    found = status_for(observed(), planned_by("bootstrap", (), (waiting,)))["operation"]
    assert ("Bootstrap", "FirstMember", None) == (
        found["type"],
        found["step"],
        found.get("blockedBy"),
    )


def test_pvc_that_is_quarantined_indefinitely_has_no_deletion_time() -> None:
    pvcs = (
        Pvc(4, "data-orders-4", "v4", "1", quarantined=True),
        Pvc(5, "data-orders-5", "v5", "1", quarantined=True, delete_after=NOW),
    )

    found = status(desired(), observed(inventory=Inventory(pvcs=pvcs)), Plan(), now=NOW)

    assert [
        {"name": "data-orders-4"},
        {"name": "data-orders-5", "deleteAfter": "2027-01-15T08:00:00Z"},
    ] == found["quarantinedVolumes"]


@pytest.mark.parametrize("state", ["waiting", "member", "exited"])
def test_members_on_emptied_volumes_do_not_count_towards_a_quorum(state: str) -> None:
    responses = {n: MemberResponse(state, ID, 1, n, nonce="new") for n in (2, 3)}
    responses = {} if state == "exited" else responses
    responses[1] = MemberResponse("member", ID, 1, 1, nonce="n1")
    pvcs = tuple(Pvc(n, f"data-orders-{n}", f"c{n}", "1", nonce=f"n{n}") for n in (1, 2, 3))
    pods = tuple(Pod(n, f"orders-{n}", f"p{n}", "1", exit_reason="wrong-nonce") for n in (2, 3))
    observation = observed(responses=responses, inventory=Inventory(pods=pods, pvcs=pvcs, ca=CA))

    assert [2, 3] == emptied_members(observation)
    assert ("False", "QuorumLost") == condition(status_for(observation), "Available")


def test_restored_cluster_does_not_report_bootstrapping() -> None:
    origin = RestoreOrigin("back", "r1", 1, 1, from_survivor=False)
    identity = msgspec.structs.replace(IDENTITY, restore_origin=origin)

    found = status_for(observed(writes_enabled=False, status_identity=identity))

    assert ("False", "Restoring") == condition(found, "Available")
    assert "Restoring" == found["phase"]


@pytest.mark.parametrize(
    ("output", "index"), [('{"index": 5}', 5), ('{"index": 5, "term": null}', None)]
)
def test_malformed_result_of_a_restore_is_left_out(output: str, index: int | None) -> None:
    base, pvc = observed(), Pvc(1, "data-orders-1", "v1", "1", cluster_uid=desired().uid)
    observation = msgspec.structs.replace(
        base,
        inventory=msgspec.structs.replace(base.inventory, pvcs=(pvc,)),
        jobs=(Job("restore", "j1", "1", pvc.uid, "Complete", output=output),),
    )

    assert index == status_for(observation).get("restored", {}).get("index")


def test_status_stops_announcing_a_wait_that_is_over() -> None:
    *pods, last = observed().inventory.pods
    cut_off = msgspec.structs.replace(last, node="n3")
    inventory = Inventory(pods=(*pods, cut_off), nodes=(Node("n3", ready=False),), ca=CA)
    seen = msgspec.structs.replace(
        observed(contact_ms=60_000, inventory=inventory), no_contact_s={3: 60.0}
    )

    found = status_for(seen, spec={"selfHealing": {"unreachableAfter": "30s"}})

    assert "is due to be replaced" in find_condition(found, "Degraded")["message"]


@pytest.mark.parametrize("is_node_ready", [True, False])
@pytest.mark.parametrize(
    ("healing", "wait"), [({}, "indefinitely"), ({"unreachableAfter": "10m"}, "unreachableAfter")]
)
def test_status_of_member_on_a_dead_node(healing: dict, wait: str, is_node_ready: bool) -> None:
    """Kubernetes reports the pod and its node as Ready for some time after a power failure."""
    *pods, last = observed().inventory.pods
    cut_off = msgspec.structs.replace(last, node="n3", serving="false")
    inventory = Inventory(pods=(*pods, cut_off), nodes=(Node("n3", ready=is_node_ready),), ca=CA)

    found = status_for(
        observed(contact_ms=60_000, inventory=inventory), spec={"selfHealing": healing}
    )

    assert 2 == found["readyReplicas"]
    assert [True, True, False] == [each["ready"] for each in found["members"]]
    assert "the leader cannot reach orders-3" == find_condition(found, "Available")["message"]
    message = find_condition(found, "Degraded")["message"]
    assert is_node_ready != ("-n default member replace orders orders-3" in message)
    assert is_node_ready != (wait in message)
