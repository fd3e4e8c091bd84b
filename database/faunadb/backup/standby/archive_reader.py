"""The sequential reading of a log archive that is still being written.

Every method blocks, and raises `StoreFailed` or `ReplayStopped`. Nothing is written to the store.

Invariant: a refused object stops the replay only as `key_refused`, which leads to no reseed.
"""

from collections.abc import Iterator

from faunadb.backup.archive_format import (
    PROMOTION,
    READ_POINT,
    ArchiveListing,
    PromotionHint,
    ReadPointRecord,
    Segment,
    gap_error_after,
    parse_listing,
    segments_covering,
)
from faunadb.backup.replay import read_segment, stored_read_point
from faunadb.backup.standby.source import SEED_AGAIN, ReplayStopped, refusal
from faunadb.backup.stores.encryption import Refused
from faunadb.backup.stores.object_store import REFUSED, ObjectStore
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.raft.entries import Entry

OVERLAPS_MAX = 16  # the latest pairs of overlapping segments, which are compared


class ArchiveReader:
    """Reads the archive in the folder `source`, and keeps the last segment in memory."""

    def __init__(self, objects: ObjectStore, source: str) -> None:
        self._objects = objects
        self.source = source
        self._segment: Segment | None = None
        self._entries: list[Entry] = []
        self._equal: set[tuple[Segment, Segment]] = set()
        self.refused: tuple[str, ...] = ()  # the refused objects in the last listing

    def listing(self, index: int) -> tuple[ArchiveListing, ReadPointRecord]:
        """Return the objects that matter after entry `index`, and a read point that they cover."""
        known = self._segment
        if known is not None and known.first <= index + 1:
            listing, point = self._list(f"{known.first:020d}")
            path = segments_covering(listing, index, None)
            # Otherwise a second archiver may have put the missing entries in an earlier segment.
            if max(listing.last, point.index) <= (path[-1].last if path else index):
                return listing, point
        return self._list("")

    def promotions(self) -> tuple[tuple[PromotionHint, ...], ReadPointRecord]:
        """Return the promotions, oldest first, and a read point that they cover."""
        listing, point = self._list(PROMOTION)
        if listing.refused:
            raise ReplayStopped("key_refused", refusal(listing.refused))
        return listing.promotions, point

    def _list(self, after_name: str) -> tuple[ArchiveListing, ReadPointRecord]:
        try:
            point, keys = stored_read_point(self._objects, self.source), set()  # before the listing
        except Refused:
            point, keys = ReadPointRecord(), {f"{self.source}/{READ_POINT}{REFUSED}"}
        found = self._objects.list(self.source, after_name and f"{self.source}/{after_name}")
        listing = parse_listing(keys.union(each.key for each in found))
        self.refused = listing.refused
        return listing, point

    def entries(self, segment: Segment) -> list[Entry]:
        """Return the entries of a segment."""
        if segment != self._segment:
            self._entries = self._download(segment)
            self._segment = segment
        return self._entries

    def entry(self, index: int) -> Entry | None:
        """Return one entry, or None if the archive does not have it."""
        path = segments_covering(self.listing(index - 1)[0], index - 1, None)
        return self.entries(path[0])[index - path[0].first] if path else None

    def check_end(self, listing: ArchiveListing, point: ReadPointRecord, index: int) -> None:
        """Raise `ReplayStopped` unless the archive ends at entry `index`."""
        assert not segments_covering(listing, index, None)
        refused = [each.key for each in listing.refused_segments if each.last > index]
        refused += [key for key in listing.refused if key.endswith(f"/{READ_POINT}")]
        if refused:
            raise ReplayStopped("key_refused", refusal(refused))
        if damaged := listing.damaged_at(index + 1):
            self._download(damaged)  # The source also records a segment that it has refused.
            message = f"The segment {damaged.key} is recorded as damaged. {SEED_AGAIN}"
            raise ReplayStopped("segment_damaged", message)
        if gap_error_after(listing, index) or point.index > index:
            raise ReplayStopped(
                "archive_gap",
                f"Entry {index + 1} is missing in the archive, because it was never archived or "
                f"has been removed. {SEED_AGAIN}",
            )

    def check_overlaps(self, listing: ArchiveListing) -> None:
        """Compare the segments that overlap. Two archivers of one cluster write equal entries."""
        pairs = [*_overlaps(listing)][-OVERLAPS_MAX:]
        for earlier, later in (pair for pair in pairs if pair not in self._equal):
            try:
                first, second = self._download(earlier), self._download(later)
            except ReplayStopped:
                continue  # The replay reports the damage if it needs that segment.
            shared = zip(first[later.first - earlier.first :], second, strict=False)
            if index := next((one.index for one, other in shared if one != other), 0):
                raise ReplayStopped(
                    "second_writer",
                    f"The archive has two different entries {index}, in {earlier.key} and "
                    f"{later.key}, so two clusters have written to it. Stop the wrong one, restore "
                    "or recover the other so that it starts a new archive, and seed the standby "
                    "again.",
                )
            self._equal.add((earlier, later))

    def _download(self, segment: Segment) -> list[Entry]:
        try:
            return read_segment(self._objects, segment)
        except UnsupportedFormat as error:
            raise ReplayStopped("unsupported_feature_level", error.detail) from None
        except Refused as error:
            cause = "" if error.reason == "not_authentic" else f"{error.detail}. "
            raise ReplayStopped("key_refused", cause + refusal([segment.key])) from None
        except Corrupt as error:
            message = f"A segment of the archive is damaged: {error.detail}. {SEED_AGAIN}"
            raise ReplayStopped("segment_damaged", message) from None


def _overlaps(listing: ArchiveListing) -> Iterator[tuple[Segment, Segment]]:
    """Yield each segment that overlaps an earlier one, after the one that reaches furthest."""
    furthest: Segment | None = None
    for segment in listing.segments:
        if furthest is not None and segment.first <= furthest.last:
            yield furthest, segment
        if furthest is None or segment.last > furthest.last:
            furthest = segment
