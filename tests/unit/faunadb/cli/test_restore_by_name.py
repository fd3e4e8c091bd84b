"""Tests of `faunadb backup list`, and of `faunadb backup restore` without IDs."""

import json
import signal
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest
from click.testing import CliRunner, Result

from faunadb.backup import replay
from faunadb.backup.archive_format import Range, gap_key
from faunadb.backup.catalog import read_catalog
from faunadb.backup.create import BackupContext
from faunadb.backup.manifest import Manifest
from faunadb.backup.progress import Progress
from faunadb.backup.stores.object_store import FolderObjectStore, StoreFailed, Subfolder
from faunadb.backup.verify import find_manifest
from faunadb.cli.backup.run import _check_archive
from faunadb.cli.backup.verify_archive import Verification
from faunadb.cli.main import commands
from faunadb.cli.results import BackupResult
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.job_results import example


@pytest.fixture
def orders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> History:
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    monkeypatch.setattr(time, "time_ns", lambda: minute(3.5) * 1000)
    history = History(FolderObjectStore(tmp_path / "store"))
    history.write(1, 2).backup("b2", 2.5)
    history.write(3).archive(1, 4)
    return history


def run(tmp_path: Path, *arguments: str) -> Result:
    store = f"--store=file://{tmp_path}/store"
    return CliRunner().invoke(commands, ["backup", *arguments, store], catch_exceptions=False)


def restore(tmp_path: Path, *arguments: str) -> Result:
    identity = (f"--cluster-id={'ab' * 16}", "--incarnation=1", "--member-id=1", "--name=m1")
    return run(tmp_path, "restore", f"--data-dir={tmp_path}/data", *identity, *arguments)


def overwrite(history: History, key: str) -> None:
    """Damage an object without changing its size."""
    history.objects.put(key, bytes(len(history.objects.get(key, 10**6))))


def result(outcome: Result) -> Any:
    assert 0 == outcome.exit_code, outcome.output
    return json.loads(outcome.stdout)


@pytest.mark.usefixtures("orders")
def test_listing_shows_name_time_size_and_recoverable_range(tmp_path: Path) -> None:
    lines = [line.split() for line in run(tmp_path, "list").stdout.splitlines()]

    assert ["shop/orders", "b2", "2027-01-15T08:02:30Z"] == lines[1][:3]
    assert lines[1][3].endswith("B")
    times = ["2027-01-15T08:02:00Z", "2027-01-15T08:03:00Z"]
    assert ["shop/orders", *times, "latest", f"{CLUSTER_ID}/1"] == lines[4]
    assert [] == result(run(tmp_path, "list", "users", "-o", "json"))["timelines"]


def test_retry_restores_the_point_that_the_first_attempt_selected(
    tmp_path: Path, orders: History
) -> None:
    """The first attempt fails on a damaged segment. The store then gains later data."""
    overwrite(orders, orders.archive(1, 4))
    orders.write(4).archive(5, 5)
    assert 78 == restore(tmp_path, "--from-cluster=orders").exit_code
    orders.archive(1, 4)
    orders.write(5).backup("b5", 5.5)

    for _ in range(2):  # the second run finds the completed restore
        restored = result(restore(tmp_path, "--from-cluster=orders"))
        assert ("b2", minute(4)) == (restored["backup_id"], restored["txn_ts"])
    latest = result(restore(tmp_path, "--target-time=latest", "--dry-run"))
    assert ("b5", CLUSTER_ID) == (latest["backup_id"], latest["from_cluster_id"])


@pytest.mark.parametrize("mode", [("--dry-run",), ()])
def test_corrupt_backup_is_skipped_unless_it_is_named_or_the_only_one(
    tmp_path: Path, orders: History, mode: tuple[str, ...]
) -> None:
    part = orders.backup("b3", 3.5)
    overwrite(orders, part)
    by_id = (f"--from-cluster-id={CLUSTER_ID}", "--backup-id=b3", "--dry-run")
    for arguments in (by_id, ("--backup-id=b3", *mode)):
        refused = restore(tmp_path, *arguments)
        assert (78, True) == (refused.exit_code, part in refused.output)

    restored = result(restore(tmp_path, *mode))

    assert ("b2", minute(3)) == (restored["backup_id"], restored["txn_ts"])
    assert ["incomplete or damaged backups were skipped: b3"] == restored["warnings"]
    overwrite(orders, orders.backup("b2", 2.5))
    assert 78 == restore(tmp_path, "--dry-run").exit_code


@pytest.mark.parametrize("mode", [("--dry-run",), ()])
@pytest.mark.parametrize(
    ("now", "target", "is_reported"),
    [(9.5, "latest", False), (11, "latest", True), (11, "2027-01-15T08:03:00Z", False)],
)
def test_latest_reports_the_end_of_an_archive_that_has_stopped(
    tmp_path, orders, monkeypatch, *, mode, now, target, is_reported
) -> None:
    orders.read_point(4, 9)
    monkeypatch.setattr(time, "time_ns", lambda: minute(now) * 1000)

    restored = result(restore(tmp_path, f"--target-time={target}", *mode))

    assert is_reported == ("ends at 2027-01-15T08:09:00Z" in str(restored.get("warnings")))


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize(
    ("time", "index", "last"),
    [("latest", 4, 3), ("2027-01-15T08:03:00Z", None, 3), ("2027-01-15T13:32:30+05:30", None, 2)],
)
def test_dry_run_reports_an_index_as_the_target_only_for_latest(
    tmp_path: Path, time: str, index: int | None, last: int
) -> None:
    trial = result(restore(tmp_path, f"--target-time={time}", "--dry-run"))

    assert (index, minute(last)) == (trial["target_index"], trial["txn_ts"])


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize("time", ["0001-01-01T00:00:00+01:00", "9999-12-31T23:59:59-01:00"])
def test_time_beyond_the_calendar_is_a_usage_error(tmp_path: Path, time: str) -> None:
    assert 64 == restore(tmp_path, f"--target-time={time}", "--dry-run").exit_code


@pytest.mark.usefixtures("orders")
def test_backup_id_alone_replays_nothing_unless_latest_is_requested(tmp_path: Path) -> None:
    alone = restore(tmp_path, "--backup-id=b2", "--dry-run")
    latest = restore(tmp_path, "--backup-id=b2", "--target-time=latest")

    assert [minute(2), minute(3)] == [result(each)["txn_ts"] for each in (alone, latest)]


def test_copy_is_listed_and_restored_from_its_subfolder(tmp_path: Path, orders: History) -> None:
    """Its backup has the same cluster ID and backup ID as the original's."""
    store = Subfolder(orders.objects, "copy-0123abcd")
    copy = History(store, "staging/orders", incarnation=2, log=list(orders.log))
    copy.write(10).backup("b2", 10.5)
    copy.write(11).archive(5, 6)

    assert f"{CLUSTER_ID}/2 in copy-0123abcd" in run(tmp_path, "list").stdout
    trial = result(restore(tmp_path, "--from-cluster=staging/orders", "--dry-run"))
    assert ("copy-0123abcd", minute(11)) == (trial["subfolder"], trial["txn_ts"])
    for _ in range(2):  # the second run finds the completed restore
        assert minute(11) == result(restore(tmp_path, "--from-cluster=staging/orders"))["txn_ts"]


def damage(history: History, key: str, how: str) -> None:
    data = bytes(history.objects.get(key, 10**6))
    if how == "deleted":
        history.objects.delete(key)
    else:
        history.objects.put(key, data[:-9] if how == "truncated" else b"\0" + data[1:])


@pytest.mark.parametrize("how", ["flipped", "truncated", "deleted"])
def test_latest_without_the_newest_backup_needs_consent(
    tmp_path: Path, orders: History, how: str
) -> None:
    damage(orders, orders.write(4).backup("b4", 4.5), how)

    refused = restore(tmp_path, "--dry-run")

    assert refused.exit_code in (64, 78)
    assert "can be restored is 2027-01-15T08:03:00Z" in refused.output
    assert minute(3) == result(restore(tmp_path, "--dry-run", "--accept-data-loss"))["txn_ts"]


@pytest.mark.parametrize("how", ["flipped", "truncated", "deleted"])
def test_failure_at_a_segment_names_a_time_that_can_be_restored(
    tmp_path: Path, orders: History, how: str
) -> None:
    damage(orders, orders.write(4).archive(5, 5), how)
    orders.write(5).archive(6, 6)
    last_good = "2027-01-15T08:03:00Z"

    refused = restore(tmp_path, "--dry-run")

    assert refused.exit_code in (64, 78)
    assert last_good in refused.output
    assert minute(3) == result(restore(tmp_path, "--dry-run", "--accept-data-loss"))["txn_ts"]
    assert minute(3) == result(restore(tmp_path, f"--target-time={last_good}"))["txn_ts"]


def test_latest_needs_consent_after_a_recorded_gap_at_the_end(
    tmp_path: Path, orders: History
) -> None:
    folder, gap = orders.write(4).archive(5, 5).rpartition("/")[0], Range(6, 9)
    orders.objects.put(gap_key(folder, gap), b"{}")

    refused = restore(tmp_path, "--dry-run")

    assert 64 == refused.exit_code
    assert "entries 6 to 9 are missing in the archive (a recorded gap)" in refused.output
    assert minute(4) == result(restore(tmp_path, "--dry-run", "--accept-data-loss"))["txn_ts"]


@pytest.mark.parametrize("remains", ["part", "segment", "part and segment"])
@pytest.mark.parametrize("how", ["flipped", "truncated", "deleted"])
def test_consent_does_not_select_an_older_cluster(
    tmp_path: Path, orders: History, how: str, remains: str
) -> None:
    newer = History(orders.objects, cluster_id="0a" * 16).write(30)
    part = newer.backup("only", 31)
    if "segment" in remains:
        newer.archive(1, 2)
    if "part" not in remains:
        orders.objects.delete(part)
    damage(orders, f"{'0a' * 16}/only/manifest.json", how)

    found = run(tmp_path, "find-cluster", "shop/orders", "--watch=0", "--for-restore")
    assert '"restorable"' not in found.stdout
    assert 64 == restore(tmp_path, "--dry-run", "--accept-data-loss").exit_code
    by_id = result(restore(tmp_path, "--dry-run", f"--from-cluster-id={CLUSTER_ID}"))
    assert minute(3) == by_id["txn_ts"]


VERIFY = ("verify", f"--cluster-id={CLUSTER_ID}", "--backup-id=b2", "--restore")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("how", ["flipped", "truncated", "deleted"])
@pytest.mark.parametrize("kind", ["part", "segment"])
def test_verification_finds_damage_and_latest_then_avoids_it(
    tmp_path: Path, orders: History, kind: str, how: str
) -> None:
    keys = {"part": orders.backup("b3", 3.5), "segment": orders.write(4).archive(5, 5)}
    orders.write(5).archive(6, 6)
    assert 1 == result(run(tmp_path, *VERIFY))["hashes_compared"]
    damage(orders, keys[kind], how)

    assert 78 == run(tmp_path, *VERIFY).exit_code
    assert 0 == run(tmp_path, *VERIFY, "--skip-archive").exit_code

    latest = result(restore(tmp_path, "--dry-run", "--accept-data-loss"))
    assert minute(5 if kind == "part" else 3) == latest["txn_ts"]


@pytest.mark.sampled(3)
@pytest.mark.parametrize("how", ["flipped", "truncated"])
@pytest.mark.parametrize("damaged", [[0], [1], [2], [1, 2]])
def test_verified_damage_stays_known_when_the_archive_grows(
    tmp_path: Path, orders: History, how: str, damaged: list[int]
) -> None:
    """The catalog reads only the end of the archive, so it relies on the record afterwards."""
    segments = [orders.write(number).archive(number + 1, number + 1) for number in (4, 5, 6)]
    for position in damaged:
        damage(orders, segments[position], how)
    for _ in range(2):
        assert 78 == run(tmp_path, *VERIFY).exit_code

    orders.write(7).archive(8, 8)

    (timeline,) = read_catalog(orders.objects, CLUSTER_ID).timelines
    assert minute(3 + damaged[0]) == timeline.backups[0].last_ts


@pytest.mark.parametrize(
    ("damaged", "intact"), [([(5, 5), (5, 6)], []), ([(4, 7), (6, 6)], [(5, 5), (7, 7)])]
)
def test_damage_record_does_not_open_an_unverified_path(
    tmp_path: Path, orders: History, damaged: list[tuple[int, int]], intact: list[tuple[int, int]]
) -> None:
    """The segments overlap, so others take the place of one that is recorded as damaged."""
    orders.write(4, 5, 6)
    for each in intact:
        orders.archive(*each)
    keys = [orders.archive(*each) for each in damaged]
    for key in keys:
        damage(orders, key, "flipped")

    assert 78 == run(tmp_path, *VERIFY).exit_code
    assert all((tmp_path / "store" / f"{key}.damaged").exists() for key in keys)


def test_damaged_last_segment_is_reported_with_a_read_only_store(
    orders: History, monkeypatch: pytest.MonkeyPatch
) -> None:
    damage(orders, orders.write(4).archive(5, 5), "flipped")
    orders.backup("b4", 4.5)
    monkeypatch.setattr(FolderObjectStore, "put", Mock(side_effect=PermissionError))

    assert "Damaged" == check(orders, "b4")


def test_verification_finds_an_archive_with_another_history(
    tmp_path: Path, orders: History
) -> None:
    History(orders.objects, log=list(orders.log)).write(3.9).archive(5, 5)
    orders.write(4).backup("b4", 4.5)

    assert 78 == run(tmp_path, *VERIFY).exit_code


def back_up(tmp_path: Path, orders: History, monkeypatch: pytest.MonkeyPatch) -> Result:
    """Run `faunadb backup create` with an archive check. `orders` stands in for the members."""

    def make_backup(*_: object) -> Manifest | None:
        orders.backup("new", 20)
        return find_manifest(orders.objects, CLUSTER_ID, "new")

    monkeypatch.setattr("faunadb.cli.backup.run.make_backup", make_backup)
    source = ("--members=m1:1", f"--tls-dir={tmp_path}", f"--cluster-id={CLUSTER_ID}")
    until = "--verify-archive-until=2100-01-01T00:00:00Z"
    return run(tmp_path, "create", *source, "--backup-id=new", until)


@pytest.mark.parametrize(("damaged", "verdict"), [(0, "Intact"), (1, "Damaged"), (2, "Damaged")])
def test_backup_checks_the_archive_since_two_backups_and_succeeds(
    tmp_path: Path, orders: History, monkeypatch: pytest.MonkeyPatch, damaged: int, verdict: str
) -> None:
    segments = []
    for index in (5, 6, 7):
        segments.append(orders.write(index).archive(index, index))
        if index < 7:
            orders.backup(f"b{index}", index + 0.5)
    damage(orders, segments[damaged], "flipped")

    assert verdict == result(back_up(tmp_path, orders, monkeypatch))["archive"]
    assert "Incomplete" == result(back_up(tmp_path, orders, monkeypatch))["archive"]  # a retry


def check(orders: History, backup_id: str) -> str:
    context = BackupContext(orders.objects, Progress(Mock()), bytes)
    return Verification(context, CLUSTER_ID, None, uses_markers=True).check_recent(backup_id)[0]


@pytest.mark.parametrize(
    ("archived", "replayed"), [("before", [6]), ("during", [6]), ("after", [5, 6])]
)
def test_check_replays_only_the_entries_after_the_last_compared_backup(
    orders: History, monkeypatch: pytest.MonkeyPatch, archived: str, replayed: list[int]
) -> None:
    def archive(moment: str) -> None:
        if moment == archived:
            orders.archive(5, 5)

    clock = SimpleNamespace(sleep=lambda _: archive("during"))
    monkeypatch.setattr("faunadb.cli.backup.verify_archive.time", clock)
    orders.write(5).backup("b5", 5.5)
    archive("before")
    assert "Intact" == check(orders, "b5")
    archive("after")
    orders.write(6).archive(6, 6)
    orders.backup("b6", 6.5)
    monkeypatch.setattr(replay, "apply", apply := Mock(wraps=replay.apply))

    assert "Intact" == check(orders, "b6")
    indexes = [each.last for call in apply.call_args_list for each in call.args[0].path]
    assert replayed == [index for index in indexes if index >= 5]


@pytest.mark.parametrize("damaged", range(1, 4))
def test_check_finds_later_damage_to_objects_that_it_does_not_replay(
    orders: History, damaged: int
) -> None:
    keys = []
    for index in (5, 6):
        keys.append(orders.write(index).archive(index, index))
        keys.append(orders.backup(f"b{index}", index + 0.5))
        assert "Intact" == check(orders, f"b{index}")
    orders.write(7).archive(7, 7)
    orders.backup("b7", 7.5)
    damage(orders, keys[damaged], "flipped")

    assert "Damaged" == check(orders, "b7")


@pytest.mark.parametrize("error", [StoreFailed("down"), OSError("disk full"), MemoryError()])
def test_failed_archive_check_does_not_fail_the_backup(
    tmp_path: Path, orders: History, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    monkeypatch.setattr("faunadb.backup.replay.apply", Mock(side_effect=error))

    assert "Incomplete" == result(back_up(tmp_path, orders, monkeypatch))["archive"]


def test_blocked_archive_check_reports_the_backup_and_exits_with_0(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    exited = threading.Event()
    exit_ = Mock(side_effect=lambda _: exited.set())
    monkeypatch.setattr("os._exit", exit_)

    taken = msgspec.convert(example("backup", backup_id="new"), BackupResult)
    verification = Verification(BackupContext(Mock(), Mock(), bytes), CLUSTER_ID, None)
    monkeypatch.setattr(verification, "check_recent", lambda _: (str(exited.wait(60)), ""))
    _check_archive(taken, verification, 0.001)

    exit_.assert_called_once_with(0)
    reported = json.loads(capsys.readouterr().out)
    assert ("new", "Incomplete") == (reported["backup_id"], reported["archive"])


def test_time_after_a_named_base_backup_warns_that_cluster_time_was_ahead(
    tmp_path: Path, orders: History
) -> None:
    restored = orders.restored_to(3)
    restored.backup("base", 10, is_open=False)
    restored.write(11, 12).archive(4, 5)
    named = f"--from-cluster-id={CLUSTER_ID}", "--backup-id=base"

    found = result(restore(tmp_path, "--dry-run", *named, "--target-time=2027-01-15T08:11:30Z"))

    assert ["ahead of the wall clock" in text for text in found["warnings"]] == [True]


def find(tmp_path: Path, name: str, *arguments: str) -> Any:
    return result(run(tmp_path, "find-cluster", name, "--watch=0", *arguments))


@pytest.mark.usefixtures("orders")
def test_namesake_is_found_only_in_its_own_namespace(tmp_path: Path) -> None:
    assert "absent" == find(tmp_path, "bank/orders")["state"]
    assert CLUSTER_ID in find(tmp_path, "shop/orders")["detail"]
    source = find(tmp_path, "shop/orders", "--for-restore")["source"]
    assert ("b2", "2027-01-15T08:03:00Z") == (source["backupID"], source["time"])


def test_unreadable_manifest_is_not_taken_for_an_empty_store(
    tmp_path: Path, orders: History
) -> None:
    overwrite(orders, f"{CLUSTER_ID}/b2/manifest.json")

    assert 0 != run(tmp_path, "find-cluster", "shop/orders").exit_code


def test_namesake_that_is_still_archiving_is_not_restored(
    tmp_path: Path, orders: History, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = SimpleNamespace(sleep=lambda _: orders.write(4).archive(5, 5))
    monkeypatch.setattr("faunadb.cli.backup.namesakes.time", clock)

    assert "archiving" == find(tmp_path, "shop/orders", "--for-restore")["state"]


def test_namesake_is_restored_from_another_backup_if_one_is_damaged(
    tmp_path: Path, orders: History
) -> None:
    overwrite(orders, orders.backup("b3", 3.5))

    source = find(tmp_path, "shop/orders", "--for-restore")["source"]

    assert ("b2", "2027-01-15T08:03:00Z") == (source["backupID"], source["time"])


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("none", ""),
        ("replaceable backup", ""),
        ("gap", "entries 5 to 5 are missing"),
        ("last segment", "is damaged"),
        ("earlier segment", "stops before a damaged segment"),
        ("last backup", "skipped: b4"),
    ],
)
def test_namesake_reports_the_writes_that_its_restore_leaves_out(
    tmp_path: Path, orders: History, fault: str, cause: str
) -> None:
    if fault == "replaceable backup":
        overwrite(orders, orders.backup("b3", 3.5))
    elif fault == "last backup":
        overwrite(orders, orders.write(4).backup("b4", 4.5))
    elif fault == "gap":
        orders.write(4, 5).archive(6, 6)
    elif "segment" in fault:
        overwrite(orders, orders.write(4).archive(5, 5))
    if fault == "earlier segment":
        orders.write(5).archive(6, 6)

    found = find(tmp_path, "shop/orders", "--for-restore")

    assert "2027-01-15T08:03:00Z" == found["source"]["time"]
    assert bool(cause) == bool(found["loss"])
    assert cause in found["loss"]


def test_namesake_is_restored_up_to_a_damaged_segment(tmp_path: Path, orders: History) -> None:
    overwrite(orders, orders.write(4).archive(5, 5))

    assert 4 == find(tmp_path, "shop/orders", "--for-restore")["source"]["index"]


def test_second_disaster_restores_the_successor_or_nothing(tmp_path: Path, orders: History) -> None:
    successor = History(orders.objects, cluster_id="0a" * 16, log=list(orders.log))
    part = successor.backup("base", 30, is_open=False)
    successor.write(31).archive(5, 5)

    source = find(tmp_path, "shop/orders", "--for-restore")["source"]
    assert ("0a" * 16, "2027-01-15T08:31:00Z") == (source["clusterID"], source["time"])

    overwrite(successor, part)
    assert "failed" == find(tmp_path, "shop/orders", "--for-restore")["state"]


@pytest.mark.usefixtures("orders")
def test_store_without_a_namesake_is_not_watched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("faunadb.cli.backup.namesakes.time", SimpleNamespace(sleep=pytest.fail))

    assert "absent" == find(tmp_path, "shop/users", "--for-restore")["state"]


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize("method", ["list", "get"])
def test_store_outage_is_not_taken_for_an_empty_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    monkeypatch.setattr(FolderObjectStore, method, Mock(side_effect=StoreFailed("timed out")))

    outcome = run(tmp_path, "find-cluster", "shop/orders")

    assert (74, True) == (outcome.exit_code, "timed out" in outcome.output)
