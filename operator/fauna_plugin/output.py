"""Pure functions that format FaunaClusters, backups and restores for the terminal."""

import math
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Literal

from fauna_operator.model.api.backup import BackupStatus
from fauna_operator.model.api.cluster.data import Standby
from fauna_operator.model.api.cluster.sharing import TenantStatus
from fauna_operator.model.api.cluster.status import (
    CaRotationStatus,
    MemberStatus,
    cluster_status,
    stored_role,
)
from fauna_operator.model.api.common import Condition, stored_status
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.api.units import epoch, format_duration
from fauna_operator.model.certificates import TRUSTING
from fauna_operator.model.conditions import (
    condition_status,
    find_condition,
    out_of,
    ready_condition,
)
from fauna_operator.model.enums import (
    BackupPhase,
    ConditionType,
    OperationStep,
    Reason,
    RestorePhase,
)
from fauna_operator.model.objects import Object
from fauna_plugin.specs import backup_spec, cluster_spec
from faunadb.cli.output import aligned

NOT_PROBLEMS = (ConditionType.RECONCILING, ConditionType.STALLED)  # they repeat Ready
# The reasons of Degraded that are worth printing even while it is false.
RISK_REASONS = (
    Reason.NODE_SHARED,
    Reason.ZONE_HOLDS_MAJORITY,
    Reason.DRAIN_BLOCKED,
    Reason.NO_VOTER_IN_LEADER_ZONES,
    Reason.OPERATOR_OVERLAP,
    Reason.VOLUME_ON_CORDONED_NODE,
)
FAILED_PHASES = (BackupPhase.FAILED, RestorePhase.FAILED)
TERMINAL_PHASES = (*FAILED_PHASES, BackupPhase.COMPLETED, RestorePhase.COMPLETED)
RANGES_MAX = 20  # the operator lists the oldest range and the newest ones
REMAINING_STEP_S = 10  # so that a progress line does not change every second


def cluster_lines(cluster: Object, backups: Sequence[Object], now: float) -> Iterator[str]:
    """Yield the lines of `kubectl fauna status` for one cluster. `now` is Unix time."""
    metadata = cluster["metadata"]
    spec = cluster_spec(cluster)
    status = cluster_status(cluster)
    ready = out_of(status.get("readyReplicas", 0), spec.replicas, "members ready")
    phase = status.get("phase", "not yet reconciled by the operator")
    yield f"{metadata['namespace']}/{metadata['name']}: {phase}, {ready}"
    if is_hibernated(cluster):
        command = f"kubectl fauna cluster resume {metadata['name']}"
        yield f"The volumes are kept. To start the members: {command}"
    yield (
        f"leader {status.get('leader') or 'unknown'}, term {status.get('term', '-')},"
        f" incarnation {status.get('incarnation', '-')}, {status.get('voters', 0)} voters,"
        f" {status.get('healthyVoters', 0)} of them healthy"
    )
    yield from _role_lines(cluster)
    yield from block("", _members(status.get("members", ())))
    yield from block("Snapshots", copy_lines(cluster, "snapshot"))
    yield from block("Backup in progress", copy_lines(cluster, "backup"))
    yield from block("Problems", _problems(status.get("conditions", ())))
    refusing = [
        f"{each['name']} cannot use its data directory. For the cause, run: "
        f"kubectl -n {metadata['namespace']} logs {each['name']} --previous"
        for each in status.get("members", ())
        if each.get("state") == "Quarantined"
    ]
    remedy = 'For the remedy, see "A member keeps crashing" in docs/how-to/troubleshoot.md.'
    yield from block("Quarantined members", [*refusing, remedy] if refusing else [])
    if operation := status.get("operation"):
        parts = (
            operation.get("type"),
            operation.get("step"),
            operation.get("member"),
            operation.get("blockedBy"),
        )
        yield from block("Current operation", [" ".join(part for part in parts if part)])
    if update := status.get("pendingUpdate"):
        yield from block("Pending update", [f"{update['reason']}: {update['message']}"])
    if rotation := status.get("tls", {}).get("rotation"):
        yield from block("CA rotation", _ca_rotation(rotation))
    pending = [
        f"{each['name']}  {each['pendingReplacement']}"
        for each in status.get("members", ())
        if each.get("pendingReplacement")
    ]
    yield from block("Members to be replaced", pending)
    quarantined = [
        f"{each['name']}  until {each.get('deleteAfter', 'you delete it')}"
        for each in status.get("quarantinedVolumes", ())
    ]
    yield from block("Quarantined volumes", quarantined)
    yield from block("Tenants", list(map(_tenant, status.get("tenants", ()))))
    if spec.backup.store_ref:
        yield from block("Recovery time", list(_recovery_time(cluster, now)))
        yield from block("Recoverable times", list(_recoverable_times(cluster, now)))
    yield from block("Backups", _backups(metadata["name"], backups))


def _tenant(tenant: TenantStatus) -> str:
    revoked = "keys revoked" if tenant.get("keysRevoked") else ""
    access = "disabled" if tenant.get("disabled") else revoked
    parts = tenant["namespace"], tenant["database"], tenant["state"], access, tenant.get("message")
    return "  ".join(filter(None, parts))


def is_available(cluster: Object) -> bool:
    """Return whether the cluster accepts writes. It does not during a leader election."""
    has_leader = cluster_status(cluster).get("leader") != ""
    return has_leader and _condition(cluster, ConditionType.AVAILABLE).get("status") == "True"


def is_short_of_space(cluster: Object) -> bool:
    """Return whether the volume of any member is full or nearly full."""
    members = cluster_status(cluster).get("members", ())
    return any(each.get("volumeState") in ("NearlyFull", "Full") for each in members)


def is_ready(cluster: Object) -> bool:
    """Return whether the cluster is Ready for the current generation of its spec."""
    return _current_condition(cluster, ConditionType.READY).get("status") == "True"


def is_hibernated(cluster: Object) -> bool:
    """Return whether all members have stopped as the current generation of the spec requires."""
    return _current_condition(cluster, ConditionType.AVAILABLE).get("reason") == Reason.HIBERNATED


def is_ready_or_hibernated(cluster: Object) -> bool:
    """Return whether the cluster has reached the state that its spec describes."""
    return is_ready(cluster) or is_hibernated(cluster)


def has_stopped(cluster: Object) -> bool:
    """Return whether the operator makes no further progress until the spec changes."""
    if _current_condition(cluster, ConditionType.SUSPENDED):
        return True
    reason = _current_condition(cluster, ConditionType.READY).get("reason")
    step = cluster_status(cluster).get("operation", {}).get("step")
    # At any other step, the rollback is still restarting members.
    return reason == Reason.ROLLOUT_STUCK and step in (None, OperationStep.STUCK)


def is_serving(pod: Object) -> bool:
    """Return whether a pod is Ready, is not terminating and is not cut off from the leader."""
    is_terminating = "deletionTimestamp" in pod["metadata"]
    is_cut_off = pod["metadata"].get("labels", {}).get("fauna.dev/serving") == "false"
    return (
        not (is_terminating or is_cut_off)
        and _condition(pod, ConditionType.READY).get("status") == "True"
    )


def progress(resource: Object) -> str:
    """Return a one-line progress summary of a cluster, backup or restore."""
    if resource["kind"] == "FaunaCluster":
        status = cluster_status(resource)
        ready = ready_condition(status)
        members = out_of(status.get("readyReplicas", 0), cluster_spec(resource).replicas, "ready")
        cause = ready.get("reason"), ready.get("message")
        why = "" if ready.get("status") == "True" else ": ".join(filter(None, cause))
        return "; ".join(part for part in (status.get("phase", "Pending"), members, why) if part)
    if resource["kind"] == "FaunaBackup":
        return _backup_progress(resource)
    restore = stored_status(resource, RestoreStatus)
    return ", ".join(filter(None, (restore.phase, restore.message)))


def timed_progress(resource: Object, now: float) -> str:
    """Return `progress`, with the remaining time of a running restore. `now` is Unix time."""
    expected = ""
    if resource["kind"] == "FaunaRestore" and not has_ended(resource):
        expected = stored_status(resource, RestoreStatus).estimated_writable_time
    return progress(resource) + (f" ({_remaining(expected, now)})" if expected else "")


def _backup_progress(backup: Object) -> str:
    status = stored_status(backup, BackupStatus)
    parts: list[str] = [status.reported_phase or BackupPhase.PENDING]
    parts += [f"attempt {status.attempts}"] if status.attempts > 1 else []
    parts += filter(None, [status.error])
    if not status.completed_at:
        parts += filter(None, [_condition(backup, ConditionType.READY).get("message")])
    if status.reported_phase == BackupPhase.COMPLETED:
        parts += [f"{_size(status) or '?'}, {status.document_count or '?'} documents"]
        parts += [f"verified: {status.verified or 'None'}"]
    return ", ".join(parts)


def _size(status: BackupStatus) -> str:
    """Return the size of a backup with a unit, which a quantity below 1Ki lacks."""
    return f"{status.size}B" if status.size.isdigit() else status.size


def restore_point_lines(resource: Object) -> Iterator[str]:
    """Yield the point that a FaunaRestore selected, and the warnings not in its message."""
    status = stored_status(resource, RestoreStatus)
    if status.restored_time and (source := status.source):
        yield (
            f"restore point: {status.restored_time}, from backup {source.backup_id}"
            f" of cluster {source.cluster_id}"
        )
    if status.estimated_duration and resource["spec"].get("dryRun"):
        yield f"estimated time until the first write: {status.estimated_duration}"
    if status.actual_duration:
        estimate = status.estimated_duration and f" (estimated: {status.estimated_duration})"
        yield f"time until the first write: {status.actual_duration}{estimate}"
    for warning in status.warnings:
        if warning not in status.message:
            yield f"warning: {warning}"


def consent_text(message: str, status: RestoreStatus) -> str:
    """Return the terms of a restore, followed by the warnings that they lack."""
    warnings = (f"warning: {each}" for each in status.warnings if each not in message)
    return "\n".join([message, *warnings])


def has_ended(resource: Object) -> bool:
    """Return whether a backup or restore has completed or failed."""
    return _phase(resource) in TERMINAL_PHASES


def has_failed(resource: Object) -> bool:
    """Return whether a backup or restore has failed."""
    return _phase(resource) in FAILED_PHASES


def _phase(resource: Object) -> BackupPhase | RestorePhase | None:
    if resource["kind"] == "FaunaBackup":
        return stored_status(resource, BackupStatus).reported_phase
    return stored_status(resource, RestoreStatus).phase


def _role_lines(cluster: Object) -> Iterator[str]:
    """Yield what a standby follows, or when a primary was promoted."""
    role = stored_role(cluster_status(cluster))
    spec = cluster_spec(cluster)
    standby = role.standby
    promotion = role.promotion
    if standby is None:
        if promotion:
            last = promotion.last_transaction_time
            yield f"primary since {promotion.time}; the last transaction before was at {last}"
    elif standby.archive:
        settings = spec.standby or Standby()
        name = (settings.source and settings.source.name) or standby.archive
        delay = f", including a delay of {settings.delay}" if settings.delay else ""
        yield f"read-only standby of {name}, about {standby.lag} behind{delay}"
    else:
        token = standby.demotion_token or "not published"
        yield f"read-only standby with writes of its own; its demotion token is {token}"


def _members(members: Iterable[MemberStatus]) -> list[str]:
    rows = [("MEMBER", "ROLE", "STATE", "READY", "NODE", "VERSION")]
    rows += [
        (
            each["name"],
            each.get("role", ""),
            each.get("state", ""),
            "yes" if each.get("ready") else "no",
            each.get("node", "") or "-",
            each.get("version", "") or "-",
        )
        for each in members
    ]
    return aligned(rows)


def copy_lines(cluster: Object, field: Literal["snapshot", "backup"]) -> list[str]:
    """Return the progress of each member that is receiving a snapshot, or sending a backup."""
    lines = []
    for member in cluster_status(cluster).get("members", ()):
        if copy := member.get(field):
            rest = f"about {left} left" if (left := copy.get("remaining")) else "no progress"
            share = f"{copy['done']} of {copy['total']}"
            lines.append(f"{member['name']}  {share}, {rest}, restarts: {copy['restarts']}")
    return lines


def _problems(conditions: Iterable[Condition]) -> list[str]:
    return [
        f"{each['type']}={each['status']} {each.get('reason', '')}: {each.get('message', '')}"
        for each in conditions
        if _is_problem(each)
    ]


def _is_problem(condition: Condition) -> bool:
    kind = condition["type"]
    reason = condition.get("reason")
    if kind in NOT_PROBLEMS or reason == Reason.HIBERNATED:
        return False
    healthy = condition_status(kind not in (ConditionType.DEGRADED, ConditionType.SUSPENDED))
    return condition["status"] != healthy or reason in RISK_REASONS


def _ca_rotation(rotation: CaRotationStatus) -> list[str]:
    phase = rotation["phase"]
    details = []
    if waiting := rotation.get("waitingFor"):
        details.append(f"waiting for {', '.join(waiting)}")
    if phase == TRUSTING and (switch := rotation.get("switchAt")):
        details.append(f"the new CA is published; restart every client before {switch}")
    return [f"{phase}: {detail}" for detail in details] or [phase]


def _recoverable_times(cluster: Object, now: float) -> Iterator[str]:
    """Yield the ranges that can be restored, the gaps between them, and what would be lost."""
    summary = cluster_status(cluster).get("backup", {})
    listing = f"kubectl fauna backup list {cluster['metadata']['name']}"
    if "checkedTime" not in summary:
        yield f"Unknown: the store has not been checked. To read it now: {listing}"
        return
    ranges = summary.get("recoverableRanges", ())
    for position, each in enumerate(ranges):
        if position == 1 and len(ranges) == RANGES_MAX:
            yield f"(ranges may be omitted here; to list all of them: {listing})"
        elif position:
            yield f"gap: no time between {ranges[position - 1]['to']} and {each['from']}"
        yield " to ".join(dict.fromkeys((each["from"], each["to"])))
    if ranges:
        yield f"A restore now could lose the writes after {_with_age(ranges[-1]['to'], now)}."
    else:
        yield "None. If the volumes were lost now, all data would be lost."
    yield f"The store was checked at {_with_age(summary['checkedTime'], now)}."
    if not _current_condition(cluster, ConditionType.RECOVERABLE):
        yield "The spec has changed since then, so these times may be those of an earlier store."


def _recovery_time(cluster: Object, now: float) -> Iterator[str]:
    """Yield the rest of a running restore, or else the estimate and its measurement."""
    status = cluster_status(cluster)
    restore = status.get("recovery", {})
    time = status.get("backup", {}).get("recoveryTime", {})
    if expected := restore.get("estimatedWritableTime"):
        yield f"FaunaRestore {restore['restore']} is running: {_remaining(expected, now)}."
    elif "estimate" in time:
        best = f"or {time['afterBackup']} directly after a backup"
        yield f"A restore now would take about {time['estimate']} until the first write, {best}."
        measured = _with_age(time["measuredTime"], now)
        yield f"The speed was measured by FaunaBackup {time['measuredBy']} at {measured}."
    else:
        command = f"kubectl fauna backup create {cluster['metadata']['name']} --verify restore"
        yield f"Unknown: no backup has been measured. To measure one: {command}"
    if target := time.get("target"):
        yield f"The target is {target}."


def _remaining(expected: str, now: float) -> str:
    """Describe the time until a restored cluster is expected to accept writes.

    >>> _remaining("1970-01-01T00:01:05Z", 0), _remaining("1970-01-01T00:01:05Z", 70)
    ('about 1m10s left', 'taking longer than estimated')
    """
    steps = math.ceil((epoch(expected) - now) / REMAINING_STEP_S)
    left = format_duration(steps * REMAINING_STEP_S)
    return f"about {left} left" if steps > 0 else "taking longer than estimated"


def _with_age(time: str, now: float) -> str:
    """Return a timestamp followed by its age.

    >>> _with_age("1970-01-01T00:00:00Z", 3725)
    '1970-01-01T00:00:00Z (1h02m05s ago)'
    """
    minutes, seconds = divmod(max(0, int(now - datetime.fromisoformat(time).timestamp())), 60)
    age = f"{minutes // 60}h{minutes % 60:02}m{seconds:02}".lstrip("0hm") or "0"
    return f"{time} ({age}s ago)"


def _backups(name: str, backups: Sequence[Object]) -> list[str]:
    cluster_backups = [each for each in backups if backup_spec(each).cluster_ref.name == name]
    if not cluster_backups:
        return []
    rows = [("BACKUP", "PHASE", "SIZE", "VERIFIED", "COMPLETED")]
    for each in sorted(
        cluster_backups, key=lambda each: each["metadata"].get("creationTimestamp", "")
    ):
        status = stored_status(each, BackupStatus)
        fields = status.reported_phase, _size(status), status.verified, status.completed_at
        cells = [field or "-" for field in fields]
        rows.append((each["metadata"]["name"], cells[0], cells[1], cells[2], cells[3]))
    return aligned(rows)


def block(title: str, lines: Sequence[str]) -> Iterator[str]:
    """Yield indented lines under a title, or nothing if there are none."""
    if lines:
        yield ""
        if title:
            yield f"{title}:"
        yield from (f"  {line}" if title else line for line in lines)


def _current_condition(resource: Object, kind: ConditionType) -> Condition:
    """Return a condition, or {} if it describes an earlier generation of the spec."""
    found = _condition(resource, kind)
    is_current = found.get("observedGeneration") == resource["metadata"].get("generation")
    return found if is_current else {}


def _condition(resource: Object, kind: ConditionType) -> Condition:
    return find_condition(resource.get("status") or {}, kind)
