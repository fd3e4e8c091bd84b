"""Volumes and nodes are lost, under load: what is lost is replaced, and nothing else."""

import contextlib
import time
from collections.abc import Callable, Iterator

import pytest

from devcluster import deploy
from devcluster.commands import await_that
from devcluster.deploy import Database, condition
from devcluster.failures import CommandFailed
from kind_test_helpers.faults import Faults
from support.e2e.topology import (
    HANG_SECONDS,
    QUICK,
    Shape,
    empty_directory,
    follower,
    replaced,
    under_load,
)

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

HEALING = {"maxReplacementsPerHour": 10}
PEER_PORT = 7500


@pytest.fixture
def shape(installed: Database) -> Shape:
    resource = deploy.manifest(installed.cluster, updateStrategy=QUICK, selfHealing=HEALING)
    installed.create(resource)
    installed.await_ready()
    return Shape(installed)


def delete_claim(shape: Shape, member: str) -> None:
    where = ("-n", shape.database.namespace, f"pvc/data-{member}")
    shape.database.cluster.kubectl("delete", *where, "--wait=false")


def lose_volume(shape: Shape, member: str) -> None:
    api, space = shape.database.cluster.api, shape.database.namespace
    claim = api.get(f"/api/v1/namespaces/{space}/persistentvolumeclaims/data-{member}")
    path = f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}"
    api.delete(path)
    api.merge(path, {"metadata": {"finalizers": None}})  # before, they would be put there again


def lose_log(shape: Shape, member: str) -> None:
    space, faults = shape.database.namespace, Faults.of(shape.database.cluster)
    faults.destroy_volume(space, f"data-{member}", "wal")
    faults.kill(space, member)


WAYS: dict[str, Callable[[Shape, str], None]] = {
    "claim deleted": delete_claim,
    "volume lost": lose_volume,
    "directory emptied": empty_directory,
    "log corrupt": lose_log,
}


def test_every_way_of_losing_a_volume(shape: Shape) -> None:
    """Each leads to a new serial, swapped in by one change; also when it is the leader's."""
    with under_load(shape.database, "replace") as workload:
        for way, lose in WAYS.items():
            replaced(shape, workload, follower(shape), way, lose)
        replaced(shape, workload, shape.status()["leader"], "leader's claim deleted", delete_claim)
    assert "MemberReplaced" in shape.events()


def node_of(shape: Shape, member: str) -> str:
    [pod] = [p for p in shape.database.pods() if p["metadata"]["name"] == member]
    return str(pod["spec"]["nodeName"])


def follower_without_operator(shape: Shape) -> str:
    """A follower where the operator is not: there is one here, and its pod stays for 300 s."""
    database = shape.database
    path = f"/api/v1/namespaces/{database.namespace}/pods"
    selector = "labelSelector=app.kubernetes.io/name=fauna-operator"
    taken = {pod["spec"]["nodeName"] for pod in database.cluster.api.items(f"{path}?{selector}")}
    followers = set(shape.voters()) - {shape.status()["leader"]}
    return min(name for name in followers if node_of(shape, name) not in taken)


def test_a_node_that_is_gone_and_one_that_is_cut_off(shape: Shape) -> None:
    """With its node object gone, and on request when only unreachable, a member is replaced."""
    faults = Faults.of(shape.database.cluster)
    with under_load(shape.database, "nodes") as workload, contextlib.ExitStack() as lasting:
        victim = follower_without_operator(shape)
        node = node_of(shape, victim)

        def power_off(_: Shape, __: str) -> None:
            lasting.enter_context(faults.powered_off(node))
            shape.database.cluster.kubectl("delete", "node", node)

        replaced(shape, workload, victim, "node gone", power_off)

        victim = follower_without_operator(shape)
        cut = node_of(shape, victim)

        def cut_off(_: Shape, __: str) -> None:
            shape.edit(selfHealing={**HEALING, "unreachableAfter": "20s"})
            lasting.enter_context(faults.cut_off(cut))

        replaced(shape, workload, victim, "node cut off", cut_off)
    await_that(
        "all nodes",
        lambda: all(ready(node) for node in shape.database.cluster.api.items("/api/v1/nodes")),
        seconds_max=HANG_SECONDS,
    )


def ready(node: dict[str, object]) -> bool:
    return condition(node["status"], "Ready") == "True"  # type: ignore[arg-type]


def test_a_quorum_that_is_cut_under_ready_pods(shape: Shape) -> None:
    """Pods stay Ready; Available says False within 30 s, and True again afterwards."""
    cluster = shape.database.cluster
    nodes = {node_of(shape, name) for name in shape.voters()}
    pods = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in shape.database.pods()}
    with contextlib.ExitStack() as lasting:
        for node in nodes:
            lasting.enter_context(Faults.of(cluster).closed(node, PEER_PORT))
        began = time.monotonic()
        shape.await_step(
            "Available=False", lambda: condition(shape.status(), "Available") == "False"
        )
        print(f"\nAvailable=False after {time.monotonic() - began:.1f} s")
        assert 3 == shape.status()["readyReplicas"]
    began = time.monotonic()
    shape.await_step("Available=True", lambda: condition(shape.status(), "Available") == "True")
    print(f"Available=True after {time.monotonic() - began:.1f} s")
    shape.await_settled(3)
    assert pods == {p["metadata"]["name"]: p["metadata"]["uid"] for p in shape.database.pods()}
    assert ["QuorumLost", "QuorumRestored"] == [r for r in shape.events() if "Quorum" in r]


@contextlib.contextmanager
def cordoned(shape: Shape, *nodes: str) -> Iterator[None]:
    try:
        yield
    finally:
        for node in nodes:
            shape.database.cluster.kubectl("uncordon", node)


def drain(shape: Shape, node: str, *, seconds: int) -> None:
    selector = f"--pod-selector=fauna.dev/cluster={shape.database.name}"
    flags = ("--ignore-daemonsets", "--delete-emptydir-data", selector, f"--timeout={seconds}s")
    shape.database.cluster.kubectl("drain", node, *flags, seconds_max=seconds + 60)


def test_nodes_are_drained(shape: Shape) -> None:
    """Five members on six nodes: two may be drained at once, a third waits; nobody is replaced."""
    shape.scale(5)
    shape.await_settled(5)
    voters = shape.voters()
    with under_load(shape.database, "drain") as workload:
        first, second, third = (node_of(shape, name) for name in sorted(voters)[:3])
        with cordoned(shape, first, second, third):
            drain(shape, first, seconds=100)
            drain(shape, second, seconds=100)
            with pytest.raises(CommandFailed, match="disruption budget"):
                drain(shape, third, seconds=15)
            workload.run_until(writes=50)
            status = shape.status()
            assert "True" == condition(status, "Available")
            assert "True" == condition(status, "QuorumAtRisk")
        shape.await_settled(5)
        for node in sorted({node_of(shape, name) for name in voters}):
            with cordoned(shape, node):
                drain(shape, node, seconds=100)
            shape.await_settled(5)
    assert voters == shape.voters()
