"""Tests of the progress of a member's snapshot in the status of a cluster."""

import asyncio
from typing import Any

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model.observed import CopyProgress
from fauna_plugin import output
from support.k8s.fake_cluster import NAME, NAMESPACE, converge, new_environment

MIB = 2**20


def test_progress_is_shown_in_steps_and_removed_at_the_end() -> None:
    env = new_environment(replicas=3)

    def shown(*copies: CopyProgress) -> Any:
        env.copies[2] = copies
        asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
        return env.objects["FaunaCluster", NAME]["status"]["members"][1].get("snapshot")

    first = {"doneBytes": 10 * MIB, "totalBytes": 100 * MIB, "restarts": 0, "remainingSeconds": 90}
    assert first == shown(CopyProgress("incoming", 10 * MIB, 100 * MIB, 0, 90))
    lines = output.cluster_lines(env.objects["FaunaCluster", NAME], [], 0)
    assert f"  {NAME}-2  10 of 100 MiB, about 90 s left, restarts: 0" in lines
    assert first == shown(CopyProgress("incoming", 11 * MIB, 100 * MIB, 0, 85))
    assert 20 * MIB == shown(CopyProgress("incoming", 20 * MIB, 100 * MIB, 0, 85))["doneBytes"]
    assert "remainingSeconds" not in shown(CopyProgress("incoming", 20 * MIB, 100 * MIB, 0, None))
    assert 1 == shown(CopyProgress("incoming", 20 * MIB, 100 * MIB, 1, None))["restarts"]
    assert shown(CopyProgress("backup", 20 * MIB, 100 * MIB)) is None
