"""The rules for a standby that need no request: its reports, and the reseed after a gap.

Invariants:
- No rule here changes the role of an open cluster. Only a FaunaRoleChange does (`change.py`).
- A cluster whose spec contradicts its role is not Ready. Neither is one that refuses writes and
  follows nothing.
- A standby with writes of its own is reseeded only by a FaunaRoleChange.
"""

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.role import replaying
from fauna_operator.model import Create, Delete, RestoreRequest
from fauna_operator.model.api.units import epoch
from fauna_operator.model.enums import Reason
from fauna_operator.model.names import STANDBY
from fauna_operator.model.restores import TERMINAL_PHASES
from fauna_operator.render.restores import reseed_name, reseed_restore

GAP_S_MIN = 60.0  # a gap must last this long, because a store may list new objects late
RESEED_RETRY_S = 300.0


def report_role(view: View) -> Outcome:
    """Report what keeps a role from being Ready."""
    desired = view.desired
    role = view.role
    leader = view.observed.leader
    assert leader is not None, "an earlier rule stops the plan if this is missing"
    has_token = leader.standby is not None and leader.standby.token
    if has_token and role.awaits_token and desired.spec.backup.archive.enabled:
        why = "the cluster is demoted; its token is published when its last entry is archived"
        return Outcome.note(Reason.ARCHIVING_DEMOTION, why)
    if desired.role_conflict:
        return Outcome.note(Reason.SPEC_CONTRADICTS_ROLE, desired.role_conflict)
    if leader.standby is None:
        return NOTHING
    status, reason, message = replaying(desired, view.observed)
    return NOTHING if status == "True" else Outcome.note(reason, message)


def reseed_after_gap(view: View) -> Outcome:
    """Create the FaunaRestore that `spec.standby.autoReseed` allows. This needs no leader."""
    if not _policy_allows_reseed(view) or view.observed.replay_gap_s < GAP_S_MIN:
        return NOTHING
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


def may_reseed(view: View, restore: RestoreRequest) -> bool:
    """Return whether the policy, or a FaunaRoleChange, lets a reseed stop the members now."""
    if restore.name == reseed_name(view.desired, view.identity):
        return _policy_allows_reseed(view)
    return view.role.role == STANDBY and any(
        change.restore_name == restore.name
        and (commit := change.status.commit) is not None
        and commit.incarnation == view.identity.incarnation
        and view.now <= epoch(commit.not_after)
        for change in view.observed.role_changes
    )


def _policy_allows_reseed(view: View) -> bool:
    standby = view.desired.spec.standby
    if standby is None or view.observed.is_changing_role:
        return False
    return standby.auto_reseed.enabled and is_copy_of_source(view)


def is_copy_of_source(view: View) -> bool:
    """Return whether the source has all of this cluster's data, so that a seed loses nothing.

    A request that is Committing rules this out, because it may have promoted the cluster unseen.
    """
    if any(change.is_committing for change in view.observed.role_changes):
        return False
    return view.role.follows_source and view.desired.spec.standby_source is not None
