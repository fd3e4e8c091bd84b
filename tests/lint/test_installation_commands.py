"""Every command with which a guide installs packages runs in a test."""

from devcluster.paths import REPOSITORY
from support.installations import SCRIPTS, TESTED_ELSEWHERE, documented_commands


def test_every_documented_command_has_a_test() -> None:
    assert SCRIPTS.keys() | TESTED_ELSEWHERE.keys() == documented_commands()
    assert all((REPOSITORY / "tests" / name).exists() for name in TESTED_ELSEWHERE.values())
