"""The part that the fencing record plays in the admin operations, and its status report.

Each function takes one step without waiting, and is called again until it has a result. A string is
the reason to wait. See safety rule 38 in `docs/internals/safety.md`.
"""

import math
from typing import NoReturn

import msgspec
from msgspec.structs import replace

from faunadb.model.fencing import (
    DEFERRAL_US,
    Record,
    Standing,
    claimed,
    follows_demotion,
    held,
    last_replicated_ts,
    wait_after_demotion,
)
from faunadb.model.role import Fencing, Role, Tenure
from faunadb.model.times import TIME_US_MAX
from faunadb.node.admin.models import (
    AdminError,
    FencingReport,
    FencingRequest,
    PromoteRequest,
    RecordAccess,
    RoleRequest,
    UnreplicatedWrites,
)
from faunadb.node.fencing.watcher import US_PER_S, RecordWatcher
from faunadb.node.member import Member
from faunadb.ports import RecordRead

WRITE_LANDS_US = 5 * US_PER_S  # the time for which a former leader's claim can be on its way
_READING = "The fencing record is being read."
_WRITING = "The fencing record is being written."
_NO_TIME = "The cluster time is not known yet."
_NO_STORE = "the members have no access to the fencing record; start them with --fencing-store"
_MISSING = "the store does not have this cluster's record; check the bucket and the prefix"
_KEY_LACKING = "the primary may be unable to read the claim; give this cluster all its fencing keys"


class Grant(msgspec.Struct, frozen=True):
    """The tenure with which a standby may become a primary.

    `has_waited` means that the old primary could write while the claim was waiting.
    """

    tenure: Tenure
    has_waited: bool = False


def promotion_step(
    member: Member, request: PromoteRequest, new_id: str, recorded: Fencing | None = None
) -> Grant | str:
    """Claim the record for a standby whose data is complete. Raises `AdminError`.

    With `request.prepare`, it only checks that a claim is possible. `recorded` is the fencing that
    the source has turned on, even if the standby's data ends before that.
    """
    watcher = member.fencing.watcher
    source = member.fencing.tenure
    if source.fencing is None and request.operation == "Failover":
        source = replace(source, fencing=recorded)
    if not member.leadership.now_us():
        return _NO_TIME
    if watcher is None and source.fencing is None:
        return Grant(Tenure(source.group, _new_epoch(member)))
    is_forced = request.force and request.operation == "Failover"
    lacking = _NO_STORE
    if watcher is not None:
        found = _usable_record(watcher)
        if isinstance(found, RecordRead):
            lacking = _claim_obstacle(found, source, request)
            if not lacking or (is_forced and found.record):
                return _claim(member, source, found.record, request, new_id)
        elif watcher.problem and watcher.problem.kind == "unsupported":
            lacking = watcher.problem.message
        elif not (is_forced and watcher.is_unusable):
            return found
    if not is_forced:
        raise AdminError("promotion_refused", f"{lacking}; only a forced failover does without")
    return Grant(_deferred(member, source.fencing or Fencing(new_id)))


def _claim_obstacle(found: RecordRead, source: Tenure, request: PromoteRequest) -> str:
    """Return why a claim would not stop the old primary, or ""."""
    if not _is_of_source(found.record, source):
        return _MISSING
    stops_anyway = request.operation != "Failover" or (found.record and found.record.lease_s)
    return _KEY_LACKING if found.lacks_writer_key and not stops_anyway else ""


def _claim(
    member: Member, source: Tenure, record: Record | None, request: PromoteRequest, new_id: str
) -> Grant | str:
    own = member.fencing.own
    watcher = member.fencing.watcher
    assert watcher is not None, "it has read the record"
    if record is None or not _is_claim_of(member, record, request):
        epoch = _new_epoch(member, record)
        is_lossless = request.operation != "Failover"
        claim = claimed(record, own, epoch, new_id)
        if record is not None and is_lossless:
            if not follows_demotion(record, source):
                raise AdminError(
                    "promotion_refused",
                    f"{record.holder.name or record.holder.cluster_id} has claimed the fencing "
                    "record since the demotion; follow it, or fail over if it is not the primary",
                )
            claim = replace(claim, wait_s=wait_after_demotion(record, source))
        if request.prepare:
            return Grant(source)
        watcher.replace(replace(claim, code=request.code))
        return _WRITING
    if watcher.wait_us and not request.prepare:
        left_s = math.ceil(watcher.wait_us / US_PER_S / 10) * 10
        return f"The old primary is fenced, and its lease ends within {left_s} s."
    # If the source was not enrolled, the new primary's own enrolment decides about a lease.
    fencing = record.fencing if record.lease_s or source.fencing else None
    return Grant(Tenure(source.group, record.epoch, fencing), has_waited=bool(record.wait_s))


def demotion_tenure(member: Member) -> Tenure:
    """Return the tenure that a demotion ends. It names a holder only if that is this cluster."""
    tenure = member.fencing.tenure
    if tenure.fencing is None or tenure.fencing.is_confirmed(member.fencing.own.salt):
        return tenure
    return replace(tenure, fencing=replace(tenure.fencing, holder=""))


def has_claimed(member: Member, request: RoleRequest) -> bool | None:
    """Return whether an overdue request has its claim in the record, or None if that is unknown."""
    watcher = member.fencing.watcher
    if watcher is None or not isinstance(request, PromoteRequest):
        return False
    if (found := watcher.fresh()) is None:
        return None
    if found.problem:
        return False if request.force and watcher.is_unusable else None
    if found.record is not None and _is_claim_of(member, found.record, request):
        return True
    return False if member.leadership.now_us() > request.not_after + WRITE_LANDS_US else None


def fencing_step(member: Member, request: FencingRequest, new_id: str) -> Tenure | str:
    """Return the tenure that a primary has after a request. Raises `AdminError`."""
    enforcer = member.fencing
    state = member.state.record
    tenure = enforcer.tenure
    if not state.open_for_clients or state.role.id == enforcer.permit.superseded_role_id:
        _refuse("the cluster is not open for writes, or another cluster holds the record")
    if request.override_lease:
        if tenure.fencing is None:
            _refuse("the cluster uses no fencing record, so there is no lease to override")
        overridden = replace(tenure.fencing, holder=enforcer.own.salt, is_overridden=True)
        return replace(tenure, fencing=overridden)
    if request.remove and (request.force or tenure.fencing is None):
        return replace(tenure, fencing=None)
    if enforcer.watcher is None:
        _refuse(_NO_STORE)
    if not member.leadership.now_us():
        return _NO_TIME
    return _set_fencing(member, enforcer.watcher, request, new_id)


def _set_fencing(
    member: Member, watcher: RecordWatcher, request: FencingRequest, new_id: str
) -> Tenure | str:
    enforcer = member.fencing
    role = member.state.record.role
    wanted = Fencing(role.fencing.record_id if role.fencing else new_id, request.lease_s)
    if isinstance(found := _usable_record(watcher), str):
        if watcher.problem and not (request.force and role.fencing):
            _refuse(found)
        return _deferred(member, wanted) if watcher.is_unusable else found
    record = found.record
    if record is not None and enforcer.standing is Standing.HELD:
        return replace(enforcer.tenure, fencing=_changed(role, record, request))
    if enforcer.standing is not Standing.UNRELATED:
        return "The cluster is claiming the fencing record."
    if record is None and role.fencing is None:
        if not request.prepare:
            watcher.replace(held(claimed(None, enforcer.own, role.epoch, new_id), role))
        return enforcer.tenure if request.prepare else _WRITING
    if not request.force:
        _refuse(
            "the record is missing or outdated; make sure that no other cluster is the primary, "
            "and set force to claim it again"
        )
    return _deferred(member, wanted, record)


def fencing_report(member: Member) -> FencingReport | None:
    """Return a member's view of the record, or None if it has no store and needs none."""
    enforcer = member.fencing
    state = member.state.record
    watcher = enforcer.watcher
    tenure = enforcer.tenure
    role = state.role
    if watcher is None and tenure.fencing is None:
        return None
    read = watcher.latest.result if watcher and watcher.latest else RecordRead()
    record = read.record
    access, message = _access(watcher, record, tenure)
    unreplicated = None
    if role.is_fenced and state.standby and not state.standby.source:
        after_ts = last_replicated_ts(role, record) if record else None
        unreplicated = UnreplicatedWrites(after_ts, role.history[-1].last_ts)
    return FencingReport(
        access=access,
        message=message,
        record=record,
        is_holder=role.is_primary
        and record is not None
        and record.is_held(enforcer.own, role.epoch),
        is_required=tenure.fencing is not None,
        lease_ms=enforcer.permit.remaining_us(role) // 1000 if role.is_primary else 0,
        obstacle=enforcer.permit.obstacle(role),
        unreplicated=unreplicated,
        key_ids=read.key_ids,
        warning=read.warning,
    )


def _access(
    watcher: RecordWatcher | None, record: Record | None, tenure: Tenure
) -> tuple[RecordAccess, str]:
    if watcher is None:
        return "not_configured", _NO_STORE
    if watcher.problem is not None:
        return watcher.problem.kind, watcher.problem.message
    if watcher.latest is None:
        return "starting", ""
    is_settled = tenure.fencing is not None and not tenure.fencing.is_overridden
    is_missing = record is None or (is_settled and not _is_of_source(record, tenure))
    return ("missing", _MISSING) if is_missing else ("ok", "")


def _usable_record(watcher: RecordWatcher) -> RecordRead | str:
    """Return a fresh read from a store that has passed the probe, or the reason to wait."""
    found = watcher.fresh()
    is_probed = watcher.is_probed()
    if watcher.problem is not None:
        return f"The fencing record is unusable: {watcher.problem.message}."
    return found if found is not None and is_probed else _READING


def _is_of_source(record: Record | None, source: Tenure) -> bool:
    """Return whether the store is the one that the primary of `source` reads, if it reads any."""
    if source.fencing is None:
        return True
    is_deferred = bool(source.fencing.claim_by_us)  # It has not learned the record's ID.
    return record is not None and (is_deferred or record.id == source.fencing.record_id)


def _is_claim_of(member: Member, record: Record, request: RoleRequest) -> bool:
    is_unused = record.epoch > member.state.record.role.epoch
    is_own = record.is_of(member.fencing.own) and record.code == request.code
    return record.state == "Claimed" and is_own and is_unused


def _changed(role: Role, record: Record, request: FencingRequest) -> Fencing | None:
    """Return the requested settings. A first lease applies once the record grants it."""
    is_first = bool(request.lease_s) and not (role.fencing and role.fencing.lease_s)
    fencing = replace(record.fencing, lease_s=request.lease_s, is_overridden=is_first)
    return None if request.remove else fencing


def _deferred(member: Member, fencing: Fencing, record: Record | None = None) -> Tenure:
    """Return a tenure that begins without the record, and may claim it for a limited time."""
    own = member.fencing.own
    claim_by_us = member.leadership.now_us() + DEFERRAL_US
    deferred = replace(
        fencing, holder=own.salt, site=own.name, is_overridden=True, claim_by_us=claim_by_us
    )
    return Tenure(member.fencing.tenure.group, _new_epoch(member, record), deferred)


def _new_epoch(member: Member, record: Record | None = None) -> int:
    """Return an epoch after all known ones. The time orders it among those that are unknown."""
    known = (
        member.fencing.tenure.epoch,
        member.state.record.role.epoch,
        record.epoch if record else 0,
    )
    return max(min(max(known) + 1, TIME_US_MAX), member.leadership.now_us() // US_PER_S)


def _refuse(message: str) -> NoReturn:
    raise AdminError("fencing_refused", message)
