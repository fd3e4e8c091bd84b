"""Startup recovery of a data directory (safety rules 14-17 and 20, docs/internals/safety.md).

1. Read the checkpoint and the WAL (`wal/scan.py`).
2. Raise `Corrupt` if there is evidence that durable data is missing.
3. Return the state to its checkpoint. If it is damaged, continue without a state, which the leader
   replaces (safety rule 35). Only a log that was never compacted can rebuild it.
4. Take a checkpoint. The last process may have replaced CHECKPOINT without syncing the directory,
   and a power loss would then bring back an earlier checkpoint, which has no pin.
5. Start a new incarnation if IDENTITY has a later one than the log.
6. Reopen the WAL with a new segment that repeats the last frame. Everything recovered is then
   durable before the member acts on it.

Four things prove that a part of the log was once durable: the commit index in an earlier frame, the
end of the log at a clean shutdown, and the applied index and the `log_start` of the checkpoint.

Note: a *received* checkpoint that is ahead of the log is no such proof. Its installation was
interrupted before the log recorded it, and recovery completes the installation.
"""

import math
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from typing import Literal

import msgspec

from faunadb.disk.checkpoint import Checkpoint, Checkpointer, read_checkpoint, write_checkpoint
from faunadb.disk.crash_marker import clear_crash_marker, has_crashed, has_found_damage
from faunadb.disk.incarnation import BeginIncarnation, begin_incarnation, needs_new_incarnation
from faunadb.disk.live_state import LiveState
from faunadb.disk.ports import Describe, Description, Engines
from faunadb.disk.scrub.batches import LARGE_STATE_BYTES, verify_state
from faunadb.disk.scrub.range_hashes import RangeHashes, Urgency
from faunadb.disk.space import checkpoint_bytes, last_reserve_bytes
from faunadb.disk.state_dirs import StateDirs, state_path
from faunadb.disk.stream.incoming import remove_incoming
from faunadb.disk.wal.format import Restart
from faunadb.disk.wal.reader import Shortcut
from faunadb.disk.wal.scan import LogScan, entry_id_at, is_damage, scan_log
from faunadb.disk.wal.writer import DIRECTORY, NEW_TMP, PREALLOCATED_TMP, Wal, WalLimits
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.ports import Files, Identity, Recovered
from faunadb.raft.entries import (
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    SnapshotMeta,
    Term,
    decode_configuration,
)


class RecoveryResult(msgspec.Struct, frozen=True):
    """The opened parts of a data directory. `notes` holds messages for the process log."""

    recovered: Recovered
    wal: Wal
    state: LiveState
    checkpoints: Checkpointer
    states: StateDirs
    notes: tuple[str, ...]
    shortcut: Shortcut | None  # past the damage that the scan of the log has skipped


class Damage(msgspec.Struct, frozen=True):
    """Damage to a member's data. That of a snapshot was found by its receiver."""

    part: Literal["state", "log", "snapshot"]
    verified_s: float = math.inf  # the Unix time at which the whole state was last known as intact
    was_candidate: bool = False  # The member voted for itself in its last term, so it may have led.


def recover(
    files: Files,
    engines: Engines,
    identity: Identity,
    *,
    describe: Describe,
    random_bytes: Callable[[int], bytes],
    limits: WalLimits,
    begin: BeginIncarnation | None,
    verify: bool,
    on_progress: Callable[[str], None],
    on_damage: Callable[[Damage], None],
) -> RecoveryResult:
    """Recover and open a member's data directory. Raises `Corrupt` or OSError."""
    files.make_directory(DIRECTORY)
    files.fsync_directory("")
    states = StateDirs(files, engines)
    checkpoint = read_checkpoint(files)
    scan = _scan_needed_log(files, identity, limits, checkpoint)
    notes = [note for note in (scan.skipped, scan.torn_tail) if note]
    _remove_temporary_files(files)  # only now that the formats of the other files are known
    if scan.newest is None and (states.newest() or checkpoint.state):
        raise Corrupt("log", "the directory contains a state but no log")
    _check_tail(scan, checkpoint)
    if checkpoint.is_received and not _covers(scan, checkpoint.description.applied):
        scan = _restart_log(scan, checkpoint.description.applied)
    _check_applied(scan, checkpoint.description.applied)
    wal = Wal(files, identity, scan.start, random_bytes, limits) if scan.newest is None else None
    is_recovering = needs_new_incarnation(scan, identity)
    has_peers = not (verify or is_recovering) and _has_other_voters(scan, checkpoint, identity)
    opener = _StateOpener(files, engines, describe, notes, on_progress, has_peers=has_peers)
    state, lost = opener.open(checkpoint, scan, verify=verify)
    states.remove(lambda other: other > state.number)  # a partial copy may have filled the disk
    for damage in _found_damage(files, identity, checkpoint, scan, state.number):
        on_damage(damage)
    is_resumed = state.number == checkpoint.state
    is_rebuilt = lost is None and not is_resumed  # it needs the whole log
    checkpoints = Checkpointer(
        files,
        state,
        describe,
        due_bytes=checkpoint_bytes(limits.segment_bytes),
        is_received=checkpoint.is_received,
        archived=None if is_recovering else checkpoint.archived,
        is_suspect=is_resumed and (checkpoint.is_suspect or has_crashed(files)),
        is_confirmed=is_resumed and checkpoint.is_confirmed,
        lost=lost,
        ranges=_range_hashes(files, checkpoint) if is_resumed else None,
        log_start=None if is_rebuilt else checkpoint.log_start,
    )
    if not _continues_scrub(checkpoint, checkpoints.durable):
        checkpoints.ranges.mark(b"", None, Urgency.DUE)
    states.remove(lambda other: other not in {state.number, checkpoints.durable.state})
    description = checkpoints.durable.description
    if is_recovering:
        scan, note = begin_incarnation(scan, description.configuration, identity, begin)
        notes.append(note)
    if wal is None:  # opened late so that a corrupt directory gets no new segment
        wal = Wal(files, identity, scan.start, random_bytes, limits)
    checkpoints.frame_after = wal.frame_after
    if checkpoints.is_received:  # the mark would hide a later loss of the log
        checkpoints.is_received = False
        checkpoints.request()
    if has_crashed(files):
        clear_crash_marker(files)
    recovered = _recovered(scan, description, has_state=lost is None)
    shortcut = _shortcut(scan, checkpoint, description.applied)
    return RecoveryResult(recovered, wal, state, checkpoints, states, tuple(notes), shortcut)


def _recovered(scan: LogScan, state: Description, *, has_state: bool) -> Recovered:
    return Recovered(
        hard_state=scan.hard_state,
        snapshot=_snapshot_meta(state),
        entries=scan.entries,
        joined=scan.joined,
        state_applied=state.applied,
        has_state=has_state,
    )


def _found_damage(
    files: Files, identity: Identity, checkpoint: Checkpoint, scan: LogScan, opened_state: int
) -> Iterator[Damage]:
    """Yield the findings of this start and of the previous process."""
    is_newly_lost = checkpoint.state not in {0, opened_state} and not checkpoint.is_damaged
    if is_newly_lost or has_found_damage(files):
        times_s = (each.read_s if each.read_s < math.inf else 0 for each in checkpoint.ranges)
        yield Damage("state", min(times_s, default=0), scan.hard_state.vote == identity.member_id)
    if scan.skipped:
        yield Damage("log")


def _shortcut(scan: LogScan, checkpoint: Checkpoint, applied: EntryId) -> Shortcut | None:
    """Return the way past the damage that the scan of the log has skipped, if there is any."""
    if scan.skipped and checkpoint.log_start is not None:
        return Shortcut(checkpoint.log_start, applied)
    return None


def _scan_needed_log(
    files: Files, identity: Identity, limits: WalLimits, checkpoint: Checkpoint
) -> LogScan:
    """Scan the log after `checkpoint`. An error for damage names the way out."""
    needed = checkpoint.description.applied.index
    try:
        return scan_log(files, identity, limits, needed, checkpoint.log_start)
    except Corrupt as error:
        if not is_damage(error):
            raise
        raise Corrupt(
            error.reason,
            f"{error.detail}. The member needs this part of its log. Replace the member, or"
            " restore a backup if it is the only voter",
        ) from error


def _range_hashes(files: Files, checkpoint: Checkpoint) -> RangeHashes:
    """Return the checkpoint's range hashes, or only their sum after damage was found.

    The state has then been verified as a whole, but a bad read may have entered the table.
    """
    ranges = RangeHashes(checkpoint.ranges)
    if has_crashed(files) or checkpoint.is_damaged:
        ranges.join_all(Urgency.SUSPECT)
    return ranges


def _continues_scrub(stopped: Checkpoint, started: Checkpoint) -> bool:
    """Return whether a start gives no reason to read the whole of a large state again.

    Disks lose writes when the power fails, and a file can be damaged when it is copied.
    """
    is_clean = stopped.log_end is not None and not stopped.is_suspect
    is_same_file = (stopped.state, stopped.image.inode) == (started.state, started.image.inode)
    size_bytes = sum(each.size_bytes for each in stopped.ranges)
    return is_clean and is_same_file and size_bytes >= LARGE_STATE_BYTES


def _snapshot_meta(state: Description) -> SnapshotMeta | None:
    """Describe a state as the snapshot on which Raft's log is based, unless it is empty."""
    if state.configuration is None:
        return None
    return SnapshotMeta(state.applied, state.configuration, state.configuration_id)


def _has_other_voters(scan: LogScan, checkpoint: Checkpoint, identity: Identity) -> bool:
    """Return whether another member can lead, according to the latest configuration."""
    state = checkpoint.description
    configuration = state.configuration
    for entry in scan.entries:
        if entry.kind is EntryKind.CONFIGURATION and entry.index > state.applied.index:
            configuration = decode_configuration(entry.payload)
    voters = (*configuration.voters, *configuration.voters_outgoing) if configuration else ()
    return any(peer.id != identity.member_id for peer in voters)


def _remove_temporary_files(files: Files) -> None:
    """Remove unfinished files. A partly received state is kept unless disk space is low.

    It is also removed after a fatal signal, which a damaged page in it may have caused.
    """
    present = files.list(DIRECTORY)
    for path in (NEW_TMP, PREALLOCATED_TMP):
        if path.rpartition("/")[2] in present:
            files.remove(path)
    if has_crashed(files) or files.free_bytes() < last_reserve_bytes(files.total_bytes()):
        remove_incoming(files)


# ---------------------------------------------------------------- consistency checks


def _check_tail(scan: LogScan, checkpoint: Checkpoint) -> None:
    """Raise `Corrupt` if a clean shutdown proves that the log was longer."""
    clean = checkpoint.log_end
    if clean is None or scan.newest is None:
        return
    stopped = (clean.seq, clean.end, clean.crc)
    truncated = scan.newest[0] < clean.seq or (
        scan.newest[0] == clean.seq and scan.newest != stopped
    )
    if truncated or scan.last_index < clean.last_index:
        raise Corrupt(
            "tail",
            f"the member stopped cleanly with a log up to {clean.last_index},"
            f" but the log ends at {scan.last_index}",
        )


def _check_applied(scan: LogScan, applied: EntryId) -> None:
    """Raise `Corrupt` if the checkpoint is ahead of the log or contradicts it."""
    if applied.index > scan.last_index:
        raise Corrupt(
            "tail", f"the state has applied {applied.index}, but the log ends at {scan.last_index}"
        )
    known = entry_id_at(scan, applied.index)
    if known is not None and known != applied:
        raise Corrupt("log", f"the state has applied {applied}, but the log holds {known}")


def _covers(scan: LogScan, id_: EntryId) -> bool:
    """Return whether the log contains the entry `id_` or begins after it."""
    known = entry_id_at(scan, id_.index)
    return known == id_ or (known is None and id_.index <= scan.last_index)


def _restart_log(scan: LogScan, after: EntryId) -> LogScan:
    old = scan.hard_state
    hard_state = HardState(
        term=Term(max(old.term, after.term)),
        vote=old.vote if old.term >= after.term else MemberId(0),
        commit=Index(max(old.commit, after.index)),
    )
    start = msgspec.structs.replace(
        scan.start,
        hard_state=hard_state,
        joined=True,
        operations=(*scan.start.operations, Restart(after)),
        last_index=after.index,
    )
    return msgspec.structs.replace(
        scan,
        hard_state=hard_state,
        joined=True,
        entries=(),
        last_index=after.index,
        start=start,
    )


# ---------------------------------------------------------------- the state


class _StateOpener:
    """Opens the state at its checkpoint, or an empty one in place of a damaged state.

    With `has_peers`, a leader can replace a state that cannot be rebuilt.
    """

    def __init__(
        self,
        files: Files,
        engines: Engines,
        describe: Describe,
        notes: list[str],
        on_progress: Callable[[str], None],
        *,
        has_peers: bool,
    ) -> None:
        self._files, self._engines, self._describe, self._notes = files, engines, describe, notes
        self._states = StateDirs(files, engines)
        self._has_peers = has_peers
        self._on_progress = on_progress

    def open(
        self, checkpoint: Checkpoint, scan: LogScan, *, verify: bool
    ) -> tuple[LiveState, Checkpoint | None]:
        """Return the state and None, or an empty placeholder and the record of the lost state."""
        state = self._resume(checkpoint, scan, verify=verify)
        if isinstance(state, LiveState):
            return state, None
        if _first_index(scan) <= 1:
            self._notes += [f"{state}: rebuilding"] if checkpoint.state else []
            write_checkpoint(self._files, msgspec.structs.replace(checkpoint, state=0))
            number = self._states.prepare()  # first, so that no number is reused
            self._states.remove(lambda other: other != number)
            return LiveState(self._states.open(number), number), None
        if checkpoint.description.applied.index < _first_index(scan) - 1:
            raise Corrupt(
                "checkpoint", f"the log begins at {_first_index(scan)}, after the checkpoint"
            )
        if not self._has_peers:
            raise Corrupt(
                "state",
                f"{state}, and no other voter can replace it. The files were left as they are."
                " Restore a backup, or recover from a member whose state is intact",
            )
        self._notes.append(f"{state}: waiting for a snapshot from the leader")
        number = self._states.prepare()
        lost = msgspec.structs.replace(checkpoint, is_damaged=bool(checkpoint.state))
        return LiveState(self._states.open(number), number), lost

    def _resume(self, checkpoint: Checkpoint, scan: LogScan, *, verify: bool) -> LiveState | str:
        """Return the state at its checkpoint, or the reason that it cannot be used."""
        applied = checkpoint.description.applied.index
        crashed = has_crashed(self._files)
        if not checkpoint.state:
            return "the state has been deleted"
        if applied < _first_index(scan) - 1:
            return f"the state ends at {applied}, before the log begins"
        # The check cannot find all damage. The next start tries the state again, because a defect
        # in the program can end every member's process although their states are intact.
        if self._has_peers and crashed and checkpoint.is_suspect:
            return "the state has failed again before a scrub could verify it"
        try:
            state = self._open(checkpoint, verify=verify or crashed or checkpoint.is_damaged)
        except UnsupportedFormat:
            raise
        except Corrupt as error:
            return error.detail
        if crashed and checkpoint.is_suspect:
            self._notes.append(
                "the state has failed again although it passes the check, and no other voter can"
                " replace it: if this repeats, restore a backup"
            )
        elif crashed:
            cause = "found damage" if has_found_damage(self._files) else "got a fatal signal"
            self._notes.append(f"the previous process {cause}, but the checkpoint is intact")
        return state

    def _open(self, checkpoint: Checkpoint, *, verify: bool) -> LiveState:
        path = state_path(checkpoint.state)
        is_copy = not self._engines.revert(path, checkpoint.image)
        # A file-by-file copy of a running member can have a data file that is newer than its
        # checkpoint.
        if is_copy and checkpoint.log_end is None:
            self._notes.append(f"{path} was copied without a clean shutdown, so it was verified")
            verify = True
        with ExitStack() as on_error:
            engine = on_error.enter_context(closing(self._states.open(checkpoint.state)))
            if verify:
                self._on_progress("reading the state")
                verify_state(engine, lambda done: self._on_progress(f"reading the state: {done} %"))
            with engine.read() as reader:
                found = self._describe(reader)
            if found != checkpoint.description:
                raise Corrupt("state", f"the state at {found.applied} differs from its checkpoint")
            on_error.pop_all()
        return LiveState(engine, checkpoint.state)


def _first_index(scan: LogScan) -> int:
    return scan.entries[0].index if scan.entries else scan.last_index + 1
