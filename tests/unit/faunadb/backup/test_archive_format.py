"""Tests of the log archive's object names, segment encoding and gap detection."""

import hashlib

import pytest
import zstandard

from faunadb.backup.archive_format import (
    ArchiveListing,
    Gap,
    Incarnation,
    Range,
    Segment,
    TargetUnreachable,
    archive_folder,
    decode_segment,
    encode_gap,
    encode_segment,
    gap_key,
    parse_incarnation,
    parse_listing,
    segments_covering,
)
from faunadb.errors import Corrupt
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from faunadb.raft.records import encode_records

CLUSTER, SALT, SHA = "c1" * 16, "5a" * 16, "0" * 64
FOLDER = f"{CLUSTER}/log/0000000007-{SALT}"


def entries(first: int, last: int) -> list[Entry]:
    return [
        Entry.make(Term(2), Index(at), EntryKind.DATA, b"payload") for at in range(first, last + 1)
    ]


def key(first: int, last: int) -> str:
    return f"{FOLDER}/{first:020d}-{last:020d}-{SHA}.zst"


def make_listing(
    *ranges: tuple[int, int], gaps: tuple[tuple[int, int], ...] = ()
) -> ArchiveListing:
    keys = [key(*each) for each in ranges]
    return parse_listing([*keys, *(gap_key(FOLDER, Range(*each)) for each in gaps)])


def covering_ranges(
    listing: ArchiveListing, after: int, through: int | None
) -> list[tuple[int, int]]:
    return [(each.first, each.last) for each in segments_covering(listing, after, through)]


def unreachable_error(listing: ArchiveListing, after: int, through: int) -> tuple[str, str]:
    with pytest.raises(TargetUnreachable) as caught:
        segments_covering(listing, after, through)
    return caught.value.reason, caught.value.detail


def test_object_names_follow_the_documented_layout() -> None:
    """Each incarnation has a folder, and a segment's name holds its index range and digest."""
    incarnation = Incarnation(7, SALT)
    segment, block = encode_segment(FOLDER, entries(3, 5))

    assert FOLDER == archive_folder(CLUSTER, incarnation)
    assert f"{FOLDER}/{3:020d}-{5:020d}-{hashlib.sha256(block).hexdigest()}.zst" == segment.key
    assert encode_records(entries(3, 5)) == zstandard.ZstdDecompressor().decompress(block)
    assert incarnation == parse_incarnation(segment.key, CLUSTER)
    assert parse_incarnation(f"{CLUSTER}/log/x", CLUSTER) is None
    assert parse_incarnation(f"{CLUSTER}/b1/manifest.json", CLUSTER) is None
    assert f"{FOLDER}/gap-{6:020d}-{9:020d}.json" == gap_key(FOLDER, Range(6, 9))
    assert b'"from": 6' in encode_gap(Gap(6, 9, "why", "2026-11-24T00:00:00Z"))


def test_segment_round_trip() -> None:
    segment, block = encode_segment(FOLDER, entries(3, 5))

    assert entries(3, 5) == decode_segment(segment, block)
    assert ArchiveListing((segment,), ()) == parse_listing(
        [segment.key, f"{FOLDER}/.x.tmp", f"{FOLDER}/else"]
    )


def corruption_detail(segment: Segment, block: bytes) -> str:
    with pytest.raises(Corrupt) as caught:
        decode_segment(segment, block)
    return caught.value.detail


def with_digest(segment: Segment, block: bytes, first: int = 3, last: int = 5) -> Segment:
    return segment._replace(first=first, last=last, sha256=hashlib.sha256(block).hexdigest())


def test_corrupt_segment_is_rejected() -> None:
    """Covers a flipped bit, a wrong range, invalid records, and an excessive or missing size."""
    segment, block = encode_segment(FOLDER, entries(3, 5))
    flipped = block[:-3] + bytes((block[-3] ^ 1,)) + block[-2:]
    garbage = zstandard.ZstdCompressor().compress(b"nonsense" * 9)
    huge = zstandard.ZstdCompressor().compress(bytes(200 << 20))
    unsized = zstandard.ZstdCompressor(write_content_size=False).compress(b"x" * 100)

    assert "does not match its digest" in corruption_detail(segment, flipped)
    assert "does not contain the entries in its name" in corruption_detail(
        with_digest(segment, block, last=6), block
    )
    assert "record" in corruption_detail(with_digest(segment, garbage), garbage)
    assert "invalid uncompressed size" in corruption_detail(with_digest(segment, huge), huge)
    assert "invalid uncompressed size" in corruption_detail(with_digest(segment, unsized), unsized)
    assert segment.key in corruption_detail(with_digest(segment, b"no zstd"), b"no zstd")


def test_listing_reports_holes() -> None:
    """A hole is a range after the first segment that no segment or recorded gap covers."""
    listing = make_listing((5, 9), (8, 12), (20, 25), (30, 31), gaps=((13, 15), (26, 29)))

    assert [Range(16, 19)] == listing.holes()
    assert 31 == listing.last
    assert 40 == make_listing((5, 9), gaps=((10, 40),)).last
    assert ([], 0) == (make_listing().holes(), make_listing().last)


def test_segments_covering_skips_redundant_segments() -> None:
    """Segments can overlap if two archivers ran at the same time."""
    listing = make_listing((1, 4), (1, 9), (3, 9), (10, 12), (11, 20), (30, 40))

    assert [(1, 4), (1, 9), (10, 12)] == covering_ranges(listing, 0, 11)
    assert [(10, 12), (11, 20)] == covering_ranges(listing, 9, 20)
    assert [(1, 9), (10, 12), (11, 20)] == covering_ranges(listing, 5, None)
    assert [] == covering_ranges(listing, 11, 11)
    assert [] == covering_ranges(listing, 25, None)


def test_error_names_the_missing_entries() -> None:
    """A gap and a target beyond the end of the archive have different reasons."""
    listing = make_listing((1, 9), (20, 25), gaps=((10, 19),))

    assert unreachable_error(listing, 5, 22)[0] == "archive_gap"
    assert (
        "entries 10 to 19 are missing in the archive (a recorded gap)"
        in unreachable_error(listing, 5, 22)[1]
    )
    assert (
        "(the archive starts later)" in unreachable_error(make_listing((8, 9), (10, 25)), 5, 22)[1]
    )
    assert "segments were removed" in unreachable_error(make_listing((1, 9), (20, 25)), 5, 22)[1]
    assert ("beyond_archive", "the archive ends at entry 25, before the target entry 26") == (
        unreachable_error(listing, 19, 26)
    )
    assert "beyond_archive" == unreachable_error(make_listing(), 5, 6)[0]
