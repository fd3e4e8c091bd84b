"""Tests of the online compaction of the state file (safety rule 30 in docs/internals/safety.md)."""

import errno
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.stream.outgoing import OutgoingTransfers
from faunadb.disk.stream.sender import SenderLimits
from faunadb.errors import Corrupt
from faunadb.model.codec import RemoveVersions
from faunadb.model.times import TIME_US_MAX
from faunadb.server.storage.compactor import Compactor, Pause, Step
from faunadb.state_machine import StateMachine
from faunadb.store.keyspace import keys
from faunadb_sim.disk import PowerLoss, SimDisk
from support.disk.history import History, Source, in_memory
from support.disk.member import Storage, StoredMember
from support.disk.streams import MemoryLog, pairs_of


def filled_storage() -> Storage:
    storage = Storage(SimDisk(Random(1)), Random(2))
    storage.open()
    storage.append(20)
    storage.commit_and_apply()
    storage.checkpoint()
    return storage


def start(storage: StoredMember, source: Source | None = None) -> tuple[Compactor, Iterator[Step]]:
    """Start a compaction. Only a state that does not change needs no `source`."""
    state, limits = storage.opened.state, SenderLimits(pairs_bytes=2000, floor_bytes_s=0)
    log = source.log if source else MemoryLog()
    outgoing = OutgoingTransfers(state, log, storage.opened.log_reader, limits, lambda: 0.0)
    compactor = Compactor(storage.opened, outgoing)
    return compactor, compactor.run(lambda: False)


def finish(storage: StoredMember, steps: Iterator[Step]) -> None:
    for step in steps:
        if step is Pause.SWITCHED:
            storage.checkpoint()
            storage.opened.remove_old()
        elif not isinstance(step, Pause):
            step()


def lmdb_storage(path: Path) -> StoredMember:
    storage = StoredMember(DirectoryFiles(path), LmdbEngines(path), Random(2))
    storage.open()
    return storage


def test_copy_includes_the_writes_made_during_it(tmp_path: Path) -> None:
    storage = lmdb_storage(tmp_path)
    state = storage.opened.state
    history, owner = History(state, Random(1)), keys.collection_prefix(0, 1)
    history.insert(owner + bytes(8), 1_000_000)
    history.append(RemoveVersions(TIME_US_MAX, dropped=(owner, keys.successor(owner))))
    file_bytes = state.engine.data_bytes()
    compactor, steps = start(storage, history)
    for step in steps:
        assert history.pairs[-1] == pairs_of(state)
        if step is not Pause.SWITCHED:
            history.commit()
        finish(storage, iter([step]))

    assert 1 == compactor.completed
    assert state.engine.data_bytes() < file_bytes // 2


def test_writes_wait_if_the_compaction_finds_no_moment_to_switch(tmp_path: Path) -> None:
    storage = lmdb_storage(tmp_path)
    history = History(storage.opened.state, Random(1))
    compactor, steps = start(storage, history)
    with storage.opened.state.write():
        finish(storage, islice(steps, 200))
        assert compactor.is_behind
    finish(storage, steps)

    assert (1, False) == (compactor.completed, compactor.is_behind)


def test_compaction_fails_if_its_log_is_gone(tmp_path: Path) -> None:
    storage = lmdb_storage(tmp_path)
    history = History(storage.opened.state, Random(1))
    compactor, steps = start(storage, history)
    finish(storage, islice(steps, 3))
    history.commit()
    history.log.base = history.log.entries[-1].id
    finish(storage, steps)

    assert "the log that it needs is gone" in compactor.error
    assert history.pairs[-1] == pairs_of(storage.opened.state)


def test_compaction_reports_pairs_that_do_not_match_the_state_hash() -> None:
    storage = filled_storage()
    with storage.opened.state.write() as writer:
        writer.delete_many([b"k000003"])

    with pytest.raises(Corrupt) as raised:
        finish(storage, start(storage)[1])

    assert "state" == raised.value.reason


@pytest.mark.parametrize("loses_power", [False, True])
def test_crash_at_any_step_of_a_compaction_leaves_a_complete_state(loses_power: bool) -> None:
    for operation in count(1):
        storage = filled_storage()
        expected, last = pairs_of(storage.opened.state), storage.disk.operations + operation

        def crash(number: int, *_: str, last: int = last) -> None:
            if number == last:
                raise PowerLoss

        storage.disk.plan = crash
        try:
            finish(storage, start(storage)[1])
        except PowerLoss:
            storage.disk.lose_power() if loses_power else storage.disk.crash_process()
        else:
            break
        state = storage.open().state  # checks the state against the log

        assert expected == pairs_of(state)
        assert () == storage.opened.notes
        assert 1 == sum(name.startswith("state-") for name in storage.disk.list(""))
    assert operation > 5


def test_compaction_waits_for_an_open_write_transaction(tmp_path: Path) -> None:
    """The transaction began before the compaction, and commits to the old file."""
    storage = lmdb_storage(tmp_path)
    state, history = storage.opened.state, History(in_memory(), Random(1))
    source, engine = Source(state), state.engine
    source.apply(history.log.entries[:-1])
    source.log.entries = history.log.entries
    compactor, steps = start(storage, source)
    writing = StateMachine(state).apply_in_steps(history.log.entries[-1:])
    next(writing)
    finish(storage, islice(steps, 100))
    assert engine is state.engine
    list(writing)
    finish(storage, steps)

    assert (1, history.pairs[-1]) == (compactor.completed, pairs_of(state))


@pytest.mark.injects("compaction")
def test_failure_to_write_the_copy_leaves_the_state_in_use() -> None:
    storage = filled_storage()
    engine = storage.opened.engine

    def fail(_: int, operation: str, path: str) -> None:
        if (operation, path) == ("force_sync", "state-2"):
            raise OSError(errno.ENOSPC, "full")

    storage.disk.plan = fail
    compactor, steps = start(storage)
    compactor.request()
    finish(storage, steps)

    assert ("idle", 0) == (compactor.state, compactor.completed)
    assert "cannot write the new state file" in compactor.error
    assert engine is storage.opened.engine
    assert "state-2" not in storage.disk.list("")


@pytest.mark.injects("compaction")
@pytest.mark.parametrize(
    "step",
    [
        "directory.DataDirectory.create_state",
        "stream.outgoing.OutgoingTransfers.open",
        "stream.outgoing.Transfer.begin_block",
        "stream.sender.BlockRead._read_pairs",
        "stream.receiver.Receiver.add",
        "stream.outgoing.Transfer.end_block",
    ],
)
def test_exception_before_the_switch_discards_the_copy(step: str) -> None:
    storage = filled_storage()
    compactor, steps = start(storage)
    with patch(f"faunadb.disk.{step}", side_effect=KeyError("injected")):
        finish(storage, steps)

    assert "injected" in compactor.error
    assert "state-2" not in storage.disk.list("")
    assert [] == compactor._outgoing.running
    finish(storage, compactor.run(lambda: False))
    assert 1 == compactor.completed
