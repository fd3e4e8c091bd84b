"""What members run is changed under load, by a template that works and by one that does not."""

import json
from functools import partial

import pytest

from devcluster import deploy
from devcluster.deploy import Database, condition
from support.e2e.topology import FAST_UPDATES, Topology, pod_uids, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]


@pytest.fixture
def topology(installed: Database) -> Topology:
    installed.create(deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    found = Topology(installed)
    found.await_template()
    found.await_stable(3)
    return found


def test_resources_change_under_load(topology: Topology) -> None:
    """Every pod is made again, the leader's last, and no client sees a failed write."""
    before, claims = pod_uids(topology), topology.voters()
    with under_load(topology.database, "rollout") as workload:
        topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
        topology.await_true("the rollout", lambda: not before.items() & pod_uids(topology).items())
        topology.await_stable(3)
        workload.run_until(writes=50)
    assert [] == workload.client_failures()
    assert claims == topology.voters()
    told = [reason for reason in topology.events() if reason.startswith("Rollout")]
    assert ["RolloutStarted", "RolloutFinished"] == told


def test_an_image_that_does_not_start(topology: Topology) -> None:
    """One member tries it and gets its image back; a corrected spec goes on."""
    before = pod_uids(topology)
    topology.edit(updateStrategy={**FAST_UPDATES, "memberReadyTimeout": "15s"})
    with under_load(topology.database, "bad-image") as workload:
        topology.edit(image={"tag": "there-is-no-such-tag", "pullPolicy": "Never"})

        def stuck() -> bool:
            status = topology.status()
            whole = status["readyReplicas"] == 3 and condition(status, "Available") == "True"
            reasons = [each["reason"] for each in status["conditions"]]
            return whole and "RolloutStuck" in reasons

        topology.await_true("the rollout to be stopped and undone", stuck)
        workload.run_until(writes=50)
        after = pod_uids(topology)
        assert 2 == len(before.items() & after.items())
        assert "RolloutPaused" in topology.events()

        _, _, tag = topology.database.cluster.images["faunadb"].rpartition(":")
        topology.edit(
            image={"tag": tag, "pullPolicy": "IfNotPresent"},
            resources={"requests": {"cpu": "80m", "memory": "256Mi"}},
            updateStrategy=FAST_UPDATES,
        )
        topology.await_true("the rollout", lambda: not before.items() & pod_uids(topology).items())
        topology.await_stable(3)
    assert [] == workload.client_failures()


def test_a_change_of_mind_and_a_scale_in_the_middle(topology: Topology) -> None:
    """Another template, and two members more, while a rollout runs: all arrive."""
    before = pod_uids(topology)
    topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
    topology.await_true(
        "the first pod", lambda: len(before.items() & pod_uids(topology).items()) == 2
    )

    topology.edit(resources={"requests": {"cpu": "85m", "memory": "256Mi"}}, replicas=5)

    topology.await_stable(5)
    asked = {
        pod["spec"]["containers"][0]["resources"]["requests"]["cpu"]
        for pod in topology.database.pods()
    }
    assert {"85m"} == asked


def test_the_operator_dies_at_every_pod(topology: Topology) -> None:
    """Its next life goes on where the last one stopped: all pods are made again, each once."""
    before = pod_uids(topology)
    made = set(before.values())
    with under_load(topology.database, "operator-dies") as workload:
        topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
        for left in (2, 1, 0):
            are_left = partial(old_pods_are, topology, before, made, left)
            topology.await_true(f"{left} old pods", are_left)
            kill_operator(topology.database)
        topology.await_stable(3)
        made.update(pod_uids(topology).values())
    assert [] == workload.client_failures()
    assert 6 == len(made)
    told = [reason for reason in topology.events() if reason.startswith("Rollout")]
    assert "RolloutFinished" == told[-1]


def test_another_operator_restarts_no_member(topology: Topology) -> None:
    """An upgrade of the operator is none of the members: the same pods, never restarted."""
    before, database = pod_uids(topology), topology.database
    deployment = ("-n", database.namespace, "deployment/fauna-operator")
    patch = {"spec": {"template": {"metadata": {"annotations": {"version": "another"}}}}}
    database.cluster.kubectl("patch", *deployment, "--type=merge", "-p", json.dumps(patch))
    database.cluster.kubectl("rollout", "status", *deployment, "--timeout=240s", seconds_max=250)

    topology.edit(
        updateStrategy={**FAST_UPDATES, "minReadySeconds": 2}
    )  # it shows that it has looked
    topology.await_stable(3)

    assert before == pod_uids(topology)
    assert {0} == {
        each["restartCount"]
        for pod in database.pods()
        for each in pod["status"]["containerStatuses"]
    }


def old_pods_are(topology: Topology, before: dict[str, str], made: set[str], count: int) -> bool:
    """Whether so many pods are what they were; note the uids of all."""
    found = pod_uids(topology)
    made.update(found.values())
    return len(before.items() & found.items()) == count


def kill_operator(database: Database) -> None:
    """Take its pod away without a word to it."""
    chosen = ("-n", database.namespace, "-l", "app.kubernetes.io/name=fauna-operator")
    database.cluster.kubectl("delete", "pod", *chosen, "--force", "--grace-period=0")
