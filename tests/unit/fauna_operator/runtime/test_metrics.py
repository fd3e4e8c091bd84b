"""Tests of the operator's Prometheus metrics and the lifetime of their series."""

import asyncio

from prometheus_client.parser import text_string_to_metric_families

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.workqueue import ReconcileLoop
from support.k8s.fake_cluster import NAME, NAMESPACE, converge, new_environment

KEY = (NAMESPACE, NAME)


def series(metrics: Metrics) -> dict[str, dict[tuple[tuple[str, str], ...], float]]:
    found: dict[str, dict[tuple[tuple[str, str], ...], float]] = {}
    for family in text_string_to_metric_families(metrics.text().decode()):
        for sample in family.samples:
            found.setdefault(sample.name, {})[tuple(sorted(sample.labels.items()))] = sample.value
    return found


def labels(**more: str) -> tuple[tuple[str, str], ...]:
    return tuple(sorted({"namespace": NAMESPACE, "name": NAME, **more}.items()))


def test_converged_cluster_exports_conditions_and_member_counts() -> None:
    env, metrics = new_environment(replicas=3), Metrics()
    asyncio.run(converge(env, ClusterReconciler(env, env, KEY, metrics)))

    found = series(metrics)

    assert "fauna_operator_plan_rule" not in found
    condition = found["fauna_cluster_condition"]
    ready = [condition[labels(condition="Ready", status=s)] for s in ("True", "False", "Unknown")]
    assert [1.0, 0.0, 0.0] == ready
    counts = ("replicas_desired", "replicas_ready", "voters", "voters_healthy")
    assert [3.0] * 4 == [found[f"fauna_cluster_{name}"][labels()] for name in counts]


def test_failed_reconcile_is_counted_by_error_class() -> None:
    env, metrics = new_environment(), Metrics()
    env.faults.refuse_reads = 1

    asyncio.run(ReconcileLoop(ClusterReconciler(env, env, KEY, metrics), NAME)._try_reconcile())

    errors = series(metrics)["fauna_operator_reconcile_errors_total"]
    assert {labels(error="Unreachable"): 1.0} == errors


def test_series_are_removed_with_their_resource() -> None:
    """A relist also removes the series of resources that it no longer finds."""
    metrics = Metrics()
    metrics.record_duration(KEY, 0.1, "Unreachable")
    metrics.record_plan(KEY, "ensure_pods", ["ReplaceBlocked"])
    metrics.record_resource(resource("FaunaCluster"))
    before = series(metrics)
    assert 1.0 == before["fauna_operator_reconcile_errors_total"][labels(error="Unreachable")]
    assert 1.0 == before["fauna_operator_plan_rule"][labels(rule="ensure_pods")]
    assert 1.0 == before["fauna_operator_blocked"][labels(reason="ReplaceBlocked")]

    metrics.forget(KEY)

    assert not [name for name, found in series(metrics).items() if labels() in found]
    metrics.record_resource(resource("FaunaCluster"))
    metrics.record_list("FaunaCluster", "another", [])
    assert 3.0 == series(metrics)["fauna_cluster_replicas_desired"][labels()]
    metrics.record_list("FaunaCluster", "", [])
    assert "fauna_cluster_replicas_desired" not in series(metrics)


def test_last_verified_timestamp_ignores_unfinished_and_unverified_backups() -> None:
    metrics = Metrics()
    done = {"phase": "Completed", "completedAt": "2026-01-02T00:00:00Z"}
    metrics.record_list(
        "FaunaBackup",
        NAMESPACE,
        [
            resource("FaunaBackup", "a", {**done, "verifiedAt": "2026-01-01T00:00:00Z"}),
            resource("FaunaBackup", "b", {**done, "verifiedAt": "1999-01-01T00:00:00Z"}),
            resource("FaunaBackup", "c", done),
            resource(
                "FaunaBackup", "d", {"phase": "Running", "verifiedAt": "2027-01-01T00:00:00Z"}
            ),
        ],
    )

    found = series(metrics)

    assert {labels(): 1767225600.0} == found["fauna_backup_last_verified_timestamp_seconds"]
    assert {labels(): 1767312000.0} == found["fauna_backup_last_completed_timestamp_seconds"]


def test_recoverable_times_are_exported_only_while_the_status_has_them() -> None:
    metrics = Metrics()
    times = {
        "firstRecoverableTime": "2026-01-01T00:00:00.500000Z",
        "lastRecoverableTime": "2026-01-02T00:00:00.000000Z",
    }
    metrics.record_resource(resource("FaunaCluster", status={"backup": times}))
    metrics.record_resource(resource("FaunaCluster", "never-backed-up"))

    found = series(metrics)

    assert {labels(): 1767225600.5} == found["fauna_cluster_first_recoverable_timestamp_seconds"]
    assert {labels(): 1767312000.0} == found["fauna_cluster_last_recoverable_timestamp_seconds"]


def test_recovery_time_is_exported_only_while_it_is_known() -> None:
    metrics = Metrics()
    time = {"estimate": "1m30s", "target": "5m", "measuredTime": "2026-01-01T00:00:00Z"}
    metrics.record_resource(resource("FaunaCluster", status={"backup": {"recoveryTime": time}}))
    metrics.record_resource(resource("FaunaCluster", "never-measured"))

    found = series(metrics)

    assert {labels(): 90} == found["fauna_cluster_recovery_time_seconds"]
    assert {labels(): 300} == found["fauna_cluster_recovery_time_target_seconds"]


def resource(
    kind: str, name: str = NAME, status: dict[str, object] | None = None
) -> dict[str, object]:
    spec = {"replicas": 3, "clusterRef": {"name": NAME}}
    metadata = {"namespace": NAMESPACE, "name": name}
    return {"kind": kind, "metadata": metadata, "spec": spec, "status": status or {}}
