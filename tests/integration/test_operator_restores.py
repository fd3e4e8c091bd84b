"""The operator's rules of a lost majority on what real members say, and its words to the survivor.

Kubernetes is a drawing here: pods and claims are values; what members answer is real.
"""

import msgspec
import pytest

from fauna_operator.controllers.cluster.plan.recovery import complete_restore, recover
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
from fauna_operator.render import pod as rendered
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
        "target": {"inPlace": {"clusterName": "orders"}},
        "confirm": {"clusterUID": "u1", "acceptDataLoss": True},
    },
    "status": {"phase": "Accepted", "startedAt": "2026-01-01T00:00:00Z"},
}


def seen(members: list[MemberProcess], identity: ClusterIdentity, request: RestoreRequest) -> View:
    """What a look finds: a pod and a claim for each member that still has a folder."""
    responses = {}
    for member in members:
        said = member.status()
        if said:
            responses[member.place.id] = msgspec.convert(said, MemberResponse)
    ids = [member.place.id for member in members]
    pods = tuple(
        Pod(n, f"orders-{n}", f"p{n}", "1", node=f"n{n}", incarnation=identity.incarnation)
        for n in ids
    )
    pvcs = tuple(Pvc(n, f"data-orders-{n}", f"c{n}", "1", "u1", identity) for n in ids)
    found = Observed(
        "1",
        Inventory(pods=pods, pvcs=pvcs, nodes=tuple(Node(f"n{n}", ready=True) for n in ids)),
        status={"voters": 3},
        status_identity=identity,
        config_map_identity=identity,
        responses=responses,
        restore_requests=(request,),
        leaderless_s=60.0,
    )
    return View(DESIRED, found.believed(), 1_000.0)


def test_real_members_are_judged_and_recovered(three: Cluster) -> None:
    """Refused while they lead; then the survivor is chosen, told, and believed again."""
    members, request = list(three.members), RestoreRequest.from_resource(RESOURCE)
    identity = ClusterIdentity(three.cluster_id, 1, 1, 4, bootstrapped=True)
    three.leader().query('Collection.create({name: "Kept"})')
    refused = recover(seen(members, identity, request))
    assert "is the leader and has a quorum" in str(refused.actions[0])

    survivor, *lost = members
    for member in lost:
        member.kill()

    def chosen() -> RestoreRequest | None:
        [action] = recover(seen([survivor], identity, request)).actions
        assert isinstance(action, UpdateRestoreStatus)
        asked = msgspec.structs.replace(request, status=action.status)
        return asked if action.status.phase == "Fencing" else None

    asked = wait_until(chosen, "the survivor is chosen")
    known = survivor.status()
    assert ("orders-1", known["last"]) == (asked.status.survivor, asked.status.restored_index)
    assert known["last_term"] > 0

    [commit] = recover(seen([survivor], identity, asked)).actions
    assert isinstance(commit, PersistIdentity)
    survivor.kill()
    words = rendered(DESIRED, commit.identity, 1)["spec"]["containers"][0]["args"]
    plain = list(survivor.arguments)
    plain[plain.index("--incarnation") + 1] = "2"
    survivor.arguments = [*plain, *words[-4:]]
    survivor.start()
    wait_until(survivor.leads, "the survivor leads")

    done = wait_until(
        lambda: complete_restore(seen([survivor], commit.identity, asked)).actions,
        "the beginning is over",
    )
    [last] = done
    assert isinstance(last, PersistIdentity)
    assert last.identity.restore_origin is not None
    assert last.identity.restore_origin.completed
