"""Retention for the log archive: deletes segments that no restore can use.

A point-in-time restore starts from a backup before the target. The entries up to an incarnation's
oldest complete backup are therefore obsolete. An incarnation without a backup keeps all its
segments, because its first backup may still be in progress, until a later incarnation has one.

Invariants:
- Objects are deleted oldest first, so an interruption leaves no hole.
- The newest segment is always kept.
- The segments from a promotion on are kept for a day, so that the former source can follow them.
- If any manifest is unreadable, nothing is deleted, because the entries it needs are unknown.
- A backup that has no key or an unknown one keeps its segments, but never causes a deletion.
- A refused object expires like an authentic one, and never causes the deletion of another.

Note: every timestamp in a deleted segment is below the timestamp ceiling of every remaining backup
(safety rule 10, docs/internals/safety.md).
"""

import asyncio
import sys
import time
from collections.abc import Callable

from faunadb.backup.archive_format import (
    ArchiveListing,
    Incarnation,
    Segment,
    archive_folder,
    gap_key,
    parse_incarnation,
    parse_listing,
)
from faunadb.backup.manifest import MANIFEST
from faunadb.backup.stores.encryption import Refused
from faunadb.backup.stores.object_store import DAMAGED, REFUSED, ObjectStore, StoreFailed
from faunadb.backup.verify import decode_backup_manifest, find_manifest
from faunadb.errors import Corrupt

INTERVAL_S = 3600.0
PROMOTION_KEPT_US = 86_400 * 1_000_000


async def trim_periodically(
    objects: ObjectStore, cluster_id: str, log: Callable[..., None]
) -> None:
    """Run `trim` every hour until cancelled. Failures are logged and retried the next hour."""
    while True:
        try:
            removed = await asyncio.to_thread(trim, objects, cluster_id)
        except (Corrupt, StoreFailed) as error:
            log("retention_failed", level="warning", error=str(error))
        else:
            if removed:
                log("retention_applied", objects_removed=removed)
        await asyncio.sleep(INTERVAL_S)


def trim(objects: ObjectStore, cluster_id: str) -> int:
    """Delete obsolete objects and return their number. Raises `Corrupt` or `StoreFailed`."""
    removed = 0
    listed = [stored.key for stored in objects.list(cluster_id)]
    # A deletion cannot be undone, so a backup counts as absent only if two listings omit it.
    again = (stored.key for stored in objects.list(cluster_id) if f"/{MANIFEST}" in stored.key)
    listed = sorted({*listed, *again})
    keys = [key.removesuffix(REFUSED) if key.count(REFUSED) == 1 else key for key in listed]
    for folder, index in _oldest_backups(objects, cluster_id, keys).items():
        listing = parse_listing(key for key in keys if key.startswith(f"{folder}/"))
        newest = parse_listing(key for key in listed if key.startswith(f"{folder}/")).segments[-1:]
        for key in _obsolete_keys(folder, listing, index, newest):
            objects.delete(key)
            removed += 1
    return removed


def _oldest_backups(objects: ObjectStore, cluster_id: str, keys: list[str]) -> dict[str, int]:
    """Map each archive folder that can be trimmed to the log index of its oldest backup."""
    oldest: dict[str, int] = {}
    authenticated: set[str] = set()
    newest_number = 0  # of the incarnations with an authenticated backup
    for key in keys:
        match key.split("/")[-2:]:
            case [backup_id, name] if name == MANIFEST:
                try:
                    manifest = find_manifest(objects, cluster_id, backup_id)
                    is_trusted = True
                except Refused as refused:
                    if not refused.summary:
                        raise
                    manifest = decode_backup_manifest(refused.summary, cluster_id, backup_id)
                    is_trusted = False
                if manifest is not None:
                    incarnation = Incarnation(manifest.incarnation, manifest.incarnation_salt)
                    folder = archive_folder(cluster_id, incarnation)
                    oldest[folder] = min(manifest.index, oldest.get(folder, manifest.index))
                    if is_trusted:
                        authenticated.add(folder)
                        newest_number = max(newest_number, incarnation.number)
    incarnations = {parse_incarnation(key, cluster_id) for key in keys}
    abandoned = (each for each in incarnations if each and each.number < newest_number)
    unused = {archive_folder(cluster_id, each) for each in abandoned} - oldest.keys()
    return dict.fromkeys(unused, sys.maxsize) | {folder: oldest[folder] for folder in authenticated}


def _obsolete_keys(
    folder: str, listing: ArchiveListing, index: int, kept: tuple[Segment, ...]
) -> list[str]:
    """Return the keys of the segments and records that end at or before `index`, except `kept`."""
    kept_from_us = time.time_ns() // 1000 - PROMOTION_KEPT_US
    index = min([index, *(each.entry - 1 for each in listing.promotions if each.ts > kept_from_us)])
    obsolete = [(s.last, s.key) for s in listing.segments if s.last <= index and s not in kept]
    obsolete += [(last, key + DAMAGED) for last, key in obsolete if key in listing.damaged]
    obsolete += [(gap.last, gap_key(folder, gap)) for gap in listing.gaps if gap.last <= index]
    obsolete += [(p.entry, p.key(folder)) for p in listing.promotions if p.entry <= index]
    return [key for _, key in sorted(obsolete)]
