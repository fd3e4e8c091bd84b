"""Tests of the conditions and times that come from the store, and of automatic base backups."""

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from fauna_operator.controllers.archive.base_backups import BACKOFF_S_MAX, HISTORY_MAX
from fauna_operator.controllers.archive.model import CHECK_AGE_S_MAX, RANGES_MAX
from fauna_operator.controllers.archive.reconciler import POLL_S, REPORT_AGE_S_MAX
from fauna_operator.controllers.archive.status import CHECK_FIELDS, RESTORE_CHECK_S_MAX
from fauna_operator.errors import Unreachable
from fauna_operator.model import names
from fauna_operator.model.api.units import epoch, iso
from fauna_operator.model.enums import ARCHIVE_CONDITIONS
from fauna_operator.runtime.change_tracker import ChangeTracker
from support.k8s.fake_archiver import POD, ArchivedCluster
from support.k8s.fake_jobs import CLUSTER, CLUSTER_ID, LABELS, NAMESPACE, STORAGE, backup
from support.k8s.stores import store_ref

START = 1_800_000_000
ENABLED = {"enabled": True}
OTHER_STORE = {"s3": {**STORAGE["s3"], "prefix": "other"}}
NO_BACKUP = {"reason": "NoBackup", "message": "the store has no backup", "needs_backup": True}


def windows(*ranges: tuple[float, float]) -> list[list[int]]:
    """Convert ranges of seconds after `START` to the archiver's format."""
    return [[round((START + end) * 1e6) for end in each] for each in ranges]


def unexpired(cluster: ArchivedCluster) -> list[str]:
    backups = named(cluster, "FaunaBackup")
    return [name for name in backups if not cluster.env.status(name).get("expired")]


def add_backup(
    cluster: ArchivedCluster, name: str, at_s: float, *, base: bool = False, **status: Any
) -> dict[str, Any]:
    """Add a backup in the current store that completed `at_s` after `START`."""
    times = dict.fromkeys(("startedAt", "completedAt", "verifiedAt"), iso(START + at_s))
    snapshot = {} if "error" in status else {"snapshotTime": iso(START + at_s)}
    record = {"clusterID": CLUSTER_ID, "storage": STORAGE, **times, **snapshot, **status}
    labels = {**LABELS, names.COMPONENT: names.BASE_BACKUP} if base else {}
    cluster.env.put(
        {**backup(name), "metadata": {"name": name, "labels": labels}, "status": record}
    )
    return cluster.env.objects["FaunaBackup", name]


def healthy() -> ArchivedCluster:
    cluster = ArchivedCluster(archive=ENABLED)
    add_backup(cluster, "first", -3600)
    cluster.recovery = {"reason": "", "windows": windows((-3600, -1800), (-600.25, 0))}
    cluster.reconcile()
    assert list(ARCHIVE_CONDITIONS) == true_conditions(cluster)
    return cluster


def true_conditions(cluster: ArchivedCluster) -> list[str]:
    return [kind for kind in ARCHIVE_CONDITIONS if cluster.condition(kind).get("status") == "True"]


def named(cluster: ArchivedCluster, kind: str) -> list[str]:
    return [name for each, name in cluster.env.objects if each == kind]


def test_status_has_the_exact_ranges_of_the_store() -> None:
    summary = healthy().status["backup"]

    assert [
        {"from": "2027-01-15T07:00:00.000000Z", "to": "2027-01-15T07:30:00.000000Z"},
        {"from": "2027-01-15T07:49:59.750000Z", "to": "2027-01-15T08:00:00.000000Z"},
    ] == summary["recoverableRanges"]
    assert [START, START - 3600, START] == [epoch(summary[key]) for key in CHECK_FIELDS[:3]]


def test_status_lists_the_oldest_range_and_the_newest_ones() -> None:
    cluster = healthy()
    cluster.recovery = {"reason": "", "windows": windows(*((at, at) for at in range(-50, 0)))}

    cluster.reconcile()

    starts = [epoch(each["from"]) - START for each in cluster.status["backup"]["recoverableRanges"]]
    assert [-50, *range(1 - RANGES_MAX, 0)] == starts


@pytest.mark.parametrize(
    ("reason", "still_true"),
    [
        *((each, []) for each in ("NoBackup", "BackupDamaged", "StoreUnavailable", "NotChecked")),
        *((each, ["BackupHealthy"]) for each in ("ArchiveGap", "ArchiveDamaged", "ArchiveLagging")),
    ],
)
def test_conditions_give_the_cause(reason: str, still_true: list[str]) -> None:
    cluster = healthy()
    cluster.recovery = {"reason": reason, "message": "the cause"}

    cluster.reconcile()
    cluster.reconcile()

    assert still_true == true_conditions(cluster)
    for kind in set(ARCHIVE_CONDITIONS) - set(still_true):
        assert reason == cluster.condition(kind)["reason"]
        assert "the cause" in cluster.condition(kind)["message"]
    assert "lastRecoverableTime" not in cluster.status["backup"]
    events = [cluster.env.objects["Event", name]["reason"] for name in named(cluster, "Event")]
    assert ["Recoverable", *["NotRecoverable"] * (reason != "NotChecked")] == events


def pod_metadata(cluster: ArchivedCluster) -> dict[str, Any]:
    metadata: dict[str, Any] = cluster.env.objects[POD]["metadata"]
    return metadata


def silence(cluster: ArchivedCluster) -> None:
    cluster.recovery = None
    cluster.env.now += REPORT_AGE_S_MAX


DOUBTS: dict[str, Callable[[Any], object]] = {
    "no response": silence,
    "no pod": lambda c: c.env.remove(*POD),
    "unowned pod": lambda c: pod_metadata(c).pop("ownerReferences"),
    "terminating pod": lambda c: pod_metadata(c).update(deletionTimestamp=iso(START)),
    "another cluster ID": lambda c: c.identity.update(cluster_id="0" * 32),
    "earlier incarnation": lambda c: c.status.update(incarnation=2),
    "old check": lambda c: c.recovery.update(checked_us=int(START - CHECK_AGE_S_MAX - 1) * 10**6),
    "restarted archiver": lambda c: c.recovery.update(checked_us=0, reason="StoreUnavailable"),
    "hibernated": lambda c: c.condition("Available").update(status="False", reason="Hibernated"),
}


@pytest.mark.sampled(6)
@pytest.mark.parametrize("paused", [False, True])
@pytest.mark.parametrize("doubt", DOUBTS)
def test_doubtful_report_leaves_the_times_but_no_true_condition(doubt: str, paused: bool) -> None:
    cluster = healthy()
    cluster.spec["paused"] = paused
    ranges = cluster.status["backup"]["recoverableRanges"]
    DOUBTS[doubt](cluster)

    cluster.reconcile()

    assert [] == true_conditions(cluster)
    assert ranges == cluster.status["backup"]["recoverableRanges"]


@pytest.mark.parametrize("paused", [False, True])
@pytest.mark.parametrize(
    "storage", [OTHER_STORE, {**STORAGE, "encryption": {"secretName": "keys"}}, None]
)
def test_times_of_an_earlier_store_are_not_shown(storage: Any, paused: bool) -> None:
    """The pod of the earlier store still responds."""
    cluster = healthy()
    cluster.spec.update(
        paused=paused, backup={"storeRef": storage and store_ref(storage), "archive": ENABLED}
    )

    for _ in range(2):
        cluster.reconcile()
        assert "Recoverable" not in true_conditions(cluster)
        assert not set(CHECK_FIELDS) & set(cluster.status["backup"])


def test_failed_action_leaves_no_true_condition(monkeypatch: pytest.MonkeyPatch) -> None:
    async def patch(*_: Any, **__: Any) -> None:
        raise Unreachable("an admission webhook is down")

    cluster = healthy()
    cluster.spec["backup"]["storeRef"] = store_ref(OTHER_STORE)
    monkeypatch.setattr(cluster.env, "patch", patch)

    with pytest.raises(Unreachable):
        cluster.reconcile()

    assert [] == true_conditions(cluster)


@pytest.mark.parametrize(
    ("mode", "is_checked"), [("ReadWriteOnce", False), ("ReadWriteMany", True)]
)
def test_only_a_shared_volume_is_checked(mode: str, is_checked: bool) -> None:
    cluster, pvc = ArchivedCluster(), {"metadata": {"name": "nas"}, "spec": {"accessModes": [mode]}}
    cluster.env.put({"kind": "PersistentVolumeClaim", **pvc})
    cluster.spec["backup"]["storeRef"] = store_ref({"pvc": {"claimName": "nas"}})

    cluster.reconcile()

    assert is_checked == bool(named(cluster, "Deployment"))
    assert is_checked == bool(cluster.condition("Recoverable"))


def test_advancing_time_is_written_once_a_minute_and_wakes_no_controller() -> None:
    cluster, changes = healthy(), ChangeTracker()
    metadata = cluster.env.objects[names.KIND, CLUSTER]["metadata"]
    ref, key = (names.KIND, NAMESPACE, CLUSTER), (NAMESPACE, CLUSTER)
    changes.record(ref, metadata["resourceVersion"], key)
    cluster.restart_operator(changes=changes)
    cluster.env.log.clear()

    written_s = []
    for at_s in range(15, 300, 15):
        cluster.env.now = START + at_s
        cluster.recovery = {"reason": "", "windows": windows((-3600, at_s))}
        cluster.reconcile()
        assert not changes.record(ref, metadata["resourceVersion"], key)
        written_s += [at_s] * (cluster.env.log.count(f"status {CLUSTER}") - len(written_s))
    just_after_becoming_recoverable = range(15, 120, 15)
    assert [*just_after_becoming_recoverable, 165, 225, 285] == written_s

    cluster.recovery = {"reason": "", "windows": windows((-3600, 100))}
    cluster.reconcile()
    assert START + 100 == epoch(cluster.status["backup"]["lastRecoverableTime"])


@pytest.mark.parametrize("feature", ["archive", "autoRestore", ""])
def test_one_backup_is_taken_unless_storage_alone_is_configured(feature: str) -> None:
    cluster = ArchivedCluster(**({feature: ENABLED} if feature else {}))
    cluster.recovery = NO_BACKUP

    for _ in range(3):
        cluster.reconcile()
        cluster.env.now += 600

    assert bool(feature) == len(named(cluster, "FaunaBackup"))
    assert "NoBackup" == cluster.condition("Recoverable")["reason"]


OBSTACLES: dict[str, Callable[[ArchivedCluster], object]] = {
    "running backup": lambda c: add_backup(c, "nightly", -5, completedAt=""),
    "backup after the check": lambda c: add_backup(c, "nightly", 1),
    "paused": lambda c: c.spec.update(paused=True),
    "hibernating": lambda c: c.spec.update(hibernated=True),
    "unavailable": lambda c: c.status["conditions"][0].update(status="False"),
    "restoring": lambda c: c.status.update(recovery={"restore": "back"}),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_no_backup_is_started_at_the_wrong_moment(obstacle: str) -> None:
    cluster = ArchivedCluster(archive=ENABLED)
    cluster.recovery = NO_BACKUP
    OBSTACLES[obstacle](cluster)

    cluster.reconcile()

    assert set(named(cluster, "FaunaBackup")) <= {"nightly"}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("outcome", ["failed", "completed in vain", "deleted"])
def test_attempts_back_off_across_restarts_and_leave_few_objects(outcome: str) -> None:
    cluster, starts = ArchivedCluster(archive=ENABLED), []
    cluster.recovery = NO_BACKUP
    delays = [30, 60, 120, 240, 480, 960, 1920, BACKOFF_S_MAX, BACKOFF_S_MAX]

    for at_s in itertools.accumulate(delays, initial=0):
        for cluster.env.now in (START + max(0, at_s - 1), START + at_s):
            cluster.restart_operator()
            cluster.reconcile()
            for name in named(cluster, "FaunaBackup"):
                if "status" not in cluster.env.objects["FaunaBackup", name]:
                    starts.append(cluster.env.now)
                    error = {"error": "full"} if outcome == "failed" else {}
                    add_backup(cluster, name, cluster.env.now - START, base=True, **error)
                if outcome == "deleted":
                    cluster.env.remove("FaunaBackup", name)
    cluster.reconcile()

    assert delays == [later - earlier for earlier, later in itertools.pairwise(starts)]
    assert len(unexpired(cluster)) <= HISTORY_MAX
    cluster.recovery = {"reason": "", "windows": windows((0, 1))}
    cluster.reconcile()
    assert "baseBackupAttempts" not in cluster.status["internal"]["store"]


def test_only_base_backups_that_nothing_needs_are_deleted() -> None:
    cluster = ArchivedCluster(archive=ENABLED)
    newest = [f"new-{number}" for number in range(HISTORY_MAX)]
    for name in newest:
        add_backup(cluster, name, -100, base=True)
    add_backup(cluster, "in-a-range", -9000, base=True)
    add_backup(cluster, "manual", -5000)
    add_backup(cluster, "retained", -5000, base=True)["spec"]["keep"] = True
    add_backup(cluster, "earlier-cluster", -5000, base=True, clusterID="0" * 32)
    add_backup(cluster, "earlier-store", -5000, base=True, storage=OTHER_STORE)
    kept = named(cluster, "FaunaBackup")
    add_backup(cluster, "unusable", -5000, base=True)
    add_backup(cluster, "unfinished", -50, base=True, storage=OTHER_STORE, completedAt="")

    cluster.recovery = {"reason": "StoreUnavailable"}
    cluster.reconcile()
    assert [*kept, "unusable", "unfinished"] == unexpired(cluster)

    cluster.recovery = {"reason": "", "windows": windows((-9000, -8000), (-100, 0))}
    cluster.reconcile()
    assert kept == unexpired(cluster)


def test_base_backup_is_kept_while_a_pending_restore_names_it() -> None:
    """The backup is usable, but its range is not among those that the status lists."""
    cluster = ArchivedCluster(archive=ENABLED)
    for number in range(HISTORY_MAX):
        add_backup(cluster, f"new-{number}", -100, base=True)
    add_backup(cluster, "named", -5000, base=True)
    newer = ((at, at) for at in range(-100, -100 + RANGES_MAX))
    cluster.recovery = {"reason": "", "windows": windows((-9000, -8000), (-5000, -4000), *newer)}
    spec = {
        "source": {"backupRef": {"name": "named"}},
        "target": {"inPlace": {"clusterRef": {"name": "other"}}},
    }
    cluster.env.put({"kind": "FaunaRestore", "metadata": {"name": "queued"}, "spec": spec})

    cluster.reconcile()
    assert "named" in unexpired(cluster)

    cluster.env.remove("FaunaRestore", "queued")
    cluster.reconcile()
    assert "named" not in unexpired(cluster)


def test_older_backup_does_not_stand_in_for_a_lost_newest_one() -> None:
    cluster = ArchivedCluster()
    add_backup(cluster, "older", -3600)
    add_backup(cluster, "newest", -60)
    cluster.recovery = {"reason": "", "windows": windows((-3600, -3600))}

    cluster.reconcile()

    assert "BackupDamaged" == cluster.condition("Recoverable")["reason"]
    assert "FaunaBackup newest" in cluster.condition("Recoverable")["message"]


def test_base_backups_are_kept_while_the_store_has_some_that_need_another_key() -> None:
    """They are in no range, but the right key makes them usable again."""
    cluster = ArchivedCluster(archive=ENABLED)
    for number in range(HISTORY_MAX):
        add_backup(cluster, f"new-{number}", -100, base=True)
    add_backup(cluster, "old-key", -9000, base=True)
    cluster.recovery = {"reason": "", "windows": windows((-100, 0)), "needs_other_keys": True}

    cluster.reconcile()

    assert "old-key" in unexpired(cluster)


def test_base_backup_in_an_archive_storage_class_is_kept() -> None:
    """It is in no range, but its retrieval makes it usable again."""
    cluster = ArchivedCluster(archive=ENABLED)
    for number in range(HISTORY_MAX):
        add_backup(cluster, f"new-{number}", -100, base=True)
    for name in ("cold", "lost"):
        add_backup(cluster, name, -9000, base=True, backupID=name)
    cluster.recovery = {"reason": "", "windows": windows((-100, 0)), "archived_backups": ["cold"]}

    cluster.reconcile()

    assert {"cold"} == {"cold", "lost"}.intersection(unexpired(cluster))


def test_missed_reports_change_the_conditions_only_if_they_persist() -> None:
    cluster = healthy()
    cluster.recovery = None

    for expected in (ARCHIVE_CONDITIONS, ARCHIVE_CONDITIONS, ()):
        cluster.env.now += POLL_S
        cluster.reconcile()
        assert list(expected) == true_conditions(cluster)


def restoring() -> ArchivedCluster:
    cluster = healthy()
    cluster.condition("Available").update(status="False", reason="Restoring")
    cluster.status.update(incarnation=2, bootstrapped=True)
    cluster.status["internal"].update(bootstrapMemberID=1, nextMemberID=7)
    return cluster


def faults_after(cluster: ArchivedCluster, recovery: dict[str, Any] | None) -> list[str]:
    """Reconcile with a report, and return the false conditions and all Warnings so far."""
    cluster.recovery = recovery
    cluster.reconcile()
    events = [cluster.env.objects["Event", name] for name in named(cluster, "Event")]
    false = [kind for kind in ARCHIVE_CONDITIONS if cluster.condition(kind)["status"] == "False"]
    return false + [event["reason"] for event in events if event["type"] == "Warning"]


def enable_writes(cluster: ArchivedCluster, **backup_status: str) -> None:
    add_backup(cluster, f"{CLUSTER}-{CLUSTER_ID[:8]}-2-base", 0, base=True, **backup_status)
    cluster.condition("Available").update(status="True", reason="QuorumHealthy")


def test_restore_is_no_fault_of_the_store_until_its_check_is_overdue() -> None:
    cluster = restoring()
    unchecked = {"reason": "NotChecked"}
    for recovery in (cluster.recovery, {"reason": "ArchiveLagging"}, unchecked, NO_BACKUP):
        assert [] == faults_after(cluster, recovery)
        assert [] == faults_after(cluster, None)
        assert "Restoring" == cluster.condition("Recoverable")["reason"]

    enable_writes(cluster)
    assert [] == faults_after(cluster, unchecked)

    cluster.env.now += RESTORE_CHECK_S_MAX
    assert ["Recoverable"] == faults_after(cluster, unchecked)


def test_writes_before_the_base_backup_are_not_recoverable_but_cause_no_warning() -> None:
    cluster = restoring()
    assert [] == faults_after(cluster, NO_BACKUP)

    enable_writes(cluster, completedAt="")

    assert ["Recoverable"] == faults_after(cluster, NO_BACKUP)


@pytest.mark.parametrize(
    "reason", ["StoreUnavailable", "BackupDamaged", "ArchiveGap", "ArchiveDamaged"]
)
def test_fault_of_the_store_is_reported_during_a_restore(reason: str) -> None:
    assert {"Recoverable", "NotRecoverable"} <= set(faults_after(restoring(), {"reason": reason}))
