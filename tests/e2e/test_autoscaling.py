"""The example HorizontalPodAutoscaler, driven by a real metrics-server."""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from kubernetes.utils import parse_quantity

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY
from support.e2e.markers import local_provider_only
from support.e2e.services import Service, requests_received
from support.e2e.sessions import connect
from support.e2e.topology import TIMEOUT_S, Topology, pod_uids
from support.process.driver_load import driver_load
from support.yaml_text import load_yaml

# The test registers a cluster-wide API, and depends on the measured use of CPU.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone, local_provider_only]

SPEC: Json = {
    "maxVoters": 3,
    # On an overloaded host an idle member uses up to 75m. Scaling down needs less than 78m.
    "resources": {"requests": {"cpu": "150m", "memory": "256Mi"}},
    "services": {"read": {"type": "NodePort"}},
}
LIGHT_READ = 'Item.byId("1")!.price'
HEAVY_READ = 'Set.sequence(0, 100000).fold(Item.byId("1")!.price, (sum, n) => sum + n)'
# A member keeps a connection that carries most of its load, so the test needs more clients than
# members. Each instance of the light load has two.
LIGHT_INSTANCES = 6
VOTERS = frozenset({"orders-1", "orders-2", "orders-3"})


@pytest.fixture
def metrics_server(kubernetes: Cluster) -> Iterator[None]:
    assert kubernetes.machines is not None
    assert kubernetes.machines.metrics_server is not None
    with kubernetes.machines.metrics_server():
        yield


def autoscaler(namespace: str, stabilization_s: int) -> Json:
    """Return the example with short windows, for small members and as many as there are nodes."""
    example: Json = load_yaml((REPOSITORY / "examples/autoscale.yaml").read_text())
    example["metadata"]["namespace"] = namespace
    example["spec"]["maxReplicas"] = 5
    example["spec"]["metrics"][0]["resource"]["target"]["averageValue"] = "105m"
    behavior = example["spec"]["behavior"]
    behavior["scaleDown"]["stabilizationWindowSeconds"] = stabilization_s
    for direction in behavior.values():
        direction["policies"][0]["periodSeconds"] = 10
    return example


@pytest.mark.usefixtures("metrics_server")
def test_read_load_adds_read_replicas_that_are_removed_afterwards(installed: Database) -> None:
    """A light load runs throughout. Both loads keep their connections open, as drivers do."""
    cluster, topology, service = installed.cluster, Topology(installed), Service(installed, "-read")
    installed.create(deploy.manifest(cluster, **SPEC))
    topology.await_stable(3)
    url, secret, pods, began = service.url(), installed.secret(), pod_uids(topology), time.time()
    ca_file = installed.ca_file()
    with connect(installed, url=url) as client:
        client.query('Collection.create({ name: "Item" })')
        client.query('Item.create({ id: "1", price: 7 })')

    def millicores() -> int:
        path = f"/apis/autoscaling/v2/namespaces/{installed.namespace}/horizontalpodautoscalers"
        metrics = cluster.api.get(f"{path}/orders").get("status", {}).get("currentMetrics") or [{}]
        average = metrics[0].get("resource", {}).get("current", {}).get("averageValue", "0")
        return round(1000 * parse_quantity(average))

    def await_step(what: str, reached: Callable[[], bool]) -> None:
        try:
            wait_for(what, reached, seconds_max=TIMEOUT_S, every=1)
        finally:
            print(f"{time.time() - began:3.0f} s: {what}, CPU usage {millicores()}m")

    def has_members(count: int) -> bool:
        return count == installed.resource()["spec"]["replicas"] == len(installed.pods())

    def replicas_serve_reads() -> bool:
        readers = service.pods()
        if not readers or readers & VOTERS:
            return False
        return all(requests_received(installed, pod) > 20 for pod in readers)

    with ExitStack() as stack:
        light = [
            stack.enter_context(driver_load(url, secret, LIGHT_READ, (900,), ca_file))
            for _ in range(LIGHT_INSTANCES)
        ]
        # On a busy host the load fluctuates, so scaling down is delayed until the load has ended.
        cluster.apply(autoscaler(installed.namespace, stabilization_s=600))
        await_step("a light load", lambda: 0 < millicores() < 75 and has_members(3))
        with driver_load(url, secret, HEAVY_READ, pauses_ms=(100,), ca_file=ca_file) as heavy:
            await_step("reads on the read replicas", replicas_serve_reads)
        cluster.apply(autoscaler(installed.namespace, stabilization_s=10))
        await_step("three members", lambda: has_members(3) and VOTERS == service.pods())
        topology.await_stable(3)

    print(light, heavy)
    for load in (*light, heavy):
        for result in load.values():
            assert ([], True) == (result.errors, result.succeeded > 0)
    assert pods == pod_uids(topology)
    # The log has every configuration. The status has none while the leader is slow to respond.
    log = cluster.kubectl("logs", "-n", installed.namespace, "orders-1")
    voters = re.findall(r" voters=(\[.*?\])", log)
    assert {"[1, 2, 3]"} == set(voters[voters.index("[1, 2, 3]") :])
    assert "learners=[4]" in log
