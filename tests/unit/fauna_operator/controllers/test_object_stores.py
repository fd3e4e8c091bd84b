"""FaunaObjectStores that are missing, changed or deleted while other resources refer to them."""

import asyncio
import copy
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.store.reconciler import StoreReconciler
from fauna_operator.model import Desired, names
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.objects import ANY_LABELS, Manifest
from fauna_operator.model.references import STORE_KIND, Referents
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.render.restrictions import Restrictions
from fauna_operator.render.stores import store_access
from support.k8s import fake_jobs
from support.k8s.api_faults import FaultyApiServer
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import (
    COMPLETED_BACKUP,
    Operator,
    RestoreEnvironment,
    converge,
    new_environment,
    voters,
)
from support.k8s.stores import desired_of, object_store, store_ref

REF = {"storeRef": {"name": "mine"}}
KEYS = {"encryption": {"secretName": "keys"}}
FIRST, SECOND = ({"s3": {"bucket": bucket}, **KEYS} for bucket in ("first", "second"))
USES: dict[str, Manifest] = {
    "backup": {"backup": REF},
    "fencing": {"fencing": REF},
    "standby": {"standby": {"source": {**REF, "clusterName": "east/orders"}}},
    "bootstrap": {"bootstrap": {"source": REF}},
}


def settle(env: RestoreEnvironment) -> None:
    asyncio.run(converge(env, Operator(env)))


def ready(env: FaultyApiServer, kind: str = names.KIND, name: str = NAME) -> tuple[str, str]:
    found = find_condition(env.objects[kind, name]["status"], ConditionType.READY)
    return found["reason"], found["message"]


def kinds(env: FaultyApiServer) -> set[str]:
    return {kind for kind, _ in env.objects} - {"Node", "Event"}


def store_arguments(env: FaultyApiServer, job: str) -> list[str]:
    arguments = env.objects["Job", job]["spec"]["template"]["spec"]["containers"][0]["args"]
    return [each for each in arguments if each.startswith("--store=")]


def store_in_effect(env: FaultyApiServer, use: str, **stores: Manifest) -> str:
    """Return the location that the cluster has for one of `USES`, if only `stores` exist."""
    referents = Referents(msgspec.convert(stores, dict[str, BackupStore]))
    spec = Desired.from_resource(env.objects[names.KIND, NAME], referents=referents).spec
    source = spec.bootstrap.source
    blocks: dict[str, Any] = {
        "backup": spec.backup,
        "fencing": spec.fencing,
        "standby": spec.standby_source,
        "bootstrap": source and source.backup,
    }
    return str(blocks[use].storage.location)


def starting_cluster(use: str) -> RestoreEnvironment:
    """Return a cluster that has resolved the store `mine`, and has got its identity."""
    env = new_environment(replicas=1, **copy.deepcopy(USES[use]))
    env.put(object_store("mine", FIRST))
    operator = Operator(env)
    for _ in range(10):
        asyncio.run(operator.tick())
        if "clusterID" in env.objects[names.KIND, NAME]["status"]:
            return env
    raise AssertionError(ready(env))


@pytest.mark.parametrize("use", USES)
def test_new_cluster_creates_nothing_without_its_store(use: str) -> None:
    env = new_environment(replicas=1, **USES[use])

    settle(env)

    reason, message = ready(env)
    assert "StoreNotFound" == reason
    assert f"FaunaObjectStore mine not found; create it, or correct spec.{use}." in message
    assert {names.KIND} == kinds(env)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("use", ["backup", "bootstrap"])
def test_waiting_cluster_starts_once_its_store_exists(use: str) -> None:
    env = new_environment(replicas=1, **USES[use])
    settle(env)

    env.put(object_store("mine", FIRST))
    settle(env)

    assert "AllMembersReady" == ready(env)[0]


def test_new_cluster_repeats_its_check_in_a_store_that_has_changed() -> None:
    env = new_environment(replicas=1, backup=REF)
    env.put(object_store("mine", FIRST))
    asyncio.run(Operator(env).tick())
    assert ["--store=s3://first"] == store_arguments(env, f"{NAME}-find-backups")

    env.put(object_store("mine", SECOND))
    env.namesake = {"state": "found", "detail": "an earlier cluster"}
    settle(env)

    assert "ExistingBackups" == ready(env)[0]
    assert ["--store=s3://second"] == store_arguments(env, f"{NAME}-find-backups")


@pytest.mark.parametrize("use", USES)
def test_cluster_follows_a_changed_store_and_keeps_a_deleted_one(use: str) -> None:
    env = starting_cluster(use)

    assert "s3://second" == store_in_effect(env, use, mine=SECOND)
    assert "s3://first" == store_in_effect(env, use)


@pytest.mark.parametrize("use", ["backup", "fencing", "standby"])
def test_cluster_keeps_its_store_while_it_refers_to_one_that_is_missing(use: str) -> None:
    env = starting_cluster(use)
    block = env.objects[names.KIND, NAME]["spec"][use]

    block.get("source", block)["storeRef"] = {"name": "typo"}

    assert "s3://first" == store_in_effect(env, use, mine=SECOND)


@pytest.mark.parametrize(
    ("spec", "advice"),
    [
        ({"fencing": {"storeRef": store_ref({"s3": {"bucket": "b"}})}}, "set encryption"),
        ({"fencing": {"storeRef": store_ref({"pvc": {"claimName": "c"}, **KEYS})}}, "use s3"),
        (
            {
                "standby": {"source": {"storeRef": store_ref(FIRST), "clusterName": "east/orders"}},
                "backup": {"storeRef": store_ref({"s3": {"bucket": "plain"}})},
            },
            "unencrypted; set encryption",
        ),
    ],
)
def test_unsuitable_store_is_not_used(spec: Manifest, advice: str) -> None:
    env = new_environment(replicas=1, **spec)

    settle(env)

    assert "StoreUnsuitable" == ready(env)[0]
    assert advice in ready(env)[1]
    assert {names.KIND} == kinds(env)


@pytest.mark.slow
def test_cluster_leaves_a_container_for_its_namesake_in_another_azure_account() -> None:
    east, west = ({"azure": {"account": each, "container": "backups"}} for each in ("east", "west"))
    env = new_environment(replicas=1, backup={"storeRef": store_ref(east)})
    settle(env)

    cluster = env.objects[names.KIND, NAME]
    cluster["spec"]["backup"]["storeRef"] = store_ref(west)

    assert [east] == [each.storage.as_dict for each in desired_of(cluster).accepted.left]


def test_spec_cannot_bring_its_own_definition_of_a_store() -> None:
    """The spec of a FaunaRestore's new cluster is not pruned by the API server."""
    env = new_environment(backup={"storage": FIRST})

    assert Desired.from_resource(env.objects[names.KIND, NAME]).spec.backup.storage is None


@pytest.mark.slow
def test_cluster_reports_a_deleted_store_and_still_restores_itself_from_it() -> None:
    env = new_environment(replicas=1, backup={**REF, "autoRestore": {"enabled": True}})
    env.put(object_store("mine", FIRST))
    settle(env)
    pod = env.objects["Pod", f"{NAME}-1"]["metadata"]["uid"]

    del env.objects[STORE_KIND, "mine"]
    settle(env)

    assert "StoreNotFound" == ready(env)[0]
    assert pod == env.objects["Pod", f"{NAME}-1"]["metadata"]["uid"]

    env.destroy_volume(1)
    for _ in range(3):
        settle(env)

    [(name, phase)] = env.restores().items()
    assert "Completed" == phase
    assert ["--store=s3://first"] == store_arguments(env, f"{name}-restore")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_config_map", [True, False])
def test_cluster_keeps_a_deleted_store_when_its_status_is_wiped(*, has_config_map: bool) -> None:
    env = new_environment(replicas=1, backup=REF)
    env.put(object_store("mine", FIRST))
    settle(env)

    del env.objects[STORE_KIND, "mine"], env.objects["Pod", f"{NAME}-1"]
    if not has_config_map:
        del env.objects["ConfigMap", f"{NAME}-identity"]
    env.objects[names.KIND, NAME]["status"] = {}
    settle(env)

    assert ("Pod", f"{NAME}-1") in env.objects
    assert "s3://first" == store_in_effect(env, "backup")
    assert "StoreNotFound" == ready(env)[0]


@pytest.mark.slow
def test_store_is_marked_again_when_the_cluster_leaves_it_a_second_time() -> None:
    """The archiver removes the marker on its return, so the first Job proves nothing."""
    env = new_environment(replicas=1, backup=REF)
    env.put(object_store("mine", FIRST))
    settle(env)
    address = msgspec.convert(FIRST, BackupStore).address
    key = "Job", names.move_job(desired_of(env.objects[names.KIND, NAME]), address)

    def job_uid() -> str:
        return str(env.objects[key]["metadata"]["uid"]) if key in env.objects else ""

    def leaving_creates_a_job() -> bool:
        earlier = job_uid()
        env.put(object_store("mine", SECOND))
        operator = Operator(env)
        for _ in range(10):
            asyncio.run(operator.tick())
            if job_uid() not in ("", earlier):
                return True
        return False

    assert leaving_creates_a_job()
    env.put(object_store("mine", FIRST))
    settle(env)

    assert leaving_creates_a_job()


@pytest.mark.slow
def test_store_is_marked_again_after_its_stranded_archiver_has_gone() -> None:
    env = new_environment(replicas=1, backup=REF)
    env.put(object_store("mine", FIRST))
    settle(env)
    labels = {names.CLUSTER: NAME, names.COMPONENT: "archive"}
    metadata = {"name": "old", "labels": labels, "deletionTimestamp": "2001-01-01T00:00:00Z"}
    spec = {"nodeName": "n3", "containers": [{"args": store_access(FIRST, writes=True).arguments}]}
    stranded, find = [{"metadata": metadata, "spec": spec}], env.find

    async def with_stranded(kind: str, namespace: str, selector: Any = ANY_LABELS) -> Any:
        return (
            stranded
            if (kind, selector) == ("Pod", labels)
            else await find(kind, namespace, selector)
        )

    def marks() -> int:
        settle(env)
        return sum(line.startswith("create") and "-moved-" in line for line in env.log)

    vars(env)["find"] = with_stranded
    env.put(object_store("mine", SECOND))
    assert 1 == marks()
    assert "kubectl taint node n3" in ready(env)[1]

    stranded.clear()

    assert 2 == marks()
    assert "AllMembersReady" == ready(env)[0]


def test_cluster_bootstraps_from_a_backup_once_that_has_completed() -> None:
    env = new_environment(replicas=1, bootstrap={"source": {"backupRef": {"name": "one"}}})
    settle(env)
    assert "BackupNotFound" == ready(env)[0]

    env.put({**fake_jobs.backup(), "status": {**COMPLETED_BACKUP, "backupID": "one"}})
    settle(env)

    assert "AllMembersReady" == ready(env)[0]
    assert ["--store=file:///backups"] == store_arguments(env, f"{NAME}-init-restore")


def test_store_that_appears_later_starts_no_restore_without_a_new_consent() -> None:
    env = new_environment(replicas=1)
    env.confirms_restores = False
    settle(env)
    env.request_restore(REF, "back", safetyBackup=False)
    settle(env)
    assert "FaunaObjectStore mine not found" in ready(env, "FaunaRestore", "back")[1]

    env.put(object_store("mine", FIRST))
    settle(env)
    assert ({"back": "AwaitingConsent"}, [1]) == (env.restores(), voters(env))

    env.put(object_store("mine", SECOND))
    env.confirm_restore("back")
    settle(env)
    assert ["--store=s3://first"] == store_arguments(env, "back-restore")


@pytest.mark.parametrize("replacement", [SECOND, None])
def test_backup_is_deleted_where_it_was_written(replacement: Manifest | None) -> None:
    env = fake_jobs.new_environment()
    env.put(object_store("mine", fake_jobs.STORAGE))
    env.put(fake_jobs.backup(**REF, deletionPolicy="Delete"))
    reconciler = BackupReconciler(env, ClusterLocks(), (NAMESPACE, "one"), lambda: env.now)
    while env.status("one").get("phase") != "Completed":
        assert asyncio.run(reconciler.reconcile()) is not None
        env.step()

    env.remove(STORE_KIND, "mine")
    if replacement is not None:
        env.put(object_store("mine", replacement))
    env.remove("FaunaBackup", "one")
    asyncio.run(reconciler.reconcile())

    assert ["--store=s3://backups"] == store_arguments(env, "one-delete")


def store_status(env: FaultyApiServer, policy: OperatorPolicy = DEFAULT_POLICY) -> Manifest:
    kube: Any = env
    asyncio.run(StoreReconciler(kube, (NAMESPACE, "mine"), policy=policy).reconcile())
    found: Manifest = env.objects[STORE_KIND, "mine"]["status"]
    return found


def test_status_of_a_store_reports_what_it_lacks() -> None:
    env = fake_jobs.BackupEnvironment()
    env.put(object_store("mine", FIRST))

    store_status(env)
    assert ready(env, STORE_KIND, "mine")[1].startswith("Secret keys not found")
    assert ready(env, STORE_KIND, "mine")[1].endswith("edit faunaobjectstore mine")

    env.put({"kind": "Secret", "metadata": {"name": "keys"}})
    store_status(env)
    assert "Configured" == ready(env, STORE_KIND, "mine")[0]

    store_status(env, OperatorPolicy(restrictions=Restrictions(endpoints=("s3://other",))))
    assert "NotAllowed" == ready(env, STORE_KIND, "mine")[0]
    assert ready(env, STORE_KIND, "mine")[1].endswith("edit faunaobjectstore mine")


def test_status_of_a_store_lists_where_it_was_before() -> None:
    env = fake_jobs.BackupEnvironment()
    env.put(object_store("mine", FIRST))

    for bucket in ("first", "second", "third", "second"):
        env.objects[STORE_KIND, "mine"]["spec"] = {"s3": {"bucket": bucket}}
        status = store_status(env)

    assert "s3://second" == status["location"]
    assert ["s3://third", "s3://first"] == status["previousLocations"]
