"""The rules for the fencing record between sites, which the members read and enforce themselves.

Invariants:
- The operator only turns fencing on. Every later change needs the FaunaRoleChange SetFencing.
- A primary that refuses writes, or writes without the guarantee in its spec, is not Ready.
"""

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import CallLeader, MemberResponse
from fauna_operator.model.api.admin import (
    FencingRequest,
)
from fauna_operator.model.api.cluster.status import FencingStatus
from fauna_operator.model.enums import Reason
from fauna_operator.model.observed import FencingReport

ENABLE_RETRY_S = 3.0
ENABLE_WINDOW_US = 60_000_000


def report_fencing(view: View) -> Outcome:
    """Report what keeps a cluster's use of the record from being Ready."""
    leader = view.observed.leader
    status = view.role.fencing
    name = view.desired.name
    assert leader is not None, "an earlier rule stops the plan if this is missing"
    if not leader.open or leader.fencing is None or status is None:
        return NOTHING
    if status.fenced:
        return Outcome.note(Reason.FENCED, _fenced_message(view, status))
    problem = _access_problem(view)
    if outcome := _primary_problem(view, leader.fencing, problem):
        return outcome
    if problem:
        return Outcome.note(Reason.FENCING_RECORD_UNUSABLE, problem)
    if _has_abandoned_claim(view, leader):
        return Outcome.note(
            Reason.CLAIM_ABANDONED,
            "this standby has stopped the primary, but was not promoted, so no cluster accepts "
            f"writes; run kubectl fauna standby promote {name} --accept-data-loss",
        )
    return _contradiction(view, leader)


def _fenced_message(view: View, status: FencingStatus) -> str:
    writes = status.unreplicated_writes
    lacks = "it has all writes of this cluster"
    if writes is not None and writes.after:
        lacks = f"it lacks this cluster's writes after {writes.after}, up to {writes.until}"
    elif writes is not None:
        lacks = f"it may lack writes of this cluster up to {writes.until}"
    holder = status.holder or "another cluster"
    advice = "set spec.standby.source"
    if writes is not None:
        advice = f"export what you need, {advice}, and reseed"
    else:  # One that stopped after the promotion has served reads that its successor contradicts.
        advice += ", and reseed if the replay then reports Diverged"
    message = f"the cluster is read-only, because {holder} has claimed the fencing record; {lacks}"
    if status.holder != view.desired.fencing_site():
        return f"{message}. To follow it, {advice}"
    command = f"kubectl fauna standby promote {view.desired.name} --accept-data-loss --force"
    return (
        f"{message}. If that is an earlier cluster with this name, and it is gone, run {command}. "
        f"Otherwise {advice}"
    )


def _access_problem(view: View) -> str:
    """Describe a member that cannot use the record, preferably the leader, or return ""."""
    responses = view.observed.responses.values()
    for each in sorted(responses, key=lambda r: (r is not view.observed.leader, r.member_id)):
        report = each.fencing
        if report is not None and not report.is_usable and report.access != "starting":
            cause = "set spec.fencing" if report.access == "not_configured" else report.message
            return f"{view.desired.member(each.member_id)} cannot use the fencing record: {cause}"
    return ""


def _primary_problem(view: View, report: FencingReport, problem: str) -> Outcome | None:
    """Report a primary that obeys the record, and either refuses writes or does not hold it."""
    status = view.role.fencing
    name = view.desired.name
    if view.role.standby is not None or status is None or not status.required:
        return None
    reclaim = f"run kubectl fauna fencing set {name} --force"
    if report.access == "ok" and report.record and report.record.state == "Held":
        problem = problem or ("" if report.is_holder else f"the record is outdated; {reclaim}")
    if report.obstacle and problem:
        command = f"kubectl fauna fencing override-lease {name}"
        advice = f"if no other cluster is or is becoming the primary, run {command}"
        return Outcome.note(Reason.LEASE_EXPIRED, f"writes are refused: {problem}; {advice}")
    if report.obstacle:
        why = (
            "writes resume when the cluster holds the fencing record and earlier leases have ended"
        )
        return Outcome.note(Reason.TAKING_OVER_RECORD, why)
    if status.overridden:
        why = "the cluster accepts writes without having confirmed that it holds the fencing record"
        return Outcome.note(Reason.FENCING_OVERRIDDEN, "; ".join(filter(None, (why, problem))))
    return Outcome.note(Reason.FENCING_RECORD_UNUSABLE, problem) if problem else None


def _has_abandoned_claim(view: View, leader: MemberResponse) -> bool:
    record = leader.fencing.record if leader.fencing else None
    if record is None or leader.standby is None or view.observed.is_changing_role:
        return False
    return (record.state, record.holder.cluster_id) == ("Claimed", leader.cluster_id)


def _contradiction(view: View, leader: MemberResponse) -> Outcome:
    desired = view.desired
    settings = leader.obeyed_fencing
    if desired.keeps_fencing:
        what = "spec.fencing was removed or moved, but the previous record stays in use"
    elif settings and desired.spec.fencing and settings.lease_s != desired.spec.fencing.lease_s:
        what = f"spec.fencing.leaseDuration is not in effect; the lease is {settings.lease_s} s"
    else:
        return NOTHING
    where = desired.name if settings else "on the primary"
    advice = f"restore the field, or run kubectl fauna fencing set {where}"
    return Outcome.note(Reason.SPEC_CONTRADICTS_FENCING, f"{what}; {advice}")


def enable_fencing(view: View) -> Outcome:
    """Make a primary obey the record in its spec, once every member can use the store."""
    leader = view.observed.leader
    wanted = view.desired.spec.fencing
    assert leader is not None, "an earlier rule stops the plan if this is missing"
    if wanted is None or leader.standby or leader.obeyed_fencing or not leader.open:
        return NOTHING
    pods = view.observed.inventory.pods
    responses = [view.observed.responses.get(pod.member_id) for pod in pods]
    is_updated = view.is_upgrade or all(pod.template_hash == view.desired_hash for pod in pods)
    is_prepared = is_updated and all(
        each is not None and each.fencing is not None and each.fencing.is_usable
        for each in responses
    )
    may_start = is_prepared and not view.observed.is_changing_role
    if not may_start or not leader.cluster_role or not leader.clock:
        why = "fencing is turned on when every member can use the store in spec.fencing"
        return Outcome.note(Reason.ENABLING_FENCING, why)
    body: FencingRequest = {
        "expected_role_id": leader.cluster_role.id,
        "expected_incarnation": view.identity.incarnation,
        "not_after": leader.clock.time_us + ENABLE_WINDOW_US,
        "lease_s": wanted.lease_s,
    }
    call = CallLeader(leader.member_id, "turn fencing on", "/cluster/fencing", body)
    if (response := view.response_to(call)) is None:
        return Outcome((call,))
    why = response.message or "fencing is being turned on"
    return Outcome.note(Reason.ENABLING_FENCING, why).repeating(call, response, ENABLE_RETRY_S)
