"""Recovery from the permanent loss of a majority, starting from one surviving member."""

import contextlib
import time

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.commands import wait_for
from devcluster.deploy import Database
from kind_test_helpers.faults import Faults
from support.e2e.documents import assert_documents_intact, fill
from support.e2e.lost_writes import Writers, presence_runs
from support.e2e.restores import TIMEOUT_S, Restores
from support.e2e.topology import FAST_UPDATES, Topology, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

AUTO = {"survivingMember": {"auto": True}}
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"


def taint(database: Database, node: str, *, remove: bool = False) -> None:
    minus = "-" if remove else ""
    value = "" if remove else "=nodeshutdown"
    database.cluster.kubectl("taint", "node", node, f"{OUT_OF_SERVICE}{value}:NoExecute{minus}")


def recreatable(pod: Json) -> Json:
    """Return a manifest that creates the pod again."""
    metadata = {key: pod["metadata"][key] for key in ("name", "labels", "annotations")}
    spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


@pytest.mark.alone  # It powers off a node.
def test_cluster_recovers_from_one_survivor(installed: Database) -> None:
    """One volume is destroyed and one node is powered off. The old member cannot rejoin."""
    cluster, namespace = installed.cluster, installed.namespace
    installed.create(deploy.manifest(cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    topology, restores = Topology(installed), Restores(installed)
    fill(installed)
    nodes = {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in installed.pods()}
    leader = topology.await_stable(3)["leader"]
    selector = "labelSelector=app.kubernetes.io/name=fauna-operator"
    [operator] = cluster.api.items(f"/api/v1/namespaces/{namespace}/pods?{selector}")
    # The operator's node must stay on.
    offline, survivor = sorted(
        nodes.keys() - {leader}, key=lambda name: nodes[name] == operator["spec"]["nodeName"]
    )
    old_pod = next(pod for pod in installed.pods() if pod["metadata"]["name"] == offline)

    with (
        contextlib.ExitStack() as taints,  # removed once the node is on again
        contextlib.ExitStack() as active_faults,
        Writers(installed) as writers,
    ):
        writers.run_until(writes=500)
        active_faults.enter_context(Faults.of(cluster).powered_off(nodes[offline]))
        Faults.of(cluster).destroy_volume(namespace, f"data-{leader}")
        where = ("-n", namespace, f"pvc/data-{leader}")
        cluster.kubectl("delete", *where, "--wait=false")
        Faults.of(cluster).delete(namespace, leader, force=True)
        started = time.monotonic()
        restores.create("again", AUTO)
        waiting = restores.await_message("again", f"members [{offline.rpartition('-')[2]}] do not")
        assert "Accepted" == waiting["phase"]
        assert 1 == topology.status()["incarnation"]
        before_recovery = dict(writers.acknowledged)

        taint(installed, nodes[offline])
        taints.callback(taint, installed, nodes[offline], remove=True)
        status = restores.await_phase("again", "Completed", "Failed")
        assert "Completed" == status["phase"], status
        print(f"\n{time.monotonic() - started:.0f} s from the request to three voters; {status}")
        assert (survivor, 2) == (status["survivor"], status["newIncarnation"])
        writers.run_until(writes=50)

    topology.await_stable(3)
    assert survivor in topology.voters()
    quarantined_pvcs = {claim["metadata"]["name"] for claim in topology.claims(quarantined=True)}
    assert f"data-{offline}" in quarantined_pvcs
    present = writers.read_back()
    assert presence_runs(before_recovery, present) in ([True], [True, False])
    assert writers.acknowledged.keys() - before_recovery.keys() <= present
    lost = before_recovery.keys() - present
    print(f"{len(lost)} of {len(writers.acknowledged)} acknowledged writes are lost")
    assert_documents_intact(installed)

    with under_load(installed, "former") as workload:
        with workload.fault(f"{offline} comes back"):
            cluster.api.create(f"/api/v1/namespaces/{namespace}/pods", recreatable(old_pod))
        workload.run_until(writes=200)
        wait_for(
            f"{offline} to be gone",
            lambda: offline not in [pod["metadata"]["name"] for pod in installed.pods()],
            seconds_max=TIMEOUT_S,
        )
        workload.run_until(writes=200)
    assert 2 == topology.status()["incarnation"]
    topology.await_stable(3)


def test_recovery_is_refused_while_quorum_exists(installed: Database) -> None:
    """A code from another restore is also refused, and no pod is stopped in either case."""
    installed.create(deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    restores, topology = Restores(installed), Topology(installed)
    before = {pod["metadata"]["uid"] for pod in installed.pods()}

    restores.create("again", AUTO)
    status = restores.await_phase("again", "Completed", "Failed")
    assert "Failed" == status["phase"]
    assert "is the leader and has a quorum" in status["message"]

    restores.create("other", AUTO, confirm="recover-0123456789")
    status = restores.await_phase("other", "Completed", "Failed")
    assert ("Failed", True) == (status["phase"], "spec.confirm" in status["message"])
    assert before == {pod["metadata"]["uid"] for pod in installed.pods()}
    assert 1 == topology.status()["incarnation"]
