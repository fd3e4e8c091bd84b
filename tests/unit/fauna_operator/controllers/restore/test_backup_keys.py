"""Tests that every pod that reads or writes backup data gets the keys and the recorded digest."""

import asyncio
import json
from pathlib import Path
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.backup import plan as backup_plan
from fauna_operator.controllers.backup.model import Observation
from fauna_operator.controllers.restore import model as restore_model
from fauna_operator.controllers.restore import plan as restore_plan
from fauna_operator.model import ClusterIdentity, Desired, Job, RestoreRequest
from fauna_operator.model.api.stores import BackupStore, S3Store
from fauna_operator.model.backups import Backup, SourceCluster
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render import backups, member_pod
from fauna_operator.render.listing import listing_pod
from fauna_operator.render.restores import auto_restore
from fauna_operator.render.stores import KEYS_DIR
from fauna_plugin.stores import StoreOptions
from support.command_lines import problem
from support.k8s.fake_restore import EXTERNAL, Operator, converge, new_environment
from support.k8s.stores import desired_of, store_ref
from support.yaml_text import load_yaml

ID, DIGEST = "6f" * 16, "cd" * 32
PLAIN = {"pvc": {"claimName": "nas"}}
ENCRYPTED = {**PLAIN, "encryption": {"secretName": "keys"}}
IN_PLACE = {"inPlace": {"clusterRef": {"name": "orders"}}}
NEW_CLUSTER = {"newCluster": {"name": "copy", "spec": {"storage": {"size": "1Gi"}}}}
METADATA = {
    "name": "orders",
    "namespace": "shop",
    "uid": "u1",
    "resourceVersion": "1",
    "creationTimestamp": "2026-01-01T00:00:00Z",
}


def desired(storage: dict[str, Any]) -> Desired:
    spec = {"storage": {"size": "1Gi"}, "backup": {"storeRef": store_ref(storage)}}
    return desired_of({"metadata": METADATA, "spec": spec})


def backup(status: dict[str, Any], **spec: Any) -> Backup:
    spec = {"clusterRef": {"name": "orders"}, **spec}
    return Backup.from_resource({"metadata": METADATA, "spec": spec, "status": status})


def completed(storage: dict[str, Any]) -> Backup:
    times = {"startedAt": "2026-01-01T00:00:00Z", "completedAt": "2026-01-01T01:00:00Z"}
    ids = {"clusterID": ID, "backupID": "b1", "manifestSHA256": DIGEST}
    return backup({"storage": storage, **ids, **times})


def source_cluster() -> SourceCluster:
    storage = msgspec.convert(ENCRYPTED, BackupStore)
    return SourceCluster(
        "orders", ID, hosts=("m1",), storage=storage, root_storage=storage, subpath="copy-0123abcd"
    )


def options(manifest: dict[str, Any]) -> dict[str, str]:
    """Return the options of a workload's command, after checking that the command has them."""
    pod = manifest["spec"].get("template", manifest)["spec"]
    arguments = pod["containers"][0]["args"]
    assert "" == problem("faunadb", arguments, is_complete=True)
    return {flag.partition("=")[0]: flag.partition("=")[2] for flag in arguments[2:]}


def key_secret(manifest: dict[str, Any]) -> str:
    """Return the Secret from which a workload's command reads its keys, or "" for none."""
    pod = manifest["spec"].get("template", manifest)["spec"]
    mounts = {each["mountPath"]: each["name"] for each in pod["containers"][0]["volumeMounts"]}
    if "--encryption-key-dir" not in options(manifest):
        assert KEYS_DIR not in mounts
        return ""
    name = mounts[options(manifest)["--encryption-key-dir"]]
    return next(
        str(each["secret"]["secretName"]) for each in pod["volumes"] if each["name"] == name
    )


def created_objects(spec: dict[str, Any], observed: restore_model.Observation) -> list[Any]:
    """Plan a restore until it waits, and return what it creates. Its validation Job succeeds."""
    resource, created = {"metadata": METADATA, "spec": spec, "status": {}}, []
    result = {"from_cluster_id": ID, "backup_id": "b1", "index": 7}
    for _ in range(10):
        step = restore_plan.plan(
            RestoreRequest.from_resource(resource), observed, 1.0, DEFAULT_POLICY
        )
        if step.status is not None:
            resource["status"] = step.status.as_dict
            if step.status.consent is not None:
                resource["spec"] = {**spec, "confirm": step.status.consent.code}
        elif step.create is not None:
            created.append(step.create)
            if step.create["kind"] != "Job":
                break
            job = Job("validate", "j", "1", "u1", state="Complete", output=json.dumps(result))
            observed = msgspec.structs.replace(observed, validation_job=job)
    return created


def test_backup_and_archiver_get_the_keys_but_deletion_and_listing_do_not() -> None:
    done, cluster = completed(ENCRYPTED), source_cluster()

    assert "keys" == key_secret(backups.backup_job(done, cluster, 60))
    assert "keys" == key_secret(backups.archive_deployment(desired(ENCRYPTED), cluster))
    assert "" == key_secret(backups.delete_job(done))
    assert "" == key_secret(listing_pod(desired(ENCRYPTED).spec, [], 60))


def test_members_get_neither_the_keys_nor_the_credentials_of_the_store() -> None:
    bucket = {"bucket": "backups", "credentials": {"secretName": "bucket-credentials"}}
    cluster = desired({"s3": bucket, "encryption": {"secretName": "bucket-keys"}})

    member = json.dumps(member_pod(cluster, ClusterIdentity(ID, 1, 1, 2, bootstrapped=True), 1))

    assert {"bucket-credentials", "bucket-keys"} == set(cluster.spec.backup.storage.secret_names)
    assert "bucket-" not in member


@pytest.mark.parametrize("spec", [{}, {"storeRef": {"name": "other"}}])
def test_backup_to_any_store_uses_the_keys_of_its_cluster(spec: dict[str, Any]) -> None:
    observed = Observation(source_cluster(), BackupStore(s3=S3Store("other")))

    storage = backup_plan.View(backup({}, **spec), observed, 0.0, DEFAULT_POLICY).storage

    assert storage is not None
    assert (("keys",), True) == (storage.secret_names, storage.location.endswith("copy-0123abcd"))


@pytest.mark.parametrize(
    "source",
    [
        {"backupRef": {"name": "plaintext"}},
        {"storeRef": store_ref(PLAIN)},
        auto_restore(desired(ENCRYPTED), ClusterIdentity(ID, 1, 1, 2, bootstrapped=True))["spec"][
            "source"
        ],
    ],
)
def test_restore_into_a_cluster_with_keys_always_uses_keys(source: dict[str, Any]) -> None:
    target = restore_model.TargetCluster(desired(ENCRYPTED), {"clusterID": ID})
    observed = restore_model.Observation(
        target, completed(PLAIN), msgspec.convert(PLAIN, BackupStore)
    )

    job, _safety_backup = created_objects({"source": source, "target": IN_PLACE}, observed)

    assert "keys" == key_secret(job)


@pytest.mark.parametrize("storage", [PLAIN, ENCRYPTED])
def test_digest_survives_the_selection_of_the_latest_point(storage: dict[str, Any]) -> None:
    spec = {
        "source": {"backupRef": {"name": "nightly"}, "targetTime": "latest"},
        "target": NEW_CLUSTER,
    }

    job, cluster = created_objects(spec, restore_model.Observation(backup=completed(storage)))

    restore = cluster["spec"]["bootstrap"]["source"]
    assert DIGEST == options(job)["--manifest-sha256"] == restore["manifestSHA256"]
    assert {"name": "nightly"} == restore["backupRef"]
    crd = load_yaml((Path(__file__).parents[5] / "crds/faunaclusters.yaml").read_text())
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    for field in ("spec", "bootstrap", "source"):
        schema = schema["properties"][field]
    assert restore.keys() <= schema["properties"].keys()  # the API server prunes other fields


def test_plugin_adds_the_keys_to_a_given_store() -> None:
    given = StoreOptions(store="pvc://nas", encryption_key_secret="keys")

    storage = msgspec.convert(given._given_storage(), BackupStore)

    assert ENCRYPTED == storage.as_dict


@pytest.mark.sampled(1)
@pytest.mark.parametrize("in_place", [False, True])
def test_job_that_writes_the_volume_gets_the_keys_and_the_digest(*, in_place: bool) -> None:
    external = {**EXTERNAL, "storeRef": store_ref(ENCRYPTED), "manifestSHA256": DIGEST}
    env = new_environment(replicas=1, **({} if in_place else {"bootstrap": {"source": external}}))
    if in_place:
        asyncio.run(converge(env, Operator(env)))
        env.request_restore(external, "back", safetyBackup=False)
    operator, name = Operator(env), "back-restore" if in_place else "orders-init-restore"

    async def first_job() -> Any:
        for _ in range(100):
            await operator.tick()
            if ("Job", name) in env.objects:
                return env.objects["Job", name]
        raise AssertionError(f"Job {name} was not created")

    job = asyncio.run(first_job())

    assert ("keys", DIGEST) == (key_secret(job), options(job)["--manifest-sha256"])
