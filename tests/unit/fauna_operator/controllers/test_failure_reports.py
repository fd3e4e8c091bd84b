"""Tests that the cause of a failure reaches the watched resource, stays there, and then clears."""

import asyncio
import itertools
from collections.abc import Callable
from typing import Any
from unittest.mock import AsyncMock

import pytest

from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.backup.observe import describe_backup_failure
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.job.observe import parse_job
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.controllers.role_change.reconciler import RoleChangeReconciler
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.errors import OperatorError, Refused, WebhookDown
from fauna_operator.model import Blocked, names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import Reason, RoleChangePhase
from fauna_operator.model.enums.next_commands import CLUSTER_COMMANDS, LIMITS, with_next_command
from fauna_operator.model.limits import truncated
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import error_reason
from fauna_operator.model.role_changes import RoleChange
from fauna_operator.runtime.reconciler import Reconciler
from support.k8s import fake_cluster, fake_jobs, fake_restore, role_changes
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import NAME, NAMESPACE, ClusterEnvironment

DENIAL = 'admission webhook "policy" denied the request'  # it does not name the object
ADVICE = LIMITS.format(namespace=NAMESPACE)


def refuse(
    monkeypatch: pytest.MonkeyPatch,
    env: Any,
    kind: str,
    suffix: str = "",
    error: Exception | None = None,
) -> None:
    """Make the API server reject the new objects of a kind whose names end with `suffix`."""
    create = env.create

    async def admit(manifest: Object) -> Any:
        if manifest["kind"] == kind and manifest["metadata"]["name"].endswith(suffix):
            raise error or Refused(DENIAL, code="400")
        return await create(manifest)

    monkeypatch.setattr(env, "create", admit)


def run(count: int, *reconcilers: Reconciler, after: Callable[[], None] = lambda: None) -> None:
    """Run rounds of reconciles, and pass errors on as the work queue does."""

    async def rounds() -> None:
        for _, reconciler in itertools.product(range(count), reconcilers):
            try:
                await reconciler.reconcile()
            except OperatorError as error:
                reconciler.on_error(Blocked(error_reason(error), str(error)))
            after()

    asyncio.run(rounds())


def stall(resource: Object) -> str:
    """Return the reason and message of the Stalled condition, or "" if it is absent."""
    stalled = find_condition(resource["status"], "Stalled", "True")
    return f"{stalled['reason']}: {stalled['message']}" if stalled else ""


def phases(env: ClusterEnvironment) -> list[str]:
    """Reconcile the cluster until it is Ready, and return each phase that it enters."""
    seen = []

    def record() -> None:
        seen.append(env.objects[names.KIND, NAME]["status"]["phase"])
        env.run_kubelets()

    run(70, ClusterReconciler(env, env, (NAMESPACE, NAME)), after=record)
    assert "True" == fake_cluster.conditions(env)["Ready"][0]
    return [phase for phase, _ in itertools.groupby(seen)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [{"replicas": 5}, {"replicas": 1}, {"image": {"tag": "next"}}, {"replaceMembers": [2]}],
)
def test_phase_is_constant_during_an_operation(change: Object) -> None:
    env = fake_cluster.new_environment()
    assert ["Starting", "Running"] == phases(env)

    env.objects[names.KIND, NAME]["spec"] |= change

    seen = phases(env)
    assert ["Updating", "Running"] == seen[seen.index("Updating") :]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "name"), [("Pod", "orders-1"), ("PersistentVolumeClaim", "data-orders-1")]
)
def test_refused_member_stalls_the_cluster_across_retries(
    kind: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    env, clock, seen = fake_cluster.new_environment(replicas=1), itertools.count(), set()
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME), clock=lambda: 5.0 * next(clock))
    refuse(monkeypatch, env, kind)
    run(15, reconciler)

    run(15, reconciler, after=lambda: seen.add(stall(env.objects[names.KIND, NAME])))

    (message,) = seen
    assert message.startswith(f"CreateRefused: cannot create {kind} {name}: {DENIAL}. Waiting: ")
    monkeypatch.undo()
    run(25, reconciler, after=env.run_kubelets)
    assert "True" == fake_cluster.conditions(env)["Ready"][0]


@pytest.mark.slow
def test_lost_majority_names_the_recovery_and_no_outdated_blocker() -> None:
    env = fake_cluster.new_environment(selfHealing={"maxReplacementsPerHour": 0})
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME))
    asyncio.run(fake_cluster.converge(env, reconciler))
    statuses = []
    for name in ("orders-2", "orders-3"):
        del env.objects["Pod", name], env.objects["PersistentVolumeClaim", f"data-{name}"]
        run(3, reconciler)
        statuses.append(str(env.objects[names.KIND, NAME]["status"]))

    assert "kubectl fauna -n default member replace orders" in statuses[0]
    assert "backup restore --survivor auto --in-place orders" in statuses[1]
    assert "election" not in statuses[1]
    assert "ReplaceBlocked" not in statuses[1]


def test_next_command_of_every_reason_survives_a_long_message() -> None:
    for reason in (*Reason, *CLUSTER_COMMANDS):
        message = with_next_command((names.KIND, NAMESPACE, NAME), reason, "x" * 5_000)
        assert "kubectl " in message
        assert message == truncated(message)


@pytest.mark.parametrize(
    ("phase", "command"),
    [
        (RoleChangePhase.AWAITING_CONSENT, "kubectl -n west patch faunarolechange over "),
        (RoleChangePhase.FAILED, "kubectl fauna -n west status orders"),
    ],
)
def test_stalled_role_change_names_the_next_command(phase: RoleChangePhase, command: str) -> None:
    created = "2026-01-01T00:00:00Z"
    metadata = {"name": "over", "namespace": "west", "uid": "u", "creationTimestamp": created}
    spec = {"clusterRef": {"name": NAME}, "operation": "Failover"}
    request = RoleChange.from_resource({"metadata": metadata, "spec": spec})

    status = request.updated(0.0, phase=phase, message="why")

    assert command in stall({"status": {"conditions": status.conditions}})


def test_invalid_pod_template_stalls_the_cluster() -> None:
    env = fake_cluster.new_environment(podTemplates={"member": {"spec": {"hostname": "a"}}})

    run(15, ClusterReconciler(env, env, (NAMESPACE, NAME)), after=env.run_kubelets)

    assert stall(env.objects[names.KIND, NAME]).startswith("InvalidPodTemplate")


def test_refused_job_stalls_its_backup_and_appears_in_the_schedule(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    env = fake_jobs.new_environment()
    template = {"spec": {"clusterRef": {"name": NAME}}}
    spec = {"schedule": "0 0 1 1 *", "immediate": True, "template": template}
    env.put({"kind": "FaunaScheduledBackup", "metadata": {"name": "yearly"}, "spec": spec})
    scheduler = ScheduleReconciler(env, (NAMESPACE, "yearly"), lambda: env.now)
    run(1, scheduler)
    (name,) = (name for kind, name in env.objects if kind == "FaunaBackup")
    reconciler = BackupReconciler(env, ClusterLocks(), (NAMESPACE, name), lambda: env.now)
    refuse(monkeypatch, env, "Job")

    def schedule_message() -> str:
        status = env.objects["FaunaScheduledBackup", "yearly"]["status"]
        return str(find_condition(status, "Ready")["message"])

    run(5, reconciler, scheduler)

    cause = f"cannot create Job {name}-backup: {DENIAL}"
    assert f"CreateRefused: {cause}. {ADVICE}" == stall(env.objects["FaunaBackup", name])
    assert f"FaunaBackup {name} is Running: {cause}" == schedule_message()
    monkeypatch.undo()
    run(3, reconciler, scheduler)
    assert ("", "") == (stall(env.objects["FaunaBackup", name]), schedule_message())


@pytest.mark.slow
@pytest.mark.parametrize("job", ["back-validate", "back-restore"])
def test_refused_job_stalls_its_restore(job: str, monkeypatch: pytest.MonkeyPatch) -> None:
    env, clock = fake_restore.new_environment(replicas=1), itertools.count()
    cluster = ClusterReconciler(env, env, (NAMESPACE, NAME), clock=lambda: 1.0 * next(clock))
    restore = RestoreReconciler(env, (NAMESPACE, "back"), lambda *_: None)
    run(20, cluster, after=env.run_kubelets)
    env.request_restore(fake_restore.EXTERNAL, "back", safetyBackup=False)
    refuse(monkeypatch, env, "Job", job)

    run(20, restore, cluster, after=env.run_kubelets)

    expected = f"CreateRefused: cannot create Job {job}: {DENIAL}. {ADVICE}"
    assert expected == stall(env.objects["FaunaRestore", "back"])
    monkeypatch.undo()
    run(60, restore, cluster, after=env.run_kubelets)
    assert ({"back": "Completed"}, "") == (
        env.restores(),
        stall(env.objects["FaunaRestore", "back"]),
    )


@pytest.mark.slow
def test_restore_waits_for_a_webhook_that_is_down(monkeypatch: pytest.MonkeyPatch) -> None:
    env, clock = fake_restore.new_environment(replicas=1), itertools.count()
    cluster = ClusterReconciler(env, env, (NAMESPACE, NAME), clock=lambda: 1.0 * next(clock))
    restore = RestoreReconciler(env, (NAMESPACE, "back"), lambda *_: None)
    run(20, cluster, after=env.run_kubelets)
    env.request_restore(fake_restore.EXTERNAL, "back", safetyBackup=False)
    refuse(monkeypatch, env, "PersistentVolumeClaim", error=WebhookDown("failed calling webhook"))
    run(20, restore, cluster, after=env.run_kubelets)
    assert "failed calling webhook" in str(env.objects[names.KIND, NAME]["status"])

    monkeypatch.undo()
    run(40, restore, cluster, after=env.run_kubelets)

    assert {"back": "Completed"} == env.restores()


def test_backup_conditions_are_removed_with_the_backup_settings() -> None:
    env = fake_jobs.new_environment()
    reconciler = ArchiveReconciler(env, (NAMESPACE, NAME), lambda: env.now, read_report=no_report)
    env.objects[names.KIND, NAME]["spec"]["backup"]["archive"] = {"enabled": True}
    run(1, reconciler)
    assert find_condition(env.objects[names.KIND, NAME]["status"], "Recoverable")

    del env.objects[names.KIND, NAME]["spec"]["backup"]
    run(1, reconciler)

    conditions = env.objects[names.KIND, NAME]["status"]["conditions"]
    assert ["Available"] == [each["type"] for each in conditions]


def container(name: str, code: int, reason: str, message: str = "") -> Object:
    terminated = {"exitCode": code, "reason": reason, "message": message}
    return {"name": name, "state": {"terminated": terminated}}


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (
            {"containerStatuses": [container("faunadb", 137, "OOMKilled")]},
            "p: ContainerFailed in container faunadb (exit code 137, OOMKilled)",
        ),
        (
            {"initContainerStatuses": [container("setup", 2, "Error", "no token")]},
            "p: ContainerFailed in container setup (exit code 2, Error: no token)",
        ),
        (
            {
                "reason": "Evicted",
                "message": "low on ephemeral-storage",
                "containerStatuses": [container("faunadb", 143, "Error")],
            },
            "p: Evicted (low on ephemeral-storage)",
        ),
        (
            {
                "reason": "DeadlineExceeded",  # the operator has stopped a sidecar
                "containerStatuses": [
                    container("envoy", 137, "Error"),
                    container("faunadb", 1, "Error", '{"reason": "store", "detail": "denied"}'),
                ],
            },
            "store: denied",
        ),
    ],
)
def test_failed_job_keeps_the_cause_from_its_last_pod(status: Object, expected: str) -> None:
    failed = {"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded", "message": "m"}
    metadata = {"name": "j", "uid": "j", "resourceVersion": "1", "ownerReferences": [{"uid": "b"}]}
    job = {"metadata": metadata, "status": {"conditions": [failed]}}
    pod = {
        "metadata": {"name": "p", "ownerReferences": [{"uid": "j"}]},
        "status": {"phase": "Failed", **status},
    }

    backup = parse_job(job, [pod], describe_backup_failure)

    assert backup is not None
    assert (expected, expected) == (backup.message, parse_job(job, [pod]).message)


def test_restore_that_awaits_consent_names_the_command() -> None:
    env = fake_restore.new_environment(replicas=1)
    env.confirms_restores = False
    run(20, ClusterReconciler(env, env, (NAMESPACE, NAME)), after=env.run_kubelets)
    env.request_restore(fake_restore.EXTERNAL, "back", safetyBackup=False)

    run(10, RestoreReconciler(env, (NAMESPACE, "back"), lambda *_: None), after=env.run_kubelets)

    assert "patch faunarestore back" in str(env.objects["FaunaRestore", "back"]["status"])


def test_oversized_resource_names_the_command() -> None:
    env = fake_cluster.new_environment()
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME))

    asyncio.run(reconciler.report_oversized(env.objects[names.KIND, NAME], "too large"))

    assert f"edit faunacluster {NAME}" in stall(env.objects[names.KIND, NAME])


@pytest.mark.slow
def test_role_change_reports_its_refused_finalizer(monkeypatch: pytest.MonkeyPatch) -> None:
    env = role_changes.new_standby()
    role_changes.settle(env)
    role_changes.confirmed(env, "over", "Failover")
    monkeypatch.setattr(env, "patch", AsyncMock(side_effect=Refused(DENIAL, code="400")))
    now = epoch(env.change_status("over")["deadline"]) - 1

    run(2, RoleChangeReconciler(env, (NAMESPACE, "over"), lambda: now))

    assert (
        f"{DENIAL}. Waiting: the change of role. {ADVICE}" in env.change_status("over")["message"]
    )
    monkeypatch.undo()
    role_changes.tick_until(env, "over", "Completed")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "field"),
    [("PodDisruptionBudget", "podDisruptionBudget"), ("NetworkPolicy", "networkPolicy")],
)
def test_refused_optional_object_names_the_field_that_turns_it_off(
    kind: str, field: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    env = fake_cluster.new_environment(replicas=1)
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME))
    patch = env.patch

    async def admit(manifest: Object, **options: bool) -> Any:
        if manifest["kind"] == kind:
            raise Refused(DENIAL, code="400")
        return await patch(manifest, **options)

    monkeypatch.setattr(env, "patch", admit)
    refuse(monkeypatch, env, kind)
    run(30, reconciler, after=env.run_kubelets)

    message = stall(env.objects[names.KIND, NAME])
    assert f"set spec.{field}.enabled to false" in message
    assert "resourcequota" not in message
    env.objects[names.KIND, NAME]["spec"][field] = {"enabled": False}
    run(30, reconciler, after=env.run_kubelets)
    assert "True" == fake_cluster.conditions(env)["Ready"][0]
