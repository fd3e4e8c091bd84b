"""What people, nodes and other programs do at a bad moment, and what it must not cost."""

import asyncio
from typing import Any

import pytest

from fauna_operator.clients.kube import Object
from fauna_operator.controllers.cluster.reconciler import Cluster
from fauna_operator.errors import OperatorError, Refused
from fauna_operator.model import Blocked
from support.k8s.fake_cluster import NAME, NAMESPACE, World, conditions, fresh, resource, settle

CLAIM = "PersistentVolumeClaim"


def loop_of(world: World, **more: Any) -> Cluster:
    return Cluster(world, world, (NAMESPACE, NAME), **more)


async def go_on(world: World, loop: Cluster, passes: int) -> None:
    """Run passes as the supervisor does: what went wrong is told in status, and tried again."""
    for _ in range(passes):
        try:
            await loop.one_pass()
        except OperatorError as error:
            loop.troubled(Blocked("ReconcileFailed", str(error)))
        world.kubelets()


def edit(world: World, **spec: Any) -> None:
    cluster = world.objects["FaunaCluster", NAME]
    cluster["spec"].update(spec)
    world._bump(cluster)


def claims(world: World) -> dict[str, Object]:
    return {name: item for (kind, name), item in world.objects.items() if kind == CLAIM}


def reason(world: World, kind: str = "Degraded") -> str:
    return str(conditions(world)[kind][1])


class Full(World):
    """A namespace whose ResourceQuota has room for so many of a kind."""

    def __init__(self, kind: str, most: int) -> None:
        super().__init__()
        self.kind, self.most = kind, most
        self.put(resource())

    async def create(self, manifest: Object) -> Object:
        there = sum(kind == self.kind for kind, _ in self.objects)
        if manifest["kind"] == self.kind and there >= self.most:
            raise Refused(f"{manifest['metadata']['name']} exceeds the quota", code="403")
        return await super().create(manifest)


@pytest.mark.parametrize("kind", [CLAIM, "Pod"])
def test_what_a_quota_refuses_holds_up_nothing_else(kind: str) -> None:
    """The fourth member cannot be: the way back is open, and a pod that was evicted comes back."""
    world = Full(kind, 3)
    loop = loop_of(world)
    asyncio.run(go_on(world, loop, 40))
    edit(world, replicas=5)
    asyncio.run(go_on(world, loop, 20))
    assert "CreateRefused" in {told[1] for told in conditions(world).values()}
    edit(world, replicas=3)
    asyncio.run(go_on(world, loop, 40))
    assert ([1, 2, 3], []) == (sorted(world.voters), sorted(world.learners))
    del world.objects["Pod", "orders-2"]
    asyncio.run(go_on(world, loop, 40))

    assert ["orders-1", "orders-2", "orders-3"] == sorted(world.pods())
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


def test_volumes_grow_while_nobody_leads() -> None:
    """That they are full may be the reason."""
    world = fresh()
    loop = loop_of(world)
    asyncio.run(settle(world, loop))
    world.leader = lambda: None  # type: ignore[assignment,method-assign]
    edit(world, storage={"size": "2Gi"})
    asyncio.run(go_on(world, loop, 10))

    asked = [item["spec"]["resources"]["requests"]["storage"] for item in claims(world).values()]
    assert ["2Gi"] * 3 == asked


@pytest.mark.parametrize(
    "spec",
    [
        {"replicas": 1, "selfHealing": {"enabled": False}},
        {"replicas": 1, "selfHealing": {"maxReplacementsPerHour": 0}},
        {"replicas": 3},  # two are replaced within the hour, and the third is not
    ],
)
def test_a_rollout_spares_a_pod_that_alone_keeps_a_deleted_volume(spec: dict[str, Any]) -> None:
    """Somebody deleted the claims: Kubernetes lets each go with the last pod that uses it."""
    world = fresh(**spec)
    loop = loop_of(world)
    asyncio.run(settle(world, loop))
    for claim in claims(world).values():
        claim["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
        world._bump(claim)
    asyncio.run(settle(world, loop))

    edit(world, resources={"limits": {"memory": "2Gi"}})
    asyncio.run(go_on(world, loop, 40))

    assert {f"data-{NAME}-{serial}" for serial in world.voters} <= claims(world).keys()
    assert "ReplaceBlocked" == reason(world)


class Strict(World):
    """An API server that knows one priority class."""

    async def create(self, manifest: Object) -> Object:
        if (
            manifest["kind"] == "Pod"
            and manifest["spec"].get("priorityClassName", "high") != "high"
        ):
            raise Refused("no PriorityClass with name hihg was found", code="403")
        return await super().create(manifest)


def test_a_template_that_the_api_server_refuses_costs_no_member() -> None:
    """The pod that was taken for it comes back with the last good one, and status says why."""
    world = Strict()
    world.put(resource())
    loop = loop_of(world)
    asyncio.run(settle(world, loop))

    edit(world, scheduling={"priorityClassName": "hihg"})
    asyncio.run(go_on(world, loop, 40))

    assert 3 == len(world.pods())
    assert "RolloutStuck" == reason(world)
    edit(world, scheduling={"priorityClassName": "high"})
    asyncio.run(settle(world, loop))
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


@pytest.mark.parametrize("kept", ["99999999h", "edited"])
def test_a_volume_may_be_kept_for_ever(kept: str) -> None:
    """A date beyond all calendars, or in the format that status shows, ends no care."""
    policy = {"quarantineFor": "168h" if kept == "edited" else kept}
    world = fresh(replicas=5, storage={"size": "1Gi", "volumePolicy": policy})
    loop = loop_of(world)
    asyncio.run(settle(world, loop))
    edit(world, replicas=3)
    asyncio.run(settle(world, loop))
    shown = world.objects["FaunaCluster", NAME]["status"]["quarantinedVolumes"]
    if kept == "edited":
        claim = claims(world)[shown[0]["name"]]
        claim["metadata"]["annotations"]["fauna.dev/delete-after"] = "2099-01-01T00:00:00Z"
        world._bump(claim)

    del world.objects["Pod", world.pods()[0]]
    asyncio.run(settle(world, loop))

    assert 3 == len(world.pods())
    assert 5 == len(claims(world))


def test_the_service_of_an_application_keeps_its_name() -> None:
    """A FaunaCluster of the same name says so, and goes on when one of them is renamed."""
    world = World()
    selector = {"app": "orders"}
    spec = {"selector": selector, "ports": [{"port": 80}]}
    metadata = {"name": NAME, "namespace": NAMESPACE, "labels": selector}
    world.put({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    world.put(resource())
    loop = loop_of(world)
    asyncio.run(go_on(world, loop, 20))

    assert selector == world.objects["Service", NAME]["spec"]["selector"]
    assert "ReconcileFailed" == reason(world, "Ready")
    del world.objects["Service", NAME]
    asyncio.run(settle(world, loop))
    assert ("True", "AllMembersReady") == conditions(world)["Ready"]


class Slow(World):
    """Learners never catch up."""

    slow = False

    def _catch_up(self) -> None:
        if not self.slow:
            super()._catch_up()


def test_learners_that_get_nowhere_do_not_pile_up() -> None:
    """Each leaves a volume in quarantine: after a few of them somebody should look."""
    world, now = Slow(), [0.0]
    world.put(resource())
    loop = loop_of(world, clock=lambda: now[0])
    asyncio.run(settle(world, loop))
    world.slow = True
    edit(world, replicas=5)

    async def hours() -> None:
        while now[0] < 4 * 3600:
            await go_on(world, loop, 1)
            now[0] += 25.0

    asyncio.run(hours())
    assert 3 + 3 + 2 >= len(claims(world))
    assert 3 == len(world.voters)
