"""Scenario tests of a standby's life, with manifests that are applied again at every stage."""

import asyncio
import copy
from collections.abc import Callable, Iterator

import msgspec
import pytest
from msgspec.structs import replace

from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.model.api.units import seconds
from fauna_operator.model.limits import bounded
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import ReplayReport
from fauna_operator.model.role_changes import KIND
from fauna_operator.render.backups import parse_cluster
from fauna_operator.render.restrictions import Restrictions
from support.chart import ROOT
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions
from support.k8s.fake_restore import AUTO, EXTERNAL
from support.k8s.fake_standby import FOLLOWING, StandbyEnvironment
from support.k8s.role_changes import (
    BACKUP,
    SOURCE,
    confirmed,
    new_standby,
    outcome,
    resource,
    set_standby,
    settle,
    status,
    tick,
    tick_until,
)
from support.k8s.stores import CATALOG, desired_of, store_ref
from support.yaml_text import load_yaml, load_yaml_documents

ITSELF = {"clusterName": f"{NAMESPACE}/{NAME}", "storeRef": BACKUP["storeRef"]}


def job_arguments(env: StandbyEnvironment, suffix: str) -> list[str]:
    [job] = [
        j for (kind, name), j in env.objects.items() if kind == "Job" and name.endswith(suffix)
    ]
    arguments: list[str] = job["spec"]["template"]["spec"]["containers"][0]["args"]
    return arguments


def life() -> Iterator[tuple[StandbyEnvironment, Manifest]]:
    """Yield a cluster and the spec of its latest request after each change of role and data."""
    env = new_standby()
    settle(env)
    env.report_healthy_archive()
    yield env, {}
    steps: list[tuple[str, Manifest]] = [
        ("Reseed", {}),
        ("Failover", {}),
        ("Demote", {}),
        ("Promote", {"token": "t"}),
        ("Demote", {}),
        ("Reseed", {}),
    ]
    for number, (operation, fields) in enumerate(steps):
        confirmed(env, f"step-{number}", operation, **fields)
        settle(env)
        assert "Applied" == outcome(env, f"step-{number}")
        yield env, env.objects[KIND, f"step-{number}"]["spec"]


@pytest.fixture(scope="module")
def stages() -> list[tuple[StandbyEnvironment, Manifest]]:
    """The stages of `life`. Tests must copy the environments."""
    return [(copy.deepcopy(env), spec) for env, spec in life()]


Stages = list[tuple[StandbyEnvironment, Manifest]]
SEEDED, PROMOTED, DEMOTED = 0, 2, 3


@pytest.mark.slow
def test_each_request_is_carried_out_and_changes_the_code(stages: Stages) -> None:
    assert [False, False, True, False, True, False, False] == [e.is_writable for e, _ in stages]
    assert [1, 2, 2, 2, 2, 2, 3] == [env.current_incarnation() for env, _ in stages]
    assert len(stages) == len({status(env)["internal"]["confirmationCode"] for env, _ in stages})
    assert 0 == stages[1][0].accepted_writes
    events = [reason for reason, _ in stages[-1][0].events if reason.endswith("moted")]
    assert ["Promoted", "Demoted", "Promoted", "Demoted"] == events


@pytest.mark.slow
def test_no_earlier_manifest_changes_the_role_or_the_data(stages: Stages) -> None:
    for position, (stage, _) in enumerate(stages):
        env = copy.deepcopy(stage)
        for number, (_, spec) in enumerate(stages[1 : position + 1]):
            env.request_change(f"copy-{number}", **spec)
        for standby in (None, {}, {"source": ITSELF}, {"source": SOURCE}):
            set_standby(env, standby)
            tick(env, 3)
            assert (
                status(stage)["internal"]["confirmationCode"]
                == status(env)["internal"]["confirmationCode"]
            ), standby
            assert stage.restores() == env.restores(), standby
        assert ["AlreadyApplied"] * position == [outcome(env, f"copy-{n}") for n in range(position)]


@pytest.mark.slow
def test_old_requests_have_no_effect_on_a_recreated_standby(stages: Stages) -> None:
    env = new_standby()
    settle(env)
    for number, (_, spec) in enumerate(stages[1:]):
        env.request_change(f"copy-{number}", **spec)
    settle(env)

    assert (0, 1) == (env.accepted_writes, env.current_incarnation())
    assert {"ConsentInvalid"} == {outcome(env, f"copy-{n}") for n in range(len(stages) - 1)}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stage", "standby", "reason"),
    [
        (PROMOTED, {"source": ITSELF}, "SpecContradictsRole"),
        (PROMOTED, {"source": {**SOURCE, "clusterName": "north/orders"}}, "SpecContradictsRole"),
        (PROMOTED, {}, "SpecContradictsRole"),
        (PROMOTED, {"source": SOURCE}, "AllMembersReady"),
        (PROMOTED, None, "AllMembersReady"),
        (SEEDED, {"source": ITSELF}, "SpecContradictsRole"),
        (SEEDED, None, "SpecContradictsRole"),
        (SEEDED, {"source": {**SOURCE, "clusterName": ITSELF["clusterName"]}}, "AllMembersReady"),
        (SEEDED, {}, "NoSource"),
    ],
)
def test_spec_that_contradicts_the_role_keeps_the_store_and_is_not_ready(
    stages: Stages, stage: int, standby: Manifest | None, reason: str
) -> None:
    env = copy.deepcopy(stages[stage][0])
    resource(env)["spec"]["backup"] = {
        **BACKUP,
        "storeRef": store_ref({"pvc": {"claimName": "other"}}),
    }
    set_standby(env, standby)
    expected = "pvc://own" if reason == "SpecContradictsRole" else "pvc://other"

    for _ in range(2):  # the other controllers may see the spec before the cluster controller
        cluster = parse_cluster(resource(env), "faunadb:1", CATALOG)
        assert cluster is not None
        assert [expected] * 2 == [s and s.location for s in (cluster.storage, cluster.root_storage)]
        settle(env)
    assert (reason, stage == PROMOTED) == (conditions(env)["Ready"][1], env.is_writable)


def test_standby_never_archives_into_the_store_of_a_source_with_its_name(stages: Stages) -> None:
    """It would then take the source for itself, even after the store has been corrected."""
    env = copy.deepcopy(stages[SEEDED][0])
    set_standby(env, {"source": {**SOURCE, "clusterName": ITSELF["clusterName"]}})

    for store, reason in ((SOURCE, "SpecContradictsRole"), (BACKUP, "AllMembersReady")):
        resource(env)["spec"]["backup"] = {**BACKUP, "storeRef": store["storeRef"]}
        settle(env)
        storage = desired_of(resource(env)).spec.backup.storage

        assert "pvc://own" == (storage and storage.location)
        assert reason == conditions(env)["Ready"][1]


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


@pytest.mark.slow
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


@pytest.mark.slow
def test_promotion_that_was_not_observed_is_not_replaced_by_the_source(stages: Stages) -> None:
    env = copy.deepcopy(stages[SEEDED][0])
    confirmed(env, "failover", "Failover")
    tick_until(env, "failover", "Committing")
    lose_every_volume(env)
    settle(env)

    assert "--standby" not in job_arguments(env, "-auto-restore")


@pytest.mark.slow
def test_standby_stays_read_only_if_a_quorum_recovery_loses_its_role() -> None:
    env = new_standby(replicas=3)
    settle(env)
    env.destroy_volume(2)
    env.destroy_volume(3)
    env.request_restore(AUTO, "recover")
    settle(env)

    assert ({"recover": "Completed"}, 0) == (env.restores(), env.accepted_writes)


@pytest.mark.slow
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


def test_backup_after_a_promotion_is_taken_once(stages: Stages) -> None:
    env = copy.deepcopy(stages[PROMOTED][0])
    name = status(env)["promotion"]["backupName"]
    del env.objects["FaunaBackup", name]
    settle(env)

    assert ("FaunaBackup", name) not in env.objects


@pytest.mark.slow
@pytest.mark.parametrize("has_later_backup", [True, False])
def test_gap_causes_a_reseed_only_if_that_helps(stages: Stages, *, has_later_backup: bool) -> None:
    env = copy.deepcopy(stages[SEEDED][0])
    set_standby(env, {"source": SOURCE, "autoReseed": {"enabled": True}})
    env.standbys[1] = replace(FOLLOWING, replay=ReplayReport("archive_gap", "", has_later_backup))
    tick(env, 60)

    assert 1 + has_later_backup == env.current_incarnation()
    assert 1 == [reason for reason, _ in env.events].count("ReplayStopped")


@pytest.mark.slow
def test_reseed_after_a_gap_is_cancelled_if_the_cluster_is_promoted_first(stages: Stages) -> None:
    env = copy.deepcopy(stages[SEEDED][0])
    set_standby(env, {"source": SOURCE, "autoReseed": {"enabled": True}})
    env.standbys[1] = replace(FOLLOWING, replay=ReplayReport("archive_gap", "", True))
    env.unreadable = True
    tick(env, 25)
    assert ["Validating"] == list(env.restores().values())

    confirmed(env, "failover", "Failover", force=True)
    env.unreadable = False
    settle(env)

    assert (["Failed"], 1) == (list(env.restores().values()), env.current_incarnation())
    assert env.is_writable


@pytest.mark.slow
def test_lag_is_written_only_when_it_has_changed_noticeably(stages: Stages) -> None:
    env = copy.deepcopy(stages[SEEDED][0])

    def shown(lags_s: range | list[int]) -> set[int]:
        values = set()
        for lag_s in lags_s:
            env.standbys[1] = replace(FOLLOWING, lag_ms=lag_s * 1_000)
            tick(env, 1)
            values.add(int(seconds(status(env)["standby"]["lag"])))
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
    cluster = resource(
        new_standby(standby={"source": {"storeRef": store_ref({"s3": {"bucket": "other"}})}})
    )
    spec = desired_of(cluster).spec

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
    example = (ROOT / "examples/standby.yaml").read_text()
    shown = guide.partition("```yaml\n")[2].partition("```")[0]

    assert load_yaml_documents(example) == load_yaml_documents(shown)
