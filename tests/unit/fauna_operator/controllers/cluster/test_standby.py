"""Scenario tests of a standby's life, with manifests that are applied again at every stage."""

import asyncio
import copy
from collections.abc import Callable, Iterator
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.model import Desired, names
from fauna_operator.model.limits import bounded
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import ReplayReport
from fauna_operator.render.restrictions import Restrictions
from support.chart import ROOT
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions
from support.k8s.fake_restore import AUTO, EXTERNAL, Operator, converge, new_environment
from support.k8s.fake_standby import FOLLOWING, StandbyEnvironment
from support.yaml_text import load_yaml

SOURCE = {"clusterName": "east/orders", "storage": {"pvc": {"claimName": "east"}}}
ENABLED = {"enabled": True}
BACKUP = {"storage": {"pvc": {"claimName": "own"}}, "archive": ENABLED, "autoRestore": ENABLED}


def resource(env: StandbyEnvironment) -> Manifest:
    return env.objects[names.KIND, NAME]


def status(env: StandbyEnvironment) -> Manifest:
    found: Manifest = resource(env)["status"]
    return found


def tick(env: StandbyEnvironment, ticks: int) -> None:
    async def main() -> None:
        operator = Operator(env)
        for _ in range(ticks):
            await operator.tick()

    asyncio.run(main())


def settle(env: StandbyEnvironment) -> None:
    asyncio.run(converge(env, Operator(env)))


def set_standby(env: StandbyEnvironment, standby: Manifest | None) -> None:
    cluster = resource(env)
    cluster["spec"].pop("standby", None)
    cluster["spec"] |= {} if standby is None else {"standby": copy.deepcopy(standby)}
    cluster["metadata"]["generation"] += 1
    env._bump_version(cluster)


def request(env: StandbyEnvironment, kind: str, **fields: Any) -> Manifest:
    """Set a confirmed request, and return the new `spec.standby`."""
    standby = {"source": SOURCE, kind: {"confirm": status(env)["confirmationCode"], **fields}}
    set_standby(env, standby)
    return standby


def new_standby(**spec: Any) -> StandbyEnvironment:
    spec = {"replicas": 1, "standby": {"source": SOURCE}, "backup": BACKUP, **spec}
    return StandbyEnvironment(**vars(new_environment(**spec)))


def job_arguments(env: StandbyEnvironment, suffix: str) -> list[str]:
    [job] = [
        j for (kind, name), j in env.objects.items() if kind == "Job" and name.endswith(suffix)
    ]
    arguments: list[str] = job["spec"]["template"]["spec"]["containers"][0]["args"]
    return arguments


def life() -> Iterator[tuple[StandbyEnvironment, Manifest]]:
    """Yield a cluster and its `spec.standby` after each of its changes of role and data."""
    env = new_standby()
    settle(env)
    yield env, {"source": SOURCE}
    steps: list[tuple[str, Manifest]] = [
        ("reseed", {}),
        ("promote", {"acceptDataLoss": True}),
        ("demote", {}),
        ("promote", {"token": "t"}),
        ("demote", {}),
        ("reseed", {"discardWrites": True}),
    ]
    for kind, fields in steps:
        standby = request(env, kind, **fields)
        settle(env)
        yield env, standby


@pytest.fixture(scope="module")
def stages() -> list[tuple[StandbyEnvironment, Manifest]]:
    """The stages of `life`. Tests must copy the environments."""
    return [(copy.deepcopy(env), standby) for env, standby in life()]


Stages = list[tuple[StandbyEnvironment, Manifest]]
SEEDED, PROMOTED, DEMOTED = 0, 2, 3


def test_each_request_is_carried_out_and_changes_the_code(stages: Stages) -> None:
    assert [False, False, True, False, True, False, False] == [e.is_writable for e, _ in stages]
    assert [1, 2, 2, 2, 2, 2, 3] == [env.current_incarnation() for env, _ in stages]
    assert len(stages) == len({status(env)["confirmationCode"] for env, _ in stages})
    assert 0 == stages[1][0].accepted_writes
    events = [reason for reason, _ in stages[-1][0].events if reason.endswith("moted")]
    assert ["Promoted", "Demoted", "Promoted", "Demoted"] == events


def test_no_earlier_manifest_changes_the_role_or_the_data(stages: Stages) -> None:
    for position, (stage, _) in enumerate(stages):
        env = copy.deepcopy(stage)
        for standby in (None, *(standby for _, standby in stages[: position + 1])):
            set_standby(env, standby)
            tick(env, 3)
            assert status(stage)["confirmationCode"] == status(env)["confirmationCode"], standby
            assert stage.restores() == env.restores(), standby


def test_old_requests_have_no_effect_on_a_recreated_standby(stages: Stages) -> None:
    for _, standby in (stages[PROMOTED], stages[-1]):
        env = new_standby(standby=standby)
        settle(env)
        assert (0, 1) == (env.accepted_writes, env.current_incarnation()), standby


def test_recreated_cluster_reports_its_own_backups_before_it_follows_its_old_source() -> None:
    env = new_standby()
    env.namesake = {"state": "found", "detail": "an earlier cluster"}
    settle(env)

    assert ("False", "ExistingBackups") == conditions(env)["Ready"]


def lose_every_volume(env: StandbyEnvironment) -> None:
    for member_id in env.alive():
        env.destroy_volume(member_id)


def restore_in_place(env: StandbyEnvironment) -> None:
    env.request_restore(EXTERNAL, "by-hand", safetyBackup=False)


@pytest.mark.parametrize("keeps_spec", [True, False])
@pytest.mark.parametrize("fault", [lose_every_volume, restore_in_place])
@pytest.mark.parametrize("stage", [SEEDED, PROMOTED, DEMOTED])
def test_restore_keeps_the_role_and_seeds_only_a_copy_of_the_source(
    stages: Stages, stage: int, fault: Callable[[StandbyEnvironment], None], *, keeps_spec: bool
) -> None:
    before = stages[stage][0]
    env = copy.deepcopy(before)
    set_standby(env, {"source": SOURCE} if keeps_spec else None)
    fault(env)
    settle(env)

    assert before.current_incarnation() + 1 == env.current_incarnation()
    assert (stage == PROMOTED) == (env.accepted_writes > before.accepted_writes)
    is_seeded = env.standbys.get(env.current_incarnation()) == FOLLOWING
    assert (stage == SEEDED and keeps_spec and fault is lose_every_volume) == is_seeded


def test_promotion_that_was_not_observed_is_not_replaced_by_the_source(stages: Stages) -> None:
    env = copy.deepcopy(stages[SEEDED][0])
    request(env, "promote", acceptDataLoss=True)
    lose_every_volume(env)
    settle(env)

    assert "--standby" not in job_arguments(env, "-auto-restore")


def test_standby_stays_read_only_if_a_quorum_recovery_loses_its_role() -> None:
    env = new_standby(replicas=3)
    settle(env)
    env.destroy_volume(2)
    env.destroy_volume(3)
    env.request_restore(AUTO, "recover")
    settle(env)

    assert ({"recover": "Completed"}, 0) == (env.restores(), env.accepted_writes)


def test_seed_is_repeated_until_the_source_has_a_backup() -> None:
    env = new_standby(standby={"source": SOURCE, "delay": "1h"})
    env.job_fails = True
    settle(env)
    assert ("False", "SeedFailed") == conditions(env)["Ready"]
    expected = {"--standby", "--delay=3600", "--from-cluster=east/orders"}
    assert expected <= set(job_arguments(env, "-init-restore"))

    env.job_fails = False
    assert env.objects.pop(("Job", f"{NAME}-init-restore"))["spec"]["ttlSecondsAfterFinished"]
    settle(env)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def test_pending_promotion_is_repeated_and_does_not_hold_up_scaling(stages: Stages) -> None:
    env = copy.deepcopy(stages[SEEDED][0])
    env.promotion_obstacle = "promotion_pending"
    request(env, "promote", acceptDataLoss=True, targetTime="2026-01-01T01:00:00.000001+01:00")
    resource(env)["spec"]["replicas"] = 3

    async def main() -> None:
        operator = Operator(env)
        for _ in range(30):
            await operator.tick()
            await operator.cluster.reconcile()  # an action is followed by a reconcile at once

    asyncio.run(main())

    assert (3, "PromotionPending") == (status(env)["voters"], conditions(env)["Ready"][1])
    assert len(env.promotion_requests) > 20
    assert 1_767_225_600_000_001 == env.promotion_requests[0]["target_ts"]


def test_backup_after_a_promotion_is_taken_once(stages: Stages) -> None:
    env = copy.deepcopy(stages[PROMOTED][0])
    name = status(env)["promotion"]["backupName"]
    del env.objects["FaunaBackup", name]
    settle(env)

    assert ("FaunaBackup", name) not in env.objects


@pytest.mark.parametrize("has_later_backup", [True, False])
def test_gap_causes_a_reseed_only_if_that_helps(stages: Stages, *, has_later_backup: bool) -> None:
    env = copy.deepcopy(stages[SEEDED][0])
    set_standby(env, {"source": SOURCE, "reseed": {"afterGap": True}})
    env.standbys[1] = replace(FOLLOWING, replay=ReplayReport("archive_gap", "", has_later_backup))
    tick(env, 60)

    assert 1 + has_later_backup == env.current_incarnation()
    assert 1 == [reason for reason, _ in env.events].count("ReplayStopped")


def test_reseed_is_cancelled_if_the_cluster_is_promoted_first(stages: Stages) -> None:
    env = copy.deepcopy(stages[SEEDED][0])
    request(env, "reseed")
    tick(env, 1)
    request(env, "promote", acceptDataLoss=True)
    settle(env)

    assert (["Failed"], 1) == (list(env.restores().values()), env.current_incarnation())
    assert env.is_writable


def test_lag_is_written_only_when_it_has_changed_noticeably(stages: Stages) -> None:
    env = copy.deepcopy(stages[SEEDED][0])

    def shown(lags_s: range | list[int]) -> set[int]:
        values = set()
        for lag_s in lags_s:
            env.standbys[1] = replace(FOLLOWING, lag_ms=lag_s * 1_000)
            tick(env, 1)
            values.add(status(env)["standby"]["lagSeconds"])
        return values

    assert {0} == shown([1, 8, 2, 9, 3])
    assert 8 < len(shown(range(10, 300, 5))) < 16


@pytest.mark.parametrize("stage", [SEEDED, PROMOTED])
def test_replayer_runs_only_in_a_standby_and_cannot_write_to_the_source(
    stages: Stages, stage: int
) -> None:
    env, key = copy.deepcopy(stages[SEEDED][0]), ("Deployment", f"{NAME}-replay")
    reconciler = ArchiveReconciler(env, (NAMESPACE, NAME), read_report=no_report)
    for _ in range(2):
        asyncio.run(reconciler.reconcile())
    pod = env.objects[key]["spec"]["template"]["spec"]
    assert all(mount["readOnly"] for mount in pod["containers"][0]["volumeMounts"])
    assert f"{NAME}-replay-tls" == pod["volumes"][0]["secret"]["secretName"]

    status(env)["role"] = status(stages[stage][0])["role"]
    asyncio.run(reconciler.reconcile())
    assert (stage == SEEDED) == (key in env.objects)


def test_long_error_of_the_store_does_not_invalidate_the_status_of_the_leader() -> None:
    text = msgspec.json.encode({"state": "store_unavailable", "message": "x" * 5_000})
    fields = msgspec.to_builtins(msgspec.json.decode(text, type=ReplayReport))

    assert bounded(fields) == fields


def test_restrictions_cover_the_store_of_the_source() -> None:
    cluster = resource(new_standby(standby={"source": {"storage": {"s3": {"bucket": "other"}}}}))
    spec = Desired.from_resource(cluster).spec

    assert "s3://other" in Restrictions(endpoints=("s3://own",)).spec_error(spec, bootstrapped=True)


def test_crd_declares_every_field_of_the_role(stages: Stages) -> None:
    """The API server prunes undeclared fields."""
    crd = load_yaml((ROOT / "crds/faunaclusters.yaml").read_text())
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]
    for env, _ in stages:
        for key in ("standby", "promotion"):
            assert set(status(env).get(key, ())) <= set(schema["properties"][key]["properties"])


def test_guide_shows_the_example_manifest() -> None:
    guide = (ROOT / "docs/how-to/disaster-recovery.md").read_text()
    shown = guide.partition("```yaml\n")[2].partition("```")[0]

    assert load_yaml((ROOT / "examples/standby.yaml").read_text()) == load_yaml(shown)
