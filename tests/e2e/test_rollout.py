"""Rolling updates under load, with working and broken pod templates."""

import json
from functools import partial

import pytest

from devcluster import deploy
from devcluster.deploy import Database, condition
from support.e2e.documents import SMALL_MEGABYTES
from support.e2e.topology import FAST_UPDATES, Topology, pod_uids, under_light_load, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]


@pytest.fixture
def topology(installed: Database) -> Topology:
    installed.create(deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    found = Topology(installed)
    found.await_template()
    found.await_stable(3)
    return found


def test_bad_template_is_rolled_back_after_one_member(topology: Topology) -> None:
    """The rollout resumes once the spec is corrected."""
    before = pod_uids(topology)
    topology.edit(updateStrategy={**FAST_UPDATES, "memberReadyTimeout": "15s"})
    with under_light_load(topology.database, "bad-template") as workload:
        missing = {"name": "faunadb", "envFrom": [{"secretRef": {"name": "there-is-none"}}]}
        topology.edit(podTemplates={"member": {"spec": {"containers": [missing]}}})

        def stuck() -> bool:
            status = topology.status()
            healthy = status["readyReplicas"] == 3 and condition(status, "Available") == "True"
            reasons = [each["reason"] for each in status["conditions"]]
            return healthy and "RolloutStuck" in reasons

        topology.await_true("the rollout to be stopped and undone", stuck)
        workload.run_until(writes=50)
        after = pod_uids(topology)
        assert 2 == len(before.items() & after.items())
        assert "RolloutPaused" in topology.events()

        topology.edit(
            podTemplates=None,
            resources={"requests": {"cpu": "80m", "memory": "256Mi"}},
            updateStrategy=FAST_UPDATES,
        )
        topology.await_true("the rollout", lambda: not before.items() & pod_uids(topology).items())
        topology.await_stable(3)
    assert [] == workload.client_failures()


def test_template_change_and_scale_up_during_rollout_converge(topology: Topology) -> None:
    before = pod_uids(topology)
    topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
    topology.await_true(
        "the first pod", lambda: len(before.items() & pod_uids(topology).items()) == 2
    )

    topology.edit(resources={"requests": {"cpu": "85m", "memory": "256Mi"}}, replicas=5)

    topology.await_stable(5)
    cpu_requests = {
        pod["spec"]["containers"][0]["resources"]["requests"]["cpu"]
        for pod in topology.database.pods()
    }
    assert {"85m"} == cpu_requests


def test_rollout_resumes_after_operator_restart_at_each_pod(topology: Topology) -> None:
    """Each pod is recreated exactly once, and clients that never pause see no failure."""
    before = pod_uids(topology)
    seen_uids = set(before.values())
    with under_load(topology.database, "operator-dies", megabytes=SMALL_MEGABYTES) as workload:
        topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
        for left in (2, 1, 0):
            reached = partial(has_old_pods, topology, before, seen_uids, left)
            topology.await_true(f"{left} old pods", reached)
            kill_operator(topology.database)
        topology.await_stable(3)
        seen_uids.update(pod_uids(topology).values())
    assert [] == workload.client_failures()
    assert 6 == len(seen_uids)
    rollout_events = [reason for reason in topology.events() if reason.startswith("Rollout")]
    assert "RolloutFinished" == rollout_events[-1]


def test_operator_upgrade_restarts_no_member(topology: Topology) -> None:
    before, database = pod_uids(topology), topology.database
    deployment = ("-n", database.namespace, "deployment/fauna-operator")
    patch = {"spec": {"template": {"metadata": {"annotations": {"version": "another"}}}}}
    database.cluster.kubectl("patch", *deployment, "--type=merge", "-p", json.dumps(patch))
    database.cluster.kubectl("rollout", "status", *deployment, "--timeout=240s", seconds_max=250)

    topology.edit(
        updateStrategy={**FAST_UPDATES, "minReadyDuration": "2s"}
    )  # The new generation shows when the new operator has reconciled the cluster.
    topology.await_stable(3)

    assert before == pod_uids(topology)
    assert {0} == {
        each["restartCount"]
        for pod in database.pods()
        for each in pod["status"]["containerStatuses"]
    }


def has_old_pods(
    topology: Topology, before: dict[str, str], seen_uids: set[str], count: int
) -> bool:
    """Return whether exactly `count` original pods remain. Add all pod UIDs to `seen_uids`."""
    found = pod_uids(topology)
    seen_uids.update(found.values())
    return len(before.items() & found.items()) == count


def kill_operator(database: Database) -> None:
    """Force-delete the operator's pod."""
    selector = ("-n", database.namespace, "-l", "app.kubernetes.io/name=fauna-operator")
    database.cluster.kubectl("delete", "pod", *selector, "--force", "--grace-period=0")
