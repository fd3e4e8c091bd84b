"""Is a backup in its store what it should be? Read back, not believed.

    find_manifest   the commit point: without it there is no backup
    read_back       every part again: size and SHA-256
    base_pairs      every part again, unpacked; what restore reads
    missing_part    the listing alone: is everything there, and as large as it should be?
    discard         the manifest first: a backup that is half removed is none

House rules: the first damage is named with its object, the part, and both digests.
Trap: a folder without a manifest is a backup that did not finish; its parts mean nothing.
"""

from collections.abc import Iterator

from faunadb.backup.manifest import (
    MANIFEST,
    MANIFEST_BYTES_MAX,
    STORED_BYTES_MAX,
    Manifest,
    Part,
    backup_folder,
    decode_manifest,
)
from faunadb.backup.object_store import ObjectMissing, ObjectStore, StoreFailed
from faunadb.backup.parts import Pair, check_part, read_part
from faunadb.backup.progress import Progress
from faunadb.errors import Corrupt


def find_manifest(objects: ObjectStore, cluster_id: str, backup_id: str) -> Manifest | None:
    """Return a complete backup's manifest, None without one. Raises `Corrupt`, `StoreFailed`.

    "There is none" makes others remove what belongs to it, so a listing must say it as well: a
    proxy without a backend answers 404, too.
    """
    folder = backup_folder(cluster_id, backup_id)
    location = f"{folder}/{MANIFEST}"
    try:
        block = objects.get(location, MANIFEST_BYTES_MAX)
    except ObjectMissing as error:
        if any(stored.key == location for stored in objects.list(folder)):
            raise StoreFailed(f"{location} is listed and was not found") from error
        return None
    manifest = decode_manifest(block, location)
    if (manifest.cluster_id, manifest.backup_id) != (cluster_id, backup_id):
        raise Corrupt(
            "manifest",
            f"{location} is of backup {manifest.backup_id} of cluster {manifest.cluster_id}",
        )
    return manifest


def read_back(objects: ObjectStore, manifest: Manifest, progress: Progress) -> None:
    """Compare every part with the manifest. Raises `Corrupt` for the first that differs."""
    progress.stage("verify", manifest.stored_bytes(), parts=len(manifest.parts))
    folder = backup_folder(manifest.cluster_id, manifest.backup_id)
    for part in manifest.parts:
        check_part(part, _fetch(objects, folder, part), folder)
        progress.advance(part.stored_bytes)


def base_pairs(
    objects: ObjectStore, manifest: Manifest, progress: Progress
) -> Iterator[list[Pair]]:
    """Yield all pairs, sorted, in slices. Raises `Corrupt`, `StoreFailed`."""
    progress.stage("restore", manifest.stored_bytes(), parts=len(manifest.parts))
    folder = backup_folder(manifest.cluster_id, manifest.backup_id)
    for part in manifest.parts:
        yield from read_part(part, _fetch(objects, folder, part), folder)
        progress.advance(part.stored_bytes)


def missing_part(objects: ObjectStore, manifest: Manifest) -> Part | None:
    """Return the first part that is not listed with its size. Reads none."""
    folder = backup_folder(manifest.cluster_id, manifest.backup_id)
    listed = dict(objects.list(folder))
    for part in manifest.parts:
        if listed.get(f"{folder}/{part.name}") != part.stored_bytes:
            return part
    return None


def discard(objects: ObjectStore, cluster_id: str, backup_id: str) -> int:
    """Remove a backup, complete or not; return how many objects there were. May be repeated."""
    folder = backup_folder(cluster_id, backup_id)
    listed = [stored.key for stored in objects.list(folder)]
    for key in (f"{folder}/{MANIFEST}", *listed):
        objects.delete(key)
    return len(listed)


def discard_unfinished(objects: ObjectStore, cluster_id: str, backup_id: str) -> int:
    """Remove what an interrupted run left behind; return how many objects there were.

    Raises `StoreFailed` when another run has completed the backup meanwhile.
    """
    folder = backup_folder(cluster_id, backup_id)
    listed = [stored.key for stored in objects.list(folder)]
    if f"{folder}/{MANIFEST}" in listed:
        raise StoreFailed(f"{folder}/{MANIFEST} was just written by another run")
    for key in listed:
        objects.delete(key)
    return len(listed)


def _fetch(objects: ObjectStore, folder: str, part: Part) -> memoryview:
    try:
        return objects.get(f"{folder}/{part.name}", STORED_BYTES_MAX)
    except ObjectMissing:
        raise Corrupt(
            "backup",
            f"{folder}/{part.name} is missing: expected {part.stored_bytes} bytes"
            f" with SHA-256 {part.sha256}",
        ) from None
