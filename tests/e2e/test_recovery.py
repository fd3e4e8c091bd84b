"""A majority is lost for ever, under load: one survivor, a new incarnation, three members again."""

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


def taint(database: Database, node: str, *, away: bool = False) -> None:
    minus = "-" if away else ""
    value = "" if away else "=nodeshutdown"
    database.cluster.kubectl("taint", "node", node, f"{OUT_OF_SERVICE}{value}:NoExecute{minus}")


def bare(pod: Json) -> Json:
    """A pod as somebody would create it again."""
    metadata = {key: pod["metadata"][key] for key in ("name", "labels", "annotations")}
    spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def test_two_of_three_are_lost(installed: Database) -> None:
    """One volume is destroyed, one node is off: the third goes on, and three grow from it."""
    cluster, namespace = installed.cluster, installed.namespace
    installed.create(deploy.manifest(cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    topology, restores = Topology(installed), Restores(installed)
    fill(installed)
    nodes = {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in installed.pods()}
    leader = topology.await_stable(3)["leader"]
    off, survivor = sorted(nodes.keys() - {leader})
    former = next(pod for pod in installed.pods() if pod["metadata"]["name"] == off)

    with contextlib.ExitStack() as active_faults, Writers(installed) as writers:
        writers.run_until(writes=500)
        active_faults.enter_context(Faults.of(cluster).powered_off(nodes[off]))
        Faults.of(cluster).destroy_volume(namespace, f"data-{leader}")
        where = ("-n", namespace, f"pvc/data-{leader}")
        cluster.kubectl("delete", *where, "--wait=false")
        Faults.of(cluster).delete(namespace, leader, force=True)
        began = time.monotonic()
        restores.ask("again", AUTO)
        waiting = restores.await_message("again", f"members [{off.rpartition('-')[2]}] do not")
        assert "Accepted" == waiting["phase"]
        assert 1 == topology.status()["incarnation"]
        old = dict(writers.acknowledged)

        taint(installed, nodes[off])
        told = restores.await_phase("again", "Completed", "Failed")
        assert "Completed" == told["phase"], told
        print(f"\n{time.monotonic() - began:.0f} s from the request to three voters; {told}")
        assert (survivor, 2) == (told["survivor"], told["newIncarnation"])
        writers.run_until(writes=50)
    taint(installed, nodes[off], away=True)

    topology.await_stable(3)
    assert survivor in topology.voters()
    quarantined_pvcs = {claim["metadata"]["name"] for claim in topology.claims(quarantined=True)}
    assert f"data-{off}" in quarantined_pvcs
    there = writers.there()
    assert presence_runs(old, there) in ([True], [True, False])
    assert writers.acknowledged.keys() - old.keys() <= there
    lost = old.keys() - there
    print(f"{len(lost)} of {len(writers.acknowledged)} acknowledged writes are lost")
    assert_documents_intact(installed)

    with under_load(installed, "former") as workload:
        with workload.fault(f"{off} comes back"):
            cluster.api.create(f"/api/v1/namespaces/{namespace}/pods", bare(former))
        workload.run_until(writes=200)
        wait_for(
            f"{off} to be gone",
            lambda: off not in [pod["metadata"]["name"] for pod in installed.pods()],
            seconds_max=TIMEOUT_S,
        )
        workload.run_until(writes=200)
    assert 2 == topology.status()["incarnation"]
    topology.await_stable(3)


def test_a_living_majority_is_never_given_up(installed: Database) -> None:
    """While a leader answers, a recovery is refused and nobody is stopped; so is a wrong uid."""
    installed.create(deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES))
    installed.await_ready()
    restores, topology = Restores(installed), Topology(installed)
    before = {pod["metadata"]["uid"] for pod in installed.pods()}

    restores.ask("again", AUTO)
    told = restores.await_phase("again", "Completed", "Failed")
    assert "Failed" == told["phase"]
    assert "is the leader and has a quorum" in told["message"]

    restores.ask("other", AUTO, confirm={"clusterUID": "somebody", "acceptDataLoss": True})
    told = restores.await_phase("other", "Completed", "Failed")
    assert ("Failed", True) == (told["phase"], "clusterUID" in told["message"])
    assert before == {pod["metadata"]["uid"] for pod in installed.pods()}
    assert 1 == topology.status()["incarnation"]
