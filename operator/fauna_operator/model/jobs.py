"""The observed state of one of the operator's Jobs."""

from collections.abc import Mapping
from typing import Any, Literal

import msgspec

from fauna_operator.model.problems import Problem

JobState = Literal["Running", "Complete", "Failed"]


class Job(msgspec.Struct, frozen=True):
    """The state and result of a Job, including the output of its pods."""

    name: str
    uid: str
    resource_version: str
    pvc_uid: str = ""  # the annotation `names.PVC_UID`; "" unless it restores or inspects a volume
    state: JobState = "Running"
    reason: str = ""  # the reason of the Job's Failed condition
    message: str = ""  # why it failed, if `state` is "Failed"
    failed: int = 0  # the number of failed pods
    deleting: bool = False
    result: Mapping[str, Any] = {}  # the command's JSON result; {} if it is not available
    problem: Problem | None = None  # why an unfinished Job is not running
    blocked_hash: str = ""  # its template hash if `problem` keeps it from working, otherwise ""

    @property
    def cause(self) -> str:
        """The reason of `problem`, or "" if there is none."""
        return self.problem.reason if self.problem is not None else ""

    def progress(self, activity: str) -> str:
        """Describe an unfinished Job, which does `activity` unless it has a problem."""
        if self.problem is not None:
            return f"Job {self.name} is not running: {self.problem}"
        return f"Job {self.name} is {activity}"
