"""Tests of the encoding of backup parts and the detection of corrupt ones."""

import hashlib
from contextlib import closing
from pathlib import Path
from random import Random

import msgspec
import pytest
import zstandard
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.backup.manifest import Part
from faunadb.backup.parts import Pair, PartWriter, read_part
from faunadb.backup.scratch_copy import data_pairs
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.errors import Corrupt
from support.backup import make_part
from support.effort import examples

PAIRS: list[Pair] = [(b"d%04d" % number, b"value %d" % number * 30) for number in range(300)]
FOLDER = "cluster/backup"


def unpack(part: Part, block: bytes) -> list[Pair]:
    return [pair for pairs in read_part(part, memoryview(block), FOLDER) for pair in pairs]


@settings(max_examples=examples(60), deadline=None)
@given(st.dictionaries(st.binary(min_size=1, max_size=20), st.binary(max_size=3000), min_size=1))
def test_part_round_trip(mapping: dict[bytes, bytes]) -> None:
    """The part's manifest entry has the correct count, key range, sizes and digest."""
    pairs = sorted(mapping.items())
    part, block = make_part(pairs)

    assert pairs == unpack(part, block)
    assert (len(pairs), pairs[0][0].hex(), pairs[-1][0].hex()) == (
        part.pairs,
        part.first_key,
        part.last_key,
    )
    assert sum(8 + len(key) + len(value) for key, value in pairs) == part.bytes
    assert (len(block), hashlib.sha256(block).hexdigest()) == (part.stored_bytes, part.sha256)


def test_part_content_does_not_depend_on_batching() -> None:
    writer = PartWriter(7, "0a1b2c3d")
    for at in range(0, len(PAIRS), 17):
        writer.add(PAIRS[at : at + 17])
    writer.add([])
    part, block = writer.finish()

    assert "data-00007-0a1b2c3d.zst" == part.name
    assert PAIRS == unpack(part, bytes(block))


def test_flipped_bit_in_part_is_detected_before_decompression() -> None:
    """The error names the object and both digests."""
    part, block = make_part(PAIRS)
    for offset in range(0, len(block), 7):
        damaged = bytearray(block)
        damaged[offset] ^= 1 << offset % 8
        actual_sha256 = hashlib.sha256(damaged).hexdigest()
        with pytest.raises(Corrupt) as caught:
            unpack(part, bytes(damaged))
        for fragment in (f"{FOLDER}/{part.name}", part.sha256, actual_sha256):
            assert fragment in caught.value.detail


@pytest.mark.parametrize("length", [0, 1, 100])
def test_truncated_or_extended_part_is_rejected(length: int) -> None:
    part, block = make_part(PAIRS)
    with pytest.raises(Corrupt, match=part.name):
        unpack(part, block[:-1] if length == 1 else block[:length])
    with pytest.raises(Corrupt, match=part.name):
        unpack(part, block + b"x")


def forge_part(content: bytes, **overrides: int | str) -> tuple[Part, bytes]:
    """Compress arbitrary `content`, and return a manifest entry with a valid digest and the
    bytes.
    """
    block = zstandard.ZstdCompressor().compress(content)
    part = Part(
        name="data-00001-0a1b2c3d.zst",
        pairs=1,
        bytes=max(1, len(content)),
        stored_bytes=len(block),
        sha256=hashlib.sha256(block).hexdigest(),
        first_key="61",
        last_key="61",
    )
    return msgspec.structs.replace(part, **overrides), block


def encode_pair(key: bytes, value: bytes) -> bytes:
    return len(key).to_bytes(4, "little") + len(value).to_bytes(4, "little") + key + value


@pytest.mark.parametrize(
    ("content", "overrides"),
    [
        (encode_pair(b"b", b"1") + encode_pair(b"a", b"1"), {"pairs": 2}),
        (encode_pair(b"a", b"1") + encode_pair(b"a", b"2"), {"pairs": 2}),
        (encode_pair(b"a", b"1"), {"pairs": 2}),
        (encode_pair(b"a", b"1"), {"last_key": "62"}),
        (encode_pair(b"a", b"1") + b"rest", {}),
        (encode_pair(b"a", b"1")[:-1], {}),
        (b"\xff" * 100, {}),
        (bytes(10_000_000), {"bytes": 1000}),
    ],
)
def test_part_that_contradicts_its_manifest_is_rejected(
    content: bytes, overrides: dict[str, int | str]
) -> None:
    """The key order, count and range must match, and decompression stops at the declared size."""
    part, block = forge_part(content, **overrides)
    with pytest.raises(Corrupt):
        unpack(part, block)


def test_random_part_with_valid_digest_raises_only_corrupt() -> None:
    rng = Random(5)
    _, valid = make_part(PAIRS)
    for number in range(3000):
        if number % 2:
            block = rng.randbytes(rng.randrange(1, 200))
        else:
            damaged = bytearray(valid)
            for _ in range(3):
                damaged[rng.randrange(len(damaged))] = rng.randrange(256)
            block = bytes(damaged)
        part, _ = forge_part(
            b"x", stored_bytes=len(block), sha256=hashlib.sha256(block).hexdigest()
        )
        with pytest.raises(Corrupt):
            unpack(part, block)


@pytest.mark.slow
def test_copy_is_read_in_batches_without_state_metadata(tmp_path: Path) -> None:
    """Values larger than a batch and the keys next to the metadata are each returned once."""
    pairs = [(b"d%02d" % n, b"x" * (3_000_000 if n % 3 else 6_000_000)) for n in range(6)]
    pairs += [
        (b"i1", b"y"),
        (b"m\x00", b"never"),
        (b"mstate", b"never"),
        (b"r1", b"z"),
        (b"s", b""),
    ]
    engine = LmdbEngine(tmp_path, "copy")
    with engine.write() as writer:
        writer.put_many(pairs)
    with closing(engine), engine.read_in_bulk() as reader:
        batches = list(data_pairs(reader))

    assert [pair for pair in pairs if not pair[0].startswith(b"m")] == [
        p for s in batches for p in s
    ]
    assert 5 <= len(batches)
