"""Switchovers back and forth between one pair of clusters, in every way and with every fault."""

import contextlib
import itertools
import json
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from fauna_operator.model.enums import RoleChangePhase
from kind_test_helpers.faults import Faults
from support.e2e import sites as guide
from support.e2e.backups import TIMEOUT_S
from support.e2e.nodes import OPERATOR
from support.e2e.sessions import ClientSession, NotApplied, Refused, Unknown, connect
from support.e2e.sites import Sites, access, await_ready_standby, await_status, two_sites
from support.e2e.topology import Topology
from support.e2e.workload import Workload

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

MEMBERS = 3
WRITES = 20  # between two switchovers
PROBE_PAUSE_S = 0.1
PHASES = list(RoleChangePhase)
Step = tuple[str, RoleChangePhase]  # the operation of a request, and the phase that it has reached
STEPS: tuple[Step, ...] = (
    ("Promote", RoleChangePhase.AWAITING_CONSENT),
    ("Demote", RoleChangePhase.PREPARING),
    ("Demote", RoleChangePhase.COMMITTING),
    ("Demote", RoleChangePhase.COMPLETED),
    ("Promote", RoleChangePhase.PREPARING),
    ("Promote", RoleChangePhase.COMMITTING),
)
# The failures with which the command may end while a site recovers.
DELAYS = "made no progress|the request expired at|is not Ready|is not replaying| behind, which is"
ATTEMPTS_MAX = 3


class Probe(NamedTuple):
    """An acknowledged write, with its transaction time and its monotonic start and end."""

    ts: int
    site: str
    number: int
    start_s: float
    end_s: float


@contextlib.contextmanager
def probing(sites: Sites) -> Iterator[list[Probe]]:
    """Keep trying to write to both sites, whatever their roles, and yield the successes."""
    probes: list[Probe] = []
    numbers, stopped = itertools.count(), threading.Event()

    def probe(site: Database) -> None:
        with contextlib.closing(ClientSession(*access(site))) as session:
            while not stopped.wait(PROBE_PAUSE_S):
                number, start_s = next(numbers), time.monotonic()
                with contextlib.suppress(Refused, NotApplied, Unknown):
                    _, ts = session.run("Probe.create({n: ${n}}).n", n=number)
                    probes.append(Probe(ts, site.namespace, number, start_s, time.monotonic()))

    with connect(sites.east) as client:
        client.query('Collection.create({name: "Probe"}).name')
    with ThreadPoolExecutor() as pool:
        threads = [pool.submit(probe, site) for site in (sites.east, sites.west)]
        try:
            yield probes
        finally:
            stopped.set()
        for thread in threads:
            thread.result()


def assert_one_writer(probes: list[Probe], primary: Database, switchovers: int) -> None:
    """Check that the sites took turns, and that the last primary has the writes of both."""
    turns = [list(turn) for _, turn in itertools.groupby(sorted(probes), lambda each: each.site)]
    assert switchovers + 1 == len(turns)
    for earlier, later in itertools.pairwise(turns):
        assert max(each.start_s for each in earlier) < min(each.end_s for each in later)
    with connect(primary) as client:
        stored = set(client.query("Probe.all().map(.n).toArray()"))
    assert set() == {each.number for each in probes} - stored


def has_reached(site: Database, operation: str, phase: RoleChangePhase) -> bool:
    path = f"/apis/fauna.dev/v1beta1/namespaces/{site.namespace}/faunarolechanges"
    return any(
        each["spec"]["operation"] == operation
        and PHASES.index(each.get("status", {}).get("phase", "Pending")) >= PHASES.index(phase)
        for each in site.cluster.api.items(path)
    )


def kill_all_at(sites: Sites, old: Database, new: Database, step: Step) -> None:
    """Start a switchover. At `step`, kill it, and the operator and the leader that are at work."""
    site, faults = old if step[0] == "Demote" else new, Faults.of(old.cluster)
    (operator,) = guide.pod_names(site.cluster, site.namespace, OPERATOR)
    victims = operator, site.status()["leader"]
    arguments = ("-n", old.namespace, "standby", "switchover", "orders")
    target = f"--to={new.namespace}/orders"
    with sites.terminal.start(*arguments, target, stderr=subprocess.STDOUT) as command:
        try:
            wait_for(
                str(step),
                lambda: has_reached(site, *step) or command.poll() is not None,
                seconds_max=TIMEOUT_S,
                every=0.02,
            )
        finally:
            command.kill()
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda pod: faults.kill(site.namespace, pod), victims))
        output = command.communicate()[0]
    print(f"killed at {step}:\n{output}")
    assert has_reached(site, *step), output


def repeat_command(sites: Sites, old: Database, new: Database) -> None:
    """Run the command until it succeeds. It may give up, or refuse to begin, during a recovery."""
    command = sites.localized(guide.SWITCH_BACK if new is sites.east else guide.SWITCH_OVER)
    for _ in range(ATTEMPTS_MAX):
        code, output = sites.terminal.run(command)
        if code == 0:
            return
        assert re.search(DELAYS, output), output
        if old.status()["role"] == "Primary":
            await_ready_standby(new)
    pytest.fail(f"the switchover to {new.namespace} did not finish")


def restricted_contexts(sites: Sites, verbs: str) -> str:
    """Return a command that selects the guide's contexts, each of which reaches only its site."""
    cluster = sites.east.cluster
    config = json.loads(cluster.kubeconfig.read_text())
    admin, context = config["users"][0]["user"], config["contexts"][0]["context"]
    for name, site in (("paris", sites.east), ("dublin", sites.west)):
        config["users"].append({"name": name, "user": {**admin, "as": name}})
        config["contexts"].append({"name": name, "context": {**context, "user": name}})
        rules = [
            {"apiGroups": ["fauna.dev"], "resources": [resource], "verbs": allowed.split()}
            for resource, allowed in (("faunaclusters", "get"), ("faunarolechanges", verbs))
        ]
        metadata = {"name": name, "namespace": site.namespace}
        common = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": metadata}
        binding = {
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
            "subjects": [{"kind": "User", "name": name}],
        }
        cluster.apply({**common, "kind": "Role", "rules": rules})
        cluster.apply({**common, "kind": "RoleBinding", **binding})
    (path := sites.folder / "contexts.json").write_text(json.dumps(config))
    return f"export KUBECONFIG={path}\n"


def settle(workload: Workload, primary: Database, standby: Database) -> None:
    """Wait until the clusters are ready for the next switchover, and delete the requests."""
    workload.run_until(writes=WRITES)
    for site in (primary, standby):
        site.cluster.kubectl(
            "delete", "-n", site.namespace, "faunarolechanges", "--all", seconds_max=TIMEOUT_S
        )
        Topology(site).await_stable(MEMBERS)
    await_ready_standby(standby)


def test_switchover_loses_no_write_and_has_one_writer_whatever_is_killed_at_any_step(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    source = Database(kubernetes, namespace)
    with two_sites(source, tmp_path, replicas=MEMBERS, standby_replicas=MEMBERS) as sites:
        east, west = sites.east, sites.west
        await_status(east, "a backup", lambda s: "lastSuccessfulName" in s.get("backup", {}))
        sites.run(guide.CREATE)
        await_ready_standby(west)
        as_reader = restricted_contexts(sites, "create get list delete")
        assert "may not patch" in sites.run(as_reader + guide.SWITCH_BETWEEN_CONTEXTS, code=1)
        as_editor = restricted_contexts(sites, "create get list patch delete")
        # The guide has these only from east to west.
        ways = (
            as_editor + guide.SWITCH_BETWEEN_CONTEXTS,
            guide.SWITCH_IN_TWO_STEPS,
            guide.SWITCH_BY_MANIFEST,
        )

        endpoints, secret, ca_file = access(east)
        workload = Workload(endpoints, secret, ca_file=ca_file, clients=2, is_paced=True)
        with probing(sites) as probes, workload:
            old, new = east, west
            for commands in ways:
                for line in (commands, guide.SWITCH_BACK):
                    settle(workload, old, new)
                    guide.switch_over(sites, workload, new, line)
                    old, new = new, old
            for step in STEPS:
                settle(workload, old, new)
                destination = access(new)
                with workload.fault(f"kills at {' '.join(step)}", refusal="read_only_standby"):
                    kill_all_at(sites, old, new, step)
                    repeat_command(sites, old, new)
                    workload.move(*destination)
                old, new = new, old
            workload.run_until(writes=WRITES)
            wait_for("a probe", lambda: probes[-1].site == old.namespace, seconds_max=TIMEOUT_S)

        print(workload.report())
        workload.assert_linearizable(acknowledged_min=WRITES)
        assert_one_writer(probes, old, len(STEPS) + 2 * len(ways))
