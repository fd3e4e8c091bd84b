"""Tests of startup recovery: detecting lost durable data, and rebuilding the state.

"Safety rule" refers to docs/internals/safety.md.
"""

import errno
from collections.abc import Callable
from random import Random

import msgspec
import pytest

from faunadb.disk.checkpoint import read_checkpoint
from faunadb.disk.directory import ExpectedIdentity, open_data_directory
from faunadb.disk.identity import write_identity
from faunadb.disk.marker_files import MARKER_BYTES_MAX, decode_marker, encode_marker, write_synced
from faunadb.disk.space import MIB
from faunadb.disk.state_dirs import state_path
from faunadb.disk.wal.writer import WalPosition, segment_path
from faunadb.errors import Corrupt, Malformed
from faunadb.raft.entries import HardState, Index, MemberId, Term
from faunadb.raft.events import Write
from faunadb_sim.disk import PowerLossOdds, SimDisk, SimEngines
from support.disk.member import CLUSTER, LIMITS, LogModel, Storage, describe, describe_pairs, entry


class UnrelatedStruct(msgspec.Struct):
    """A struct that is not a valid marker file body."""

    what: int


@pytest.fixture
def storage() -> Storage:
    storage = Storage(SimDisk(Random(7)), Random(7))
    storage.open()
    return storage


def corrupt_tail(storage: Storage, count: int = 1) -> None:
    """Damage the last `count` frames of the newest segment, so that they look torn."""
    end = storage.opened.wal.position().end
    path = segment_path(storage.opened.wal.position().seq)
    for number in range(count):
        storage.disk.flip_bit(path, end - 512 * (number + 1) + 1)


def crash(storage: Storage, *, power: bool = False) -> None:
    storage.directory = None
    if power:
        storage.disk.lose_power()
    else:
        storage.disk.crash_process()


def lose_state(storage: Storage) -> None:
    """Stop as a member does that has found damage in its state."""
    storage.disk.states[state_path(storage.opened.state.number)].is_damaged = True
    storage.opened.invalidate_state()
    crash(storage, power=True)


def corruption_reason(storage: Storage) -> str:
    """Open the directory, expect `Corrupt`, and return its reason."""
    with pytest.raises(Corrupt) as caught:
        storage.open()
    return caught.value.reason


# ---------------------------------------------------------------- evidence of lost data


def test_commit_index_beyond_log_end_is_corruption(storage: Storage) -> None:
    """A valid frame with such a commit index proves that committed entries are missing."""
    state = HardState(Term(1), MemberId(1), Index(9))
    storage.opened.wal.write([Write(storage.token(), state, None, (entry(1),))])
    storage.opened.wal.sync()
    crash(storage)

    assert "tail" == corruption_reason(storage)


def test_trusted_state_beyond_log_end_is_corruption(storage: Storage) -> None:
    """An applied entry must have been synced, so it is not a torn write (safety rule 15)."""
    storage.append(1)
    storage.append(1)
    storage.apply(2)
    storage.checkpoint()
    corrupt_tail(storage)
    crash(storage)

    assert "tail" == corruption_reason(storage)


def test_torn_tail_after_clean_shutdown_is_corruption(storage: Storage) -> None:
    """The last checkpoint records the exact end of the log."""
    storage.append(1)
    storage.append(1)
    position = storage.opened.wal.position()
    storage.stop()
    storage.disk.flip_bit(segment_path(position.seq), position.end - 511)

    assert "tail" == corruption_reason(storage)


def test_state_that_contradicts_the_log_is_corruption(storage: Storage) -> None:
    """The checkpoint has a different entry than the log holds at that index."""
    storage.append(2)
    storage.apply(2)
    storage.checkpoint()
    storage.opened.wal.write([Write(storage.token(), None, Index(2), (entry(2, 3),))])
    storage.opened.wal.sync()
    crash(storage)

    assert "log" == corruption_reason(storage)


def test_state_without_log_is_corruption(storage: Storage) -> None:
    crash(storage)
    storage.disk.remove("wal")

    assert "log" == corruption_reason(storage)


# ---------------------------------------------------------------- the state


def compact_log(storage: Storage) -> None:
    for _ in range(3):
        for _ in range(8):
            storage.append(2)
        storage.commit_and_apply()
        storage.compact_log()


@pytest.mark.parametrize("power", [False, True])
def test_state_returns_to_its_checkpoint_after_a_crash(storage: Storage, power: bool) -> None:
    storage.append(4)
    storage.apply(2)
    storage.checkpoint()
    storage.apply(4)
    crash(storage, power=power)

    storage.open()

    assert 2 == storage.opened.recovered.state_applied.index
    assert () == storage.opened.notes
    assert ["state-1"] == [n for n in storage.disk.list("") if n.startswith("state")]


def test_previous_checkpoint_is_intact_until_the_next_is_durable(storage: Storage) -> None:
    storage.append(4)
    storage.apply(1)
    storage.checkpoint()
    storage.opened.checkpoints.run = lambda _work, _done: None
    storage.apply(2)
    storage.checkpoint()
    storage.apply(4)
    crash(storage, power=True)

    assert 1 == storage.open().recovered.state_applied.index


def test_start_makes_the_checkpoint_that_it_read_durable() -> None:
    """The rename of CHECKPOINT was not synced. The previous checkpoint has no pin any more."""
    storage = Storage(SimDisk(Random(7), odds=PowerLossOdds(name_survives=0)), Random(7))
    storage.open()
    storage.append(4)
    storage.apply(2)

    def fail(_: int, operation: str, _path: str) -> None:
        if operation == "fsync_directory":
            raise OSError(errno.EIO, "no")

    storage.disk.plan = fail
    with pytest.raises(OSError, match="no"):
        storage.checkpoint()
    crash(storage)
    storage.open()
    storage.apply(4)
    crash(storage, power=True)

    assert 2 == storage.open().recovered.state_applied.index


def test_replaced_state_is_kept_until_the_new_one_has_a_checkpoint(storage: Storage) -> None:
    storage.opened.swap_state(storage.opened.create_state())
    storage.opened.remove_old()
    assert "state-1" in storage.disk.list("")
    storage.checkpoint()
    storage.opened.remove_old()
    assert "state-1" not in storage.disk.list("")


def test_log_is_restarted_after_a_checkpoint_that_was_received(storage: Storage) -> None:
    """The mark is then removed, so that it cannot hide a later loss of the log."""
    storage.append(2)
    at, built = entry(9).id, storage.opened.create_state()
    with built.engine.write() as writer:
        writer.put_many([(b"k%06d" % index, b"") for index in range(9)] + describe_pairs(at))
    storage.opened.swap_state(built)
    storage.opened.checkpoints.is_received = True
    storage.checkpoint()
    storage.pending = (LogModel(at, (), HardState(Term(1))),)
    crash(storage, power=True)

    recovered = storage.open().recovered

    assert (at, ()) == (recovered.state_applied, recovered.entries)
    assert not read_checkpoint(storage.disk).is_received


def test_compacted_log_without_checkpoint_is_corruption(storage: Storage) -> None:
    """Nothing records the configuration and the entry at which the log begins."""
    compact_log(storage)
    crash(storage)
    storage.disk.remove("CHECKPOINT")

    assert "checkpoint" == corruption_reason(storage)
    assert "state-1" in storage.disk.list("")


def test_checkpoint_from_before_the_log_is_corruption(storage: Storage) -> None:
    """A file-by-file copy can have such a log. The entries in between would never be applied."""
    storage.opened.checkpoints.run = lambda _work, _done: None
    compact_log(storage)
    crash(storage)

    assert "checkpoint" == corruption_reason(storage)


def test_state_is_kept_after_clean_shutdown_and_power_loss(storage: Storage) -> None:
    """The record of the clean shutdown is removed before the next write."""
    storage.append(4)
    storage.apply(4)
    storage.stop()
    storage.disk.lose_power()

    storage.open()

    assert 4 == storage.opened.recovered.state_applied.index
    assert read_checkpoint(storage.disk).log_end is None


def test_invalidated_state_is_rebuilt(storage: Storage) -> None:
    storage.append(4)
    storage.apply(4)
    storage.checkpoint()
    lose_state(storage)

    storage.open()

    assert 0 == storage.opened.recovered.state_applied.index


# ---------------------------------------------------------------- identity


def test_empty_directory_opens_as_none() -> None:
    disk = SimDisk(Random(1))

    assert open_at(disk, None) is None


def open_at(disk: SimDisk, expected: ExpectedIdentity | None) -> object:
    return open_data_directory(
        disk,
        SimEngines(disk),
        expected,
        describe=describe,
        random_bytes=Random(1).randbytes,
        limits=LIMITS,
    )


@pytest.mark.parametrize(
    "expected",
    [
        ExpectedIdentity(b"x" * 16, MemberId(1), 1),
        ExpectedIdentity(CLUSTER, MemberId(2), 1),
        ExpectedIdentity(CLUSTER, MemberId(1), 2),
    ],
)
def test_directory_of_another_member_is_rejected(
    storage: Storage, expected: ExpectedIdentity
) -> None:
    """The cluster ID, member ID and incarnation must all match the expected ones."""
    crash(storage)
    with pytest.raises(Corrupt) as caught:
        open_at(storage.disk, expected)

    assert "identity" == caught.value.reason
    assert open_at(storage.disk, ExpectedIdentity(CLUSTER, MemberId(1), 1)) is not None


def _later_incarnation(storage: Storage) -> None:
    identity = msgspec.structs.replace(storage.identity(), incarnation=0)
    write_identity(storage.disk, identity, 0)


def _other_member(storage: Storage) -> None:
    identity = msgspec.structs.replace(storage.identity(), member_id=MemberId(9))
    write_identity(storage.disk, identity, 0)


@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        (lambda storage: storage.disk.flip_bit("IDENTITY", 30), "identity-file"),
        (lambda storage: storage.disk.remove("IDENTITY"), "identity-file"),
        (_later_incarnation, "identity"),
        (_other_member, "identity"),
    ],
)
def test_identity_that_does_not_match_the_data_is_rejected(
    storage: Storage, damage: Callable[[Storage], None], reason: str
) -> None:
    """IDENTITY is corrupt or missing, or names another incarnation or member than the log."""
    damage(storage)
    crash(storage)
    with pytest.raises(Corrupt) as caught:
        open_at(storage.disk, None)

    assert reason == caught.value.reason


# ---------------------------------------------------------------- markers


def test_oversized_marker_file_is_not_read(storage: Storage) -> None:
    """A corrupt marker must not make startup read an unlimited amount into memory."""
    storage.append(1)
    storage.apply(1)
    file = storage.disk.open("CHECKPOINT")
    file.truncate(MARKER_BYTES_MAX + 1)
    crash(storage)

    assert "checkpoint" == corruption_reason(storage)


@pytest.mark.parametrize(
    "block",
    [
        encode_marker(b"FaunaCKP", UnrelatedStruct(1))[:-1],
        encode_marker(b"FaunaIDN", UnrelatedStruct(1)),
        encode_marker(b"FaunaCKP", UnrelatedStruct(1)),
        b"FaunaCKP\x02\x00" + bytes(20),
        b"",
    ],
)
def test_invalid_marker_file_is_malformed(block: bytes) -> None:
    """The file is truncated, or has the wrong magic, body or version."""
    with pytest.raises(Malformed):
        decode_marker(b"FaunaCKP", WalPosition, block)


# ---------------------------------------------------------------- disk errors


def test_member_starts_after_an_interrupted_compaction_filled_the_disk(storage: Storage) -> None:
    storage.append(3)
    storage.commit_and_apply()
    built = storage.opened.create_state()
    write_synced(storage.disk, f"state-{built.number}/partial", bytes(2 * MIB))
    crash(storage)
    storage.disk.capacity_bytes -= storage.disk.free_bytes()

    storage.open()

    assert f"state-{built.number}" not in storage.disk.list("")
