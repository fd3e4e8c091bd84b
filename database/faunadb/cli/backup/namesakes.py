"""The search of a store for namesakes, which are earlier clusters with the name of a new one.

The search uses no encryption key. The summary of an encrypted manifest has the cluster's name, so a
wrong key cannot hide a namesake, and other clusters in the store can have keys of their own.

Invariant: data whose cluster name cannot be read is never assumed to be another cluster's.
"""

import time

from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.catalog import Catalog, Timeline, read_catalog
from faunadb.backup.restore_point import describe_window
from faunadb.backup.stores.object_store import ObjectStore
from faunadb.model.times import format_micros

LISTED_MAX = 3  # the result must fit in a container's termination message


def find_namesakes(objects: ObjectStore, name: str) -> Catalog:
    """Return the part of the catalog that belongs to the clusters called `name`.

    Raises `StoreFailed`, or `TargetUnreachable` if the store holds data of an unknown cluster.
    """
    catalog = read_catalog(objects)
    known = {each.folder for each in catalog.timelines if each.cluster or each.first_backup_us}
    known |= {each.folder for each in catalog.unusable if not each.may_belong_to(name)}
    problems = {each.folder: "it has a log archive but no backup" for each in catalog.timelines}
    problems |= {
        each.folder: f"backup {each.backup_id} is {each.problem}"
        for each in catalog.unusable
        if not each.is_incomplete
    }
    if unknown := [f"{key} ({why})" for key, why in problems.items() if key not in known]:
        raise TargetUnreachable(
            "unknown_cluster",
            f"cluster {', '.join(unknown[:LISTED_MAX])} has no readable name and may be {name}",
        )
    timelines = tuple(each for each in catalog.timelines if each.cluster == name)
    folders = folders_of(catalog, name)
    # Parts without a manifest do not stop a new cluster, but they may be a newer namesake's.
    unusable = (u for u in catalog.unusable if u.folder in folders or u.folder not in known)
    return Catalog(timelines, tuple(unusable), ())


def folders_of(catalog: Catalog, name: str) -> set[str]:
    """Return the folders of the clusters called `name`."""
    return {each.folder for each in catalog.timelines if each.cluster == name}


def describe_namesakes(namesakes: Catalog) -> str:
    """Return the ID and the recoverable times of the newest namesake, and the number of others."""
    newest = namesakes.timelines[-1]
    if windows := newest.windows():
        facts = f"recoverable: {describe_window(windows[-1])}"
    else:
        facts = f"no usable backup; last known transaction: {format_micros(newest.last_ts)}"
    others = len({each.folder for each in namesakes.timelines}) - 1
    text = f"found the earlier cluster {newest.cluster} with ID {newest.folder} ({facts})"
    return text + (f" and {others} older with that name" if others else "")


def find_active(objects: ObjectStore, namesakes: Catalog, watch_s: float) -> Timeline | None:
    """Return a timeline of a namesake that advances within `watch_s` seconds, or None.

    Waiting for a change, unlike comparing a timestamp, does not depend on another clock.
    """
    if not any(each.archive_bytes for each in namesakes.timelines):
        return None
    time.sleep(watch_s)
    later = find_namesakes(objects, namesakes.timelines[-1].cluster)
    return next((each for each in later.timelines if each not in namesakes.timelines), None)
