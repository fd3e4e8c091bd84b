"""Tests of the scan that reads LMDB's pages from the file, against LMDB's own cursor."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import islice
from pathlib import Path
from random import Random

import pytest
from crc32c import crc32c

from faunadb.disk.lmdb_engine import META_PAGES, LmdbEngine
from faunadb.disk.lmdb_pages import BLOCK_BYTES, CRC_BYTES
from faunadb.disk.ports import DATA_NAME
from faunadb.errors import Corrupt
from support.disk.streams import file_pairs, pairs_of

PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[LmdbEngine]:
    with closing(LmdbEngine(tmp_path, "state")) as engine:
        yield engine


def change(engine: LmdbEngine, rng: Random, count: int) -> None:
    """Add `count` pairs of all sizes, and delete a tenth of the others."""
    sizes = (0, 10, 100, 100, 2000, 2030, 4076, 4077, 9000)
    with engine.write() as writer:
        writer.delete_many([key for key, _ in writer.scan(b"", None) if rng.random() < 0.1])
        writer.put_many(
            (rng.randbytes(rng.choice((1, 8, 511, 511))), rng.randbytes(rng.choice(sizes)))
            for _ in range(count)
        )


def test_direct_scan_returns_unsynced_pairs_of_all_sizes(engine: LmdbEngine) -> None:
    change(engine, Random(1), 300)
    expected = list(pairs_of(engine).items())
    with engine.read_for_scrub() as reader:
        change(engine, Random(2), 100)
        assert expected == list(file_pairs(reader))
        assert expected[100:] == list(file_pairs(reader, expected[100][0]))


@pytest.mark.slow
def test_scan_returns_the_pairs_of_its_transaction_from_any_key(engine: LmdbEngine) -> None:
    rng = Random(1)
    for count in (1, 5, 100, 600, 0):
        expected = list(pairs_of(engine).items())
        with engine.read_in_bulk() as reader:
            for _ in range(3):
                change(engine, rng, count // 3 + 1)
            assert expected == list(file_pairs(reader))
            for number, (key, _) in list(enumerate(expected))[::3]:
                assert expected[number] == next(file_pairs(reader, key))
                following = list(islice(file_pairs(reader, key + b"\0"), 2))
                assert expected[number + 1 : number + 3] == following
    assert engine._env.stat()["depth"] >= 3


def test_damaged_page_yields_no_wrong_pair(engine: LmdbEngine, tmp_path: Path) -> None:
    rng = Random(1)
    change(engine, rng, 30)
    expected = pairs_of(engine).items()
    with (tmp_path / "state" / DATA_NAME).open("r+b", buffering=0) as file:
        fd = file.fileno()
        for _ in range(1500):
            page = rng.randrange(2, engine.data_bytes() // PAGE_BYTES)
            at = page * PAGE_BYTES + rng.choice((rng.randrange(32), rng.randrange(PAGE_BYTES)))
            byte = os.pread(fd, 1, at) or b"\0"
            os.pwrite(fd, bytes([byte[0] ^ 1 << rng.randrange(8)]), at)
            with suppress(Corrupt), engine.read_in_bulk() as reader:
                assert all(pair in expected for pair in file_pairs(reader))
            os.pwrite(fd, byte, at)


@pytest.mark.parametrize("is_cached", [False, True])
@pytest.mark.needs_linux
def test_scan_drops_only_the_pages_that_were_not_in_memory(
    engine: LmdbEngine, monkeypatch: pytest.MonkeyPatch, is_cached: bool
) -> None:
    change(engine, Random(1), 100)
    dropped: list[int] = []

    def read_cached(fd: int, buffers: list[bytearray], offset: int, _: int) -> int:
        if not is_cached:
            raise BlockingIOError
        buffers[0][:] = os.pread(fd, len(buffers[0]), offset)
        return len(buffers[0])

    def advise(_: int, offset: int, length: int, advice: int) -> None:
        if advice == os.POSIX_FADV_DONTNEED:
            dropped.extend(range(offset, offset + length, PAGE_BYTES))

    monkeypatch.setattr(os, "RWF_NOWAIT", 8, raising=False)
    monkeypatch.setattr(os, "preadv", read_cached)
    monkeypatch.setattr(os, "posix_fadvise", advise)
    with engine.read_in_bulk() as reader:
        assert pairs_of(engine) == dict(file_pairs(reader))

    pages = engine.usage().used_bytes // PAGE_BYTES - META_PAGES
    assert (0 if is_cached else pages) == len(set(dropped))
    assert not any(offset % PAGE_BYTES for offset in dropped)


@pytest.mark.slow
def test_new_state_has_the_scanned_format_whatever_the_bindings_default(tmp_path: Path) -> None:
    script = (
        "import pathlib, sys; from faunadb.disk.lmdb_engine import LmdbEngine;"
        "print(LmdbEngine(pathlib.Path(sys.argv[1]), 'state')._env.lib_version()[:2])"
    )
    environment = os.environ | {"LMDB_DEFAULT_LIB_VERSION": "1"}

    output = subprocess.check_output([sys.executable, "-c", script, tmp_path], env=environment)

    assert b"(0, 9)\n" == output


def test_short_scan_of_large_values_needs_few_requests(
    engine: LmdbEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    with engine.write() as writer:
        writer.put_many((b"%0200d" % number, bytes(8000)) for number in range(1000))
    offsets: list[int] = []

    def read_cached(_fd: int, _buffers: list[bytearray], offset: int, _flags: int) -> int:
        offsets.append(offset)
        raise BlockingIOError

    monkeypatch.setattr(os, "RWF_NOWAIT", 8, raising=False)
    monkeypatch.setattr(os, "preadv", read_cached)
    with engine.read_in_bulk() as reader:
        assert 32 == len(list(islice(file_pairs(reader, b"%0200d" % 500), 32)))

    assert len(offsets) < 16


def test_scan_works_in_an_interpreter_without_nonblocking_reads(
    engine: LmdbEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    change(engine, Random(1), 30)

    with engine.read_in_bulk() as reader:
        assert list(pairs_of(engine).items()) == list(file_pairs(reader))


def test_block_of_a_scan_ends_with_its_first_large_value(engine: LmdbEngine) -> None:
    with engine.write() as writer:
        writer.put_many((b"%03d" % number, bytes(BLOCK_BYTES)) for number in range(50))

    with engine.read_in_bulk() as reader:
        assert [1] * 50 == list(map(len, reader.scan_file(b"")))


def test_scan_detects_a_flipped_bit_in_any_pair_of_a_block(
    engine: LmdbEngine, tmp_path: Path
) -> None:
    """One checksum covers the whole block, and the error still names the pair."""
    pairs = [(b"key%04d" % n, b"v" * (5000 if n % 50 == 7 else n + 1)) for n in range(300)]
    with engine.write() as writer:
        writer.put_sorted(pairs)
    path = tmp_path / "state" / DATA_NAME
    original = path.read_bytes()
    with path.open("r+b", buffering=0) as file:
        for key, value in pairs:
            stored = crc32c(key + value).to_bytes(CRC_BYTES, "little") + value
            first = original.index(stored)
            for at in (first, first + len(stored) - 1):
                os.pwrite(file.fileno(), bytes([original[at] ^ 1]), at)
                with pytest.raises(Corrupt, match=key.hex()), engine.read_in_bulk() as reader:
                    list(reader.scan_file(b""))
                os.pwrite(file.fileno(), original[at : at + 1], at)
