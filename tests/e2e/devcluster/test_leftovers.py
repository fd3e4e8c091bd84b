"""A cluster leaves nothing on the machine, however its run ended."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster.commands import await_that
from devcluster.leftovers import assert_same, commands, traces
from devcluster.paths import PACKAGE
from devcluster.providers.local import cluster as local
from devcluster.providers.local.cluster import LocalCluster
from devcluster.providers.local.ledger import Ledger
from support.e2e.markers import of_our_own

pytestmark = [pytest.mark.e2e, of_our_own]

HANG_SECONDS = 180.0
STARTER = (
    "from devcluster.providers.local.cluster import up; from pathlib import Path; up(Path({!r}), 2)"
)


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path
    local.down(tmp_path)


def test_down_leaves_the_machine_as_up_found_it(folder: Path) -> None:
    """iptables, namespaces, mounts, cgroups, routes, sysctls and processes are as before."""
    before = traces()

    cluster = local.up(folder, 2)
    during = traces()
    local.down(folder)

    assert 2 == len(cluster.nodes)
    assert before["routes"] != during["routes"]
    assert_same(before)


@pytest.mark.parametrize("seconds", [0.3, 1.5, 3.0, 5.0])
def test_down_works_after_a_killed_up(folder: Path, seconds: float) -> None:
    """kill -9 of the starting program at any time leaves nothing that `down` does not find."""
    before = traces()

    starting = subprocess.Popen(
        [sys.executable, "-c", STARTER.format(str(folder))],
        env={**os.environ, "PYTHONPATH": str(PACKAGE.parent)},
        stderr=subprocess.DEVNULL,
    )
    time.sleep(seconds)
    starting.kill()
    starting.wait()
    local.down(folder)

    assert_same(before)


def test_down_ends_the_command_that_a_killed_up_waited_for(folder: Path) -> None:
    """An orphan would write into the folder that is being removed, or wait for ever."""
    before = traces()
    stuck, said = folder / "openssl", folder / "pid"
    stuck.write_text(f"#!/bin/sh\necho $$ > {said}.tmp; mv {said}.tmp {said}; exec sleep 300\n")
    stuck.chmod(0o755)
    paths = {"PYTHONPATH": str(PACKAGE.parent), "PATH": f"{folder}:{os.environ['PATH']}"}
    with subprocess.Popen(
        [sys.executable, "-c", STARTER.format(str(folder))], env={**os.environ, **paths}
    ) as starting:
        await_that("the first certificate", said.exists, seconds_max=HANG_SECONDS)
        starting.kill()
    orphan = f"{said.read_text().strip()} sleep 300 "
    await_that("the orphan", lambda: orphan in commands(), seconds_max=HANG_SECONDS)

    local.down(folder)

    assert orphan not in commands()
    assert_same(before)


def test_down_ends_what_is_frozen(folder: Path) -> None:
    """A node that a test left frozen goes too."""
    before = traces()

    cluster = local.up(folder, 2)
    cluster.nodes[0].freeze(frozen=True)
    local.down(folder)

    assert_same(before)


def test_down_twice_is_down_once(folder: Path) -> None:
    """`down` without a cluster does nothing."""
    before = traces()

    local.up(folder, 1)
    local.down(folder)
    local.down(folder)

    assert_same(before)


def test_up_twice_is_one_cluster(folder: Path) -> None:
    """A second `up` finds the first one's cluster, and one that lost a machine is replaced."""
    first = local.up(folder, 1)
    again = local.up(folder, 1)
    assert first == again

    os.kill(first.control.machine.init, signal.SIGKILL)
    await_that("the end", lambda: not first.control.machine.is_on, seconds_max=HANG_SECONDS)
    third = local.up(folder, 1)

    assert third != first
    assert ["node-1"] == third.ready_nodes()
    assert third == LocalCluster(loaded(folder).layout)


def loaded(folder: Path) -> Ledger:
    ledger = Ledger.load(folder)
    assert ledger is not None
    return ledger
