"""Tests of a cluster's estimated recovery time, and of the backups that keep it within a target."""

import itertools
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest

from fauna_operator.controllers.archive.reconciler import POLL_S, ROUTINE_WRITE_S, SETTLING_S
from fauna_operator.controllers.archive.recovery_time import BACKOFF_S_MAX, INTERVAL_S_MIN
from fauna_operator.errors import Stale
from fauna_operator.model.api.units import epoch, iso, seconds
from fauna_operator.model.objects import Manifest
from support.k8s.copies import deep_copy
from support.k8s.fake_archiver import ArchivedCluster
from support.k8s.fake_jobs import CLUSTER_ID, STORAGE, backup
from support.k8s.stores import store_ref

DATA = {"pairs": 10**6, "bytes": 10**9}
MEASURED = {"restore": {**DATA, "duration": "10s"}}
FIRST = "orders-auto-1"


class Timed(ArchivedCluster):
    """A recoverable cluster whose backup `first` has measured a restore of ten seconds."""

    def __init__(self, target: str = "", measurements: Manifest | None = MEASURED) -> None:
        super().__init__(archive={"enabled": True})
        self.spec["backup"] |= {"recoveryTimeTarget": target} if target else {}
        self.env.put(backup("first"))
        self.complete("first", measurements=measurements)
        self.wait(ROUTINE_WRITE_S * 3)

    @property
    def time(self) -> Manifest:
        return dict(self.status["backup"].get("recoveryTime", {}))

    @property
    def automatic(self) -> list[str]:
        found = (name for kind, name in self.env.objects if kind == "FaunaBackup")
        return [name for name in found if "-auto-" in name]

    @property
    def unexpired(self) -> list[str]:
        return [name for name in self.automatic if not self.env.status(name).get("expired")]

    def replay(self, entries: int, *needed: str) -> None:
        """Let the archiver report this many small entries after the newest backup."""
        log = {"entries": entries, "pairs": entries, "bytes": 100 * entries}
        self.recovery = {
            "reason": "",
            "windows": [[1, 2]],
            "latest": {"backup": DATA, "log": log},
            "needed_backups": ["first", *needed],
            "replaceable_backups": sorted(set(self.automatic) - set(needed)),
        }

    def end(self, name: str, **status: Any) -> None:
        times = dict.fromkeys(("startedAt", "completedAt"), iso(self.env.now))
        record = {"backupID": name, "clusterID": CLUSTER_ID, "storage": STORAGE, **times, **status}
        self.env.objects["FaunaBackup", name]["status"] = record

    def complete(self, name: str, measurements: Manifest | None = MEASURED) -> None:
        self.end(name, verifiedAt=iso(self.env.now), measurements=measurements)
        self.replay(0)

    def wait(self, duration_s: float = POLL_S) -> None:
        self.env.now += duration_s
        self.reconcile()


def due(target: str = "5m") -> Timed:
    """Return a cluster whose next reconcile finds too much log."""
    cluster = Timed(target)
    cluster.replay(10**8)
    return cluster


def test_estimate_names_its_measurement_and_grows_with_the_log() -> None:
    cluster = Timed()
    before = cluster.time
    cluster.replay(10**7)
    cluster.wait()

    assert "first" == before["measuredBy"]
    assert cluster.env.status("first")["verifiedAt"] == before["measuredTime"]
    assert before["estimate"] == before["afterBackup"] == cluster.time["afterBackup"]
    assert seconds(cluster.time["estimate"]) > 2 * seconds(before["estimate"])
    assert [] == cluster.automatic


@pytest.mark.parametrize(
    "status",
    [
        {"verifiedAt": iso(0)},
        {"measurements": MEASURED},
        {"measurements": MEASURED, "verifiedAt": iso(0), "error": "it failed"},
        {"measurements": MEASURED, "verifiedAt": iso(0), "clusterID": "0" * 32},
    ],
    ids=["unmeasured", "unverified", "failed", "another cluster"],
)
def test_estimate_is_unknown_without_a_measurement(status: Manifest) -> None:
    cluster = Timed()
    cluster.end("first", **status)
    cluster.wait()

    assert {} == cluster.time


def test_estimate_outlasts_the_archiver_but_not_the_backups_or_the_store() -> None:
    cluster = Timed()
    before = cluster.time
    cluster.recovery = None
    cluster.wait(600)
    assert before == cluster.time

    cluster.recovery = {"reason": "NoBackup", "windows": [[1, 2]]}  # as on a new timeline
    cluster.wait()
    assert {} == cluster.time

    cluster.replay(0)
    cluster.wait()
    assert before == cluster.time

    cluster.spec["backup"]["storeRef"] = store_ref({"s3": {**STORAGE["s3"], "prefix": "other"}})
    cluster.wait()
    assert {} == cluster.time


def test_measured_restore_is_preferred_to_a_later_read() -> None:
    cluster = Timed()
    cluster.env.put(backup("second"))
    cluster.complete("second", {"read": {**DATA, "duration": "1s"}})
    cluster.wait()

    assert "first" == cluster.time["measuredBy"]


def test_slowly_growing_estimate_is_written_once_a_minute() -> None:
    cluster = Timed()
    cluster.wait(SETTLING_S)
    versions = set()
    for step in range(1, 9):
        cluster.replay(step * 50_000)
        cluster.wait()
        versions.add(cluster.env.objects["FaunaCluster", "orders"]["metadata"]["resourceVersion"])

    assert len(versions) <= 1 + 8 * POLL_S / ROUTINE_WRITE_S


@pytest.mark.slow
def test_target_holds_under_a_steady_load_and_two_backups_are_kept() -> None:
    cluster = Timed("5m")
    entries, highest_s = 0, 0.0
    while len(cluster.automatic) < 4:
        entries += 300_000
        cluster.replay(entries)
        cluster.wait()
        highest_s = max(highest_s, seconds(cluster.time["estimate"]))
        for name in cluster.automatic:
            created = cluster.env.objects["FaunaBackup", name]["metadata"]["creationTimestamp"]
            if not cluster.env.status(name) and cluster.env.now - epoch(created) >= 2 * POLL_S:
                cluster.complete(name)
                entries = 600_000  # the writes since its snapshot

    assert 200 < highest_s <= 300
    assert cluster.automatic[1:] == cluster.unexpired  # The last one has not completed.
    assert "Restore" == cluster.env.objects["FaunaBackup", FIRST]["spec"]["verify"]
    assert not cluster.env.status("first").get("expired")


def test_backup_that_the_check_has_not_found_is_kept() -> None:
    cluster = Timed("5m")
    while len(cluster.automatic) < 4:
        cluster.replay(30_000_000)
        cluster.recovery["replaceable_backups"] = cluster.automatic[1:]
        cluster.wait()
        for name in cluster.automatic:
            if not cluster.env.status(name):
                cluster.complete(name)
    assert FIRST in cluster.unexpired

    cluster.replay(0)
    cluster.wait()
    assert FIRST not in cluster.unexpired


@pytest.mark.parametrize("measurements", [None, {"read": {**DATA, "duration": "1h"}}])
def test_target_takes_one_backup_to_measure_a_restore(measurements: Manifest | None) -> None:
    cluster = Timed("5m", measurements)
    assert [FIRST] == cluster.automatic
    assert "True" == cluster.condition("BackupHealthy")["status"]

    cluster.complete(FIRST)
    cluster.wait(2 * BACKOFF_S_MAX)

    assert ([FIRST], FIRST) == (cluster.automatic, cluster.time["measuredBy"])


EXEMPTIONS: dict[str, Callable[[Timed], object]] = {
    "hibernated": lambda each: each.spec.update(hibernated=True),
    "paused": lambda each: each.spec.update(paused=True),
    "standby": lambda each: each.status.update(role="Standby"),
    "in a restore": lambda each: each.status.update(recovery={"restore": "back"}),
    "unavailable": lambda each: each.condition("Available").update(status="False"),
    "closed after a restore": lambda each: each.condition("Available").update(reason="Restoring"),
    "on a timeline that is not checked": lambda each: each.status.update(incarnation=2),
    "without a report": lambda each: setattr(each, "recovery", None),
    "during another backup": lambda each: each.env.put(
        {**backup("other"), "status": {"startedAt": iso(each.env.now)}}
    ),
}


@pytest.mark.parametrize("state", EXEMPTIONS)
def test_no_backup_is_taken(state: str) -> None:
    cluster = due()
    EXEMPTIONS[state](cluster)
    cluster.wait()

    assert [] == cluster.automatic


@pytest.mark.parametrize("loses_status", [False, True])
@pytest.mark.parametrize("misses_backup", [False, True])
def test_restart_with_a_stale_observation_creates_no_second_backup(
    monkeypatch: pytest.MonkeyPatch, *, loses_status: bool, misses_backup: bool
) -> None:
    cluster = due()
    earlier = deep_copy(cluster.status)
    cluster.wait()
    assert [FIRST] == cluster.automatic
    find = cluster.env.find

    async def stale_find(*arguments: Any) -> list[Manifest]:
        return [each for each in await find(*arguments) if each["metadata"]["name"] != FIRST]

    if loses_status:
        cluster.env.objects["FaunaCluster", "orders"]["status"] = earlier
    if misses_backup:
        monkeypatch.setattr(cluster.env, "find", stale_find)
    cluster.restart_operator()
    with suppress(Stale):
        cluster.wait()
    cluster.wait()

    assert [FIRST] == cluster.automatic


def test_report_from_before_a_backup_causes_no_second_one() -> None:
    cluster = due()
    cluster.wait()
    stale = {**(cluster.recovery or {}), "checked_us": int(cluster.env.now * 1e6)}
    cluster.env.now += 10
    cluster.complete(FIRST)
    cluster.recovery = stale
    cluster.wait(600)

    assert [FIRST] == cluster.automatic


def pauses_s(cluster: Timed, end: Callable[[str], None], count: int) -> list[float]:
    """Return the times between attempts, if `end` ends each at once."""
    starts: list[float] = []
    while len(starts) <= count:
        cluster.replay(10**8)
        cluster.wait(INTERVAL_S_MIN)
        if (name := f"orders-auto-{len(starts) + 1}") in cluster.automatic:
            starts.append(cluster.env.now)
            end(name)
            cluster.restart_operator()
    return [later - earlier for earlier, later in itertools.pairwise(starts)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("outcome", ["fails", "is deleted", "is outrun by writes"])
def test_delay_doubles_after_each_backup_that(outcome: str) -> None:
    cluster = Timed("5m")
    ends: dict[str, Callable[[str], None]] = {
        "fails": lambda name: cluster.end(name, error="no space"),
        "is deleted": lambda name: cluster.env.remove("FaunaBackup", name),
        "is outrun by writes": cluster.complete,
    }

    assert [120, 240, 480] == pauses_s(cluster, ends[outcome], 3)
    assert len(cluster.unexpired) <= 3


def test_backups_that_meet_the_target_keep_the_minimum_interval() -> None:
    cluster = due()
    cluster.wait()
    cluster.complete(FIRST)
    cluster.wait(1)
    cluster.replay(10**8)
    cluster.wait(INTERVAL_S_MIN - 2)
    assert [FIRST] == cluster.automatic

    cluster.wait(1)
    assert 2 == len(cluster.automatic)


@pytest.mark.parametrize("change", ["target", "measurement"])
def test_operator_gives_up_until_a_change_of_the(change: str) -> None:
    cluster = due("1m")
    cluster.wait(2 * BACKOFF_S_MAX)
    health = cluster.condition("BackupHealthy")
    assert ("False", "RecoveryTimeUnreachable") == (health["status"], health["reason"])
    assert cluster.time["afterBackup"] in health["message"]
    assert "True" == cluster.condition("Recoverable")["status"]
    assert [] == cluster.automatic

    if change == "target":
        cluster.spec["backup"]["recoveryTimeTarget"] = "5m"
    else:
        cluster.env.status("first")["measurements"] = {"restore": {**DATA, "duration": "1s"}}
    cluster.wait()

    assert "True" == cluster.condition("BackupHealthy")["status"]
    assert [FIRST] == cluster.automatic


def test_backup_stays_while_a_recoverable_time_depends_on_it() -> None:
    cluster = Timed("5m")
    pauses_s(cluster, cluster.complete, 1)
    for number in (3, 4):
        manifest = deep_copy(cluster.env.objects["FaunaBackup", FIRST])
        manifest["metadata"]["name"] = f"orders-auto-{number}"
        cluster.env.put(manifest)
        cluster.env.now += 1
        cluster.complete(f"orders-auto-{number}")
    cluster.replay(0, FIRST)
    cluster.wait()

    assert [FIRST, "orders-auto-3", "orders-auto-4"] == cluster.unexpired


def test_backup_stays_while_a_pending_restore_names_it() -> None:
    cluster = Timed("5m")
    spec = {
        "source": {"backupRef": {"name": FIRST}},
        "target": {"inPlace": {"clusterRef": {"name": "other"}}},
    }
    cluster.env.put({"kind": "FaunaRestore", "metadata": {"name": "queued"}, "spec": spec})
    pauses_s(cluster, cluster.complete, 2)
    cluster.wait()
    assert FIRST in cluster.unexpired

    cluster.env.remove("FaunaRestore", "queued")
    cluster.wait()
    assert FIRST not in cluster.unexpired
