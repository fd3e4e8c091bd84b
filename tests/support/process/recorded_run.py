"""A storage workload to run under the recorder: `python -m support.process.recorded_run DIR SEED`.

DIR/data is the member's data directory. DIR/leader belongs to another member, which supplies a
snapshot. Whenever the expected contents of the log change, the program emits a numbered marker.
DIR/expectations maps these numbers to `Expectation` values.

DIR/initial-state describes what an earlier run left in the directory. If there was one, this run
starts with recovery and is short.
"""

import os
import sys
from pathlib import Path
from random import Random

import msgspec

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.raft.events import Write
from support.disk.lifetime import prepare_leader, run_workload
from support.disk.member import LogModel, StoredMember, entry


class Expectation(msgspec.Struct, frozen=True):
    """The log that was reported as durable, and the logs that pending writes may have produced."""

    reported: LogModel = LogModel()
    pending: tuple[LogModel, ...] = ()


class InitialState(msgspec.Struct, frozen=True):
    """The expected log at the start of a run."""

    expected: Expectation


class RecordedMember(StoredMember):
    """A member that emits a marker whenever its expected log changes."""

    def __init__(self, folder: Path, initial: InitialState, seed: int) -> None:
        super().__init__(DirectoryFiles(folder), LmdbEngines(folder), Random(seed))
        self.reported, self.pending = initial.expected.reported, initial.expected.pending
        self.expectations: list[Expectation] = []
        self._out = os.open(os.devnull, os.O_WRONLY)

    def on_model_changed(self) -> None:
        self.expectations.append(Expectation(self.reported, self.pending))
        os.write(self._out, b"PROOF-%08d" % (len(self.expectations) - 1))

    def crash_before_sync(self) -> None:
        """Crash between a write and its fsync, so that recovery reads data that is not durable."""
        extended = LogModel(
            self.reported.start,
            (*self.reported.ids, entry(self.reported.last_index + 1).id),
            self.reported.hard_state,
        )
        self.pending = (extended,)
        self.on_model_changed()
        entries = (entry(extended.last_index),)
        self.opened.wal.write([Write(self.token(), None, None, entries)])
        self.crash()


def run_full_workload(folder: Path, member: RecordedMember) -> None:
    """Run every storage operation, with every kind of shutdown and crash."""
    leader = StoredMember(
        DirectoryFiles(folder / "leader"),
        LmdbEngines(folder / "leader"),
        Random(99),
        member_id=2,
    )
    run_workload(member, prepare_leader(leader))
    crash_and_recover(member)


def crash_and_recover(member: RecordedMember) -> None:
    """Crash with an unsynced write, recover, append more entries and crash again."""
    member.crash_before_sync()
    member.open()
    member.append(2)
    member.commit_and_apply()
    member.crash()


def main(folder: Path, seed: int) -> None:
    initial = msgspec.msgpack.decode((folder / "initial-state").read_bytes(), type=InitialState)
    member = RecordedMember(folder / "data", initial, seed)
    if initial.expected.reported.last_index or initial.expected.pending:
        member.open()
        member.vote()
        crash_and_recover(member)
    else:
        run_full_workload(folder, member)
    (folder / "expectations").write_bytes(msgspec.msgpack.encode(member.expectations))


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
