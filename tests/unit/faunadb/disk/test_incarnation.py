"""Tests of recovery from quorum loss, in which one survivor starts a new incarnation.

The survivor becomes the only voter. See safety rule 25 in docs/internals/safety.md.
"""

import contextlib
import errno
from random import Random

import pytest

from faunadb.disk.checkpoint import read_checkpoint
from faunadb.disk.directory import (
    DataDirectory,
    ExpectedIdentity,
    open_data_directory,
    recover_single,
)
from faunadb.disk.diverged_marker import record_divergence
from faunadb.disk.identity import read_identity
from faunadb.disk.incarnation import BeginIncarnation
from faunadb.disk.stream.blocks import Offer
from faunadb.disk.wal.writer import segment_path
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import Identity
from faunadb.raft.core import force_new_cluster, restore
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Peer,
    Term,
    decode_configuration,
    encode_configuration,
)
from faunadb.raft.events import Write
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines
from support.disk.member import CLUSTER, LIMITS, Storage, describe
from support.effort import by_effort

STRIDE = by_effort(23, 4, 1)  # 1 injects each fault at every operation
ME = Peer(MemberId(1), "a", b"n" * 16)
THREE_VOTERS = Configuration(
    voters=(ME, Peer(MemberId(2), "b", b"o" * 16), Peer(MemberId(6), "c", b"p" * 16)),
    highest_member_id=MemberId(7),
)


def begin(
    hard_state: HardState, last: Index, highest: MemberId
) -> tuple[HardState, tuple[Entry, ...]]:
    return force_new_cluster(ME, hard_state, last, highest, [b"closed"])


def open_as(
    disk: SimDisk,
    incarnation: int,
    begin_incarnation: BeginIncarnation | None = begin,
    *,
    rng: Random | None = None,
    verify: bool = False,
) -> DataDirectory:
    directory = open_data_directory(
        disk,
        SimEngines(disk),
        ExpectedIdentity(CLUSTER, MemberId(1), incarnation),
        describe=describe,
        random_bytes=(rng or Random(5)).randbytes,
        begin=begin_incarnation,
        limits=LIMITS,
        verify=verify,
    )
    assert directory is not None
    return directory


def recover(disk: SimDisk, source: int = 1, target: int = 2, *, seed: int = 5) -> DataDirectory:
    """Run the equivalent of `faunadb serve --recover-single`."""
    recover_single(
        disk,
        ExpectedIdentity(CLUSTER, MemberId(1), target),
        source,
        open_as=lambda expected: open_as(disk, expected.incarnation),
        random_bytes=Random(seed).randbytes,
        created_us=0,
    )
    return open_as(disk, target)


def survivor(seed: int = 7) -> Storage:
    """Return one of three voters, crashed with a log tail that is not known to be committed."""
    storage = Storage(SimDisk(Random(seed)), Random(seed))
    storage.open()
    storage.append(2)
    payload = encode_configuration(THREE_VOTERS)
    configuration_entry = Entry.make(Term(1), Index(3), EntryKind.CONFIGURATION, payload)
    storage.write(Write(storage.token(), None, None, (configuration_entry,)))
    storage.append(2)
    storage.commit_and_apply()
    storage.compact_log()
    storage.vote()
    storage.append(4)
    storage.directory = None
    storage.disk.crash_process()
    return storage


def stored_identity(disk: SimDisk) -> Identity:
    identity = read_identity(disk)
    assert identity is not None
    return identity


def check_new_incarnation(storage: Storage, directory: DataDirectory) -> None:
    """Assert that the old log is intact and followed once by the new incarnation's entries."""
    recovered, old = directory.recovered, storage.reported
    assert [*old.ids] == [entry.id for entry in recovered.entries[: len(old.ids)]]
    new_entries = recovered.entries[len(old.ids) :]
    assert [EntryKind.CONFIGURATION, EntryKind.DATA] == [entry.kind for entry in new_entries]
    assert {old.hard_state.term + 1} == {entry.term for entry in new_entries}
    single_voter = Configuration(voters=(ME,), highest_member_id=THREE_VOTERS.highest_member_id)
    assert single_voter == decode_configuration(new_entries[0].payload)
    state = HardState(Term(old.hard_state.term + 1), ME.id, new_entries[-1].index)
    assert state == recovered.hard_state


# ---------------------------------------------------------------- results


def test_survivor_keeps_its_log_and_becomes_the_only_voter() -> None:
    """The uncommitted tail is kept too, and earlier member IDs are never reused."""
    storage = survivor()
    old = stored_identity(storage.disk)
    directory = recover(storage.disk)
    new = stored_identity(storage.disk)
    recovered = directory.recovered

    check_new_incarnation(storage, directory)
    assert (2, old.nonce, old.member_id) == (new.incarnation, new.nonce, new.member_id)
    assert old.incarnation_salt != new.incarnation_salt
    assert (
        "incarnation 2 begins at 3/11: everything up to 10 is kept, of which 5 entries"
        in (directory.notes[-1])
    )
    core = restore(
        recovered.hard_state,
        recovered.snapshot,
        recovered.entries,
        applied=recovered.state_applied.index,
    )
    assert core.hard_state.commit == core.entries[-1].index


def test_restart_after_recovery_changes_nothing() -> None:
    """This holds with and without the recovery options, so they can stay on the command line."""
    storage = survivor()
    recover(storage.disk).close()
    salt = stored_identity(storage.disk).incarnation_salt
    storage.disk.crash_process()
    recover(storage.disk, seed=99).close()
    directory = open_as(storage.disk, 2)

    check_new_incarnation(storage, directory)
    assert salt == stored_identity(storage.disk).incarnation_salt
    assert () == directory.notes


def test_recovered_member_can_be_recovered_again() -> None:
    """One log can hold several incarnations, even if an intermediate one never ran."""
    storage = survivor()
    recover(storage.disk).close()
    directory = recover(storage.disk, 2, 4)

    assert 4 == directory.identity.incarnation
    assert 2 * 2 == len(directory.recovered.entries) - len(storage.reported.ids)
    assert [3, 4] == sorted({entry.term for entry in directory.recovered.entries[-4:]})


def recovery_error(disk: SimDisk, source: int, target: int) -> str:
    with pytest.raises(Corrupt) as caught:
        recover(disk, source, target)
    return f"{caught.value.reason}: {caught.value.detail}"


def test_recovery_rejects_wrong_incarnation_or_missing_data() -> None:
    """A rejected recovery leaves the directory unchanged."""
    storage = survivor()
    empty_disk = SimDisk(Random(1))
    fresh = Storage(SimDisk(Random(2)), Random(2))
    fresh.open()
    fresh.directory = None
    fresh.disk.crash_process()

    assert "identity: the directory belongs to incarnation 1" == recovery_error(storage.disk, 2, 3)
    assert "identity: the directory is empty: there is nothing to recover" == (
        recovery_error(empty_disk, 1, 2)
    )
    assert "log: the log is empty: this member has no data to recover" == (
        recovery_error(fresh.disk, 1, 2)
    )
    assert 1 == stored_identity(storage.disk).incarnation == stored_identity(fresh.disk).incarnation
    open_as(storage.disk, 1)


def test_corrupt_survivor_keeps_its_incarnation() -> None:
    """The log is verified before the commit point, so another survivor can still be chosen."""
    storage = survivor()
    start = read_checkpoint(storage.disk).log_start
    assert start is not None
    storage.disk.flip_bit(segment_path(start.seq), start.offset + 2)

    assert recovery_error(storage.disk, 1, 2).startswith("frame: ")
    assert 1 == stored_identity(storage.disk).incarnation


def test_start_with_previous_incarnation_is_rejected() -> None:
    """The server reports this error with exit code 78."""
    storage = survivor()
    recover(storage.disk).close()
    with pytest.raises(Corrupt) as caught:
        open_as(storage.disk, 1)

    assert "the directory belongs to incarnation 2" == caught.value.detail


# ---------------------------------------------------------------- fault injection


def count_operations() -> int:
    disk = survivor().disk
    before = disk.operations
    recover(disk)
    return disk.operations - before


OPERATIONS = count_operations()


@pytest.mark.parametrize("kind", ["power", "eio", "enospc"])
@pytest.mark.parametrize("restart", ["process", "power", "both"])
def test_fail_every_operation(kind: str, restart: str) -> None:
    """After a fault at any step, the next start completes the recovery exactly once.

    If the first attempt reached the commit point, the next start does not need the recovery
    options. With "both", the process restarts with its page cache intact and then loses power.
    """
    for number in range(1 + len(kind + restart) % STRIDE, OPERATIONS + 1, STRIDE):
        storage = survivor()
        salt = recover_until_fault(storage.disk, kind, number)
        if kind == "power" or restart == "power":
            storage.disk.lose_power()
        else:
            storage.disk.crash_process()
        if restart == "both":
            recover(storage.disk, seed=number)
            storage.disk.lose_power()
        if stored_identity(storage.disk).incarnation == 2 and number % 2:
            directory = open_as(storage.disk, 2)
        else:
            directory = recover(storage.disk, seed=number)

        check_new_incarnation(storage, directory)
        if salt is not None and kind != "power" and restart != "power":
            assert salt == directory.identity.incarnation_salt


def recover_until_fault(disk: SimDisk, kind: str, number: int) -> bytes | None:
    """Fail operation `number` of a recovery. Return the new salt if it reached IDENTITY."""
    end = disk.operations + number

    def plan(count: int, operation: str, path: str) -> None:
        if count != end:
            return
        if kind == "power":
            raise PowerLoss
        code = errno.EIO if kind == "eio" else errno.ENOSPC
        raise OSError(code, f"{operation} of {path}")

    disk.plan = plan
    with contextlib.suppress(PowerLoss, OSError):
        recover(disk)
    disk.plan = lambda _count, _operation, _path: None
    identity = stored_identity(disk)
    return identity.incarnation_salt if identity.incarnation == 2 else None


# ---------------------------------------------------------------- snapshots


def test_receiver_rejects_snapshot_of_another_incarnation() -> None:
    """If two survivors were recovered to the same incarnation, the salt distinguishes them."""
    directory = recover(survivor().disk)
    for number, salt in ((1, directory.identity.incarnation_salt), (2, b"x" * 16)):
        with pytest.raises(Malformed, match="another cluster or incarnation"):
            directory.incoming.begin(Offer((CLUSTER, number, salt), 0), 0)


def test_log_of_earlier_incarnation_requires_begin_callback() -> None:
    """Without the callback, a log whose incarnation is older than IDENTITY's is rejected."""
    storage = survivor()
    recover_single(
        storage.disk,
        ExpectedIdentity(CLUSTER, MemberId(1), 2),
        1,
        open_as=lambda expected: open_as(storage.disk, expected.incarnation),
        random_bytes=Random(1).randbytes,
        created_us=0,
    )
    with pytest.raises(Corrupt, match="the log ends in incarnation 1"):
        open_as(storage.disk, 2, None)
    check_new_incarnation(storage, open_as(storage.disk, 2))


def test_recovery_may_choose_a_diverged_member() -> None:
    disk = survivor().disk
    record_divergence(disk)

    recover_single(
        disk,
        ExpectedIdentity(CLUSTER, MemberId(1), 2),
        1,
        open_as=lambda expected: open_as(disk, expected.incarnation, verify=True),
        random_bytes=Random(1).randbytes,
        created_us=0,
    )

    assert 2 == open_as(disk, 2).identity.incarnation
