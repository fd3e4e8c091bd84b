"""The rules that give a new or rebuilt cluster its role before it accepts writes.

The identity keeps the newest role that any member has reported, and `settle_role` sends it to a
cluster that has lost it in a restore or a quorum recovery. A FaunaCluster without an identity has
only the evidence that earlier clusters with its name have left: in the store, in the identity
ConfigMap and on copied volumes. A store that a cluster has left is marked, because the role in it
is no longer kept current.

Invariant: `spec.standby` decides the role only if there is no evidence, or with consent.
"""

from collections.abc import Iterable
from functools import partial

from msgspec.structs import replace

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Action, Create, Delete, Job, PersistIdentity, SettleRole, names
from fauna_operator.model.api.cluster.role import ClusterRole, newest
from fauna_operator.model.api.cluster.status import LeftStore
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.consent import Subject
from fauna_operator.model.enums import Reason
from fauna_operator.model.problems import node_problem
from fauna_operator.model.results.jobs import SearchResult
from fauna_operator.render.backups import move_job
from fauna_operator.render.customize import SUPERSEDED, supersedes
from fauna_operator.render.stores import uses_store

UNREADABLE = "unreadable"  # the ID with which `faunadb` stands in for a damaged record of the role
NEW_STANDBY = ClusterRole("seed", is_primary=False)
MARK_ATTEMPTS_MAX = 7 * 24  # about a week, after which a store counts as gone


def settle_role(view: View) -> Outcome:
    """Send the leader a role that is newer than its own. This runs before `enable_writes`."""
    leader = view.observed.leader
    known = view.identity.cluster_role
    assert leader is not None, "an earlier rule stops the plan if this is missing"
    if known is None:
        return NOTHING
    is_open_standby = leader.open and leader.standby is not None
    if known.is_later_than(leader.cluster_role) and not (known.is_primary and is_open_standby):
        return Outcome((SettleRole(leader.member_id, known),))
    if not leader.open and (role := _independent_role(view, known)):
        return Outcome((SettleRole(leader.member_id, role),))
    if known.id == UNREADABLE:
        return Outcome.note(
            Reason.ROLE_NOT_CONFIRMED,
            "the cluster is read-only, because the latest record of its role in the backup store "
            "is damaged or fails authentication; if no other cluster is the primary, run kubectl "
            f"fauna standby promote {view.desired.name} --accept-data-loss --force",
        )
    return NOTHING


def _independent_role(view: View, role: ClusterRole) -> ClusterRole | None:
    """Return the role of a primary's copy outside the original's group, or None if it stays in it.

    Only a copy under the name in the fencing record is the same site, and has to obey that record.
    """
    if not (view.identity.backup_subpath and role.is_primary and role.group):
        return None
    if role.fencing and f"{role.fencing.site}/".startswith(f"{view.desired.fencing_site()}/"):
        return None
    return replace(role, changed_us=role.changed_us + 1, group="", fencing=None)


def initial_role(
    view: View, found: SearchResult, others: Iterable[ClusterRole] = (), *, is_rebuilt: bool
) -> ClusterRole | Outcome | None:
    """Return the role for a new identity, None for that of a new primary, or a request for consent.

    `found` is the result of the check of the store. A cluster `is_rebuilt` if it starts with the
    data of an earlier one, whose role it then keeps.
    """
    is_primary = view.desired.spec.standby is None
    latest = newest(found.role, view.observed.predecessor_role, *others)
    has_data = is_rebuilt or view.desired.spec.bootstrap.source is not None
    if latest is not None and not has_data:  # It shares nothing with the earlier cluster's group.
        latest = replace(latest, group="", fencing=None)
    # The ConfigMap makes up for an outdated role in the store, but not for outdated data.
    relies_on_store = found.source is not None or view.observed.predecessor_role is None
    is_outdated = found.has_moved and relies_on_store
    if is_outdated:
        doubt = (
            "an earlier cluster with this name changed to another backup store, so its role and "
            "data in this one may be outdated; to continue that cluster, name its latest store"
        )
    elif found.state == "failed":
        doubt = f"the role of an earlier cluster with this name is unknown: {found.detail}"
    elif latest is None:
        return _await_loss_consent(view, found) or (None if is_primary else NEW_STANDBY)
    elif latest == ClusterRole() and is_primary:
        return _await_loss_consent(view, found)
    # A primary that was never promoted has not had a standby's manifest, so it has been replaced.
    elif latest.is_primary == is_primary or (is_rebuilt and (latest.history or is_primary)):
        return _await_loss_consent(view, found) or latest
    else:
        was, change = ("primary", "remove") if latest.is_primary else ("standby", "set")
        doubt = (
            f"an earlier cluster with this name was a {was}; to keep that, {change} spec.standby"
        )
    is_known = found.state != "failed" and not is_outdated
    return _chosen_role(view, found, latest or ClusterRole(), doubt, is_known=is_known)


def _loss_terms(found: SearchResult) -> tuple[Loss, str]:
    """Return the known writes that the selected point leaves out, and a sentence about them."""
    if found.source is None or not found.loss:
        return Loss(), ""
    after = found.source.time
    return Loss(after), f"The earlier cluster's writes after {after} would be lost: {found.loss}."


def _await_loss_consent(view: View, found: SearchResult) -> Outcome | None:
    """Return the request for consent to leave out known writes, or None if none is due."""
    loss, terms = _loss_terms(found)
    if not terms:
        return None
    subject = Subject("restore", view.desired.uid, ("", "", 0), "", found.source)
    waiting = view.require_consent(subject, loss, terms, Reason.DATA_LOSS_NOT_CONFIRMED)
    return None if waiting == NOTHING else waiting


def _chosen_role(
    view: View, found: SearchResult, latest: ClusterRole, doubt: str, *, is_known: bool
) -> ClusterRole | Outcome:
    """Return the role that the spec asks for once that is confirmed. It outranks all evidence.

    The code also covers any loss of writes, because `spec.confirm` holds only one.
    """
    loss, terms = _loss_terms(found)
    is_primary = view.desired.spec.standby is None
    effect = "a primary, although another may be running" if is_primary else "a read-only standby"
    parameters = is_primary, is_known, latest.changed_us, loss
    subject = Subject("start", view.desired.uid, ("", "", 0), latest.id, parameters)
    question = f"{doubt}. The cluster would start as {effect}. {terms}".rstrip()
    waiting = view.require_consent(subject, loss, question, Reason.ROLE_NOT_CONFIRMED)
    if waiting != NOTHING:
        return waiting
    changed_us = max(round(view.now * 1e6), latest.changed_us + 1)
    role_id = view.observed.new_cluster_id[-16:]
    return replace(latest, id=role_id, is_primary=is_primary, changed_us=changed_us, history=())


def mark_left_store(view: View) -> Outcome:
    """Record in an earlier backup store that it no longer has the cluster's current role.

    An archiver of that store removes the marker whenever it starts. A Job therefore counts as an
    attempt only if it is created after the last such pod has gone.
    """
    if "backup" in view.template_errors:
        return NOTHING
    jobs = {job.name: job for job in view.observed.jobs}
    waiting = NOTHING
    for store in view.desired.accepted.left:
        job = jobs.get(names.move_job(view.desired, store.storage.address))
        folder = store.storage.below(view.identity.backup_subpath).as_dict
        pods = [pod for pod in view.observed.archiver_pods if uses_store(pod, folder)]
        if actions := _marking_steps(view, store, job, is_in_use=bool(pods)):
            return Outcome(actions)
        if pods and (problem := node_problem(pods[0], view.now)):
            waiting = Outcome.note(problem.reason, f"the previous store is in use by {problem}")
    return waiting


def _marking_steps(
    view: View, store: LeftStore, job: Job | None, *, is_in_use: bool
) -> tuple[Action, ...]:
    def replacing(*new: LeftStore) -> PersistIdentity:
        accepted = view.desired.accepted
        left = (*(each for each in accepted.left if each != store), *new)
        return PersistIdentity(replace(view.identity, accepted=replace(accepted, left=left)))

    wanted = move_job(view.images.workloads, view.identity, store.storage)
    if job is None:
        is_forbidden = view.policy.restrictions.store_error(store.storage)
        if is_forbidden or store.attempts >= MARK_ATTEMPTS_MAX:
            return (replacing(),)
        counted = replacing(replace(store, attempts=0 if is_in_use else store.attempts + 1))
        return counted, Create(wanted)
    if is_in_use:
        return (replacing(replace(store, attempts=0)),) if store.attempts else ()
    deletion = partial(Delete, "Job", job.name, job.uid, job.resource_version)
    if supersedes(wanted, job.blocked_hash):
        return deletion(SUPERSEDED), replacing(replace(store, attempts=0))
    if not store.attempts:
        return (deletion("an archiver may have removed its marker"),)
    return (deletion("it has ended"), replacing()) if job.state == "Complete" else ()
