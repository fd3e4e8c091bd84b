"""Scenario tests of operator upgrades across several clusters, and of the maintenance window."""

import asyncio
import copy
import itertools
import time
from collections.abc import AsyncIterator, Iterable
from datetime import UTC, datetime
from functools import cache
from typing import Any, cast

import pytest

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.cluster.fleet import TURN_S_MAX, Fleet
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import Upgrade
from fauna_operator.model.api.units import iso
from fauna_operator.model.objects import Object
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.render import pods as pod_rendering
from fauna_operator.render.restrictions import Restrictions
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)

OLD, NEW, BROKEN = "faunadb:latest", "faunadb:new", "faunadb:crashing"
HOUR_S = 3_600
HEALTHY = {"Ready": "True", "Degraded": "False"}


@cache
def _converged() -> ClusterEnvironment:
    env = new_environment(updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "1m"})
    asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
    return env


def cluster(**spec: Any) -> ClusterEnvironment:
    env = _converged().copy()
    edit(env, **spec)
    return env


def edit(env: ClusterEnvironment, **spec: Any) -> None:
    resource = env.objects[names.KIND, NAME]
    resource["spec"] |= spec
    resource["metadata"]["generation"] += 1
    env._bump_version(resource)


def status(env: ClusterEnvironment) -> Object:
    found: Object = env.objects[names.KIND, NAME]["status"]
    return found


def images(env: ClusterEnvironment) -> list[str]:
    return [env.objects["Pod", name]["spec"]["containers"][0]["image"] for name in env.pods()]


def uids(env: ClusterEnvironment) -> list[str]:
    return [env.objects["Pod", name]["metadata"]["uid"] for name in env.pods()]


def waits_for(env: ClusterEnvironment) -> str:
    """Return the reason of the pending update, after checking that the cluster looks healthy."""
    found = conditions(env)
    assert HEALTHY == {kind: found[kind][0] for kind in HEALTHY}
    assert ("Running", None) == (status(env)["phase"], status(env).get("operation"))
    return str(status(env).get("pendingUpdate", {}).get("reason", ""))


def window_in(hours: int) -> Object:
    """Return a daily window of two hours that opens in about that many hours."""
    hour = datetime.fromtimestamp(time.time() + hours * HOUR_S, UTC).hour
    return {"schedule": f"0 {hour} * * *", "duration": "2h"}


class Operator:
    """One operator process. Each fake cluster counts as a namespace of its own."""

    def __init__(
        self, envs: Iterable[ClusterEnvironment], image: str, *, hours: int = 0, **settings: Any
    ) -> None:
        self.envs, self.rolling_max = list(envs), 0
        policy, ticks = OperatorPolicy(image, **{"upgrades_max": 1, **settings}), itertools.count()
        fleet = Fleet(cast(KubernetesReader, self), ("",), policy)
        self.reconcilers = [
            ClusterReconciler(
                env,
                env,
                (NAMESPACE, NAME),
                clock=lambda: next(ticks) * 10.0 / len(self.envs),
                wall_clock=lambda: time.time() + hours * HOUR_S,
                fleet=fleet,
                policy=policy,
            )
            for env in self.envs
        ]
        for at, reconciler in enumerate(self.reconcilers):
            reconciler._key = str(at), NAME

    async def scan(self, kind: str, namespace: str) -> AsyncIterator[Object]:
        found = [copy.deepcopy(env.objects[kind, NAME]) for env in self.envs]
        await asyncio.sleep(0)
        for at, item in enumerate(found):
            item["metadata"]["namespace"] = str(at)
            yield item

    def run(self, rounds: int) -> int:
        """Reconcile all clusters concurrently. Return the most that were rolling at once."""

        async def main() -> None:
            for _ in range(rounds):
                await asyncio.gather(*(each.reconcile() for each in self.reconcilers))
                mixed = sum(len(set(images(env))) > 1 for env in self.envs)
                self.rolling_max = max(self.rolling_max, mixed)
                for env in self.envs:
                    env.run_kubelets()

        asyncio.run(main())
        return self.rolling_max


def upgraded_operator(env: ClusterEnvironment, image: str, **settings: Any) -> Operator:
    return Operator([env], image, upgrades_max=DEFAULT_POLICY.upgrades_max, **settings)


@pytest.fixture(params=["image", "rendering", "both"])
def next_image(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """The default image of the next operator, which may also render the pods differently."""
    _converged(), _failed_change()
    if request.param != "image":
        monkeypatch.setattr(pod_rendering, "STOP_S", 11)
    return OLD if request.param == "rendering" else NEW


@cache
def _failed_change() -> ClusterEnvironment:
    env = cluster(image={"tag": "crashing"})
    upgraded_operator(env, OLD).run(18)
    return env


@pytest.mark.slow
def test_operator_upgrade_restarts_no_member_until_the_owner_asks(next_image: str) -> None:
    env = cluster(selfHealing={"enabled": False})  # a change that does not affect the pods
    before = uids(env)

    upgraded_operator(env, next_image).run(4)
    assert ("UpgradeNotRequested", before) == (waits_for(env), uids(env))

    edit(env, restartRequestedAt="2027-01-01T00:00:00Z")
    upgraded_operator(env, next_image).run(16)
    assert ("", [next_image] * 3) == (waits_for(env), images(env))
    assert not set(before) & set(uids(env))


@pytest.mark.slow
def test_new_pods_keep_the_version_while_an_upgrade_is_pending(
    next_image: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    env = cluster(replicas=4)
    before = uids(env)
    del env.objects["Pod", f"{NAME}-2"]

    upgraded_operator(env, next_image).run(17)

    assert ("UpgradeNotRequested", [OLD] * 4) == (waits_for(env), images(env))
    assert {before[0], before[2]} < set(after := uids(env))

    monkeypatch.undo()  # the operator is rolled back
    upgraded_operator(env, OLD).run(2)
    assert ("", after) == (waits_for(env), uids(env))


@pytest.mark.slow
def test_owner_can_roll_back_while_an_upgrade_is_pending(next_image: str) -> None:
    env = cluster(image={"tag": "trial"})
    upgraded_operator(env, next_image).run(4)
    _, *untouched = sorted(zip(images(env), uids(env), strict=True), reverse=True)
    assert [OLD, OLD, "faunadb:trial"] == sorted(images(env))

    edit(env, image={"tag": "latest"})
    upgraded_operator(env, next_image).run(6)

    assert [OLD] * 3 == images(env)
    assert set(untouched) < set(zip(images(env), uids(env), strict=True))


@pytest.mark.sampled(1)
def test_operator_upgrade_does_not_retry_a_failed_change(next_image: str) -> None:
    env = _failed_change().copy()
    before = uids(env)

    upgraded_operator(env, next_image).run(4)
    assert (("True", "RolloutStuck"), before) == (conditions(env)["Degraded"], uids(env))

    edit(env, image={})
    upgraded_operator(env, next_image).run(4)
    assert ("UpgradeNotRequested", before) == (waits_for(env), uids(env))


def test_lost_pod_gets_the_new_image_if_the_old_one_is_no_longer_allowed() -> None:
    env = cluster()
    del env.objects["Pod", f"{NAME}-2"]

    upgraded_operator(env, NEW, restrictions=Restrictions((NEW,))).run(6)

    assert ("UpgradeNotRequested", [OLD, NEW, OLD]) == (waits_for(env), images(env))


@pytest.mark.slow
@pytest.mark.parametrize("limit", [1, 2])
def test_upgrade_rolls_a_few_clusters_at_a_time_across_operator_restarts(limit: int) -> None:
    envs = [cluster() for _ in range(3)]

    # Each new process reconciles the clusters in another order.
    orders = itertools.islice(itertools.cycle((envs, envs[::-1])), 17)
    peaks = [Operator(order, NEW, upgrades_max=limit).run(3) for order in orders]

    assert limit == max(peaks)
    assert [[NEW] * 3] * 3 == [images(env) for env in envs]
    assert [("", None)] * 3 == [(waits_for(env), status(env).get("upgrade")) for env in envs]


def test_new_rendering_is_staged_like_a_new_image(monkeypatch: pytest.MonkeyPatch) -> None:
    envs = first, second = cluster(), cluster()
    before = uids(second)
    monkeypatch.setattr(pod_rendering, "STOP_S", 11)

    Operator(envs, OLD).run(4)

    assert "Rolling" == status(first)["upgrade"]["state"]
    assert ("WaitingForOtherClusters", before) == (waits_for(second), uids(second))


@cache
def _halted() -> tuple[ClusterEnvironment, ClusterEnvironment]:
    envs = cluster(), cluster()
    envs[1].crashing_tag = "none"
    Operator(envs, BROKEN).run(18)
    return envs


@pytest.mark.slow
def test_failed_upgrade_halts_the_others_even_if_they_lose_a_pod() -> None:
    failed, waiting = copy.deepcopy(_halted())
    del waiting.objects["Pod", f"{NAME}-2"]

    Operator((waiting, failed), BROKEN).run(6)

    assert ("Failed", [OLD] * 3) == (status(failed)["upgrade"]["state"], images(failed))
    assert ("UpgradeHalted", [OLD] * 3) == (waits_for(waiting), images(waiting))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "settings"),
    [
        ({"image": {"tag": "latest"}}, {}),
        ({"paused": True}, {}),
        ({"hibernated": True}, {}),
        ({}, {"halts_upgrades": False}),
    ],
)
def test_halted_upgrade_can_be_continued(change: Object, settings: Object) -> None:
    failed, waiting = copy.deepcopy(_halted())
    edit(failed, **change)

    Operator((waiting, failed), BROKEN, **settings).run(15)

    assert [BROKEN] * 3 == images(waiting)


def test_owners_change_does_not_queue() -> None:
    env = cluster(server={"logLevel": "debug"})

    Operator([env], NEW, upgrades_max=0).run(15)

    assert [NEW] * 3 == images(env)


@pytest.mark.slow
def test_clusters_that_cannot_roll_hold_up_no_other() -> None:
    broken, last = cluster(), cluster()
    broken.objects["Pod", f"{NAME}-2"]["spec"]["containers"][0]["image"] = BROKEN
    broken.run_kubelets()
    closed = cluster(maintenanceWindow=window_in(6))

    Operator((broken, cluster(paused=True), cluster(hibernated=True), closed, last), NEW).run(15)

    assert [NEW] * 3 == images(last)
    assert "MembersNotHealthy" == status(broken)["pendingUpdate"]["reason"]
    assert ("OutsideMaintenanceWindow", [OLD] * 3) == (waits_for(closed), images(closed))


def test_turn_ends_after_a_limit_or_with_its_cluster() -> None:
    fleet, now = Fleet(cluster(), (NAMESPACE,), OperatorPolicy(upgrades_max=1)), 1.8e9
    asyncio.run(fleet.refresh(now))

    def has_room(state: str, age_s: float) -> bool:
        fleet.record(("a", "b"), Upgrade("t", state, iso(now - age_s)), now)
        return fleet.others(("c", "d"), now).has_room

    assert has_room("Rolling", TURN_S_MAX + 1)
    assert not has_room("Rolling", TURN_S_MAX - 1)
    fleet.forget(("a", "b"))
    assert fleet.others(("c", "d"), now).has_room


@pytest.mark.slow
def test_update_waits_for_the_window_and_pauses_when_it_closes() -> None:
    env = cluster(maintenanceWindow=window_in(6), image={"tag": "new"})

    Operator([env], OLD).run(3)
    assert ("OutsideMaintenanceWindow", [OLD] * 3) == (waits_for(env), images(env))
    assert iso(time.time() + 4 * HOUR_S) < status(env)["nextMaintenanceWindow"]

    Operator([env], OLD, hours=6).run(1)
    Operator([env], OLD, hours=9).run(6)
    assert ("OutsideMaintenanceWindow", 1) == (waits_for(env), images(env).count(NEW))

    Operator([env], OLD, hours=30).run(12)
    assert ("", [NEW] * 3) == (waits_for(env), images(env))


def test_repairs_do_not_wait_for_the_window() -> None:
    env = cluster(maintenanceWindow=window_in(6), image={"tag": "new"})
    del env.objects["Pod", f"{NAME}-2"], env.objects["PersistentVolumeClaim", f"data-{NAME}-2"]

    Operator([env], OLD).run(15)

    assert ({1, 3, 4}, [OLD, OLD, NEW]) == (set(env.voters), images(env))


@pytest.mark.slow
def test_rollback_does_not_wait_for_the_window() -> None:
    env = cluster(maintenanceWindow=window_in(6), image={"tag": "crashing"})
    Operator([env], OLD, hours=6).run(5)
    assert BROKEN in images(env)

    Operator([env], OLD, hours=9).run(15)

    assert [OLD] * 3 == images(env)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "change", [{"restartRequestedAt": "2027-01-01T00:00:00Z"}, {"tls": {"mode": "Disabled"}}]
)
def test_urgent_change_does_not_wait_for_the_window(change: Object) -> None:
    env = cluster(maintenanceWindow=window_in(6), **change)
    before = uids(env)

    Operator([env], OLD).run(16)

    assert not set(before) & set(uids(env))


def test_invalid_window_is_reported_at_once() -> None:
    env = cluster(maintenanceWindow={"schedule": "@daily", "timeZone": "Mars/Olympus"})

    Operator([env], OLD).run(1)

    assert ("True", "InvalidMaintenanceWindow") == conditions(env)["Stalled"]
