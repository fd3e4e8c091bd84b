"""The amount of archived log that a restore would replay after a backup.

A listing shows the entries and the compressed size of each segment, but not its pairs or its
uncompressed size. Those are counted when a check reads the segment. After a restart, the segments
that no check has read yet are assumed to be like the others, in proportion to their size.
"""

from collections.abc import Container, Mapping, Sequence

from msgspec.structs import replace

from faunadb.backup.archive_format import (
    Incarnation,
    Segment,
    archive_folder,
    parse_listing,
    segments_covering,
)
from faunadb.backup.manifest import Manifest
from faunadb.backup.work import Work
from faunadb.raft.entries import Entry


class LogSizes:
    """Remembers the contents of the segments that have been read."""

    def __init__(self) -> None:
        self._known: dict[str, Work] = {}  # by key

    def add(self, segment: Segment, entries: Sequence[Entry]) -> None:
        """Count the entries of a segment, unless they are known."""
        if segment.key not in self._known:
            self._known[segment.key] = Work.of_entries(entries, segments=1)

    def forget_others(self, keys: Container[str]) -> None:
        """Forget the segments that are no longer in the store."""
        self._known = {key: work for key, work in self._known.items() if key in keys}

    def after(self, backup: Manifest, sizes: Mapping[str, int], archived_index: int) -> Work:
        """Return the log from `backup` to `archived_index`, or to the end if that is 0.

        `sizes` has the listed size of each object.
        """
        incarnation = Incarnation(backup.incarnation, backup.incarnation_salt)
        folder = archive_folder(backup.cluster_id, incarnation)
        listing = parse_listing(key for key in sizes if key.startswith(f"{folder}/"))
        path = segments_covering(listing, backup.index, None)
        if archived_index:
            path = [each for each in path if each.first <= archived_index]
        read = Work()
        read_bytes = 0
        unread_bytes = 0
        entries = 0
        for segment in path:
            count = segment.last - backup.index - entries  # An earlier one can overlap with it.
            share = count / (segment.last - segment.first + 1)
            entries += count
            stored_bytes = round(share * sizes.get(segment.key, 0))  # A refused one is not listed.
            if work := self._known.get(segment.key):
                read = read.plus(work, share)
                read_bytes += stored_bytes
            else:
                unread_bytes += stored_bytes
        total = read.plus(read, unread_bytes / max(read_bytes, 1))
        return replace(total, segments=len(path), entries=entries)
