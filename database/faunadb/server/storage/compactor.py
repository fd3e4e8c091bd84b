"""The steps of an online compaction of the state file.

LMDB reuses free pages but never returns them to the file system. A compaction therefore streams a
snapshot (`disk/stream/`) into a new, tightly packed file on the same volume. The new state then
follows the log. It applies the last entries on the event loop, in the same step as the switch to
the new file, so it misses no write.

`Compactor.run` is a generator that the driver advances on the member's event loop, so that the
simulator can run it too. Each step is short. Work that blocks on the disk is yielded as a function,
which the driver runs on the snapshot thread before it continues.

The member can crash after any step. A restart uses the old state until the new one has a
checkpoint (safety rule 30 in `docs/internals/safety.md`).
"""

import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager
from enum import Enum, auto
from functools import partial
from typing import Literal

from faunadb.disk.directory import BuiltState, DataDirectory
from faunadb.disk.ports import PACE_BYTES, Engine
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.brake import COMPACTION
from faunadb.disk.stream.outgoing import OutgoingTransfers, Purpose, StreamAborted, Transfer
from faunadb.disk.stream.receiver import Receiver
from faunadb.disk.stream.sender import BlockRead
from faunadb.errors import Corrupt
from faunadb.failures import FAILURES, Boundary
from faunadb.raft.records import decode_records
from faunadb.state_machine import StateMachine
from faunadb.store.replicated.metadata import read_metadata

LAST_BLOCK_BYTES_MAX = 64 * 1024  # the entries that may be applied on the event loop
CATCH_UP_STEPS_MAX = 50  # if the new state has not caught up by then, writes wait for the switch


class Pause(Enum):
    """The requests of a compaction to its driver, other than blocking work."""

    YIELD = auto()  # pause after a block of pairs
    WAIT = auto()  # let the member store its entries
    SWITCHED = auto()  # take a checkpoint, and remove the old state once it has no readers


Step = Callable[[], None] | Pause


class Compactor:
    """Compacts the state of one data directory, and keeps the results for status reports."""

    def __init__(self, directory: DataDirectory, outgoing: OutgoingTransfers) -> None:
        self._directory = directory
        self._outgoing = outgoing
        self.is_requested = False  # by an administrator
        self.is_running = False
        self.completed = 0
        self.error = ""  # why the last compaction failed
        self._built: BuiltState | None = None
        self._catch_up_steps = 0
        self._overhead_bytes = 0  # by how much the last compaction exceeded its estimate

    @property
    def state(self) -> Literal["idle", "queued", "running"]:
        if self.is_running:
            return "running"
        return "queued" if self.is_requested else "idle"

    @property
    def is_behind(self) -> bool:
        """Whether writes must wait so that the running compaction can end."""
        return self._catch_up_steps > CATCH_UP_STEPS_MAX

    def request(self) -> None:
        """Queue a compaction. One that is already running satisfies the request."""
        self.is_requested = True

    def packed_bytes(self) -> int:
        """Return the expected size of the state file after a compaction."""
        used_bytes = self._directory.engine.usage().used_bytes
        return min(used_bytes, self._stored_bytes() + self._overhead_bytes)

    def copied_bytes(self) -> int:
        """Return the size of the new state file, or 0 if none is being written."""
        return 0 if self._built is None else self._built.engine.usage().file_bytes

    def fail(self, error: str) -> None:
        """Record that a compaction failed or cannot start."""
        self.is_requested = False
        self.error = error

    def run(self, is_cancelled: Callable[[], bool]) -> Iterator[Step]:
        """Compact the state. Raises `Corrupt` if it is damaged.

        Any other failure before the switch only ends the compaction and sets `error`. A request
        stays pending if the compaction is cancelled.
        """
        directory = self._directory
        self.is_running = True
        self.error = ""
        is_complete = False
        with self._boundary():
            yield from _blocking(self._create)
            assert self._built is not None
            with closing(self._outgoing.open(Purpose.COMPACTION, Position())) as transfer:
                is_complete = yield from self._fill(transfer, self._built.engine, is_cancelled)
        if (built := self._built) is not None:
            self._outgoing.brakes.release(COMPACTION)
            self._built = None
            self._catch_up_steps = 0
            if is_complete:
                directory.swap_state(built)
                file_bytes = built.engine.usage().file_bytes
                self._overhead_bytes = max(0, file_bytes - self._stored_bytes())
                yield Pause.SWITCHED
                self.is_requested = False
                self.completed = self.completed + 1
            else:
                with self._boundary():
                    yield from _blocking(partial(directory.discard_state, built))
        self.is_running = False

    def _fill(
        self, transfer: Transfer, target: Engine, is_cancelled: Callable[[], bool]
    ) -> Generator[Step, None, bool]:
        """Copy the state. Return True in the step in which `target` has become equal to it."""
        receiver = Receiver(target, supported_level=sys.maxsize)  # the member already runs on it
        synced_bytes = 0
        while not (self.error or is_cancelled()):
            read = transfer.begin_block()
            is_verified = receiver.record is not None
            copy = partial(_copy, read, receiver, target)
            is_near = is_verified and read.reaches_source(LAST_BLOCK_BYTES_MAX)
            if is_near and not self._directory.state.is_writing:
                copy()
                return True
            yield from _blocking(copy)
            transfer.end_block(read)
            self._outgoing.brakes.count(COMPACTION, read.work_bytes)
            self._catch_up_steps += is_verified and read.position.applied == read.source_index
            if read.is_last or target.written_bytes() - synced_bytes >= PACE_BYTES:
                # One sync of the whole file would delay the WAL's.
                synced_bytes = target.written_bytes()
                yield from _blocking(target.force_sync)
            elif read.passed_bytes:
                yield Pause.YIELD
            elif not read.entries_bytes:
                yield Pause.WAIT
        return False

    def _create(self) -> None:
        self._built = self._directory.create_state()

    @contextmanager
    def _boundary(self) -> Iterator[None]:
        try:
            yield
        except StreamAborted as error:
            self.fail(f"the compaction was aborted: {error}")
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.COMPACTION, error)
            if isinstance(error, OSError):
                self.fail(f"cannot write the new state file: {error}")
            else:
                self.fail(f"cannot copy the state: {error!r}; see internal_error in the log")

    def _stored_bytes(self) -> int:
        with self._directory.engine.read() as reader:
            return read_metadata(reader).stored_bytes


def _blocking(work: Callable[[], None]) -> Iterator[Step]:
    """Yield `work` as a step, and then raise its exception on the event loop."""
    errors: list[Exception] = []

    def step() -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 - raised below
            errors.append(error)

    yield step
    if errors:
        raise errors.pop()


def _copy(read: BlockRead, receiver: Receiver, target: Engine) -> None:
    """Write a block to `target`. Raises `StreamAborted` if its entries are gone."""
    try:
        block = read.run()
        if block.position.restarts:
            raise StreamAborted("the writes outran it, and the log that it needs is gone")
        if receiver.record is None:
            receiver.add(block)
        else:
            StateMachine(target, sys.maxsize).apply(decode_records(block.entries))
    except Corrupt as error:  # both sides are this member's, so a mismatch is damage to its state
        raise Corrupt("state", f"a compaction failed: {error.detail}") from error
