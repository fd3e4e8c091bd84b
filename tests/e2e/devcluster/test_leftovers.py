"""Tests that a local cluster leaves nothing on the machine, however its run ended."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster.commands import wait_for
from devcluster.leftovers import assert_same, commands, traces
from devcluster.paths import PACKAGE
from devcluster.providers.local import cluster as local
from devcluster.providers.local.cluster import LocalCluster
from devcluster.providers.local.ledger import Ledger
from support.e2e.markers import local_provider_only

pytestmark = [pytest.mark.e2e, pytest.mark.alone, local_provider_only]

HANG_SECONDS = 180.0
STARTER = (
    "from devcluster.providers.local.cluster import up; from pathlib import Path; up(Path({!r}), 2)"
)


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path
    local.down(tmp_path)


def test_down_restores_the_state_of_the_machine(folder: Path) -> None:
    """iptables, namespaces, mounts, cgroups, routes, sysctls and processes are as before."""
    before = traces()

    cluster = local.up(folder, 2)
    during = traces()
    local.down(folder)

    assert 2 == len(cluster.nodes)
    assert before["routes"] != during["routes"]
    assert_same(before)


def test_down_cleans_up_after_up_is_killed(folder: Path) -> None:
    before = traces()

    starting = subprocess.Popen(
        [sys.executable, "-c", STARTER.format(str(folder))],
        env={**os.environ, "PYTHONPATH": str(PACKAGE.parent)},
        stderr=subprocess.DEVNULL,
    )
    time.sleep(3)
    starting.kill()
    starting.wait()
    local.down(folder)

    assert_same(before)


@pytest.mark.extended
def test_down_kills_a_command_orphaned_by_a_killed_up(folder: Path) -> None:
    """An orphaned command would write into the folder that is being removed, or hang."""
    before = traces()
    stuck, pid_file = folder / "openssl", folder / "pid"
    stuck.write_text(
        f"#!/bin/sh\necho $$ > {pid_file}.tmp; mv {pid_file}.tmp {pid_file}; exec sleep 300\n"
    )
    stuck.chmod(0o755)
    paths = {"PYTHONPATH": str(PACKAGE.parent), "PATH": f"{folder}:{os.environ['PATH']}"}
    with subprocess.Popen(
        [sys.executable, "-c", STARTER.format(str(folder))], env={**os.environ, **paths}
    ) as starting:
        wait_for("the first certificate", pid_file.exists, seconds_max=HANG_SECONDS)
        starting.kill()
    orphan = f"{pid_file.read_text().strip()} sleep 300 "
    wait_for("the orphan", lambda: orphan in commands(), seconds_max=HANG_SECONDS)

    local.down(folder)

    assert orphan not in commands()
    assert_same(before)


@pytest.mark.extended
def test_down_removes_a_frozen_node(folder: Path) -> None:
    before = traces()

    cluster = local.up(folder, 2)
    cluster.nodes[0].freeze(frozen=True)
    local.down(folder)

    assert_same(before)


@pytest.mark.extended
def test_down_is_idempotent(folder: Path) -> None:
    before = traces()

    local.up(folder, 1)
    local.down(folder)
    local.down(folder)

    assert_same(before)


@pytest.mark.extended
def test_up_reuses_a_running_cluster_and_replaces_a_broken_one(folder: Path) -> None:
    first = local.up(folder, 1)
    again = local.up(folder, 1)
    assert first == again

    os.kill(first.control.machine.init, signal.SIGKILL)
    wait_for("the end", lambda: not first.control.machine.is_on, seconds_max=HANG_SECONDS)
    third = local.up(folder, 1)

    assert third != first
    assert ["node-1"] == third.ready_nodes()
    assert third == LocalCluster(loaded(folder).layout)


def loaded(folder: Path) -> Ledger:
    ledger = Ledger.load(folder)
    assert ledger is not None
    return ledger
