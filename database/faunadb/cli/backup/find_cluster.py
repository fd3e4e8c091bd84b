"""The command `faunadb backup find-cluster`, which searches a store for a cluster's name."""

from contextlib import suppress

from faunadb.backup import replay
from faunadb.backup.archive_format import TargetUnreachable, describe_refused
from faunadb.backup.catalog import Catalog, read_catalog
from faunadb.backup.create import BackupContext
from faunadb.backup.restore_point import RestorePoint, RestoreQuery, select
from faunadb.backup.role_records import has_moved, recorded_role
from faunadb.backup.stores.object_store import Subfolder
from faunadb.cli.backup.namesakes import describe_namesakes, find_active, find_namesakes, folders_of
from faunadb.cli.backup.runner import require_manifest, run_command, without_keys
from faunadb.cli.backup.selection import select_readable
from faunadb.cli.backup.settings import FindSettings, StoreSettings, Values, parse_settings
from faunadb.cli.results import FoundSource, SearchResult
from faunadb.errors import Corrupt
from faunadb.model.role import Role, newest
from faunadb.model.times import format_micros


def run_find_cluster(values: Values) -> None:
    """Run `faunadb backup find-cluster` and exit."""
    options = parse_settings(FindSettings, values)
    name = options.cluster

    def find_role(context: BackupContext) -> SearchResult:
        role = role_of_name(context, options, name)
        if role is None:
            return SearchResult("absent")
        return SearchResult("found", role=role, has_moved=_name_has_moved(options, name))

    def find_data(context: BackupContext) -> SearchResult:
        keyless = without_keys(options)
        namesakes = find_namesakes(keyless, name)
        if not namesakes.timelines:
            return SearchResult("absent")
        found = describe_namesakes(namesakes)
        if not options.for_restore:
            return SearchResult("found", found)
        if active := find_active(keyless, namesakes, options.watch):
            return SearchResult("archiving", f"{found}; {active.folder} is still archiving")
        try:
            query = RestoreQuery(name, accept_data_loss=True)
            catalog = _authenticated(context, namesakes, query)
            point = select_readable(context, catalog, query)
            role = role_of_name(context, options, name) or Role()
            source = _as_source(context, point)
            moved = _name_has_moved(options, name)
            loss = _loss(catalog, name, point)
            return SearchResult("restorable", found, source, role, moved, loss)
        except (TargetUnreachable, Corrupt) as error:
            return SearchResult("failed", f"{found}, but cannot restore it: {error.detail}")

    run_command("find-cluster", options, find_role if options.role_only else find_data)


def _authenticated(context: BackupContext, namesakes: Catalog, query: RestoreQuery) -> Catalog:
    """Return what the keys confirm of the namesakes. Raises `TargetUnreachable` or `Corrupt`.

    A refused object that may be newer stops the restore, because its loss cannot be stated.
    """
    claimed = select(namesakes, query)
    ids = claimed.manifest.cluster_id, claimed.manifest.backup_id
    require_manifest(Subfolder(context.objects, claimed.subfolder), *ids)
    catalog = read_catalog(context.objects)
    timelines = tuple(each for each in catalog.timelines if each.cluster == query.cluster)
    if timelines and (doubts := catalog.doubts(timelines[-1])):
        raise Corrupt("not_authentic", describe_refused(doubts))
    folders = folders_of(namesakes, query.cluster) | {each.folder for each in namesakes.unusable}
    return Catalog(
        timelines,
        tuple(each for each in catalog.unusable if each.folder in folders),
        (),
        tuple(key for folder in sorted(folders) for key in catalog.refused_in(folder)),
    )


def _loss(catalog: Catalog, name: str, point: RestorePoint) -> str:
    """Return why `point`, which was read back, lacks writes that the store shows, or ""."""
    with suppress(TargetUnreachable):
        if select(catalog, RestoreQuery(name)).target == point.target:
            return ""
    last = format_micros(catalog.timelines[-1].last_ts)
    return "; ".join((f"the last transaction that the store shows is at {last}", *point.warnings))


def role_of_name(context: BackupContext, options: StoreSettings, name: str) -> Role | None:
    """Return the newest role of the clusters called `name`, or None if the store has none.

    A cluster that only unauthenticated objects give that name can demote, but never promote.
    """
    folders = claimed = folders_of(read_catalog(without_keys(options)), name)
    if options.encryption_key_dir:
        folders = folders_of(read_catalog(context.objects), name)
    roles = (recorded_role(context.objects, [folder]) for folder in claimed - folders)
    demotions = (role for role in roles if not role.is_primary)
    return (
        newest(recorded_role(context.objects, folders), *demotions) if folders | claimed else None
    )


def _name_has_moved(options: StoreSettings, name: str) -> bool:
    """Return whether the newest cluster called `name` has changed to another store."""
    objects = without_keys(options)
    folders = [each.folder for each in read_catalog(objects).timelines if each.cluster == name]
    return bool(folders) and has_moved(objects, folders[-1])


def _as_source(context: BackupContext, point: RestorePoint) -> FoundSource:
    """Return `point` as `status.bootstrapSource`. Raises `TargetUnreachable` or `Corrupt`."""
    objects = Subfolder(context.objects, point.subfolder)
    found = point.manifest
    plan = replay.make_plan(objects, found, point.target)
    end = replay.predict_end(plan, objects, context.progress)
    return FoundSource(
        cluster_id=found.cluster_id,
        backup_id=found.backup_id,
        index=end.index,
        time=format_micros(end.last_ts),
        subfolder=point.subfolder,
    )
