"""Restore of a backup into a data directory. An interrupted restore can be safely repeated.

1. Write the RESTORING marker. Until IDENTITY exists, a retry may delete the data in the directory.
2. Load the backup's key-value pairs into the member's first state.
3. Replay archived log entries on top of it, if requested.
4. Take a checkpoint of that state, check its tree, and recompute its state hash from all pairs.
5. Create a WAL that starts after the checkpoint, as if a snapshot had been installed.
6. Write the RESTORED marker, so that a retry can return the same result.
7. Write IDENTITY, which is the commit point, and remove RESTORING.

The member then starts through ordinary recovery, as the only voter of its cluster and with client
writes disabled. See safety rules 25 and 26 in docs/internals/safety.md.

Invariants: all I/O goes through `Files` and `Engines`. IDs, randomness and the time are passed in.

Note: each attempt generates a new nonce (the random ID of a data directory). Only the nonce of the
attempt that writes IDENTITY is ever used.
"""

from collections.abc import Callable, Iterable
from contextlib import closing, suppress

import msgspec

from faunadb.backup.archive_format import Incarnation, archive_folder
from faunadb.backup.manifest import Manifest
from faunadb.backup.parts import Pair
from faunadb.backup.space import require_space
from faunadb.disk.checkpoint import NAME as CHECKPOINT
from faunadb.disk.checkpoint import Checkpointer, read_description
from faunadb.disk.crash_marker import has_crashed
from faunadb.disk.identity import ID_BYTES, RESTORING, read_identity, write_identity
from faunadb.disk.live_state import LiveState
from faunadb.disk.marker_files import (
    decode_marker,
    encode_marker,
    read_small_file,
    replace_atomically,
)
from faunadb.disk.ports import Engine, Engines, synced_in_steps
from faunadb.disk.scrub.batches import hash_state
from faunadb.disk.space import checkpoint_bytes
from faunadb.disk.state_dirs import state_path
from faunadb.disk.wal.scan import scan_log
from faunadb.disk.wal.writer import DIRECTORY, Wal, WalLimits
from faunadb.errors import Corrupt, Malformed
from faunadb.model.codec import FEATURE_LEVEL, Standby
from faunadb.model.role import Role, seeded
from faunadb.ports import CURSOR_KEY_BYTES, Files, Identity, LogRestart
from faunadb.raft.entries import (
    Configuration,
    EntryId,
    HardState,
    Index,
    MemberId,
    Peer,
    Term,
    encode_configuration,
)
from faunadb.raft.events import Token, Write
from faunadb.state_machine import check_feature_level
from faunadb.state_machine import describe as describe_state
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.metadata import StateMetadata, metadata_pair

RESTORED = "RESTORED"
_MAGIC_OPTIONS = b"FaunaRSO"
_MAGIC_RESULT = b"FaunaRSD"
_STATE_NUMBER = 1
_STATE = state_path(_STATE_NUMBER)
_RESTORE_PREFIXES = (
    "state-",
    DIRECTORY,
    CHECKPOINT,
    RESTORED,
    "IDENTITY.tmp",
    "RESTORED.tmp",
)
_CEILING_LEAD_MAX_US = 1_000_000  # the ceiling of a healthy cluster is this far ahead
_DATA_PREFIXES = ("state-", DIRECTORY, CHECKPOINT, "FOUNDING")

Replay = Callable[[KeyValue], None]
"""Applies archived log entries to a state that contains the backup. Raises `Corrupt`."""

Settle = Callable[[Role], Role]
"""Returns the role of the restored cluster, given the role at the restored point."""


class RestoreOptions(msgspec.Struct, frozen=True):
    """The backup to restore and the identity of the new member. A retry must use the same.

    This struct is stored in the marker files, so its field names are part of their format.
    """

    from_cluster_id: str
    backup_id: str
    cluster_id: bytes
    incarnation: int
    member_id: int
    name: str
    min_timestamp_us: int = 0
    target: str = ""  # point-in-time target: "", "index I" or "ts T"
    # The request from which the backup and the target were selected; "" if both were given.
    query: str = ""
    subfolder: str = ""  # the folder of the store in which the query found the backup
    is_standby: bool = False  # the cluster goes on to follow the archive that it was restored from


class RestoreResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of a restore, as stored in RESTORED. `state_hash` is the recomputed hash."""

    options: RestoreOptions
    nonce: bytes
    term: int
    index: int
    txn_ts: int
    ceiling: int
    state_hash: str
    expected_state_hash: str
    warnings: tuple[str, ...] = ()  # about the restored data


class DirectoryTaken(Exception):
    """The directory already belongs to a member. A restore never overwrites it."""


def earlier_attempt(files: Files) -> RestoreOptions | None:
    """Return the options of the last restore that started in a directory, or None.

    A retry of a request such as "latest" uses them, because the store may have changed since.
    """
    with suppress(FileNotFoundError, Malformed):
        return decode_marker(_MAGIC_OPTIONS, RestoreOptions, read_small_file(files, RESTORING))
    with suppress(FileNotFoundError, Malformed):
        return decode_marker(_MAGIC_RESULT, RestoreResult, read_small_file(files, RESTORED)).options
    return None


class Restorer:
    """Restores one backup into one directory."""

    def __init__(
        self,
        files: Files,
        engines: Engines,
        options: RestoreOptions,
        *,
        random_bytes: Callable[[int], bytes],
        created_us: int,
        limits: WalLimits = WalLimits(),  # noqa: B008 - frozen
    ) -> None:
        self._files, self._engines, self._options = files, engines, options
        self._random_bytes = random_bytes
        self._created_us = created_us
        self._limits = limits

    def find_completed(self) -> RestoreResult | None:
        """Return the result if this restore has already completed, or None if it must run.

        Raises `DirectoryTaken`, or `Corrupt` if the directory has data that a restore did not
        write.
        """
        identity = read_identity(self._files)
        if identity is None:
            self._check_no_foreign_data()
            return None
        result = self._read(RESTORED, _MAGIC_RESULT, RestoreResult)
        if result is None or result.options != self._options or result.nonce != identity.nonce:
            raise DirectoryTaken(
                f"the directory already belongs to member {identity.member_id} of cluster"
                f" {identity.cluster_id.hex()}, incarnation {identity.incarnation}, and was left"
                " unchanged; restore to an empty --data-dir, or stop that member and move its"
                " directory aside"
            )
        if has_crashed(self._files):
            raise DirectoryTaken(
                "this restore has already completed in the directory, but a member has since found"
                " damage in it; move the directory aside, and run the restore again"
            )
        self._remove_restoring_marker()
        return result

    def run(
        self,
        manifest: Manifest,
        base: Iterable[list[Pair]],
        replay: Replay | None = None,
        settle: Settle = lambda _: Role(),
        warnings: Callable[[], tuple[str, ...]] = tuple,
    ) -> RestoreResult:
        """Restore the key-value pairs in `base`, and apply `replay` if it is given.

        Without `settle`, the result is an independent primary, unless it is seeded as a standby.
        `warnings` is called after the replay, and its result is stored for a retry. The directory
        becomes a member only in the last step. Raises `Corrupt` or OSError.
        """
        check_feature_level(manifest.feature_level, FEATURE_LEVEL)
        self._begin()
        require_space(manifest.size_bytes(), self._files.free_bytes(), "the data directory")
        identity = Identity(
            cluster_id=self._options.cluster_id,
            member_id=MemberId(self._options.member_id),
            nonce=self._random_bytes(ID_BYTES),
            incarnation=self._options.incarnation,
            incarnation_salt=self._random_bytes(ID_BYTES),
            cursor_key=self._random_bytes(CURSOR_KEY_BYTES),
        )
        metadata, at = self._build_state(identity, manifest, base, replay, settle)
        with closing(self._engines.open(_STATE)) as engine:
            state_hash = hash_state(engine)
        if state_hash != metadata.state_hash:
            raise Corrupt(
                "backup",
                f"the restored state has hash {state_hash.hex()},"
                f" expected {metadata.state_hash.hex()}",
            )
        self._create_wal(identity, at)
        result = RestoreResult(
            options=self._options,
            nonce=identity.nonce,
            term=at.term,
            index=at.index,
            txn_ts=metadata.last_ts,
            ceiling=metadata.ceiling,
            state_hash=state_hash.hex(),
            expected_state_hash=metadata.state_hash.hex(),
            warnings=warnings(),
        )
        replace_atomically(self._files, "", RESTORED, encode_marker(_MAGIC_RESULT, result))
        write_identity(self._files, identity, self._created_us)
        self._remove_restoring_marker()
        return result

    # ------------------------------------------------------------ steps

    def _begin(self) -> None:
        """Write the RESTORING marker, then remove the files of an earlier attempt."""
        files = self._files
        replace_atomically(files, "", RESTORING, encode_marker(_MAGIC_OPTIONS, self._options))
        for name in files.list(""):
            if name.startswith(_RESTORE_PREFIXES):
                files.remove(name)
        files.fsync_directory("")

    def _build_state(
        self,
        identity: Identity,
        manifest: Manifest,
        base: Iterable[list[Pair]],
        replay: Replay | None,
        settle: Settle,
    ) -> tuple[StateMetadata, EntryId]:
        """Build the state and take its checkpoint. Return its metadata and its last entry."""
        self._files.make_directory(_STATE)
        with closing(self._engines.open(_STATE)) as engine:
            load_backup(engine, manifest, base)
            if replay is not None:
                replay(engine)
            metadata = self._configure(engine, identity, manifest, settle)
            state = LiveState(engine, _STATE_NUMBER)
            due_bytes = checkpoint_bytes(self._limits.segment_bytes)
            checkpoints = Checkpointer(self._files, state, read_description, due_bytes=due_bytes)
        return metadata, checkpoints.durable.description.applied

    def _configure(
        self, engine: Engine, identity: Identity, manifest: Manifest, settle: Settle
    ) -> StateMetadata:
        """Make this member the only voter, set the cluster's role, and disable client writes."""
        with engine.read() as reader:
            metadata = describe_state(reader)
        peer = Peer(identity.member_id, self._options.name, identity.nonce)
        single_voter = Configuration(voters=(peer,), highest_member_id=identity.member_id)
        role = seeded(self._created_us) if self._options.is_standby else settle(metadata.role)
        metadata = msgspec.structs.replace(
            metadata,
            configuration=encode_configuration(single_voter),
            configuration_id=metadata.applied,
            ceiling=max(self._ceiling(metadata), metadata.last_ts, self._options.min_timestamp_us),
            open_for_clients=False,
            leases=(),
            role=role,
            standby=None if role.is_primary else self._standby(manifest, metadata),
            promotion=None,
        )
        with engine.write() as writer:
            writer.put_many([metadata_pair(metadata)])
        return metadata

    def _standby(self, manifest: Manifest, metadata: StateMetadata) -> Standby:
        """Return the position of a standby. Unless it is seeded, its data counts as its own."""
        incarnation = Incarnation(manifest.incarnation, manifest.incarnation_salt)
        source = f"{self._options.subfolder}/{archive_folder(manifest.cluster_id, incarnation)}"
        source = source.lstrip("/") if self._options.is_standby else ""
        read_ts = max(metadata.last_ts, metadata.demoted_us)
        tenure = metadata.tenure(manifest.incarnation_salt)
        return Standby(source, *metadata.applied, read_ts, metadata.demoted_us, tenure)

    def _ceiling(self, metadata: StateMetadata) -> int:
        """Return the backup's timestamp ceiling, unless a new cluster can start at the right time.

        If every transaction is in the past, a ceiling in the future is left from a wrong clock.
        """
        is_new_cluster = self._options.cluster_id.hex() != self._options.from_cluster_id
        if is_new_cluster and metadata.last_ts <= self._created_us:
            return min(metadata.ceiling, self._created_us + _CEILING_LEAD_MAX_US)
        return metadata.ceiling

    def _create_wal(self, identity: Identity, at: EntryId) -> None:
        """Create a WAL that records the installation of a snapshot at entry `at`."""
        self._files.make_directory(DIRECTORY)
        self._files.fsync_directory("")
        start = scan_log(self._files, identity, self._limits).start
        wal = Wal(self._files, identity, start, self._random_bytes, self._limits)
        try:
            token = Token(Term(at.term), 0)
            hard_state = HardState(Term(at.term), MemberId(0), Index(at.index))
            wal.write([LogRestart(token, at), Write(token, hard_state, None, ())])
            wal.sync()
        finally:
            wal.close()

    def _remove_restoring_marker(self) -> None:
        if RESTORING in self._files.list(""):
            self._files.remove(RESTORING)
            self._files.fsync_directory("")

    def _check_no_foreign_data(self) -> None:
        """Raise `Corrupt` if the directory has data but no RESTORING marker."""
        names = self._files.list("")
        data = [name for name in names if name.startswith(_DATA_PREFIXES)]
        if data and RESTORING not in names:
            raise Corrupt("identity", f"the directory contains {data[0]} but no IDENTITY file")

    def _read(self, name: str, magic: bytes, type_: type[RestoreResult]) -> RestoreResult | None:
        try:
            return decode_marker(magic, type_, read_small_file(self._files, name))
        except FileNotFoundError, Malformed:
            return None


def load_backup(engine: Engine, manifest: Manifest, base: Iterable[list[Pair]]) -> None:
    """Load the backup's pairs into an empty state, and write the metadata needed for replay."""
    metadata = StateMetadata(
        applied=(manifest.term, manifest.index),
        last_ts=manifest.last_ts,
        ceiling=manifest.ceiling,
        state_hash=bytes.fromhex(manifest.state_hash),
        feature_level=manifest.feature_level,
        audience_bits=manifest.audience_bits,
        role=manifest.role,
        standby=Standby("", 0, 0, 0, manifest.demoted_us) if manifest.demoted_us else None,
    )
    for pairs in base:
        metadata = metadata.with_sizes(pairs)
        with synced_in_steps(engine), engine.write() as writer:
            writer.put_sorted(pairs)
    with engine.write() as writer:
        writer.put_many([metadata_pair(metadata)])
