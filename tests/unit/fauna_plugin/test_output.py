"""Tests of the output of `kubectl fauna status` and of the progress lines."""

import asyncio
from typing import Any

import pytest

from fauna_operator.controllers.archive.model import RANGES_MAX
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model.api.units import epoch
from fauna_operator.model.enums import ConditionType
from fauna_plugin import output
from support.k8s.fake_cluster import NAME, NAMESPACE, converge, new_environment

Object = dict[str, Any]


def condition(kind: str, status: str, reason: str = "", message: str = "") -> Object:
    return {
        "type": kind,
        "status": status,
        "reason": reason,
        "message": message,
        "observedGeneration": 2,
    }


def cluster(*conditions: Object, **status: Any) -> Object:
    members = [
        {"name": "orders-1", "role": "Leader", "state": "Member", "ready": True, "node": "node-2"},
        {"name": "orders-3", "role": "Voter", "state": "Unreachable", "ready": False},
    ]
    return {
        "kind": "FaunaCluster",
        "metadata": {"namespace": "shop", "name": "orders", "generation": 2},
        "spec": {"replicas": 3},
        "status": {
            "phase": "Degraded",
            "readyReplicas": 2,
            "leader": "orders-1",
            "term": 4,
            "incarnation": 1,
            "voters": 3,
            "healthyVoters": 2,
            "members": members,
            "conditions": list(conditions),
            **status,
        },
    }


def backup(name: str, cluster_name: str, **status: str) -> Object:
    metadata = {"name": name, "creationTimestamp": "2026-01-01T00:00:00Z"}
    spec = {"clusterRef": {"name": cluster_name}}
    return {"kind": "FaunaBackup", "metadata": metadata, "spec": spec, "status": status}


def test_status_shows_the_tenants_of_a_shared_cluster() -> None:
    web = {"namespace": "web", "database": "namespace_web", "state": "Active"}
    blog = {"namespace": "blog", "database": "namespace_blog", "state": "NotAllowed"}
    found = cluster(tenants=[{**blog, "keysRevoked": True}, web])

    lines = [line.strip() for line in output.cluster_lines(found, [], 0)]

    assert ["blog  namespace_blog  NotAllowed  keys revoked", "web  namespace_web  Active"] == (
        lines[-2:]
    )


def test_status_shows_summary_members_and_only_abnormal_conditions() -> None:
    found = cluster(
        condition("Available", "True", "QuorumDegraded"),
        condition("Degraded", "True", "MemberDown", "the leader cannot reach members [3]"),
        operation={"type": "ReplaceMember", "step": "CatchUp", "member": "orders-4"},
        quarantinedVolumes=[{"name": "data-orders-2", "deleteAfter": "2026-02-01T00:00:00Z"}],
    )
    own_backup = backup("orders-1", "orders", phase="Completed", size="1.2Gi", verified="Restore")

    lines = list(output.cluster_lines(found, [own_backup, backup("another", "bank")], 0))

    assert """\
shop/orders: Degraded, 2 of 3 members ready
leader orders-1, term 4, incarnation 1, 3 voters, 2 of them healthy

MEMBER    ROLE    STATE        READY  NODE    VERSION
orders-1  Leader  Member       yes    node-2  -
orders-3  Voter   Unreachable  no     -       -

Problems:
  Degraded=True MemberDown: the leader cannot reach members [3]

Current operation:
  ReplaceMember CatchUp orders-4

Quarantined volumes:
  data-orders-2  until 2026-02-01T00:00:00Z

Backups:
  BACKUP    PHASE      SIZE   VERIFIED  COMPLETED
  orders-1  Completed  1.2Gi  Restore   -""" == "\n".join(lines)


def test_cluster_without_status_is_shown() -> None:
    unreconciled = {**cluster(), "status": {}}
    lines = list(output.cluster_lines(unreconciled, [], 0))
    assert "shop/orders: not yet reconciled by the operator, 0 of 3 members ready" == lines[0]
    assert (False, False) == (output.is_available(unreconciled), output.is_ready(unreconciled))


def test_ready_condition_of_older_generation_is_ignored() -> None:
    found = cluster(condition("Ready", "True"))
    assert output.is_ready(found)
    found["metadata"]["generation"] = 3
    assert not output.is_ready(found)


def test_progress_of_a_cluster_without_conditions_has_no_empty_reason() -> None:
    assert "Degraded; 2 of 3 ready" == output.progress(cluster())


def test_size_below_one_kibibyte_has_a_unit() -> None:
    done = backup("b", "orders", phase="Completed", size="472", documentCount=2)
    assert "Completed, 472B, 2 documents, verified: None" == output.progress(done)


def test_progress_line_for_cluster_backup_and_restore() -> None:
    waiting = cluster(condition("Ready", "False", "CatchingUp", "member 4 has 7 of 9"))
    assert "Degraded; 2 of 3 ready; CatchingUp: member 4 has 7 of 9" == output.progress(waiting)
    done = backup("b", "orders", phase="Completed", size="4Ki", documentCount=12, verified="None")
    assert "Completed, 4Ki, 12 documents, verified: None" == output.progress(done)
    failed = backup("b", "orders", phase="Failed", error="no bucket")
    assert "Failed, no bucket" == output.progress(failed)
    assert [True, True, False] == [
        output.has_failed(failed),
        output.has_ended(done),
        output.has_ended(backup("b", "orders", phase="Running")),
    ]
    assert "Pending" == output.progress({"kind": "FaunaRestore", "spec": {}, "metadata": {}})


@pytest.mark.slow
def test_plugin_knows_healthy_value_of_every_operator_condition() -> None:
    env = new_environment(replicas=3)
    asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
    written = env.objects["FaunaCluster", NAME]["status"]["conditions"]
    assert "Problems:" not in list(output.cluster_lines(cluster(*written), [], 0))


def test_risk_is_shown_although_the_cluster_is_not_degraded() -> None:
    found = cluster(condition("Degraded", "False", "NodeShared", "on n1"))

    assert "  Degraded=False NodeShared: on n1" in list(output.cluster_lines(found, [], 0))


def test_condition_is_shown_only_when_abnormal() -> None:
    kinds = set(ConditionType).difference(output.NOT_PROBLEMS)
    abnormal = (ConditionType.DEGRADED, ConditionType.SUSPENDED)
    healthy = {kind: str(kind not in abnormal) for kind in kinds}
    good = [condition(kind, status) for kind, status in healthy.items()]
    assert "Problems:" not in list(output.cluster_lines(cluster(*good), [], 0))
    opposite = {"True": "False", "False": "True"}
    bad = [condition(kind, opposite[status], "Why") for kind, status in healthy.items()]
    lines = "\n".join(output.cluster_lines(cluster(*bad), [], 0))
    assert all(f"  {kind}=" in lines for kind in healthy)


def test_status_shows_a_quarantined_volume_without_a_deletion_time() -> None:
    lines = output.cluster_lines(cluster(quarantinedVolumes=[{"name": "data-orders-2"}]), [], 0)

    assert "data-orders-2  until you delete it" in "\n".join(lines)


def test_progress_of_a_pending_backup_includes_the_cause() -> None:
    pending = backup("orders-1", "orders", phase="Pending")
    pending["status"]["conditions"] = [
        condition("Ready", "False", "NoStorage", "no storage is configured")
    ]

    assert "Pending, no storage is configured" == output.progress(pending)


def test_status_shows_a_ca_rotation_and_the_deadline_for_clients() -> None:
    def last_lines(**rotation: Any) -> list[str]:
        return list(output.cluster_lines(cluster(tls={"rotation": rotation}), [], 0))[-2:]

    switch = "2027-03-26T08:07:30Z"

    assert [
        "CA rotation:",
        f"  Trusting: the new CA is published; restart every client before {switch}",
    ] == last_lines(phase="Trusting", switchAt=switch, waitingFor=[])
    assert ["CA rotation:", "  Reissuing: waiting for Pod orders-3"] == last_lines(
        phase="Reissuing", switchAt=switch, waitingFor=["Pod orders-3"]
    )


def recoverable_times(*conditions: Object, **summary: Any) -> list[str]:
    found = cluster(*conditions, backup=summary)
    found["spec"]["backup"] = {"storeRef": {"name": "backups"}}
    lines = list(output.cluster_lines(found, [], epoch("2026-01-01T12:00:30Z")))
    return [line.strip() for line in lines[lines.index("Recoverable times:") + 1 :]]


def test_status_shows_the_ranges_the_gaps_and_the_possible_loss() -> None:
    one, two, three = (f"2026-01-01T{hour}:00:00.000001Z" for hour in ("08", "09", "11"))
    ranges = [{"from": one, "to": two}, {"from": three, "to": three}]

    lines = recoverable_times(
        condition("Recoverable", "False"),
        recoverableRanges=ranges,
        checkedTime="2026-01-01T12:00:00Z",
    )

    assert [
        f"{one} to {two}",
        f"gap: no time between {two} and {three}",
        three,
        f"A restore now could lose the writes after {three} (1h00m29s ago).",
        "The store was checked at 2026-01-01T12:00:00Z (30s ago).",
    ] == lines


def test_surplus_member_is_not_counted_as_a_part_of_the_desired_ones() -> None:
    replacing = cluster()
    replacing["status"]["readyReplicas"] = 4

    assert "Degraded; 4 ready (3 desired)" == output.progress(replacing)
    assert next(output.cluster_lines(replacing, [], 0)).endswith("4 members ready (3 desired)")


def test_status_shows_the_recovery_time_or_the_rest_of_a_restore() -> None:
    def shown(**status: Any) -> str:
        found = cluster(**status)
        found["spec"]["backup"] = {"storeRef": {"name": "backups"}}
        return "\n".join(output.cluster_lines(found, [], epoch("2026-01-01T12:00:30Z")))

    time = {"estimate": "3m", "afterBackup": "1m", "target": "5m", "measuredBy": "nightly-7"}
    backup = {"recoveryTime": {**time, "measuredTime": "2026-01-01T12:00:00Z"}}
    restore = {"restore": "back", "estimatedWritableTime": "2026-01-01T12:02:00Z"}

    assert "Recovery time:\n  Unknown" in shown()
    assert "about 3m until the first write, or 1m directly after" in shown(backup=backup)
    assert "nightly-7 at 2026-01-01T12:00:00Z (30s ago)" in shown(backup=backup)
    assert "back is running: about 1m30s left" in shown(backup=backup, recovery=restore)


def test_status_distinguishes_an_empty_an_unchecked_and_an_earlier_store() -> None:
    empty = recoverable_times(checkedTime="2026-01-01T12:00:00Z")

    assert empty[0].startswith("None.")
    assert empty[-1].startswith("The spec has changed")
    assert recoverable_times()[0].startswith("Unknown:")
    assert RANGES_MAX == output.RANGES_MAX


def test_status_shows_how_to_find_the_cause_for_a_quarantined_member() -> None:
    members = [{"name": "orders-1", "role": "Unknown", "state": "Quarantined", "ready": False}]

    text = "\n".join(output.cluster_lines(cluster(members=members), [], 0))

    assert "kubectl -n shop logs orders-1 --previous" in text
    assert "A member keeps crashing" in text
