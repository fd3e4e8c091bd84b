"""Tests that no normal start of members is reported as an outage, and that a failed one is."""

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import OperatorError
from fauna_operator.model import names
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Object
from support.chart import CHART
from support.k8s import fake_restore
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, NAMESPACE, ClusterEnvironment, new_environment
from support.yaml_text import load_yaml

RULES = load_yaml((CHART / "files/alerts.yaml").read_text())["groups"][0]["rules"]
(OUTAGE_ALERT,) = (rule["expr"] for rule in RULES if rule["alert"] == "FaunaClusterUnavailable")
# The reasons of Available with which that alert does not fire.
PLANNED = set("|".join(re.findall(r'reason=~"(.*?)"', OUTAGE_ALERT)).split("|"))
NORMAL_PHASES = {"Starting", "Restoring", "Updating", "Running", "Stopping", "Hibernated"}
ROUND_S = 2.0
NEXT_IMAGE = {"image": {"tag": "next"}}


class Watch:
    """Reconciles a cluster in virtual time, and records its statuses and its Warning events."""

    def __init__(self, env: Any, run_kubelets: Callable[[], None], delay: int) -> None:
        self.statuses: list[Object] = []
        self.warnings: list[str] = []
        self._env, self._run_kubelets, self._delay = env, run_kubelets, delay
        self._rounds, self._create = 0, env.create
        self._reconciler = ClusterReconciler(
            env, env, (NAMESPACE, NAME), clock=lambda: self._rounds * ROUND_S
        )
        env.create = self._record_warning

    async def _record_warning(self, manifest: Object) -> Any:
        if manifest["kind"] == "Event" and manifest["type"] == "Warning":
            self.warnings.append(f"{manifest['reason']}: {manifest['note']}")
        return await self._create(manifest)

    def run(self, change: Object, *, until: str = "Ready") -> None:
        """Change the spec, and reconcile until the condition or the phase `until` is reached."""
        self._env.objects[names.KIND, NAME]["spec"] |= change
        asyncio.run(self._run(until))

    async def _run(self, until: str) -> None:
        for _ in range(400):
            self._rounds += 1
            with suppress(OperatorError):
                await self._reconciler.reconcile()
            status = deep_copy(self._env.objects[names.KIND, NAME]["status"])
            self.statuses.append(status)
            if status["phase"] == until or find_condition(status, until, "True"):
                return
            if self._rounds % self._delay == 0:
                self._run_kubelets()
        raise AssertionError(f"the cluster did not reach {until}: {self.statuses[-1]}")

    def assert_no_outage(self, *, may_degrade: bool = False) -> None:
        assert [] == self.warnings
        for status in self.statuses:
            available = find_condition(status, "Available")
            assert available["status"] == "True" or available["reason"] in PLANNED, status
            assert status["phase"] in NORMAL_PHASES, status
            assert not find_condition(status, "Stalled")
            assert may_degrade or find_condition(status, "Degraded", "False"), status


def watch(replicas: int, delay: int) -> Watch:
    """`delay` is the number of reconciles for which the kubelets do nothing."""
    env = new_environment(replicas=replicas)
    return Watch(env, env.run_kubelets, delay)


@pytest.mark.slow
@pytest.mark.parametrize("delay", [1, 9])
@pytest.mark.parametrize("replicas", [1, 3])
def test_first_start_resume_and_rollout_are_no_outage(replicas: int, delay: int) -> None:
    cluster = watch(replicas, delay)

    cluster.run({})
    cluster.run({"hibernated": True}, until="Hibernated")
    cluster.run({"hibernated": False})
    cluster.assert_no_outage()

    cluster.run(NEXT_IMAGE)
    cluster.assert_no_outage(may_degrade=True)  # the member that restarts is down


@pytest.mark.slow
@pytest.mark.parametrize("delay", [1, 9])
def test_scale_up_is_no_outage(delay: int) -> None:
    cluster = watch(1, delay)

    for replicas in (1, 3, 4, 5):
        cluster.run({"replicas": replicas})

    cluster.assert_no_outage()


@pytest.mark.slow
@pytest.mark.parametrize("delay", [1, 9])
def test_bootstrap_from_a_backup_is_no_outage(delay: int) -> None:
    env = fake_restore.new_environment(bootstrap={"source": fake_restore.EXTERNAL})
    cluster = Watch(env, env.run_kubelets, delay)

    cluster.run({})

    cluster.assert_no_outage()
    assert "Restoring" in {status["phase"] for status in cluster.statuses}


def test_failed_restart_of_the_only_voter_is_an_outage() -> None:
    cluster = watch(1, delay=1)
    cluster.run({})

    cluster.run({"image": {"tag": ClusterEnvironment.crashing_tag}}, until="Unavailable")

    assert any(warning.startswith("QuorumLost") for warning in cluster.warnings)


@pytest.mark.slow
def test_restart_of_the_only_voter_that_never_ends_is_an_outage() -> None:
    env = new_environment(replicas=1)
    Watch(env, env.run_kubelets, 1).run({})
    cluster = Watch(env, lambda: None, 1)

    cluster.run(NEXT_IMAGE, until="Unavailable")

    assert len(cluster.statuses) * ROUND_S >= 300


def test_scale_up_that_cannot_continue_is_degraded() -> None:
    env = new_environment(replicas=1)
    env.nodes = 1
    cluster = Watch(env, env.run_kubelets, 1)
    cluster.run({})

    cluster.run({"replicas": 3}, until="Degraded")

    assert "VotersMissing" == find_condition(cluster.statuses[-1], "Degraded")["reason"]


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3])
def test_cluster_stays_ready_while_its_template_is_recorded(replicas: int) -> None:
    env = new_environment(replicas=replicas)
    cluster = Watch(env, env.run_kubelets, 1)
    cluster.run({})
    del env.objects["ConfigMap", f"{NAME}-template"]
    cluster.statuses.clear()

    for _ in range(30):
        cluster.run({})

    assert ("ConfigMap", f"{NAME}-template") in env.objects
    assert ["Running"] * 30 == [status["phase"] for status in cluster.statuses]
