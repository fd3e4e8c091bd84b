"""Whole restores: both loops of the operator against a world that can lose a majority."""

import asyncio
import os
from collections.abc import Callable
from typing import Any

import pytest

from fauna_operator.clients.kube import Object
from fauna_operator.controllers.restore.reconciler import Restore
from fauna_operator.errors import Refused, Stale
from fauna_operator.render import names
from fauna_operator.runtime.workqueue import Loop
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions, resource
from support.k8s.fake_restore import (
    AUTO,
    EXTERNAL,
    RESTORED_LAST,
    Operator,
    RestoreWorld,
    begun,
    recovery,
    settle,
    voters,
)

LONG_AGO = "2020-01-01T00:00:00Z"


def run(world: RestoreWorld) -> None:
    asyncio.run(settle(world, Operator(world)))


def formed(replicas: int = 3) -> RestoreWorld:
    world = begun(replicas=replicas)
    run(world)
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]
    return world


def volumes(world: RestoreWorld) -> set[str]:
    return {name for kind, name in world.objects if kind == "PersistentVolumeClaim"}


def lost() -> RestoreWorld:
    """A majority of volumes is gone for ever; member 2 is left."""
    world = formed()
    for serial in (1, 3):
        world.destroy(serial)
    run(world)
    return world


def test_one_survivor_grows_to_three() -> None:
    """Two of three volumes gone: one FaunaRestore, and three members vote in incarnation 2."""
    world = lost()
    assert ("False", "QuorumLost") == conditions(world)["Available"]
    last = world.groups[1].last

    world.ask_for(AUTO, "again")
    run(world)

    assert {"again": "Completed"} == world.restores()
    assert [2, 4, 5] == voters(world)
    assert world.groups[2].open
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]
    told = recovery(world, "again")
    assert ("orders-2", 1, 2, last) == (
        told["survivor"],
        told["oldIncarnation"],
        told["newIncarnation"],
        told["restoredIndex"],
    )


def test_what_the_lost_were_seen_to_have_is_told() -> None:
    """`lostAtLeast` counts what the others were once seen to have beyond the survivor."""
    world = formed()
    operator = Operator(world)
    asyncio.run(operator.look())
    behind = world.running(2)
    assert behind is not None
    for serial in (1, 3):
        world.destroy(serial)
    behind.last -= 4
    asyncio.run(settle(world, operator))

    world.ask_for(AUTO, "again")
    asyncio.run(settle(world, operator))

    told = recovery(world, "again")
    assert "Completed" == told["phase"]
    assert 3 <= told["lostAtLeast"]["entries"] <= 4
    assert told["restoredIndex"] + 1 == told["lostFromIndex"]


def test_a_living_leader_refuses_it() -> None:
    """While a majority lives nothing is recovered, and nobody is stopped."""
    world = formed()

    world.ask_for(AUTO, "again")
    run(world)

    assert {"again": "Failed"} == world.restores()
    assert [1, 2, 3] == voters(world)
    assert 1 == world.latched()


def test_unseen_members_are_not_stopped() -> None:
    """Two members serve where the operator cannot see them: it waits, and they go on."""
    world = formed()
    world.unseen = {1, 2}

    world.ask_for(AUTO, "again")
    run(world)

    assert {"again": "Accepted"} == world.restores()
    assert world.led_by(1) in (1, 2)
    assert ["orders-1", "orders-2", "orders-3"] == world.pods()


def test_a_stuck_pod_is_waited_for() -> None:
    """A member whose node is not heard of may serve: nothing begins until it has surely ended."""
    world = formed(replicas=5)
    for serial in (1, 2, 3):
        world.destroy(serial)
    world.stuck = {5}
    world.ask_for(AUTO, "again")
    run(world)
    assert {"again": "Fencing"} == world.restores()
    assert 1 == world.latched()

    world.stuck = set()
    run(world)

    assert {"again": "Completed"} == world.restores()
    assert 5 == len(voters(world))


def test_in_place() -> None:
    """Every member is stopped, a fresh volume is filled, and three grow from it."""
    world = formed()
    before = volumes(world)

    world.ask_for(EXTERNAL, "back")
    run(world)

    assert {"back": "Completed"} == world.restores()
    assert [4, 5, 6] == voters(world)
    assert ("FaunaBackup", "back-safety") in world.objects
    told = recovery(world, "back")
    assert (RESTORED_LAST, 2) == (told["restoredIndex"], told["newIncarnation"])
    assert before <= volumes(world)
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


def test_nobody_is_stopped_for_a_backup_that_nobody_could_read() -> None:
    """A wrong name of a Secret or a bucket costs nothing: the cluster serves meanwhile."""
    world = formed()
    world.unreadable = True

    world.ask_for(EXTERNAL, "back")
    run(world)

    assert {"back": "Trying"} == world.restores()
    assert 3 == len(world.pods())
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


async def looks(operator: Operator, count: int) -> None:
    for _ in range(count):
        await operator.look()


def test_without_room_for_a_volume_everybody_starts_again() -> None:
    """The request is refused with the reason of the API server."""
    world = formed()

    async def create(manifest: Object) -> Object:
        if manifest["kind"] == "PersistentVolumeClaim":
            raise Refused("exceeded quota: three", code="403")
        return await RestoreWorld.create(world, manifest)

    world.create = create  # type: ignore[method-assign]
    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    run(world)

    assert "exceeded quota" in recovery(world, "back")["message"]
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


def test_an_image_that_is_edited_meanwhile_does_not_count() -> None:
    """The members are stopped by then: only what they ran is known to start."""
    world = formed()
    operator = Operator(world)
    world.ask_for(EXTERNAL, "back")
    while world.restores()["back"] != "SafetyBackup":
        asyncio.run(looks(operator, 1))
    cluster = world.objects["FaunaCluster", NAME]
    cluster["spec"]["image"] = {"tag": "no-such"}
    world._bump(cluster)
    while ("Job", "back-restore") not in world.objects:
        asyncio.run(looks(operator, 1))

    pod = world.objects["Job", "back-restore"]["spec"]["template"]["spec"]
    assert not pod["containers"][0]["image"].endswith("no-such")


def test_a_survivor_whose_pod_is_evicted_gets_it_back() -> None:
    """Fencing may wait for hours until a dead node is known to be dead."""
    world = formed(5)
    operator = Operator(world)
    for serial in (1, 2, 3):
        world.destroy(serial)
    world.stuck = {5}
    world.ask_for(AUTO, "again")
    asyncio.run(looks(operator, 20))
    survivor = recovery(world, "again")["survivor"]
    del world.objects["Pod", survivor]
    asyncio.run(looks(operator, 10))
    world.stuck = set()
    run(world)

    assert "Completed" == recovery(world, "again")["phase"]
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


@pytest.mark.parametrize("writes", [1, 2, 3])
def test_a_new_cluster_from_a_backup_survives_its_operator(writes: int) -> None:
    """Killed after so many writes behind the Job that fills the first volume."""

    def begin() -> RestoreWorld:
        return begun(bootstrap={"restore": {**EXTERNAL["external"], "timeout": "1h"}})

    world = begin()
    asyncio.run(looks(Operator(world), 16))
    job = next(at for at, line in enumerate(world.log) if "'Job'" in line)
    world = begin()
    world.faults.crash_after = job + writes
    with pytest.raises(Crash):
        asyncio.run(looks(Operator(world), 30))
    run(world)

    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


def test_a_restore_of_an_old_name_does_not_trust_its_old_safety_backup() -> None:
    """What was written since the first one would be lost."""
    world = formed()
    world.ask_for(EXTERNAL, "back")
    run(world)
    for kind, name in (("FaunaRestore", "back"), ("Job", "back-restore"), ("Job", "back-trial")):
        del world.objects[kind, name]
    world.objects["FaunaBackup", "back-safety"]["metadata"]["creationTimestamp"] = LONG_AGO

    world.ask_for(EXTERNAL, "back")
    run(world)

    assert {"back": "Failed"} == world.restores()
    assert "back-safety" in recovery(world, "back")["message"]
    assert 2 == world.latched()


def test_members_that_come_back_are_waited_for() -> None:
    """Their nodes boot and take no pods for some seconds: their volumes may have more."""
    world = formed()
    operator = Operator(world)
    behind = world.running(1)
    assert behind is not None
    world.stuck = world.unseen = {2, 3}
    for serial in (2, 3):
        world.objects["Pod", f"{NAME}-{serial}"]["status"]["phase"] = "Unknown"
    world.ask_for(AUTO, "again")
    for _ in range(10):
        asyncio.run(operator.look())
    behind.last -= 4

    world.homeless, world.stuck, world.unseen = {2, 3}, set(), set()
    for serial in (2, 3):
        del world.objects["Pod", f"{NAME}-{serial}"]
    for _ in range(10):
        asyncio.run(operator.look())
    assert {"again": "Accepted"} == world.restores()
    world.homeless = set()
    asyncio.run(settle(world, operator))

    assert {"again": "Failed"} == world.restores()
    assert ([1, 2, 3], 1) == (voters(world), world.latched())


def test_a_cluster_that_outlived_its_resource_is_not_begun_again() -> None:
    """Deleted with its pods orphaned and applied again: its backup is older than what runs."""
    begins = {"restore": {**EXTERNAL["external"], "timeout": "1h"}}
    world = begun(bootstrap=begins)
    run(world)
    for item in world.objects.values():
        item["metadata"].pop("ownerReferences", None)
    world.put(resource(bootstrap=begins))
    run(world)
    assert ("False", "VolumesOfFormerCluster") == conditions(world)["Ready"]
    assert [1, 2, 3] == voters(world)

    for name in world.pods():
        del world.objects["Pod", name]
    run(world)

    assert ["orders-4", "orders-5", "orders-6"] == world.pods()
    assert {f"data-orders-{serial}" for serial in range(1, 7)} == volumes(world)


def test_a_failed_job_changes_nothing() -> None:
    """When the backup cannot be read the cluster goes on as it was, and its volumes with it."""
    world = formed()
    world.job_fails = True

    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    run(world)

    assert {"back": "Failed"} == world.restores()
    assert [1, 2, 3] == voters(world)
    assert 1 == world.latched()
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


def test_a_deleted_request_is_called_off() -> None:
    """A FaunaRestore that is deleted before the latch leaves the cluster as it was."""
    world = formed()
    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    operator = Operator(world)
    while "Restoring" != world.restores()["back"]:
        asyncio.run(operator.look())
    del world.objects["FaunaRestore", "back"]

    run(world)

    assert [1, 2, 3] == voters(world)
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


def test_a_request_that_may_not_be_seen_for_a_moment_goes_on() -> None:
    """An API server that has just begun knows no rights yet."""
    world = formed()
    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    operator = Operator(world)
    while "data-orders-4" not in volumes(world):
        asyncio.run(looks(operator, 1))

    async def find(kind: str, *place: Any, **more: Any) -> list[Object]:
        if kind == "FaunaRestore":
            raise Refused("not yet", code="403")
        return await RestoreWorld.find(world, kind, *place, **more)

    world.find = find  # type: ignore[method-assign]
    asyncio.run(looks(operator, 5))
    del world.find
    run(world)

    assert "Completed" == recovery(world, "back")["phase"]


def test_a_late_operator_starts_nobody() -> None:
    """Who decided to start pods before a restore, and wakes after it, must not start them."""
    world = formed()
    for name in world.pods():
        del world.objects["Pod", name]
    world.faults.crash_after = 1  # status says that pods are missing, and none is made yet
    with pytest.raises(Crash):
        asyncio.run(Operator(world).look())
    world.remember()
    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    run(world)
    assert [4, 5, 6] == voters(world)

    world.faults.stale = True
    with pytest.raises(Stale):
        asyncio.run(Operator(world).cluster.one_pass())
    world.faults.stale = False

    assert ["orders-4", "orders-5", "orders-6"] == world.pods()
    world.kubelets()


def test_one_restore_after_another() -> None:
    """A second restore, and then a recovery, raise the incarnation once each."""
    world = formed()
    world.ask_for(EXTERNAL, "one", safetyBackup=False)
    world.ask_for(EXTERNAL, "two", safetyBackup=False)
    run(world)
    assert {"one": "Completed", "two": "Completed"} == world.restores()
    assert 3 == world.latched()
    for serial in voters(world)[:2]:
        world.destroy(serial)
    run(world)

    world.ask_for(AUTO, "three")
    run(world)

    assert "Completed" == world.restores()["three"]
    assert 4 == world.latched()
    assert 3 == len(voters(world))


STRIDE = int(os.environ.get("FAUNA_OPERATOR_STRIDE", "4"))  # 1 is every write
LIVES_MAX = 300
STORIES: dict[str, Callable[[], RestoreWorld]] = {"recovery": lost, "in place": formed}


def asked(story: str) -> RestoreWorld:
    world = STORIES[story]()
    world.ask_for(AUTO if story == "recovery" else EXTERNAL, "it")
    world.log.clear()
    return world


@pytest.mark.parametrize("story", STORIES)
def test_killed_at_every_write(story: str) -> None:
    """Killed before its n-th write, a new operator brings the same outcome."""
    template = asked(story)
    world = template.copy()
    run(world)
    writes, outcome = len(world.log), (world.restores(), voters(world), world.latched())

    for n in range(0, writes, STRIDE):
        world = template.copy()
        world.faults.crash_after = n
        with pytest.raises(Crash):
            run(world)
        run(world)
        assert (n, outcome) == (n, (world.restores(), voters(world), world.latched()))


@pytest.mark.parametrize("story", STORIES)
def test_operators_that_live_for_one_write(story: str) -> None:
    """Each dies right after its first write; one after the other they get to the same outcome."""
    template = asked(story)
    world = template.copy()
    run(world)
    outcome = (world.restores(), voters(world), world.latched())

    world = template.copy()
    for _ in range(LIVES_MAX):
        world.faults.crash_after = 1
        try:
            run(world)
        except Crash:
            continue
        break

    assert outcome == (world.restores(), voters(world), world.latched())


@pytest.mark.parametrize("story", STORIES)
def test_a_lost_answer_at_every_write(story: str) -> None:
    """Each write in turn happens but looks failed; the outcome is the same."""
    template = asked(story)
    world = template.copy()
    run(world)
    writes, outcome = len(world.log), (world.restores(), voters(world), world.latched())

    async def lose(n: int) -> RestoreWorld:
        world = template.copy()
        operator = Operator(world)
        while len(world.log) <= n:
            world.faults.lose_answer = len(world.log) == n
            await operator.look()
        world.faults.lose_answer = False
        await settle(world, operator)
        return world

    for n in range(0, writes, STRIDE):
        world = asyncio.run(lose(n))
        assert (n, outcome) == (n, (world.restores(), voters(world), world.latched()))


def test_a_majority_lost_again_while_it_grows_back() -> None:
    """The first restore hinders no second one: it says who goes on, and that one does."""
    world = lost()
    world.ask_for(AUTO, "first")
    operator = Operator(world)

    async def grow() -> None:
        for _ in range(200):
            await operator.look()
            world.kubelets()
            if len(voters(world)) == 2:
                return
        raise AssertionError(f"it does not grow: {world.restores()}")

    asyncio.run(grow())
    assert {"first": "Regrowing"} == world.restores()
    world.destroy(voters(world)[0])
    run(world)
    assert {"first": "Regrowing"} == world.restores()

    world.ask_for(AUTO, "second")
    run(world)

    assert {"first": "Failed", "second": "Completed"} == world.restores()
    assert "FaunaRestore second goes on from here" in recovery(world, "first")["message"]
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]
    assert 3 == len(voters(world))


def test_a_new_cluster_takes_nothing_over_from_the_one_just_deleted() -> None:
    """Its pods still answer, its CA and certificates are still there: none of it is believed."""
    world = formed()
    former = world.objects[names.KIND, NAME]
    restore = {**EXTERNAL["external"], "timeout": "1h"}
    world.put(resource(bootstrap={"restore": restore}))

    async def replaced() -> None:
        operator = Operator(world)
        for _ in range(5):
            await operator.look()
        world.collect(former["metadata"]["uid"])
        await settle(world, operator)

    asyncio.run(replaced())

    status = world.objects[names.KIND, NAME]["status"]
    assert former["status"]["clusterID"] != status["clusterID"]
    assert [4, 5, 6] == voters(world)
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]
    assert ("True", "Valid") == conditions(world)["TLSReady"]


def test_a_restore_that_is_applied_again_restores_nothing() -> None:
    """GitOps brings back what was cleaned up; the data are newer by then."""
    world = formed()
    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    run(world)
    assert 2 == world.latched()
    for kind, name in (("FaunaRestore", "back"), ("Job", "back-restore"), ("Job", "back-trial")):
        world.objects.pop((kind, name), None)

    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    run(world)

    assert 2 == world.latched()
    assert "use another name" in recovery(world, "back")["message"]


def test_the_job_of_an_application_is_left_alone() -> None:
    """It has the name that ours would have: the restore ends, and the cluster goes on."""
    world = formed()
    metadata = {"name": "nightly-restore", "namespace": "default", "labels": {"app": "warehouse"}}
    world.put({"kind": "Job", "metadata": metadata, "spec": {}, "status": {"active": 1}})
    before = world.objects["Job", "nightly-restore"]["metadata"]["uid"]

    world.ask_for(EXTERNAL, "nightly", safetyBackup=False)
    run(world)

    assert before == world.objects["Job", "nightly-restore"]["metadata"]["uid"]
    assert "needs another name" in recovery(world, "nightly")["message"]
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


def test_a_restore_waits_for_a_dead_node_before_it_stops_anybody() -> None:
    """Two of three serve until a person has said that the third cannot come back."""
    world = formed()
    world.stuck, world.unseen = {3}, {3}
    world.objects["Pod", f"{NAME}-3"]["status"]["conditions"] = [
        {"type": "Ready", "status": "False"}
    ]
    world.objects["Node", "n3"]["status"]["conditions"][0]["status"] = "False"
    run(world)

    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    run(world)

    assert "True" == conditions(world)["Available"][0]
    assert "out-of-service" in recovery(world, "back")["message"]


def test_a_restore_lets_no_volume_go() -> None:
    """Somebody deleted the claims: the data stay for as long as the pods do."""
    world = formed()
    world.objects[names.KIND, NAME]["spec"]["selfHealing"] = {"enabled": False}
    for (kind, _), claim in world.objects.items():
        if kind == "PersistentVolumeClaim":
            claim["metadata"]["deletionTimestamp"] = LONG_AGO

    world.ask_for(EXTERNAL, "back", safetyBackup=False)
    run(world)

    assert {f"{NAME}-1", f"{NAME}-2", f"{NAME}-3"} <= set(world.pods())
    assert "deleted the volume claims" in recovery(world, "back")["message"]


class Picky(RestoreWorld):
    """Its API server takes no further FaunaCluster."""

    async def create(self, manifest: Object) -> Object:
        if manifest["kind"] == names.KIND:
            raise Refused('unknown field "spec.replcas"')
        return await super().create(manifest)


def test_a_new_cluster_that_is_refused_is_told() -> None:
    """In the status, where the person who asked for it looks."""
    world = Picky()
    target = {"newCluster": {"name": "copy", "spec": {"storage": {"size": "1Gi"}, "replcas": 5}}}
    world.put(
        {
            "apiVersion": names.API_VERSION,
            "kind": "FaunaRestore",
            "metadata": {"name": "back", "namespace": NAMESPACE},
            "spec": {"source": EXTERNAL, "target": target},
        }
    )
    loop = Loop(Restore(world, (NAMESPACE, "back"), lambda *_: None), "back")

    async def passes() -> None:
        for _ in range(6):
            await loop._guarded_pass()

    asyncio.run(passes())

    assert 'unknown field "spec.replcas"' in recovery(world, "back")["message"]
