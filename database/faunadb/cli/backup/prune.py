"""The implementation of `faunadb backup prune`, which deletes all data of one cluster ID.

Invariants:
- Only objects in the one folder are deleted. A copy in a subfolder is a cluster of its own.
- All manifests are deleted before any part or segment, oldest first. After an interruption, every
  backup that is still listed can be restored, and the latest point is either unchanged or gone.

Note: the store does not show whether a cluster exists, only whether it has written recently.
"""

import re
from collections import Counter
from collections.abc import Iterable

from faunadb.backup.catalog import Timeline, catalog_of
from faunadb.backup.manifest import MANIFEST, backup_folder
from faunadb.backup.stores.object_store import ObjectStore, StoredObject, Subfolder
from faunadb.cli.results import PruneResult
from faunadb.model.times import format_micros

CLUSTER_FOLDER = re.compile(r"(?:(copy-[0-9a-f]{8})/)?([0-9a-f]{32})")


class PruneRefused(Exception):
    """The folder is empty or still in use. The message is shown to the user."""

    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason
        self.detail = detail


def folder_sizes(listed: Iterable[StoredObject]) -> dict[str, int]:
    """Return the stored bytes in each cluster's folder, including those of unusable backups."""
    sizes = Counter[str]()
    for stored in listed:
        if (found := CLUSTER_FOLDER.match(stored.key)) and stored.key.startswith(f"{found[0]}/"):
            sizes[found[0]] += stored.size_bytes
    return dict(sizes)


def prune(store: ObjectStore, folder: str, *, active_after_us: int, dry_run: bool) -> PruneResult:
    """Delete a cluster's `folder`, which matches `CLUSTER_FOLDER`, and describe its contents.

    Raises `PruneRefused` if it is empty or has data from after `active_after_us`, or `StoreFailed`.
    """
    subfolder, _, cluster_id = folder.rpartition("/")
    objects = Subfolder(store, subfolder)
    sizes = dict(objects.list(cluster_id))
    if not sizes:
        raise PruneRefused("no_match", f"the store has no data of {folder}; list its backups")
    timelines = catalog_of(objects, sizes.items()).timelines
    active_us = max(map(_last_active_us, timelines), default=0)
    if active_us > active_after_us:
        raise PruneRefused(
            "cluster_active",
            f"cluster {folder} archived or backed up data at {format_micros(active_us)}, so it may "
            "still be running; if it is gone, try again later or lower --min-idle",
        )
    created_us = {
        f"{backup_folder(cluster_id, backup.manifest.backup_id)}/{MANIFEST}": backup.created_us
        for timeline in timelines
        for backup in timeline.backups
    }
    if not dry_run:
        order = lambda key: (not key.endswith(f"/{MANIFEST}"), created_us.get(key, 0), key)  # noqa: E731
        for key in sorted(sizes, key=order):
            objects.delete(key)
        if written := next(iter(objects.list(cluster_id)), None):
            raise PruneRefused(
                "cluster_active",
                f"the earlier data of {folder} is deleted, but {written.key} was written "
                "meanwhile; if the cluster is still in use, take a backup of it now",
            )
    return PruneResult(
        dry_run=dry_run,
        folder=folder,
        cluster=next((each.cluster for each in timelines if each.cluster), ""),
        backups=len(created_us),
        objects=len(sizes),
        stored_bytes=sum(sizes.values()),
        last_active=format_micros(active_us) if active_us else "",
    )


def _last_active_us(timeline: Timeline) -> int:
    backups = (max(each.created_us, each.to_us) for each in timeline.backups)
    return max([timeline.last_ts, timeline.read_point_us, timeline.first_backup_us, *backups])
