"""The copies of a cluster's role in its object store, from which a rebuild takes that role.

    {clusterID}/log/role-{changed_us:020d}.json
    {clusterID}/log/moved    the cluster has changed to another store, which has its later roles

A role is recorded before the segment or the manifest that holds it, and retention never removes a
record. A restore therefore finds the latest role, whatever time it restores. The role of a new
primary is not recorded. See safety rule 37 in `docs/internals/safety.md`.
"""

import re
import time
from collections.abc import Iterable

import msgspec

from faunadb.backup.manifest import LOG
from faunadb.backup.replay import CLOCK_LEAD_US_MAX
from faunadb.backup.stores.checked_reads import get_checked
from faunadb.backup.stores.object_store import REFUSED, ObjectStore
from faunadb.errors import Corrupt
from faunadb.model.role import Role, newest

RECORD_BYTES_MAX = 64 * 1024
UNREADABLE = "unreadable"  # the ID of the role that stands in for a record that cannot be read
_PREFIX = f"{LOG}/role-"
_MOVED = f"{LOG}/moved"
_KEY = re.compile(rf".*/{_PREFIX}([0-9]{{20}})\.json(?:{re.escape(REFUSED)})?")


def record_role(objects: ObjectStore, cluster_id: str, role: Role) -> None:
    """Store a copy of a cluster's role. Raises `StoreFailed`."""
    if role != Role():
        objects.put(f"{cluster_id}/{_PREFIX}{role.changed_us:020d}.json", msgspec.json.encode(role))


def recorded_role(objects: ObjectStore, folders: Iterable[str]) -> Role:
    """Return the newest role that the clusters in `folders` have recorded. Raises `StoreFailed`.

    A record that is damaged or fails authentication counts as a demotion just before its change. It
    therefore never makes a cluster writable, and any readable copy of that change overrides it.
    The time in its name may be forged, so it counts only up to the present.
    """
    roles = [Role()]
    for folder in folders:
        listed = objects.list(f"{folder}/{LOG}", f"{folder}/{_PREFIX}")
        records = [
            (int(found[1]), each.key) for each in listed if (found := _KEY.fullmatch(each.key))
        ]
        if records:
            roles.append(_read(objects, *max(records)))
    return newest(*roles)


def mark_moved(objects: ObjectStore, cluster_id: str) -> None:
    """Record that a cluster no longer keeps its role in this store. Raises `StoreFailed`."""
    objects.put(f"{cluster_id}/{_MOVED}", b"\n")


def has_moved(objects: ObjectStore, folder: str) -> bool:
    """Return whether a cluster has that marker, even a refused one. Raises `StoreFailed`."""
    marker = f"{folder}/{_MOVED}"
    listed = objects.list(f"{folder}/{LOG}", marker[:-1])
    return any(each.key.startswith(marker) for each in listed)


def mark_returned(objects: ObjectStore, cluster_id: str) -> None:
    """Remove the marker, once the store has the cluster's current role. Raises `StoreFailed`."""
    if has_moved(objects, cluster_id):
        objects.delete(f"{cluster_id}/{_MOVED}")


def _decode(block: memoryview) -> Role:
    try:
        return msgspec.json.decode(block, type=Role)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt("archive", f"a role record is unreadable: {error}") from error


def _read(objects: ObjectStore, changed_us: int, key: str) -> Role:
    try:
        role = get_checked(objects, key, RECORD_BYTES_MAX, _decode)
        if role.changed_us == changed_us:
            return role
    except Corrupt:
        pass
    changed_us = min(changed_us, time.time_ns() // 1000 + CLOCK_LEAD_US_MAX)
    return Role(UNREADABLE, is_primary=False, changed_us=max(changed_us - 1, 0))
