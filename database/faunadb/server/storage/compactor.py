"""The steps of an online compaction of the state file. `disk/live_state.py` describes the method.

`Compactor.run` is a generator that the driver advances on the member's event loop, so that the
simulator can run it too. Each step is short. Work that blocks on the disk is yielded as a function,
which the driver runs on the snapshot thread before it continues.

The member can crash after any step. A restart uses the old state until the new one has a
checkpoint (safety rule 30 in `docs/internals/safety.md`).
"""

from collections.abc import Callable, Iterator
from enum import Enum, auto
from functools import partial
from typing import Literal

from faunadb.disk.directory import BuiltState, DataDirectory
from faunadb.disk.live_state import STEP_PAIRS_MAX, StateCopy
from faunadb.disk.ports import PACE_BYTES
from faunadb.store.replicated.metadata import read_metadata


class Pause(Enum):
    """The requests of a compaction to its driver, other than blocking work."""

    YIELD = auto()  # let the member handle other events
    SWITCHED = auto()  # take a checkpoint, and remove the old state once it has no readers


Step = Callable[[], None] | Pause


class Compactor:
    """Compacts the state of one data directory, and keeps the results for status reports."""

    def __init__(self, directory: DataDirectory, *, step_pairs: int = STEP_PAIRS_MAX) -> None:
        self._directory, self._step_pairs = directory, step_pairs
        self.is_requested = False  # by an administrator
        self.is_running = False
        self.completed = 0
        self.error = ""  # why the last compaction failed
        self._built: BuiltState | None = None
        self._overhead_bytes = 0  # by how much the last compaction exceeded its estimate

    @property
    def state(self) -> Literal["idle", "queued", "running"]:
        if self.is_running:
            return "running"
        return "queued" if self.is_requested else "idle"

    def request(self) -> None:
        """Queue a compaction. One that is already running satisfies the request."""
        self.is_requested = True

    def packed_bytes(self) -> int:
        """Return the expected size of the state file after a compaction."""
        used_bytes = self._directory.engine.usage().used_bytes
        return min(used_bytes, self._stored_bytes() + self._overhead_bytes)

    def copied_bytes(self) -> int:
        """Return the size of the new state file, or 0 if none is being written."""
        copy = self._directory.state.copy
        return 0 if copy is None else copy.target.usage().file_bytes

    def fail(self, error: str) -> None:
        """Record that a compaction failed or cannot start."""
        self.is_requested, self.error = False, error

    def run(self, is_cancelled: Callable[[], bool], is_late: Callable[[], bool]) -> Iterator[Step]:
        """Compact the state. `is_late` ends a step early. Raises `Corrupt` for a damaged state.

        A failure to write the new file only ends the compaction and sets `error`. A request stays
        pending if the compaction is cancelled.
        """
        directory = self._directory
        self.is_running, self.error = True, ""
        yield partial(self._attempt, self._create)
        built, self._built = self._built, None
        if built is not None:
            yield from self._wait_for_commit()
            copy = directory.state.copy = StateCopy(directory.engine, built.engine, built.number)
            yield from self._fill(copy, is_cancelled, is_late)
            yield from self._wait_for_commit()
            if self._may_continue(copy, is_cancelled):
                directory.swap_state(built)
                file_bytes = built.engine.usage().file_bytes
                self._overhead_bytes = max(0, file_bytes - self._stored_bytes())
                yield Pause.SWITCHED
                self.is_requested, self.completed = False, self.completed + 1
            else:
                directory.state.copy = None
                yield partial(directory.discard_state, built)
        self.is_running = False

    def _wait_for_commit(self) -> Iterator[Step]:
        while self._directory.state.is_writing:
            yield Pause.YIELD

    def _fill(
        self, copy: StateCopy, is_cancelled: Callable[[], bool], is_late: Callable[[], bool]
    ) -> Iterator[Step]:
        synced_bytes = 0
        while self._may_continue(copy, is_cancelled) and not copy.is_complete:
            copy.step(is_late, self._step_pairs)
            if copy.is_complete or copy.target.written_bytes() - synced_bytes >= PACE_BYTES:
                # One sync of the whole file would delay the WAL's.
                synced_bytes = copy.target.written_bytes()
                yield partial(self._attempt, copy.target.force_sync)
            else:
                yield Pause.YIELD
        if self._may_continue(copy, is_cancelled):
            copy.verify()

    def _may_continue(self, copy: StateCopy, is_cancelled: Callable[[], bool]) -> bool:
        if copy.error is not None:
            self.fail(f"cannot write the new state file: {copy.error}")
        return not (self.error or is_cancelled())

    def _create(self) -> None:
        self._built = self._directory.create_state()

    def _attempt(self, work: Callable[[], None]) -> None:
        try:
            work()
        except OSError as error:
            self.fail(f"cannot write the new state file: {error}")

    def _stored_bytes(self) -> int:
        with self._directory.engine.read() as reader:
            return read_metadata(reader).stored_bytes
