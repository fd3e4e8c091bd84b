"""What in the archive of a log leads to no restore any more? It goes, or the store grows for ever.

A point in time is reached from a backup before it. So of each incarnation the entries up to its
oldest complete backup lead nowhere. Where no backup is, everything stays: the first may still come.

House rules: oldest first, so that an interruption leaves no hole; the newest segment stays. One
manifest that cannot be read, and nothing goes: nobody can tell what it needs.
Trap: the times in what goes are below the ceiling of every backup that stays (SAFETY 10).
"""

import asyncio
from collections.abc import Callable

from faunadb.backup.archive_format import (
    ArchiveListing,
    Incarnation,
    archive_folder,
    gap_key,
    parse_listing,
)
from faunadb.backup.manifest import MANIFEST
from faunadb.backup.object_store import ObjectStore, StoreFailed
from faunadb.backup.verify import find_manifest
from faunadb.errors import Corrupt

INTERVAL_S = 3600.0


async def trim_periodically(
    objects: ObjectStore, cluster_id: str, log: Callable[..., None]
) -> None:
    """Trim once an hour; a store that is away or forbids it is tried again."""
    while True:
        try:
            removed = await asyncio.to_thread(trim, objects, cluster_id)
        except (Corrupt, StoreFailed) as problem:
            log("retention_failed", level="warning", error=str(problem))
        else:
            if removed:
                log("retention_applied", objects_removed=removed)
        await asyncio.sleep(INTERVAL_S)


def trim(objects: ObjectStore, cluster_id: str) -> int:
    """Remove what is not needed; return how many objects. Raises `Corrupt`, `StoreFailed`."""
    removed = 0
    keys = [stored.key for stored in objects.list(cluster_id)]
    for folder, index in _oldest_backups(objects, cluster_id, keys).items():
        listing = parse_listing(key for key in keys if key.startswith(f"{folder}/"))
        for key in _obsolete_keys(folder, listing, index):
            objects.delete(key)
            removed += 1
    return removed


def _oldest_backups(objects: ObjectStore, cluster_id: str, keys: list[str]) -> dict[str, int]:
    """Return the entry of the oldest complete backup for each folder of the archive."""
    oldest: dict[str, int] = {}
    for key in keys:
        match key.split("/")[-2:]:
            case [backup_id, name] if name == MANIFEST:
                manifest = find_manifest(objects, cluster_id, backup_id)
                if manifest is not None:
                    incarnation = Incarnation(manifest.incarnation, manifest.incarnation_salt)
                    folder = archive_folder(cluster_id, incarnation)
                    oldest[folder] = min(manifest.index, oldest.get(folder, manifest.index))
    return oldest


def _obsolete_keys(folder: str, listing: ArchiveListing, index: int) -> list[str]:
    """Return the objects that hold, or name as missing, only entries up to `index`."""
    obsolete = [(each.last, each.key) for each in listing.segments[:-1] if each.last <= index]
    obsolete += [(gap.last, gap_key(folder, gap)) for gap in listing.gaps if gap.last <= index]
    return [key for _, key in sorted(obsolete)]
