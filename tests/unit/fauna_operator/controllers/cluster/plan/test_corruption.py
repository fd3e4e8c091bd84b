"""Test that the planner knows every corruption reason that a member can exit with."""

import re
from pathlib import Path

from fauna_operator.controllers.cluster.plan.view import CORRUPTION_REASONS

DISK = Path(__file__).parents[6] / "database/faunadb/disk"


def test_every_corruption_reason_except_identity_triggers_replacement() -> None:
    sources = "".join(path.read_text() for path in DISK.rglob("*.py"))

    assert {"identity"} == set(re.findall(r'Corrupt\(\s*"([a-z-]+)"', sources)) - CORRUPTION_REASONS
