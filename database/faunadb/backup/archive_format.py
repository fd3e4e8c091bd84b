"""The object names and encoding of the log archive (see docs/internals/storage-formats.md).

    {clusterID}/log/{incarnation:010d}-{salt}/
        {first:020d}-{last:020d}-{sha256}.zst    a segment of consecutive committed entries
        gap-{from:020d}-{to:020d}.json           entries that were lost before being archived
        {segment}.damaged                        a record that a segment is damaged
        promotion-{index:020d}-{ts:020d}         a hint that this entry is a promotion
        read-point.json                          the time up to which the archive is complete

A restore or a quorum recovery starts a new incarnation, and each has its own folder, because its
history may diverge from the previous one. Segments may overlap if two archivers ran at once. That
is harmless, because committed entries are identical on all members.

This module does not access the object store.

Note: names and contents are untrusted input and are both validated. The digest in a name covers the
compressed bytes.
"""

import hashlib
import re
import struct
from collections.abc import Iterable, Sequence
from typing import Annotated, NamedTuple

import msgspec
import zstandard

from faunadb.backup.manifest import LOG, MIB
from faunadb.backup.stores.object_store import DAMAGED, REFUSED
from faunadb.errors import Corrupt, Malformed
from faunadb.model.clock_leads import Samples, with_samples
from faunadb.model.times import TIME_US_MAX
from faunadb.raft.entries import Entry
from faunadb.raft.records import decode_records, encode_records
from faunadb.text import shortened

SEGMENT_BYTES_MAX = 128 * MIB  # above the largest possible segment: 64 MiB plus one entry
READ_POINT = "read-point.json"
PROMOTION = "promotion-"
GAPS_MAX = 100  # gaps whose preceding read point is kept
KEY_CHARACTERS_MAX = 250  # in a message; the keys of all known objects are shorter
TimeUs = Annotated[int, msgspec.Meta(ge=0, le=TIME_US_MAX)]
_LEVEL = 3
_SKIPPABLE_FRAME = 0x184D2A50
_FOLDER = re.compile(r"([0-9]{10})-([0-9a-f]{32})")
_SEGMENT = re.compile(r"([0-9]{20})-([0-9]{20})-([0-9a-f]{64})\.zst")
_GAP = re.compile(r"gap-([0-9]{20})-([0-9]{20})\.json")
_PROMOTION = re.compile(PROMOTION + r"([0-9]{20})-([0-9]{20})")


class TargetUnreachable(Exception):
    """The restore target cannot be reached from the backup. Nothing has been written.

    `is_transient` means that a later segment or backup may still bring the target within reach.
    """

    def __init__(self, reason: str, detail: str, *, is_transient: bool = False) -> None:
        super().__init__(detail)
        self.reason = reason
        self.detail = detail
        self.is_transient = is_transient


class Incarnation(NamedTuple):
    """An incarnation of a cluster. Later ones compare greater. `salt` is 32 hex digits."""

    number: int
    salt: str


class Range(NamedTuple):
    """The log indexes from `first` to `last`, inclusive."""

    first: int
    last: int


class Segment(NamedTuple):
    """An archived segment, as described by its object key."""

    first: int
    last: int
    sha256: str
    key: str


class PromotionHint(NamedTuple):
    """The index and the time of a `Promote` entry, from which the former source can continue."""

    entry: int
    ts: int

    def key(self, folder: str) -> str:
        return f"{folder}/{PROMOTION}{self.entry:020d}-{self.ts:020d}"


class Gap(msgspec.Struct, frozen=True):
    """A record of entries that are missing from the archive. `recorded_at` is RFC 3339."""

    first: int = msgspec.field(name="from")
    last: int = msgspec.field(name="to")
    reason: str = ""
    recorded_at: str = ""


class ReadPointRecord(msgspec.Struct, frozen=True):
    """A record that no transaction after the entry `index` has a time up to `ts`.

    The archiver had passed `index` when it wrote the record. The default record claims nothing.
    """

    index: int = 0
    ts: TimeUs = 0
    cluster: str = ""  # as `Manifest.cluster`
    before_gaps: tuple[tuple[int, TimeUs], ...] = ()  # the last `index` and `ts` before each gap
    idle_from: int = 0  # the entries from this one to `index` hold no transaction; 0 if unknown
    sha256: str = ""  # of the record with this field empty; set only in the stored object
    clocks: Samples = ()  # the leads of the incarnation's cluster time

    def complete_until(self, last_index: int) -> int:
        """Return a time up to which the entries through `last_index` hold every write, or 0."""
        points = (*self.before_gaps, (self.index, self.ts))
        return max((ts for index, ts in points if index <= last_index), default=0)

    def is_idle(self, segment: Segment) -> bool:
        """Return whether a segment is known to hold no transaction."""
        return 0 < self.idle_from <= segment.first and segment.last <= self.index

    def followed_by(self, later: ReadPointRecord, skipped_index: int) -> ReadPointRecord:
        """Return the record that replaces this one. `skipped_index` is the end of the last gap.

        A backup before a gap cannot reach `later`, so its window still depends on this point.
        """
        kept = ((self.index, self.ts),) if self.ts and self.index < skipped_index else ()
        before_gaps = (*self.before_gaps, *kept)[-GAPS_MAX:]
        clocks = with_samples(self.clocks, later.clocks)
        return msgspec.structs.replace(later, before_gaps=before_gaps, clocks=clocks)


class ArchiveListing(NamedTuple):
    """The segments and recorded gaps of one incarnation, ordered by first index.

    `damaged` holds the keys of the segments that a restore must not use. `refused` holds the keys
    of the objects that failed authentication, which prove nothing. Of the other fields, only
    `refused_segments` includes any of them.
    """

    segments: tuple[Segment, ...]
    gaps: tuple[Range, ...]
    damaged: frozenset[str] = frozenset()
    promotions: tuple[PromotionHint, ...] = ()
    refused: tuple[str, ...] = ()
    refused_segments: tuple[Segment, ...] = ()

    def damaged_at(self, index: int) -> Segment | None:
        """Return a damaged segment that holds the entry `index`, if there is one."""
        found = (s for s in (*self.segments, *self.refused_segments) if s.key in self.damaged)
        return next((each for each in found if each.first <= index <= each.last), None)

    @property
    def last(self) -> int:
        """The last index covered by a segment or a recorded gap, or 0 if there is none."""
        return max((each.last for each in self._covered()), default=0)

    def holes(self) -> list[Range]:
        """Return the missing index ranges that are not recorded as gaps."""
        covered = self._covered()
        found = []
        covered_to = covered[0].first - 1 if covered else 0
        for each in covered:
            if each.first > covered_to + 1:
                found.append(Range(covered_to + 1, each.first - 1))
            covered_to = max(covered_to, each.last)
        return found

    def _covered(self) -> list[Range]:
        return sorted([*(Range(each.first, each.last) for each in self.segments), *self.gaps])


def archive_folder(cluster_id: str, incarnation: Incarnation) -> str:
    """Return the key prefix of an incarnation's archive."""
    return f"{cluster_id}/{LOG}/{incarnation.number:010d}-{incarnation.salt}"


def parse_incarnation(key: str, cluster_id: str) -> Incarnation | None:
    """Return the incarnation that an object of an archive belongs to, or None for any other key."""
    folder, _, name = key.removeprefix(f"{cluster_id}/{LOG}/").partition("/")
    found = _FOLDER.fullmatch(folder)
    is_known = name == READ_POINT or any(
        pattern.fullmatch(name.removesuffix(DAMAGED)) for pattern in (_SEGMENT, _GAP, _PROMOTION)
    )
    return Incarnation(int(found[1]), found[2]) if found and is_known else None


def gap_key(folder: str, gap: Range) -> str:
    return f"{folder}/gap-{gap.first:020d}-{gap.last:020d}.json"


def parse_listing(keys: Iterable[str]) -> ArchiveListing:
    """Parse the object keys of one folder, ignoring unrecognized names."""
    segments: list[Segment] = []
    gaps: list[Range] = []
    damaged: set[str] = set()
    promotions: list[PromotionHint] = []
    refused: list[str] = []
    for key in keys:
        name = key.rpartition("/")[2]
        if match := _SEGMENT.fullmatch(name):
            segments.append(Segment(int(match[1]), int(match[2]), match[3], key))
        elif match := _GAP.fullmatch(name):
            gaps.append(Range(int(match[1]), int(match[2])))
        elif match := _PROMOTION.fullmatch(name):
            promotions.append(PromotionHint(int(match[1]), int(match[2])))
        elif name.endswith(DAMAGED):
            damaged.add(key.removesuffix(DAMAGED))
        elif name.endswith(REFUSED):
            refused.append(key.removesuffix(REFUSED))
    unmarked = [key for key in refused if not key.endswith(REFUSED)]
    return ArchiveListing(
        tuple(sorted(segments)),
        tuple(sorted(gaps)),
        frozenset(damaged),
        tuple(sorted(promotions)),
        tuple(sorted(refused)),
        parse_listing(unmarked).segments if unmarked else (),
    )


def encode_segment(
    folder: str, entries: Sequence[Entry], salt: bytes = b""
) -> tuple[Segment, bytes]:
    """Return the segment's description and its compressed contents.

    A secret `salt` keeps the digest in an encrypted segment's name from confirming a guess of its
    contents. It is appended as a frame that zstd skips.
    """
    block = zstandard.ZstdCompressor(level=_LEVEL).compress(encode_records(entries))
    if salt:
        block += struct.pack("<II", _SKIPPABLE_FRAME, len(salt)) + salt
    sha256 = hashlib.sha256(block).hexdigest()
    first = entries[0].index
    last = entries[-1].index
    name = f"{first:020d}-{last:020d}-{sha256}.zst"
    return Segment(first, last, sha256, f"{folder}/{name}"), block


def decode_segment(segment: Segment, block: bytes | memoryview) -> list[Entry]:
    """Decode a segment. Raises `Corrupt` if its contents do not match its name."""
    if hashlib.sha256(block).hexdigest() != segment.sha256:
        raise Corrupt("archive", f"{segment.key} is damaged: it does not match its digest")
    try:
        entries = decode_records(_decompress(block))
    except (zstandard.ZstdError, Malformed) as error:
        raise Corrupt("archive", f"{segment.key}: {error}") from error
    if not entries or (entries[0].index, entries[-1].index) != (segment.first, segment.last):
        raise Corrupt("archive", f"{segment.key} does not contain the entries in its name")
    return entries


def _decompress(block: bytes | memoryview) -> bytes:
    size = zstandard.frame_content_size(block)
    if not 0 < size <= SEGMENT_BYTES_MAX:
        raise Malformed(f"invalid uncompressed size of {size} bytes")
    return zstandard.ZstdDecompressor().decompress(block)


def encode_read_point(record: ReadPointRecord) -> bytes:
    """Encode a read point as JSON, with its checksum."""
    digest = hashlib.sha256(msgspec.json.encode(record)).hexdigest()
    return msgspec.json.encode(msgspec.structs.replace(record, sha256=digest))


def decode_read_point(data: bytes) -> ReadPointRecord:
    """Decode a read point. A damaged one gives the default record, which claims nothing."""
    try:
        stored = msgspec.json.decode(data, type=ReadPointRecord)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return ReadPointRecord()
    # The checksum covers the stored bytes, which may have the fields of another version.
    plain = data.replace(b'"sha256":"%s"' % stored.sha256.encode(), b'"sha256":""')
    is_intact = hashlib.sha256(plain).hexdigest() == stored.sha256
    return msgspec.structs.replace(stored, sha256="") if is_intact else ReadPointRecord()


def encode_gap(gap: Gap) -> bytes:
    """Encode a gap record as indented JSON. Only people read its contents."""
    return msgspec.json.format(msgspec.json.encode(gap), indent=2)


def segments_covering(listing: ArchiveListing, after: int, through: int | None) -> list[Segment]:
    """Return the segments that cover the entries after `after`, up to `through`.

    Raises `TargetUnreachable` if any of these entries is missing. If `through` is None, the result
    extends to the first missing entry or the end of the archive.

    Refused segments are used only where no other has the entries. Reading one raises `Refused`, so
    a replay fails with its name and does not end before it.
    """
    path: list[Segment] = []
    covered_to = after
    for segments in (listing.segments, sorted((*listing.segments, *listing.refused_segments))):
        for segment in segments:
            if segment.last <= covered_to or segment.key in listing.damaged:
                continue
            if segment.first > covered_to + 1 or (through is not None and covered_to >= through):
                break
            path.append(segment)
            covered_to = segment.last
    if through is not None and covered_to < through:
        raise gap_error_after(listing, covered_to) or TargetUnreachable(
            "beyond_archive",
            f"the archive ends at entry {covered_to}, before the target entry {through}",
            is_transient=True,
        )
    return path


def describe_refused(keys: Sequence[str]) -> str:
    """Return a clause that names the first of some refused objects.

    >>> describe_refused(["a", "b", "c"])
    'a and 2 more objects failed authentication'
    """
    others = f" and {len(keys) - 1} more objects" if len(keys) > 1 else ""
    return f"{shortened(keys[0], KEY_CHARACTERS_MAX)}{others} failed authentication"


def damage_error(segment: Segment, covered_to: int) -> TargetUnreachable:
    """Return the error for a target that needs a damaged segment after the entry `covered_to`."""
    return TargetUnreachable(
        "archive_damaged",
        f"the archive segment after entry {covered_to} is damaged ({segment.key}):"
        " later entries cannot be restored from this backup",
    )


def gap_error_after(listing: ArchiveListing, covered_to: int) -> TargetUnreachable | None:
    """Return an error that describes the gap after `covered_to`, or None if the archive ends."""
    if damaged := listing.damaged_at(covered_to + 1):
        return damage_error(damaged, covered_to)
    later = [segment.first for segment in listing.segments if segment.first > covered_to + 1]
    later = later or [gap.last + 1 for gap in listing.gaps if gap.last > covered_to]
    if not later:
        return None
    if any(gap.first <= covered_to + 1 <= gap.last for gap in listing.gaps):
        cause = "a recorded gap"
    elif listing.segments and min(later) == listing.segments[0].first:
        cause = "the archive starts later"
    else:
        cause = "segments were removed"
    return TargetUnreachable(
        "archive_gap",
        f"entries {covered_to + 1} to {later[0] - 1} are missing in the archive ({cause}):"
        " later entries cannot be restored from this backup",
    )
