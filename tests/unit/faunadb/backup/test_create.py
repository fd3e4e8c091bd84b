"""Tests of backup creation, verification and deletion.

Wherever a run is killed, the backup is either complete or absent. A complete backup is never
modified.
"""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from pathlib import Path
from random import Random
from threading import Semaphore
from typing import Any, cast

import msgspec
import pytest

from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.create import BackupContext, BackupExists, BackupOptions, Verify, make_backup
from faunadb.backup.manifest import COMPARED, Manifest, Retention
from faunadb.backup.progress import Progress
from faunadb.backup.restore_point import RestoreQuery, select
from faunadb.backup.stores.object_store import (
    FolderObjectStore,
    ObjectExists,
    ObjectMissing,
    ObjectStore,
    StoreFailed,
)
from faunadb.backup.verify import base_pairs, discard, find_manifest, missing_part, read_back
from faunadb.cli.backup.namesakes import find_namesakes
from faunadb.cli.results import BackupResult
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.errors import Corrupt
from faunadb.model.schema import USER_COLLECTION_MIN, SystemCollection
from faunadb.store.keyspace import keys
from faunadb.store.replicated.metadata import StateMetadata
from support.backup import (
    CLUSTER_ID,
    CrashingObjectStore,
    FileSnapshotSource,
    Killed,
    apply_log,
    make_log,
    state_pairs,
)
from support.backup.history import History
from support.store import MemoryKeyValue

LOG = make_log(400, value_bytes=1000)
STATE = MemoryKeyValue()
RECORD = apply_log(STATE, LOG)
PAIRS = state_pairs(STATE)
PART_BYTES = 300_000  # more than half of the state
REQUESTS_MAX = 100  # more than any run sends to the store
FOLDER = f"{CLUSTER_ID}/b1"


@pytest.fixture(scope="module")
def copy(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("state")
    engine = LmdbEngine(folder, ".", map_bytes=1 << 30)
    assert RECORD == apply_log(engine, LOG)
    with engine.write() as writer:  # more than one batch
        writer.put_many([(b"dx%d" % n, b"\x00") for n in range(2)])
        writer.delete_many([b"dx%d" % n for n in range(2)])
    engine.close()
    return (folder / "data.mdb").rename(folder / "copy.mdb")


def no_progress() -> Progress:
    return Progress(lambda _event, **_facts: None)


def context(objects: ObjectStore, seed: int = 3) -> BackupContext:
    return BackupContext(objects, no_progress(), Random(seed).randbytes)


def options(
    copy: Path, scratch: Path, verify: Verify = "checksum", **overrides: Any
) -> BackupOptions:
    return BackupOptions(
        **{
            "cluster_id": CLUSTER_ID,
            "backup_id": "b1",
            "verify": verify,
            "scratch_dir": scratch,
            "source": FileSnapshotSource(copy, RECORD),
            "part_bytes": PART_BYTES,
            "allow_existing": True,
            **overrides,
        }
    )


def back_up(options: BackupOptions, context: BackupContext) -> BackupResult:
    return BackupResult.of(make_backup(options, context), options.verify)


def stored_keys(objects: ObjectStore) -> set[str]:
    return {each.key for each in objects.list(CLUSTER_ID)}


@pytest.mark.parametrize("verify", ["none", "checksum", "restore"])
def test_backup_contains_the_state(copy: Path, tmp_path: Path, verify: Verify) -> None:
    """It holds every pair except the state metadata, which the manifest and result report."""
    objects = FolderObjectStore(tmp_path / "store")
    result = back_up(options(copy, tmp_path, verify), context(objects))
    manifest = find_manifest(objects, CLUSTER_ID, "b1")

    assert manifest is not None
    assert PAIRS == [p for pairs in base_pairs(objects, manifest, no_progress()) for p in pairs]
    assert RECORD.state_hash.hex() == manifest.state_hash == result.state_hash
    assert (*RECORD.applied, RECORD.last_ts, RECORD.ceiling, RECORD.open_for_clients) == (
        manifest.term,
        manifest.index,
        manifest.last_ts,
        manifest.ceiling,
        manifest.open_for_clients,
    )
    assert {"1024": 399} == manifest.documents  # one of 400 was deleted
    assert (399, verify, len(PAIRS)) == (result.documents, result.verified, manifest.pairs)
    assert stored_keys(objects) == {
        f"{FOLDER}/manifest.json",
        *(f"{FOLDER}/{part.name}" for part in manifest.parts),
    }
    assert ["store"] == [path.name for path in tmp_path.iterdir()], "scratch files were left"


def test_backup_records_its_policy_and_its_keep_marker(copy: Path, tmp_path: Path) -> None:
    objects, policy = FolderObjectStore(tmp_path / "store"), Retention("daily", 60, 7)

    make_backup(options(copy, tmp_path, retention=policy, keep=True), context(objects))

    manifest = find_manifest(objects, CLUSTER_ID, "b1")
    assert manifest is not None
    assert policy == manifest.retention
    assert f"{FOLDER}/keep" in stored_keys(objects)


def test_backup_is_split_into_parts(copy: Path, tmp_path: Path) -> None:
    objects = FolderObjectStore(tmp_path / "store")
    result = back_up(options(copy, tmp_path), context(objects))
    assert 2 == result.parts


def test_backup_killed_at_any_write_is_completed_by_retry(copy: Path, tmp_path: Path) -> None:
    """The backup does not exist until its manifest is written."""
    for number in range(1, 12):
        for after in (False, True):
            root = tmp_path / f"{number}-{after}"
            killed = False
            try:
                make_backup(
                    options(copy, tmp_path / "scratch"),
                    context(CrashingObjectStore(root, number, after=after)),
                )
            except Killed:
                killed = True
            objects = FolderObjectStore(root)
            complete = find_manifest(objects, CLUSTER_ID, "b1") is not None
            assert complete == (not killed or f"{FOLDER}/manifest.json" in stored_keys(objects))
            retry = options(copy, tmp_path / "scratch")
            result = back_up(retry, context(objects))
            assert isinstance(retry.source, FileSnapshotSource)
            assert (0 if complete else 1) == retry.source.fetches
            manifest = find_manifest(objects, CLUSTER_ID, "b1")
            assert manifest is not None
            read_back(objects, manifest, no_progress())
            assert RECORD.state_hash.hex() == result.state_hash
    assert not killed, "the loop did not reach the last write"


@pytest.mark.slow
def test_snapshot_of_an_earlier_run_is_not_reported_as_new(copy: Path, tmp_path: Path) -> None:
    """A run that was killed after its proposal decides the manifest of the next one."""
    outcomes = set()
    for number in range(1, 7):
        root = tmp_path / str(number)
        with suppress(Killed):
            make_backup(
                options(copy, tmp_path, cluster="earlier"),
                context(CrashingObjectStore(root, number, after=True), 1),
            )
        objects = FolderObjectStore(root)
        try:
            make_backup(options(copy, tmp_path, allow_existing=False), context(objects, 2))
            is_refused = False
        except BackupExists:
            is_refused = True
        assert is_refused == (find_manifest(objects, CLUSTER_ID, "b1").cluster == "earlier")
        outcomes.add(is_refused)
    assert {False, True} == outcomes


def test_parts_of_an_earlier_attempt_are_deleted(copy: Path, tmp_path: Path) -> None:
    objects = FolderObjectStore(tmp_path / "store")
    objects.put(f"{FOLDER}/data-00009.zst", b"of a larger attempt")
    result = back_up(options(copy, tmp_path), context(objects))
    assert 1 + result.parts == len(stored_keys(objects))


def test_run_fails_if_its_parts_were_deleted(copy: Path, tmp_path: Path) -> None:
    class LateManifestStore(FolderObjectStore):
        def put_new(self, key: str, data: bytes | bytearray) -> None:
            discard(self, CLUSTER_ID, "b1")
            super().put_new(key, data)

    store = LateManifestStore(tmp_path / "store")
    with pytest.raises(Corrupt, match="was deleted"):
        make_backup(options(copy, tmp_path), context(store))

    assert find_manifest(store, CLUSTER_ID, "b1") is None


class SteppedRun:
    """A backup in a thread, which can be paused before each request to the store."""

    def __init__(self, pool: ThreadPoolExecutor, copy: Path, folder: Path, seed: int) -> None:
        self._store = FolderObjectStore(folder / "store")
        self._may_go, self._has_paused = Semaphore(0), Semaphore(0)
        self.outcome = pool.submit(
            make_backup, options(copy, folder, keep=True), context(cast("ObjectStore", self), seed)
        )
        self.outcome.add_done_callback(lambda _: self._has_paused.release())
        self._has_paused.acquire()

    def __getattr__(self, name: str) -> Any:
        self._has_paused.release()
        self._may_go.acquire()
        return getattr(self._store, name)

    def advance(self, requests: int) -> None:
        for _ in range(requests):
            if not self.outcome.done():
                self._may_go.release()
                self._has_paused.acquire()


@pytest.mark.sampled(2)
@pytest.mark.parametrize("second_requests", [3, 6, REQUESTS_MAX])
@pytest.mark.parametrize("first_requests", range(2, 18))  # the first two look for a manifest
def test_overlapping_runs_report_the_same_intact_backup(
    copy: Path, tmp_path: Path, first_requests: int, second_requests: int
) -> None:
    """A pod on an unreachable node can continue at any time after its successor has started."""
    with ThreadPoolExecutor(2) as pool:
        first, second = (SteppedRun(pool, copy, tmp_path, seed) for seed in (1, 2))
        first.advance(first_requests)
        second.advance(second_requests)
        first.advance(REQUESTS_MAX)
        second.advance(REQUESTS_MAX)

    store = FolderObjectStore(tmp_path / "store")
    manifest = find_manifest(store, CLUSTER_ID, "b1")
    assert manifest is not None
    read_back(store, manifest, no_progress())
    assert manifest.parts == first.outcome.result().parts == second.outcome.result().parts
    names = {"manifest.json", "keep", *(part.name for part in manifest.parts)}
    assert {f"{FOLDER}/{name}" for name in names} == stored_keys(store)


class UnconditionalRun(SteppedRun):
    """A run on a store without conditional writes, which can pause between check and write."""

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        if key in dict(self.list(FOLDER)):
            raise ObjectExists(key)
        self.put(key, data)


@pytest.mark.sampled(5)
@pytest.mark.parametrize("second_requests", [*range(9, 17), REQUESTS_MAX])
@pytest.mark.parametrize("first_requests", range(8, 19))
def test_late_write_never_replaces_a_reported_backup(
    copy: Path, tmp_path: Path, first_requests: int, second_requests: int
) -> None:
    with ThreadPoolExecutor(2) as pool:
        first, second = (UnconditionalRun(pool, copy, tmp_path, seed) for seed in (1, 2))
        first.advance(first_requests)
        second.advance(second_requests)
        first.advance(REQUESTS_MAX)
        second.advance(REQUESTS_MAX)

    store = FolderObjectStore(tmp_path / "store")
    for run in (first, second):
        if second_requests == REQUESTS_MAX or "ended at once" not in str(run.outcome.exception()):
            assert run.outcome.result() == find_manifest(store, CLUSTER_ID, "b1")
            read_back(store, run.outcome.result(), no_progress())


def test_listed_manifest_that_is_not_found_fails_the_run(copy: Path, tmp_path: Path) -> None:
    """A proxy without a backend also returns 404, so nothing may be deleted or rewritten."""
    store = FolderObjectStore(tmp_path / "store")
    make_backup(options(copy, tmp_path / "a"), context(store))
    before = stored_keys(store)

    class SpuriousNotFoundStore(FolderObjectStore):
        """A store whose first `get` wrongly reports a missing object."""

        gets = 0

        def get(self, key: str, bytes_max: int) -> memoryview:
            self.gets += 1
            if self.gets == 1:
                raise ObjectMissing(key)
            return super().get(key, bytes_max)

    with pytest.raises(StoreFailed, match="is listed"):
        make_backup(
            options(copy, tmp_path / "a"), context(SpuriousNotFoundStore(tmp_path / "store"))
        )

    assert before == stored_keys(store)


def test_missing_or_truncated_part_is_found_from_the_listing(copy: Path, tmp_path: Path) -> None:
    store = FolderObjectStore(tmp_path / "store")
    make_backup(options(copy, tmp_path / "a"), context(store))
    manifest = find_manifest(store, CLUSTER_ID, "b1")
    assert manifest is not None
    assert missing_part(store, manifest) is None
    store.put(f"{FOLDER}/{manifest.parts[1].name}", b"short")
    assert manifest.parts[1] == missing_part(store, manifest)
    store.delete(f"{FOLDER}/{manifest.parts[0].name}")
    assert manifest.parts[0] == missing_part(store, manifest)


def test_complete_backup_is_never_rewritten(copy: Path, tmp_path: Path) -> None:
    """Repeating the command verifies the backup and returns the same result."""
    objects = FolderObjectStore(tmp_path / "store")
    first = back_up(options(copy, tmp_path), context(objects))
    times = {p: p.stat().st_mtime_ns for p in (tmp_path / "store").rglob("*") if p.is_file()}
    retry = options(copy, tmp_path)
    second = back_up(retry, context(objects))

    assert first == second
    assert times == {p: p.stat().st_mtime_ns for p in times}
    assert isinstance(retry.source, FileSnapshotSource)
    assert 0 == retry.source.fetches


def object_paths(tmp_path: Path, objects: ObjectStore) -> list[Path]:
    return sorted(tmp_path / "store" / key for key in stored_keys(objects))


@pytest.mark.parametrize("verify", ["checksum", "restore"])
def test_verification_names_the_corrupt_object(copy: Path, tmp_path: Path, verify: Verify) -> None:
    """For a part, the error also includes the expected digest."""
    objects = FolderObjectStore(tmp_path / "store")
    make_backup(options(copy, tmp_path), context(objects))
    manifest = find_manifest(objects, CLUSTER_ID, "b1")
    assert manifest is not None
    for path in object_paths(tmp_path, objects):
        block = path.read_bytes()
        middle = len(block) // 2
        path.write_bytes(block[:middle] + bytes((block[middle] ^ 4,)) + block[middle + 1 :])
        with pytest.raises(Corrupt) as caught:
            make_backup(options(copy, tmp_path, verify), context(objects))
        assert path.name in caught.value.detail
        for part in manifest.parts:
            assert (part.name == path.name) == (part.sha256 in caught.value.detail)
        path.write_bytes(block)


def test_error_names_missing_part_and_its_digest(copy: Path, tmp_path: Path) -> None:
    objects = FolderObjectStore(tmp_path / "store")
    make_backup(options(copy, tmp_path), context(objects))
    manifest = find_manifest(objects, CLUSTER_ID, "b1")
    assert manifest is not None
    second = manifest.parts[1]
    assert second.name.startswith("data-00002-")
    objects.delete(f"{FOLDER}/{second.name}")
    with pytest.raises(Corrupt, match=rf"{second.name} is missing.*{second.sha256}"):
        read_back(objects, manifest, no_progress())


class _BitFlippingStore(FolderObjectStore):
    """A store that flips one bit in every part that it stores."""

    def put(self, key: str, data: bytes | bytearray) -> None:
        super().put(key, data[:-1] + bytes((data[-1] ^ 1,)))


@pytest.mark.parametrize("verify", ["checksum", "restore"])
def test_corrupted_upload_never_becomes_a_backup(
    copy: Path, tmp_path: Path, verify: Verify
) -> None:
    """The parts are read back before the manifest is written."""
    objects = _BitFlippingStore(tmp_path / "store")
    with pytest.raises(Corrupt, match=r"data-00001-[0-9a-f]{8}\.zst"):
        make_backup(options(copy, tmp_path, verify), context(objects))
    assert find_manifest(objects, CLUSTER_ID, "b1") is None


def test_snapshot_with_wrong_state_hash_is_rejected(copy: Path, tmp_path: Path) -> None:
    """The hash is recomputed from the downloaded pairs and compared with the recorded one."""
    engine = LmdbEngine(tmp_path, ".", map_bytes=1 << 30)
    apply_log(engine, LOG)
    with engine.write() as writer:
        writer.put_many([(keys.document_prefix(0, 1024, 7) + b"12345678", b"\x00")])
    engine.close()
    (tmp_path / "data.mdb").rename(tmp_path / "bad.mdb")
    objects = FolderObjectStore(tmp_path / "store")
    with pytest.raises(Corrupt) as caught:
        make_backup(options(tmp_path / "bad.mdb", tmp_path), context(objects))
    assert "state_hash" == caught.value.reason
    assert find_manifest(objects, CLUSTER_ID, "b1") is None


def test_snapshot_at_unexpected_index_is_rejected(copy: Path, tmp_path: Path) -> None:
    """The downloaded state must match the position in the response headers."""
    other: StateMetadata = msgspec.structs.replace(RECORD, applied=(3, 5))
    objects = FolderObjectStore(tmp_path / "store")
    with pytest.raises(Corrupt, match="sent the state at"):
        make_backup(
            options(copy, tmp_path, source=FileSnapshotSource(copy, other)), context(objects)
        )


def test_manifest_copied_from_another_backup_is_rejected(copy: Path, tmp_path: Path) -> None:
    objects = FolderObjectStore(tmp_path / "store")
    make_backup(options(copy, tmp_path), context(objects))
    objects.put(
        f"{CLUSTER_ID}/b2/manifest.json", bytes(objects.get(f"{FOLDER}/manifest.json", 99999))
    )
    with pytest.raises(Corrupt, match="belongs to backup b1"):
        find_manifest(objects, CLUSTER_ID, "b2")


def test_discard_deletes_the_manifest_first(copy: Path, tmp_path: Path) -> None:
    """An interrupted deletion never leaves a partial backup, and a retry removes the rest."""
    for number in range(1, 6):
        root = tmp_path / f"{number}"
        make_backup(options(copy, tmp_path / "scratch"), context(FolderObjectStore(root)))
        try:
            discard(CrashingObjectStore(root, number, after=True), CLUSTER_ID, "b1")
        except Killed:
            assert find_manifest(FolderObjectStore(root), CLUSTER_ID, "b1") is None
        discard(FolderObjectStore(root), CLUSTER_ID, "b1")
        assert [] == list(root.rglob("*"))
        assert 0 == discard(FolderObjectStore(root), CLUSTER_ID, "b1")


def test_discard_keeps_other_backups_and_the_archive(copy: Path, tmp_path: Path) -> None:
    """Deleting b1 must not match b10 by prefix."""
    objects = FolderObjectStore(tmp_path / "store")
    for backup_id in ("b1", "b10"):
        make_backup(options(copy, tmp_path, backup_id=backup_id), context(objects))
    objects.put(f"{CLUSTER_ID}/log/x.zst", b"entries")
    discard(objects, CLUSTER_ID, "b1")

    assert {"b10", "log"} == {key.split("/")[1] for key in stored_keys(objects)}


def test_manifest_is_plain_json(copy: Path, tmp_path: Path) -> None:
    """An operator can read the digests from it and check the parts with `sha256sum`."""
    objects = FolderObjectStore(tmp_path / "store")
    make_backup(options(copy, tmp_path), context(objects))
    fields = json.loads((tmp_path / "store" / FOLDER / "manifest.json").read_text())
    assert isinstance(msgspec.convert(fields, Manifest), Manifest)


def test_reported_digest_is_that_of_the_stored_manifest(copy: Path, tmp_path: Path) -> None:
    """A repeated run, as for a FaunaBackup that is created again, reports the same digest."""
    objects = FolderObjectStore(tmp_path / "store")

    for _ in range(2):
        digest = back_up(options(copy, tmp_path), context(objects)).manifest_sha256
        assert find_manifest(objects, CLUSTER_ID, "b1", digest) is not None


@pytest.mark.parametrize("manifest", [None, b"damaged"])
@pytest.mark.parametrize("name", ["bank/ledger", "shop/orders", ""])
def test_parts_without_a_manifest_stop_only_the_restore_of_a_possible_namesake(
    copy: Path, tmp_path: Path, name: str, manifest: bytes | None
) -> None:
    objects = FolderObjectStore(tmp_path / "shared")
    History(objects, cluster_id="0a" * 16).write(1).backup("own", 2)
    make_backup(options(copy, tmp_path, "none", cluster=name), context(objects))
    objects.delete(f"{FOLDER}/manifest.json")
    if manifest:
        objects.put(f"{FOLDER}/manifest.json", manifest)

    with nullcontext() if name == "bank/ledger" else pytest.raises(TargetUnreachable):
        select(find_namesakes(objects, "shop/orders"), RestoreQuery("shop/orders"))


def test_scratch_states_are_freed_in_steps(
    copy: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Freeing a large file at once stalls the log of a member on the same disk."""
    lengths: list[int] = []
    monkeypatch.setattr("faunadb.disk.files.FREED_AT_ONCE_BYTES_MAX", 0)
    monkeypatch.setattr("faunadb.disk.files._shrink", lambda file: lengths.append(file.size()))
    make_backup(options(copy, tmp_path, "restore"), context(FolderObjectStore(tmp_path / "store")))

    assert len([length for length in lengths if length >= copy.stat().st_size // 4]) == 2


def test_trial_restore_is_synced_while_it_is_loaded(
    copy: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced_bytes: list[int] = []
    monkeypatch.setattr("faunadb.disk.ports.PACE_BYTES", 1)
    monkeypatch.setattr(LmdbEngine, "drop_cache", lambda _: None)  # the sync of the verification
    monkeypatch.setattr(
        LmdbEngine, "force_sync", lambda self: synced_bytes.append(self.written_bytes())
    )
    make_backup(options(copy, tmp_path, "restore"), context(FolderObjectStore(tmp_path / "store")))

    assert synced_bytes[0] < synced_bytes[-1]


@pytest.mark.parametrize("collection", [SystemCollection.DATABASE, USER_COLLECTION_MIN])
@pytest.mark.parametrize("value", [b"", b"\x01\xc1", b"\x02", b"\x7f" * 20])
def test_unreadable_document_counts_as_a_mismatch_of_the_state_hash(
    tmp_path: Path, collection: int, value: bytes
) -> None:
    """Only that reason makes a backup warn the member and turn to another one."""
    engine = LmdbEngine(tmp_path, ".", map_bytes=1 << 30)
    apply_log(engine, LOG)
    with engine.write() as writer:
        key = keys.document_prefix(0, collection, 7) + keys.suffix(RECORD.last_ts)
        writer.put_many([(key, value)])
    engine.close()
    objects = FolderObjectStore(tmp_path / "store")

    with pytest.raises(Corrupt) as caught:
        make_backup(options(tmp_path / "data.mdb", tmp_path), context(objects))

    assert "state_hash" == caught.value.reason


def test_new_backup_does_not_inherit_the_comparison_of_a_deleted_one(
    copy: Path, tmp_path: Path
) -> None:
    objects = FolderObjectStore(tmp_path / "store")
    objects.put(f"{FOLDER}/{COMPARED}", b"\n")

    make_backup(options(copy, tmp_path), context(objects))

    assert f"{FOLDER}/{COMPARED}" not in stored_keys(objects)
