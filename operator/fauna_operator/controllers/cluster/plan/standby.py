"""The rules that demote, promote and reseed a cluster. `../role.py` describes their requests.

Invariants:
- A standby becomes writable only through a confirmed `spec.standby.promote`. Removing
  `spec.standby` does not promote it.
- A cluster that was promoted is demoted only through a confirmed `spec.standby.demote`, so a
  manifest from before the promotion neither stops its writes nor replaces its data.
- A standby with writes of its own is reseeded only on a confirmed request that discards them.
- A promotion that has to wait does not hold up the later rules.
"""

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.role import confirmed_promotion, replaying
from fauna_operator.model import Blocked, Create, Delete, DemoteCluster, PromoteCluster
from fauna_operator.model.api.cluster_data import Promote
from fauna_operator.model.dates import epoch
from fauna_operator.model.enums import Reason, ReplayReason
from fauna_operator.model.names import STANDBY
from fauna_operator.model.restores import TERMINAL_PHASES
from fauna_operator.render.restores import reseed_restore

PENDING_RETRY_S, REFUSED_RETRY_S = 0.5, 15.0  # between two requests for the same promotion
GAP_S_MIN = 60.0  # a gap must last this long, because a store may list new objects late
RESEED_RETRY_S = 300.0


def change_role(view: View) -> Outcome:
    """Demote or promote the cluster. This runs before `enable_writes` opens it."""
    leader = view.observed.leader
    assert leader is not None, "an earlier rule stops the plan if this is missing"
    if leader.standby is None:
        if view.role.role == STANDBY:
            return Outcome((DemoteCluster(leader.member_id),))
        return _demote_primary(view, leader.member_id, is_open=leader.open)
    request = confirmed_promotion(view.desired, view.role)
    if request is None:
        return _report_unmet_spec(view)
    if not leader.open:
        return Outcome.note(Reason.PROMOTION_PENDING, "waiting for the voters to join")
    return _promote(view, leader.member_id, request)


def _demote_primary(view: View, leader: int, *, is_open: bool) -> Outcome:
    standby, role = view.desired.spec.standby, view.role
    if standby is None:
        return NOTHING
    if standby.demote is None or not role.is_confirmed(standby.demote.confirm):
        if standby.promote is not None:
            return NOTHING
        if role.promotion is not None:
            return Outcome.note(
                Reason.DEMOTION_NOT_CONFIRMED,
                f"the cluster was promoted at {role.promotion.time} and remains writable; remove "
                "spec.standby or, to demote it, set spec.standby.demote.confirm to "
                f"{role.confirmation_code}",
            )
    if is_open and not view.desired.spec.backup.archive.enabled:
        return Outcome.note(
            Reason.DEMOTION_REFUSED,
            "the cluster remains writable, because no standby could receive its last writes; "
            "enable spec.backup.archive, or remove spec.standby",
        )
    return Outcome((DemoteCluster(leader),))


def _promote(view: View, leader: int, request: Promote) -> Outcome:
    """Send the request, and repeat it after a pause in which the later rules run."""
    response, action = view.observed.promotion_response, PromoteCluster(leader, request)
    if response is None or response.request != request:
        return Outcome((action,))
    reason = Reason.PROMOTION_PENDING if response.is_pending else Reason.PROMOTION_REFUSED
    is_due = response.age_s >= (PENDING_RETRY_S if response.is_pending else REFUSED_RETRY_S)
    return Outcome((action,) if is_due else (), (Blocked(reason, response.message),))


def _report_unmet_spec(view: View) -> Outcome:
    """Report why a standby that is not being promoted does not match its spec."""
    spec, role = view.desired.spec, view.role
    if spec.standby is None or spec.standby.promote is not None:
        cause = (
            "spec.standby.promote is not meant for it" if spec.standby else "it was not promoted"
        )
        return Outcome.note(
            Reason.PROMOTION_NOT_CONFIRMED,
            f"the cluster remains a standby, because {cause}; to make it writable, run kubectl "
            f"fauna promote {view.desired.name}, or set spec.standby.promote with confirm: "
            f"{role.confirmation_code}",
        )
    if role.awaits_token and spec.backup.archive.enabled:
        why = "the cluster is demoted; its token is published when its last entry is archived"
        return Outcome.note(Reason.ARCHIVING_DEMOTION, why)
    status, reason, message = replaying(view.desired, view.observed)
    is_expected = reason == Reason.NO_SOURCE or (
        reason == ReplayReason.WAITING_FOR_SOURCE and not role.follows_source
    )
    return NOTHING if status == "True" or is_expected else Outcome.note(reason, message)


def reseed(view: View) -> Outcome:
    """Create the FaunaRestore that replaces a standby's data. This needs no leader."""
    standby, role = view.desired.spec.standby, view.role
    if standby is None or role.role != STANDBY or standby.source is None:
        return NOTHING
    is_requested = role.is_confirmed(standby.reseed.confirm)
    if not may_reseed(view):
        why = (
            "the standby is not reseeded while it is being promoted, or while it has writes of its "
            "own; to discard these, set spec.standby.reseed.discardWrites to true"
        )
        return Outcome.note(Reason.RESEED_REFUSED, why) if is_requested else NOTHING
    if not is_requested and view.observed.replay_gap_s < GAP_S_MIN:
        return NOTHING
    return _run_reseed(view)


def _run_reseed(view: View) -> Outcome:
    request = view.observed.reseed
    if request is None:
        return Outcome((Create(reseed_restore(view.desired, view.identity)),))
    status = request.status
    if status.phase not in TERMINAL_PHASES:
        return Outcome.note(Reason.RESEEDING, f"FaunaRestore {request.name}: {status.message}")
    # An attempt that has allocated a member leaves a volume behind, so it is not repeated.
    if status.member or view.now - epoch(status.completed_at) < RESEED_RETRY_S:
        why = f"FaunaRestore {request.name} failed; delete it to try again: {status.message}"
        return Outcome.note(Reason.RESEED_FAILED, why)
    version = request.resource["metadata"]["resourceVersion"]
    return Outcome((Delete("FaunaRestore", request.name, request.uid, version, "retrying"),))


def may_reseed(view: View) -> bool:
    """Return whether the spec allows a reseed now. It is checked again before members stop."""
    if (standby := view.desired.spec.standby) is None or not _may_follow(view):
        return False
    if view.role.is_confirmed(standby.reseed.confirm):
        return view.role.follows_source or standby.reseed.discard_writes
    return view.role.follows_source and standby.reseed.after_gap


def is_copy_of_source(view: View) -> bool:
    """Return whether the source has all of this cluster's data, so that a seed loses nothing."""
    return _may_follow(view) and view.role.follows_source


def _may_follow(view: View) -> bool:
    """A confirmed promotion rules this out, because it may have happened unobserved."""
    is_standby = view.role.role == STANDBY and view.desired.spec.standby_source is not None
    return is_standby and confirmed_promotion(view.desired, view.role) is None
