"""The FaunaRestore of one database, against a fake Kubernetes and a model of the target cluster."""

import asyncio
import json
import time
from base64 import b64encode
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
import pytest

from fauna_operator import pki
from fauna_operator.controllers.restore.model import Destination
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.errors import OperatorError
from fauna_operator.model import Blocked, names
from fauna_operator.model.api.units import iso, quantity
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Manifest, secret_data
from fauna_operator.model.tenant_ownership import OWNER
from fauna_operator.render.scratch import node_disk
from support.command_lines import problem
from support.job_results import example
from support.k8s.api_faults import Crash, Faults
from support.k8s.fake_databases import Kubernetes
from support.k8s.fake_jobs import LABELS, NAMESPACE, STORAGE
from support.k8s.finished_jobs import arguments, flags, run_jobs, unfinished_jobs
from support.k8s.stores import store_ref

SINCE = "2027-01-02T10:00:00.000100Z"
WEB, FORMER = "uid-of-web", "uid-of-its-predecessor"
FREE, TAKEN = Destination(), Destination(id="old", is_writable=True)
UNAVAILABLE = Blocked(Reason.CLUSTER_UNAVAILABLE, "no leader")
CA = pki.create_ca("orders", time.time())
ROUNDS = 16
GIB = 2**30


class World:
    """The FaunaRestore `back`, and a cluster that publishes each operation at most once."""

    def __init__(self, found: Destination, target: Manifest | None = None, **source: Any) -> None:
        self.kube = Kubernetes()
        self.found = found
        self.outage: Blocked | None = None
        self.publications: list[dict[str, str]] = []
        self.cluster = self.kube.put_cluster("10.0.0.1", "root")
        files = {"ca.crt": CA.certificate, "tls.crt": CA.certificate, "tls.key": CA.key}
        data = {name: b64encode(value).decode() for name, value in files.items()}
        metadata = {"name": "orders-ca", "labels": LABELS}
        self.kube.put({"kind": "Secret", "metadata": metadata, "data": data})
        self.spec: Manifest = {
            "source": {"storeRef": store_ref(STORAGE), "database": "shop", **source},
            "target": {"database": {"clusterRef": {"name": "orders"}, **(target or {})}},
        }
        self.create()

    def create(self) -> None:
        self.kube.remove("FaunaRestore", "back")
        self.kube.put({"kind": "FaunaRestore", "metadata": {"name": "back"}, "spec": self.spec})
        self.spec = self.kube.objects["FaunaRestore", "back"]["spec"]

    @property
    def status(self) -> Manifest:
        found: Manifest = self.kube.objects["FaunaRestore", "back"].get("status", {})
        return found

    def reconcile(self) -> None:
        async def read(*_: object) -> Destination | Blocked:
            return self.outage or self.found

        key = NAMESPACE, "back"
        reconciler = RestoreReconciler(self.kube, key, lambda *_: None, read_destination=read)
        with suppress(Crash, OperatorError):
            asyncio.run(reconciler.reconcile())

    def run(self, *, confirms: bool = False, until: Callable[[], object] = lambda: False) -> str:
        """Reconcile and run the Jobs, and return the phase."""
        for _ in range(ROUNDS):
            self.reconcile()
            if until():
                break
            run_jobs(self.kube, self.command)
            if confirms and "consent" in self.status:
                self.spec["confirm"] = self.status["consent"]["code"]
        return str(self.status.get("phase"))

    def start_load(self) -> Manifest:
        """Proceed until the Job that loads exists, and return it before it runs."""
        self.run(confirms=True, until=lambda: ("Job", "back-load") in self.kube.objects)
        return self.kube.objects["Job", "back-load"]

    def command(self, line: list[str]) -> tuple[int, str]:
        assert "" == problem("faunadb", line, is_complete=True)
        given = flags(line)
        operation, replaced = given["--operation-id"], given.get("--replace", "")
        if self.found.operation != operation:
            if replaced != self.found.id:
                return 65, '{"reason": "target_changed"}'
            if "--dry-run" not in given:
                self.publications.append(given)
                self.found = Destination(id="new", is_writable=True, operation=operation)
        values = {"global_id": "" if "--dry-run" in given else "new"}
        kept = "shop_replaced_old" if replaced else ""
        return 0, json.dumps(example("database restore", **values, kept_as=kept))


def test_free_path_needs_no_consent_and_gets_the_validated_point() -> None:
    world = World(FREE, {"path": "copy"})

    assert "Completed" == world.run()

    [given] = world.publications
    expected = {"--database": "copy", "--backup-id": "b2", "--target-index": "4"}
    assert expected.items() <= given.items()
    assert "--replace" not in given
    assert ("copy", "new") == (world.status["database"]["path"], world.status["database"]["id"])
    assert ["RestoreStarted", "RestoreFinished"] == world.kube.events
    certificate = secret_data(world.kube.objects["Secret", "orders-load-tls"])
    assert pki.stored_certificate(certificate) is not None


def test_replacement_waits_for_its_own_code() -> None:
    world = World(TAKEN)

    assert "AwaitingConsent" == world.run()
    assert [] == world.publications
    assert "kept as shop_replaced_old" in world.status["consent"]["message"]

    assert "Completed" == world.run(confirms=True)
    assert ["old"] == [each["--replace"] for each in world.publications]

    world.create()  # with the code in its manifest
    assert "Failed" == world.run()
    assert 1 == len(world.publications)


@pytest.mark.parametrize("component", [names.AUTO_RESTORE, names.RESEED])
def test_label_of_the_operator_does_not_replace_the_consent(component: str) -> None:
    world = World(TAKEN)
    world.cluster["spec"]["backup"] = {"storeRef": store_ref(STORAGE)}
    world.kube.objects["FaunaRestore", "back"]["metadata"]["labels"] = {names.COMPONENT: component}

    assert "AwaitingConsent" == world.run()


@pytest.mark.parametrize("found", [FREE, TAKEN])
def test_dry_run_publishes_nothing(found: Destination) -> None:
    world = World(found)
    world.spec["dryRun"] = True

    assert "Completed" == world.run()
    assert [] == world.publications
    assert bool(found.id) == ("would be disabled and kept" in world.status["message"])


MOVE = {"readOnlySince": SINCE}


@pytest.mark.parametrize(
    ("found", "source", "status", "phase", "text"),
    [
        (FREE, {}, {"role": "Standby"}, "Failed", "is a standby"),
        (Destination("team"), {}, {}, "Failed", "has no database team; create it"),
        (Destination("namespace_a_b"), {}, {}, "Failed", "the namespace a-b to its spec.sharing"),
        (TAKEN, MOVE, {}, "Failed", "which a move never replaces"),
        (Destination(id="new", moved_at=SINCE[:-3] + "Z"), MOVE, {}, "Completed", "already"),
        (Destination(id="new", is_writable=True, moved_at=SINCE), MOVE, {}, "Completed", "already"),
    ],
)
def test_restore_that_ends_without_a_job(
    found: Destination, source: Manifest, status: Manifest, phase: str, text: str
) -> None:
    world = World(found, **source)
    world.cluster["status"] |= status

    assert phase == world.run(confirms=True)
    assert text in world.status["message"]
    assert [] == [name for kind, name in world.kube.objects if kind == "Job"]


@pytest.mark.parametrize(
    ("found", "jobs"),
    [(FREE, ["back-load"]), (Destination(id="a"), ["back-validate", "back-load"])],
)
def test_move_is_published_read_only_and_reads_the_store_twice_only_to_replace(
    found: Destination, jobs: list[str]
) -> None:
    world = World(found, **MOVE)

    assert "Completed" == world.run(confirms=True)

    [given] = world.publications
    assert (SINCE, '{"mode": "read_only"}') == (given["--move-at"], given["--settings"])
    assert not given.keys() & {"--backup-id", "--target-time", "--target-index"}
    assert jobs == [name for kind, name in world.kube.objects if kind == "Job"]


def owner(parent: str, uid: str) -> Manifest:
    return {parent: {"data": {OWNER: {"uid": uid}}}}


@pytest.mark.parametrize(
    ("source", "path", "expected_source"),
    [
        ({"database": "namespace_web/a"}, "namespace_web/b", owner("namespace_web", WEB)),
        ({"database": "namespace_web"}, "namespace_web/b", owner("namespace_web", WEB)),
        (
            {"database": "namespace_web/a", "tenantUID": FORMER},
            "namespace_web/a",
            owner("namespace_web", FORMER),
        ),
        ({"database": "namespace_blog/a"}, "namespace_web/a", {}),
        ({"database": "shop"}, "namespace_web/a", {}),
    ],
)
def test_job_verifies_the_owners(source: Manifest, path: str, expected_source: Manifest) -> None:
    job = World(Destination(tenant_uid=WEB), {"path": path}, **source).start_load()

    given = flags(arguments(job))
    assert expected_source == json.loads(given.get("--expect-source", "{}"))
    assert owner("namespace_web", WEB) == json.loads(given["--expect-target"])
    assert ("tenantUID" in source) == ("--no-keep-audiences" in arguments(job))


def test_copy_of_a_tenants_parent_has_no_owner() -> None:
    job = World(FREE, {"path": "staging"}, database="namespace_web").start_load()

    assert '{"data": null}' == flags(arguments(job))["--settings"]


def restore_in_place(world: World) -> None:
    world.cluster["status"]["incarnation"] = 2


def demote(world: World) -> None:
    world.cluster["status"]["role"] = "Standby"


def create_cluster_again(world: World) -> None:
    world.cluster["metadata"]["uid"] = "another"


def delete_cluster(world: World) -> None:
    del world.kube.objects[names.KIND, "orders"]


def take_the_path(world: World) -> None:
    world.found = msgspec.structs.replace(world.found, id="another")


def lose_the_job_too_late(world: World) -> None:
    world.kube.remove("Job", "back-load")
    world.status["startBy"] = iso(time.time() - 1)


CHANGES = restore_in_place, demote, create_cluster_again, delete_cluster, lose_the_job_too_late


@pytest.mark.sampled(3)
@pytest.mark.parametrize("change", [*CHANGES, take_the_path])
@pytest.mark.parametrize("moment", ["AwaitingConsent", "Loading"])
def test_replacement_does_not_run_in_other_circumstances(
    change: Callable[[World], None], moment: str
) -> None:
    world = World(TAKEN)
    world.start_load() if moment == "Loading" else world.run()

    change(world)

    assert "Failed" == world.run(confirms=True)
    assert ([], []) == (world.publications, unfinished_jobs(world.kube))


@pytest.mark.parametrize("change", [demote, lose_the_job_too_late, lambda _: None])
def test_published_restore_is_completed_even_if_its_job_fails(
    change: Callable[[World], None],
) -> None:
    world = World(TAKEN)
    world.command(arguments(world.start_load()))
    run_jobs(world.kube, lambda _: (137, ""))
    change(world)
    world.outage = UNAVAILABLE
    assert "Loading" == world.run()

    world.outage = None

    assert "Completed" == world.run()
    expected = {"id": "new", "replacedID": "old", "replacedName": "shop_replaced_old"}
    assert expected.items() <= world.status["database"].items()


def test_forged_phase_does_not_replace_the_consent() -> None:
    world = World(TAKEN)
    world.run()
    world.status["phase"] = "Loading"

    assert ("Failed", []) == (world.run(), world.publications)


@pytest.mark.slow
@pytest.mark.parametrize(("found", "source"), [(FREE, {}), (TAKEN, {}), (FREE, MOVE)])
def test_fault_at_every_write_publishes_exactly_once(found: Destination, source: Manifest) -> None:
    undisturbed = World(found, **source)
    undisturbed.run(confirms=True)

    for write in range(len(undisturbed.kube.log)):
        for loses_job in (False, True):
            world = World(found, **source)
            world.kube.faults = Faults(crash_after=write)
            world.run(confirms=True, until=lambda: world.kube.faults.crash_after < 0)  # noqa: B023
            world.kube.faults.lose_response = True
            if loses_job:
                world.kube.remove("Job", "back-load")

            assert "Completed" == world.run(confirms=True), write
            assert undisturbed.publications == world.publications, write


def reserved_bytes(job: Manifest) -> int:
    return int(quantity(node_disk(job["spec"]["template"], "requests")))


def lack_of_space(needed_bytes: int) -> tuple[int, str]:
    return 65, json.dumps(example("failure for lack of space", needed_bytes=needed_bytes))


def test_first_job_does_not_reserve_the_size_of_the_source_cluster() -> None:
    world = World(FREE, {"path": "copy"}, clusterName="west", readOnlySince=SINCE)
    status = {"clusterID": "0a" * 16, "internal": {"stateBytes": 10 * GIB}}
    world.kube.put({"kind": "FaunaCluster", "metadata": {"name": "west"}, "status": status})

    assert reserved_bytes(world.start_load()) < GIB


@pytest.mark.parametrize("source", [{}, {"readOnlySince": SINCE, "clusterName": "gone"}])
def test_job_that_finds_a_larger_source_is_replaced_once(source: Manifest) -> None:
    world = World(FREE, {"path": "copy"}, **source)
    succeed, refusals = world.command, []

    def command(line: list[str]) -> tuple[int, str]:
        (job,) = unfinished_jobs(world.kube)
        if reserved_bytes(job) > 10 * GIB:
            return succeed(line)
        refusals.append(job)
        return lack_of_space(10 * GIB)

    world.command = command  # type: ignore[method-assign]

    assert "Completed" == world.run()
    assert 1 == len(refusals)


def test_restore_fails_if_a_job_asks_for_space_that_it_has() -> None:
    world = World(FREE, {"path": "copy"})
    world.command = lambda line: lack_of_space(GIB)  # type: ignore[method-assign]  # noqa: ARG005

    assert "Failed" == world.run()
    assert "not_reserved" in world.status["message"]
