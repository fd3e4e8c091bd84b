"""The warnings of the Jobs of a restore, in the status of the FaunaRestore and in the plugin."""

import asyncio

import pytest

from fauna_operator.model import names
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.objects import Manifest
from fauna_plugin.output import consent_text, progress, restore_point_lines
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import (
    EXTERNAL,
    RESTORE,
    Operator,
    RestoreEnvironment,
    converge,
    new_environment,
    restore_status,
)

GAP = "the archive has a gap"
PREDICTED = "expired_documents: 100"
FOUND = "expired_documents: 103"
LATEST = {"storeRef": EXTERNAL["storeRef"], "clusterName": "old", "targetTime": "latest"}
SOURCES = pytest.mark.parametrize("source", [EXTERNAL, LATEST], ids=["backup", "latest"])


def run(env: RestoreEnvironment) -> None:
    env.dry_run_warnings = (GAP, PREDICTED)
    env.restore_warnings = (FOUND,)
    asyncio.run(converge(env, Operator(env)))


def assert_reported(env: RestoreEnvironment, phase: str, *warnings: str) -> None:
    assert {"back": phase} == env.restores()
    assert [*warnings] == [*restore_status(env, "back")["warnings"]]
    resource = env.objects[RESTORE, "back"]
    assert 1 == "\n".join([progress(resource), *restore_point_lines(resource)]).count(warnings[-1])


def restore_to_new(source: Manifest, **spec: object) -> RestoreEnvironment:
    env = RestoreEnvironment()
    target = {"newCluster": {"name": NAME, "spec": {"replicas": 1, "storage": {"size": "1Gi"}}}}
    metadata = {"name": "back", "namespace": NAMESPACE}
    spec |= {"source": source, "target": target}
    env.put({"kind": RESTORE, "metadata": metadata, "spec": spec})
    run(env)
    run(env)
    return env


@SOURCES
def test_dry_run_reports_its_warnings(source: Manifest) -> None:
    assert_reported(restore_to_new(source, dryRun=True), "Completed", GAP, PREDICTED)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("source", "validated"), [(EXTERNAL, ()), (LATEST, (GAP,))])
def test_new_cluster_reports_the_count_of_its_job(
    source: Manifest, validated: tuple[str, ...]
) -> None:
    env = restore_to_new(source)

    assert_reported(env, "Completed", *validated, FOUND)
    assert [FOUND] == env.objects[names.KIND, NAME]["status"]["restored"]["warnings"]


@pytest.mark.slow
@SOURCES
def test_restore_in_place_warns_before_consent_and_updates_the_count(source: Manifest) -> None:
    env = new_environment(replicas=1)
    env.confirms_restores = False
    run(env)
    env.request_restore(source, "back", safetyBackup=False)
    run(env)
    assert_reported(env, "AwaitingConsent", GAP, PREDICTED)
    status = stored_status(env.objects[RESTORE, "back"], RestoreStatus)
    assert status.consent is not None
    assert GAP in status.consent.message
    assert 1 == consent_text(status.consent.message, status).count(GAP)

    env.confirm_restore("back")
    run(env)

    assert_reported(env, "Completed", GAP, FOUND)


@pytest.mark.parametrize(
    ("cluster", "disabled_at", "is_reopened"),
    [
        (NAME, "2999-01-01T00:00:00Z", True),
        (NAME, "1960-01-01T00:00:00Z", False),
        (NAME, "never", False),
        ("other", "2999-01-01T00:00:00Z", False),
    ],
)
@pytest.mark.sampled(1)
def test_restore_in_place_names_the_moved_databases_that_it_brings_back(
    cluster: str, disabled_at: str, *, is_reopened: bool
) -> None:
    env = new_environment(replicas=1)
    env.confirms_restores = False
    run(env)
    source = {"cluster": cluster, "databaseID": "a", "disabledAt": disabled_at}
    metadata = {"name": "shop", "namespace": NAMESPACE}
    env.put({"kind": "FaunaDatabase", "metadata": metadata, "status": {"movedFrom": [source]}})

    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)
    offered = restore_status(env, "back")["consent"]["message"]
    env.confirm_restore("back")
    run(env)

    assert is_reopened == (f"FaunaDatabase {NAMESPACE}/shop" in offered)
    assert is_reopened == ("moved_databases: " in restore_status(env, "back")["message"])
