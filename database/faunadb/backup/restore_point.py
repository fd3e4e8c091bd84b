"""Selection of a backup and a replay target from a cluster name and "latest" or a time.

`select` is a pure function of the catalog. It never substitutes another point for the one that was
requested. If the request is ambiguous or out of reach, the error lists what the store does hold.

- "latest" is the end of the newest timeline. An abandoned timeline is never used in its place.
- "latest" leaves out writes that the store shows only if the query allows data loss.
- A time selects the timeline that was current at that time, even if it was abandoned later.
- A time from a clock is converted to that timeline's cluster time (`model/clock_leads.py`).
- Among backups that reach the same point, a verified one is preferred, and then the newest.
"""

from collections.abc import Sequence
from typing import NamedTuple

from faunadb.backup.archive_format import TargetUnreachable, describe_refused
from faunadb.backup.catalog import Backup, Catalog, Timeline, began_us
from faunadb.backup.manifest import LOG, Manifest
from faunadb.backup.replay import LATER_TIME_ADVICE, Target, parse_time
from faunadb.model.clock_leads import AmbiguousTime, Samples, cluster_time, timestamp_range
from faunadb.model.times import format_micros

# Transaction times run ahead of the clock for a while after a restore. A timeline counts as
# concurrent with its successor only if its transactions continue for longer than this.
OVERLAP_US_MAX = 600_000_000
CLOCK_LEAD_DURATION_US = 4_200_000_000  # how long they run ahead after three restores in a row
RECENT_US_MAX = 60_000_000  # a working archiver extends the window every few seconds
LISTED_MAX = 6  # items in one message, which must fit in a container's termination message


class RestoreQuery(NamedTuple):
    """What to restore. Empty fields match everything, and an empty target means the latest point.

    `cluster` is "name" or "namespace/name". `preferred_cluster` decides if several names match.
    """

    cluster: str = ""
    cluster_id: str = ""
    incarnation: int = 0
    backup_id: str = ""
    target: Target = Target()
    replays: bool = True  # if False, an empty target means the backup alone
    preferred_cluster: str = ""
    accept_data_loss: bool = False  # whether the latest point may leave out known writes


class RestorePoint(NamedTuple):
    """A backup, the target to replay to, and what the user should know about the choice."""

    manifest: Manifest
    target: Target
    warnings: tuple[str, ...] = ()
    subfolder: str = ""  # the folder of the store that holds the backup, if it is a copy's


def select(catalog: Catalog, query: RestoreQuery, now_us: int = 0) -> RestorePoint:
    """Return the point that `query` describes. Raises `TargetUnreachable`.

    With `now_us`, a latest point that is not recent gets a warning.
    """
    timelines = _matching_timelines(catalog, query)
    if query.target.ts_us is not None:
        backup, target, warnings = _at_given_time(catalog, timelines, query, query.target.ts_us)
    elif query.target.index is None and not query.replays:
        backup, target, warnings = _in_newest(timelines, query)[0], Target(), []
    else:
        backup, target = _in_newest(timelines, query)
        warnings = []
        if query.target.index is None:
            _check_no_later_cluster(catalog, timelines[-1], query)
            _check_consent(catalog, timelines[-1], backup, query)
            warnings = _latest_warnings(catalog, timelines, backup) + _age_warnings(backup, now_us)
    if refused := _refusal_warning(catalog, timelines, query):
        warnings.append(refused)
    found = _label(timelines[0])
    preferred = query.preferred_cluster
    if found not in (query.cluster, preferred) and preferred.endswith(f"/{query.cluster}"):
        warnings.append(
            f"the data is that of {found}, because the store has no usable backup of {preferred}"
        )
    if backup.manifest.verified == "none":
        warnings.append(f"backup {backup.manifest.backup_id} was not verified when it was taken")
    subfolder = next(each.subfolder for each in timelines if backup in each.backups)
    if subfolder:
        warnings.append(f"the data is that of a cluster started from copied volumes, {subfolder}")
    return RestorePoint(backup.manifest, target, tuple(warnings), subfolder)


def backup_for_latest(backups: Sequence[Backup]) -> Backup:
    """Return the backup of a timeline from which its latest point is restored."""
    return max(backups, key=lambda each: (each.last_index, _preference(each)))


def converted(clocks: Samples, wall_us: int) -> int:
    """Return the cluster time at a time from a clock. Raises `TargetUnreachable`."""
    try:
        return cluster_time(clocks, wall_us)
    except AmbiguousTime as error:
        raise TargetUnreachable(
            "ambiguous_time", str(error), is_transient=error.is_transient
        ) from None


def clock_warnings(manifests: Sequence[Manifest], wall_us: int, ts_us: int) -> list[str]:
    """Return a warning if a time from a clock was converted, or may lie in an unrecorded lead."""
    if ts_us != wall_us:
        wall, ts = format_micros(wall_us), format_micros(ts_us)
        return [f"cluster time was ahead when the clocks showed {wall}, so the target is {ts}"]
    followed_restore = any(
        ts_us < parse_time(each.created) + CLOCK_LEAD_DURATION_US
        for each in manifests
        if each.incarnation > 1 and not each.open_for_clients and not each.clock
    )
    text = (
        "the target is soon after an earlier restore, when cluster time may have been ahead of the"
        " wall clock by up to 80 s for each restore; a time from a clock selects a state that is"
        " older by that much, so use a transaction time, such as a document's ts"
    )
    return [text] if followed_restore else []


def has_name(timeline: Timeline, name: str) -> bool:
    """Return whether `name`, with or without a namespace, refers to a timeline's cluster."""
    return is_named(timeline.cluster, name)


def is_named(cluster: str, name: str) -> bool:
    """Return whether `name`, with or without a namespace, refers to `cluster`. "" always does."""
    return name in ("", cluster, cluster.rpartition("/")[2])


def describe_window(window: tuple[int, int]) -> str:
    """Format a recoverable time range, which may be a single point."""
    return " to ".join(map(format_micros, dict.fromkeys(window)))


def describe_times(timelines: Sequence[Timeline]) -> str:
    """Return a clause that lists the recoverable times of one cluster's timelines."""
    windows = [describe_window(window) for each in timelines for window in each.windows()]
    return f"the recoverable times of {_label(timelines[0])} are {_listed(windows) or 'none'}"


def _matching_timelines(catalog: Catalog, query: RestoreQuery) -> list[Timeline]:
    """Return the timelines of the one cluster name that matches, oldest first."""
    found = [
        each
        for each in catalog.timelines
        if has_name(each, query.cluster)
        and query.cluster_id in ("", each.folder)  # an ID means the original, not its copies
        and query.incarnation in (0, each.incarnation.number)
        and (not query.backup_id or _candidates(each, query))
    ]
    # A cluster whose backups are all damaged still counts, so that no namesake takes its place. So
    # does the preferred one, if only its archive is left.
    names = sorted({_label(each) for each in found if each.first_backup_us})
    if query.preferred_cluster and any(each.cluster == query.preferred_cluster for each in found):
        names = [query.preferred_cluster]
    if not any(each.backups for each in found):
        raise TargetUnreachable("no_match", _nothing_found(catalog, query))
    if len(names) > 1 and query.preferred_cluster not in names:
        raise TargetUnreachable(
            "ambiguous_cluster",
            f"the store has backups of several matching clusters: {_listed(names)};"
            " name one of them",
        )
    name = names[0] if len(names) == 1 else query.preferred_cluster
    return [each for each in found if _label(each) == name]


def _nothing_found(catalog: Catalog, query: RestoreQuery) -> str:
    wanted = f"the object store has no usable backup {query.backup_id}".rstrip()
    if cluster := " with ID ".join(filter(None, (query.cluster, query.cluster_id))):
        wanted += f" of cluster {cluster}"
    if query.incarnation:
        wanted += f" in incarnation {query.incarnation}"
    names = sorted({_label(each) for each in catalog.timelines if each.backups})
    unusable = [f"{each.backup_id} ({each.problem})" for each in catalog.unusable]
    backups = [
        each
        for timeline in catalog.timelines
        if query.backup_id and has_name(timeline, query.cluster)
        for each in timeline.backups
    ]
    facts = (
        ("it has backups of", names),
        ("the usable backup IDs are", [each.manifest.backup_id for each in backups]),
        ("it has backups under the prefix", catalog.other_prefixes),
        ("unusable backups:", unusable),
    )
    details = [f"{text} {_listed(items)}" for text, items in facts if items]
    return "; ".join([wanted, *(details or ["check the bucket and the prefix"])])


def _in_newest(timelines: Sequence[Timeline], query: RestoreQuery) -> tuple[Backup, Target]:
    """Select the end of the newest timeline, or the requested log index in it."""
    newest, index = timelines[-1], query.target.index
    for earlier in (each for each in timelines[:-1] if each.backups and newest.backups):
        active_us = max(earlier.last_ts - OVERLAP_US_MAX, *(b.created_us for b in earlier.backups))
        if active_us > began_us(newest):
            raise _concurrent((earlier, newest))
    backups = _candidates(newest, query)
    if not backups:
        raise TargetUnreachable(
            "no_backup",
            f"{_describe(newest)} is the newest but has no usable backup, so its"
            f" latest state cannot be restored; {describe_times(timelines)}",
            is_transient=True,  # its first backup may be running
        )
    if index is None:
        best = backup_for_latest(backups)
        return best, Target(index=best.last_index)
    reaching = [each for each in backups if each.manifest.index <= index <= each.last_index]
    if not reaching:
        ranges = [f"{each.manifest.index} to {each.last_index}" for each in backups]
        earlier_ends = [each for each in backups if each.last_index < index]
        limit = max(earlier_ends, key=lambda each: each.last_index).limit if earlier_ends else ""
        raise TargetUnreachable(
            "not_recoverable",
            f"entry {index} of {_describe(newest)} cannot be restored;"
            f" the recoverable entries are {_listed(ranges)}; {limit}".removesuffix("; "),
            is_transient=earlier_ends == backups and not limit,
        )
    return max(reaching, key=_preference), query.target


def _check_no_later_cluster(catalog: Catalog, newest: Timeline, query: RestoreQuery) -> None:
    """Raise `TargetUnreachable` if a cluster whose name is unreadable may be the newest."""
    if query.cluster_id or query.backup_id:
        return
    known = {each.folder for each in catalog.timelines if each.first_backup_us}
    names = {(each.folder, each.cluster) for each in catalog.timelines}
    names |= {(each.folder, each.claimed_cluster) for each in catalog.unusable}
    names |= {(folder, "") for folder in catalog.refused_archives()}
    # Parts or an archive prove that a cluster existed, even if all its manifests were deleted.
    unknown = {folder for folder, _ in names} - known
    unknown -= {folder for folder, name in names if name not in ("", newest.cluster)}
    unknown -= {each.folder for each in catalog.unusable if not each.may_belong_to(newest.cluster)}
    for folder in sorted(unknown):
        last_ts = max((t.last_ts for t in catalog.timelines if t.folder == folder), default=0)
        if not 0 < last_ts < newest.last_ts:
            raise TargetUnreachable(
                "ambiguous_cluster",
                f"no manifest of cluster {folder} can be read, so it may be a newer cluster named"
                f" {_label(newest)}; to restore cluster {newest.folder} regardless, specify its ID"
                " with --from-cluster-id (clusterID in a manifest)",
            )


def _check_consent(catalog: Catalog, newest: Timeline, backup: Backup, query: RestoreQuery) -> None:
    """Raise `TargetUnreachable` if the latest point may leave out writes without consent."""
    causes = [backup.limit] if backup.limit else []
    if newest.last_ts > backup.last_ts:
        causes.append(f"the store has writes until {format_micros(newest.last_ts)}")
    causes += [
        f"backup {each.backup_id} may hold later writes, but is unusable ({each.problem})"
        for each in catalog.unusable
        if each.folder == newest.folder and not query.backup_id
        if each.has_unread_manifest or each.last_ts > backup.last_ts
    ]
    if doubts := catalog.doubts(newest):
        causes.append(f"{describe_refused(doubts)}, so it is unknown whether there are any")
    if causes and not query.accept_data_loss:
        raise TargetUnreachable(
            "data_loss",
            f"the last time that can be restored is {format_micros(backup.last_ts)}, and later"
            f" writes would be lost: {_listed(causes)}; to restore to that time, add"
            " --accept-data-loss (acceptDataLoss in a manifest)",
        )


def _at_given_time(
    catalog: Catalog, timelines: Sequence[Timeline], query: RestoreQuery, given_us: int
) -> tuple[Backup, Target, list[str]]:
    if not query.target.is_from_clock:
        return *_at_time(catalog, timelines, query, given_us), []
    began = [each for each in timelines if each.clocks and each.clocks[0].wall_us <= given_us]
    ahead = [each for each in began if timestamp_range(each.clocks, given_us)]
    # The timestamps of an abandoned timeline extend beyond the time at which the next one began.
    ended = [t for t in ahead if t is not began[-1] and t.clocks[-1].wall_us <= given_us]
    ts_us = given_us
    if current := [each for each in ahead if each not in ended]:
        ts_us, timelines = converted(current[-1].clocks, given_us), began
    timelines = [each for each in timelines if each not in ended]
    backup, target = _at_time(catalog, timelines, query, ts_us)
    timeline = next(each for each in timelines if backup in each.backups)
    return backup, target, clock_warnings([b.manifest for b in timeline.backups], given_us, ts_us)


def _at_time(
    catalog: Catalog, timelines: Sequence[Timeline], query: RestoreQuery, ts_us: int
) -> tuple[Backup, Target]:
    reaching = [
        (timeline, backup)
        for timeline in timelines
        for backup in _candidates(timeline, query)
        if backup.from_us <= ts_us <= backup.to_us
    ]
    if not reaching:
        raise _unreachable_time(catalog, timelines, query, ts_us)
    # A cluster that was restored from another starts with that one's last transaction.
    owners = [each for each in timelines if any(each is timeline for timeline, _ in reaching)]
    concurrent = [each for each in owners[1:] if began_us(each) < ts_us - OVERLAP_US_MAX]
    if concurrent:
        raise _concurrent((owners[0], concurrent[0]))
    best = max((each for owner, each in reaching if owner is owners[0]), key=_preference)
    if ts_us <= best.last_ts:
        return best, Target(ts_us=ts_us)
    # A refused segment adds nothing to the window, although `last_index` includes it.
    return best, Target(ts_us=best.last_ts) if best.refusal else Target(index=best.last_index)


def _unreachable_time(
    catalog: Catalog, timelines: Sequence[Timeline], query: RestoreQuery, ts_us: int
) -> TargetUnreachable:
    """Return the error for a time outside all windows, with what ends the window before it."""
    backups = [each for timeline in timelines for each in _candidates(timeline, query)]
    earlier = [each for each in backups if each.to_us < ts_us]
    before = max(earlier, key=lambda each: (each.to_us, each.last_index), default=None)
    folders = {each.folder for each in timelines}
    lost = [
        each
        for each in catalog.unusable
        if each.folder in folders and query.backup_id in ("", each.backup_id)
        if each.has_unread_manifest or (before.to_us if before else 0) < each.last_ts <= ts_us
    ]
    limit = before.limit if before else ""
    refusals = [each.refusal for one in timelines for each in one.backups if each.refusal]
    may_arrive = len(earlier) == len(backups) and not limit
    is_explained = refusals or any(each.last_ts == ts_us for each in lost)
    facts = [
        f"{format_micros(ts_us)} cannot be restored",
        describe_times(timelines),
        limit,
        *refusals[-1:],
        *(f"backup {each.backup_id} is {each.problem}" for each in lost[-1:]),
        LATER_TIME_ADVICE if may_arrive and not is_explained else "",
    ]
    detail = "; ".join(filter(None, facts))
    return TargetUnreachable("not_recoverable", detail, is_transient=may_arrive)


def _latest_warnings(catalog: Catalog, timelines: Sequence[Timeline], backup: Backup) -> list[str]:
    """Return the reasons that the latest recoverable point may not be the data that is wanted."""
    folder = timelines[-1].folder
    warnings = [backup.limit] if backup.limit else []
    newest = max(each.incarnation.number for each in catalog.timelines if each.folder == folder)
    if newest > backup.manifest.incarnation:
        warnings.append(
            f"{_describe(timelines[-1])} was replaced by incarnation {newest},"
            " whose writes are not restored"
        )
    earlier = {each.folder: each.last_ts for each in timelines if each.folder != folder}
    if earlier:
        ends = [f"{key} until {format_micros(last_ts)}" for key, last_ts in earlier.items()]
        warnings.append(f"earlier clusters had the same name: {_listed(ends)}")
    if skipped := [each.backup_id for each in catalog.unusable if each.folder == folder]:
        warnings.append(f"incomplete or damaged backups were skipped: {_listed(skipped)}")
    return warnings


def _age_warnings(backup: Backup, now_us: int) -> list[str]:
    """Return a warning if the window ends early. A stalled archive looks like a stopped cluster."""
    text = (
        f"the recoverable data ends at {format_micros(backup.to_us)}; if the source accepted writes"
        " after that time, they are not restored"
    )
    return [text] if now_us - backup.to_us > RECENT_US_MAX else []


def _refusal_warning(catalog: Catalog, timelines: Sequence[Timeline], query: RestoreQuery) -> str:
    """Return a warning about the objects that failed authentication, or "" if none is relevant."""
    folders = sorted({each.folder for each in timelines})
    if query.backup_id:
        folders = [f"{folder}/{name}" for folder in folders for name in (LOG, query.backup_id)]
    keys = [key for folder in folders for key in catalog.refused_in(folder)]
    return describe_refused(keys) if keys else ""


def _candidates(timeline: Timeline, query: RestoreQuery) -> list[Backup]:
    return [each for each in timeline.backups if query.backup_id in ("", each.manifest.backup_id)]


def _preference(backup: Backup) -> tuple[bool, int, int]:
    return backup.manifest.verified != "none", backup.manifest.index, backup.created_us


def _concurrent(timelines: Sequence[Timeline]) -> TargetUnreachable:
    advice = "specify the cluster ID and the incarnation"
    if copies := [each.subfolder for each in timelines if each.subfolder]:
        advice = (
            f"to restore a copy, add {' or '.join(copies)} to the store's prefix;"
            " to restore the original, specify its cluster ID"
        )
    return TargetUnreachable(
        "ambiguous_cluster",
        f"two clusters named {_label(timelines[0])} were running at the same time:"
        f" {' and '.join(map(_describe, timelines))}; {advice}",
    )


def _label(timeline: Timeline) -> str:
    return timeline.cluster or timeline.folder


def _describe(timeline: Timeline) -> str:
    return f"incarnation {timeline.incarnation.number} of cluster {timeline.folder}"


def _listed(items: Sequence[str]) -> str:
    """Join the last `LISTED_MAX` items."""
    omitted = len(items) - LISTED_MAX
    return ", ".join(items[-LISTED_MAX:]) + (f" and {omitted} more" if omitted > 0 else "")
