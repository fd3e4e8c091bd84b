"""Benchmark of the operator: the duration of each operation, and what writing clients notice.

    make bench NAME=operations ARGS="[OPERATION ...] [--output bench/results/operations.json]"

It uses the Kubernetes cluster of `make run`, in namespaces of its own. If that cluster is not
running, it starts it and removes it afterwards. Each operation runs once, on three members with
default settings, under the load of the soak test. The exit status is 1 if an acknowledged write is
lost or the history is not linearizable. `--output` replaces only the selected operations.
"""

import argparse
import contextlib
import random
import secrets
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from bench.compare import results
from bench.compare.measure import Row
from bench.compare.other_load import recording_other_load
from bench.tables.operations import TITLES, objections, section

from devcluster import deploy, sizes
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from devcluster.failures import CommandFailed, Unavailable, WaitTimeout
from devcluster.paths import cluster_folder, run_folder
from devcluster.progress import say
from devcluster.providers import lifecycle
from devcluster.providers.local import cgroups
from devcluster.providers.local.ledger import Ledger
from devcluster.select_provider import Provider, provider
from fauna_operator.model.enums import RestorePhase
from kind_test_helpers.faults import Faults
from soak.mix import Mix
from soak.steps import MEMBERS, Steps, replace_lost_volume, restart_container
from support.e2e import sites as guide
from support.e2e.backups import BackupEnv, take_retained_backup
from support.e2e.documents import assert_documents_intact
from support.e2e.restores import Restores
from support.e2e.sessions import connect
from support.e2e.sites import Sites, two_sites
from support.e2e.topology import Topology, follower, under_load
from support.e2e.workload import Workload

CLIENTS = 4
SCALED_MEMBERS = 5
WRITES = 50  # acknowledged before and after an operation
SCHEDULING = {"nodeAntiAffinity": "Preferred"}  # The cluster of `make run` has three nodes.
TENANT = """
apiVersion: fauna.dev/v1beta1
kind: FaunaDatabase
metadata: {name: shop}
spec: {clusterRef: {name: orders}, name: shop, keys: [{name: app, role: admin}]}
"""


class NoMix(Mix):
    """A mixed workload that never runs, so that all operations have the same load."""

    def start(self, site: Database) -> None:
        """Start nothing."""


class StepsWithoutMix(Steps):
    """The steps of the soak test for a `NoMix`."""

    def finish_mix(self) -> None:
        """Check nothing."""


class Operations:
    """One method for each operation. Each returns its figures. `switchover` must come last."""

    def __init__(self, sites: Sites, megabytes: int) -> None:
        self._sites = sites
        self._site = sites.east
        self._topology = Topology(sites.east, poll_interval_s=0.2)
        self._megabytes = megabytes

    def start(self) -> Row:
        began = time.monotonic_ns()
        with self._second_cluster("started") as started, connect(started) as client:
            client.query('Collection.create({ name: "First" }).name')
            return {"duration_s": _seconds(began, time.monotonic_ns())}

    def failover(self) -> Row:
        kill = Faults.of(self._site.cluster).kill
        leader = self._topology.status()["leader"]
        return self._measure(lambda load: restart_container(load, self._site, leader, kill))

    def lost_volume(self) -> Row:
        member = follower(self._topology)
        return self._measure(lambda load: replace_lost_volume(load, self._site, member))

    def scale_up(self) -> Row:
        return self._scale(SCALED_MEMBERS)

    def scale_down(self) -> Row:
        return self._scale(MEMBERS)

    def restart(self) -> Row:
        def restart(load: Workload) -> None:
            with load.fault("rolling restart"):
                self._sites.run("kubectl fauna -n east cluster restart orders")

        return self._measure(restart)

    def move(self) -> Row:
        site = self._site
        run = self._sites.run
        run(f"kubectl -n east apply -f - <<EOF{TENANT}EOF")
        with self._second_cluster("target") as target:
            run("kubectl -n east wait faunadatabase/shop --for=condition=Ready --timeout=5m")
            endpoints = target.endpoints_via_nodes()
            load = Workload(
                site.endpoints_via_nodes(),
                site.secret_entry("shop-app", "FAUNA_SECRET"),
                ca_file=site.ca_file(),
                clients=CLIENTS,
                is_paced=True,
                refusals=("read_only_database", "unauthorized"),
            )
            with load:
                load.run_until(writes=WRITES)
                with load.fault("move") as fault:
                    run("kubectl fauna -n east backup move-database shop --to target --switch")
                key = site.secret_entry("shop-app", "FAUNA_SECRET")
                load.move(endpoints, key, target.ca_file())
                row = _figures(load, fault.began, fault.ended)
            load.assert_linearizable(2 * WRITES)
            run("kubectl -n east delete faunadatabase/shop")
        return row

    def restore(self) -> Row:
        """Restore in place. The clients pause meanwhile, so the backup has all their writes."""
        restores = Restores(self._site)
        phases = list(RestorePhase)
        with self._load() as load:
            with load.suspended():
                name = take_retained_backup(BackupEnv(self._site, self._sites.server), "bench")
                began = time.monotonic_ns()
                restores.create(name, {"backupRef": {"name": name}})
                restores.await_phase(name, *phases[phases.index(RestorePhase.FENCING) :])
                stopped = time.monotonic_ns()
                restores.await_phase(name, *phases[phases.index(RestorePhase.RESTORING) :])
            status = restores.await_phase(name, "Completed", "Failed")
            assert "Completed" == status["phase"], status
            self._topology.await_stable(MEMBERS)
            duration_s = _seconds(began, time.monotonic_ns())
            return _figures(load, stopped, stopped) | {"duration_s": duration_s}

    def switchover(self) -> Row:
        steps = StepsWithoutMix(self._sites, random.Random(0), NoMix(Path("unused")))
        with self._load() as load:
            self._sites.run(guide.CREATE)
            steps.await_healthy()
            steps.switch_over(load)
            (fault,) = load.faults
            row = _figures(load, fault.began, fault.ended)
        assert_documents_intact(steps.primary, self._megabytes)
        return row

    def prepare(self, members: int) -> None:
        """Give the first site this many members, and wait until its archive can restore it."""
        self._topology.scale(members)
        self._topology.await_stable(members)
        guide.await_reason(self._site, "Recoverable", "Archiving")

    def _scale(self, members: int) -> Row:
        def scale(load: Workload) -> None:
            with load.fault(f"scaling to {members}"):
                self._topology.scale(members)

        return self._measure(scale, members)

    def _measure(self, step: Callable[[Workload], None], members: int = MEMBERS) -> Row:
        """Measure from the fault that `step` records until the cluster is stable."""
        with self._load() as load:
            step(load)
            self._topology.await_stable(members)
            (fault,) = load.faults
            return _figures(load, fault.began, time.monotonic_ns())

    def _load(self) -> contextlib.AbstractContextManager[Workload]:
        """Return the load, which checks its history and the documents when its block ends."""
        return under_load(
            self._site, "operations", clients=CLIENTS, megabytes=self._megabytes, is_paced=True
        )

    @contextlib.contextmanager
    def _second_cluster(self, name: str) -> Iterator[Database]:
        other = replace(self._site, name=name)
        other.create(deploy.manifest(other.cluster, name=name, scheduling=SCHEDULING))
        other.await_ready()
        yield other
        self._sites.run(f"kubectl -n east delete faunacluster/{name}")


def _figures(load: Workload, began: int, ended: int) -> Row:
    """Wait for further writes, and describe an operation between two `monotonic_ns` values."""
    load.run_until(writes=WRITES)
    failed, driver_failed = load.failed_writes(began)
    return {
        "duration_s": _seconds(began, ended),
        "pause_s": round(load.longest_write_gap_s(began), 2),
        "failed_writes": failed,
        "driver_failed_writes": driver_failed,
    }


def _seconds(began: int, ended: int) -> float:
    return round((ended - began) / 1e9, 1)


@contextlib.contextmanager
def kubernetes() -> Iterator[Cluster]:
    """Use the cluster of `make run`, and remove it afterwards unless it was already running."""
    if provider() is not Provider.LOCAL:
        raise Unavailable(
            "This benchmark needs the local cluster, which only root on Debian can start. See "
            "docs/internals/testing.md."
        )
    folder = cluster_folder()
    was_running = Ledger.load(folder) is not None
    try:
        cluster = lifecycle.up(folder, sizes.RUN)
        deploy.install_crds(cluster)
        yield cluster
    finally:
        if not was_running:
            lifecycle.down(folder)


@contextlib.contextmanager
def running_sites(cluster: Cluster) -> Iterator[Sites]:
    """Start an operator in each of two namespaces, and a cluster in the first."""
    east = Database(cluster, f"bench-{secrets.token_hex(3)}")
    with contextlib.ExitStack() as stack:
        cluster.make_namespace(east.namespace)
        stack.callback(cluster.kubectl, "delete", "namespace", east.namespace, "--wait=false")
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        counts = {"replicas": MEMBERS, "standby_replicas": MEMBERS}
        sites = stack.enter_context(
            two_sites(east, folder, install=None, scheduling=SCHEDULING, **counts)
        )
        try:
            yield sites
        except Exception:
            cluster.collect(failure := run_folder() / "failures" / "operations")
            say(f"objects, events and logs of the failure: {failure}")
            raise


def measure(sites: Sites, options: argparse.Namespace) -> results.Results:
    """Run the selected operations, and save each one's figures once its checks have passed."""
    operations = Operations(sites, options.megabytes)
    ledger = Ledger.load(cluster_folder())
    assert ledger is not None
    own_processes = partial(cgroups.processes, ledger.layout.cgroup)
    parts: results.Results = {}
    for name in TITLES:
        if options.operations and name not in options.operations:
            continue
        operations.prepare(SCALED_MEMBERS if name == "scale-down" else MEMBERS)
        say(f"operations: {name}")
        part = parts[name] = results.origin() | {"megabytes": options.megabytes}
        with recording_other_load(part, own_processes):
            part |= getattr(operations, name.replace("-", "_"))()
        if options.output:
            results.save(options.output, name, part)
    return parts


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    names = ", ".join(TITLES)
    add("operations", nargs="*", metavar="OPERATION", help=f"some of {names}; the default is all")
    add("--megabytes", type=int, default=10, help="the size of the documents in the cluster")
    add("--output", type=Path, help="a file for the results")
    options = parser.parse_args()
    if unknown := [name for name in options.operations if name not in TITLES]:
        parser.error(f"no operation is named {unknown[0]}; choose from {names}")
    try:
        with kubernetes() as cluster, running_sites(cluster) as sites:
            parts = measure(sites, options)
    except (Unavailable, CommandFailed, WaitTimeout) as error:
        print(error, *getattr(error, "__notes__", ()), sep="\n", file=sys.stderr)
        return 1
    print(section(parts))
    print(*objections(parts), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
