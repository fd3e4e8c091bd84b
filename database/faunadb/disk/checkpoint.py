"""Checkpoints, which keep one version of the state intact on disk while commits are not synced.

A checkpoint has three steps (safety rule 16 in docs/internals/safety.md):

1. On the thread that commits, pin the state. No later commit overwrites a pinned page.
2. On the checkpoint thread, sync the data file and then replace the CHECKPOINT file.
3. On the thread that commits, release the previous pin.

Every start returns to the checkpoint that the file names, and replays the log from there.

Invariants:
- The durable checkpoint is pinned whenever its state is written.
- One checkpoint runs at a time. A failed one never ends, so its sync is never retried.
"""

from collections.abc import Callable
from functools import partial

import msgspec

from faunadb.disk.live_state import LiveState
from faunadb.disk.marker_files import (
    decode_redundant_marker,
    encode_redundant_marker,
    read_small_file,
    replace_with_twin,
)
from faunadb.disk.ports import Describe, Description, Engine, Pin, StateImage
from faunadb.disk.scrub.range_hashes import HashRange, RangeHashes
from faunadb.disk.state_dirs import state_path
from faunadb.disk.wal.writer import FrameStart, WalPosition
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import Files
from faunadb.raft.entries import EntryId, Index, Term, decode_configuration
from faunadb.state_machine import describe as describe_state
from faunadb.store.keyspace.ports import Reader

NAME = "CHECKPOINT"
MAGIC = b"FaunaCKP"
INTERVAL_S = 10.0  # the longest time for which a changed state has no new checkpoint
BEHIND_FACTOR = 4  # commits wait once this many checkpoints' worth of pages are not durable

Callback = Callable[[], None]
Runner = Callable[[Callback, Callback], None]
"""Runs blocking work on the checkpoint thread, and then a callback on the thread that commits.

An exception from either must end the process.
"""


class Checkpoint(msgspec.Struct, frozen=True):
    """The contents of the CHECKPOINT file."""

    state: int = 0  # the number of the state directory, or 0 if the member has no state
    image: StateImage = StateImage()
    description: Description = Description()  # it remains when the state is deleted
    is_received: bool = False  # the log may not have been restarted after the applied entry yet
    log_start: FrameStart | None = None  # the member needs no earlier frame of the log
    log_end: WalPosition | None = None  # set by a clean shutdown
    archived: int | None = None  # the last index in the log archive, if an archiver reports it
    is_suspect: bool = False  # damage was found, and no scrub has completed since
    is_damaged: bool = False  # the state is not used, and is kept only until it has been replaced
    ranges: tuple[HashRange, ...] = ()  # the state hash by key range, and the scrub's progress
    is_confirmed: bool = False  # all voters have had the same hash as this state


def read_checkpoint(files: Files) -> Checkpoint:
    """Return the checkpoint, which names no state if there is no file. Raises `Corrupt`."""
    try:
        return decode_redundant_marker(MAGIC, Checkpoint, read_small_file(files, NAME))
    except FileNotFoundError:
        return Checkpoint()
    except Malformed as error:
        raise Corrupt("checkpoint", f"both copies in {NAME} are damaged: {error}") from error


def write_checkpoint(files: Files, checkpoint: Checkpoint) -> None:
    """Replace the CHECKPOINT file. The state that it names must be durable."""
    replace_with_twin(files, NAME, encode_redundant_marker(MAGIC, checkpoint))


def _run_now(work: Callback, done: Callback) -> None:
    work()
    done()


class Checkpointer:
    """Takes the checkpoints of `state`, one whenever `due_bytes` of pages have been written.

    The constructor takes the first one, and blocks. So do all later ones until `run` is replaced.
    All methods must be called on the thread that commits.

    `lost` is None unless the member has no state. `state` is then an empty placeholder, and every
    checkpoint repeats `lost`, which describes the state that the member had.

    Checkpoints repeat `log_start` until `frame_after` is replaced with that method of the open log.
    """

    def __init__(
        self,
        files: Files,
        state: LiveState,
        describe: Describe,
        *,
        due_bytes: int,
        is_received: bool = False,
        archived: int | None = None,
        is_suspect: bool = False,
        is_confirmed: bool = False,
        lost: Checkpoint | None = None,
        ranges: RangeHashes | None = None,
        log_start: FrameStart | None = None,
    ) -> None:
        self._files, self._state, self._describe = files, state, describe
        self._due_bytes = due_bytes
        self.run: Runner = _run_now
        self.frame_after: Callable[[Index], FrameStart | None] = lambda _: None
        self._log_start = log_start
        self.is_received = is_received  # the mark for the checkpoints that begin from now on
        self.archived, self.is_suspect = archived, is_suspect  # likewise
        self.is_confirmed = is_confirmed  # likewise
        self._is_scrubbed = False
        self.lost = lost
        self.ranges = ranges or RangeHashes()
        self._received: LiveState | None = None  # it is about to replace `state`
        self.durable = lost or Checkpoint()
        self._durable_page_bytes = 0  # the state's `page_bytes` at the durable checkpoint
        self._pins: list[Pin] = []  # of the durable checkpoint and the running one
        self._is_running = False
        self._requests: list[Callback] = []  # they wait for a checkpoint that has not begun
        self._begin()
        state.on_commit = self._begin_if_due

    def is_behind(self) -> bool:
        """Return whether the disk is so slow that no further transaction should begin."""
        return self._unsynced_bytes() >= BEHIND_FACTOR * self._due_bytes

    def request(self, done: Callback = lambda: None) -> None:
        """Call `done` once a checkpoint of everything committed so far is durable."""
        self._requests.append(done)
        self._begin_if_due()

    def request_if_changed(self) -> None:
        """Begin a checkpoint if there were commits or scrubbed ranges, and none is running."""
        if (self._unsynced_bytes() or self.ranges.has_progress) and not self._is_running:
            self._begin()

    def begin_install(self, received: LiveState, done: Callback, *, keeps_log: bool) -> None:
        """Take the checkpoints of a received state from now on, marked unless it `keeps_log`.

        The first one commits the installation, and then `done` is called. Until `end_install`,
        neither state may be written.
        """
        self._received, self.is_received = received, not keeps_log
        self.is_suspect = self.is_confirmed = False
        self.request(done)

    def end_install(self) -> None:
        """Record that the log continues the received state, which has replaced the old one."""
        self._received = None
        self.is_received = False
        self.lost = None
        self.request()  # the mark would hide a later loss of the log

    def drop_state(self) -> None:
        """Name no state from now on. The caller must switch to a placeholder before any commit."""
        with self._state.read() as reader:
            description = self.lost.description if self.lost else self._describe(reader)
        self.lost = Checkpoint(description=description)
        self.is_suspect = self.is_confirmed = False

    def confirm(self) -> None:
        """Record that all voters have had the same state hash as this member."""
        if not self.is_confirmed:
            self.is_confirmed = True
            self.request()

    def clear_suspicion(self) -> None:
        """Record that a scrub has verified the whole state.

        The state stays suspect until it has been written too, because only a write finds damage
        to the list of free pages.
        """
        was_scrubbed = self._is_scrubbed
        self._is_scrubbed = True
        if self.is_suspect and not was_scrubbed:
            self.request()

    def take_last(self, log_end: WalPosition) -> None:
        """Take the checkpoint of a clean shutdown. The checkpoint thread must have stopped."""
        self._store(self._subject.engine, self._pin(log_end))

    def close(self) -> None:
        """Release the pins. The state must not be written afterwards."""
        while self._pins:
            self._pins.pop().release()

    @property
    def _subject(self) -> LiveState:
        return self._received or self._state

    def _unsynced_bytes(self) -> int:
        return self._state.page_bytes() - self._durable_page_bytes

    def _begin_if_due(self) -> None:
        if not self._is_running and (self._requests or self._unsynced_bytes() >= self._due_bytes):
            self._begin()

    def _begin(self) -> None:
        self._is_running = True
        checkpoint = self._pin(None)
        requests = self._requests
        self._requests = []
        self.run(
            partial(self._store, self._subject.engine, checkpoint),
            partial(self._finish, checkpoint, self._state.page_bytes(), requests),
        )

    def _pin(self, log_end: WalPosition | None) -> Checkpoint:
        state = self._subject
        if self._is_scrubbed and state.page_bytes():
            self.is_suspect = False
        with state.read() as reader:
            description = self._describe(reader)
        self._pins.append(pin := state.engine.pin())
        ranges = self.ranges.ranges()
        self.ranges.has_progress = False
        current = Checkpoint(
            state.number, pin.image, description, is_suspect=self.is_suspect, ranges=ranges
        )
        subject = current if self._received or not self.lost else self.lost
        if not self.is_received:  # otherwise the log may still conflict with the state
            applied = subject.description.applied.index
            self._log_start = self.frame_after(applied) or self._log_start
        return msgspec.structs.replace(
            subject,
            is_received=self.is_received,
            log_start=self._log_start,
            log_end=log_end,
            archived=self.archived,
            is_confirmed=self.is_confirmed,
        )

    def _store(self, engine: Engine, checkpoint: Checkpoint) -> None:
        engine.force_sync()
        if checkpoint.state not in {0, self.durable.state}:
            self._files.fsync_directory(state_path(checkpoint.state))
            self._files.fsync_directory("")
        write_checkpoint(self._files, checkpoint)

    def _finish(self, checkpoint: Checkpoint, page_bytes: int, requests: list[Callback]) -> None:
        if not all(pin.is_held() for pin in self._pins):
            raise Corrupt(
                "state",
                "another process has cleared the reader that protects the checkpoint;"
                " do not open the state of a running member with LMDB tools",
            )
        while len(self._pins) > 1:
            self._pins.pop(0).release()
        self.durable, self._durable_page_bytes, self._is_running = checkpoint, page_bytes, False
        for done in requests:
            done()
        self._begin_if_due()


def read_description(reader: Reader) -> Description:
    """Read a state's applied entry and configuration, which snapshots and recovery need."""
    record = describe_state(reader)
    term, index = record.applied
    configuration_term, configuration_index = record.configuration_id
    return Description(
        applied=EntryId(Term(term), Index(index)),
        configuration=decode_configuration(record.configuration) if record.configuration else None,
        configuration_id=EntryId(Term(configuration_term), Index(configuration_index)),
    )
