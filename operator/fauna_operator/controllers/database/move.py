"""The planner for a FaunaDatabase whose `spec.clusterRef` has changed. It performs no I/O.

A FaunaRestore has published a read-only copy of the read-only source. The steps that remain are:

1. Write keys for the target to the Secrets.
2. Disable the source, if its mode is unchanged. **This is the point of no return.**
3. Record the target in the status. Only then does `plan.py` apply `spec.mode` to it.

Invariants:
- The target is adopted only if it was restored from this source at its last change of mode, so it
  has every acknowledged write. One source passes to only one target.
- No step makes the source writable, or creates or deletes a database on either side.
- The Secrets return to the source if it is reopened before the point of no return.
- The write that records the target also records the source. A restore of the source's cluster
  undoes step 2 with all other data, and the cluster's controller repeats it before it enables
  writes. Where it cannot, as with members of 0.6.0, `with_sources_closed` does so afterwards.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from fauna_operator.controllers.database.model import (
    Action,
    Contents,
    Database,
    DisableAgain,
    DisableSource,
    FormerDatabase,
    Observation,
    Origin,
    Plan,
    RemoveFinalizer,
    RetainDatabase,
    SetMode,
)
from fauna_operator.controllers.database.plan import plan_keys, withdrawn_keys
from fauna_operator.model import Blocked
from fauna_operator.model.api.database import MOVE_SOURCES_MAX, MoveSource
from fauna_operator.model.api.units import epoch
from fauna_operator.model.enums import Reason

_STRICTNESS = "ReadWrite", "ReadOnly", "Disabled"


def plan_move(database: Database, source: Observation, target: Observation, now: float) -> Plan:
    """Return the next step of a move. `now` is in Unix seconds."""
    destination = database.spec.cluster_ref.name
    old = source.contents
    new = target.contents
    if database.has_finalizer:
        retain = RetainDatabase(f"it is being moved to FaunaCluster {destination}")
        return _in_source(database, retain if database.deleting else RemoveFinalizer())
    if not database.database_id:  # the resource has never had a database
        return Plan(cluster=destination)
    if old is None or old.id != database.database_id:
        return _in_source(database, _source_obstacle(database, source.unavailable))
    if old.departure is None:
        return _switch(database, source, old, target, now)
    if new is not None and new.id == old.departure.id:
        earlier = (each for each in database.moved_from if each.cluster != destination)
        left = (*earlier, MoveSource(database.cluster, old.id, old.departure.time))
        arrived = replace(_in_source(database), database_id=new.id, cluster=destination)
        return replace(arrived, moved_from=left[-MOVE_SOURCES_MAX:])
    why = f"the database has already moved to FaunaCluster {old.departure.cluster}"
    missing = Blocked(Reason.MOVE_BLOCKED, f"{why}, and {destination} does not have that copy")
    return _in_source(database, target.unavailable or missing)


def with_sources_closed(
    planned: Plan, database: Database, found: Mapping[MoveSource, FormerDatabase]
) -> Plan:
    """Add the steps that disable each former database whose mode is older than its move.

    A later mode is the choice of the cluster's owner, because no restore turns back cluster time.
    """
    actions, blockers = list(planned.actions), list(planned.blockers)
    for source, former in found.items():
        changed_at = former.mode_change_time
        is_undone = not changed_at or epoch(changed_at) < epoch(source.disabled_at)
        if former.id != source.database_id or not is_undone:
            continue
        if former.can_change:
            step = DisableSource(former.id, changed_at, database.cluster, database.database_id)
            actions.append(DisableAgain(source.cluster, step))
        else:
            message = (
                f"a restore has reopened the former database in {source.cluster}; it is disabled "
                "once that cluster accepts writes"
            )
            blockers.append(Blocked(Reason.CLUSTER_UNAVAILABLE, message))
    return replace(planned, actions=tuple(actions), blockers=tuple(blockers))


def _switch(
    database: Database, source: Observation, old: Contents, target: Observation, now: float
) -> Plan:
    """Return the next step before the point of no return."""
    destination = database.spec.cluster_ref.name
    new = target.contents
    if _STRICTNESS.index(database.spec.mode or old.mode) > _STRICTNESS.index(old.mode):
        return _in_source(database, SetMode(database.spec.mode))
    if old.mode != "ReadWrite" and target.unavailable is not None:
        # The Secrets may already have keys of the target, so only withdrawn keys are handled.
        return _in_source(database, *withdrawn_keys(database, old), target.unavailable)
    if new is None or not _is_result(new, old):
        blocker = target.unavailable or _not_restored(database, old)
        return _in_source(database, *_key_actions(database, source, old, now), blocker)
    if actions := _key_actions(database, target, new, now):
        return replace(_in_source(database), actions=actions, is_for_target=True)
    return _in_source(database, DisableSource(old.id, old.mode_change_time, destination, new.id))


def _in_source(database: Database, *steps: Action | Blocked) -> Plan:
    """Return a plan with which the resource stays with the source."""
    return Plan(
        tuple(step for step in steps if not isinstance(step, Blocked)),
        tuple(step for step in steps if isinstance(step, Blocked)),
        database_id=database.database_id,
        cluster=database.cluster,
        is_schema_held=database.is_schema_held,
    )


def _is_result(new: Contents, old: Contents) -> bool:
    origin = new.origin or Origin()
    is_current = (origin.source, origin.moved_at) == (old.id, old.mode_change_time)
    return is_current and old.mode != "ReadWrite" and new.departure is None


def _key_actions(
    database: Database, observed: Observation, contents: Contents, now: float
) -> tuple[Action, ...]:
    """Return the actions for the keys. A key that cannot be issued does not hold up the move."""
    steps = plan_keys(database, observed, contents, int(now))
    return tuple(step for step in steps if not isinstance(step, Blocked))


def _source_obstacle(database: Database, unavailable: Blocked | None) -> Blocked:
    cause = unavailable or Blocked(Reason.MOVE_BLOCKED, "it was deleted, renamed or replaced")
    message = (
        f"the move needs the database in FaunaCluster {database.cluster}: {cause.message}. If "
        "that cannot return, delete this resource, which keeps all data, and create it again"
    )
    return Blocked(cause.reason, message)


def _not_restored(database: Database, old: Contents) -> Blocked:
    destination = database.spec.cluster_ref.name
    advice = f"restore it there with source.readOnlySince {old.mode_change_time}"
    if old.mode == "ReadWrite":
        advice = "set spec.mode to ReadOnly, and then restore it there"
    message = (
        f"the database stays in FaunaCluster {database.cluster}, because {destination} has no copy "
        f"with all of its writes; {advice}, or change spec.clusterRef back"
    )
    return Blocked(Reason.MOVE_BLOCKED, message)
