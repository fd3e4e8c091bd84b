"""The data directory of a member, and the entry points that open and close it.

    IDENTITY              cluster, member and incarnation           identity.py
    LOCK                  excludes other processes                  files.py
    CRASHED               records a fatal signal                    crash_marker.py
    FINDINGS              damage that was found, for the alert      server/monitoring/findings.py
    DIVERGED              prevents a start                          diverged_marker.py
    CHECKPOINT            the durable version of the state          checkpoint.py
    CHECKPOINT.next       the space for the next checkpoint         marker_files.py
    CLOCK                 cluster time during this boot             server/time_keeper.py
    LEASE                 the write lease during this boot          server/fencing.py
    wal/                  write-ahead log                           wal/
    state-{n}/            LMDB state                                state_dirs.py
    incoming/             a state that is being received            stream/incoming.py

"Safety rule" refers to docs/internals/safety.md.

Note: an empty directory has no identity until the member is bootstrapped or added to a cluster. A
directory that has data but no IDENTITY file is corrupt and is never treated as empty.
"""

from collections.abc import Callable
from typing import NamedTuple

import msgspec

from faunadb.disk.checkpoint import NAME as CHECKPOINT
from faunadb.disk.checkpoint import Checkpointer
from faunadb.disk.crash_marker import record_damage
from faunadb.disk.diverged_marker import check_not_diverged, clear_divergence, record_divergence
from faunadb.disk.identity import ID_BYTES, RESTORING, read_identity, write_identity
from faunadb.disk.incarnation import BeginIncarnation
from faunadb.disk.live_state import LiveState
from faunadb.disk.ports import Describe, Engine, Engines
from faunadb.disk.recovery import Damage, RecoveryResult, recover
from faunadb.disk.state_dirs import StateDirs, state_path
from faunadb.disk.stream.blocks import Offer
from faunadb.disk.stream.incoming import IncomingState
from faunadb.disk.wal.reader import DamageWatch, LogReader
from faunadb.disk.wal.writer import DIRECTORY, Wal, WalLimits
from faunadb.errors import Corrupt
from faunadb.ports import Files, Identity, Recovered
from faunadb.raft.entries import Index, MemberId


class BuiltState(NamedTuple):
    """A state that is not in use yet."""

    number: int
    engine: Engine


class ExpectedIdentity(msgspec.Struct, frozen=True):
    """The identity that the member's configuration expects the directory to have."""

    cluster_id: bytes
    member_id: MemberId
    incarnation: int


class DataDirectory:
    """An open data directory: the WAL, the state and its checkpoints.

    Everything in `recovered` is durable. `notes` holds messages from recovery for the process log.
    Readers of the WAL need `log_shortcut` and `log_damage`.
    """

    def __init__(
        self, files: Files, identity: Identity, result: RecoveryResult, incoming: IncomingState
    ) -> None:
        self._files, self.identity, self.incoming = files, identity, incoming
        self.recovered: Recovered = result.recovered
        self.wal: Wal = result.wal
        self.state: LiveState = result.state
        self.checkpoints: Checkpointer = result.checkpoints
        self.notes = result.notes
        self.log_shortcut = result.shortcut
        self.log_damage = DamageWatch(self.wal.frame_after, set())
        self._states: StateDirs = result.states
        self._replaced: list[BuiltState] = []

    @property
    def engine(self) -> Engine:
        """The current engine of `state`."""
        return self.state.engine

    @property
    def has_state(self) -> bool:
        """False while `state` is an empty placeholder for a damaged or deleted state."""
        return self.checkpoints.lost is None

    @property
    def snapshot_index_min(self) -> Index:
        """The lowest index at which a received snapshot may end. The log continues from there."""
        return self.checkpoints.durable.description.applied.index

    def log_reader(self) -> LogReader:
        """Return a new reader of the entries in the WAL."""
        return LogReader(self._files, self.log_shortcut, self.log_damage)

    def offer(self, size_bytes: int) -> Offer:
        """Return the offer of a snapshot of this directory's state."""
        own = self.identity
        return Offer((own.cluster_id, own.incarnation, own.incarnation_salt), size_bytes)

    def create_state(self) -> BuiltState:
        """Create an empty state. A restart deletes it unless it has a checkpoint."""
        number = self._states.prepare()
        try:
            return BuiltState(number, self._states.open(number))
        except Exception:
            self._states.remove(lambda other: other == number)
            raise

    def discard_state(self, built: BuiltState) -> None:
        """Close and delete a state that was never used."""
        built.engine.close()
        self._states.remove(lambda other: other == built.number)

    def adopt_incoming(self) -> BuiltState:
        """Turn the finished state of `incoming` into the next state. Raises OSError.

        A restart deletes it until `begin_install` has committed it.
        """
        number = self._states.newest() + 1
        self.incoming.move_to(state_path(number))
        return BuiltState(number, self._states.open(number))

    def begin_install(
        self, built: BuiltState, done: Callable[[], None], *, keeps_log: bool
    ) -> None:
        """Make a restart use the received state `built`, and then call `done`.

        With `keeps_log`, the durable log must contain the state's entry. Otherwise the caller must
        restart the log after that entry once `done` is called. The last step is `end_install`.
        """
        self.checkpoints.begin_install(
            LiveState(built.engine, built.number), done, keeps_log=keeps_log
        )

    def end_install(self, built: BuiltState) -> LiveState:
        """Switch `state` to `built` and return it, once the log continues that state."""
        self.swap_state(built)
        self.checkpoints.end_install()
        return self.state

    def drop_state(self, empty: BuiltState) -> LiveState:
        """Switch `state` to the placeholder `empty`. Only the leader's permission allows this.

        After the next checkpoint, which the caller should request, `remove_old` deletes the files.
        """
        self.checkpoints.drop_state()
        return self.swap_state(empty)

    def swap_state(self, built: BuiltState) -> LiveState:
        """Switch `state` to `built` and return it. Open readers continue on the old engine.

        A restart uses the old state until the next checkpoint, which the caller should request.
        """
        self._replaced.append(BuiltState(self.state.number, self.engine))
        self.state.switch_to(built.engine, built.number)
        return self.state

    def remove_old(self) -> None:
        """Close and delete the states before that of the checkpoint.

        They must have no readers left. This may run on any thread.
        """
        current = min(self.checkpoints.durable.state or self.state.number, self.state.number)
        while self._replaced and self._replaced[0].number < current:
            self._replaced.pop(0).engine.close()
        self._states.remove(lambda other: other < current)

    def invalidate_state(self) -> None:
        """Record that the state is damaged, for the next start. The caller must then exit."""
        record_damage(self._files)

    def mark_diverged(self) -> None:
        """Prevent any further start, and keep all files. The caller must then exit."""
        record_divergence(self._files)

    def close(self) -> None:
        """Close without a checkpoint, which leaves the directory as a crash would."""
        self.incoming.close()
        self.checkpoints.close()
        self.engine.close()
        self.wal.close()

    def close_cleanly(self) -> None:
        """Take a checkpoint that records the end of the log, and close (safety rule 16).

        The WAL writer thread and the checkpoint thread must have stopped. If this raises OSError,
        the next start recovers as after a crash.
        """
        self.checkpoints.take_last(self.wal.position())
        self.close()


def open_data_directory(
    files: Files,
    engines: Engines,
    expected: ExpectedIdentity | None,
    *,
    describe: Describe,
    random_bytes: Callable[[int], bytes],
    begin: BeginIncarnation | None = None,
    verify: bool = False,
    on_progress: Callable[[str], None] = lambda _: None,
    on_damage: Callable[[Damage], None] = lambda _: None,
    limits: WalLimits = WalLimits(),  # noqa: B008 - frozen
) -> DataDirectory | None:
    """Open and recover a data directory, or return None if it is empty.

    `random_bytes` generates salts. `begin` creates the first entries of an incarnation that
    `recover_single` has started. `verify` checks every pair of the checkpoint, which takes time in
    proportion to the data. A damaged or copied state is checked too. `on_progress` receives
    messages for the process log during such a check. `on_damage` receives each finding that the
    member can repair.

    Raises `Corrupt` (exit code 78) if the directory is damaged or belongs to another member.
    """
    identity = read_identity(files)
    if identity is None:
        _check_empty(files)
        return None
    if expected is not None:
        _check_expected(identity, expected)
    if not verify:  # A recovery may choose the history of a diverged member.
        check_not_diverged(files)
    result = recover(
        files,
        engines,
        identity,
        describe=describe,
        random_bytes=random_bytes,
        limits=limits,
        begin=begin,
        verify=verify,
        on_progress=on_progress,
        on_damage=on_damage,
    )
    return DataDirectory(files, identity, result, IncomingState(files, engines, identity, describe))


def recover_single(
    files: Files,
    target: ExpectedIdentity,
    source: int,
    *,
    open_as: Callable[[ExpectedIdentity], DataDirectory | None],
    random_bytes: Callable[[int], bytes],
    created_us: int,
) -> None:
    """Move a surviving member's directory from incarnation `source` to that of `target`.

    The directory is first opened under its old identity, to prove that it is usable. `open_as` must
    verify the state, because no peer could repair it afterwards. Rewriting IDENTITY is the commit
    point. A directory that already has the target incarnation is left unchanged, with its salt.

    Raises `Corrupt` if the directory has any other identity, is empty or has an empty log.
    """
    identity = read_identity(files)
    if identity is None:
        _check_empty(files)
        raise Corrupt("identity", "the directory is empty: there is nothing to recover")
    if identity.incarnation == target.incarnation:
        return
    directory = open_as(msgspec.structs.replace(target, incarnation=source))
    assert directory is not None, "the directory has an IDENTITY file"
    recovered = directory.recovered
    directory.close()
    if not recovered.entries and recovered.snapshot is None:
        raise Corrupt("log", "the log is empty: this member has no data to recover")
    clear_divergence(files)
    salt = random_bytes(ID_BYTES)
    new_identity = msgspec.structs.replace(
        identity, incarnation=target.incarnation, incarnation_salt=salt
    )
    write_identity(files, new_identity, created_us)


def _check_empty(files: Files) -> None:
    if RESTORING in files.list(""):
        raise Corrupt("identity", "a restore into this directory did not finish; run it again")
    data = [
        name
        for name in files.list("")
        if name in {DIRECTORY, CHECKPOINT} or name.startswith("state-")
    ]
    if data:
        raise Corrupt("identity-file", f"the directory contains {data[0]} but no IDENTITY file")


def _check_expected(identity: Identity, expected: ExpectedIdentity) -> None:
    if identity.cluster_id != expected.cluster_id:
        raise Corrupt("identity", f"the directory belongs to cluster {identity.cluster_id.hex()}")
    if identity.member_id != expected.member_id:
        raise Corrupt("identity", f"the directory belongs to member {identity.member_id}")
    if identity.incarnation != expected.incarnation:
        raise Corrupt("identity", f"the directory belongs to incarnation {identity.incarnation}")
