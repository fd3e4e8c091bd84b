"""The rules that carry out a cluster's FaunaRoleChanges, and back it up after a promotion.

The point of no return is the status write that sets Committing. It is conditional on the version of
a request that has not lapsed, so it cannot follow a deletion. It fixes the role ID, the incarnation
and the time limit that the leader checks when it proposes the change.

Invariants:
- Before that write, the leader is only asked to prepare, which changes no role.
- After it, a request fails only if the leader reports that it can no longer take effect.
- Until that write, every step checks the requirements and the consent against the live cluster.
- A request that has to wait does not hold up the later rules.
"""

from typing import Unpack

from msgspec.structs import replace

from fauna_operator.controllers.cluster.plan.role.terms import (
    CLUSTER_TIME,
    FENCING_OPERATIONS,
    refusal,
    target_micros,
    terms,
    wanted_lease_s,
)
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.role import due_backup
from fauna_operator.model import Blocked, CallLeader, Create, UpdateRoleChangeStatus
from fauna_operator.model.api.admin import (
    FencingRequest,
    PromoteRequest,
    RoleRequest,
)
from fauna_operator.model.api.consent import Consent
from fauna_operator.model.api.role_change import (
    Commit,
    RoleChangeResult,
    RoleChangeStatus,
    RoleOperation,
)
from fauna_operator.model.api.units import epoch, exact_iso, iso
from fauna_operator.model.conditions import archive_health, find_condition
from fauna_operator.model.consent import Subject, consent_request, history_of
from fauna_operator.model.enums import (
    ConditionType,
    Reason,
    RecoveryReason,
    RestorePhase,
    RoleChangePhase,
    RoleChangeReason,
)
from fauna_operator.model.names import PRIMARY, STANDBY
from fauna_operator.model.observed import MemberResponse
from fauna_operator.model.restores import TERMINAL_PHASES
from fauna_operator.model.role_changes import STALL_S_MAX, RoleChange, StatusChanges
from fauna_operator.render.restores import base_backup, requested_reseed

COMMIT_WINDOW_S = 60  # from the point of no return to the last moment at which a change may begin
RETRY_S = 0.5  # between two calls, so that the later rules run
PREPARED_S_MAX = 10.0  # an older response no longer shows that the standby has drained the store
REPLAYER_AGE_MS_MAX = 2_000  # a running replayer reports twice a second
NO_LEADER = "waiting for a leader whose voters have all joined"
# The reasons of Recoverable with which the archiver still uploads new entries.
UPLOADING_REASONS = (
    RecoveryReason.NO_BACKUP,
    RecoveryReason.BACKUP_DAMAGED,
    RecoveryReason.ARCHIVE_GAP,
    RecoveryReason.ARCHIVE_DAMAGED,
)
PROMOTIONS = (RoleOperation.PROMOTE, RoleOperation.FAILOVER, RoleOperation.UNDO_DEMOTION)
# The leader's errors that end a request which is Committing.
FINAL_ERRORS = {
    "request_expired": RoleChangeReason.NOT_COMMITTED,
    "role_changed": RoleChangeReason.SUPERSEDED,
}


def advance_role_changes(view: View) -> Outcome:
    """Take the next step of one request. A lapsed request is left to its own controller."""
    blocked: tuple[Blocked, ...] = ()

    def order(request: RoleChange) -> tuple[bool, bool]:
        # A request that has taken effect is completed first, because it is no rival any more. One
        # that is still running comes last, so that its rivals fail at once instead of queueing.
        return _result(view, request) is None, request.is_running

    for request in sorted(view.observed.role_changes, key=order):
        if request.lapse(view.now):
            continue
        if request.is_running:
            message = f"FaunaRoleChange {request.name}: {request.status.message}"
            blocked = (Blocked(Reason.CHANGING_ROLE, message),)
        if actions := _advance(view, request).actions:
            return Outcome(actions, blocked)
    return Outcome((), blocked)


def _advance(view: View, request: RoleChange) -> Outcome:
    if result := _result(view, request):
        return _complete(view, request, result)
    if request.is_committing:
        return _commit(view, request)
    if request.status.phase == RoleChangePhase.PENDING:
        return _offer(view, request)
    if failure := _failure(view, request):
        return _fail(view, request, *failure)
    if request.is_running:
        return _prepare(view, request)
    return _start(view, request) if request.spec.confirm and request.has_finalizer else NOTHING


# ---------------------------------------------------------------- consent


def _offer(view: View, request: RoleChange) -> Outcome:
    leader = _open_leader(view)
    if not view.role.role or (leader is None and request.spec.operation != RoleOperation.RESEED):
        return _report(view, request, message=NO_LEADER)
    if request.spec.confirm:
        why = (
            "spec.confirm has the code of another request, so this copy has no effect; to run the "
            "operation, create a request without confirm"
        )
        return _fail(view, request, RoleChangeReason.CONSENT_INVALID, why)
    if failure := _failure(view, request):
        return _fail(view, request, *failure)
    if request.spec.awaits_token and (obstacle := _takeover_obstacle(leader)):
        return _report(view, request, message=obstacle)
    shared_ts = _shared_ts(leader, is_forced=request.spec.force)
    record = leader.fencing.record if leader and leader.fencing else None
    loss, description = terms(request.spec, view.desired, view.role, shared_ts, record)
    consent = _subject(view, request).offer(loss, description, request.deadline)
    phase = RoleChangePhase.AWAITING_CONSENT
    return _report(view, request, phase=phase, consent=consent, message=consent_request(consent))


def _takeover_obstacle(leader: MemberResponse | None) -> str:
    """Return why a standby could not take over from a source that is demoted right now, or ""."""
    fencing = leader.fencing if leader else None
    if fencing is not None and not fencing.is_usable:
        return f"waiting for the fencing record: {fencing.message or 'it has not been read yet'}"
    report = leader.standby.replay if leader and leader.standby else None
    if report is None or report.age_ms > REPLAYER_AGE_MS_MAX:
        return "waiting for the replayer, which is not reporting to the leader"
    return "" if report.state == "replaying" else f"waiting for the replay: {report.message}"


def _shared_ts(leader: MemberResponse | None, *, is_forced: bool) -> int:
    """Return the time up to which a standby has the other site's writes, or 0 if that is unknown.

    A standby with writes of its own may have diverged at any time. Only the replay, which a forced
    failover skips, rules that out.
    """
    if leader is None or leader.standby is None:
        return 0
    if leader.fencing is not None and (own := leader.fencing.unreplicated) is not None:
        return own.after_ts or 0
    return 0 if is_forced and not leader.standby.source else leader.standby.read_ts


def _subject(view: View, request: RoleChange) -> Subject:
    spec = request.spec
    source = view.desired.spec.standby_source
    reads = source.key if source is not None and spec.operation != RoleOperation.DEMOTE else ""
    fencing = view.desired.spec.fencing
    record = (fencing.storage.address, wanted_lease_s(view.desired)) if fencing else None
    parameters = spec.token, spec.target_time, spec.force, reads, record
    role_id = view.role.confirmation_code
    return Subject(
        spec.operation.lower(), request.uid, history_of(view.identity), role_id, parameters
    )


def _was_offered(view: View, request: RoleChange, consent: Consent) -> bool:
    """Return whether a consent is that of a request, whose token may have been added since."""
    without_token = replace(request, spec=replace(request.spec, token=""))
    return any(_subject(view, each).matches(consent) for each in (request, without_token))


def _supersedes(request: RoleChange, other: RoleChange) -> bool:
    """Return whether `request` may overtake a promotion that a lost fencing record could block."""
    is_forced = request.spec.force and request.spec.operation == RoleOperation.FAILOVER
    return (
        is_forced
        and other.is_committing
        and not other.spec.force
        and other.spec.operation in PROMOTIONS
    )


def _failure(view: View, request: RoleChange) -> tuple[RoleChangeReason, str] | None:
    """Return why a request must not go on towards its point of no return, or None."""
    consent = request.status.consent
    observed = view.observed
    others = [
        f"FaunaRoleChange {other.name}"
        for other in observed.role_changes
        if other.uid != request.uid and other.is_running and not _supersedes(request, other)
    ] + [
        f"FaunaRestore {restore.name}"
        for restore in observed.restore_requests
        if restore.status.phase != RestorePhase.ACCEPTED
    ]
    if others:
        why = f"{others[0]} is in progress; create another request when it has ended"
        return RoleChangeReason.CONFLICT, why
    if consent is not None and not _was_offered(view, request, consent):
        why = "the cluster's role, history, source or fencing has changed; create another request"
        return RoleChangeReason.CONSENT_INVALID, why
    if consent is not None and request.spec.confirm not in ("", consent.code):
        why = "spec.confirm is not the code in status.consent; create another request"
        return RoleChangeReason.CONSENT_INVALID, why
    if request.spec.confirm and request.spec.awaits_token:
        why = "spec.confirm was set without spec.token; create another request"
        return RoleChangeReason.CONSENT_INVALID, why
    why = refusal(request.spec, view.desired, view.role)
    return (RoleChangeReason.REFUSED, why) if why else None


# ---------------------------------------------------------------- preparing


def _start(view: View, request: RoleChange) -> Outcome:
    """Begin to prepare. A promotion also calls the leader, because the writes may be waiting."""
    started = _report(
        view,
        request,
        phase=RoleChangePhase.PREPARING,
        message="the request is confirmed",
        last_progress_time=iso(view.now),
    )
    leader = _open_leader(view)
    commit = _conditions(view, request)
    if request.spec.operation not in PROMOTIONS or leader is None or commit is None:
        return started
    return Outcome((*started.actions, _call(view, request, leader, commit)))


def _conditions(view: View, request: RoleChange) -> Commit | None:
    """Return the conditions that the point of no return would fix now, or None without a leader."""
    leader = _open_leader(view)
    if leader is None or leader.cluster_role is None or leader.clock is None:
        return None
    not_after = exact_iso(leader.clock.time_us + COMMIT_WINDOW_S * 1_000_000)
    commit = Commit(leader.cluster_role.id, view.identity.incarnation, not_after)
    if request.spec.operation != RoleOperation.SET_FENCING:
        return commit
    lease_s = wanted_lease_s(view.desired)
    return replace(commit, lease_seconds=lease_s or 0, removes_fencing=lease_s is None)


def _prepare(view: View, request: RoleChange) -> Outcome:
    if request.spec.operation == RoleOperation.RESEED:
        return _prepare_reseed(view, request)
    leader = _open_leader(view)
    commit = _conditions(view, request)
    if leader is None or commit is None:
        return _report(view, request, message=NO_LEADER)
    if request.spec.operation != RoleOperation.DEMOTE:
        return _prepare_on_leader(view, request, leader, commit)
    archive = archive_health(view.observed.status)
    is_uploading = archive.get("status") == "True" or archive.get("reason") in UPLOADING_REASONS
    if is_uploading or request.spec.force:
        return _pass_point_of_no_return(view, request, commit)
    cause = archive.get("message", "its state is not known yet")
    return _report(view, request, message=f"waiting for the log archive to be healthy: {cause}")


def _prepare_on_leader(
    view: View, request: RoleChange, leader: MemberResponse, commit: Commit
) -> Outcome:
    """Let the leader check the request. Each entry that a standby applies counts as progress."""
    call = _call(view, request, leader, commit)
    response = view.response_to(call)
    if response is None or response.age_s > PREPARED_S_MAX:
        return Outcome((call,))
    if not response.error:
        return _pass_point_of_no_return(view, request, commit)
    if response.error in ("promotion_refused", "fencing_refused"):
        return _fail(view, request, RoleChangeReason.REFUSED, response.message)
    changes: StatusChanges = {"message": response.message}
    if leader.standby is not None and leader.standby.index != request.status.replayed_index:
        changes |= {"replayed_index": leader.standby.index, "last_progress_time": iso(view.now)}
    return _report(view, request, **changes).repeating(call, response, RETRY_S)


def _prepare_reseed(view: View, request: RoleChange) -> Outcome:
    """Create the FaunaRestore, which stops no member unless the request is Committing."""
    restore = view.observed.reseed
    if restore is None:
        return Outcome((Create(requested_reseed(view.desired, request)),))
    message = f"FaunaRestore {restore.name}: {restore.status.message}"
    if restore.status.phase in TERMINAL_PHASES:
        return _fail(view, request, RoleChangeReason.REFUSED, message)
    if restore.status.phase == RestorePhase.ACCEPTED:
        not_after = iso(view.now + COMMIT_WINDOW_S)
        commit = Commit(view.role.confirmation_code, view.identity.incarnation, not_after)
        return _pass_point_of_no_return(view, request, commit)
    changes: StatusChanges = {"message": message}
    is_stalled = find_condition(restore.resource.get("status") or {}, ConditionType.STALLED)
    if not is_stalled and view.now - epoch(request.status.last_progress_time) > STALL_S_MAX / 6:
        changes["last_progress_time"] = iso(view.now)
    return _report(view, request, **changes)


def _pass_point_of_no_return(view: View, request: RoleChange, commit: Commit) -> Outcome:
    message = "the request can no longer be cancelled"
    return _report(view, request, phase=RoleChangePhase.COMMITTING, commit=commit, message=message)


# ---------------------------------------------------------------- committing


def _commit(view: View, request: RoleChange) -> Outcome:
    """Repeat the call until the role's history has the code, or the leader rules that out."""
    if request.spec.operation == RoleOperation.RESEED:
        return _follow_reseed(view, request)
    if (leader := _open_leader(view)) is None:
        return _report(view, request, message=f"the outcome is unknown; {NO_LEADER}")
    if any(each.is_running and _supersedes(each, request) for each in view.observed.role_changes):
        return _report(view, request, message="a forced failover is taking its place")
    assert request.status.commit is not None, "it is written together with the phase"
    call = _call(view, request, leader, request.status.commit)
    response = view.response_to(call)
    if response is None:
        return Outcome((call,))
    if reason := FINAL_ERRORS.get(response.error):
        return _fail(view, request, reason, response.message)
    message = response.message or request.status.message
    return _report(view, request, message=message).repeating(call, response, RETRY_S)


def _follow_reseed(view: View, request: RoleChange) -> Outcome:
    restore = view.observed.reseed
    state = restore.status.message if restore is not None else "it was deleted"
    message = f"FaunaRestore {request.restore_name}: {state}"
    if restore is None or restore.status.phase in TERMINAL_PHASES:
        return _fail(view, request, RoleChangeReason.NOT_COMMITTED, message)
    return _report(view, request, message=message)


def _result(view: View, request: RoleChange) -> RoleChangeResult | None:
    """Return the outcome if the cluster's history shows that the request's code has been used."""
    operation = request.spec.operation
    code = request.spec.confirm
    if not code:
        return None
    if operation == RoleOperation.RESEED:
        name = request.restore_name
        restore = view.observed.reseed
        is_applied = any(each.startswith(f"{name}/") for each in view.identity.applied_restores)
        is_running = request.is_committing and restore and not restore.status.completed_at
        return RoleChangeResult(STANDBY) if is_applied and not is_running else None
    leader = _open_leader(view)
    change = leader.cluster_role.change(code) if leader and leader.cluster_role else None
    if change is None or change.operation != operation:
        return None
    role = STANDBY if operation == RoleOperation.DEMOTE else PRIMARY
    return RoleChangeResult(role, exact_iso(change.last_ts))


def _complete(view: View, request: RoleChange, result: RoleChangeResult) -> Outcome:
    if not request.is_committing:
        reason = RoleChangeReason.ALREADY_APPLIED
        message = "an earlier request with this code was applied, and was not repeated"
    elif request.spec.operation == RoleOperation.RESEED:
        reason = RoleChangeReason.APPLIED
        message = "the standby is reseeded; its old volumes are quarantined until you delete them"
    else:
        reason = RoleChangeReason.APPLIED
        message = (
            f"the cluster is a {result.role.lower()}; the last transaction before the change was "
            f"at {result.last_transaction_time}"
        )
    phase = RoleChangePhase.COMPLETED
    return _write(
        request, request.updated(view.now, reason, phase=phase, message=message, result=result)
    )


def back_up_after_promotion(view: View) -> Outcome:
    """Create one backup after each promotion. Writes do not wait for it."""
    leader = view.observed.leader
    name = due_backup(view.desired, view.role)
    if leader is None or not leader.open or view.desired.spec.backup.storage is None:
        return NOTHING
    if not name:
        return NOTHING
    return Outcome((Create(base_backup(view.desired, name, requires_health=False)),))


# ---------------------------------------------------------------- calls and reports


def _open_leader(view: View) -> MemberResponse | None:
    leader = view.observed.leader
    return leader if leader is not None and leader.open else None


def _call(view: View, request: RoleChange, leader: MemberResponse, commit: Commit) -> CallLeader:
    """Return the call for a request. It only prepares, unless the request is Committing."""
    spec = request.spec
    is_preparing = not request.is_committing
    call_id = f"{'prepare' if is_preparing else 'commit'} {spec.confirm}"
    body: RoleRequest = {
        "code": spec.confirm,
        "expected_role_id": commit.role_id,
        "expected_incarnation": commit.incarnation,
        "not_after": 0 if is_preparing else round(epoch(commit.not_after) * 1e6),
    }
    if spec.operation == RoleOperation.DEMOTE:
        assert not is_preparing, "a demotion needs no preparation by the leader"
        return CallLeader(leader.member_id, call_id, "/cluster/demote", body)
    if spec.operation in FENCING_OPERATIONS:
        fencing: FencingRequest = {
            **body,
            "force": spec.force,
            "prepare": is_preparing,
            "lease_s": commit.lease_seconds,
            "remove": commit.removes_fencing,
            "override_lease": spec.operation == RoleOperation.OVERRIDE_LEASE,
        }
        return CallLeader(leader.member_id, call_id, "/cluster/fencing", fencing)
    promotion: PromoteRequest = {
        **body,
        "force": spec.force,
        "prepare": is_preparing,
        "token": spec.token,
        "accept_data_loss": spec.operation == RoleOperation.FAILOVER,
        "undo_demotion": spec.operation == RoleOperation.UNDO_DEMOTION,
        "target_ts": target_micros(spec),
        "is_cluster_time": True,
    }
    if not spec.target_time.startswith(CLUSTER_TIME):  # Older members reject the field.
        del promotion["is_cluster_time"]
    if spec.operation == RoleOperation.UNDO_DEMOTION:
        # An undo checks the source's store for a promotion, unless there is no source.
        promotion["force"] = view.desired.spec.standby_source is None
    return CallLeader(leader.member_id, call_id, "/cluster/promote", promotion)


def _report(view: View, request: RoleChange, **changes: Unpack[StatusChanges]) -> Outcome:
    return _write(request, request.updated(view.now, **changes))


def _fail(view: View, request: RoleChange, reason: RoleChangeReason, message: str) -> Outcome:
    return _write(request, request.failed(view.now, reason, message))


def _write(request: RoleChange, status: RoleChangeStatus) -> Outcome:
    if status == request.status:
        return NOTHING
    return Outcome((UpdateRoleChangeStatus(request, status),))
