"""A ban on comparing a reason or a phase with a string.

A `StrEnum` is a string, so mypy accepts such a comparison even if the string is misspelled.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

OPERATOR = Path(__file__).parents[2] / "operator"
# The phases and reasons of pods, volumes and Jobs, which the operator reads but does not report.
KUBERNETES_VALUES = {
    *("Pending", "Running", "Succeeded", "Failed", "Unknown", "Bound", "Lost", "Released"),
    "Image",  # a part of several reasons
    *("DeadlineExceeded", "Evicted", "FailedScheduling", "OOMKilled", "PodFailurePolicy"),
}


def compared_strings(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Compare) and re.search("reason|phase", text := ast.unparse(node)):
            yield from re.findall(r"'([A-Z][A-Za-z]+)'", text)


def test_reasons_and_phases_are_compared_with_enums() -> None:
    found = [
        f"{path.relative_to(OPERATOR)}: {value}"
        for path in OPERATOR.rglob("*.py")
        for value in compared_strings(path.read_text())
        if value not in KUBERNETES_VALUES
    ]

    assert [] == found


def test_misspelled_reason_is_found() -> None:
    assert ["Pausd"] == list(compared_strings('blocker.reason in (Reason.PENDING, "Pausd")'))
