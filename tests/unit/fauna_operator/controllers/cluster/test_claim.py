"""Scenario tests of two releases of the operator that watch one namespace."""

import asyncio
from unittest.mock import Mock

import msgspec
import pytest

from fauna_operator.clients.decoding import outline
from fauna_operator.controllers.cluster.claim import ANSWER_S, CHALLENGE_INTERVAL_S
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.manager.event_handler import ARCHIVE, TENANTS, EventHandler
from fauna_operator.model import names
from fauna_operator.policy import OperatorPolicy
from fauna_operator.runtime.change_tracker import ChangeTracker
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions
from support.k8s.zoned_cluster import POLICY, ZonedEnvironment, started

SECOND = OperatorPolicy("faunadb:other", release="operators/second")


def run(env: ZonedEnvironment, seconds: float, *operators: ClusterReconciler) -> None:
    for _ in range(int(seconds // 10)):
        for operator in operators:
            asyncio.run(operator.reconcile())
        env.seconds += 10


@pytest.mark.slow
def test_second_release_only_reports_the_overlap() -> None:
    env = started(replicas=1)
    first = env.operator()

    run(env, 2 * CHALLENGE_INTERVAL_S, env.operator(SECOND), first)

    assert ["status"] * 4 == env.log  # two challenges and their answers
    assert POLICY.release == env.status["operator"]["release"]
    assert ("False", "OperatorOverlap") == conditions(env)["Degraded"]
    assert ["OperatorOverlap"] == [reason for reason, _ in env.events]

    run(env, 3 * CHALLENGE_INTERVAL_S, first)
    assert {"release": POLICY.release} == env.status["operator"]


def test_other_release_takes_over_when_the_first_is_gone_and_keeps_the_cluster() -> None:
    env = started(replicas=1)
    second = env.operator(SECOND)

    run(env, ANSWER_S, second)
    assert POLICY.release == env.status["operator"]["release"]
    run(env, 10, second)
    assert {"release": SECOND.release} == env.status["operator"]
    assert "OperatorChanged" in dict(env.events)

    run(env, 2 * ANSWER_S, env.operator(), second)
    assert SECOND.release == env.status["operator"]["release"]
    assert [] == env.restarts


@pytest.mark.parametrize("release", [POLICY.release, SECOND.release])
def test_other_controllers_are_held_for_the_cluster_of_another_release(release: str) -> None:
    handler = EventHandler(Mock(), ChangeTracker(), release)
    cluster = outline(msgspec.json.encode(started(replicas=1).objects[names.KIND, NAME]))
    metadata = {"namespace": NAMESPACE, "name": "x", "resourceVersion": "1"}
    handler.enqueue(names.KIND, cluster)
    for kind in ("FaunaBackup", "FaunaDatabase"):
        handler.enqueue(kind, {"metadata": metadata, "spec": {"clusterRef": {"name": NAME}}})
    loops = [(ARCHIVE, NAME), (TENANTS, NAME), ("FaunaBackup", "x"), ("FaunaDatabase", "x")]

    def held() -> set[bool]:
        return {handler.is_foreign(kind, (NAMESPACE, name)) for kind, name in loops}

    assert {release == SECOND.release} == held()
    assert not handler.is_foreign(names.KIND, (NAMESPACE, NAME))
    handler.enqueue(names.KIND, cluster, deleted=True)
    assert {False} == held()
