"""Scenario tests of the rule for which image runs where."""

import math
import re
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster import act
from fauna_operator.errors import Refused
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.images import ImageRecord
from fauna_operator.render.restrictions import Restrictions
from fauna_operator.runtime.metrics import Metrics
from support.k8s.fake_cluster import CHECK, NAME
from support.k8s.workload_cluster import WORKLOAD_POD, WorkloadEnvironment, running

QUOTA = "exceeded quota: all, requested: pods=1, used: pods=4, limited: pods=4"
CLOSED = {"schedule": "0 0 29 2 *", "duration": "1m"}


@pytest.fixture(autouse=True)
def leader_status_age(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(act, "LEADER_STATUS_AGE_S_MAX", math.inf)


def cluster() -> WorkloadEnvironment:
    return running(replicas=1, image={"tag": "level2"})


def restart(env: WorkloadEnvironment, day: int = 1) -> None:
    env.edit(restartRequestedAt=f"2030-01-0{day}T00:00:00Z")
    env.step(4)


def ready(env: WorkloadEnvironment) -> str:
    return str(env.condition("Ready")["reason"])


def sidecar(kind: str, tag: str, field: str = "containers") -> dict[str, Any]:
    return {kind: {"spec": {field: [{"name": "agent", "image": f"agent:{tag}"}]}}}


def with_operator(env: WorkloadEnvironment, **settings: Any) -> None:
    env.policy, env.process = msgspec.structs.replace(env.policy, **settings), None


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"image": {"tag": "broken"}}, "ImageUnusable"),
        ({"image": {"tag": "level1"}}, "ImageTooOld"),
        ({"podTemplates": sidecar("member", "broken")}, "ImageUnusable"),
        ({"podTemplates": sidecar("all", "broken", "initContainers")}, "ImageUnusable"),
        ({"podTemplates": sidecar("archive", "broken")}, "ImageUnusable"),
        ({"podTemplates": sidecar("backup", "broken")}, "ImageUnusable"),
    ],
)
@pytest.mark.sampled(1)
def test_bad_image_replaces_nothing_even_after_a_restart_request(change: Any, reason: str) -> None:
    env = cluster()
    archiver = env.archiver()

    env.edit(**change)
    env.back_up()
    env.step(6)
    restart(env)

    assert (reason, "True") == (ready(env), env.condition("Stalled")["status"])
    assert ([], archiver, ["Completed"]) == (env.restarts, env.archiver(), env.backups())


@pytest.mark.slow
def test_change_without_a_new_image_needs_no_check() -> None:
    env = cluster()
    env.check_refusal = QUOTA

    env.edit(resources={"requests": {"cpu": "2"}}, image={"pullPolicy": "Always"})
    env.step(4)

    assert [1] == env.restarts
    assert not [line for line in env.log if CHECK in line]


@pytest.mark.slow
def test_restart_checks_again_after_a_registry_outage() -> None:
    env = running(replicas=1)
    env.edit(image={"tag": "broken"})
    env.step(2)
    env.bad_tag = ""

    restart(env)
    env.step(3)

    assert ["broken"] == env.images()


def test_only_a_restart_after_the_report_waives_a_check_that_cannot_run() -> None:
    env = cluster()
    env.check_refusal = QUOTA
    env.edit(image={"tag": "level3"})
    restart(env)
    assert ("ImageCheckBlocked", []) == (ready(env), env.restarts)
    assert QUOTA in env.condition("Ready")["message"]
    assert f"cluster restart {NAME}" in env.condition("Ready")["message"]

    env.process = None  # The new operator knows nothing of the refusal.
    restart(env, 2)
    env.step(3)

    assert (["level3"], "level3") == (env.images(), env.archiver()[1])


@pytest.mark.slow
def test_waiver_covers_neither_the_next_image_nor_one_that_is_known_to_be_too_old() -> None:
    env = cluster()
    env.edit(image={"tag": "level3"})
    env.run(0)
    env.check_refusal, env.restarts = QUOTA, []
    env.edit(image={"tag": "level4"})
    env.step(2)

    env.edit(image={"tag": "broken"})
    restart(env)
    assert "ImageCheckBlocked" == ready(env)

    env.edit(image={"tag": "level2"})
    env.step(2)
    restart(env, 2)
    assert ("ImageTooOld", []) == (ready(env), env.restarts)


@pytest.mark.slow
def test_broken_member_takes_a_correction_without_a_check_and_the_others_wait() -> None:
    env = running(replicas=3)
    env.edit(image={"tag": "crashing"})
    env.step(6)
    assert ["latest", "crashing", "latest"] == env.images()
    env.check_refusal, env.restarts = QUOTA, []

    env.edit(image={"tag": "level3"}, maintenanceWindow=CLOSED)
    for _ in range(3):
        env.process = None
        env.step()

    assert (["latest", "level3", "latest"], []) == (env.images(), env.restarts)
    env.step(2)
    assert "level3" == env.archiver()[1]  # the member has proven it


def test_last_member_waits_until_the_archiver_has_the_new_image() -> None:
    env = cluster()
    env.archives = False
    env.edit(image={"tag": "level3"})
    env.step(6)
    assert ("WaitingForMember", []) == (ready(env), env.restarts)

    env.archives = True
    env.step(4)

    assert (["level3"], "level3") == (env.images(), env.archiver()[1])


@pytest.mark.slow
def test_archiver_returns_to_the_previous_image_with_a_rollback() -> None:
    env = running(replicas=1, updateStrategy={"memberReadyTimeout": "10s"})

    env.edit(image={"tag": "crashing"})
    env.run()

    assert ("archive", "crashing") in env.given
    assert ("RolloutStuck", ["latest"], "latest") == (ready(env), env.images(), env.archiver()[1])


@pytest.mark.parametrize("tag", ["level2", "broken"])
@pytest.mark.slow
def test_lost_pod_gets_an_image_that_reads_the_data_if_the_last_good_one_does_not(tag: str) -> None:
    """The level rises before the new template has been stable for long enough to count as good."""
    env = cluster()
    env.edit(image={"tag": "level3"}, updateStrategy={"minReadyDuration": "1h"})
    env.step(8)
    assert 3 == env.level
    env.given = set()

    env.edit(image={"tag": tag})
    del env.objects["Pod", f"{NAME}-1"]
    env.step(4)

    assert {("member", "level3"), ("archive", "level3")} == env.given


@pytest.mark.parametrize("lost", ["record", "ConfigMap", "both"])
@pytest.mark.slow
def test_wrong_image_replaces_nothing_without_the_operators_records(lost: str) -> None:
    """A cluster of 0.6.0 has no record in its status."""
    env = cluster()
    archiver = env.archiver()
    if lost != "ConfigMap":
        del env.status["internal"]["images"]
    if lost != "record":
        del env.objects["ConfigMap", f"{NAME}-template"]

    env.edit(image={"tag": "broken"})
    env.step(3)
    del env.objects["Pod", f"{NAME}-1"]
    env.step(2)

    assert ([], ["level2"], archiver) == (env.restarts, env.images(), env.archiver())


def test_malformed_record_is_refused_until_the_cluster_controller_has_rebuilt_it() -> None:
    env = cluster()
    record = env.status["internal"]["images"]
    env.status["internal"]["images"] = {"proven": "level2"}

    with pytest.raises(Refused, match=r"status\.internal\.images .* is malformed"):
        ImageRecord.from_status(cluster_status({"status": env.status}))
    env.step()

    assert record == env.status["internal"]["images"]


@pytest.mark.parametrize(
    ("image", "refusal", "reason", "archived_with"),
    [
        ("level2", "", "UpgradeNotRequested", "level2"),
        ("broken", "", "ImageUnusable", "latest"),
        ("level2", QUOTA, "ImageCheckBlocked", "latest"),
    ],
)
@pytest.mark.slow
def test_cluster_stays_ready_while_the_image_of_a_new_operator_is_checked(
    image: str, refusal: str, reason: str, archived_with: str
) -> None:
    env = running(replicas=1)
    env.check_refusal = refusal
    with_operator(env, member_image=f"faunadb:{image}")
    env.process = env.operator(env.policy, metrics := Metrics())

    for _ in range(5):
        env.step()
        assert "AllMembersReady" == ready(env)

    assert (reason, ["latest"]) == (env.status["pendingUpdate"]["reason"], env.images())
    assert archived_with == env.archiver()[1]
    alerting = re.findall(r'fauna_operator_blocked{.*reason="(\w+)"', metrics.text().decode())
    assert ([] if reason == "UpgradeNotRequested" else [reason]) == alerting


@pytest.mark.slow
def test_forbidden_image_is_not_even_checked() -> None:
    env = cluster()
    with_operator(env, restrictions=Restrictions(("faunadb:level2",)))

    env.edit(image={"tag": "level3"})
    env.back_up()
    env.step(6)

    assert ("NotAllowed", ["Completed"]) == (ready(env), env.backups())
    assert ({"level2"}, []) == ({tag for _, tag in env.given}, env.of_kind(CHECK))


@pytest.mark.slow
def test_hibernation_ends_the_check_and_the_members_resume_with_the_proven_image() -> None:
    env = cluster()
    env.edit(image={"tag": "broken"})
    env.step(2)

    env.edit(hibernated=True)
    env.step(2)
    assert [] == env.of_kind(CHECK)
    env.edit(hibernated=False)
    env.step(4)

    assert (["level2"], "ImageUnusable") == (env.images(), ready(env))


@pytest.mark.slow
def test_backup_that_has_never_run_follows_a_corrected_image() -> None:
    """The registry loses an image after it was proven."""
    env = running(replicas=1, image={"tag": "level2"}, maintenanceWindow=CLOSED)
    env.bad_tag = "level2"
    env.back_up()
    env.step(4)
    before = env.objects["FaunaBackup", "backup-0"]["status"]["uri"]

    env.edit(image={"tag": "level3"})
    env.step(9)

    status = env.objects["FaunaBackup", "backup-0"]["status"]
    assert ("Completed", before) == (status["phase"], status["uri"])
    assert "faunadb:level3" == status["internal"]["image"]


@pytest.mark.slow
def test_backups_that_cannot_start_block_no_other_and_then_run_one_at_a_time() -> None:
    env = cluster()
    env.edit(podTemplates={"backup": {"spec": {"nodeSelector": {"pool": "typo"}}}})
    for _ in range(3):
        env.back_up()
    env.step(12)
    assert 3 == len(env.of_kind("Job"))

    env.edit(podTemplates={"backup": {}})
    for _ in range(20):
        env.step()
        phases = [pod["status"]["phase"] for pod in env.of_kind(WORKLOAD_POD)]
        assert phases.count("Running") <= 2  # with the archiver

    assert ["Completed"] * 3 == env.backups()
