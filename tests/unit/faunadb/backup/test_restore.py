"""Tests of restoring a backup into a data directory, including interrupted restores."""

import contextlib
import errno
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest

from faunadb.backup.manifest import Manifest
from faunadb.backup.restore import (
    DirectoryTaken,
    RestoreOptions,
    Restorer,
    RestoreResult,
)
from faunadb.disk.crash_marker import record_damage
from faunadb.disk.directory import DataDirectory, ExpectedIdentity, open_data_directory
from faunadb.disk.identity import create_identity, read_identity
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.ports import Description, Engines
from faunadb.errors import Corrupt
from faunadb.ports import Files
from faunadb.raft.entries import (
    EntryId,
    Index,
    MemberId,
    Term,
    decode_configuration,
)
from faunadb.state_machine import CONFIGURATION, StateMachine
from faunadb.state_machine import describe as describe_state
from faunadb.store.keyspace.ports import KeyValue, Reader
from faunadb.store.replicated.metadata import StateMetadata
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines
from support.backup import FailingFiles, apply_log, make_log, make_manifest, state_pairs
from support.disk.member import LIMITS
from support.store import LogEntry, MemoryKeyValue, compute_state_hash

LOG = make_log(12)
STATE = MemoryKeyValue()
RECORD = apply_log(STATE, LOG)
MANIFEST = make_manifest(RECORD)
PAIRS = state_pairs(STATE)
MIN_TIMESTAMP_US = RECORD.ceiling + 7
OPTIONS = RestoreOptions(
    from_cluster_id=MANIFEST.cluster_id,
    backup_id=MANIFEST.backup_id,
    cluster_id=b"C" * 16,
    incarnation=4,
    member_id=9,
    name="orders-9",
    min_timestamp_us=MIN_TIMESTAMP_US,
)


def make_restorer(
    files: Files, engines: Engines, options: RestoreOptions = OPTIONS, seed: int = 1
) -> Restorer:
    return Restorer(
        files,
        engines,
        options,
        random_bytes=Random(seed).randbytes,
        created_us=1,
        limits=LIMITS,
    )


def batches() -> list[list[tuple[bytes, bytes]]]:
    return [PAIRS[at : at + 5] for at in range(0, len(PAIRS), 5)]


def restore(files: Files, engines: Engines, seed: int = 1) -> RestoreResult:
    """Act as the restore command: return a completed restore's result, or run the restore."""
    restorer = make_restorer(files, engines, seed=seed)
    return restorer.find_completed() or restorer.run(MANIFEST, batches())


def describe(reader: Reader) -> Description:
    record = describe_state(reader)
    at = record.configuration_id
    return Description(
        EntryId(Term(record.applied[0]), Index(record.applied[1])),
        decode_configuration(record.configuration) if record.configuration else None,
        EntryId(Term(at[0]), Index(at[1])),
    )


def open_member(files: Files, engines: Engines) -> DataDirectory | None:
    """Open the directory as `faunadb serve` would."""
    expected = ExpectedIdentity(
        OPTIONS.cluster_id, MemberId(OPTIONS.member_id), OPTIONS.incarnation
    )
    return open_data_directory(
        files,
        engines,
        expected,
        describe=describe,
        random_bytes=Random(7).randbytes,
        limits=LIMITS,
    )


def check_member(directory: DataDirectory | None, result: RestoreResult) -> None:
    """Assert that the directory has the backup's state, a single voter and an empty log."""
    assert directory is not None
    recovered, at = directory.recovered, EntryId(Term(MANIFEST.term), Index(MANIFEST.index))
    assert (at, (), True) == (recovered.state_applied, recovered.entries, recovered.joined)
    assert (at.term, 0, at.index) == (
        recovered.hard_state.term,
        recovered.hard_state.vote,
        recovered.hard_state.commit,
    )
    assert recovered.snapshot is not None
    [voter] = recovered.snapshot.configuration.all_peers()
    assert (9, "orders-9", directory.identity.nonce) == (voter.id, voter.name, voter.nonce)
    assert 9 == recovered.snapshot.configuration.highest_member_id
    assert (at, at) == (recovered.snapshot.id, recovered.snapshot.configuration_id)
    assert result.nonce == directory.identity.nonce
    with directory.engine.read() as reader:
        record = describe_state(reader)
        assert RECORD.state_hash == record.state_hash == compute_state_hash(reader)
    assert PAIRS == state_pairs(directory.engine)
    assert (MIN_TIMESTAMP_US, False, RECORD.last_ts) == (
        record.ceiling,
        record.open_for_clients,
        record.last_ts,
    )


def test_restored_directory_opens_as_an_ordinary_member() -> None:
    disk = SimDisk(Random(1))
    result = restore(disk, SimEngines(disk))

    assert (MANIFEST.state_hash, MANIFEST.state_hash) == (
        result.state_hash,
        result.expected_state_hash,
    )
    assert (MANIFEST.term, MANIFEST.index, RECORD.last_ts) == (
        result.term,
        result.index,
        result.txn_ts,
    )
    check_member(open_member(disk, SimEngines(disk)), result)
    assert ["CHECKPOINT", "IDENTITY", "RESTORED"] == [n for n in disk.list("") if n.isupper()]


def count_operations() -> int:
    disk = SimDisk(Random(1))
    restore(disk, SimEngines(disk))
    return disk.operations


OPERATIONS = count_operations()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", ["power", "eio", "enospc"])
@pytest.mark.parametrize("restart", ["process", "power"])
def test_retry_completes_restore_after_fault_at_any_step(kind: str, restart: str) -> None:
    """Before the retry, the directory must not look empty, or a new cluster could bootstrap
    in it.
    """
    for number in range(1, OPERATIONS + 1):
        rng = Random(f"{kind}-{restart}-{number}")

        def plan(count: int, operation: str, path: str, number: int = number) -> None:
            if count == number:
                if kind == "power":
                    raise PowerLoss
                raise OSError(errno.EIO if kind == "eio" else errno.ENOSPC, f"{operation} {path}")

        disk = SimDisk(rng, plan=plan)
        with contextlib.suppress(PowerLoss, OSError):
            restore(disk, SimEngines(disk))
        if kind == "power" or restart == "power":
            disk.lose_power()
        else:
            disk.crash_process()
        check_not_empty(disk)
        result = restore(disk, SimEngines(disk), seed=2)
        if restart == "power":
            disk.lose_power()
        check_member(open_member(disk, SimEngines(disk)), result)


def check_not_empty(disk: SimDisk) -> None:
    """Assert that a directory with an unfinished restore cannot be opened."""
    if read_identity(disk) is None and "RESTORING" in disk.list(""):
        with pytest.raises(Corrupt, match="restore"):
            open_member(disk, SimEngines(disk))


@pytest.mark.slow
def test_retry_completes_restore_after_fault_on_real_files(tmp_path: Path) -> None:
    """Each file operation fails in turn, this time with LMDB."""
    number, finished = 0, False
    while not finished:
        number += 1
        root = tmp_path / f"{number}"
        files = FailingFiles(root, fails_at=number)
        try:
            restore(files, LmdbEngines(root))
            finished = files.operations < number
        except OSError:
            pass
        files.close()
        files = FailingFiles(root)
        result = restore(files, LmdbEngines(root), seed=2)
        directory = open_member(files, LmdbEngines(root))
        check_member(directory, result)
        assert directory is not None
        directory.close()
        files.close()
    assert 20 < number


def test_second_run_returns_the_first_result_without_writing() -> None:
    """A Job is rerun if its result was lost."""
    disk = SimDisk(Random(1))
    first = restore(disk, SimEngines(disk))
    operations: set[str] = set()
    disk.plan = lambda _number, operation, _path: operations.add(operation)
    second = make_restorer(disk, SimEngines(disk), seed=5).find_completed()

    assert first == second
    assert {"pread"} == operations


@pytest.mark.parametrize(
    "change",
    [{"backup_id": "b2"}, {"member_id": 10}, {"incarnation": 5}, {"cluster_id": b"D" * 16}],
)
def test_different_restore_does_not_overwrite_a_restored_member(change: dict[str, Any]) -> None:
    disk = SimDisk(Random(1))
    restore(disk, SimEngines(disk))
    other = msgspec.structs.replace(OPTIONS, **change)
    with pytest.raises(DirectoryTaken, match="member 9"):
        make_restorer(disk, SimEngines(disk), other).find_completed()


def test_repeated_restore_does_not_report_success_for_a_damaged_member() -> None:
    disk = SimDisk(Random(1))
    restore(disk, SimEngines(disk))
    record_damage(disk)
    with pytest.raises(DirectoryTaken, match="has since found damage"):
        make_restorer(disk, SimEngines(disk)).find_completed()


def test_restore_does_not_overwrite_a_bootstrapped_member() -> None:
    """This holds even if all the IDs match."""
    disk = SimDisk(Random(1))
    create_identity(
        disk,
        cluster_id=OPTIONS.cluster_id,
        member_id=MemberId(9),
        incarnation=4,
        incarnation_salt=b"s" * 16,
        cursor_key=b"k" * 32,
        created_us=0,
        random_bytes=Random(1).randbytes,
    )
    with pytest.raises(DirectoryTaken):
        make_restorer(disk, SimEngines(disk)).find_completed()


@pytest.mark.parametrize("name", ["wal", "state-1", "CHECKPOINT"])
def test_restore_does_not_delete_data_it_did_not_write(name: str) -> None:
    """A directory that lost its IDENTITY file may hold data that is still needed."""
    disk = SimDisk(Random(1))
    disk.make_directory(name)
    with pytest.raises(Corrupt, match="no IDENTITY"):
        make_restorer(disk, SimEngines(disk)).find_completed()


def test_unfinished_restore_can_be_replaced_by_another() -> None:
    """A restore is not committed until IDENTITY is written."""
    disk = SimDisk(Random(1))
    restorer = make_restorer(
        disk, SimEngines(disk), msgspec.structs.replace(OPTIONS, backup_id="b0")
    )
    with pytest.raises(Corrupt):
        restorer.run(MANIFEST, batches()[:-1])
    assert "IDENTITY" not in disk.list("")
    result = restore(disk, SimEngines(disk), seed=3)
    check_member(open_member(disk, SimEngines(disk)), result)


def test_restored_state_with_wrong_hash_is_rejected() -> None:
    """A single extra pair changes the state hash."""
    disk = SimDisk(Random(1))
    with pytest.raises(Corrupt, match=MANIFEST.state_hash):
        make_restorer(disk, SimEngines(disk)).run(MANIFEST, [*batches(), [(b"z", b"more")]])
    assert read_identity(disk) is None


def test_archived_entries_are_replayed_on_top_of_the_backup() -> None:
    """The result equals the state after applying the entire log."""
    split = len(LOG) - 4
    base_state = MemoryKeyValue()
    base_record = apply_log(base_state, LOG[:split])
    base = make_manifest(base_record)

    def replay(kv: KeyValue) -> None:
        StateMachine(kv).apply(LOG[split:])

    disk = SimDisk(Random(1))
    result = make_restorer(disk, SimEngines(disk)).run(base, [state_pairs(base_state)], replay)

    assert (MANIFEST.state_hash, MANIFEST.index) == (result.state_hash, result.index)
    check_member(open_member(disk, SimEngines(disk)), result)


def test_archived_configuration_entry_is_ignored() -> None:
    """The members of the source cluster do not become members of the restored one."""
    foreign = LogEntry(MANIFEST.term, MANIFEST.index + 1, CONFIGURATION, LOG[1].payload)

    def replay(kv: KeyValue) -> None:
        StateMachine(kv).apply([foreign])

    disk = SimDisk(Random(1))
    make_restorer(disk, SimEngines(disk)).run(MANIFEST, batches(), replay)
    directory = open_member(disk, SimEngines(disk))

    assert directory is not None
    assert directory.recovered.snapshot is not None
    assert [9] == [p.id for p in directory.recovered.snapshot.configuration.all_peers()]


def test_ceiling_is_at_least_that_of_the_backup() -> None:
    """With no minimum timestamp, it is the later of the backup's ceiling and last transaction."""
    disk = SimDisk(Random(1))
    options = msgspec.structs.replace(OPTIONS, min_timestamp_us=0)
    result = make_restorer(disk, SimEngines(disk), options).run(MANIFEST, batches())

    assert RECORD.ceiling == result.ceiling
    low: Manifest = msgspec.structs.replace(MANIFEST, ceiling=0)
    disk = SimDisk(Random(1))
    result = make_restorer(disk, SimEngines(disk), options).run(low, batches())
    assert RECORD.last_ts == result.ceiling


def test_sample_state_is_not_trivial() -> None:
    """Otherwise the comparisons in the tests above would prove little."""
    assert isinstance(RECORD, StateMetadata)
    assert RECORD.open_for_clients
    assert RECORD.leases
    assert 20 < len(PAIRS)
