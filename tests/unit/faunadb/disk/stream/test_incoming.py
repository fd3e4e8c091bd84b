"""Tests of a member's partly received state: resumption, space, sessions and installation."""

import errno
from contextlib import suppress
from itertools import count
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.marker_files import write_synced
from faunadb.disk.space import MIB, last_reserve_bytes
from faunadb.disk.stream.blocks import Block, Position
from faunadb.disk.stream.incoming import INCOMING, PARTIAL
from faunadb.errors import Malformed
from faunadb.ports import LogRestart
from faunadb_sim.disk import PowerLoss, SimDisk
from support.disk.member import LogModel, Storage, StoredMember
from support.disk.streams import pairs_of, snapshot_blocks


def member(number: int) -> Storage:
    storage = Storage(SimDisk(Random(number)), Random(number), member_id=number)
    storage.open()
    return storage


LEADER = member(2)
LEADER.append(30)
LEADER.commit_and_apply()
BLOCKS = list(snapshot_blocks(LEADER.opened.state, pairs_bytes=400))


def count_through(position: Position) -> int:
    """Return the number of blocks up to `position`."""
    return sum(block.position.cursor <= position.cursor for block in BLOCKS)


def receive(storage: StoredMember, blocks: list[Block], acknowledged: list[Position]) -> int:
    """Send the blocks that the member lacks, and return the session."""
    incoming = storage.opened.incoming
    incoming.checkpoint_bytes = 12_000
    session, after = incoming.begin(LEADER.opened.offer(0), 0)
    if after == BLOCKS[-1].position:  # a sender that resumes after its last block sends another
        incoming.add(session, replace(BLOCKS[-1], after=after, pairs=[]))
    acknowledged.extend(incoming.add(session, block) for block in blocks[count_through(after) :])
    return session


def installed_pairs(storage: StoredMember, session: int) -> dict[bytes, bytes]:
    storage.opened.incoming.finish(session)
    engine = storage.opened.adopt_incoming().engine
    try:
        return pairs_of(engine)
    finally:
        engine.close()


@pytest.mark.parametrize("fault", ["crash", "power", "error"])
def test_transfer_resumes_after_a_failure_at_any_operation(fault: str) -> None:
    """Only an I/O error may lose blocks that the member has reported as durable."""
    for operation in count(1):
        storage, acknowledged = member(1), [Position()]
        last = storage.disk.operations + operation

        def fail(number: int, *_: str, last: int = last) -> None:
            if number == last:
                raise OSError(errno.EIO, "failed") if fault == "error" else PowerLoss

        storage.disk.plan = fail
        with suppress(PowerLoss, OSError):
            receive(storage, BLOCKS, acknowledged)
        if storage.disk.operations < last:
            break
        storage.disk.crash_process() if fault == "crash" else storage.disk.lose_power()
        _, after = storage.open().incoming.begin(LEADER.opened.offer(0), 0)
        assert fault == "error" or after.cursor >= acknowledged[-1].cursor

        session = receive(storage, BLOCKS, [])
        assert pairs_of(LEADER.opened.state) == installed_pairs(storage, session)
    assert count_through(acknowledged[-1]) > 3


def test_transfer_into_lmdb_resumes_after_a_restart(tmp_path: Path) -> None:
    storage = StoredMember(DirectoryFiles(tmp_path), LmdbEngines(tmp_path), Random(1))
    acknowledged: list[Position] = []
    storage.open()
    receive(storage, BLOCKS[:5], acknowledged)
    storage.crash()

    _, after = storage.open().incoming.begin(LEADER.opened.offer(0), 0)

    assert Position() != after == acknowledged[-1]
    assert pairs_of(LEADER.opened.state) == installed_pairs(storage, receive(storage, BLOCKS, []))


def test_new_connection_ends_the_earlier_one() -> None:
    """A deposed leader must not restart the transfer of its successor."""
    storage = member(1)
    earlier = receive(storage, BLOCKS[:2], [])
    later = receive(storage, BLOCKS[:3], [])

    with pytest.raises(Malformed, match="taken over"):
        storage.opened.incoming.add(earlier, BLOCKS[0])
    assert storage.opened.incoming.add(later, BLOCKS[3])


def test_only_a_complete_state_can_be_finished_and_nothing_replaces_it() -> None:
    storage = member(1)
    incoming = storage.opened.incoming
    with pytest.raises(Malformed, match="before its last block"):
        incoming.finish(receive(storage, BLOCKS[:-1], []))
    session = receive(storage, BLOCKS, [])
    incoming.finish(session)

    for _ in range(2):
        incoming.discard_if_unused()
    with pytest.raises(Malformed):
        incoming.add(session, BLOCKS[0])
    with pytest.raises(Malformed, match="still installing"):
        incoming.begin(LEADER.opened.offer(0), 0)
    assert pairs_of(LEADER.opened.state) == pairs_of(storage.opened.adopt_incoming().engine)


def test_abandoned_partial_state_is_deleted() -> None:
    storage = member(1)
    receive(storage, BLOCKS[:5], [])
    storage.opened.incoming.discard_if_unused()
    assert INCOMING in storage.disk.list("")
    storage.opened.incoming.discard_if_unused()
    assert INCOMING not in storage.disk.list("")


def test_transfer_does_not_use_the_last_reserve() -> None:
    storage = member(1)
    disk, incoming = storage.disk, storage.opened.incoming
    disk.capacity_bytes += last_reserve_bytes(0) + MIB - disk.free_bytes()
    with pytest.raises(OSError, match="needs 2097152 more bytes"):
        incoming.begin(LEADER.opened.offer(2 * MIB), 0)
    assert 2 * MIB == incoming.refused_bytes

    session = receive(storage, BLOCKS[:2], [])
    disk.capacity_bytes -= 2 * MIB
    with pytest.raises(OSError, match="are free"):
        incoming.add(session, BLOCKS[2])
    assert INCOMING not in disk.list("")
    disk.capacity_bytes += 2 * MIB
    assert Position(restarts=1) == incoming.begin(LEADER.opened.offer(0), 0)[1]


def test_large_block_is_refused_before_it_fills_the_volume() -> None:
    storage = member(1)
    disk, incoming = storage.disk, storage.opened.incoming
    disk.capacity_bytes += last_reserve_bytes(0) + MIB - disk.free_bytes()
    session, _ = incoming.begin(LEADER.opened.offer(0), 0)

    with pytest.raises(OSError, match="expand the volume"):
        incoming.add(session, replace(BLOCKS[0], pairs=[(b"d", bytes(8 * MIB))]))

    assert incoming.lacking_bytes >= 7 * MIB


def test_partial_state_with_a_damaged_checkpoint_gives_its_space_back() -> None:
    storage = member(1)
    receive(storage, BLOCKS[:5], [])
    write_synced(storage.disk, f"{INCOMING}/{PARTIAL}", b"damaged")
    storage.disk.crash_process()

    _, after = storage.open().incoming.begin(LEADER.opened.offer(0), 0)

    assert Position() == after
    assert INCOMING not in storage.disk.list("")


def test_partial_transfer_is_removed_at_startup_if_disk_is_full() -> None:
    storage = member(1)
    receive(storage, BLOCKS[:5], [])
    storage.disk.crash_process()
    storage.disk.capacity_bytes += MIB - storage.disk.free_bytes()

    storage.open()

    assert INCOMING not in storage.disk.list("")


@pytest.mark.parametrize("recorded", [False, True])
def test_recovery_completes_interrupted_installation(recorded: bool) -> None:
    """The checkpoint commits it, whether or not the log has `recorded` its restart."""
    storage = member(1)
    storage.vote()
    storage.append(2)
    received = storage.receive_from(LEADER).id
    storage.opened.begin_install(storage.opened.adopt_incoming(), lambda: None, keeps_log=False)
    storage.pending = (LogModel(received, (), storage.reported.hard_state),)
    if recorded:
        storage.write(LogRestart(storage.token(), received))
    storage.disk.lose_power()

    directory = storage.open()

    assert pairs_of(LEADER.opened.state) == pairs_of(directory.state)
    assert ["state-2"] == [name for name in storage.disk.list("") if name.startswith("state-")]
