"""Startup recovery of a data directory (safety rules 14-17 and 20, docs/internals/safety.md).

1. Read the WAL (`wal/scan.py`), the snapshot manifests and the state's marker files.
2. Raise `Corrupt` if there is evidence that durable data is missing.
3. Start a new incarnation if IDENTITY has a later one than the log.
4. If the state is not trusted, rebuild it by copying the newest snapshot that verifies.
5. Reopen the WAL with a new segment that repeats the last frame. Everything recovered is then
   durable before the member acts on it.

Four things prove that a log entry was once durable: the commit index in an earlier frame, the log
position in CLEAN, the applied index of a trusted state, and the index of a snapshot that this
member took itself.

Note: a *received* snapshot that is ahead of the log is no such proof. Its installation was
interrupted before the log recorded it, and recovery completes the installation.
"""

import contextlib
from collections.abc import Callable

import msgspec

from faunadb.disk.boot_id import Boot
from faunadb.disk.crash_marker import clear_crash_marker, has_crashed
from faunadb.disk.incarnation import BeginIncarnation, begin_incarnation, needs_new_incarnation
from faunadb.disk.ports import DATA_NAME, Describe, Description, Engine, Engines
from faunadb.disk.snapshot_transfer import RECEIVING
from faunadb.disk.snapshots import (
    TAKING,
    Snapshot,
    Snapshots,
    copy_verified,
    is_snapshot_name,
    list_snapshots,
    verified_chunks,
)
from faunadb.disk.space import last_reserve_bytes
from faunadb.disk.state_dirs import StateDirs
from faunadb.disk.wal.format import Restart
from faunadb.disk.wal.scan import LogScan, entry_id_at, scan_log
from faunadb.disk.wal.writer import DIRECTORY, NEW_TMP, PREALLOCATED_TMP, Wal, WalLimits
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.ports import Files, Identity, Recovered
from faunadb.raft.entries import HardState, Index, MemberId, Term


class RecoveryResult(msgspec.Struct, frozen=True):
    """The opened parts of a data directory. `notes` holds messages for the process log."""

    recovered: Recovered
    wal: Wal
    engine: Engine
    states: StateDirs
    state_number: int
    snapshots: Snapshots
    notes: tuple[str, ...]


def recover(
    files: Files,
    engines: Engines,
    identity: Identity,
    *,
    boot: Boot,
    describe: Describe,
    random_bytes: Callable[[int], bytes],
    limits: WalLimits,
    pause: Callable[[], None],
    begin: BeginIncarnation | None,
) -> RecoveryResult:
    """Recover and open a member's data directory. Raises `Corrupt` or OSError."""
    files.make_directory(DIRECTORY)
    files.fsync_directory("")
    scan = scan_log(files, identity, limits)
    retained, notes = list_snapshots(files, identity)
    if scan.torn_tail:
        notes.append(scan.torn_tail)
    states = StateDirs(files, engines, boot)
    number = states.current()
    _remove_temporary_files(files)  # only now that the formats of the other files are known
    _check_tail(scan, retained, states, number)
    scan = _finish_installation(scan, retained)
    _check_snapshot_meets_log(scan, retained, notes)
    if number and has_crashed(files):
        states.invalidate(number)
        notes.append("the previous process crashed while using the state: rebuilding")
    if needs_new_incarnation(scan, identity):
        scan, note = begin_incarnation(scan, retained, identity, begin)
        notes.append(note)
    fresh = scan.newest is None
    wal = Wal(files, identity, scan.start, random_bytes, limits) if fresh else None
    state = _StateOpener(files, states, describe, notes)
    engine, number, description, usable = state.open(number, scan, retained)
    if states.is_trusted(number):
        # An interrupted compaction may have left no space for the new segment.
        states.remove(lambda other: other != number)
    if wal is None:  # opened late so that a corrupt directory gets no new segment
        wal = Wal(files, identity, scan.start, random_bytes, limits)
    states.activate(number)
    if has_crashed(files):
        clear_crash_marker(files)
    _remove_unusable_snapshots(files, usable)
    snapshots = Snapshots(files, engines, identity, describe=describe, retained=usable, pause=pause)
    recovered = Recovered(
        hard_state=scan.hard_state,
        snapshot=usable[-1].meta if usable else None,
        entries=scan.entries,
        joined=scan.joined,
        state_applied=description.applied,
    )
    return RecoveryResult(recovered, wal, engine, states, number, snapshots, tuple(notes))


def _remove_temporary_files(files: Files) -> None:
    """Remove unfinished files. A partly received snapshot is kept unless disk space is low."""
    present = files.list(DIRECTORY)
    for path in (NEW_TMP, PREALLOCATED_TMP):
        if path.rpartition("/")[2] in present:
            files.remove(path)
    is_space_low = files.free_bytes() < last_reserve_bytes(files.total_bytes())
    for path in (TAKING, RECEIVING) if is_space_low else (TAKING,):
        if path in files.list(""):
            files.remove(path)


def _remove_unusable_snapshots(files: Files, usable: list[Snapshot]) -> None:
    """Remove every snapshot that is not in `usable`. The state no longer depends on them."""
    good = {snapshot.path for snapshot in usable}
    for name in files.list(""):
        if is_snapshot_name(name) and name not in good:
            files.remove(name)
    files.fsync_directory("")


# ---------------------------------------------------------------- consistency checks


def _check_tail(scan: LogScan, retained: list[Snapshot], states: StateDirs, number: int) -> None:
    """Raise `Corrupt` if a snapshot or the CLEAN marker proves that the log was longer."""
    if scan.newest is None:
        if number or retained:
            raise Corrupt("log", "the directory contains a state or a snapshot but no log")
        return
    own = [snapshot.id.index for snapshot in retained if not snapshot.received]
    if own and own[-1] > scan.last_index:
        raise Corrupt(
            "tail",
            f"this member took a snapshot at {own[-1]}, but the log ends at {scan.last_index}",
        )
    clean = states.clean_marker(number) if number else None
    if clean is None:
        return
    stopped = (clean.log.seq, clean.log.end, clean.log.crc)
    truncated = scan.newest[0] < clean.log.seq or (
        scan.newest[0] == clean.log.seq and scan.newest != stopped
    )
    if truncated or scan.last_index < clean.log.last_index:
        raise Corrupt(
            "tail",
            f"the member stopped cleanly with a log up to {clean.log.last_index},"
            f" but the log ends at {scan.last_index}",
        )


def _check_snapshot_meets_log(scan: LogScan, retained: list[Snapshot], notes: list[str]) -> None:
    """Raise `Corrupt` when entries between the newest snapshot and the log are missing."""
    first_index = _first_index(scan)
    if first_index > 1 and (not retained or retained[-1].id.index < first_index - 1):
        details = "; ".join(notes) or "no snapshot exists"
        raise Corrupt(
            "snapshot",
            f"the log begins at {first_index} and no snapshot covers earlier entries: {details}",
        )


def _finish_installation(scan: LogScan, retained: list[Snapshot]) -> LogScan:
    """Restart the log after a received snapshot whose installation it does not record yet."""
    if not retained:
        return scan
    newest = retained[-1]
    known = entry_id_at(scan, newest.id.index)
    matches = known == newest.id or (known is None and newest.id.index <= scan.last_index)
    if matches:
        return scan
    if not newest.received:
        raise Corrupt(
            "snapshot", f"this member took a snapshot at {newest.id}, but the log holds {known}"
        )
    old = scan.hard_state
    hard_state = HardState(
        term=Term(max(old.term, newest.id.term)),
        vote=old.vote if old.term >= newest.id.term else MemberId(0),
        commit=Index(max(old.commit, newest.id.index)),
    )
    start = msgspec.structs.replace(
        scan.start,
        hard_state=hard_state,
        joined=True,
        operations=(*scan.start.operations, Restart(newest.id)),
        last_index=newest.id.index,
    )
    return msgspec.structs.replace(
        scan,
        hard_state=hard_state,
        joined=True,
        entries=(),
        last_index=newest.id.index,
        start=start,
    )


# ---------------------------------------------------------------- the state


class _StateOpener:
    """Opens the trusted state, or rebuilds it from the newest snapshot that verifies."""

    def __init__(
        self, files: Files, states: StateDirs, describe: Describe, notes: list[str]
    ) -> None:
        self._files, self._states, self._describe, self._notes = files, states, describe, notes

    def open(
        self, number: int, scan: LogScan, retained: list[Snapshot]
    ) -> tuple[Engine, int, Description, list[Snapshot]]:
        """Return the engine, its state number, its description and the usable snapshots."""
        trusted = self._open_trusted(number)
        if trusted is not None:
            engine, description = trusted
            if _can_resume(scan, retained, description):
                return engine, number, description, retained
            engine.close()
            self._notes.append(
                f"the state ends at {description.applied.index}: rebuilding from a snapshot"
            )
            self._free_space(number, retained)
        return self._build(scan, list(retained))

    def _free_space(self, number: int, retained: list[Snapshot]) -> None:
        """Invalidate the old state if an intact snapshot replaces it and both do not fit."""
        reserve_bytes = last_reserve_bytes(self._files.total_bytes())
        needed_bytes = retained[-1].manifest.data_bytes + reserve_bytes if retained else 0
        if self._files.free_bytes() < needed_bytes:
            with contextlib.suppress(Corrupt):  # `_build` reports the corruption
                for _ in verified_chunks(self._files, retained[-1]):
                    pass
                self._states.invalidate(number)

    def _open_trusted(self, number: int) -> tuple[Engine, Description] | None:
        """Open the state, or return None if it is untrusted or unreadable."""
        if not self._states.is_trusted(number):
            if number:
                self._notes.append(
                    "the state is damaged, or was not synced before the machine stopped: rebuilding"
                )
            return None
        engine: Engine | None = None
        try:
            engine = self._states.open(number)
            return engine, _describe_engine(engine, self._describe)
        except Corrupt as error:
            if engine is not None:
                engine.close()
            if isinstance(error, UnsupportedFormat):
                raise
            self._states.invalidate(number)
            self._notes.append(f"{error.detail}: rebuilding")
            return None

    def _build(
        self, scan: LogScan, retained: list[Snapshot]
    ) -> tuple[Engine, int, Description, list[Snapshot]]:
        first_index = _first_index(scan)
        while retained and retained[-1].id.index >= first_index - 1:
            number, path = self._states.prepare_rebuild()
            try:
                copy_verified(self._files, retained[-1], f"{path}/{DATA_NAME}")
            except Corrupt as error:
                self._notes.append(str(error))
                retained.pop()
                continue
            engine = self._states.open(number)
            return engine, number, _describe_engine(engine, self._describe), retained
        _check_snapshot_meets_log(scan, retained, self._notes)
        number, _ = self._states.prepare_rebuild()
        engine = self._states.open(number)
        return engine, number, _describe_engine(engine, self._describe), []


def _describe_engine(engine: Engine, describe: Describe) -> Description:
    with engine.read() as reader:
        return describe(reader)


def _can_resume(scan: LogScan, retained: list[Snapshot], description: Description) -> bool:
    """Return whether a trusted state can be brought up to date from the log alone.

    Raises `Corrupt` if the state is ahead of the log or contradicts it.
    """
    applied = description.applied
    if applied.index > scan.last_index:
        raise Corrupt(
            "tail", f"the state has applied {applied.index}, but the log ends at {scan.last_index}"
        )
    known = entry_id_at(scan, applied.index)
    if known is not None and known != applied:
        raise Corrupt("state", f"the state has applied {applied}, but the log holds {known}")
    installed = retained[-1].id.index if retained else 0
    return applied.index >= max(_first_index(scan) - 1, installed)


def _first_index(scan: LogScan) -> int:
    return scan.entries[0].index if scan.entries else scan.last_index + 1
