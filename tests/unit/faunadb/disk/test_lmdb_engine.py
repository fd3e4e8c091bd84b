"""Tests of the LMDB engine on real files.

The interface tests also run against the simulator's engine. "Safety rule" refers to
docs/internals/safety.md.
"""

import errno
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from itertools import chain, combinations, product
from pathlib import Path
from random import Random
from unittest.mock import Mock

import pytest
from sortedcontainers import SortedDict

from faunadb.disk import lmdb_engine
from faunadb.disk.lmdb_engine import LmdbEngine, LmdbEngines
from faunadb.disk.scrub.batches import hash_state
from faunadb.errors import Corrupt
from faunadb.store.keyspace import blocks as pair_blocks
from faunadb.store.keyspace.blocks import BLOCK_BYTES_MAX
from faunadb_sim.disk import SimDisk, SimEngine, SimEngines
from support.disk.streams import file_pairs
from support.effort import by_effort

MAP_BYTES = 1 << 30
KILLS = by_effort(1, 8)
HANG_S = 60


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[LmdbEngine]:
    engine = LmdbEngines(tmp_path, map_bytes=MAP_BYTES).open("state-1")
    yield engine
    engine.close()


@pytest.fixture(params=["lmdb", "simulated"])
def any_engine(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LmdbEngine | SimEngine]:
    """Provide the LMDB engine and the simulated one, which implement the same interface."""
    if request.param == "lmdb":
        engine: LmdbEngine | SimEngine = LmdbEngines(tmp_path, map_bytes=MAP_BYTES).open("state-1")
    else:
        disk = SimDisk(Random(1))
        disk.make_directory("state-1")
        engine = SimEngines(disk).open("state-1")
    yield engine
    engine.close()


@pytest.mark.usefixtures("engine")
def test_only_the_owner_can_use_a_new_state(tmp_path: Path) -> None:
    state = tmp_path / "state-1"

    assert 0o700 == state.stat().st_mode & 0o777
    assert {0o600} == {file.stat().st_mode & 0o777 for file in state.iterdir()}


def test_engine_behaves_like_an_ordered_map(any_engine: LmdbEngine | SimEngine) -> None:
    """Random puts, deletes, gets and scans agree with a sorted dictionary."""
    rng = Random(4)
    model: SortedDict[bytes, bytes] = SortedDict()
    for _ in range(60):
        pairs = [(b"%03d" % rng.randrange(300), rng.randbytes(9)) for _ in range(20)]
        deleted = [b"%03d" % rng.randrange(300) for _ in range(8)]
        with any_engine.write() as writer:
            writer.put_many(pairs)
            writer.delete_many(deleted)
            model.update(pairs)
            for key in deleted:
                model.pop(key, None)
            assert model.get(pairs[0][0]) == writer.get(pairs[0][0])
            assert list(model.items()) == list(writer.scan(b"", None))
        low, high = sorted((b"%03d" % rng.randrange(300), b"%03d" % rng.randrange(300)))
        with any_engine.read() as reader:
            for start, end in ((low, high), (low, None), (b"", high), (b"", None), (b"x", None)):
                expected = [(k, model[k]) for k in model.irange(start, end, (True, False))]
                assert expected == list(reader.scan(start, end))
                assert expected[::-1] == list(reader.scan(start, end, reverse=True))
                assert next(iter(expected), None) == reader.first(start, end or b"z")
            assert reader.get(b"nothing") is None
    assert any_engine.written_bytes() > 0


@pytest.mark.parametrize("stored", [b"", b"c", b"bd", b"ace"])
def test_search_does_not_depend_on_the_search_before_it(engine: LmdbEngine, stored: bytes) -> None:
    pairs = [(bytes([key]), bytes([key, key])) for key in stored]
    with engine.write() as writer:
        writer.put_many(pairs)

    ranges = combinations([b"", b"a", b"b", b"c", b"d", b"e", b"f"], 2)
    for earlier, (start, end) in product(ranges, repeat=2):
        expected = next((pair for pair in pairs if start <= pair[0] < end), None)
        with engine.read() as reader:
            reader.first(*earlier)

            assert expected == reader.first(start, end), (earlier, start, end)


def test_repeated_search_of_a_writer_sees_its_writes(engine: LmdbEngine) -> None:
    with engine.write() as writer:
        assert writer.first(b"a", b"z") is None
        writer.put_many([(b"b", b"1")])
        assert (b"b", b"1") == writer.first(b"a", b"z")
        writer.delete_many([b"b"])
        assert writer.first(b"a", b"z") is None


def test_exception_rolls_back_puts_and_deletes(any_engine: LmdbEngine | SimEngine) -> None:
    with any_engine.write() as writer:
        writer.put_many([(b"a", b"1"), (b"b", b"2")])
    with pytest.raises(KeyError):
        _fail_halfway(any_engine)
    with any_engine.read() as reader:
        assert [(b"a", b"1"), (b"b", b"2")] == list(reader.scan(b"", None))


def _fail_halfway(any_engine: LmdbEngine | SimEngine) -> None:
    with any_engine.write() as writer:
        writer.put_many([(b"a", b"x"), (b"c", b"3")])
        writer.delete_many([b"b"])
        raise KeyError


def test_reader_does_not_see_later_commits(any_engine: LmdbEngine | SimEngine) -> None:
    with any_engine.write() as writer:
        writer.put_many([(b"a", b"1")])
    with any_engine.read() as reader:
        with any_engine.write() as writer:
            writer.put_many([(b"a", b"2"), (b"b", b"2")])
        assert [(b"a", b"1")] == list(reader.scan(b"", None))
    with any_engine.read() as reader:
        assert b"2" == reader.get(b"a")


def test_scan_of_empty_state_returns_nothing(any_engine: LmdbEngine | SimEngine) -> None:
    with any_engine.read() as reader:
        assert [] == list(reader.scan(b"", None))
        assert [] == list(reader.scan(b"", b"z", reverse=True))


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2, 5, 100])
def test_blocks_hold_the_pairs_of_a_scan(engine: LmdbEngine, count: int) -> None:
    with engine.write() as writer:
        writer.put_many((bytes([n]), bytes(n * 20_000)) for n in range(2, 20, 2))
    bounds = [b"", *(bytes([n]) for n in range(1, 21))]

    with engine.read() as reader:
        for start, end in product(bounds, [*bounds, None]):
            blocks = list(reader.scan_blocks(start, end, count))

            assert list(reader.scan(start, end)) == list(chain(*blocks))
            assert all(sum(map(len, block.raws[:-1])) <= BLOCK_BYTES_MAX for block in blocks)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("waits_for_disk", "value_bytes"), [(False, 0), (True, 0), (True, 2500)])
@pytest.mark.needs_linux
def test_long_scan_requests_its_pages_ahead_once_it_has_waited_for_the_disk(
    engine: LmdbEngine, monkeypatch: pytest.MonkeyPatch, value_bytes: int, *, waits_for_disk: bool
) -> None:
    keys = [b"key%0200d" % number for number in range(4000)]  # Long keys make the tree deep.
    with engine.write() as writer:
        writer.put_many((key, key.upper().ljust(value_bytes)) for key in keys)
    requested = bytearray()
    monkeypatch.setattr(lmdb_engine, "major_faults", lambda: 10**12 * waits_for_disk)
    monkeypatch.setattr(pair_blocks, "BLOCK_PAIRS_MAX", 64)
    monkeypatch.setattr(
        os,
        "posix_fadvise",
        lambda fd, offset, size, _: requested.extend(os.pread(fd, size, offset)),
    )

    with engine.read() as reader:
        late = [
            block.keys[-1]
            for block in reader.scan_blocks(keys[0], keys[3000], 1)
            if block.keys[0] > keys[450] and block.raws[-1] not in requested
        ]

    assert waits_for_disk == (not late)
    assert waits_for_disk == bool(requested)
    assert keys[3100].upper() not in requested


def test_short_scan_in_small_blocks_does_not_read_ahead(
    engine: LmdbEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The event loop reads such blocks, and must not wait for the branches of later ones."""
    with engine.write() as writer:
        writer.put_many((b"key%0200d" % number, b"") for number in range(1000))
    monkeypatch.setattr(lmdb_engine, "major_faults", lambda: 10**12)
    monkeypatch.delattr(lmdb_engine, "ReadAhead")

    with engine.read() as reader:
        sizes = list(map(len, reader.scan_blocks(b"", None, 1, 16 * 1024)))

    assert (1000, 128) == (sum(sizes), max(sizes))


def test_long_scan_in_small_blocks_reads_ahead_only_after_its_own_faults(
    engine: LmdbEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    with engine.write() as writer:
        writer.put_many((b"key%0200d" % number, b"") for number in range(1000))
    faults, reached = [10**12], []
    monkeypatch.setattr(lmdb_engine, "major_faults", lambda: faults[0])
    monkeypatch.setattr(lmdb_engine.ReadAhead, "reached", lambda _, key, __: reached.append(key))

    with engine.read() as reader:
        for number, _ in enumerate(reader.scan_blocks(b"", None, 128, 16 * 1024)):
            faults[0] += number == 1

    assert [b"key%0200d" % (3 * 128 - 1)] == reached


def test_block_detects_every_flipped_bit_and_swapped_value(engine: LmdbEngine) -> None:
    """One CRC verifies a whole block, and the errors of its pairs must not cancel each other."""
    keys = [b"a", b"b", b"c"]
    with engine.write() as writer:
        writer.put_many((key, key * 2) for key in keys)
    with engine._env.begin() as txn:
        intact = [txn.get(key) for key in keys]
    damaged = [[intact[1], intact[0], intact[2]], [intact[0], b"", intact[2]]]
    for bit, places in product(range(48), [(0,), (1,), (2,), (0, 1), (0, 2), (0, 1, 2)]):
        numbers = [int.from_bytes(raw) ^ (n in places) << bit for n, raw in enumerate(intact)]
        damaged.append([number.to_bytes(6) for number in numbers])

    for values in damaged:
        with engine._env.begin(write=True) as txn:
            txn.cursor().putmulti(zip(keys, values, strict=True))
        with engine.read() as reader, pytest.raises(Corrupt):
            list(reader.scan_blocks(b"", None, 8))


def test_corrupt_value_is_never_returned(engine: LmdbEngine, tmp_path: Path) -> None:
    """Reads, scrubbing and the integrity check all raise `Corrupt` (safety rule 18)."""
    with engine.write() as writer:
        writer.put_many([(b"a", b"innocent"), (b"b", b"needle" * 20)])
    engine.force_sync()
    engine.close()
    data = tmp_path / "state-1" / "data.mdb"
    block = bytearray(data.read_bytes())
    at = block.index(b"needle")
    block[at] ^= 1
    data.write_bytes(block)
    damaged = LmdbEngines(tmp_path, map_bytes=MAP_BYTES).open("state-1")

    with damaged.read_for_scrub() as reader:
        assert b"innocent" == reader.get(b"a")
        for read in (
            lambda: reader.get(b"b"),
            lambda: reader.first(b"b", b"c"),
            lambda: list(reader.scan(b"", None)),
            lambda: list(reader.scan_blocks(b"", None, 1)),
            lambda: list(file_pairs(reader)),
        ):
            with pytest.raises(Corrupt):
                read()
    with closing(damaged), pytest.raises(Corrupt):
        hash_state(damaged)


@pytest.mark.slow
def test_lmdb_reads_every_state_that_passes_the_integrity_check(
    engine: LmdbEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each bit that no checksum covers is flipped in turn, in branch, leaf and overflow pages."""
    pairs = [(b"k%d" % n, b"v" * size) for n, size in enumerate([1500] * 4 + [5000, 1500, 8172])]
    _put(engine, pairs)
    monkeypatch.setattr(engine, "drop_cache", lambda: None)
    monkeypatch.setattr(engine, "_direct", None)  # Each direct read would write the page out.
    data = tmp_path / "state-1" / "data.mdb"
    original, missed = data.read_bytes(), []
    places = {page + at for page in range(8192, len(original), 4096) for at in range(24)}
    places |= {key.start() + at for key in re.finditer(rb"k\d", original) for at in range(-8, 10)}
    with data.open("r+b", buffering=0) as file:
        for at, bit in product(sorted(places), range(8)):
            os.pwrite(file.fileno(), bytes([original[at] ^ 1 << bit]), at)
            has_passed = False
            try:
                has_passed = bool(hash_state(engine))
                with engine.read() as reader:
                    assert pairs == list(reader.scan(b"", None))
                    assert pairs == [(key, reader.get(key)) for key, _ in pairs]
            except Corrupt:
                missed += [(*divmod(at, 4096), bit)] if has_passed else []
            os.pwrite(file.fileno(), original[at : at + 1], at)

    assert [] == missed


def test_scan_of_the_disk_detects_unreachable_keys(engine: LmdbEngine, tmp_path: Path) -> None:
    keys = [b"k%06d" % number for number in range(1000)]
    with engine.write() as writer:
        writer.put_many([(key, b"v" * 100) for key in keys])
    data = tmp_path / "state-1" / "data.mdb"
    original = data.read_bytes()
    page = next(at for at in range(8192, len(original), 4096) if _is_branch(original[at:]))
    with data.open("r+b", buffering=0) as file:
        for at in range(original.index(b"k00", page), page + 4096, 3):
            os.pwrite(file.fileno(), bytes([original[at] ^ 1]), at)
            with engine.read_for_scrub() as reader:
                try:
                    found = [key for key, _ in file_pairs(reader)]
                except Corrupt:
                    found = []
                assert all(reader._txn.get(key) is not None for key in found), at
            os.pwrite(file.fileno(), original[at : at + 1], at)


def _is_branch(page: bytes) -> bool:
    return page[10] == 1  # P_BRANCH, in the flags of a page header


def test_garbage_data_file_raises_corrupt(tmp_path: Path) -> None:
    (tmp_path / "state-1").mkdir()
    (tmp_path / "state-1" / "data.mdb").write_bytes(Random(1).randbytes(100_000))

    with pytest.raises(Corrupt):
        LmdbEngines(tmp_path).open("state-1")
    with pytest.raises(OSError, match="No such file"):
        LmdbEngines(tmp_path).open("state-2/nowhere")


@pytest.mark.slow
def test_copy_passes_the_integrity_check(engine: LmdbEngine, tmp_path: Path) -> None:
    with engine.write() as writer:
        writer.put_many([(b"%06d" % i, b"v" * 50) for i in range(5000)])
    (tmp_path / "copy").mkdir()

    shutil.copy(tmp_path / "state-1/data.mdb", tmp_path / "copy")

    engines = LmdbEngines(tmp_path, map_bytes=MAP_BYTES)
    with closing(engines.open("copy")) as copy:
        assert hash_state(engine) == hash_state(copy)
    assert (tmp_path / "copy" / "data.mdb").stat().st_size == engine.data_bytes()
    assert (5000, 0) == (engine.usage().pairs, engine.reader_check())


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("count", "value_bytes"), [(20_000, 400), (1000, 9000)])
@pytest.mark.needs_linux
def test_integrity_check_reads_each_page_of_a_scattered_file_once(
    engine: LmdbEngine,
    monkeypatch: pytest.MonkeyPatch,
    count: int,
    value_bytes: int,
) -> None:
    pairs = [(b"key%040d" % n, (b"<%d>" % n).ljust(value_bytes)) for n in range(count)]
    for first in range(8):
        _put(engine, pairs[first::8])
    sizes: list[int] = []
    read = os.preadv

    def counted(fd: int, buffers: list[bytearray], *arguments: int) -> int:
        sizes.append(len(buffers[0]))
        return read(fd, buffers, *arguments)

    monkeypatch.setattr(os, "preadv", counted)
    reported: list[int] = []

    hash_state(engine, reported.append)

    assert 0.7 < sum(sizes) / engine.usage().used_bytes <= 1
    assert list(range(10, 100, 10)) == reported


def test_write_beyond_the_map_is_reported_as_damage(tmp_path: Path) -> None:
    """Admission keeps the file smaller, so only a damaged page length leads there."""
    engine = LmdbEngines(tmp_path, map_bytes=1 << 16).open("state-1")
    with pytest.raises(Corrupt, match="MDB_MAP_FULL"):
        _put(engine, [(b"%d" % i, bytes(4000)) for i in range(100)])
    engine.close()


def _put(engine: LmdbEngine, pairs: list[tuple[bytes, bytes]]) -> None:
    with engine.write() as writer:
        writer.put_many(pairs)


# ---------------------------------------------------------------- process crashes

WRITER_SCRIPT = """
import resource, signal, sys
from pathlib import Path
from faunadb.disk.lmdb_engine import LmdbEngine
signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
root, limit = Path(sys.argv[1]), int(sys.argv[2])
engine = LmdbEngine(root, "state-1", map_bytes=1 << 28)
if limit:
    resource.setrlimit(resource.RLIMIT_FSIZE, (limit, limit))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
with engine.read() as reader:
    number = int(reader.get(b"applied") or b"0")
while number < 4000:
    number += 1
    with engine.write() as writer:
        writer.put_many([(b"applied", b"%d" % number)])
        first, value = number * 7919 % 600, b"%d" % number * 90
        writer.put_many([(b"k%05d" % (first + i), value) for i in range(9)])
        writer.delete_many([b"k%05d" % ((number * 31) % 600)])
    sys.stdout.write(f"{number}\\n")
    sys.stdout.flush()
"""


def spawn(root: Path, limit: int) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-P", "-c", WRITER_SCRIPT, str(root), str(limit)],
        env={"PYTHONPATH": os.pathsep.join(sys.path)},
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    )


def check_after_kill(root: Path, child: subprocess.Popen[str]) -> int:
    """Assert that the state is exactly that of the last reported transaction or the next one.

    Returns the number of transactions applied.
    """
    assert child.stdout is not None
    with child:
        reported = [int(line) for line in child.stdout.read().splitlines() if line.isdigit()]
    engine = LmdbEngine(root, "state-1", map_bytes=1 << 28)
    try:
        with engine.read() as reader:
            applied = int(reader.get(b"applied") or b"0")
            actual = dict(reader.scan(b"k", b"l"))
    finally:
        engine.close()
    if reported:
        assert applied - reported[-1] in {0, 1}
    model: dict[bytes, bytes] = {}
    for number in range(1, applied + 1):
        for i in range(9):
            model[b"k%05d" % (number * 7919 % 600 + i)] = b"%d" % number * 90
        model.pop(b"k%05d" % ((number * 31) % 600), None)
    assert model == actual
    return applied


def test_kill_during_file_growth_leaves_complete_transactions(tmp_path: Path) -> None:
    """A file size limit makes the kernel kill the writer in the middle of a commit."""
    applied = -1
    for step in range(KILLS):
        child = spawn(tmp_path, 4096 * (3 + 5 * step))
        applied = max(applied, check_after_kill(tmp_path, child))
        assert child.returncode in {-signal.SIGXFSZ, 1}, "expected SIGXFSZ, or EIO on a short write"
    assert applied > 0


def test_kill_at_random_times_leaves_complete_transactions(tmp_path: Path) -> None:
    """The writer receives SIGKILL under load, repeatedly on the same state."""
    rng = Random(8)
    for _ in range(KILLS):
        child = spawn(tmp_path, 0)
        assert child.stdout is not None
        child.stdout.readline()
        timer = threading.Timer(rng.random() * 0.05, child.kill)
        timer.start()
        check_after_kill(tmp_path, child)
        timer.join()


def test_transactions_run_concurrently_with_force_sync(engine: LmdbEngine) -> None:
    stop = threading.Event()

    def sync() -> None:
        while not stop.is_set():
            engine.force_sync()

    thread = threading.Thread(target=sync)
    thread.start()
    try:
        for i in range(200):
            with engine.write() as writer:
                writer.put_many([(b"%d" % i, bytes(1000))])
        with engine.read() as reader:
            assert 200 == sum(1 for _ in reader.scan(b"", None))
    finally:
        stop.set()
        thread.join(HANG_S)


def test_reader_releases_its_slot_although_it_is_still_referenced(engine: LmdbEngine) -> None:
    with engine.write() as writer:
        writer.put_many([(b"key", b"value")])
    ended = []

    for _ in range(lmdb_engine.READERS_MAX + 1):
        with engine.read() as reader:
            assert (b"key", b"value") == reader.first(b"k", b"l")
        ended.append(reader)


@pytest.mark.parametrize("kind", ["read", "read_in_bulk", "read_for_scrub"])
def test_suspended_scans_keep_no_reader_slot(engine: LmdbEngine, kind: str) -> None:
    with engine.write() as writer:
        writer.put_many([(b"%d" % number, b"") for number in range(9)])
    suspended = []

    for _ in range(lmdb_engine.READERS_MAX + 1):
        with getattr(engine, kind)() as reader:
            scans = [reader.scan(b"", b"9", reverse=reverse) for reverse in (False, True)]
            scans.append(reader.scan_blocks(b"", None, 1))
            suspended += [(scan, next(scan), next(scan)) for scan in scans]


def test_released_pin_keeps_no_reader_slot(engine: LmdbEngine) -> None:
    released = []

    for _ in range(lmdb_engine.READERS_MAX + 1):
        released.append(pin := engine.pin())
        pin.release()


@pytest.mark.needs_linux
def test_failed_open_keeps_no_descriptor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lmdb_engine, "open_direct", Mock(side_effect=OSError(errno.EMFILE, "full")))

    with pytest.raises(OSError, match="full"):
        LmdbEngines(tmp_path, map_bytes=MAP_BYTES).open("state-1")

    targets = [link.resolve() for link in Path("/proc/self/fd").iterdir()]
    assert [] == [target for target in targets if target.is_relative_to(tmp_path)]
