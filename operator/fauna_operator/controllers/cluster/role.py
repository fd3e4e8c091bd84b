"""The role of a cluster, primary or standby, as both the planner and the status need it.

The role in the members' replicated state is the truth. The identity keeps its newest value, because
a restore or a quorum recovery can drop it from that state (see `plan/role/rebuild.py`).

Invariant: a demotion's token is published only once the identity and the archive both hold the
demotion, so that no rebuild can make the cluster writable beside its successor.
"""

import msgspec

from fauna_operator.model import Desired, MemberResponse, Observed, names
from fauna_operator.model.api.cluster.role import ClusterRole, newest
from fauna_operator.model.api.cluster.status import (
    FencingStatus,
    PromotionStatus,
    RoleStatus,
    StandbyStatus,
    UnreplicatedWrites,
    stored_role,
)
from fauna_operator.model.api.units import exact_iso, format_duration, seconds
from fauna_operator.model.conditions import ConditionState
from fauna_operator.model.enums import ExternalReason, Reason, ReplayReason
from fauna_operator.model.names import PRIMARY, STANDBY
from fauna_operator.model.observed import RecordHolder, ReplayReport
from fauna_operator.model.problems import policy_hint

REPORT_AGE_MS_MAX = 15_000  # a replayer reports about once a second
LAG_STEP_S = 10  # a smaller change of the lag is not worth a status write
# The reasons of Replaying that last until someone intervenes.
STOP_REASONS = (
    ReplayReason.ARCHIVE_GAP,
    ReplayReason.DIVERGED,
    ReplayReason.KEY_REFUSED,
    ReplayReason.SECOND_WRITER,
    ReplayReason.SEGMENT_DAMAGED,
    ReplayReason.SOURCE_REPLACED,
    ReplayReason.SOURCE_RESTORED,
    ReplayReason.UNSUPPORTED_FEATURE_LEVEL,
)


def role_status(desired: Desired, observed: Observed) -> RoleStatus:
    """Return the role that the leader reports, or else the last known one."""
    current = stored_role(observed.status)
    leader = observed.leader
    if leader is not None:
        known = newest(leader.cluster_role, _known_role(observed)) or ClusterRole()
        is_standby = leader.standby is not None or not known.is_primary
        current = RoleStatus(
            role=STANDBY if is_standby else PRIMARY,
            standby=_standby(desired, observed, leader, current) if is_standby else None,
            promotion=_promotion(desired, observed, leader, current),
            fencing=_fencing(observed, leader),
        )
    if (identity := observed.status_identity) is None or not current.role:
        return RoleStatus()
    promoted_at = current.promotion.time if current.promotion else ""
    subject = (identity.cluster_id, identity.backup_subpath, identity.incarnation, promoted_at)
    code = f"{current.role.lower()}-{names.digest(subject)[:8]}"
    return msgspec.structs.replace(current, confirmation_code=code)


def _known_role(observed: Observed) -> ClusterRole | None:
    return observed.status_identity.cluster_role if observed.status_identity else None


def _is_in_identity(role: ClusterRole, observed: Observed) -> bool:
    """Return whether the status has a role, and the ConfigMap that a starting member reads."""
    copies = observed.status_identity, observed.config_map_identity
    return not any(role.is_later_than(each.cluster_role if each else None) for each in copies)


def _standby(
    desired: Desired, observed: Observed, leader: MemberResponse, stored: RoleStatus
) -> StandbyStatus:
    record = leader.standby
    before = stored.standby or StandbyStatus()
    if record is None:
        return StandbyStatus()
    if not record.source:
        is_archived = 0 < record.index <= observed.archived_index
        is_known = _is_in_identity(leader.cluster_role or ClusterRole(), observed)
        is_published = (is_archived and is_known) or before.demotion_token == record.token
        return StandbyStatus(demotion_token=record.token if is_published else "")
    lag_s = record.lag_ms // 1_000
    # The step grows with the backlog, so that a stopped standby is written less and less often.
    step_s = LAG_STEP_S + max(0, lag_s - desired.spec.standby_delay_s) // 10
    is_close = before.lag and abs(lag_s - seconds(before.lag)) < step_s
    return StandbyStatus(record.source, before.lag if is_close else format_duration(lag_s))


def _promotion(
    desired: Desired, observed: Observed, leader: MemberResponse, stored: RoleStatus
) -> PromotionStatus | None:
    record = leader.promotion
    promotion = stored.promotion
    if record is not None and (promotion is None or promotion.time != exact_iso(record.ts)):
        promotion = PromotionStatus(exact_iso(record.ts), exact_iso(record.last_ts))
    if promotion is not None and leader.open and observed.base_backup is not None:
        return msgspec.structs.replace(promotion, backup_name=backup_name(desired, promotion))
    return promotion


def _fencing(observed: Observed, leader: MemberResponse) -> FencingStatus | None:
    if (report := leader.fencing) is None:
        return None
    holder = report.record.holder if report.record else RecordHolder()
    others = (each.fencing.key_ids for each in observed.responses.values() if each.fencing)
    keys = tuple(sorted(set(report.key_ids).intersection(*others)))
    status = FencingStatus(report.is_required, holder.name or holder.cluster_id, keys=keys)
    if lacking := report.unreplicated:
        after = "" if lacking.after_ts is None else exact_iso(lacking.after_ts)
        is_empty = lacking.after_ts is not None and lacking.after_ts >= lacking.until_ts
        writes = None if is_empty else UnreplicatedWrites(exact_iso(lacking.until_ts), after)
        return msgspec.structs.replace(status, fenced=True, unreplicated_writes=writes)
    if (settings := leader.obeyed_fencing) is None:
        return status
    return msgspec.structs.replace(
        status,
        lease=format_duration(settings.lease_s) if settings.lease_s else "",
        overridden=settings.is_overridden,
        claim_deadline=exact_iso(settings.claim_by_us) if settings.claim_by_us else "",
    )


def backup_name(desired: Desired, promotion: PromotionStatus) -> str:
    """Return the name of the FaunaBackup that follows a promotion."""
    return f"{desired.name[:20].rstrip('-')}-promoted-{names.digest(promotion.time)[:8]}"


def due_backup(desired: Desired, role: RoleStatus) -> str:
    """Return the name of the FaunaBackup that a promoted cluster still lacks, or ""."""
    promotion = role.promotion
    if role.role != PRIMARY or promotion is None or promotion.backup_name:
        return ""
    return backup_name(desired, promotion)


def replay_report(observed: Observed) -> ReplayReport | None:
    """Return the replayer's report to the leader, or None if there is no recent one."""
    record = observed.leader.standby if observed.leader else None
    report = record.replay if record else None
    return report if report is not None and report.age_ms <= REPORT_AGE_MS_MAX else None


def replaying(desired: Desired, observed: Observed) -> ConditionState:
    """Return the condition Replaying of a standby."""
    if observed.leader is None:
        return "Unknown", Reason.NO_LEADER, "the state of the replay is unknown"
    if desired.spec.standby_source is None:
        problem = desired.unresolved_source
        advice = problem.message if problem is not None else "set spec.standby.source"
        return "False", Reason.NO_SOURCE, f"the standby follows nothing; {advice}"
    if (report := replay_report(observed)) is None:
        silent = f"Deployment {names.replayer(desired.name)} has not reported to the leader"
        hint = f"{policy_hint('it', names.ADMIN_PORT)}, and see its log and this cluster's events"
        cause = observed.replayer_problem or hint
        return "False", Reason.NO_REPLAYER, f"{silent}; {cause}"
    if report.state == "replaying":
        message = f"the standby applies the log archive of its source. {report.message}"
        return "True", ReplayReason.REPLAYING, message.removesuffix(". ")
    return "False", ExternalReason(report.state.title().replace("_", "")), report.message
