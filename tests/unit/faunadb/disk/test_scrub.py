"""Tests of the range hashes and of the scrub's order, progress and findings (safety rule 18)."""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import msgspec
import pytest

from faunadb.disk.checkpoint import MAGIC, Checkpoint
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngine, LmdbEngines
from faunadb.disk.marker_files import MARKER_BYTES_MAX, encode_redundant_marker
from faunadb.disk.ports import DATA_NAME, StateImage
from faunadb.disk.scrub import batches as module
from faunadb.disk.scrub import range_hashes
from faunadb.disk.scrub.batches import INTERVAL_S, WRITTEN_INTERVAL_S, Scrub, verify_state
from faunadb.disk.scrub.range_hashes import RANGES_MAX, HashRange
from faunadb.errors import Corrupt
from faunadb.state_machine import HashChange, StateHash
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import KEY_BYTES_MAX, PAGE_BYTES
from faunadb.store.replicated.metadata import metadata_pair, read_metadata
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage, StoredMember
from support.effort import seeds

PAIRS = 400
VALUE_BYTES = 80  # a pair then counts as 100 bytes, so a batch has 10 and a range 40
BATCHES = PAIRS // 10


@pytest.fixture(autouse=True)
def _small_ranges(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "BATCH_BYTES", 1000)
    monkeypatch.setattr(module, "RANGE_BYTES_MIN", 4000)


def key_of(number: int) -> bytes:
    return b"d%04d" % number


class Member:
    """A data directory with `PAIRS` pairs, whose writes are reported as a state machine's are."""

    def __init__(self, storage: StoredMember | None = None) -> None:
        self.storage = storage or Storage(SimDisk(Random(1)), Random(1))
        self.now_s = 1e9
        self._open()
        self.storage.append()
        self.storage.commit_and_apply()
        self.write({key_of(number): bytes(VALUE_BYTES) for number in range(PAIRS)})

    def _open(self) -> None:
        self.directory = self.storage.open()
        self.table = self.directory.checkpoints.ranges
        self.scrub = Scrub(self.directory.state, self.directory.checkpoints, lambda: self.now_s)

    def restart(self) -> None:
        assert isinstance(self.storage, Storage)
        self.storage.disk.lose_power()
        self._open()

    def write(self, changes: dict[bytes, bytes | None]) -> None:
        with self.directory.state.write() as writer:
            record, reported = read_metadata(writer), []
            total = StateHash(record.state_hash)
            for key, value in changes.items():
                old = [(key, raw) for raw in [writer.get(key)] if raw is not None]
                new = [] if value is None else [(key, value)]
                writer.delete_many([key])
                writer.put_many(new)
                total.remove(old)
                total.add(new)
                reported.append((key, int.from_bytes(hash_of(new)) - int.from_bytes(hash_of(old))))
            record = msgspec.structs.replace(record, state_hash=total.digest())
            writer.put_many([metadata_pair(record)])
            reported.sort()
            for first in range(0, len(reported), 4):  # Some of these span several ranges.
                written, amounts = zip(*reported[first : first + 4], strict=True)
                self.table.add([HashChange([*written], [*amounts], sum(amounts))])

    def damage(self, key: bytes, value: bytes | None = b"stale") -> None:
        with self.directory.engine.write() as writer:
            writer.delete_many([key])
            writer.put_many([] if value is None else [(key, value)])

    def step(self, meanwhile: Callable[[], object] = lambda: None) -> bytes | None:
        """Run one batch, and return its first key, or None if there is nothing to do."""
        self.now_s += 0.01
        if (batch := self.scrub.begin_batch()) is None:
            return None
        meanwhile()
        batch.read()
        self.scrub.end_batch(batch)
        return batch.span[0]

    def finish(self) -> list[bytes]:
        return list(iter(self.step, None))

    def batches_until_found(self) -> int:
        for count in range(1, 3 * BATCHES):
            try:
                self.step()
            except Corrupt:
                return count
        pytest.fail("the damage was not found")


def hash_of(pairs: list[tuple[bytes, bytes]]) -> bytes:
    state_hash = StateHash()
    state_hash.add(pair for pair in pairs if pair[0][:1] != keys.META)
    return state_hash.digest()


@pytest.fixture
def member() -> Member:
    """A member that has completed its first pass."""
    member = Member()
    member.finish()
    return member


@pytest.mark.parametrize("seed", seeds(1, 12))
def test_table_equals_a_recomputation_after_writes_splits_and_power_losses(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng, member, ranges_max = Random(seed), Member(), (5, RANGES_MAX)[seed % 2]
    monkeypatch.setattr(range_hashes, "RANGES_MAX", ranges_max)
    member.step()
    member.storage.checkpoint()

    def change() -> None:
        first, size = rng.randrange(PAIRS), rng.choice((None, 0, VALUE_BYTES, 1500))
        numbers = range(first, first + rng.choice((1, 1, 30)))
        member.write({key_of(n): None if size is None else rng.randbytes(size) for n in numbers})

    def name() -> None:
        member.scrub.verify_first([key_of(rng.randrange(PAIRS))[: rng.choice((4, 5))]])

    for _ in range(150):
        member.now_s += rng.choice((0, 0, WRITTEN_INTERVAL_S, INTERVAL_S))
        member.step(rng.choice((change, change, name, member.storage.checkpoint)))
        rng.choices((change, member.storage.checkpoint, member.restart), (10, 3, 1))[0]()
        ranges = member.table.ranges()
        assert len(ranges) <= ranges_max
        with member.directory.engine.read() as reader:
            for each, end in zip(ranges, [*(r.start for r in ranges[1:]), None], strict=True):
                assert hash_of(list(reader.scan(each.start, end))) == each.hash


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_first_pass", [True, False])
@pytest.mark.parametrize("damage", ["missing", "stale", "extra"])
def test_damage_that_checksums_miss_is_found_at_any_key(damage: str, is_first_pass: bool) -> None:
    for number in (*range(0, PAIRS, 57), PAIRS - 1):
        member = Member()
        if not is_first_pass:
            member.finish()
            member.now_s += INTERVAL_S
        key = key_of(number) + (b"x" if damage == "extra" else b"")
        member.damage(key, None if damage == "missing" else b"stale")

        count = member.batches_until_found()

        assert is_first_pass or count <= number // 10 + 6, "the pass need not end"


def test_empty_state_is_intact() -> None:
    directory = Storage(SimDisk(Random(1)), Random(1)).open()
    scrub = Scrub(directory.state, directory.checkpoints, lambda: 0.0)
    batch = scrub.begin_batch()
    assert batch is not None
    batch.read()
    scrub.end_batch(batch)
    assert scrub.begin_batch() is None


def test_later_write_does_not_hide_damage(member: Member) -> None:
    member.damage(key_of(7))
    member.write({key_of(7): None})
    member.now_s += WRITTEN_INTERVAL_S
    member.batches_until_found()


@pytest.mark.slow
def test_member_that_restarts_after_every_checkpoint_completes_its_passes() -> None:
    member = Member()
    for _ in range(3):
        member.now_s += INTERVAL_S
        for _ in range(BATCHES + 15):
            member.step()
            member.directory.checkpoints.request_if_changed()
            member.restart()
        assert member.scrub.age_s < 1


def test_age_is_that_of_the_oldest_range_and_survives_a_restart(member: Member) -> None:
    member.now_s += 5000
    for _ in range(BATCHES - 5):
        member.step()
    member.storage.checkpoint()
    member.restart()
    assert 5000 <= member.scrub.age_s < 5001
    member.finish()
    assert member.scrub.age_s < 1


def test_unfinished_first_pass_has_an_age() -> None:
    member = Member()
    assert 0 == member.scrub.age_s
    member.step()
    member.now_s += 5000
    member.step()
    assert member.scrub.age_s >= 5000


def test_restart_verifies_every_range_again(member: Member) -> None:
    member.damage(key_of(200))
    member.storage.checkpoint()
    assert [] == member.finish()
    member.restart()
    member.batches_until_found()


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize("is_clean", [False, True])
def test_only_a_large_state_continues_its_pass_and_only_after_a_clean_shutdown(
    member: Member, monkeypatch: pytest.MonkeyPatch, is_large: bool, is_clean: bool
) -> None:
    if is_large:
        monkeypatch.setattr("faunadb.disk.recovery.LARGE_STATE_BYTES", PAIRS * VALUE_BYTES)
    member.now_s += INTERVAL_S
    for _ in range(BATCHES // 2):
        member.step()
    member.storage.checkpoint()
    if is_clean:
        member.directory.close_cleanly()
    member.restart()

    assert (is_large and is_clean) == (len(member.finish()) < BATCHES)
    assert member.scrub.age_s < 1


@pytest.mark.parametrize("event", ["none", "write", "power loss", "new file", "sign of damage"])
def test_pass_is_routine_only_if_age_is_the_only_reason(member: Member, event: str) -> None:
    member.storage.checkpoint()
    member.now_s += INTERVAL_S
    match event:
        case "write":
            member.write({key_of(300): b"new"})
        case "power loss":
            member.restart()
        case "new file":
            member.directory.state.number += 1
        case "sign of damage":
            member.scrub.verify_all()

    batch = member.scrub.begin_batch()
    assert batch is not None
    batch.read()
    assert (event == "none") == batch.is_routine


def test_clock_that_was_set_back_does_not_stop_the_scrub(member: Member) -> None:
    member.now_s -= 100 * INTERVAL_S
    assert len(member.finish()) >= BATCHES


def test_written_range_is_read_after_a_minute_and_before_the_end_of_a_pass(member: Member) -> None:
    member.write({key_of(300): b"new"})
    assert [] == member.finish()
    member.now_s += WRITTEN_INTERVAL_S
    assert 1 <= len(member.finish()) <= 5

    member.write({key_of(300): b"newer"})
    member.damage(key_of(300), b"new")
    member.now_s += INTERVAL_S
    assert member.batches_until_found() <= 10


def test_named_range_is_read_first_and_reported(member: Member) -> None:
    member.now_s += INTERVAL_S
    starts, reported = list[bytes | None](), list[int]()
    member.scrub.verify_first([key_of(300)], lambda: reported.append(len(starts)))
    for _ in range(12):
        starts.append(member.step())
    assert 1 == len(reported)
    assert any(start and key_of(260) < start <= key_of(300) for start in starts[: reported[0]])


@pytest.mark.sampled(7)
@pytest.mark.parametrize("batches_before", range(0, BATCHES, 3))
@pytest.mark.parametrize("is_first_pass", [True, False])
def test_damaged_range_is_never_reported_as_verified(
    batches_before: int, is_first_pass: bool
) -> None:
    """The damage can be in a part that has just been read, or that is being read."""
    member = Member()
    if not is_first_pass:
        member.finish()
        member.now_s += INTERVAL_S
    for _ in range(batches_before):
        member.step()

    def damage_and_name() -> None:
        member.damage(key_of(125))
        member.scrub.verify_first([key_of(125)], lambda: pytest.fail("reported as verified"))

    member.step(damage_and_name)
    member.batches_until_found()


def test_named_ranges_do_not_starve_the_others(member: Member) -> None:
    member.now_s += INTERVAL_S
    for _ in range(2 * BATCHES + 10):
        member.scrub.verify_first([key_of(0)])
        member.step()
    assert member.scrub.age_s < INTERVAL_S


def test_suspicion_lasts_until_every_range_is_verified_even_across_restarts(member: Member) -> None:
    member.storage.checkpoint()
    member.directory.invalidate_state()
    member.restart()
    for _ in range(BATCHES - 1):
        member.write({key_of(0): bytes(VALUE_BYTES)})
        member.step()
        member.storage.checkpoint()
        assert member.directory.checkpoints.is_suspect
        member.restart()
    member.write({key_of(0): b"new"})
    member.finish()
    assert not member.directory.checkpoints.durable.is_suspect


def test_bad_read_does_not_outlast_the_check_at_startup() -> None:
    member = Member()
    member.damage(key_of(1))
    member.step()
    member.damage(key_of(1), bytes(VALUE_BYTES))
    member.storage.checkpoint()
    member.batches_until_found()
    member.directory.invalidate_state()
    member.restart()
    assert len(member.finish()) >= BATCHES


def _install(member: Member) -> None:
    leader = Storage(SimDisk(Random(2)), Random(2))
    leader.open()
    leader.append(45)
    leader.commit_and_apply()
    member.storage.receive_from(leader)
    built = member.directory.adopt_incoming()
    member.directory.begin_install(built, lambda: None, keeps_log=True)
    member.directory.end_install(built)


def _discard(member: Member) -> None:
    member.directory.drop_state(member.directory.create_state())


@pytest.mark.parametrize("batches_before", [0, 1, BATCHES])
@pytest.mark.parametrize("is_batch_open", [False, True])
@pytest.mark.parametrize("replace", [_install, _discard])
def test_replaced_state_is_verified_from_its_beginning(
    replace: Callable[[Member], None], is_batch_open: bool, batches_before: int
) -> None:
    member = Member()
    for _ in range(batches_before):
        member.step()
    member.now_s += INTERVAL_S

    def replace_and_write() -> None:
        replace(member)
        member.write({key_of(1): b"new", key_of(399): b"new"})

    if is_batch_open:
        member.step(replace_and_write)
    else:
        replace_and_write()

    assert b"" == member.finish()[0]
    assert member.scrub.age_s < 1


def test_placeholder_is_not_compared_with_the_ranges_of_the_lost_state() -> None:
    member = Member(Storage(disk := SimDisk(Random(1)), Random(1), member_id=2))
    for _ in range(50):
        member.storage.append(large=700)
    member.finish()
    member.storage.apply(40)
    member.storage.compact_log()
    disk.states["state-1"].is_damaged = True
    member.directory.invalidate_state()
    for _ in range(2):
        member.restart()
        assert not member.directory.has_state
        assert len(member.directory.checkpoints.durable.ranges) > 1
        assert [b""] == member.finish()
    _install(member)
    assert b"" == member.finish()[0]


def test_state_that_returns_to_an_earlier_commit_is_damaged(member: Member) -> None:
    """A stale root page leads to pairs and a metadata record that agree with each other."""
    with member.directory.engine.read() as reader:
        earlier = list(reader.scan(b"", None))
    member.write({key_of(7): b"new"})
    with member.directory.engine.write() as writer:
        writer.put_many(earlier)
    assert 1 == member.batches_until_found()


def test_ranges_are_joined_when_their_pairs_are_deleted(member: Member) -> None:
    assert len(member.table.ranges()) >= PAIRS // 40
    member.write(dict.fromkeys(map(key_of, range(PAIRS))))
    member.now_s += INTERVAL_S
    member.finish()
    assert 1 == len(member.table.ranges())


def test_largest_table_fits_the_checkpoint() -> None:
    ranges = (HashRange(bytes(KEY_BYTES_MAX), bytes(16), 2**40, 1e9),) * RANGES_MAX
    checkpoint = Checkpoint(image=StateImage(bytes(2 * 65536)), ranges=ranges)
    assert len(encode_redundant_marker(MAGIC, checkpoint)) < MARKER_BYTES_MAX


# ---------------------------------------------------------------- the disk and the page cache


class OnDisk(Member):
    """A member on real files, whose direct reads go to `disk`, a copy of its state file."""

    def __init__(self, path: Path) -> None:
        super().__init__(StoredMember(DirectoryFiles(path), LmdbEngines(path), Random(1)))
        self.write({key_of(200): b"balance 100"})
        self.cache, self.disk = path / "state-1" / DATA_NAME, path / "disk"
        old_page = self._page(b"balance 100")[1]
        self.write({key_of(200): b"balance   0"})
        self.finish()
        self._offset, page = self._page(b"balance   0")
        self._stale_page = page[:8] + old_page[8:]  # the page number comes first
        self.disk.write_bytes(self.cache.read_bytes())
        engine = self.directory.engine
        assert isinstance(engine, LmdbEngine)
        assert engine._direct is not None
        with self.disk.open("rb") as file:
            os.dup2(file.fileno(), engine._direct.fd)

    def _page(self, text: bytes) -> tuple[int, bytes]:
        data = self.cache.read_bytes()
        offset = data.index(text) // PAGE_BYTES * PAGE_BYTES
        return offset, data[offset : offset + PAGE_BYTES]

    def lose_write(self, path: Path) -> None:
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), self._stale_page, self._offset)


@pytest.fixture
def on_disk(tmp_path: Path) -> Iterator[OnDisk]:
    with closing((member := OnDisk(tmp_path)).directory):
        yield member


@pytest.mark.needs_linux
def test_damage_below_an_intact_page_cache_is_found(on_disk: OnDisk) -> None:
    verify_state(on_disk.directory.engine)
    on_disk.lose_write(on_disk.disk)
    on_disk.now_s += INTERVAL_S
    with pytest.raises(Corrupt, match="recorded state hash"):
        on_disk.finish()
    with pytest.raises(Corrupt, match="recorded state hash"):
        verify_state(on_disk.directory.engine)


@pytest.mark.parametrize("is_named", [True, False])
@pytest.mark.needs_linux
def test_intact_disk_does_not_acquit_a_stale_cached_page(on_disk: OnDisk, is_named: bool) -> None:
    on_disk.lose_write(on_disk.cache)
    if is_named:
        on_disk.scrub.verify_first([key_of(200)])
    else:
        on_disk.scrub.verify_all()
    with pytest.raises(Corrupt, match="page cache differs"):
        on_disk.finish()


@pytest.mark.needs_linux
def test_unreadable_page_counts_as_damage(on_disk: OnDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> int:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "preadv", fail)
    with pytest.raises(Corrupt, match="cannot read"):
        verify_state(on_disk.directory.engine)


def test_scrub_works_without_direct_reads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> int:
        raise OSError(errno.EINVAL, "Invalid argument")

    monkeypatch.setattr(os, "preadv", refuse)
    member = Member(StoredMember(DirectoryFiles(tmp_path), LmdbEngines(tmp_path), Random(1)))
    with closing(member.directory):
        assert not member.directory.engine.has_direct_reads
        member.damage(key_of(200))
        member.batches_until_found()


def test_pass_is_not_routine_after_a_long_stop(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("faunadb.disk.recovery.LARGE_STATE_BYTES", PAIRS * VALUE_BYTES)
    member.storage.checkpoint()
    member.directory.close_cleanly()
    member.now_s += 48 * INTERVAL_S
    member.restart()

    batch = member.scrub.begin_batch()
    assert batch is not None
    batch.read()
    assert not batch.is_routine
