"""Signals to a member that runs as the first process of a container."""

import subprocess
import sys

import pytest

from support.process.markers import needs_root

pytestmark = [pytest.mark.process, needs_root]


def test_member_as_pid_1_exits_on_sigterm_during_startup() -> None:
    """The signal arrives before the server has installed its own handler."""
    script = "import faunadb.cli, os; os.kill(1, 15); import faunadb.cli.main"
    command = ["unshare", "--pid", "--fork", sys.executable, "-c", script]

    assert 143 == subprocess.run(command, check=False).returncode
