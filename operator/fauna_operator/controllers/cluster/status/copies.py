"""The progress of a member's snapshot or backup, in steps that are worth a status write."""

import math
from typing import Literal

from fauna_operator.model.api.cluster.status import CopyStatus, MemberStatus
from fauna_operator.model.api.units import format_duration, quantity, seconds
from fauna_operator.model.observed import CopyProgress, Observed

DONE_STEP = 0.02  # of the total
REMAINING_STEP, REMAINING_STEP_S = 0.2, 10  # a smaller change of the estimate is not shown
# The field of `status.members[]` for each kind of copy that a member reports.
FIELDS: dict[str, Literal["snapshot", "backup"]] = {"incoming": "snapshot", "backup": "backup"}


def copy_fields(observed: Observed, member_id: int) -> MemberStatus:
    """Return the fields for the snapshot that a member receives and the backup that it sends."""
    response = observed.responses.get(member_id)
    entries = observed.status.get("members") or ()
    stored = next((each for each in entries if each.get("memberID") == str(member_id)), None)
    fields: MemberStatus = {}
    for copy in response.copies if response else ():
        if field := FIELDS.get(copy.kind):
            shown = stored.get(field) if stored else None
            latest = _copy_status(copy)
            fields[field] = shown if shown and _is_close(shown, latest) else latest
    return fields


def _copy_status(copy: CopyProgress) -> CopyStatus:
    status: CopyStatus = {
        "done": f"{copy.done_bytes >> 20}Mi",
        "total": f"{copy.total_bytes >> 20}Mi",
        "restarts": copy.restarts,
    }
    if copy.remaining_s is not None:
        status["remaining"] = format_duration(copy.remaining_s)
    return status


def _is_close(shown: CopyStatus, latest: CopyStatus) -> bool:
    change = abs(quantity(latest["done"]) - quantity(shown["done"]))
    return (
        shown.keys() == latest.keys()
        and (shown["total"], shown["restarts"]) == (latest["total"], latest["restarts"])
        and change <= DONE_STEP * quantity(latest["total"])
        and math.isclose(
            seconds(shown.get("remaining", "")),
            seconds(latest.get("remaining", "")),
            rel_tol=REMAINING_STEP,
            abs_tol=REMAINING_STEP_S,
        )
    )
