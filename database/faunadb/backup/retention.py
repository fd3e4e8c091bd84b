"""Retention for backups, under the policy that is recorded in their manifests.

It reaches the backups of one cluster ID that no FaunaBackup stands for any more. A backup is first
marked as expired, which hides it from new restores. It is deleted `GRACE_S` later, so that a
restore which is already reading it can finish. Each run decides afresh, and removes the mark from a
backup that no longer expires.

Invariants:
- A backup without a policy, with the marker `KEEP`, or that cannot be restored is never deleted.
  A marker `KEEP` that fails authentication also protects it. Such a marker `EXPIRED` is ignored.
- Only usable runs of a schedule displace a backup, and only a verified run a verified backup. The
  latest backup and the latest verified one therefore stay.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from faunadb.backup.catalog import catalog_of
from faunadb.backup.manifest import EXPIRED, KEEP, MANIFEST, Manifest, Retention, backup_folder
from faunadb.backup.replay import parse_time
from faunadb.backup.stores.object_store import REFUSED, ObjectMissing, ObjectStore
from faunadb.backup.verify import discard
from faunadb.errors import Corrupt
from faunadb.model.times import format_micros

GRACE_S = 12 * 3600  # the default timeout of a restore
MARKER_BYTES_MAX = 64


def set_kept(objects: ObjectStore, cluster_id: str, backup_id: str, *, kept: bool) -> None:
    """Exempt a backup from retention, or end the exemption. Raises `StoreFailed`."""
    folder = backup_folder(cluster_id, backup_id)
    if kept:
        objects.put(f"{folder}/{KEEP}", b"\n")
    objects.delete(f"{folder}/{EXPIRED if kept else KEEP}")


def is_kept(keys: Collection[str], folder: str) -> bool:
    """Return whether the listed keys have a marker that exempts the backup in `folder`."""
    return f"{folder}/{KEEP}" in keys or f"{folder}/{KEEP}{REFUSED}" in keys


def expire(
    objects: ObjectStore, cluster_id: str, spared: Collection[str], now_s: float
) -> tuple[list[str], list[str]]:
    """Apply retention to all but the `spared` IDs, and return the marked and the deleted IDs.

    `now_s` is Unix time. Raises `StoreFailed`.
    """
    sizes = dict(objects.list(cluster_id))
    unmarked = ((key, size) for key, size in sizes.items() if not key.endswith(f"/{EXPIRED}"))
    timelines = catalog_of(objects, unmarked).timelines
    # The catalog also lists backups of which it could read only an unauthenticated summary.
    manifests = [each.manifest for line in timelines for each in line.backups if not each.key_id]
    due = {
        backup_id
        for backup_id in expired_backups(manifests, now_s)
        if backup_id not in spared and not is_kept(sizes, backup_folder(cluster_id, backup_id))
    }
    marked = []
    deleted = []
    for backup_id in sorted(due.union(_marked_backups(sizes))):
        folder = backup_folder(cluster_id, backup_id)
        marker = f"{folder}/{EXPIRED}"
        was_interrupted = f"{folder}/{MANIFEST}" not in sizes and backup_id not in spared
        try:
            since_s = _marked_since_s(objects, marker) if marker in sizes else None
        except ObjectMissing:
            continue  # Another process has deleted or kept the backup since the listing.
        if backup_id not in due and not was_interrupted:
            objects.delete(marker)
        elif since_s is not None and now_s - since_s >= GRACE_S:
            discard(objects, cluster_id, backup_id)
            deleted.append(backup_id)
        else:
            if since_s is None:
                objects.put(marker, format_micros(int(now_s * 1e6)).encode())
            marked.append(backup_id)
    return marked, deleted


def expired_backups(manifests: Sequence[Manifest], now_s: float) -> Iterator[str]:
    """Yield the IDs of the usable backups whose policy has run out at Unix time `now_s`.

    A scheduled backup must exceed both its own policy and that of its schedule's latest run. A base
    backup must exceed the latest policy of every schedule that has run since.
    """
    runs: dict[str, list[tuple[Retention, bool]]] = defaultdict(list)  # with "is verified"
    for each in manifests:
        if each.retention and each.retention.schedule and each.retention.run_s:
            runs[each.retention.schedule].append((each.retention, _is_verified(each)))
    for each in manifests:
        if not (own := each.retention):
            continue
        created_s = parse_time(each.created) / 1e6
        verdicts = []
        for schedule in [own.schedule] if own.schedule else list(runs):
            later = [run for run in runs[schedule] if run[0].run_s > (own.run_s or created_s)]
            if not later:
                continue
            latest = max((policy for policy, _ in later), key=lambda policy: policy.run_s)
            count = len({policy.run_s for policy, _ in later})
            verdicts.append(not _is_verified(each) or any(verified for _, verified in later))
            for policy in (own, latest) if own.schedule else (latest,):
                is_too_old = 0 < policy.max_age_s < now_s - created_s
                verdicts.append(count >= policy.keep_last or is_too_old)
        if verdicts and all(verdicts):
            yield each.backup_id


def _is_verified(manifest: Manifest) -> bool:
    return manifest.verified in ("checksum", "restore")


def _marked_backups(keys: Collection[str]) -> Iterator[str]:
    for key in keys:
        match key.split("/"):
            case [_, backup_id, name] if name == EXPIRED:
                yield backup_id


def _marked_since_s(objects: ObjectStore, marker: str) -> float | None:
    """Return the Unix time in a marker, or None if it is unreadable and has to be written again."""
    with suppress(Corrupt, ValueError):
        return parse_time(bytes(objects.get(marker, MARKER_BYTES_MAX)).decode()) / 1e6
    return None
