"""Tests of the role of a rebuilt cluster, for each path and each place that has evidence of it.

The fake members lose their role in every rebuild, so only the operator can restore it.
"""

import copy
from collections.abc import Callable

import msgspec
import pytest

from fauna_operator.model import names
from fauna_operator.model.api.cluster.role import ClusterRole
from fauna_operator.model.objects import Manifest
from support.job_results import example
from support.k8s import fake_cluster
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.fake_restore import AUTO, EXTERNAL, PVC
from support.k8s.fake_standby import StandbyEnvironment
from support.k8s.role_changes import (
    BACKUP,
    SOURCE,
    confirmed,
    new_standby,
    resource,
    set_standby,
    settle,
    status,
)

CONFIG_MAP = ("ConfigMap", f"{NAME}-identity")
STANDBY = {"source": SOURCE}
STAGES = ("seeded", "promoted", "demoted")
Stages = dict[str, StandbyEnvironment]
Rebuild = Callable[[StandbyEnvironment], None]


@pytest.fixture(scope="module")
def stages() -> Stages:
    """A cluster after each of `STAGES`. Tests must copy the environments."""
    env, found = new_standby(replicas=3), {}
    settle(env)
    env.report_healthy_archive()
    for stage, operation in zip(STAGES, ("", "Failover", "Demote"), strict=True):
        if operation:
            confirmed(env, stage, operation)
            settle(env)
        found[stage] = copy.deepcopy(env)
    return found


def current_role(env: StandbyEnvironment) -> ClusterRole:
    return env.roles.get(env.current_incarnation(), ClusterRole())


def create_again(env: StandbyEnvironment, **spec: object) -> None:
    old = env.objects.pop((names.KIND, NAME))
    env.collect_garbage(old["metadata"]["uid"])
    env.put(fake_cluster.resource(**{**old["spec"], "replicas": 1, **spec}))


def lose_the_data(env: StandbyEnvironment, *, keeps_config_map: bool) -> None:
    kinds = (PVC, "Pod") if keeps_config_map else (PVC, "Pod", "ConfigMap")
    env.objects = {key: item for key, item in env.objects.items() if key[0] not in kinds}
    env.groups, env.roles, env.standbys, env.latest_writer = {}, {}, {}, 0


def stored(role: ClusterRole, name: str = "find-cluster role") -> Manifest:
    return example(name, role=msgspec.to_builtins(role))


def restore_in_place(env: StandbyEnvironment) -> None:
    env.request_restore(EXTERNAL, "by-hand", safetyBackup=False)


def restore_automatically(env: StandbyEnvironment) -> None:
    for member_id in env.alive():
        env.destroy_volume(member_id)


def recover_quorum(env: StandbyEnvironment) -> None:
    env.destroy_volume(2)
    env.destroy_volume(3)
    env.request_restore(AUTO, "recover")


def recover_quorum_without_a_status(env: StandbyEnvironment) -> None:
    resource(env)["status"] = {}
    recover_quorum(env)


def revert_retained_volumes(env: StandbyEnvironment) -> None:
    create_again(env, replicas=3)
    del env.objects[CONFIG_MAP]
    env.roles, env.standbys, env.groups[1].open = {}, {}, False


def copy_volumes(env: StandbyEnvironment) -> None:
    """Only the annotations of the copies have the role."""
    create_again(env)
    del env.objects[CONFIG_MAP]
    for key in [key for key in env.objects if key[0] == PVC]:
        old = env.objects[key]
        uid = env.put({k: v for k, v in old.items() if k != "status"})["metadata"]["uid"]
        env.disks[uid] = copy.copy(env.disks[old["metadata"]["uid"]])


def copy_older_volumes(env: StandbyEnvironment) -> None:
    """Only the store has the role."""
    env.namesake = stored(current_role(env))
    for (kind, _), item in env.objects.items():
        if kind == PVC:
            identity = msgspec.json.decode(item["metadata"]["annotations"][names.IDENTITY])
            del identity["clusterRole"]
            item["metadata"]["annotations"][names.IDENTITY] = msgspec.json.encode(identity).decode()
    copy_volumes(env)


def restore_existing_backups(env: StandbyEnvironment) -> None:
    """Only the store has the role."""
    env.namesake = stored(current_role(env), "find-cluster restorable")
    create_again(env, bootstrap={"existingBackups": "Restore"})
    lose_the_data(env, keeps_config_map=False)


def restore_older_backups(env: StandbyEnvironment) -> None:
    """Only the ConfigMap has the role."""
    env.namesake = example("find-cluster restorable")
    create_again(env, bootstrap={"existingBackups": "Restore"})
    lose_the_data(env, keeps_config_map=True)


@pytest.mark.slow
@pytest.mark.parametrize("standby", [STANDBY, None], ids=["standby", "no standby"])
@pytest.mark.parametrize("stage", STAGES)
@pytest.mark.parametrize(
    "rebuild",
    [
        restore_in_place,
        restore_automatically,
        recover_quorum,
        recover_quorum_without_a_status,
        revert_retained_volumes,
        copy_volumes,
        copy_older_volumes,
        restore_existing_backups,
        restore_older_backups,
    ],
)
def test_rebuild_keeps_the_role_whatever_the_manifest_says(
    stages: Stages, rebuild: Rebuild, stage: str, standby: Manifest | None
) -> None:
    before, env = stages[stage], copy.deepcopy(stages[stage])
    set_standby(env, standby)
    rebuild(env)
    settle(env)

    assert env.groups[env.current_incarnation()].open
    assert (stage == "promoted") == (env.accepted_writes > before.accepted_writes)
    assert status(before)["role"] == status(env)["role"]
    assert current_role(before).history == current_role(env).history


@pytest.mark.slow
@pytest.mark.parametrize("standby", [STANDBY, {}, None], ids=["source", "no source", "primary"])
@pytest.mark.parametrize("evidence", ["store", "ConfigMap", "unreadable", "none"])
@pytest.mark.parametrize("stage", ["promoted", "demoted"])
@pytest.mark.parametrize(
    "bootstrap", [{"existingBackups": "Ignore"}, {"source": EXTERNAL}], ids=min
)
def test_new_cluster_takes_another_role_only_with_consent(
    stages: Stages, bootstrap: Manifest, stage: str, evidence: str, standby: Manifest | None
) -> None:
    env, earlier = copy.deepcopy(stages[stage]), current_role(stages[stage])
    env.namesake = {"store": stored(earlier), "unreadable": None}.get(evidence, env.namesake)
    set_standby(env, standby)
    create_again(env, bootstrap=bootstrap)
    lose_the_data(env, keeps_config_map=evidence == "ConfigMap")
    env.accepted_writes = 0
    settle(env)

    is_contrary = evidence != "none" and earlier.is_primary != (standby is None)
    assert (is_contrary or evidence == "unreadable") == ("consent" in status(env))
    if "consent" in status(env):
        assert ("False", "RoleNotConfirmed") == conditions(env)["Ready"]
        assert not any(kind == PVC for kind, _ in env.objects)
        confirm(env, status(env)["consent"]["code"])
        assert current_role(env).is_later_than(earlier)
    assert env.groups[1].open
    assert (standby is None) == bool(env.accepted_writes)
    assert "consent" not in status(env)


def confirm(env: StandbyEnvironment, code: str) -> None:
    resource(env)["spec"]["confirm"] = code
    set_standby(env, resource(env)["spec"].get("standby"))  # raises the generation
    settle(env)


def test_code_is_void_for_another_object_another_choice_or_later_evidence() -> None:
    env = new_standby(standby=None, bootstrap={"existingBackups": "Ignore"}, backup=BACKUP)
    set_standby(env, None)
    env.namesake = None
    changes: list[Callable[[], object]] = [
        lambda: create_again(env),
        lambda: set_standby(env, {}),
        lambda: setattr(env, "namesake", stored(ClusterRole("promoted", changed_us=5))),
    ]
    settle(env)

    for change in changes:
        code = status(env)["consent"]["code"]
        change()
        confirm(env, code)
        assert code != status(env)["consent"]["code"]
        assert not env.groups


@pytest.mark.slow
def test_primary_that_was_replaced_is_not_restored_by_the_manifest_of_a_standby() -> None:
    env = new_standby(bootstrap={"existingBackups": "Restore"})
    env.namesake = example("find-cluster restorable")
    settle(env)
    assert ("False", "RoleNotConfirmed") == conditions(env)["Ready"]

    confirm(env, status(env)["consent"]["code"])

    assert ("Standby", 0) == (status(env)["role"], env.accepted_writes)


@pytest.mark.slow
def test_unreadable_record_is_reported() -> None:
    env = new_standby(standby={}, bootstrap={"existingBackups": "Restore"})
    env.namesake = stored(ClusterRole("unreadable", False, 5), "find-cluster restorable")
    settle(env)

    assert (("False", "RoleNotConfirmed"), 0) == (conditions(env)["Ready"], env.accepted_writes)
