"""Three nodes and five members asked for: what becomes of the three that run."""

import asyncio

import pytest

from fauna_operator.controllers.cluster.reconciler import Cluster
from fauna_operator.render import names
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME, NAMESPACE, World, conditions, fresh, settle


def run(world: World) -> None:
    asyncio.run(settle(world, Cluster(world, world, (NAMESPACE, NAME))))


def ask(world: World, **spec: object) -> None:
    resource = world.objects[names.KIND, NAME]
    resource["spec"] |= spec
    world._bump(resource)


def operation(world: World) -> tuple[str, str]:
    found = world.objects[names.KIND, NAME]["status"]["operation"]
    return found["type"], found["blockedBy"]


@pytest.fixture
def full() -> World:
    """Three members on three nodes, and a fourth that finds none."""
    world = fresh()
    world.nodes = 3
    run(world)
    ask(world, replicas=5)
    run(world)
    return world


def running(world: World) -> dict[str, str]:
    """Return the image of each member that has a node."""
    return {
        name: item["spec"]["containers"][0]["image"].rpartition(":")[2]
        for (kind, name), item in sorted(world.objects.items())
        if kind == "Pod" and item["status"]["phase"] == "Running"
    }


def test_a_new_member_without_a_node_is_told(full: World) -> None:
    """The three go on, and status says who waits for what."""
    waits = "Unschedulable: member 4: no node fits"

    assert ("False", "Unschedulable") == conditions(full)["Progressing"]
    assert ("True", "QuorumHealthy") == conditions(full)["Available"]
    assert ("AddMember", waits) == operation(full)


def test_a_rollout_reaches_those_that_run(full: World) -> None:
    """Each gets the new image and its node back, though the fourth has waited for longer."""
    ask(full, image={"tag": "next"})
    run(full)

    assert {f"{NAME}-{serial}": "next" for serial in (1, 2, 3)} == running(full)
    assert {1, 2, 3} == full.voters.keys()
    assert ("AddMember", "Unschedulable: member 4: no node fits") == operation(full)
    assert ["RolloutStarted", "RolloutFinished"] == [r for r, _ in full.events if "Rollout" in r]


def test_an_operator_that_dies_gives_no_node_away(full: World) -> None:
    """Killed before its n-th write of such a rollout, for every n: the three keep their nodes."""
    ask(full, image={"tag": "next"})
    whole = full.copy()
    run(whole)

    for n in range(len(whole.log) - len(full.log)):
        world = full.copy()
        world.faults.crash_after = n
        with pytest.raises(Crash):
            run(world)
        run(world)
        assert (n, running(whole)) == (n, running(world))


def test_with_room_it_goes_on(full: World) -> None:
    """Two more nodes, and five vote."""
    full.nodes = 5
    run(full)

    assert {1, 2, 3, 4, 5} == full.voters.keys()
    assert ("True", "AllMembersReady") == conditions(full)["Ready"]


def test_a_lost_member_keeps_its_node_until_a_person_frees_it() -> None:
    """Its successor finds none on three nodes; without the lost claim and pod it takes theirs."""
    world = fresh()
    world.nodes = 3
    run(world)
    claim = f"data-{NAME}-2"
    world.directories.pop(world.objects["PersistentVolumeClaim", claim]["metadata"]["uid"])
    run(world)
    assert ("False", "Unschedulable") == conditions(world)["Ready"]

    del world.objects["PersistentVolumeClaim", claim]
    del world.objects["Pod", f"{NAME}-2"]
    run(world)

    assert {1, 3, 4} == world.voters.keys()
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]
