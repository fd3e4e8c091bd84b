"""The catalog of an object store: its clusters, their backups and the times they can recover.

A timeline is the history of one incarnation of one cluster ID. It consists of that incarnation's
backups and its log archive. A restore or a quorum recovery abandons a timeline and starts the next.
Several timelines, even of different cluster IDs, can have the same cluster name.

Each usable backup can recover a window of time, from its last transaction to the last one that the
archive holds without a gap. If that reaches the archiver's read point, the window extends to it.
Every point in time belongs to the timeline that was current at that time, so the windows of one
cluster never overlap.

A cluster that started from copied volumes keeps the original's cluster ID and writes to a subfolder
`copy-…`. It may be the only one left, so the catalog includes it, as a cluster of its own.

The catalog is computed from the objects themselves. There is no index that could be outdated.
It omits the backups that retention has marked as expired.

Note: the catalog reads all manifests and the last segment of each window. It compares only the
sizes of other objects, so a restore can still find damage in them. With keys, it uses only
authenticated objects and names, and lists the others as refused. Without keys, it uses the
summaries of encrypted objects, so a restore must read the selected manifest again.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache, partial
from operator import attrgetter
from typing import NamedTuple

import msgspec

from faunadb.backup.archive_format import (
    READ_POINT,
    ArchiveListing,
    Incarnation,
    ReadPointRecord,
    Segment,
    archive_folder,
    gap_error_after,
    parse_incarnation,
    parse_listing,
    segments_covering,
)
from faunadb.backup.manifest import (
    EXPIRED,
    LOG,
    MANIFEST,
    Manifest,
    backup_folder,
    name_tag,
    name_tag_of,
)
from faunadb.backup.replay import (
    authentic_read_point,
    claimed_summary,
    parse_time,
    transaction_times,
)
from faunadb.backup.stores.encryption import KEY_REQUIRED, Refused
from faunadb.backup.stores.object_store import (
    DAMAGED,
    REFUSED,
    ObjectArchived,
    ObjectMissing,
    ObjectStore,
    Subfolder,
)
from faunadb.backup.verify import decode_backup_manifest, find_manifest
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.model.clock_leads import Samples

READERS = 8  # manifests that are read concurrently
# Segments that are searched for the end of a timeline without a usable backup. If it has other
# keys, no segment is readable, and an unlimited search would download its whole archive.
SEARCHED_SEGMENTS_MAX = 8
_COPY_OBJECT = re.compile(r"(copy-[0-9a-f]{8})/(.+)")
_CLUSTER_OBJECT = re.compile(r"((?:copy-[0-9a-f]{8}/)?[0-9a-f]{32})/.+", re.DOTALL)
_BACKUP_OBJECT = re.compile(r"(?:(.+)/)?([0-9a-f]{32})/([^/]+)/([^/]+)")


class Backup(msgspec.Struct, frozen=True):
    """A usable backup and its window. Times are microseconds since the Unix epoch."""

    manifest: Manifest
    from_us: int
    to_us: int
    last_index: int  # the last entry that the backup and the archive can restore
    last_ts: int  # the time of the last transaction up to that entry
    limit: str  # why later archived entries are out of reach; "" if there are none
    refusal: str = ""  # why a segment at the end of the window is unauthenticated or archived
    key_id: str = ""  # the encryption key, if the backup was listed from its summary
    is_cut_by_damage: bool = False  # `limit` is a damaged segment, not a missing one

    @property
    def created_us(self) -> int:
        return parse_time(self.manifest.created)

    @property
    def has_known_window(self) -> bool:
        """False if the window is only the time of creation, which a damaged segment may precede."""
        return not (self.is_cut_by_damage and self.to_us == self.from_us > self.last_ts)


class Timeline(msgspec.Struct, frozen=True):
    """One incarnation of one cluster. `backups` are oldest first, and may be empty."""

    cluster: str  # "namespace/name", "name", or "" if no backup or read point records a name
    cluster_id: str
    incarnation: Incarnation
    backups: tuple[Backup, ...]
    archive_bytes: int
    last_ts: int  # the last known transaction, whether or not it can be restored
    subfolder: str = ""  # the folder of a copy; "" for the store itself
    first_backup_us: int = 0  # even if that backup is damaged; 0 if no manifest is readable
    read_point_us: int = 0  # the archiver's last read point, whether or not it can be restored
    clocks: Samples = ()  # empty if the store has no record of the leads of its cluster time

    @property
    def folder(self) -> str:
        """The cluster's folder in the store, which tells a copy from its original."""
        return f"{self.subfolder}/{self.cluster_id}".lstrip("/")

    def windows(self) -> list[tuple[int, int]]:
        """Return the recoverable time ranges, merged and in ascending order."""
        merged: list[tuple[int, int]] = []
        known = (each for each in self.backups if each.has_known_window)
        for first, last in sorted((each.from_us, each.to_us) for each in known):
            if merged and first <= merged[-1][1]:
                merged[-1] = merged[-1][0], max(last, merged[-1][1])
            else:
                merged.append((first, last))
        return merged


class UnusableBackup(NamedTuple):
    """A backup folder that cannot be restored, and the reason."""

    folder: str  # as `Timeline.folder`
    backup_id: str
    problem: str
    last_ts: int = 0  # its last transaction; 0 if the manifest is missing or unreadable
    has_unread_manifest: bool = False  # a manifest exists, but cannot be used
    claimed_cluster: str = ""  # the unauthenticated name in a refused manifest
    is_refused: bool = False  # its manifest failed authentication
    is_incomplete: bool = False  # it has no manifest
    created_us: int = 0  # 0 if the manifest is missing or unreadable
    is_archived: bool = False  # it is intact, but in an archive storage class
    tag: str = ""  # the `name_tag` of its parts; "" if unknown

    def may_belong_to(self, cluster: str) -> bool:
        """Return whether the names of its parts leave open that it is a backup of `cluster`."""
        return not cluster or self.tag in ("", name_tag(cluster))


class Catalog(NamedTuple):
    """The contents of a store. The timelines of each cluster name are ordered oldest first."""

    timelines: tuple[Timeline, ...]
    unusable: tuple[UnusableBackup, ...]
    other_prefixes: tuple[str, ...]  # folders of the store that hold backups of their own
    refused: tuple[str, ...] = ()  # the keys of the objects that failed authentication

    def refused_in(self, folder: str) -> list[str]:
        """Return the refused objects below a folder of the store."""
        return [key for key in self.refused if key.startswith(f"{folder}/")]

    def refused_archives(self) -> set[str]:
        """Return the `Timeline.folder` of each cluster with a refused object in its archive."""
        found = filter(None, map(_CLUSTER_OBJECT.fullmatch, self.refused))
        return {each[1] for each in found if parse_incarnation(each[0], each[1])}

    def doubts(self, timeline: Timeline) -> list[str]:
        """Return the refused objects that would show later writes than a timeline's, if authentic.

        They are its read point, and the archives that would replace it.
        """
        folder = timeline.folder
        own = timeline.incarnation
        return [
            key
            for key in self.refused_in(folder)
            if (found := parse_incarnation(key, folder)) and found.number >= own.number
            if found != own or key.endswith(f"/{READ_POINT}")
        ]

    def without(self, manifest: Manifest, problem: str, *, is_archived: bool = False) -> Catalog:
        """Return the catalog in which one of the usable backups has become unusable."""
        timelines = []
        unusable = list(self.unusable)
        for timeline in self.timelines:
            kept = tuple(each for each in timeline.backups if each.manifest is not manifest)
            if len(kept) < len(timeline.backups):
                ids = timeline.folder, manifest.backup_id
                created_us = parse_time(manifest.created)
                lost = UnusableBackup(*ids, problem, manifest.last_ts, created_us=created_us)
                unusable.append(lost._replace(is_archived=is_archived))
            timelines.append(msgspec.structs.replace(timeline, backups=kept))
        return self._replace(timelines=tuple(timelines), unusable=tuple(unusable))


class _Found(NamedTuple):
    """A readable manifest. It proves that its timeline exists, even if a part is damaged."""

    manifest: Manifest
    key_id: str = ""
    damage: UnusableBackup | None = None


def read_catalog(objects: ObjectStore, cluster_id: str = "") -> Catalog:
    """List a store, or only one cluster ID in it without its copies. Raises `StoreFailed`."""
    return catalog_of(objects, objects.list(cluster_id))


def catalog_of(objects: ObjectStore, listed: Iterable[tuple[str, int]]) -> Catalog:
    """Return the catalog of the listed keys and sizes. Raises `StoreFailed`."""
    sizes: dict[str, dict[str, int]] = defaultdict(dict)
    for key, size_bytes in listed:
        copied = _COPY_OBJECT.fullmatch(key)
        subfolder, inner_key = copied.groups() if copied else ("", key)
        sizes[subfolder][inner_key] = size_bytes
    parts = [_read_subfolder(objects, name, sizes[name]) for name in sorted(sizes)]
    return Catalog(
        tuple(_in_order([each for part in parts for each in part.timelines])),
        tuple(each for part in parts for each in part.unusable),
        tuple(each for part in parts for each in part.other_prefixes),
        tuple(each for part in parts for each in part.refused),
    )


def _read_subfolder(store: ObjectStore, subfolder: str, sizes: Mapping[str, int]) -> Catalog:
    """Return the unordered catalog of the objects in `sizes`, whose keys omit `subfolder`."""
    objects = Subfolder(store, subfolder)
    prefix = f"{subfolder}/".lstrip("/")
    tags: dict[tuple[str, str], str] = {}  # by cluster ID and backup ID
    other_prefixes: set[str] = set()
    archives: dict[tuple[str, Incarnation], list[str]] = defaultdict(list)
    refused = [key.removesuffix(REFUSED) for key in sizes if key.endswith(REFUSED)]
    for key in sizes:
        owner = key.partition("/")[0] if _CLUSTER_OBJECT.fullmatch(key) else ""
        found = _BACKUP_OBJECT.fullmatch(key)
        if owner and (incarnation := parse_incarnation(key.removesuffix(REFUSED), owner)):
            archives[owner, incarnation].append(key)
        elif found and found[1] and found[4] == MANIFEST:
            other_prefixes.add(prefix + found[1])
        elif found and not found[1] and found[3] != LOG:
            ids = found[2], found[3]
            if f"{backup_folder(*ids)}/{EXPIRED}" in sizes:
                continue
            tags[ids] = tags.get(ids) or name_tag_of(found[4])
    with ThreadPoolExecutor(READERS) as pool:
        backups = list(pool.map(partial(_read_backup, objects, sizes), sorted(tags)))
    manifests: dict[tuple[str, Incarnation], list[_Found]] = {
        key: [] for key, names in archives.items() if not all(n.endswith(REFUSED) for n in names)
    }
    for each in backups:
        if isinstance(each, _Found):
            incarnation = Incarnation(each.manifest.incarnation, each.manifest.incarnation_salt)
            manifests.setdefault((each.manifest.cluster_id, incarnation), []).append(each)
        elif each.is_refused:
            refused.append(f"{backup_folder(each.folder, each.backup_id)}/{MANIFEST}")
    timelines = [
        _read_timeline(objects, key, found, {name: sizes[name] for name in archives[key]})
        for key, found in manifests.items()
    ]
    unusable = (each.damage if isinstance(each, _Found) else each for each in backups)
    return Catalog(
        tuple(msgspec.structs.replace(each, subfolder=subfolder) for each in timelines),
        tuple(
            each._replace(folder=prefix + each.folder, tag=tags[each.folder, each.backup_id])
            for each in unusable
            if each
        ),
        tuple(sorted(other_prefixes)),
        tuple(prefix + key for key in sorted(refused)),
    )


def _read_backup(
    objects: ObjectStore, sizes: Mapping[str, int], ids: tuple[str, str]
) -> _Found | UnusableBackup:
    folder = backup_folder(*ids)
    unread = partial(UnusableBackup, *ids, has_unread_manifest=True)
    try:
        found = _manifest_or_summary(objects, ids) if f"{folder}/{MANIFEST}" in sizes else None
        if found is None:
            problem = "incomplete: it is in progress or was interrupted"
            return UnusableBackup(*ids, problem, is_incomplete=True)
        created_us = parse_time(found.manifest.created)
    except Refused as error:
        name = ""
        with suppress(Corrupt):
            name = decode_backup_manifest(error.summary, *ids).cluster
        return unread(f"refused: {error.detail}", claimed_cluster=name, is_refused=True)
    except ObjectArchived as error:
        return unread(f"archived: {error}", is_archived=True)
    except UnsupportedFormat as error:
        return unread(f"unsupported: {error.detail}")
    except (Corrupt, ValueError) as error:
        detail = error.detail if isinstance(error, Corrupt) else str(error)
        return unread(f"damaged: {detail}")
    problem = next(_damaged_objects(found.manifest, sizes), "")
    damage = UnusableBackup(
        *ids, f"damaged: {problem}", found.manifest.last_ts, created_us=created_us
    )
    return found._replace(damage=damage if problem else None)


def _damaged_objects(manifest: Manifest, sizes: Mapping[str, int]) -> Iterator[str]:
    """Yield a message for each damaged object of a backup that the listing reveals."""
    folder = backup_folder(manifest.cluster_id, manifest.backup_id)
    for part in manifest.parts:
        if not part.has_size(sizes.get(f"{folder}/{part.name}")):
            yield f"{part.name} is missing or has the wrong size"
    for name in (MANIFEST, *(part.name for part in manifest.parts)):
        if f"{folder}/{name}{DAMAGED}" in sizes:
            yield f"see the record {name}{DAMAGED}"


def _manifest_or_summary(objects: ObjectStore, ids: tuple[str, str]) -> _Found | None:
    try:
        manifest = find_manifest(objects, *ids)
    except Refused as refused:
        if refused.reason != KEY_REQUIRED:
            raise
        return _Found(decode_backup_manifest(refused.summary, *ids), refused.key_id)
    return None if manifest is None else _Found(manifest)


def _read_timeline(
    objects: ObjectStore,
    key: tuple[str, Incarnation],
    manifests: list[_Found],
    archive: Mapping[str, int],
) -> Timeline:
    folder, point = archive_folder(*key), ReadPointRecord()
    listing = parse_listing(name for name in archive if name.startswith(folder))
    if f"{folder}/{READ_POINT}" in archive:
        point = authentic_read_point(objects, folder)
    if point.index > listing.last:  # the record may be newer than the listing
        listing = parse_listing({*archive, *(each.key for each in objects.list(folder))})
    reader = _SegmentTimes(objects, point)
    manifests = sorted(manifests, key=lambda each: (each.manifest.index, each.manifest.created))
    backups = tuple(
        msgspec.structs.replace(_with_window(manifest, listing, point, reader), key_id=key_id)
        for manifest, key_id, damage in manifests
        if damage is None
    )
    searched = [each for each in listing.segments if not point.is_idle(each)]
    _, archived_ts = reader.end_of(searched if backups else searched[-SEARCHED_SEGMENTS_MAX:])
    return Timeline(
        cluster=next(
            (each.manifest.cluster for each in manifests[::-1] if each.manifest.cluster),
            point.cluster,
        ),
        cluster_id=key[0],
        incarnation=key[1],
        backups=backups,
        archive_bytes=sum(archive.values()),
        last_ts=max([archived_ts, *(each.last_ts for each in backups)]),
        first_backup_us=min((parse_time(each.manifest.created) for each in manifests), default=0),
        read_point_us=point.ts,
        clocks=clocks_of(point, [each.manifest for each in manifests]),
    )


def clocks_of(point: ReadPointRecord, manifests: Iterable[Manifest]) -> Samples:
    """Return the samples of an archive, extended by those of earlier and later backups."""
    own = point.clocks
    taken = (each.clock for each in manifests if each.clock is not msgspec.UNSET)
    outside = [each for each in taken if not (own and own[0].ts <= each.ts <= own[-1].ts)]
    return tuple(sorted([*own, *outside], key=attrgetter("ts")))


class _SegmentTimes:
    """Finds the last transaction of a run of segments, reading each segment at most once."""

    def __init__(self, objects: ObjectStore, point: ReadPointRecord) -> None:
        self._objects = objects
        self._point = point
        self._last_ts = cache(self._read_last_ts)
        self.refusals: dict[Segment, str] = {}
        self._archived: set[Segment] = set()

    def end_of(self, path: list[Segment]) -> tuple[list[Segment], int]:
        """Return `path` without a damaged end, and its last transaction time (0 if none)."""
        length = len(path)
        for at in reversed(range(length)):
            if at < length - 1 and self._point.is_idle(path[at]):
                continue  # an idle cluster adds thousands of these segments a day
            last_ts = self._last_ts(path[at])
            if last_ts is None:
                length = at
            elif last_ts or path[at] in self._archived:  # The earlier ones are archived too.
                return path[:length], last_ts
        return path[:length], 0

    def _read_last_ts(self, segment: Segment) -> int | None:
        try:
            return max(transaction_times(self._objects, segment), default=0)
        except Refused as refused:
            if summary := claimed_summary(refused):
                return summary.last_ts
            # The segment stays on the path, so a restore of the latest point fails with its name.
            self.refusals[segment] = refused.detail
            return 0
        except ObjectArchived as error:
            self._archived.add(segment)
            self.refusals[segment] = str(error)
            return 0  # stays on the path for the same reason
        except UnsupportedFormat:
            return 0  # stays on the path for the same reason
        except Corrupt, ObjectMissing:
            return None


def _with_window(
    manifest: Manifest, listing: ArchiveListing, point: ReadPointRecord, reader: _SegmentTimes
) -> Backup:
    covering = segments_covering(listing, manifest.index, None)
    path, archived_ts = reader.end_of(covering)
    last_index = path[-1].last if path else manifest.index
    last_ts = max(manifest.last_ts, archived_ts)
    if len(path) < len(covering):
        limit = f"the archive segment after entry {last_index} is damaged"
    elif gap := gap_error_after(listing, last_index):
        limit = gap.detail
    elif last_index < (end := max(point.index, listing.last)):
        limit = f"entries {last_index + 1} to {end} are missing at the end of the archive"
    else:
        limit = ""
    from_us = manifest.last_ts
    if not manifest.open_for_clients or not manifest.last_ts:
        # The timeline has no transaction of its own yet. After a restore, the last one is the
        # restore point, which belongs to an earlier timeline.
        from_us = max(from_us, parse_time(manifest.created))
    refusal = next((reader.refusals[each] for each in path if each in reader.refusals), "")
    is_cut = len(path) < len(covering) or listing.damaged_at(last_index + 1) is not None
    window = from_us, max(from_us, last_ts, 0 if refusal else point.complete_until(last_index))
    return Backup(manifest, *window, last_index, last_ts, limit, refusal, is_cut_by_damage=is_cut)


def _in_order(timelines: list[Timeline]) -> Iterator[Timeline]:
    """Name all timelines, order those of each name, and remove the overlap of their windows."""
    timelines = sorted(timelines, key=lambda each: (each.incarnation.number, began_us(each)))
    names = {each.folder: each.cluster for each in timelines if each.cluster}
    timelines = [
        msgspec.structs.replace(each, cluster=each.cluster or names.get(each.folder, ""))
        for each in timelines
    ]
    began: dict[str, int] = {}
    for each in sorted(timelines, key=lambda each: not each.first_backup_us):
        began.setdefault(each.folder, began_us(each))
    timelines.sort(key=lambda each: (each.cluster, began[each.folder], each.folder))
    # Clusters that only share a name may have run at the same time, so they are kept apart.
    covered_us: dict[tuple[str, str], int] = {}
    for each in timelines:
        after_us = covered_us.get((each.cluster, each.folder), -1)
        backups = tuple(_starting_after(backup, after_us) for backup in each.backups)
        ends = after_us, each.last_ts, each.read_point_us, *(b.to_us for b in backups)
        covered_us[each.cluster, each.folder] = max(ends)
        yield msgspec.structs.replace(each, backups=backups)


def _starting_after(backup: Backup, covered_us: int) -> Backup:
    """Move a window behind the times up to `covered_us`, which belong to earlier timelines."""
    if backup.from_us > covered_us:
        return backup
    # The backup's last transaction is inherited. The earlier timeline may have lasted longer than
    # the store shows, so only the backup itself proves that this one had begun.
    from_us = max(covered_us + 1, backup.created_us)
    return msgspec.structs.replace(backup, from_us=from_us, to_us=max(from_us, backup.to_us))


def began_us(timeline: Timeline) -> int:
    """Return the time of a timeline's first backup or, without any, of its last activity."""
    return timeline.first_backup_us or timeline.last_ts or timeline.read_point_us
