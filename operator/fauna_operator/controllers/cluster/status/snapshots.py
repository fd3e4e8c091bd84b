"""The progress of a member's snapshot, in steps that are worth a status write."""

import math

from fauna_operator.model.api.cluster_status import SnapshotStatus
from fauna_operator.model.observed import Observed

DONE_STEP = 0.02  # of the total
REMAINING_STEP, REMAINING_STEP_S = 0.2, 10  # a smaller change of the estimate is not shown


def snapshot_status(observed: Observed, member_id: int) -> SnapshotStatus | None:
    """Return the progress of the snapshot that a member is receiving, or None if there is none."""
    response = observed.responses.get(member_id)
    copies = response.copies if response else ()
    copy = next((each for each in copies if each.kind == "incoming"), None)
    if copy is None:
        return None
    latest: SnapshotStatus = {
        "doneBytes": copy.done_bytes,
        "totalBytes": copy.total_bytes,
        "restarts": copy.restarts,
    }
    if copy.remaining_s is not None:
        latest["remainingSeconds"] = copy.remaining_s
    for entry in observed.status.get("members") or ():
        shown = entry.get("snapshot")
        if entry.get("memberID") == str(member_id) and shown and _is_close(shown, latest):
            return shown
    return latest


def _is_close(shown: SnapshotStatus, latest: SnapshotStatus) -> bool:
    return (
        shown.keys() == latest.keys()
        and (shown["totalBytes"], shown["restarts"]) == (latest["totalBytes"], latest["restarts"])
        and abs(latest["doneBytes"] - shown["doneBytes"]) <= DONE_STEP * latest["totalBytes"]
        and math.isclose(
            shown.get("remainingSeconds", 0),
            latest.get("remainingSeconds", 0),
            rel_tol=REMAINING_STEP,
            abs_tol=REMAINING_STEP_S,
        )
    )
