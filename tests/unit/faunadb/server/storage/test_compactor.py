"""Tests of the online compaction of the state file (safety rule 30 in docs/internals/safety.md)."""

import errno
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path
from random import Random

import pytest

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.stream.sender import SenderLimits
from faunadb.errors import Corrupt
from faunadb.server.storage.compactor import Compactor, Pause, Step
from faunadb.store.keyspace.ports import KeyValue
from faunadb_sim.disk import PowerLoss, SimDisk
from support.disk.member import Storage, StoredMember
from support.disk.streams import write_metadata


def pairs_of(state: KeyValue) -> dict[bytes, bytes]:
    with state.read() as reader:
        return dict(reader.scan(b"", None))


def filled_storage() -> Storage:
    storage = Storage(SimDisk(Random(1)), Random(2))
    storage.open()
    storage.append(20)
    storage.commit_and_apply()
    storage.checkpoint()
    return storage


def start(storage: StoredMember) -> tuple[Compactor, Iterator[Step]]:
    compactor = Compactor(storage.opened, SenderLimits(pairs_bytes=500))
    return compactor, compactor.run(lambda: False)


def finish(storage: StoredMember, steps: Iterator[Step]) -> None:
    for step in steps:
        if step is Pause.SWITCHED:
            storage.checkpoint()
            storage.opened.remove_old()
        elif step is not Pause.YIELD:
            step()


def lmdb_storage(path: Path) -> StoredMember:
    storage = StoredMember(DirectoryFiles(path), LmdbEngines(path), Random(2))
    storage.open()
    return storage


def test_copy_includes_the_writes_made_during_it(tmp_path: Path) -> None:
    rng, storage = Random(1), lmdb_storage(tmp_path)
    state, keys = storage.opened.state, [b"%05d" % number for number in range(200)]
    with state.write() as writer:
        writer.put_many((key, bytes(1000)) for key in keys)
    with state.write() as writer:
        writer.delete_many(rng.sample(keys, 180))
        write_metadata(writer, (1, 1))
    file_bytes, expected = state.engine.data_bytes(), pairs_of(state)
    compactor, steps = start(storage)
    for step in steps:
        assert expected == pairs_of(state)
        with state.write() as writer:
            writer.put_many([(rng.choice(keys), rng.randbytes(8))])
            writer.delete_many([rng.choice(keys)])
            write_metadata(writer, (1, 1))
        expected = pairs_of(state)
        finish(storage, iter([step]))

    assert 1 == compactor.completed
    assert state.engine.data_bytes() < file_bytes // 2
    assert not state.senders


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
    engine = storage.opened.engine
    compactor, steps = start(storage)
    with storage.opened.state.write() as writer:
        writer.put_many([(b"a", b"new")])
        write_metadata(writer, (1, 1))
        finish(storage, islice(steps, 50))
        assert engine is storage.opened.engine
    finish(storage, steps)

    assert (1, b"new") == (compactor.completed, pairs_of(storage.opened.state)[b"a"])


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
