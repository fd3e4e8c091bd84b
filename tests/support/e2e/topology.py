"""How many members does a FaunaCluster have, who votes, and what lies on which volume?

The committed configuration comes from status, which the operator takes from the leader's word.
"""

import contextlib
import json
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from devcluster.api import Json
from devcluster.commands import await_that
from devcluster.deploy import Database, condition, told
from devcluster.paths import run_folder
from kind_test_helpers.faults import Faults
from support.e2e.documents import MEGABYTES, assert_whole, fill
from support.e2e.workload import Workload

HANG_SECONDS = 400.0
EVERY_SECONDS = 0.05
SHAPES = {  # members: voters, read replicas
    1: (1, 0),
    3: (3, 0),
    4: (3, 1),
    5: (5, 0),
    6: (5, 1),
    11: (5, 6),
}
# on a slow machine a member takes minutes to catch up, and is not broken
QUICK = {"minReadySeconds": 1, "memberReadyTimeout": "15m"}


@dataclass(frozen=True)
class Shape:
    """The members of one database while they come and go."""

    database: Database

    def scale(self, count: int) -> None:
        """Ask for so many members, as a person does."""
        where = ("-n", self.database.namespace, "faunacluster", self.database.name)
        self.database.cluster.kubectl("scale", *where, f"--replicas={count}")

    def edit(self, **spec: object) -> None:
        """Change fields of spec."""
        self.database.cluster.api.merge(self.database.path, {"spec": spec})

    def status(self) -> Json:
        return self.database.status()

    def await_settled(self, count: int) -> Json:
        """Wait until there are so many members, all Ready, and nothing is being done.

        A pod that left and is stuck on a dead node stays for longer than that.
        """

        try:
            return await_that(
                f"{count} members", lambda: self.settled(count), seconds_max=HANG_SECONDS, every=0.2
            )
        except Exception as late:
            late.add_note(told(self.status()))
            late.add_note(json.dumps(self.status().get("operation")))
            raise

    def settled(self, count: int) -> Json | None:
        """Return the status if there are so many members and nothing is being done."""
        resource = self.database.resource()
        status: Json = resource.get("status", {})
        seen = status.get("observedGeneration") == resource["metadata"]["generation"]
        shape = (status.get("voters"), status.get("learners"))
        ready = condition(status, "Ready") == "True" and "operation" not in status
        return status if seen and ready and shape == SHAPES[count] else None

    def await_template(self) -> None:
        """Wait until the present template is remembered as good."""
        space = f"/api/v1/namespaces/{self.database.namespace}/configmaps"
        path = f"{space}?fieldSelector=metadata.name={self.database.name}-template"
        self.await_step("a good template", lambda: bool(self.database.cluster.api.items(path)))

    def await_step(self, what: str, holds: Callable[[], bool]) -> None:
        """Wait until something can be seen, looking often."""
        await_that(what, holds, seconds_max=HANG_SECONDS, every=EVERY_SECONDS)

    def voters(self) -> dict[str, str]:
        """The voters and the uids of their claims."""
        uids = {claim["metadata"]["name"]: claim["metadata"]["uid"] for claim in self.claims()}
        return {
            member["name"]: uids.get(member["claimName"], "")
            for member in self.status()["members"]
            if member["role"] in ("Voter", "Leader")
        }

    def claims(self, *, quarantined: bool | None = None) -> list[Json]:
        """The volume claims, all or those that are (not) put aside."""
        path = f"/api/v1/namespaces/{self.database.namespace}/persistentvolumeclaims"
        selector = f"labelSelector=fauna.dev/cluster={self.database.name}"
        found = self.database.cluster.api.items(f"{path}?{selector}")
        aside = [c for c in found if "fauna.dev/quarantined" in c["metadata"]["labels"]]
        if quarantined is None:
            return found
        return aside if quarantined else [claim for claim in found if claim not in aside]

    def received_snapshot(self, member: str) -> bool:
        """Whether what a member has began with a snapshot of another one."""
        space, faults = self.database.namespace, Faults.of(self.database.cluster)
        return bool(faults.found(space, f"data-{member}", "snap-*/RECEIVED"))

    def events(self) -> list[str]:
        """The reasons of the events, oldest first."""
        path = f"/apis/events.k8s.io/v1/namespaces/{self.database.namespace}/events"
        mine = [
            event
            for event in self.database.cluster.api.items(path)
            if event.get("regarding", {}).get("kind") == "FaunaCluster"
        ]
        return [event["reason"] for event in sorted(mine, key=lambda e: str(e["eventTime"]))]


@contextlib.contextmanager
def under_load(
    database: Database,
    name: str,
    *,
    clients: int = 4,
    megabytes: int = MEGABYTES,
    doors: Sequence[str] = (),
) -> Iterator[Workload]:
    """Clients write and read all the time, whoever is a member, beside many documents.

    Then the history is judged and every document is read. What was lost before is written again:
    who expects a loss asks `assert_whole` first.
    """
    fill(database, megabytes)
    workload = Workload(doors or database.doors(), database.secret(), clients=clients)
    try:
        with workload:
            workload.run_until(writes=50)
            yield workload
            workload.run_until(writes=max(50, 1000 - workload.acknowledged()))
        workload.assert_linearizable()
        assert_whole(database, megabytes)
    except BaseException:
        workload.save(run_folder() / "failures" / f"{name}.history.jsonl")
        raise
    finally:
        print(f"\n{workload.report()}")


def pod_uids(shape: Shape) -> dict[str, str]:
    """Return the UID of each member's pod, by pod name."""
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in shape.database.pods()}


def follower(shape: Shape) -> str:
    """Return the name of a voter that is not the leader."""
    return min(set(shape.voters()) - {shape.status()["leader"]})


def empty_directory(shape: Shape, member: str) -> None:
    """Erase the contents of a member's volume and kill its process."""
    space, faults = shape.database.namespace, Faults.of(shape.database.cluster)
    faults.destroy_volume(space, f"data-{member}")
    faults.kill(space, member)


def replaced(
    shape: Shape, workload: Workload, victim: str, way: str, act: Callable[[Shape, str], None]
) -> None:
    """Apply the fault `act` to `victim` and wait until a new member has replaced it."""
    before, began = shape.voters(), time.monotonic()
    with workload.fault(f"{way} of {victim}"):
        act(shape, victim)
    shape.await_step(f"{victim} to leave", lambda: victim not in shape.voters())
    shape.await_settled(3)
    after = shape.voters()
    [new] = after.keys() - before.keys()
    assert {victim} == before.keys() - after.keys()
    assert shape.received_snapshot(new)
    workload.run_until(writes=20)
    print(f"{way}: {new} for {victim} after {time.monotonic() - began:.0f} s")
