"""The operator knows every word with which a member says that its directory is damaged."""

import re
from pathlib import Path

from fauna_operator.controllers.cluster.plan.view import CORRUPT

DISK = Path(__file__).parents[6] / "database/faunadb/disk"


def test_all_damage_but_a_wrong_identity_has_a_member_replaced() -> None:
    sources = "".join(path.read_text() for path in DISK.rglob("*.py"))

    assert {"identity"} == set(re.findall(r'Corrupt\(\s*"([a-z-]+)"', sources)) - CORRUPT
