"""Creation of a full backup from a member's snapshot.

1. Download a fresh snapshot to a scratch directory (`snapshot_source.py`, `scratch_copy.py`).
2. Encode its key-value pairs into parts of up to 64 MiB, and upload each one (`parts.py`).
3. Compare the hash of the encoded data with the state hash recorded in the snapshot. If they
   differ, begin again with another member.
4. Verify the upload as requested, by reading every part back or by a trial restore.
5. Write manifest.json, which is the commit point.

A backup that has a manifest is complete and is never rewritten. Repeating the command fails, or
only verifies it if `allow_existing` is set. A backup without a manifest is started again.

Invariants: only one part is held in memory at a time. This code never runs inside a member.

Note: two runs with the same ID can overlap, such as a pod on a partitioned node and its
replacement. Each names its parts differently, and all write the manifest that was proposed first. A
run deletes the parts of another only after that, because until then any run may still win.
"""

import asyncio
import datetime as dt
import hashlib
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, Protocol

from msgspec import UNSET

from faunadb.backup.document_counts import DocumentCounts
from faunadb.backup.manifest import (
    COMPARED,
    EXPIRED,
    MANIFEST,
    MANIFEST_BYTES_MAX,
    PART_BYTES,
    PROPOSAL,
    SHARED_PART_BYTES,
    SHORT_PARTS_MAX,
    Manifest,
    Part,
    Retention,
    backup_folder,
    decode_manifest,
    encode_manifest,
    name_tag,
)
from faunadb.backup.parts import PartWriter
from faunadb.backup.progress import Progress
from faunadb.backup.restore import RestoreOptions, Restorer
from faunadb.backup.retention import set_kept
from faunadb.backup.role_records import record_role
from faunadb.backup.scratch_copy import ScratchReader, data_pairs
from faunadb.backup.snapshot_source import FetchedSnapshot, Rejection
from faunadb.backup.space import require_reservation, require_scratch_space
from faunadb.backup.stores.checked_reads import get_checked
from faunadb.backup.stores.object_store import ObjectExists, ObjectMissing, ObjectStore, StoreFailed
from faunadb.backup.verify import (
    base_pairs,
    decode_backup_manifest,
    discard,
    discard_unused_parts,
    find_manifest,
    missing_part,
    object_names,
    read_back,
    record_damaged_part,
)
from faunadb.backup.work import Work
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.ports import DATA_NAME, BulkReader, Engine
from faunadb.errors import Corrupt
from faunadb.model.clock_leads import ClockSample
from faunadb.node.cluster.clock import CEILING_AHEAD_US
from faunadb.state_machine import StateHash
from faunadb.state_machine import describe as describe_state
from faunadb.store.keyspace import keys
from faunadb.store.replicated.metadata import StateMetadata

Verify = Literal["none", "checksum", "restore"]


class BackupExists(Exception):
    """The ID belongs to a complete backup with the snapshot of another run."""


class SnapshotSource(Protocol):
    """A provider of cluster snapshots. Implemented by `snapshot_source.MemberSnapshotSource`."""

    async def fetch(
        self, folder: Path, progress: Progress, rejection: Rejection | None
    ) -> FetchedSnapshot:
        """Download a fresh snapshot into `folder`, where it replaces that of `rejection`.

        Raises `NoMemberAvailable`, `MemberRefused`, `CopyOutrun` or OSError. Raises `Corrupt` if
        only damaged members are left.
        """
        ...


@dataclass(frozen=True)
class BackupOptions:
    """The parameters of a backup. If `scratch_dir` is None, the system temp directory is used."""

    cluster_id: str
    backup_id: str
    verify: Verify
    scratch_dir: Path | None
    source: SnapshotSource
    part_bytes: int = PART_BYTES
    cluster: str = ""  # the name under which the catalog lists the backup
    retention: Retention | None = None
    keep: bool = False
    allow_existing: bool = False


@dataclass(frozen=True)
class BackupContext:
    """The dependencies shared by the backup, verify and restore commands."""

    objects: ObjectStore
    progress: Progress
    random_bytes: Callable[[int], bytes]


def make_backup(options: BackupOptions, context: BackupContext) -> Manifest:
    """Create a backup, or verify an existing one if that is allowed, and return its manifest.

    Raises `BackupExists`, `Corrupt`, `StoreFailed`, OSError or an error of `SnapshotSource.fetch`.
    """
    manifest, is_new = _find_or_make(options, context)
    with suppress(StoreFailed):  # The backup is complete, even if the store forbids deletions.
        if removed := discard_unused_parts(context.objects, manifest):
            context.progress.stage("partial_backup_removed", objects_removed=removed)
    if not (is_new or options.allow_existing):
        raise BackupExists(
            f"the backup {options.backup_id} exists with the data of {manifest.created}, so no "
            "new backup was stored; pass another --backup-id, or --allow-existing to accept it"
        )
    if not is_new:
        context.progress.stage(
            "backup_exists", backup_id=options.backup_id, created=manifest.created
        )
        try:
            verify_backup(manifest, options.verify, options.scratch_dir, context)
        except Corrupt:
            record_damaged_part(context.objects, manifest)
            raise
    return manifest


def verify_backup(
    manifest: Manifest, verify: Verify, scratch_dir: Path | None, context: BackupContext
) -> None:
    """Verify a backup by its checksums or by a trial restore. Raises `Corrupt` on a mismatch."""
    if verify == "checksum":
        read_back(context.objects, manifest, context.progress)
    elif verify == "restore":
        require_reservation(manifest.size_bytes())
        with _scratch(scratch_dir) as folder:
            _restore_in(folder, manifest, context)


# ---------------------------------------------------------------- steps


def _find_or_make(options: BackupOptions, context: BackupContext) -> tuple[Manifest, bool]:
    """Return the manifest of the complete backup, and whether it has this run's parts."""
    if manifest := find_manifest(context.objects, options.cluster_id, options.backup_id):
        return manifest, False
    try:
        own = _prepare(options, context)
        manifest = _commit(own, context.objects)
    except Corrupt, ObjectMissing:  # A run that completes first deletes the parts of this one.
        if manifest := find_manifest(context.objects, options.cluster_id, options.backup_id):
            return manifest, False
        raise
    return manifest, manifest.parts == own.parts


def _prepare(options: BackupOptions, context: BackupContext) -> Manifest:
    """Store and verify everything but the manifest, and return that."""
    objects = context.objects
    progress = context.progress
    # A deletion that was interrupted leaves markers, which do not apply to the new backup.
    for name in {COMPARED, EXPIRED} & object_names(objects, options.cluster_id, options.backup_id):
        objects.delete(f"{backup_folder(options.cluster_id, options.backup_id)}/{name}")
    with _scratch(options.scratch_dir) as folder:
        manifest = _copy(options, folder, context)
        _remove_states(folder)
        if options.verify == "checksum":
            read_back(objects, manifest, progress)
        elif options.verify == "restore":
            _restore_in(folder, manifest, context)
    record_role(objects, options.cluster_id, manifest.role)
    if options.keep:
        set_kept(objects, options.cluster_id, options.backup_id, kept=True)
    return manifest


def _copy(options: BackupOptions, scratch: Path, context: BackupContext) -> Manifest:
    """Download and upload snapshots until one matches its state hash, and return its manifest."""
    folder = scratch / "snapshot"
    folder.mkdir()
    created = dt.datetime.fromtimestamp(time.time(), dt.UTC).isoformat(timespec="seconds")
    rejection = None
    while True:
        fetched = asyncio.run(options.source.fetch(folder, context.progress, rejection))
        with closing(LmdbEngines(scratch).open(folder.name)) as copy, copy.read_in_bulk() as reader:
            try:
                with _blaming_damage(reader, fetched):
                    return _upload(options, reader, fetched, created, context)
            except Corrupt as error:
                if error.reason != "state_hash":
                    raise
                rejection = Rejection(fetched, error)


@contextmanager
def _blaming_damage(reader: BulkReader, fetched: FetchedSnapshot) -> Iterator[None]:
    """Check the state hash after an unexpected error, which decoding a damaged pair can cause."""
    try:
        yield
    except Corrupt, OSError:
        raise
    except Exception:
        state_hash = StateHash()
        for pairs in data_pairs(reader):
            state_hash.add(pairs)
        _check_hash(state_hash, describe_state(reader), fetched)
        raise


def _check_hash(state_hash: StateHash, record: StateMetadata, fetched: FetchedSnapshot) -> None:
    if state_hash.digest() != record.state_hash:
        raise Corrupt(
            "state_hash",
            f"the state of {fetched.candidate.address} hashes to {state_hash.digest().hex()},"
            f" but its recorded hash is {record.state_hash.hex()}",
        )


def _upload(
    options: BackupOptions,
    reader: BulkReader,
    fetched: FetchedSnapshot,
    created: str,
    context: BackupContext,
) -> Manifest:
    """Upload all parts and return their manifest, which is not written yet."""
    record = describe_state(reader)
    counts = DocumentCounts(ScratchReader(reader), record.last_ts)
    if record.applied != (fetched.term, fetched.index):
        raise Corrupt(
            "snapshot",
            f"{fetched.candidate.address} sent the state at {record.applied},"
            f" but reported {(fetched.term, fetched.index)}",
        )
    progress = context.progress
    progress.stage("upload", fetched.size_bytes, term=fetched.term, index=fetched.index)
    run = context.random_bytes(4).hex() + name_tag(options.cluster)
    state_hash = StateHash()
    parts = _PartUploader(options, context.objects, run)
    for pairs in data_pairs(reader):
        state_hash.add(pairs)
        counts.add(pairs)
        progress.advance(parts.add(pairs))
    parts.end()
    _check_hash(state_hash, record, fetched)
    return _build_manifest(
        options, fetched, record, parts.done, counts.documents(), created=created
    )


def _build_manifest(
    options: BackupOptions,
    fetched: FetchedSnapshot,
    record: StateMetadata,
    parts: list[Part],
    documents: dict[str, int],
    *,
    created: str,
) -> Manifest:
    report = fetched.candidate.report
    sample = None
    if (clock := report.get("clock")) and record.standby is None:
        # After a promotion, the timestamps can be ahead of cluster time too.
        ts = max(clock["time_us"], report["ts_ceiling"] - CEILING_AHEAD_US)
        sample = ClockSample(clock["time_us"] - clock["offset_us"], ts)
    return Manifest(
        cluster_id=options.cluster_id,
        incarnation=report["incarnation"],
        incarnation_salt=report["incarnation_salt"],
        backup_id=options.backup_id,
        member=report["name"],
        cluster=options.cluster,
        created=created,
        verified=options.verify,
        retention=options.retention or UNSET,
        term=fetched.term,
        index=fetched.index,
        last_ts=record.last_ts,
        ceiling=record.ceiling,
        clock=sample or UNSET,
        open_for_clients=record.open_for_clients,
        role=record.role,
        demoted_us=record.demoted_us,
        feature_level=record.feature_level,
        audience_bits=record.audience_bits,
        state_hash=record.state_hash.hex(),
        pairs=sum(part.pairs for part in parts),
        documents=documents,
        parts=tuple(parts),
    )


class _PartUploader:
    """Collects key-value pairs into parts and uploads each part when it is full.

    A part ends early at the boundary of a database, so that the restore of one database downloads
    little of the others.
    """

    def __init__(self, options: BackupOptions, objects: ObjectStore, run: str) -> None:
        self._objects = objects
        self._run = run
        self._folder = backup_folder(options.cluster_id, options.backup_id)
        self._part_bytes = options.part_bytes
        self._writer = PartWriter(1, run)
        self._short_parts = 0
        self.done: list[Part] = []

    def add(self, pairs: list[tuple[bytes, bytes]]) -> int:
        """Add pairs, and return their encoded size."""
        if pairs and self._is_at_boundary(pairs[-1][0]):
            self._short_parts += 1
            self.end()
        size_bytes = self._writer.add(pairs)
        if self._writer.bytes_held >= self._part_bytes:
            self.end()
        return size_bytes

    def end(self) -> None:
        """Upload the current part unless it is empty."""
        if self._writer.is_empty:
            return
        part, block = self._writer.finish()
        self._objects.put(f"{self._folder}/{part.name}", block)
        self.done.append(part)
        self._writer = PartWriter(len(self.done) + 1, self._run)

    def _is_at_boundary(self, key: bytes) -> bool:
        """Return whether the part must end before a batch that reaches `key`."""
        return (
            self._writer.bytes_held >= SHARED_PART_BYTES
            and self._short_parts < SHORT_PARTS_MAX
            and not key.startswith(self._writer.first_key[: keys.SCOPE_HEAD_BYTES])
        )


def _commit(own: Manifest, objects: ObjectStore) -> Manifest:
    """Write the agreed manifest, read it back, check that all its parts exist, and return it.

    Raises `Corrupt` if another run wrote another manifest first, or if a part was deleted.
    """
    ids = own.cluster_id, own.backup_id
    folder = backup_folder(*ids)
    block = _agree(objects, folder, encode_manifest(own))
    manifest = decode_backup_manifest(block, *ids)
    if _put_once(objects, f"{folder}/{MANIFEST}", block) != block:
        raise Corrupt("manifest", f"{folder}/{MANIFEST} was written by another run of this backup")
    if missing := missing_part(objects, manifest):
        discard(objects, *ids)
        raise Corrupt("backup", f"{folder}/{missing.name} was deleted during the backup; repeat it")
    return manifest


def _agree(objects: ObjectStore, folder: str, own: bytes) -> bytes:
    """Return the only manifest that any run may write. Raises `Corrupt` if the runs disagree.

    Without conditional writes, a delayed `put_new` replaces an object. Each run therefore votes
    for the proposal that it has read, and then lists the votes. Of two runs that vote differently,
    at least one finds both votes.
    """
    key = f"{folder}/{PROPOSAL}"
    proposal = _put_once(objects, key, own)
    vote = f"{key}-{hashlib.sha256(proposal).hexdigest()[:16]}"
    objects.put(vote, b"\n")
    if any(each.key.startswith(f"{key}-") and each.key != vote for each in objects.list(folder)):
        raise Corrupt("manifest", f"two runs of {folder} ended at once; take another backup")
    return proposal


def _put_once(objects: ObjectStore, key: str, block: bytes) -> bytes:
    """Write a manifest unless `key` exists, and return the stored one. Raises `Corrupt`."""
    with suppress(ObjectExists):  # a retried request or another run
        objects.put_new(key, block)

    def checked(stored: memoryview) -> bytes:
        decode_manifest(stored, key)
        return bytes(stored)

    return get_checked(objects, key, MANIFEST_BYTES_MAX, checked)


def _restore_in(folder: Path, manifest: Manifest, context: BackupContext) -> None:
    """Run a trial restore in the scratch directory `folder`. Raises `Corrupt` on a mismatch."""
    require_scratch_space(manifest.size_bytes(), folder)
    files = DirectoryFiles(folder / "restored")
    options = RestoreOptions(
        from_cluster_id=manifest.cluster_id,
        backup_id=manifest.backup_id,
        cluster_id=context.random_bytes(16),
        incarnation=1,
        member_id=1,
        name="scratch",
    )
    restoring = Restorer(
        files,
        LmdbEngines(files.root),
        options,
        random_bytes=context.random_bytes,
        created_us=manifest.last_ts,
    )
    began_s = context.progress.busy_s()
    try:
        restoring.run(manifest, base_pairs(context.objects, manifest, context.progress))
        context.progress.measure("restore", Work.of_backup(manifest), began_s)
    finally:
        files.close()


@contextmanager
def _scratch(parent: Path | None) -> Iterator[Path]:
    """Yield an empty temporary directory and remove it afterwards."""
    if parent is not None:
        parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="faunadb-", dir=parent) as folder:
        try:
            yield Path(folder)
        finally:
            _remove_states(Path(folder))


@contextmanager
def scratch_state(parent: Path | None, size_bytes: int) -> Iterator[Engine]:
    """Yield an empty state in a temporary directory below `parent`, and remove it afterwards.

    Raises OSError if the directory has no room for `size_bytes`.
    """
    with _scratch(parent) as folder:
        require_scratch_space(size_bytes, folder)
        (folder / "state").mkdir()
        with closing(LmdbEngines(folder).open("state")) as engine:
            yield engine


def _remove_states(scratch: Path) -> None:
    """Free the states in a scratch directory in steps, because a member may use the same disk."""
    with closing(DirectoryFiles(scratch, read_only=True)) as files:
        for state in list(scratch.rglob(DATA_NAME)):
            files.remove(str(state.parent.relative_to(scratch)))
