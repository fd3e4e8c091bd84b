"""Open a member's data directory, found a cluster in an empty one, or recover a lone one.

Founding is three durable steps, each of which may be the last before a crash:

    FOUNDING      somebody told this member to form the cluster
    IDENTITY      it is this member, of this incarnation (the commit point)
    first frame   the configuration with one voter; then FOUNDING goes

An IDENTITY with an empty log and FOUNDING is finished at the next start; without FOUNDING it is
a member that was added and has not heard from its leader yet.

Recovering (`--recover-single`) is two: IDENTITY names the new incarnation, the log begins it
(disk/incarnation.py). The second is finished by any start. Client writes are closed by it until
the cluster has grown again: one disk holds everything (SAFETY 26).
"""

import time
from pathlib import Path

from faunadb.disk.boot_id import current_boot
from faunadb.disk.directory import (
    DataDirectory,
    ExpectedIdentity,
    open_data_directory,
    recover_single,
)
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.identity import create_identity, read_identity
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.ports import Description
from faunadb.model.codec import DisableWrites, Payload, RaiseCeiling, encode_payload
from faunadb.raft.core import bootstrap_cluster, force_new_cluster, restore
from faunadb.raft.entries import (
    Entry,
    EntryId,
    HardState,
    Index,
    MemberId,
    Peer,
    Term,
    decode_configuration,
)
from faunadb.raft.events import Token, Write
from faunadb.raft.state import Restored
from faunadb.server.settings import MemberSettings
from faunadb.server.system import SystemRandom
from faunadb.state_machine import describe as describe_state
from faunadb.store.keyspace.ports import Reader

BOOTSTRAP_MARKER = "FOUNDING"
SYNC_PAUSE_S = 0.01


class DirectoryOpener:
    """The data directory of `settings`, locked for this process."""

    def __init__(self, settings: MemberSettings) -> None:
        self._settings = settings
        settings.data_dir.mkdir(parents=True, exist_ok=True)
        self.files = DirectoryFiles(settings.data_dir)
        self._random = SystemRandom()

    @property
    def path(self) -> Path:
        return self._settings.data_dir

    def open(self) -> tuple[DataDirectory, Restored] | None:
        """Open what is there; None for an empty directory. Raises `Corrupt`, OSError."""
        settings = self._settings
        expected = ExpectedIdentity(settings.cluster_id, settings.member_id, settings.incarnation)
        if settings.recovery is not None:
            recover_single(
                self.files,
                expected,
                settings.recovery.from_incarnation,
                open_as=self._open,
                random_bytes=self._random.bytes,
                created_us=time.time_ns() // 1000,
            )
        directory = self._open(expected)
        if directory is None:
            return None
        recovered = directory.recovered
        if BOOTSTRAP_MARKER in self.files.list("") and not recovered.joined:
            return directory, self._finish_bootstrap(directory)
        return directory, restore(
            recovered.hard_state,
            recovered.snapshot,
            recovered.entries,
            applied=recovered.state_applied.index,
            joined=recovered.joined,
        )

    def _open(self, expected: ExpectedIdentity) -> DataDirectory | None:
        return open_data_directory(
            self.files,
            LmdbEngines(self._settings.data_dir),
            expected,
            boot=current_boot(self._settings.pod_uid),
            describe=describe,
            random_bytes=self._random.bytes,
            pause=lambda: time.sleep(SYNC_PAUSE_S),
            begin=self._begin_incarnation,
        )

    def _begin_incarnation(
        self, hard_state: HardState, last: Index, highest: MemberId
    ) -> tuple[HardState, tuple[Entry, ...]]:
        settings, identity = self._settings, read_identity(self.files)
        assert identity is not None
        payloads: list[Payload] = [DisableWrites()]
        if settings.recovery is not None and settings.recovery.min_timestamp_us:
            payloads.append(RaiseCeiling(settings.recovery.min_timestamp_us))
        peer = Peer(settings.member_id, settings.name, identity.nonce)
        encoded = [encode_payload(payload) for payload in payloads]
        return force_new_cluster(peer, hard_state, last, highest, encoded)

    def bootstrap(self) -> tuple[DataDirectory, Restored]:
        """Make the empty directory a cluster of one voter."""
        marker = self.files.open(BOOTSTRAP_MARKER, create=True)
        marker.fdatasync()
        marker.close()
        self.files.fsync_directory("")
        self._create_identity(self._random.bytes(16))
        opened = self.open()
        assert opened is not None, "IDENTITY was just written"
        return opened

    def join(self, incarnation_salt: bytes) -> None:
        """Make the empty directory a member that a leader has added.

        A founding that ended before IDENTITY is over: the next start would finish it otherwise,
        and there were two clusters.
        """
        if BOOTSTRAP_MARKER in self.files.list(""):
            self.files.remove(BOOTSTRAP_MARKER)
            self.files.fsync_directory("")
        self._create_identity(incarnation_salt)

    def _create_identity(self, incarnation_salt: bytes) -> None:
        """Make the empty directory a member of the incarnation with this salt."""
        create_identity(
            self.files,
            cluster_id=self._settings.cluster_id,
            member_id=self._settings.member_id,
            incarnation=self._settings.incarnation,
            incarnation_salt=incarnation_salt,
            created_us=time.time_ns() // 1000,
            random_bytes=self._random.bytes,
        )

    def _finish_bootstrap(self, directory: DataDirectory) -> Restored:
        peer = Peer(self._settings.member_id, self._settings.name, directory.identity.nonce)
        hard_state, entries = bootstrap_cluster(peer)
        directory.wal.write([Write(Token(Term(1), 0), hard_state, None, entries)])
        directory.wal.sync()
        self.files.remove(BOOTSTRAP_MARKER)
        self.files.fsync_directory("")
        return restore(hard_state, None, entries, applied=Index(0), joined=True)


def describe(reader: Reader) -> Description:
    """Say of a state what snapshots and recovery need to know."""
    record = describe_state(reader)
    term, index = record.applied
    configuration_term, configuration_index = record.configuration_id
    return Description(
        applied=EntryId(Term(term), Index(index)),
        configuration=decode_configuration(record.configuration) if record.configuration else None,
        configuration_id=EntryId(Term(configuration_term), Index(configuration_index)),
    )
