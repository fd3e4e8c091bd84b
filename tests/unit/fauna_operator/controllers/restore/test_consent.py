"""The consent of in-place restores and quorum recoveries, with both controllers running."""

import asyncio

import pytest

from fauna_operator.model import names
from fauna_operator.model.objects import Manifest
from support.k8s.fake_restore import (
    AUTO,
    EXTERNAL,
    RESTORE,
    Operator,
    RestoreEnvironment,
    converge,
    new_environment,
    restore_status,
)
from support.k8s.stores import store_ref

SOURCES = pytest.mark.parametrize("source", [EXTERNAL, AUTO], ids=["backup", "survivor"])


def run(env: RestoreEnvironment) -> None:
    asyncio.run(converge(env, Operator(env)))


def awaiting(source: Manifest, **labels: str) -> RestoreEnvironment:
    """Return a cluster with the unconfirmed restore `back`. For a recovery, it has lost quorum."""
    env = new_environment(replicas=3, backup={"storeRef": EXTERNAL["storeRef"]})
    env.confirms_restores = False
    run(env)
    if source is AUTO:
        env.destroy_volume(1)
        env.destroy_volume(3)
        run(env)
    env.request_restore(source, "back", safetyBackup=False)
    env.objects[RESTORE, "back"]["metadata"]["labels"] = labels
    run(env)
    return env


def assert_refused(env: RestoreEnvironment, message: str) -> None:
    run(env)
    assert "Failed" == env.restores()["back"]
    assert message in restore_status(env, "back")["message"]
    assert [1] == list(env.groups)


@pytest.mark.slow
@SOURCES
def test_restore_waits_for_its_code(source: Manifest) -> None:
    env = awaiting(source)
    assert ({"back": "AwaitingConsent"}, [1]) == (env.restores(), list(env.groups))
    assert restore_status(env, "back")["consent"]["loss"]

    env.confirm_restore("back")
    run(env)

    assert ({"back": "Completed"}, [1, 2]) == (env.restores(), list(env.groups))


@pytest.mark.slow
@pytest.mark.parametrize("standby", [True, False])
def test_consent_says_if_the_cluster_becomes_a_standby(*, standby: bool) -> None:
    env = awaiting({**EXTERNAL, "standby": standby})

    assert standby == ("read-only standby" in restore_status(env, "back")["consent"]["message"])


@pytest.mark.slow
@SOURCES
@pytest.mark.parametrize("phase", ["", "AwaitingConsent", "Accepted"])
def test_copy_of_a_confirmed_restore_never_runs(source: Manifest, phase: str) -> None:
    """A manifest from Git has no status, and one from a backup tool can have any."""
    env = awaiting(source)
    env.confirm_restore("back")
    restore = env.objects[RESTORE, "back"]
    restore["metadata"]["uid"] = "copy"
    restore["status"] = {**restore["status"], "phase": phase} if phase else {}

    assert_refused(env, "create another")


@pytest.mark.slow
@SOURCES
@pytest.mark.parametrize("phase", ["AwaitingConsent", "Accepted"])
def test_confirmed_restore_does_not_start_after_its_deadline(source: Manifest, phase: str) -> None:
    env = awaiting(source)
    env.confirm_restore("back")
    env.objects[RESTORE, "back"]["status"] |= {"phase": phase, "startBy": "1970-01-01T00:00:00Z"}

    assert_refused(env, "could not start by")


@pytest.mark.slow
def test_unconfirmed_restore_is_refused_by_the_cluster_controller_too() -> None:
    env = awaiting(EXTERNAL)
    env.objects[RESTORE, "back"]["status"]["phase"] = "Accepted"

    assert_refused(env, "was not confirmed")


@pytest.mark.slow
@pytest.mark.parametrize("component", [names.AUTO_RESTORE, names.RESEED])
def test_label_of_the_operator_does_not_replace_consent(component: str) -> None:
    assert_refused(awaiting(EXTERNAL, **{names.COMPONENT: component}), "cancelled")
    assert {"back": "AwaitingConsent"} == awaiting(AUTO, **{names.COMPONENT: component}).restores()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("component", [names.AUTO_RESTORE, names.RESEED])
def test_label_of_the_operator_does_not_allow_another_store(component: str) -> None:
    source = {**EXTERNAL, "storeRef": store_ref({"pvc": {"claimName": "other"}})}
    env = awaiting(source, **{names.COMPONENT: component})

    assert ({"back": "Pending"}, [1]) == (env.restores(), list(env.groups))
