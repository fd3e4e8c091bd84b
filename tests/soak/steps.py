"""The faults and operations of the soak test. Each step leaves both sites healthy.

Note: member 1 of each site and the operator of `east` are never restarted, because a restart would
hide a leak.
"""

import random
import time
from collections.abc import Callable
from dataclasses import replace

from devcluster import deploy
from devcluster.commands import wait_for
from devcluster.deploy import Database
from kind_test_helpers.faults import Faults
from soak.mix import Mix, faunadb
from support.e2e import sites as guide
from support.e2e.backups import TIMEOUT_S, BackupEnv
from support.e2e.documents import assert_documents_intact, overflow_log
from support.e2e.nodes import OPERATOR
from support.e2e.restores import Restores
from support.e2e.sessions import connect
from support.e2e.sites import Sites, await_following, pod_names
from support.e2e.topology import Topology, empty_directory
from support.e2e.workload import BALANCE, Workload

MEMBERS = 3
MEGABYTES = 2
FAULT_S = 5.0  # causes an election, but no restart by the liveness probe
PEER_PORT = 7500
BACKUPS_KEPT = 2


def container_id(site: Database, pod: str) -> str:
    """Return the ID of a pod's ready container, or "" if there is none."""
    path = f"/api/v1/namespaces/{site.namespace}/pods?fieldSelector=metadata.name={pod}"
    found = [
        s for p in site.cluster.api.items(path) for s in p["status"].get("containerStatuses", ())
    ]
    return next((str(status["containerID"]) for status in found if status["ready"]), "")


def restart_container(
    workload: Workload, site: Database, pod: str, end: Callable[[str, str], None]
) -> None:
    """End a pod's container, and wait until the next one is ready."""
    before = wait_for(pod, lambda: container_id(site, pod) or None, seconds_max=TIMEOUT_S)
    with workload.fault(f"restart of {pod}"):
        end(site.namespace, pod)
    wait_for(
        f"{pod} to restart",
        lambda: container_id(site, pod) not in ("", before),
        seconds_max=TIMEOUT_S,
        every=0.5,
    )


def replace_lost_volume(workload: Workload, site: Database, pod: str) -> None:
    """Erase a voter's volume, and wait until it is no longer a voter."""
    topology = Topology(site)
    with workload.fault(f"loss of the data of {pod}"):
        empty_directory(topology, pod)
    topology.await_true(f"{pod} to be replaced", lambda: pod not in topology.voters())


class Steps:
    """The steps on two running sites, whose roles change with each switchover."""

    def __init__(self, sites: Sites, rng: random.Random, mix: Mix) -> None:
        self.mix = mix
        self.primary, self.standby = sites.east, sites.west
        self._sites, self._rng, self._faults = sites, rng, Faults.of(sites.east.cluster)

    def all(self) -> list[Callable[[Workload], None]]:
        """Return every step once."""
        return [
            *(self.kill_member, self.delete_pod, self.pause_member, self.partition_member),
            *(self.lose_volume, self.kill_operator, self.scale, self.overwrite_documents),
            *(self.back_up_and_restore, self.switch_over),
        ]

    def await_healthy(self) -> None:
        """Wait until both sites have their members, and the standby follows."""
        for site in (self.primary, self.standby):
            Topology(site).await_stable(MEMBERS)
        await_following(self.standby)

    def finish_mix(self) -> None:
        """End the mixed workload and check it. A fault may make a transaction fail."""
        report = self.mix.finish()
        total = report["total"]
        print(f"mix: {total['succeeded']} transactions, errors {total['errors']}", flush=True)
        for interval in filter(lambda each: each["failed"], report["intervals"]):
            print(f"mix: at {interval['elapsed_s']:.0f} s, {interval['reasons']}", flush=True)
        assert report["passed"], (report["checks"], report["check_error"])
        assert "internal_error" not in total["errors"], report["error_examples"]
        assert total["succeeded"] > total["failed"], report["error_examples"]

    def spared_containers(self) -> dict[str, str]:
        """Return the IDs of the containers that no step restarts, by namespace and pod."""
        east, west = self._sites.east, self._sites.west
        [operator] = pod_names(east.cluster, east.namespace, OPERATOR)
        pods = ((east, operator), (east, f"{east.name}-1"), (west, f"{west.name}-1"))
        return {f"{site.namespace}/{pod}": container_id(site, pod) for site, pod in pods}

    def kill_member(self, workload: Workload) -> None:
        restart_container(workload, *self._member(may_be_spared=False), self._faults.kill)

    def delete_pod(self, workload: Workload) -> None:
        restart_container(workload, *self._member(may_be_spared=False), self._faults.delete)

    def kill_operator(self, workload: Workload) -> None:
        west = self._sites.west
        [pod] = pod_names(west.cluster, west.namespace, OPERATOR)
        restart_container(workload, west, pod, self._faults.kill)

    def pause_member(self, workload: Workload) -> None:
        site, pod = self._member(may_be_spared=True)
        with workload.fault(f"pause of {pod}"), self._faults.stopped(site.namespace, pod):
            time.sleep(FAULT_S)

    def partition_member(self, workload: Workload) -> None:
        site, pod = self._member(may_be_spared=True)
        node = site.cluster.get("pod", pod, site.namespace)["spec"]["nodeName"]
        with workload.fault(f"partition of {pod}"), self._faults.closed(node, PEER_PORT):
            time.sleep(FAULT_S)

    def lose_volume(self, workload: Workload) -> None:
        replace_lost_volume(workload, *self._member(may_be_spared=False))

    def scale(self, workload: Workload) -> None:
        topology = Topology(self._rng.choice((self.primary, self.standby)))
        for count in (self._rng.choice((4, 5)), MEMBERS):
            with workload.fault(f"scaling to {count}"):
                topology.scale(count)
            topology.await_stable(count)

    def overwrite_documents(self, _: Workload) -> None:
        """Write enough to make the members compact their logs and remove old versions."""
        overflow_log(self.primary)

    def back_up_and_restore(self, _: Workload) -> None:
        """Restore a new backup into a third cluster, check its data, and delete all of that."""
        site, restores = self.primary, Restores(self.primary)
        env, copy = BackupEnv(site, self._sites.server), replace(site, name="restored")
        name = env.unique_name("soak")
        env.backup(name)
        assert "Completed" == (status := env.await_phase(name, "Completed", "Failed"))["phase"], (
            status
        )
        spec = deploy.manifest(site.cluster, replicas=1)["spec"]
        restores.create(
            name, {"backupRef": {"name": name}}, {"newCluster": {"name": copy.name, "spec": spec}}
        )
        assert (
            "Completed" == (status := restores.await_phase(name, "Completed", "Failed"))["phase"]
        ), status
        copy.await_ready()
        assert_documents_intact(copy, MEGABYTES)
        with connect(copy) as client:
            balances = client.query("Account.all().map(.balance).toArray()")
        assert 0 < BALANCE * len(balances) == sum(balances), balances
        faunadb(copy, "workload", "check")
        self._delete(site, f"faunarestore/{name}", f"faunacluster/{copy.name}")
        self._delete(site, "pvc,secret,configmap", "-l", f"fauna.dev/cluster={copy.name}")
        self._delete_old_backups(site)

    def switch_over(self, workload: Workload) -> None:
        """Switch roles with a token, which proves that both sites have the same data."""
        self.finish_mix()  # It cannot change its endpoint.
        guide.await_ready_standby(self.standby)
        guide.switch_over(self._sites, workload, self.standby)
        self.primary, self.standby = self.standby, self.primary
        self.mix.start(self.primary)
        for site in (self.primary, self.standby):
            self._delete(site, "faunarolechanges", "--all")
            self._delete_old_backups(site)

    def _member(self, *, may_be_spared: bool) -> tuple[Database, str]:
        """Choose a voter, of the primary in two out of three cases."""
        site = self._rng.choice((self.primary, self.primary, self.standby))
        voters = sorted(Topology(site).voters(), key=deploy.member_id)
        return site, self._rng.choice(voters if may_be_spared else voters[1:])

    def _delete_old_backups(self, site: Database) -> None:
        backups = site.cluster.api.items(BackupEnv(site, self._sites.server).path("faunabackups"))
        backups.sort(key=lambda each: each["metadata"]["creationTimestamp"])
        for backup in backups[:-BACKUPS_KEPT]:
            self._delete(site, "faunabackup", backup["metadata"]["name"])

    def _delete(self, site: Database, *what: str) -> None:
        site.cluster.kubectl("delete", "-n", site.namespace, *what, seconds_max=TIMEOUT_S)
