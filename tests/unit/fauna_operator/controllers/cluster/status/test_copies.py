"""Tests of the progress of a member's snapshot or backup in the status of a cluster."""

import asyncio
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model.observed import CopyProgress
from fauna_plugin import output
from support.k8s.fake_cluster import NAME, NAMESPACE, converge, new_environment

MIB = 2**20


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "field", "other_kind"),
    [("incoming", "snapshot", "backup"), ("backup", "backup", "compaction")],
)
def test_progress_is_shown_in_steps_and_removed_at_the_end(
    kind: str, field: str, other_kind: str
) -> None:
    env = new_environment(replicas=3)

    def shown(*copies: CopyProgress) -> Any:
        env.copies[2] = copies
        asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
        return env.objects["FaunaCluster", NAME]["status"]["members"][1].get(field)

    first = {"done": "10Mi", "total": "100Mi", "restarts": 0, "remaining": "1m30s"}
    assert first == shown(CopyProgress(kind, 10 * MIB, 100 * MIB, 0, 90))
    lines = output.cluster_lines(env.objects["FaunaCluster", NAME], [], 0)
    assert f"  {NAME}-2  10Mi of 100Mi, about 1m30s left, restarts: 0" in lines
    assert first == shown(CopyProgress(kind, 11 * MIB, 100 * MIB, 0, 85))
    assert "20Mi" == shown(CopyProgress(kind, 20 * MIB, 100 * MIB, 0, 85))["done"]
    assert "remaining" not in shown(CopyProgress(kind, 20 * MIB, 100 * MIB, 0, None))
    assert 1 == shown(CopyProgress(kind, 20 * MIB, 100 * MIB, 1, None))["restarts"]
    assert shown(CopyProgress(other_kind, 20 * MIB, 100 * MIB)) is None
