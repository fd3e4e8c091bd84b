"""The steps of a restore in place that precede the pause in writes, and those within it."""

import asyncio
import re
import time

import pytest

from fauna_operator.controllers.archive.reconciler import RESTORING_PACE_S, ArchiveReconciler
from fauna_operator.controllers.cluster.plan.fencing import TIMESTAMP_MARGIN_S
from fauna_operator.controllers.cluster.plan.restore.recovery import STOPPING_S_MAX
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model import names
from fauna_operator.runtime.change_tracker import ChangeTracker
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import (
    EXTERNAL,
    Operator,
    converge,
    new_environment,
    restore_status,
    voters,
)


@pytest.mark.slow
@pytest.mark.parametrize(("stopping_s", "member"), [(5, 2), (STOPPING_S_MAX + 5, 3)])
def test_early_job_is_used_only_if_its_timestamps_follow_those_of_the_old_members(
    stopping_s: int, member: int
) -> None:
    env = new_environment(replicas=1)
    operator, now = Operator(env), [time.time()]
    operator.cluster = ClusterReconciler(
        env, env, (NAMESPACE, NAME), clock=lambda: env.seconds, wall_clock=lambda: now[0]
    )
    asyncio.run(converge(env, operator))
    env.kubelet_down = {1}
    env.request_restore(EXTERNAL, "back", safetyBackup=False)

    asyncio.run(converge(env, operator))
    assert ("Job", "back-restore") in env.objects
    assert ("Fencing", 1) == (restore_status(env, "back")["phase"], env.current_incarnation())

    now[0] += stopping_s
    env.unreachable = {1}  # so that only the time bounds its timestamps
    env.kubelet_down = set()
    asyncio.run(converge(env, operator))

    arguments = env.objects["Job", "back-restore"]["spec"]["template"]["spec"]["containers"][0][
        "args"
    ]
    (lowest,) = (int(each.partition("=")[2]) for each in arguments if "--min-timestamp" in each)
    assert lowest >= (stopping_s + TIMESTAMP_MARGIN_S) * 1e6  # The fake's timestamps begin at 0.
    assert [member] == voters(env)
    assert "Completed" == restore_status(env, "back")["phase"]


@pytest.mark.slow
def test_early_job_survives_a_restart_of_the_operator_that_finds_old_watermarks() -> None:
    env = new_environment(replicas=1)
    asyncio.run(converge(env, Operator(env)))
    later = time.time() + 2 * STOPPING_S_MAX
    env.request_restore(EXTERNAL, "back", safetyBackup=False)

    while env.current_incarnation() == 1:
        operator = Operator(env)
        operator.cluster = ClusterReconciler(env, env, (NAMESPACE, NAME), wall_clock=lambda: later)
        asyncio.run(operator.tick())

    assert [2] == voters(env)


@pytest.mark.slow
def test_pause_has_only_the_steps_that_writes_depend_on() -> None:
    env = new_environment(replicas=3)
    asyncio.run(converge(env, operator := Operator(env)))
    env.request_restore(EXTERNAL, "back", safetyBackup=False)

    while env.alive():
        asyncio.run(operator.tick())
    assert ("Job", "back-restore") in env.objects
    env.log.clear()

    reconciles = 0
    while not (2 in env.groups and env.groups[2].open):
        asyncio.run(operator.tick())
        reconciles += 1

    assert 16 == reconciles
    changes = re.findall(r'"op":"(\w+)"', "".join(env.log))
    assert ["add_learner", "add_learner", "promote", "promote"] == changes
    for member in (4, 5, 6):
        pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-{member}"]
        assert names.NONCE in pvc["metadata"]["annotations"]
    assert "leader" == env.objects["Pod", f"{NAME}-4"]["metadata"]["labels"][names.ROLE]


def test_archive_controller_does_not_follow_every_step_of_a_restore() -> None:
    env, now = new_environment(replicas=1), [time.time()]
    env.objects[names.KIND, NAME]["status"] = {"recovery": {"restore": "back", "phase": "Starting"}}
    archive = ArchiveReconciler(
        env, (NAMESPACE, NAME), lambda: now[0], changes=ChangeTracker(), read_report=no_report
    )
    asyncio.run(archive.reconcile())
    del env.objects[names.KIND, NAME]

    assert RESTORING_PACE_S == asyncio.run(archive.reconcile())
    now[0] += RESTORING_PACE_S
    assert asyncio.run(archive.reconcile()) is None
