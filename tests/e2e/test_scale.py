"""Members come and go by `kubectl scale`, under load, and a person may change their mind."""

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database, condition
from support.e2e.topology import FAST_UPDATES, Topology, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

ZONE = "topology.kubernetes.io/zone"


@pytest.fixture
def topology(installed: Database) -> Topology:
    installed.create(deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    return Topology(installed)


def test_by_kubectl_scale(topology: Topology) -> None:
    """3 to 5, 3, 1, 3, 4: no write is lost, no name used twice, and who joins gets a snapshot."""
    seen = set(topology.voters())
    with under_load(topology.database, "scale") as workload:
        for count in (5, 3, 1, 3, 4):
            before = set(topology.voters())
            topology.scale(count)
            status = topology.await_stable(count)
            members = {member["name"] for member in status["members"]}
            assert not (members - before) & seen
            assert [] == [name for name in members - before if not topology.received_snapshot(name)]
            seen |= members
            workload.run_until(writes=50)
            print(f"{count}: {sorted(members)}, next serial {status['nextMemberID']}")
    quarantined_pvcs = {claim["metadata"]["name"] for claim in topology.claims(quarantined=True)}
    assert {f"data-{name}" for name in seen - set(members)} == quarantined_pvcs
    reasons = topology.events()
    assert {"MemberAdded", "MemberPromoted", "MemberRemoved", "VolumeQuarantined"} <= set(reasons)
    assert (
        reasons.count("MemberRemoved")
        == reasons.count("VolumeQuarantined")
        == len(quarantined_pvcs)
    )


def test_eleven_members(installed: Database) -> None:
    """Five vote and six read, on fewer nodes than members; then three are left."""
    together = {"nodeAntiAffinity": "Preferred"}
    resources = {"requests": {"cpu": "50m", "memory": "256Mi"}}
    installed.create(
        deploy.manifest(
            installed.cluster, updateStrategy=FAST_UPDATES, scheduling=together, resources=resources
        )
    )
    installed.await_ready()
    topology = Topology(installed)
    with under_load(installed, "eleven"):
        for count in (11, 3):
            topology.scale(count)
            status = topology.await_stable(count)
            assert count == len({member["name"] for member in status["members"]})


@pytest.fixture
def zones(kubernetes: Cluster) -> Iterator[dict[str, str]]:
    """Three zones of two nodes each; then the zones of before."""
    before = {
        node["metadata"]["name"]: node["metadata"]["labels"][ZONE]
        for node in kubernetes.api.items("/api/v1/nodes")
    }
    now = {name: "abc"[at % 3] for at, name in enumerate(sorted(before))}
    try:
        _put(kubernetes, now)
        yield now
    finally:
        _put(kubernetes, before)


def _put(kubernetes: Cluster, zones: dict[str, str]) -> None:
    for node, zone in zones.items():
        kubernetes.kubectl("label", "--overwrite", "node", node, f"{ZONE}={zone}")


def test_zones(zones: dict[str, str], installed: Database) -> None:
    """Members are spread over three zones, and the first to leave is of the fullest one."""
    spread = {"zoneSpread": "Required"}
    installed.create(
        deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES, scheduling=spread)
    )
    installed.await_ready()
    topology = Topology(installed)
    with under_load(installed, "zones"):
        for count, expected in ((3, [1, 1, 1]), (5, [1, 2, 2]), (3, [1, 1, 1])):
            topology.scale(count)
            status = topology.await_stable(count)
            held = Counter(zones[member["node"]] for member in status["members"])
            assert expected == sorted(held.values())
            assert "True" == condition(status, "TopologySatisfied")
            print(f"{count} members: {dict(held)}")


def learner(topology: Topology) -> bool:
    return bool(topology.status().get("learners"))


def bound(topology: Topology) -> bool:
    pods = [pod for pod in topology.database.pods() if "nodeName" in pod["spec"]]
    return len(pods) > 3


def promoted(topology: Topology) -> bool:
    return int(topology.status().get("voters", 0)) > 3


def promoted_twice(topology: Topology) -> bool:
    return int(topology.status().get("voters", 0)) == 5


def removed(topology: Topology) -> bool:
    return int(topology.status().get("voters", 5)) < 5


def stopped(topology: Topology) -> bool:
    return removed(topology) and len(topology.database.pods()) < 5


def put_aside(topology: Topology) -> bool:
    """More volumes are put aside than members left before."""
    taken = int(topology.status()["nextMemberID"]) - 1
    return len(topology.claims(quarantined=True)) > taken - 5


def test_a_change_of_mind(topology: Topology) -> None:
    """The spec goes back at each step that can be seen, up and down, and it ends as asked."""
    with under_load(topology.database, "change-of-mind") as workload:
        for step in (learner, bound, promoted, promoted_twice):
            reversed_at(topology, 3, 5, step)
            workload.run_until(writes=20)
        topology.scale(5)
        topology.await_stable(5)
        for step in (removed, stopped, put_aside):
            reversed_at(topology, 5, 3, step)
            workload.run_until(writes=20)


def reversed_at(topology: Topology, now: int, then: int, step: Callable[[Topology], bool]) -> None:
    """Ask for another number and, at a step of it, for the former one."""
    before = topology.voters()
    topology.scale(then)
    topology.await_true(f"{now} to {then}: {step.__name__}", lambda: step(topology))
    topology.scale(now)
    topology.await_stable(now)
    after = topology.voters()
    assert {name: after[name] for name in before.keys() & after.keys()} == {
        name: before[name] for name in before.keys() & after.keys()
    }
    quarantined_pvcs = {claim["metadata"]["name"] for claim in topology.claims(quarantined=True)}
    assert not {f"data-{name}" for name in after} & quarantined_pvcs
    serials = [int(re.sub(r".*-", "", name)) for name in after]
    assert max(serials) < topology.status()["nextMemberID"]
    print(f"{now} to {then} and back at {step.__name__}: {sorted(after)}")


def test_a_spec_that_never_rests(topology: Topology) -> None:
    """Edited every second for a minute, members and resources: the last word holds."""
    with under_load(topology.database, "restless") as workload:
        for second in range(60):
            cpu = f"{80 + second % 3}m"
            requests = {"cpu": cpu, "memory": "256Mi"}
            topology.edit(replicas=3 + second % 4, resources={"requests": requests})
            time.sleep(1)
        topology.edit(replicas=3)
        topology.await_stable(3)
        workload.run_until(writes=50)
    asked = {
        pod["spec"]["containers"][0]["resources"]["requests"]["cpu"]
        for pod in topology.database.pods()
    }
    assert {cpu} == asked
    print(f"{topology.status()['nextMemberID'] - 1} serials were used")


def test_a_quarantine_ends(topology: Topology) -> None:
    """The volume of a member that left is deleted when its time is over, and not before."""
    topology.scale(1)
    topology.await_stable(1)
    first, second = topology.claims(quarantined=True)
    path = f"/api/v1/namespaces/{topology.database.namespace}/persistentvolumeclaims"
    over = {"metadata": {"annotations": {"fauna.dev/delete-after": "1"}}}
    topology.database.cluster.api.merge(f"{path}/{first['metadata']['name']}", over)

    topology.await_true("one volume to go", lambda: len(topology.claims(quarantined=True)) == 1)

    assert [second["metadata"]["uid"]] == [
        claim["metadata"]["uid"] for claim in topology.claims(quarantined=True)
    ]
    assert "VolumeDeleted" in topology.events()
