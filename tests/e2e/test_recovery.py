"""A majority is lost for ever, under load: one survivor, a new incarnation, three members again."""

import contextlib
import time

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.commands import await_that
from devcluster.deploy import Database
from kind_test_helpers.faults import Faults
from support.e2e.documents import assert_whole, fill
from support.e2e.lost_writes import Writers, fates
from support.e2e.restores import HANG_SECONDS, Restores
from support.e2e.topology import QUICK, Shape, under_load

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
    cluster, space = installed.cluster, installed.namespace
    installed.create(deploy.manifest(cluster, updateStrategy=QUICK))
    installed.await_ready()
    shape, restores = Shape(installed), Restores(installed)
    fill(installed)
    nodes = {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in installed.pods()}
    leader = shape.await_settled(3)["leader"]
    off, survivor = sorted(nodes.keys() - {leader})
    former = next(pod for pod in installed.pods() if pod["metadata"]["name"] == off)

    with contextlib.ExitStack() as lasting, Writers(installed) as writers:
        writers.run_until(writes=500)
        lasting.enter_context(Faults.of(cluster).powered_off(nodes[off]))
        Faults.of(cluster).destroy_volume(space, f"data-{leader}")
        where = ("-n", space, f"pvc/data-{leader}")
        cluster.kubectl("delete", *where, "--wait=false")
        Faults.of(cluster).delete(space, leader, force=True)
        began = time.monotonic()
        restores.ask("again", AUTO)
        waiting = restores.await_message("again", f"members [{off.rpartition('-')[2]}] have")
        assert "Accepted" == waiting["phase"]
        assert 1 == shape.status()["incarnation"]
        old = dict(writers.acknowledged)

        taint(installed, nodes[off])
        told = restores.await_phase("again", "Completed", "Failed")
        assert "Completed" == told["phase"], told
        print(f"\n{time.monotonic() - began:.0f} s from the request to three voters; {told}")
        assert (survivor, 2) == (told["survivor"], told["newIncarnation"])
        writers.run_until(writes=50)
    taint(installed, nodes[off], away=True)

    shape.await_settled(3)
    assert survivor in shape.voters()
    aside = {claim["metadata"]["name"] for claim in shape.claims(quarantined=True)}
    assert f"data-{off}" in aside
    there = writers.there()
    assert fates(old, there) in ([True], [True, False])
    assert writers.acknowledged.keys() - old.keys() <= there
    lost = old.keys() - there
    print(f"{len(lost)} of {len(writers.acknowledged)} acknowledged writes are lost")
    assert_whole(installed)

    with under_load(installed, "former") as workload:
        with workload.fault(f"{off} comes back"):
            cluster.api.create(f"/api/v1/namespaces/{space}/pods", bare(former))
        workload.run_until(writes=200)
        await_that(
            f"{off} to be gone",
            lambda: off not in [pod["metadata"]["name"] for pod in installed.pods()],
            seconds_max=HANG_SECONDS,
        )
        workload.run_until(writes=200)
    assert 2 == shape.status()["incarnation"]
    shape.await_settled(3)


def test_a_living_majority_is_never_given_up(installed: Database) -> None:
    """While a leader answers, a recovery is refused and nobody is stopped; so is a wrong uid."""
    installed.create(deploy.manifest(installed.cluster, updateStrategy=QUICK))
    installed.await_ready()
    restores, shape = Restores(installed), Shape(installed)
    before = {pod["metadata"]["uid"] for pod in installed.pods()}

    restores.ask("again", AUTO)
    told = restores.await_phase("again", "Completed", "Failed")
    assert "Failed" == told["phase"]
    assert "leads a majority" in told["message"]

    restores.ask("other", AUTO, confirm={"clusterUID": "somebody", "acceptDataLoss": True})
    told = restores.await_phase("other", "Completed", "Failed")
    assert ("Failed", True) == (told["phase"], "clusterUID" in told["message"])
    assert before == {pod["metadata"]["uid"] for pod in installed.pods()}
    assert 1 == shape.status()["incarnation"]
