"""Tests of the iptables chain that lets cluster traffic through a host that filters bridges."""

import subprocess
import sys

import pytest

from devcluster.paths import PACKAGE
from support.e2e.markers import local_provider_only

pytestmark = [pytest.mark.e2e, local_provider_only]

# Runs in its own network namespace, so that the host's rules are not touched.
SCENARIO = """
from devcluster.commands import run
from devcluster.providers.local import network
from devcluster.providers.local.layout import Layout

def rules():
    return run("iptables", "-S").splitlines()

layout = Layout("a1b2c3", 207, 1)
run("iptables", "-P", "FORWARD", "DROP")
run("iptables", "-A", "FORWARD", "-s", "192.0.2.0/24", "-j", "ACCEPT")
before = rules()
assert network.firewall_needed()
network.open_firewall(layout)
first = next(rule for rule in rules() if rule.startswith("-A FORWARD"))
assert "-i fla1b2c3 -o fla1b2c3" in first and "FAUNA-a1b2c3" in first, first
network.close_firewall(layout)
assert before == rules(), rules()
network.close_firewall(layout)
assert before == rules()
"""


def test_firewall_chain_is_added_and_removed_without_changing_other_rules() -> None:
    done = subprocess.run(
        ["unshare", "--net", sys.executable, "-c", SCENARIO],
        env={"PYTHONPATH": str(PACKAGE.parent), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
        capture_output=True,
        text=True,
        check=False,
    )

    assert (0, "") == (done.returncode, done.stderr)
