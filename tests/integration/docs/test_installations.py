"""Runs each installation command of the guides in a new environment, with today's packages."""

import shutil
from pathlib import Path

import pytest

from devcluster.tool_versions import GO
from devcluster.tools import ensure
from support.installations import SCRIPTS, run_in_new_environment

pytestmark = pytest.mark.process


@pytest.mark.parametrize("command", SCRIPTS)
def test_command_installs_a_package_that_loads(command: str, tmp_path: Path) -> None:
    script = SCRIPTS[command].format(command)
    if command.startswith("go ") and not shutil.which("go"):
        script = f"PATH={ensure(GO).parent}:$PATH; {script}"

    assert run_in_new_environment(f"{script}\necho loaded", tmp_path).endswith("loaded\n")
