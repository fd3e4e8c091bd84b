"""The requirements of each operation of a FaunaRoleChange, and what it may lose."""

from typing import assert_never

from fauna_operator.model.api.cluster_status import RoleStatus
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.role_change import RoleChangeSpec, RoleOperation
from fauna_operator.model.dates import epoch, exact_iso
from fauna_operator.model.desired import Desired
from fauna_operator.model.names import PRIMARY


def target_micros(spec: RoleChangeSpec) -> int:
    """Return `targetTime` in Unix microseconds, or 0. Raises `ValueError` if it is no date."""
    return round(epoch(spec.target_time) * 1e6) if spec.target_time else 0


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
    if role.role == PRIMARY:
        return f"the cluster is a primary, and the operation {spec.operation} requires a standby"
    return _standby_refusal(spec, desired, role)


def _standby_refusal(spec: RoleChangeSpec, desired: Desired, role: RoleStatus) -> str:
    if spec.operation == RoleOperation.UNDO_DEMOTION:
        why = "the cluster follows another cluster; promote it with that cluster's token"
        return why if role.follows_source else ""
    if desired.spec.standby_source is None and not spec.force:
        advice = "set spec.standby.source"
        if spec.operation == RoleOperation.FAILOVER:
            advice += ", undo the demotion, or set force to use only the data that the cluster has"
        return f"the operation {spec.operation} reads the store of a source; {advice}"
    try:
        target_micros(spec)
    except ValueError as error:
        return f"targetTime {spec.target_time} is not a valid time: {error}"
    return ""


def terms(spec: RoleChangeSpec, desired: Desired, read_ts: int) -> tuple[Loss, str]:
    """Return the loss of a request that meets the requirements, and a description for the user.

    `read_ts` is the time in Unix microseconds up to which a standby has its source's writes.
    """
    name, source = f"{desired.namespace}/{desired.name}", desired.spec.standby_source
    other = source.name if source is not None else "the previous primary"
    match spec.operation:
        case RoleOperation.DEMOTE:
            return Loss(), f"{name} stops accepting writes. No data is lost."
        case RoleOperation.PROMOTE:
            return Loss(), f"{name} becomes writable once it has all writes of {other}."
        case RoleOperation.FAILOVER:
            target = target_micros(spec) or read_ts
            after = exact_iso(min(target, read_ts) if spec.force else target)
            return Loss(after=after), (
                f"{name} becomes writable. Writes to {other} after {after} may be lost. Nothing "
                f"stops {other} from accepting more writes."
            )
        case RoleOperation.UNDO_DEMOTION:
            lost = "all writes to a standby that is promoted with this cluster's token"
            return Loss(items=(lost,)), (
                f"{name} becomes writable again. If a standby is promoted with its token, now or "
                "later, both accept writes, and the writes to one of them are lost."
            )
        case RoleOperation.RESEED:
            lost = f"all data that the store of {other} does not hold"
            return Loss(items=(lost,)), (
                f"The data of {name} is replaced with a copy of {other}. Writes of its own, and "
                f"any that {other} no longer has, remain only on its quarantined volumes."
            )
        case _:
            assert_never(spec.operation)
