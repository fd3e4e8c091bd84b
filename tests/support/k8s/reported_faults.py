"""The parts of a FaunaCluster's status that report a fault, as opposed to planned work."""

from collections.abc import Iterator

from fauna_operator.model.objects import Object

PLANNED_PHASES = ("Running", "Updating", "Restoring")
FAULTY_STATUSES = {
    "Available": "False",
    "BackupHealthy": "False",
    "CredentialsReady": "False",
    "Degraded": "True",
    "Recoverable": "False",
    "Stalled": "True",
    "VolumesReady": "False",
}


def reported_faults(status: Object) -> Iterator[str]:
    """Yield `TYPE/REASON` for each condition that reports a fault, and the phase if that does."""
    if status["phase"] not in PLANNED_PHASES:
        yield status["phase"]
    for condition in status["conditions"]:
        name = f"{condition['type']}/{condition['reason']}"
        is_faulty = FAULTY_STATUSES.get(condition["type"]) == condition["status"]
        if is_faulty and name != "Available/Restoring":
            yield name
