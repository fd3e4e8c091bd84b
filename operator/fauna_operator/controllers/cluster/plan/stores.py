"""The rules for a store that `model/references.py` could not resolve, or that has changed."""

from msgspec.structs import replace

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import PersistIdentity
from fauna_operator.model.api.cluster.status import StoreMove, internal
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import store_hash
from fauna_operator.model.desired import LEFT_STORES_MAX
from fauna_operator.model.references import bootstrap_problem


def await_stores(view: View) -> Outcome:
    """Start no cluster without its stores, which hold its role, its fence and its earlier data.

    A cluster that has only lost its status finds its stores in another copy of its identity.
    """
    problem = view.desired.unresolved
    observed = view.observed
    on_volumes = (pvc.identity for pvc in observed.inventory.pvcs if pvc.is_own(view.desired.uid))
    copies = observed.status_identity, observed.config_map_identity, *on_volumes
    if problem is None or any(each is not None for each in copies):
        return NOTHING
    return Outcome.stop(problem.reason, problem.message)


def await_bootstrap_source(view: View) -> Outcome:
    """Wait for the backup to start from. A cluster that adopts volumes does not need it."""
    source = view.desired.spec.bootstrap.source
    if source is None or source.backup is not None:
        return NOTHING
    problem = bootstrap_problem(source)
    return Outcome.stop(problem.reason, problem.message)


def report_stores(view: View) -> Outcome:
    """Report a store that is not in effect. The cluster runs on."""
    if (problem := view.desired.unresolved) is None:
        return NOTHING
    kept = "Until then, the cluster keeps the store that it had for this purpose, if any"
    return Outcome.note(problem.reason, f"{problem.message}. {kept}")


def track_store_move(view: View) -> Outcome:
    """Record the backup stores that the cluster runs with, until the current one has caught up."""
    accepted = view.desired.accepted
    root = view.desired.root_storage
    move = accepted.move
    if move is None or root is None:
        return NOTHING
    if move.used[-1] != root.address:
        if (leader := view.observed.leader) is None:
            return NOTHING
        # Recoverable times are in cluster time, which is ahead of the clock after a restore.
        cluster_us = max(leader.txn_ts, leader.clock.time_us if leader.clock else 0)
        earlier = [each for each in move.used if each != root.address][-LEFT_STORES_MAX:]
        move = StoreMove((*earlier, root.address), max(view.now, cluster_us / 1e6))
    elif len(move.used) == 1 or _recoverable_until(view) >= move.since:
        move = None
    else:
        return NOTHING
    identity = replace(view.identity, accepted=replace(accepted, move=move))
    return Outcome((PersistIdentity(identity),))


def _recoverable_until(view: View) -> float:
    """Return the latest Unix time that the current store is known to restore, or 0."""
    status = view.observed.status
    storage = view.desired.spec.backup.storage
    checked = (internal(status).get("store") or {}).get("hash")
    time = (status.get("backup") or {}).get("lastRecoverableTime")
    return epoch(time) if time and checked == store_hash(view.identity.cluster_id, storage) else 0.0
