"""The requirements of each operation of a FaunaRoleChange, and what it may lose."""

from typing import assert_never

from fauna_operator.model.api.cluster.status import RoleStatus
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.role_change import RoleChangeSpec, RoleOperation
from fauna_operator.model.api.units import epoch, exact_iso
from fauna_operator.model.desired import Desired
from fauna_operator.model.names import PRIMARY
from fauna_operator.model.observed import FencingRecord
from fauna_operator.model.restores import LATEST

CLUSTER_TIME = "cluster:"  # the prefix of a target time that is not from a clock
FENCING_OPERATIONS = (RoleOperation.SET_FENCING, RoleOperation.OVERRIDE_LEASE)


def target_micros(spec: RoleChangeSpec) -> int:
    """Return `targetTime` in Unix microseconds, or 0. Raises `ValueError` if it is no date."""
    time = spec.target_time.removeprefix(CLUSTER_TIME)
    return 0 if time in ("", LATEST) else round(epoch(time) * 1e6)


def refusal(spec: RoleChangeSpec, desired: Desired, role: RoleStatus) -> str:
    """Return why a cluster whose role is known does not meet the requirements, or ""."""
    if spec.operation == RoleOperation.DEMOTE:
        if role.role != PRIMARY:
            return "the cluster is already a standby"
        if not desired.spec.backup.archive.enabled and not spec.force:
            return (
                "no standby could receive the last writes; enable spec.backup.archive, or set "
                "force to stop the writes without a token"
            )
        return ""
    if spec.operation in FENCING_OPERATIONS:
        return _fencing_refusal(spec, desired, role)
    if role.role == PRIMARY:
        return f"the cluster is a primary, and the operation {spec.operation} requires a standby"
    return _standby_refusal(spec, desired, role)


def _fencing_refusal(spec: RoleChangeSpec, desired: Desired, role: RoleStatus) -> str:
    if role.role != PRIMARY:
        return f"the cluster is a standby, and the operation {spec.operation} requires a primary"
    is_turning_on = spec.operation == RoleOperation.SET_FENCING and desired.spec.fencing is not None
    return "" if is_turning_on or _obeys_record(role) else "the cluster uses no fencing record"


def _obeys_record(role: RoleStatus) -> bool:
    return role.fencing is not None and role.fencing.required


def wanted_lease_s(desired: Desired) -> int | None:
    """Return the lease that SetFencing applies, which may be 0, or None if it ends fencing.

    A record is moved by ending its use, after which the operator turns on the one in the spec.
    """
    fencing = desired.spec.fencing
    return None if fencing is None or desired.keeps_fencing else fencing.lease_s


def _standby_refusal(spec: RoleChangeSpec, desired: Desired, role: RoleStatus) -> str:
    problem = desired.unresolved_source
    if spec.operation == RoleOperation.UNDO_DEMOTION:
        if role.follows_source:
            return "the cluster follows another cluster; promote it with that cluster's token"
        if problem is not None:  # Without a source in effect, the undo would skip its check.
            return f"the source's store cannot be checked for a promotion: {problem.message}"
        return ""
    if desired.spec.standby_source is None and not spec.force:
        advice = problem.message if problem is not None else "set spec.standby.source"
        if spec.operation == RoleOperation.FAILOVER:
            advice += ", undo the demotion, or set force to use only the data that the cluster has"
        return f"the operation {spec.operation} reads the store of a source; {advice}"
    return _target_refusal(spec, desired)


def _target_refusal(spec: RoleChangeSpec, desired: Desired) -> str:
    is_delayed = desired.spec.standby_source is not None and desired.spec.standby_delay_s
    if spec.operation == RoleOperation.FAILOVER and is_delayed and not spec.target_time:
        return (
            "the failover would apply the transactions that spec.standby.delay holds back; set "
            "targetTime (--target-time) to a time before the mistake, or to latest to apply all"
        )
    try:
        target_micros(spec)
    except ValueError as error:
        return f"targetTime {spec.target_time} is not a valid time: {error}"
    return ""


def terms(
    spec: RoleChangeSpec,
    desired: Desired,
    role: RoleStatus,
    read_ts: int,
    record: FencingRecord | None,
) -> tuple[Loss, str]:
    """Return the loss of a request that meets the requirements, and a description for the user.

    `read_ts` is the time in Unix microseconds up to which a standby has its source's writes.
    `record` is None if the leader cannot read a fencing record.
    """
    name, other = _names(desired)
    match spec.operation:
        case RoleOperation.DEMOTE:
            return Loss(), f"{name} stops accepting writes. No data is lost."
        case RoleOperation.PROMOTE:
            effect = f"{name} becomes writable once it has all writes of {other}."
            advice = " Its demotion token must be in spec.token." if spec.awaits_token else ""
            return Loss(), effect + advice
        case RoleOperation.FAILOVER:
            return _failover_terms(spec, desired, role, read_ts, record)
        case RoleOperation.SET_FENCING | RoleOperation.OVERRIDE_LEASE:
            return _fencing_terms(spec, desired)
        case RoleOperation.UNDO_DEMOTION:
            return _undo_terms(name, role)
        case RoleOperation.RESEED:
            lost = f"all data that the store of {other} does not hold"
            return Loss(items=(lost,)), (
                f"The data of {name} is replaced with a copy of {other}. Writes of its own, and "
                f"any that {other} no longer has, remain only on its quarantined volumes."
            )
        case _:
            assert_never(spec.operation)


def _names(desired: Desired) -> tuple[str, str]:
    """Return the names of the cluster and of its source."""
    source = desired.spec.standby_source
    other = source.name if source is not None else "the previous primary"
    return f"{desired.namespace}/{desired.name}", other


def _failover_terms(
    spec: RoleChangeSpec,
    desired: Desired,
    role: RoleStatus,
    read_ts: int,
    record: FencingRecord | None,
) -> tuple[Loss, str]:
    (name, other), target = _names(desired), target_micros(spec) or read_ts
    after_ts = min(target, read_ts) if spec.force else target
    after = exact_iso(after_ts)
    effect = f"Nothing stops {other} from accepting more writes."
    if desired.spec.fencing is not None and role.fencing is not None and _obeys_record(role):
        holder = role.fencing.holder or other
        effect = f"The fencing record stops {holder}. {_lease_terms(holder, record)}"
        if spec.force:
            effect += " While the record is unusable, both clusters accept writes."
    lost = f"Writes to {other} after {after}" if after_ts else f"Writes to {other} of any age"
    return Loss(after=after), f"{name} becomes writable. {lost} may be lost. {effect}"


def _lease_terms(holder: str, record: FencingRecord | None) -> str:
    if record is None:
        return f"The record cannot be read now, so it is unknown whether {holder} has a lease."
    if record.lease_s:
        return f"The failover waits until its lease of {record.lease_s} s has ended."
    return f"{holder} has no lease, so it accepts writes until it has read the record."


def _undo_terms(name: str, role: RoleStatus) -> tuple[Loss, str]:
    if _obeys_record(role):
        return Loss(), f"{name} becomes writable again, unless its token has been used."
    lost = "all writes to a standby that is promoted with this cluster's token"
    return Loss(items=(lost,)), (
        f"{name} becomes writable again. If a standby is promoted with its token, now or "
        "later, both accept writes, and the writes to one of them are lost."
    )


def _fencing_terms(spec: RoleChangeSpec, desired: Desired) -> tuple[Loss, str]:
    (name, _), lease_s = _names(desired), wanted_lease_s(desired)
    if spec.operation == RoleOperation.OVERRIDE_LEASE:
        effect = f"{name} accepts writes without a lease until it can read the fencing record."
    elif lease_s is None:
        effect = f"{name} stops using its fencing record, so a failover no longer stops it."
    elif lease_s:
        effect = f"{name} stops writing if it cannot read the fencing record for {lease_s} s."
    else:
        effect = f"{name} has no lease, so it can accept writes for a while after a failover."
    if spec.operation == RoleOperation.SET_FENCING and not spec.force:
        return Loss(), effect
    lost = "the writes to one of two clusters, if another one is or becomes the primary meanwhile"
    return Loss(items=(lost,)), (
        f"{effect} If another cluster is or becomes the primary meanwhile, both accept writes, and "
        "the writes to one of them are lost."
    )
