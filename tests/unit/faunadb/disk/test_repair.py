"""Tests of a data directory whose state is damaged or deleted (safety rules 35 and 36)."""

import errno
from collections.abc import Callable
from random import Random
from unittest.mock import patch

import pytest

from faunadb.disk.checkpoint import read_checkpoint
from faunadb.disk.directory import DataDirectory, open_data_directory
from faunadb.disk.space import MIB, data_limit_bytes, last_reserve_bytes
from faunadb.disk.state_dirs import state_path
from faunadb.errors import Corrupt
from faunadb.server.storage.log_retention import default_bytes_max
from faunadb.server.storage.state_replacement import (
    OFFER_LIFETIME_S,
    REFUSED_S_MIN,
    REPORTED_AFTER_S,
    StateReplacement,
)
from faunadb_sim.disk import SimDisk
from support.disk.member import LIMITS, Storage, describe
from support.disk.streams import snapshot_blocks

SOLE_VOTER, FOLLOWER = 1, 2  # The only voter in the configuration of `Storage` is member 1.
APPLIED, LAST = 40, 50


def member(member_id: int, applied: int = APPLIED, seed: int = 7) -> Storage:
    """Return a member whose log has been compacted up to its checkpoint."""
    storage = Storage(SimDisk(Random(seed)), Random(seed), member_id=member_id)
    storage.open()
    for index in range(LAST):
        storage.append(commit=index, large=700)
    storage.apply(applied)
    storage.checkpoint()
    storage.opened.wal.compact(storage.opened.snapshot_index_min)
    return storage


def restart(storage: Storage, *, reports_damage: bool = False) -> DataDirectory:
    if reports_damage:
        storage.opened.invalidate_state()
    storage.disk.lose_power()
    return storage.open()


def damage(storage: Storage) -> str:
    path = state_path(storage.opened.state.number)
    storage.disk.states[path].is_damaged = True
    return path


def contents(disk: SimDisk, path: str) -> bytes:
    file = disk.open(path)
    return file.pread(file.size(), 0)


def states(storage: Storage) -> list[str]:
    return sorted(name for name in storage.disk.list("") if name.startswith("state-"))


def install(storage: Storage) -> None:
    directory = storage.opened
    storage.receive_from(member(SOLE_VOTER, APPLIED + 5))
    built = directory.adopt_incoming()
    directory.begin_install(built, lambda: None, keeps_log=True)
    directory.end_install(built)
    directory.remove_old()


def discard(storage: Storage) -> None:
    directory = storage.opened
    directory.drop_state(directory.create_state())
    directory.checkpoints.request()
    directory.remove_old()


@pytest.mark.parametrize("member_id", [SOLE_VOTER, FOLLOWER])
def test_intact_checkpoint_is_used_after_damage_was_reported(member_id: int) -> None:
    directory = restart(member(member_id), reports_damage=True)
    assert directory.has_state
    assert directory.checkpoints.is_suspect


def test_damaged_member_keeps_its_log_and_files_until_it_has_a_new_state() -> None:
    storage = member(FOLLOWER)
    path = damage(storage)
    for reports_damage in (True, False, False):
        recovered = restart(storage, reports_damage=reports_damage).recovered
        assert not recovered.has_state
        assert (APPLIED, LAST) == (recovered.state_applied.index, recovered.entries[-1].index)
        assert path in states(storage)
        assert 2 == len(states(storage))
    storage.stop()
    assert not storage.open().has_state
    install(storage)
    assert 1 == len(states(storage))
    recovered = restart(storage).recovered
    assert recovered.has_state
    assert (APPLIED + 5, LAST) == (recovered.state_applied.index, recovered.entries[-1].index)


@pytest.mark.parametrize(
    ("member_id", "is_scrubbed", "has_state"),
    [(FOLLOWER, False, False), (FOLLOWER, True, True), (SOLE_VOTER, False, True)],
)
def test_repeated_failure_before_a_scrub_gives_up_the_state_if_it_can_be_replaced(
    member_id: int, *, is_scrubbed: bool, has_state: bool
) -> None:
    storage = member(member_id)
    restart(storage, reports_damage=True)
    directory = restart(storage)
    if is_scrubbed:
        directory.checkpoints.clear_suspicion()
    storage.apply(APPLIED + 1)
    storage.checkpoint()
    assert has_state == restart(storage, reports_damage=True).has_state


def test_state_that_fails_at_its_first_write_is_given_up_although_a_scrub_has_passed() -> None:
    storage = member(FOLLOWER)
    restart(storage, reports_damage=True).checkpoints.clear_suspicion()
    assert not restart(storage, reports_damage=True).has_state


def test_restart_resumes_an_intact_state_that_was_given_up_after_repeated_failures() -> None:
    storage = member(FOLLOWER)
    restart(storage, reports_damage=True)
    assert not restart(storage, reports_damage=True).has_state
    directory = restart(storage)
    assert directory.has_state
    assert APPLIED == directory.recovered.state_applied.index
    assert 1 == len(states(storage))
    assert not restart(storage, reports_damage=True).has_state


def test_single_member_points_to_the_backups_if_a_verified_state_fails_again() -> None:
    storage = member(SOLE_VOTER)
    assert "restore a backup" not in " ".join(restart(storage, reports_damage=True).notes)
    assert "restore a backup" in " ".join(restart(storage, reports_damage=True).notes)


def test_single_member_stops_and_leaves_its_files_untouched() -> None:
    storage = member(SOLE_VOTER)
    damage(storage)
    storage.opened.invalidate_state()
    disk = storage.disk
    paths = ["CHECKPOINT", *(f"wal/{name}" for name in disk.list("wal"))]
    before = disk.list(""), disk.list("wal"), [contents(disk, path) for path in paths]
    for _ in range(2):
        disk.crash_process()
        with pytest.raises(Corrupt, match=r"^state: .* Restore a backup"):
            storage.open()
    assert before == (disk.list(""), disk.list("wal"), [contents(disk, path) for path in paths])


@pytest.mark.parametrize("lose", [damage, discard])
def test_quorum_recovery_refuses_a_member_without_state(lose: Callable[[Storage], object]) -> None:
    storage = member(FOLLOWER)
    lose(storage)
    restart(storage, reports_damage=True)
    storage.disk.crash_process()
    with pytest.raises(Corrupt, match="no other voter can replace it"):
        open_data_directory(
            storage.disk,
            storage.engines,
            None,
            describe=describe,
            random_bytes=storage.random_bytes,
            limits=LIMITS,
            verify=True,
        )


@pytest.mark.parametrize("is_damaged", [False, True])
def test_discard_deletes_the_state_but_keeps_its_description(*, is_damaged: bool) -> None:
    storage = member(FOLLOWER)
    (old,) = states(storage)
    if is_damaged:
        damage(storage)
        restart(storage, reports_damage=True)
    discard(storage)
    assert old not in states(storage)
    checkpoint = read_checkpoint(storage.disk)
    assert (0, APPLIED) == (checkpoint.state, checkpoint.description.applied.index)
    assert not restart(storage).has_state
    install(storage)
    assert restart(storage).has_state


def test_state_is_not_deleted_before_a_checkpoint_has_dropped_it() -> None:
    storage = member(FOLLOWER)
    directory = storage.opened
    directory.drop_state(directory.create_state())
    directory.remove_old()
    assert restart(storage).has_state


class Offers:
    """Offers a member snapshots that lack `lacking_bytes` of space, once a second."""

    def __init__(self, directory: DataDirectory, disk: SimDisk, lacking_bytes: int) -> None:
        self.directory, self.now_s = directory, 0.0
        self.spare_bytes = disk.free_bytes() - last_reserve_bytes(disk.total_bytes())
        self.offer = directory.offer(self.spare_bytes + lacking_bytes)
        self.replacement = StateReplacement(directory, lambda: self.now_s)

    def refuse(self, seconds: float) -> bool:
        for _ in range(round(seconds)):
            with pytest.raises(OSError, match="expand the volume") as caught:
                self.directory.incoming.begin(self.offer, 0)
            assert errno.ENOSPC == caught.value.errno
            self.wait(1)
        return self.replacement.wants_discard

    def wait(self, seconds: float) -> None:
        for _ in range(round(seconds)):
            self.replacement.tick()
            self.now_s += 1


def test_discard_is_wanted_only_while_it_would_make_a_refused_snapshot_fit() -> None:
    storage = member(FOLLOWER)
    state_bytes = storage.opened.checkpoints.durable.image.data_bytes
    assert not Offers(storage.opened, storage.disk, state_bytes + 1).refuse(10)
    offers = Offers(storage.opened, storage.disk, state_bytes)
    assert not offers.refuse(REFUSED_S_MIN)
    assert offers.refuse(1)
    offers.now_s += OFFER_LIFETIME_S
    offers.replacement.tick()
    assert not offers.replacement.wants_discard


@pytest.mark.parametrize("lacking_bytes", [1, 2**30])
def test_snapshot_that_keeps_being_refused_is_reported(lacking_bytes: int) -> None:
    storage = member(FOLLOWER)
    offers = Offers(storage.opened, storage.disk, lacking_bytes)
    offers.refuse(REPORTED_AFTER_S)
    assert 0 == offers.replacement.lacking_bytes
    offers.refuse(1)
    assert lacking_bytes == offers.replacement.lacking_bytes
    offers.now_s += OFFER_LIFETIME_S
    offers.replacement.tick()
    assert 0 == offers.replacement.lacking_bytes


def test_discard_is_wanted_if_accepted_snapshots_keep_running_out_of_space() -> None:
    """An offer is an estimate, and a transfer can take far longer than a series of refusals."""
    storage = member(FOLLOWER)
    disk, incoming = storage.disk, storage.opened.incoming
    offers = Offers(storage.opened, disk, 0)
    blocks = list(snapshot_blocks(member(SOLE_VOTER).opened.state))

    def run_out_of_space() -> None:
        disk.capacity_bytes = 64 * MIB
        session, _ = incoming.begin(storage.opened.offer(MIB), 0)
        incoming.add(session, blocks[0])
        offers.wait(2 * OFFER_LIFETIME_S)
        disk.capacity_bytes += last_reserve_bytes(0) - 1 - disk.free_bytes()
        incoming.add(session, blocks[1])

    for _ in range(2):
        assert not offers.replacement.wants_discard
        with pytest.raises(OSError, match="expand the volume"):
            run_out_of_space()
        offers.wait(1)
    assert offers.replacement.wants_discard


@pytest.mark.parametrize("lose", [damage, discard])
@pytest.mark.parametrize("offered_share", [None, 0.1, 0.7])
def test_log_leaves_a_missing_state_the_space_to_which_the_data_may_grow(
    lose: Callable[[Storage], object], offered_share: float | None
) -> None:
    """The log cannot be compacted without a state, so space that it takes never comes back."""
    storage = member(FOLLOWER)
    lose(storage)
    directory, disk = restart(storage, reports_damage=True), storage.disk
    volume_bytes = disk.capacity_bytes = 256 * MIB
    if offered_share is not None:
        directory.incoming.begin(directory.offer(int(volume_bytes * offered_share)), 0)
    replacement = StateReplacement(directory, lambda: 0.0)
    spare_bytes, log_bytes = disk.free_bytes() - last_reserve_bytes(volume_bytes), 0
    with patch.object(directory.wal, "total_bytes", lambda: log_bytes):
        while log_bytes < volume_bytes and replacement.leaves_room(spare_bytes - log_bytes):
            log_bytes += MIB

    assert log_bytes > default_bytes_max(volume_bytes)
    assert spare_bytes - log_bytes > data_limit_bytes(volume_bytes) * 1.1


def test_log_leaves_room_for_an_offer_above_the_data_limit() -> None:
    storage = member(FOLLOWER)
    discard(storage)
    offers = Offers(storage.opened, storage.disk, -100)
    assert offers.replacement.leaves_room(offers.spare_bytes - 101)
    storage.opened.incoming.begin(offers.offer, 0)
    assert not offers.replacement.leaves_room(offers.spare_bytes - 101)


@pytest.mark.parametrize("is_in_checkpoint", [True, False])
def test_damage_is_reported_once(is_in_checkpoint: bool) -> None:
    storage = member(FOLLOWER)
    if is_in_checkpoint:
        damage(storage)

    restart(storage, reports_damage=True)
    restart(storage)

    assert ["state"] == [each.part for each in storage.findings]
