"""Repairs and updates under a ResourceQuota, a LimitRange and an admission policy."""

import pytest

from devcluster import deploy
from devcluster.deploy import Database
from support.e2e.policies import refused_service_update
from support.e2e.topology import FAST_UPDATES, Topology, pod_uids

pytestmark = [pytest.mark.e2e, pytest.mark.extended]


@pytest.fixture
def topology(installed: Database) -> Topology:
    resources = {"requests": {"memory": "256Mi"}, "limits": {"memory": "512Mi"}}
    installed.create(
        deploy.manifest(
            installed.cluster, replicas=1, resources=resources, updateStrategy=FAST_UPDATES
        )
    )
    found = Topology(installed)
    found.await_template()
    found.await_stable(1)
    return found


def path(topology: Topology, resource: str) -> str:
    return f"/api/v1/namespaces/{topology.database.namespace}/{resource}"


def await_report(topology: Topology, text: str) -> None:
    topology.await_true(text, lambda: text in str(topology.status()["conditions"]))


def fill_quota(topology: Topology, resource: str) -> None:
    """Create a quota that allows exactly what the namespace uses."""
    api, quota = topology.database.cluster.api, path(topology, "resourcequotas/q")
    body = {"metadata": {"name": "q"}, "spec": {"hard": {resource: "1Ti"}}}
    api.create(path(topology, "resourcequotas"), body)
    topology.await_true("the usage", lambda: "used" in api.get(quota)["status"])
    used = api.get(quota)["status"]["used"]
    api.merge(quota, {"spec": {"hard": used}})
    topology.await_true("the limit", lambda: used == api.get(quota)["status"]["hard"])


def assert_lost_pod_returns(topology: Topology) -> None:
    name = f"{topology.database.name}-1"
    uid = pod_uids(topology)[name]
    topology.database.cluster.api.delete(path(topology, f"pods/{name}"))
    topology.await_true("a new pod", lambda: pod_uids(topology).get(name, uid) != uid)


def test_full_quota_of_secrets_stops_neither_a_repair_nor_a_revert(topology: Topology) -> None:
    fill_quota(topology, "secrets")
    topology.scale(3)
    await_report(topology, "cannot create Secret")

    assert_lost_pod_returns(topology)

    topology.scale(1)
    topology.await_stable(1)


def test_pod_is_restarted_only_if_its_successor_is_admitted(topology: Topology) -> None:
    api, before = topology.database.cluster.api, pod_uids(topology)
    limits = {"limits": [{"type": "Container", "max": {"memory": "400Mi"}}]}
    api.create(path(topology, "limitranges"), {"metadata": {"name": "small"}, "spec": limits})
    fill_quota(topology, "requests.memory")

    topology.edit(resources={"requests": {"memory": "300Mi"}})
    await_report(topology, "maximum memory usage per Container")
    api.delete(path(topology, "limitranges/small"))
    await_report(topology, "exceeded quota")
    assert before == pod_uids(topology)

    topology.edit(resources={"requests": {"memory": "250Mi"}})
    topology.await_true("the restart", lambda: before != pod_uids(topology))
    topology.await_stable(1)


def test_policy_that_refuses_a_service_stops_no_repair(topology: Topology) -> None:
    with refused_service_update(topology):
        assert_lost_pod_returns(topology)
