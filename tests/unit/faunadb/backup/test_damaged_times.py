"""Random damage to several objects, after which every listed time is compared with a restore.

The times are those in the error of `backup verify`, in `backup list`, in the archiver's report and
in the status of the FaunaCluster.
"""

import asyncio
import json
import os
import re
import signal
import tempfile
from itertools import count
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import DEFAULT, Mock

import msgspec
import pytest
from click.testing import CliRunner, Result

from faunadb.backup import replay
from faunadb.backup.archive.archiver import ArchiveStatus
from faunadb.backup.create import BackupContext
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.monitor.checker import StoreChecker
from faunadb.backup.progress import Progress
from faunadb.backup.replay import parse_time
from faunadb.backup.stores.object_store import DAMAGED, ObjectMissing, StoreFailed
from faunadb.cli.backup.verify_archive import Verification
from faunadb.cli.main import commands
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.errors import Corrupt
from faunadb.model.times import format_micros
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.effort import seeds
from support.k8s.fake_archiver import ArchivedCluster
from support.recoverability.fakes import MemoryObjectStore
from support.store import LogEntry

OVERLAPPING_DAMAGE = 16020261  # a seed that damages two encrypted segments with the same entry
WRITES = 8  # one in each minute from 1 on
TIMES = [minute(number) for number in range(1, WRITES + 1)]
IDENTITY = (f"--cluster-id={'ab' * 16}", "--incarnation=1", "--member-id=1", "--name=m1")
Windows = list[tuple[int, int]]


class Site:
    """A store with three backups, an archive of all writes, and the archiver's checker."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch, random: Random) -> None:
        self._folder = folder
        self.store = MemoryObjectStore()
        patch.setattr("faunadb.cli.backup.runner.open_store", lambda *_, **__: self.store)
        key_dir = folder / "keys" if random.random() < 0.3 else None
        self._key_options = [f"--encryption-key-dir={key_dir}"] if key_dir else []
        if key_dir:
            key_dir.mkdir()
            (key_dir / "current").write_text("11" * 32)
        self.history = history = History(EncryptedStore(self.store, key_dir))
        self.backups = [1, *sorted(random.sample(range(2, WRITES + 1), 2))]
        for number in range(1, WRITES + 1):
            history.write(number).archive(number + 1, number + 1)
            if random.random() < 0.2 and number < WRITES:  # Two archivers have overlapped.
                history.archive(number, number + 1)
            if number in self.backups:
                history.backup(f"b{number}", number + 0.5)
        status = ArchiveStatus(cluster_id=CLUSTER_ID, incarnation=1, archived_index=WRITES + 1)
        self.checker = StoreChecker(history.objects, lambda: status, archives=True)
        asyncio.run(self.checker.check())

    def damage(self, key: str, how: str) -> None:
        data = self.store.data[key]
        self.store.data[key] = data[:-1] + bytes([data[-1] ^ 1] * (how == "flipped"))

    def run(self, *arguments: str) -> Result:
        line = ["backup", *arguments, "--store=s3://backups", *self._key_options]
        return CliRunner().invoke(commands, line, catch_exceptions=False)

    def verify(self, backup: int, *options: str) -> Result:
        return self.run("verify", f"--cluster-id={CLUSTER_ID}", f"--backup-id=b{backup}", *options)

    def restore(self, time_us: int) -> Result:
        """Restore to a time, without leaving a record of damage."""
        before = dict(self.store.data)
        with tempfile.TemporaryDirectory(dir=self._folder) as data:
            target = f"--target-time={format_micros(time_us)}"
            outcome = self.run("restore", *IDENTITY, f"--data-dir={data}", target)
        self.store.data = before
        return outcome

    def restorable(self) -> list[int]:
        """Return the times that can be restored, and check that the others are called damaged."""
        found = []
        for time_us in TIMES:
            outcome = self.restore(time_us)
            if outcome.exit_code == 0:
                assert time_us == json.loads(outcome.stdout)["txn_ts"]
                found.append(time_us)
            else:
                assert re.search("damaged|authentic", error_of(outcome))
                assert "not archived yet" not in error_of(outcome)
        return found

    def listed(self) -> Windows:
        timelines = json.loads(self.run("list", "-o", "json").stdout)["timelines"]
        return parse_ranges([each for timeline in timelines for each in timeline["recoverable"]])

    def monitored(self) -> tuple[Windows, Windows]:
        """Return the times in the archiver's next report, and those in the operator's status."""
        asyncio.run(self.checker.check())
        recovery = self.checker.recovery()
        cluster = ArchivedCluster(archive={"enabled": True})
        cluster.recovery = msgspec.to_builtins(recovery) | {
            "checked_us": int(cluster.env.now * 1e6)
        }
        cluster.reconcile()
        ranges = cluster.status["backup"].get("recoverableRanges", [])
        return list(recovery.windows), parse_ranges(ranges)


def parse_ranges(ranges: list[dict[str, str]]) -> Windows:
    return [(parse_time(each["from"]), parse_time(each["to"])) for each in ranges]


def error_of(outcome: Result) -> str:
    return str(json.loads(outcome.stderr.splitlines()[-1])["detail"])


def times_in(windows: Windows) -> list[int]:
    return [each for each in TIMES if any(first <= each <= last for first, last in windows)]


def times_in_error(message: str) -> list[int]:
    (text,) = re.findall(r"the recoverable times of \S+ are ([^;]+)", message)
    ends = [each.split(" to ") for each in text.split(", ") if each != "none"]
    return times_in([(parse_time(each[0]), parse_time(each[-1])) for each in ends])


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keep the test runner's handlers
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _: None)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_writable", [True, False])
@pytest.mark.parametrize("seed", [*seeds(2, 15, 50), OVERLAPPING_DAMAGE])
def test_failed_verification_leaves_exactly_the_times_that_can_be_restored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int, is_writable: bool
) -> None:
    random = Random(seed)
    site = Site(tmp_path, monkeypatch, random)
    start = random.choice(site.backups)
    part = next(key for key in site.store.data if f"/b{start}/data-" in key)
    last_segment = max(key for key in site.store.data if "/log/" in key)
    needed = random.choice([part, last_segment if start < WRITES else part])
    victims = {needed, *random.sample(sorted(site.store.data), 2)}
    damage = {key: random.choice(["flipped", "flipped", "truncated"]) for key in sorted(victims)}
    for key, how in damage.items():
        site.damage(key, how)
    site.store.failing = set() if is_writable else {"write"}

    verified = site.verify(start, *["--restore"] * (part not in victims or seed % 2))

    assert 78 == verified.exit_code, damage
    message = error_of(verified)
    restorable = site.restorable()
    if "cannot record the damage" not in message:
        assert restorable == times_in(site.listed()), damage
    if not is_writable:
        # Only a verification reads parts, so without a record no other program knows their damage.
        if not any("/data-" in key and how == "flipped" for key, how in damage.items()):
            for windows in site.monitored():
                assert set(times_in(windows)) <= set(restorable), damage
        site.store.failing = set()
        site.verify(start, "--restore")
        restorable = site.restorable()
    assert restorable == times_in_error(message), damage
    assert [restorable] * 3 == [*map(times_in, (site.listed(), *site.monitored()))], damage


def test_routine_check_that_finds_damage_also_reads_the_older_objects(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    site.history.write(WRITES + 1).archive(WRITES + 2, WRITES + 2)
    site.history.backup("new", WRITES + 1.5)
    parts = [key for key in site.store.data if re.search(f"/b(1|{site.backups[-1]})/data-", key)]
    for key in parts:
        site.damage(key, "flipped")
    context = BackupContext(site.history.objects, Progress(Mock()), bytes)
    verification = Verification(context, CLUSTER_ID, None, uses_markers=True)

    assert "Damaged" == verification.check_recent("new")[0]
    assert "Damaged" == verification.unfinished("the check ran out of time")[0]
    assert {key + DAMAGED for key in parts} <= site.store.data.keys()


def test_entry_that_cannot_be_replayed_is_recorded_in_spite_of_its_checksum(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    history = site.history.write(WRITES + 1, WRITES + 2)
    valid = history.log[-2]
    history.log[-2] = LogEntry(1, valid.index, valid.kind, valid.payload[:-3])
    key = history.archive(valid.index, valid.index)
    history.archive(valid.index + 1, valid.index + 1)

    assert 78 == site.verify(1, "--restore").exit_code
    assert [key + DAMAGED] == [each for each in site.store.data if each.endswith(DAMAGED)]
    assert [(TIMES[0], TIMES[-1])] == site.listed()


def test_replay_that_fails_only_once_is_not_recorded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    outcomes = [Corrupt("archive", "a download was cut short"), *[DEFAULT] * WRITES]
    monkeypatch.setattr(replay, "apply", Mock(wraps=replay.apply, side_effect=outcomes))

    assert 0 == site.verify(1, "--restore").exit_code
    assert [] == [each for each in site.store.data if each.endswith(DAMAGED)]


def test_faulty_scratch_disk_is_not_recorded_as_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    fault = Corrupt("state", "the value of key 01 does not match its checksum")
    monkeypatch.setattr(LmdbEngine, "write", Mock(side_effect=fault))

    verified = site.verify(1, "--restore")

    assert [] == [each for each in site.store.data if each.endswith(DAMAGED)]
    assert 74 == verified.exit_code
    assert "scratch directory" in error_of(verified)


def test_entry_of_a_later_version_is_not_recorded_as_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    history = site.history.write(WRITES + 1, WRITES + 2)
    valid = history.log[-2]
    payload = bytes(valid.payload[:2]) + b"\x7f" + bytes(valid.payload[3:])
    history.log[-2] = LogEntry(1, valid.index, valid.kind, memoryview(payload))
    history.archive(valid.index, valid.index)
    history.archive(valid.index + 1, valid.index + 1)

    verified = site.verify(1, "--restore")

    assert [] == [each for each in site.store.data if each.endswith(DAMAGED)]
    assert "later version" in error_of(verified)


@pytest.mark.parametrize("options", [[], ["--restore"]])
def test_damage_is_reported_although_the_store_fails_afterwards(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: list[str]
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    part = next(key for key in site.store.data if "/b1/data-" in key)
    site.damage(part, "flipped")
    read = site.store.get

    def get(key: str, bytes_max: int) -> memoryview:
        if "/log/" in key:
            raise StoreFailed("HTTP 503")
        return read(key, bytes_max)

    monkeypatch.setattr(site.store, "get", get)

    verified = site.verify(1, *options)

    assert 78 == verified.exit_code
    assert part in error_of(verified)
    assert "HTTP 503" in error_of(verified)
    assert "recoverable times" not in error_of(verified)


@pytest.mark.parametrize("is_encrypted", [True, False])
def test_wrong_key_is_not_treated_as_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_encrypted: bool
) -> None:
    site = Site(tmp_path, monkeypatch, Random(1 if is_encrypted else 0))
    assert is_encrypted == (tmp_path / "keys").exists()
    (tmp_path / "keys").mkdir(exist_ok=True)
    (tmp_path / "keys/current").write_text("22" * 32)

    verified = site.verify(1, f"--encryption-key-dir={tmp_path / 'keys'}")

    assert 78 == verified.exit_code
    assert "verify_all_objects" not in verified.stderr
    assert "take a new backup" not in error_of(verified)


@pytest.mark.sampled(5)
@pytest.mark.parametrize("omitted", ["/b1/", "/b1/manifest"])
@pytest.mark.parametrize("stale_listing", range(6))
def test_listing_that_omits_the_backup_cannot_make_a_verification_succeed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stale_listing: int, omitted: str
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    site.damage(sorted(key for key in site.store.data if "/log/" in key)[2], "flipped")
    listing, numbers = site.store.list, count()

    def list_objects(*arguments: Any) -> list[Any]:
        is_stale = next(numbers) == stale_listing
        return [each for each in listing(*arguments) if not is_stale or omitted not in each.key]

    monkeypatch.setattr(site.store, "list", list_objects)

    assert site.verify(1, "--restore").exit_code in (74, 78)


@pytest.mark.parametrize(("fault", "exit_code"), [("flipped", 0), ("not found", 74)])
def test_one_bad_read_of_an_intact_part_is_not_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str, exit_code: int
) -> None:
    site = Site(tmp_path, monkeypatch, Random(0))
    read, numbers = site.store.get, count()

    def get(key: str, bytes_max: int) -> memoryview:
        data = read(key, bytes_max)
        if "/data-" not in key or next(numbers):
            return data
        if fault == "not found":
            raise ObjectMissing(key)
        return memoryview(bytes([data[0] ^ 1]) + data[1:])

    monkeypatch.setattr(site.store, "get", get)

    assert exit_code == site.restore(TIMES[1]).exit_code  # Only the first backup precedes it.
