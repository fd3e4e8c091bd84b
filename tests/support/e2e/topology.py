"""Helpers that change and inspect the membership, roles and volumes of a FaunaCluster.

The committed Raft configuration is read from the resource's status, where the operator records the
leader's report.
"""

import contextlib
import json
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from devcluster.api import Json
from devcluster.commands import wait_for
from devcluster.deploy import Database, condition, describe
from devcluster.paths import run_folder
from kind_test_helpers.faults import Faults
from support.e2e.documents import MEGABYTES, assert_documents_intact, fill
from support.e2e.workload import ACKNOWLEDGED_MIN, Workload
from support.effort import IS_SMALL

TIMEOUT_S = 400.0
WRITES_MIN = 200 if IS_SMALL else ACKNOWLEDGED_MIN  # in the history of each scenario
ROLE_COUNTS = {  # members: voters, read replicas
    1: (1, 0),
    3: (3, 0),
    4: (3, 1),
    5: (5, 0),
    6: (5, 1),
    11: (5, 6),
}
# On a slow host, a healthy member can take minutes to catch up.
FAST_UPDATES = {"minReadyDuration": "1s", "memberReadyTimeout": "15m"}


@dataclass(frozen=True)
class Topology:
    """The members and volumes of one database."""

    database: Database
    poll_interval_s: float = 0.05  # of `await_true`; the default observes short-lived states

    def scale(self, count: int) -> None:
        """Set the number of members with `kubectl scale`."""
        where = ("-n", self.database.namespace, "faunacluster", self.database.name)
        self.database.cluster.kubectl("scale", *where, f"--replicas={count}")

    def edit(self, **spec: object) -> None:
        """Merge fields into the FaunaCluster's spec."""
        self.database.cluster.api.merge(self.database.path, {"spec": spec})

    def status(self) -> Json:
        return self.database.status()

    def await_stable(self, count: int) -> Json:
        """Wait until `count` members are Ready with no operation running. Return the status.

        The pod of a removed member may still exist afterwards if its node is down.
        """

        try:
            return wait_for(
                f"{count} members",
                lambda: self.stable_status(count),
                seconds_max=TIMEOUT_S,
                every=0.2,
                progress=self.database.progress,
            )
        except Exception as error:
            error.add_note(describe(self.status()))
            error.add_note(json.dumps(self.status().get("operation")))
            raise

    def stable_status(self, count: int) -> Json | None:
        """Return the status if `count` members are Ready with no operation running, else None."""
        resource = self.database.resource()
        status: Json = resource.get("status", {})
        observed = status.get("observedGeneration") == resource["metadata"]["generation"]
        counts = (status.get("voters"), status.get("learners"))
        ready = condition(status, "Ready") == "True" and "operation" not in status
        return status if observed and ready and counts == ROLE_COUNTS[count] else None

    def await_template(self) -> None:
        """Wait until the operator has recorded a known-good pod template."""
        config_maps = f"/api/v1/namespaces/{self.database.namespace}/configmaps"
        path = f"{config_maps}?fieldSelector=metadata.name={self.database.name}-template"
        self.await_true("a good template", lambda: bool(self.database.cluster.api.items(path)))

    def await_true(self, what: str, predicate: Callable[[], bool]) -> None:
        """Poll `predicate` until it is true, or until the cluster makes no more progress."""
        wait_for(
            what,
            predicate,
            seconds_max=TIMEOUT_S,
            every=self.poll_interval_s,
            progress=self.database.progress,
        )

    def voters(self) -> dict[str, str]:
        """Return the UID of each voter's PVC, by member name."""
        uids = {claim["metadata"]["name"]: claim["metadata"]["uid"] for claim in self.claims()}
        return {
            member["name"]: uids.get(member["claimName"], "")
            for member in self.status()["members"]
            if member["role"] in ("Voter", "Leader")
        }

    def claims(self, *, quarantined: bool | None = None) -> list[Json]:
        """Return the cluster's PVCs, filtered by quarantine state unless that is None."""
        path = f"/api/v1/namespaces/{self.database.namespace}/persistentvolumeclaims"
        selector = f"labelSelector=fauna.dev/cluster={self.database.name}"
        found = self.database.cluster.api.items(f"{path}?{selector}")
        quarantined_pvcs = [c for c in found if "fauna.dev/quarantined" in c["metadata"]["labels"]]
        if quarantined is None:
            return found
        return (
            quarantined_pvcs
            if quarantined
            else [claim for claim in found if claim not in quarantined_pvcs]
        )

    def received_snapshot(self, member: str) -> bool:
        """Return whether a snapshot has replaced the empty state with which the member began."""
        namespace, faults = self.database.namespace, Faults.of(self.database.cluster)
        return bool(faults.found(namespace, f"data-{member}", "state-[2-9]"))

    def events(self) -> list[str]:
        """Return the reasons of the FaunaCluster events in the namespace, oldest first."""
        path = f"/apis/events.k8s.io/v1/namespaces/{self.database.namespace}/events"
        cluster_events = [
            event
            for event in self.database.cluster.api.items(path)
            if event.get("regarding", {}).get("kind") == "FaunaCluster"
        ]
        return [
            event["reason"] for event in sorted(cluster_events, key=lambda e: str(e["eventTime"]))
        ]


@contextlib.contextmanager
def under_load(
    database: Database,
    name: str,
    *,
    clients: int = 4,
    megabytes: int = MEGABYTES,
    endpoints: Sequence[str] = (),
    is_paced: bool = False,
) -> Iterator[Workload]:
    """Load the bulk data set, run clients during the block, then check history and documents.

    Note: missing documents are rewritten at the start. To detect an earlier loss, call
    `assert_documents_intact` first.
    """
    fill(database, megabytes)
    workload = Workload(
        endpoints or database.endpoints_via_nodes(),
        database.secret(),
        ca_file=database.ca_file(),
        clients=clients,
        is_paced=is_paced,
    )
    try:
        with workload:
            workload.run_until(writes=50)
            yield workload
            workload.run_until(writes=max(50, WRITES_MIN - workload.acknowledged()))
        workload.assert_linearizable(WRITES_MIN)
        assert_documents_intact(database, megabytes)
    except BaseException:
        workload.save(run_folder() / "failures" / f"{name}.history.jsonl")
        raise
    finally:
        print(f"\n{workload.report()}")


def pod_uids(topology: Topology) -> dict[str, str]:
    """Return the UID of each member's pod, by pod name."""
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in topology.database.pods()}


def follower(topology: Topology) -> str:
    """Return the name of a voter that is not the leader."""
    return min(set(topology.voters()) - {topology.status()["leader"]})


def empty_directory(topology: Topology, member: str) -> None:
    """Erase the contents of a running member's volume."""
    database = topology.database
    Faults.of(database.cluster).destroy_volume(database.namespace, f"data-{member}")


def assert_replaced(
    topology: Topology,
    workload: Workload,
    victim: str,
    fault_name: str,
    inject: Callable[[Topology, str], None],
) -> None:
    """Inject a fault into `victim` and check that exactly one new member replaces it."""
    before, started = topology.voters(), time.monotonic()
    with workload.fault(f"{fault_name} of {victim}"):
        inject(topology, victim)
    topology.await_true(f"{victim} to leave", lambda: victim not in topology.voters())
    topology.await_stable(3)
    after = topology.voters()
    [new] = after.keys() - before.keys()
    assert {victim} == before.keys() - after.keys()
    assert topology.received_snapshot(new)
    workload.run_until(writes=20)
    print(f"{fault_name}: {new} replaced {victim} after {time.monotonic() - started:.0f} s")
