"""Scaling under load, including changes to the spec while scaling is in progress."""

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator

import pytest
from prometheus_client.parser import text_string_to_metric_families

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from support.e2e.documents import SMALL_MEGABYTES, overflow_log
from support.e2e.services import member_metrics
from support.e2e.topology import FAST_UPDATES, Topology, under_light_load, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

ZONE = "topology.kubernetes.io/zone"


@pytest.fixture
def topology(installed: Database) -> Topology:
    installed.create(deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    return Topology(installed)


def accepted_results(database: Database, pod: str) -> float:
    """Return the number of writes that a member has evaluated and the leader has accepted."""
    families = text_string_to_metric_families(member_metrics(database, pod))
    (samples,) = [each.samples for each in families if each.name == "faunadb_write_offloads"]
    return next(each.value for each in samples if each.labels["result"] == "accepted")


def test_new_members_evaluate_writes_without_a_change_of_the_clients(topology: Topology) -> None:
    database = topology.database
    three = set(topology.voters())
    with under_load(database, "offload", clients=12, megabytes=SMALL_MEGABYTES):
        topology.scale(5)
        topology.await_stable(5)
        added = set(topology.voters()) - three
        assert 2 == len(added)
        topology.await_true(
            "the leader accepts results from both new members",
            lambda: all(accepted_results(database, pod) for pod in added),
        )


def test_kubectl_scale_adds_and_removes_members(topology: Topology) -> None:
    """No write is lost, no member name is reused, and each new member receives a snapshot."""
    seen = set(topology.voters())
    overflow_log(topology.database)
    with under_light_load(topology.database, "scale") as workload:
        for count in (5, 3, 1, 3, 4):
            before = set(topology.voters())
            topology.scale(count)
            status = topology.await_stable(count)
            members = {member["name"] for member in status["members"]}
            assert not (members - before) & seen
            assert [] == [name for name in members - before if not topology.received_snapshot(name)]
            seen |= members
            workload.run_until(writes=50)
            print(
                f"{count}: {sorted(members)}, next member ID {status['internal']['nextMemberID']}"
            )
    quarantined_pvcs = {claim["metadata"]["name"] for claim in topology.claims(quarantined=True)}
    assert {f"data-{name}" for name in seen - set(members)} == quarantined_pvcs
    database = topology.database
    secrets = database.cluster.kubectl("get", "secrets", "-n", database.namespace, "-o", "name")
    assert {name.rpartition("-")[2] for name in members} == set(re.findall(r"tls-(\d+)", secrets))
    reasons = topology.events()
    assert {"MemberAdded", "MemberPromoted", "MemberRemoved", "VolumeQuarantined"} <= set(reasons)
    assert (
        reasons.count("MemberRemoved")
        == reasons.count("VolumeQuarantined")
        == len(quarantined_pvcs)
    )


@pytest.mark.alone  # It loads the whole machine.
def test_scale_to_eleven_members_and_back(installed: Database) -> None:
    """Five voters and six read replicas run on fewer nodes than there are members."""
    scheduling_spec = {"nodeAntiAffinity": "Preferred"}
    resources = {"requests": {"cpu": "50m", "memory": "256Mi"}}
    installed.create(
        deploy.manifest(
            installed.cluster,
            updateStrategy=FAST_UPDATES,
            scheduling=scheduling_spec,
            resources=resources,
        )
    )
    installed.await_ready()
    topology = Topology(installed)
    with under_light_load(installed, "eleven"):
        for count in (11, 3):
            topology.scale(count)
            status = topology.await_stable(count)
            assert count == len({member["name"] for member in status["members"]})


@pytest.fixture
def zones(kubernetes: Cluster) -> Iterator[dict[str, str]]:
    """Assign the nodes to three zones for the duration of the test."""
    before = {
        node["metadata"]["name"]: node["metadata"]["labels"][ZONE]
        for node in kubernetes.api.items("/api/v1/nodes")
    }
    assigned = {name: "abc"[index % 3] for index, name in enumerate(sorted(before))}
    try:
        _label_zones(kubernetes, assigned)
        yield assigned
    finally:
        _label_zones(kubernetes, before)


def _label_zones(kubernetes: Cluster, zones: dict[str, str]) -> None:
    for node, zone in zones.items():
        kubernetes.kubectl("label", "--overwrite", "node", node, f"{ZONE}={zone}")


@pytest.mark.alone  # It changes the zones of the nodes.
def test_members_stay_spread_across_zones(zones: dict[str, str], installed: Database) -> None:
    """Scaling down removes members from the zones that have the most."""
    spread = {"zoneSpread": "Required"}
    installed.create(
        deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES, scheduling=spread)
    )
    installed.await_ready()
    topology = Topology(installed)
    with under_light_load(installed, "zones"):
        for count, expected in ((3, [1, 1, 1]), (5, [1, 2, 2]), (3, [1, 1, 1])):
            topology.scale(count)
            status = topology.await_stable(count)
            per_zone = Counter(zones[member["node"]] for member in status["members"])
            assert expected == sorted(per_zone.values())
            assert "FullRedundancy" == find_condition(status, ConditionType.DEGRADED)["reason"]
            print(f"{count} members: {dict(per_zone)}")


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


def volume_quarantined(topology: Topology) -> bool:
    """Return whether the current scale-down from five members has quarantined a volume."""
    return len(topology.claims(quarantined=False)) < 5


def test_scaling_can_be_reverted_at_every_step(topology: Topology) -> None:
    overflow_log(topology.database)
    with under_light_load(topology.database, "change-of-mind") as workload:
        for step in (learner, bound, promoted, promoted_twice):
            revert_scaling_at(topology, 3, 5, step)
            workload.run_until(writes=20)
        topology.scale(5)
        topology.await_stable(5)
        for step in (removed, stopped, volume_quarantined):
            revert_scaling_at(topology, 5, 3, step)
            workload.run_until(writes=20)


def revert_scaling_at(
    topology: Topology, original: int, target: int, step: Callable[[Topology], bool]
) -> None:
    """Start scaling to `target`, then scale back to `original` once `step` is observed."""
    before = topology.voters()
    topology.scale(target)
    topology.await_true(f"{original} to {target}: {step.__name__}", lambda: step(topology))
    topology.scale(original)
    topology.await_stable(original)
    after = topology.voters()
    assert {name: after[name] for name in before.keys() & after.keys()} == {
        name: before[name] for name in before.keys() & after.keys()
    }
    quarantined_pvcs = {claim["metadata"]["name"] for claim in topology.claims(quarantined=True)}
    assert not {f"data-{name}" for name in after} & quarantined_pvcs
    member_ids = [int(re.sub(r".*-", "", name)) for name in after]
    assert max(member_ids) < topology.status()["internal"]["nextMemberID"]
    print(f"{original} to {target} and back at {step.__name__}: {sorted(after)}")


def test_rapidly_changing_spec_converges_to_last_edit(topology: Topology) -> None:
    overflow_log(topology.database)
    with under_light_load(topology.database, "restless") as workload:
        for second in range(60):
            cpu = f"{80 + second % 3}m"
            requests = {"cpu": cpu, "memory": "256Mi"}
            topology.edit(replicas=3 + second % 4, resources={"requests": requests})
            time.sleep(1)
        topology.edit(replicas=3)
        topology.await_stable(3)
        workload.run_until(writes=50)
    cpu_requests = {
        pod["spec"]["containers"][0]["resources"]["requests"]["cpu"]
        for pod in topology.database.pods()
    }
    assert {cpu} == cpu_requests
    print(f"{topology.status()['internal']['nextMemberID'] - 1} member IDs were used")


def test_quarantined_volume_is_deleted_only_after_expiry(topology: Topology) -> None:
    topology.scale(1)
    topology.await_stable(1)
    first, second = topology.claims(quarantined=True)
    path = f"/api/v1/namespaces/{topology.database.namespace}/persistentvolumeclaims"
    expired = {"metadata": {"annotations": {"fauna.dev/delete-after": "1"}}}
    topology.database.cluster.api.merge(f"{path}/{first['metadata']['name']}", expired)

    topology.await_true("one volume to go", lambda: len(topology.claims(quarantined=True)) == 1)

    assert [second["metadata"]["uid"]] == [
        claim["metadata"]["uid"] for claim in topology.claims(quarantined=True)
    ]
    topology.await_true("the event", lambda: "VolumeDeleted" in topology.events())
