"""An operator process whose API server lies, forgets and refuses, beside one whose does not.

The API server is real, the operator a process, the members the model of `fauna_operator_world`
behind TLS; that model breaks when anything is done that must not be.
"""

import asyncio
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from fauna_operator.render import names
from support.k8s.apiserver import ApiServer, free_ports, process, standalone_api_server
from support.k8s.fake_admin_api import FakeAdminApi, fake_admin_api
from support.k8s.fake_cluster import NAME, ClusterEnvironment, conditions, resource
from support.k8s.fault_proxy import FaultProxy, fault_proxy

pytestmark = pytest.mark.process

HANG_S = 900.0
OPERATOR = Path(__file__).parents[2] / "operator"
SCALES = (5, 3)
SPACE = "shop"
PATH = f"/apis/fauna.dev/v1alpha1/namespaces/{SPACE}/faunaclusters"


async def until(
    world: Callable[[], ClusterEnvironment | None], holds: Callable[[ClusterEnvironment], bool]
) -> None:
    async with asyncio.timeout(HANG_S):
        while (now := world()) is None or not holds(now):  # noqa: ASYNC110 they tell nobody
            await asyncio.sleep(0.2)


def has_arrived(world: ClusterEnvironment, replicas: int) -> bool:
    """Tell whether everything is as asked, by the members and by the status."""
    found = world.objects[names.KIND, NAME]
    said = found.get("status", {})
    if found["spec"]["replicas"] != replicas or not said.get("conditions"):
        return False
    pods = {item["metadata"]["name"] for (kind, _), item in world.objects.items() if kind == "Pod"}
    return (
        len(world.voters) == replicas
        and not world.learners
        and pods == {f"{NAME}-{member_id}" for member_id in world.voters}
        and said.get("replicas") == replicas
        and ("True", "AllMembersReady") == conditions(world)["Ready"]
    )


async def life(bare: ApiServer, fakes: FakeAdminApi) -> dict[str, Any]:
    """Create a cluster of three, scale it to five and back; return what came of it."""
    script = asyncio.to_thread
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SPACE}}
    await script(bare.call, "POST", "/api/v1/namespaces", namespace)
    wanted = resource(replicas=3)
    wanted["metadata"] = {"name": NAME, "namespace": SPACE}
    await script(bare.call, "POST", PATH, wanted)

    def world() -> ClusterEnvironment | None:
        found = fakes.environments.get(SPACE)
        return found if found and (names.KIND, NAME) in found.objects else None

    await until(world, lambda now: has_arrived(now, 3))
    for replicas in SCALES:
        wanted["spec"]["replicas"] = replicas
        question = f"{PATH}/{NAME}?fieldManager=person&force=true"
        await script(bare.call, "PATCH", question, wanted)
        await until(world, lambda now, asked=replicas: has_arrived(now, asked))  # type: ignore[misc]
    made = fakes.environments[SPACE]
    return {"formed": made.bootstrap_count, "open": made.open, "voters": len(made.voters)}


@pytest.mark.parametrize("seed", [1])
def test_the_outcome_is_the_same(tmp_path: Path, seed: int) -> None:
    """Stale lists, lost events, 409, 429, 500 and silence change how long it takes, and no more."""

    async def live(bare: ApiServer) -> tuple[dict[str, Any], FaultProxy, list[str]]:
        async with (
            fake_admin_api(bare.kubeconfig("script")) as fakes,
            fault_proxy(bare, seed) as (door, address),
        ):
            (port,) = free_ports(1)
            command = [
                *(sys.executable, "-m", "fauna_operator", "run", f"--health-port={port}"),
                f"--kubeconfig={bare.kubeconfig('program', address)}",
            ]
            with process(command, tmp_path / "operator.log", PYTHONPATH=str(OPERATOR)) as running:
                came = await life(bare, fakes)
                assert running.poll() is None
            return came, door, fakes.violations

    with standalone_api_server(tmp_path) as bare:
        came, door, broken = asyncio.run(live(bare))

    assert [] == broken
    assert {"formed": 1, "open": True, "voters": 3} == came
    assert {"409", "429", "500", "500 after write", "stale", "disconnect", "event lost"} <= set(
        door.injected
    )
