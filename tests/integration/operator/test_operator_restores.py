"""The operator's quorum-loss recovery rules, applied to the status of real members.

Pods and PVCs are plain values here. The members' responses are real, and the survivor is restarted
with the recovery arguments that the operator renders.
"""

import msgspec
import pytest

from fauna_operator.controllers.cluster.plan.restore.recovery import complete_restore, recover
from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model import (
    ClusterIdentity,
    Desired,
    Inventory,
    MemberResponse,
    Node,
    Observed,
    PersistIdentity,
    Pod,
    Pvc,
    RestoreRequest,
    UpdateRestoreStatus,
)
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render import member_pod
from support.k8s.fake_restore import with_consent
from support.process.cluster import Cluster, MemberProcess, wait_until

pytestmark = pytest.mark.process

DESIRED = Desired.from_resource(
    {
        "metadata": {"name": "orders", "namespace": "shop", "uid": "u1"},
        "spec": {"storage": {"size": "1Gi"}},
    }
)
RESOURCE = {
    "metadata": {"name": "again", "namespace": "shop", "uid": "r1", "resourceVersion": "1"},
    "spec": {
        "source": {"survivingMember": {"auto": True}},
        "target": {"inPlace": {"clusterRef": {"name": "orders"}}},
    },
    "status": {
        "phase": "Accepted",
        "startedAt": "2026-01-01T00:00:00Z",
        "internal": {"clusterUID": "u1"},
    },
}


def observe(
    members: list[MemberProcess], identity: ClusterIdentity, request: RestoreRequest
) -> View:
    """Build the planner's view, with a pod and a PVC for each of `members`."""
    responses = {}
    for member in members:
        status = member.status()
        if status:
            responses[member.address.id] = msgspec.convert(status, MemberResponse)
    ids = [member.address.id for member in members]
    pods = tuple(
        Pod(n, f"orders-{n}", f"p{n}", "1", node=f"n{n}", incarnation=identity.incarnation)
        for n in ids
    )
    pvcs = tuple(Pvc(n, f"data-orders-{n}", f"c{n}", "1", "u1", identity) for n in ids)
    observed = Observed(
        "1",
        Inventory(pods=pods, pvcs=pvcs, nodes=tuple(Node(f"n{n}", ready=True) for n in ids)),
        status={"voters": 3},
        status_identity=identity,
        config_map_identity=identity,
        responses=responses,
        restore_requests=(request,),
        leaderless_s=60.0,
    )
    return View(DESIRED, observed.without_stale_incarnations(), 1_000.0, DEFAULT_POLICY)


def test_operator_recovers_real_cluster_from_survivor(shared_cluster: Cluster) -> None:
    """Recovery is refused while there is a leader, and completes after the quorum is lost."""
    members, request = list(shared_cluster.members), RestoreRequest.from_resource(RESOURCE)
    identity = ClusterIdentity(shared_cluster.cluster_id, 1, 1, 4, bootstrapped=True)
    shared_cluster.leader().query('Collection.create({name: "Kept"})')
    refused = recover(observe(members, identity, request))
    assert "is the leader and has a quorum" in str(refused.actions[0])

    request = with_consent(request, identity)
    survivor, *lost = members
    for member in lost:
        member.kill()

    def chosen() -> RestoreRequest | None:
        [action] = recover(observe([survivor], identity, request)).actions
        assert isinstance(action, UpdateRestoreStatus)
        updated = msgspec.structs.replace(request, status=action.status)
        return updated if action.status.phase == "Fencing" else None

    updated = wait_until(chosen, "the survivor is chosen")
    survivor_status = survivor.status()
    assert ("orders-1", survivor_status["last"]) == (
        updated.status.survivor,
        updated.status.restored_index,
    )
    assert survivor_status["last_term"] > 0

    commit, *_ = recover(observe([survivor], identity, updated)).actions
    assert isinstance(commit, PersistIdentity)
    survivor.kill()
    pod_args = member_pod(DESIRED, commit.identity, 1)["spec"]["containers"][0]["args"]
    args = list(survivor.arguments)
    args[args.index("--incarnation") + 1] = "2"
    survivor.arguments = [*args, *pod_args[-4:]]
    survivor.start()
    wait_until(survivor.is_leader, "the survivor is the leader")

    actions = wait_until(
        lambda: complete_restore(observe([survivor], commit.identity, updated)).actions,
        "the restore is complete",
    )
    last, *_ = actions
    assert isinstance(last, PersistIdentity)
    assert last.identity.restore_origin is not None
    assert last.identity.restore_origin.completed
