"""Tests of `kubectl fauna plan`, which compare its predictions with what the operator does."""

import json
import math
import random
import subprocess
import sys
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster import act
from fauna_operator.controllers.cluster.forecast.run import UNMODELLED
from fauna_operator.controllers.cluster.plan import RULES
from fauna_operator.render.restrictions import Restrictions
from support.effort import sample, seeds
from support.k8s.fake_cluster import NAME, resource
from support.k8s.workload_cluster import running
from support.k8s.zoned_cluster import CLASSES, POLICY, PVC, ZonedEnvironment, started
from support.k8s.zoned_kubectl import ZonedKubectl

NEW_POOL = {"nodeSelector": {"pool": "new"}}
RESTART = {"restartRequestedAt": "2030-01-01T00:00:00Z"}


@pytest.fixture(autouse=True)
def leader_status_age(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(act, "LEADER_STATUS_AGE_S_MAX", math.inf)


def predicted(kubectl: ZonedKubectl, **change: Any) -> Any:
    result = kubectl.plan("-o", "json", **change)
    (forecast,) = json.loads(result.stdout)["clusters"]
    assert (3 if forecast["problems"] else 0) == result.exit_code
    return forecast


def numbers(changes: list[Any], *actions: str, field: str = "name") -> set[int]:
    return {int(each[field].rpartition("-")[2]) for each in changes if each["action"] in actions}


def reasons(findings: list[Any]) -> list[str]:
    return [each["reason"] for each in findings]


def random_change(env: ZonedEnvironment, rng: random.Random) -> dict[str, Any]:
    members = sorted({*env.voters, *env.learners})
    changes: list[dict[str, Any]] = [
        {"replicas": rng.choice((1, 3, 4, 5, 6))},
        {"replicas": rng.choice((3, 5)), "maxVoters": rng.choice((3, 5))},
        {"replaceMembers": [rng.choice(members)]},
        {"storage": {"storageClassName": rng.choice(sorted(CLASSES))}},
        {"storage": {"size": f"{rng.randint(1, 9)}Gi"}},
        {"scheduling": {"nodeSelector": {"pool": rng.choice(("old", "new", "new", "none"))}}},
        {"scheduling": {"preferredLeaderZones": [rng.choice("abc")]}},
        {"resources": {"requests": {"cpu": rng.choice(("1", "6", "64"))}}},
        {"image": {"tag": f"v{rng.randrange(99)}"}},
        {"hibernated": not env.spec.get("hibernated") and rng.random() < 0.5},
    ]
    return rng.choice(changes) | rng.choice(({}, {}, rng.choice(changes)))


@pytest.mark.parametrize("seed", seeds(1, 16, 100))
def test_operator_does_what_was_predicted(seed: int) -> None:
    rng = random.Random(seed)
    scheduling = {"zoneSpread": rng.choice(("Required", "Preferred"))}
    env = started(
        "abc" * 6, rng.choice(sorted(CLASSES)), replicas=rng.choice((1, 3)), scheduling=scheduling
    )
    env.add_nodes("abc" * 6, "new", cpu="8")

    for _ in sample(range(4), 1):
        change = random_change(env, rng)
        forecast = predicted(ZonedKubectl(env), **change)
        before, env = env, env.copy()
        # Without a leader, the zones are the scheduler's choice, and a prediction assumes a spread.
        env.is_hostile = not before.spec.get("hibernated")
        env.edit(**change)
        env.settle()

        was, now = ({*each.voters, *each.learners} for each in (before, env))
        members, volumes = forecast["members"], forecast["volumes"]
        had_data = {key for key, nonce in (before.voters | before.learners).items() if nonce}
        is_serving = before.leader() is not None
        is_complete = "True" in (
            env.condition(kind).get("status") for kind in ("Ready", "Suspended")
        )
        sizes = [
            {c["metadata"]["name"]: c["spec"]["resources"] for c in e.of_kind(PVC)}
            for e in (before, env)
        ]
        claims = [{*each.claims(quarantined=False)} for each in (before, env)]
        quarantined = {*env.claims(quarantined=True)} - {*before.claims(quarantined=True)}
        expected = {
            "complete": is_complete,
            "added": now - had_data,
            "restarted": set(env.restarts) & was & now,
            "removed": was - now,
            "created": claims[1] - claims[0],
            "resized": {n for n in sizes[0] if sizes[1].get(n, sizes[0][n]) != sizes[0][n]},
            "quarantined": quarantined,
            "deleted": claims[0] - claims[1] - quarantined,
            "copies": len((now - had_data) & env.alive()),
            "during": env.tolerance_min if env.tolerance_min >= 0 else None,
            "after": env.tolerance() if env.tolerance() >= 0 else None,
            "pause": is_serving and env.tolerance_min < 0,
        }
        actual = {
            "complete": not forecast["problems"],
            "added": (numbers(members, "Add") | numbers(members, "Move", field="successor")) & now,
            "restarted": numbers(members, "Restart", "Stop"),
            "removed": numbers(members, "Move", "Remove"),
            "created": numbers(volumes, "Create"),
            "resized": {v["name"] for v in volumes if v["action"] == "Resize"} & sizes[1].keys(),
            "quarantined": numbers(volumes, "Quarantine"),
            "deleted": numbers(volumes, "Delete"),
            "copies": forecast["copies"],
            "during": forecast["faultTolerance"]["during"],
            "after": forecast["faultTolerance"]["after"],
            "pause": forecast["writesPause"],
        }
        assert expected == actual, change


@pytest.mark.slow
def test_new_members_are_not_named_like_removed_read_replicas() -> None:
    env = started(replicas=5, maxVoters=3)
    env.edit(replicas=3)
    env.settle()

    forecast = predicted(ZonedKubectl(env), replicas=4)

    assert {6} == numbers(forecast["members"], "Add") == numbers(forecast["volumes"], "Create")


@pytest.mark.slow
def test_pending_successor_of_a_hibernated_cluster_is_no_voter() -> None:
    env = started()
    for change in ({"scheduling": {"nodeSelector": {"pool": "none"}}}, {"hibernated": True}):
        env.edit(**change)
        env.settle()

    forecast = predicted(ZonedKubectl(env), hibernated=False, replaceMembers=[2])

    assert not numbers(forecast["members"], "Move", "Remove")
    assert 1 == forecast["faultTolerance"]["after"]


def test_text_lists_the_moves_and_their_effect() -> None:
    env = started(replicas=1)
    env.add_nodes("b", "new")
    env.status["internal"]["stateBytes"] = 48 * 2**20

    result = ZonedKubectl(env).plan("--fail-on-pause", scheduling=NEW_POOL)

    lines = [" ".join(line.split()) for line in result.output.splitlines() if line]
    assert 0 == result.exit_code
    assert lines.pop(5).startswith("Quarantine data-orders-1 until 2")
    assert [
        "default/orders: the change would complete",
        "Members:",
        "Move orders-1 to orders-2",
        "Volumes:",
        "Create data-orders-2",
        "Effect:",
        "Data to copy: 1 copy of up to 48 MiB",
        "Fault tolerance: 0 before, 0 during, 0 after",
        "Writes: continue",
        "Leader transfers: 1",
    ] == lines


@pytest.mark.slow
def test_successor_that_has_waited_for_a_node_counts_as_a_copy() -> None:
    env = started(replicas=1)
    env.edit(scheduling={"nodeSelector": {"pool": "typo"}})
    env.settle()
    env.add_nodes("b", "new")

    forecast = predicted(ZonedKubectl(env), scheduling=NEW_POOL)

    assert [] == forecast["problems"]
    assert 1 == forecast["copies"]
    assert [{"name": "orders-1", "action": "Move", "successor": "orders-2"}] == forecast["members"]


def test_reverting_an_impossible_selector_removes_the_successor_without_a_copy() -> None:
    env = started(replicas=1)
    env.edit(scheduling=NEW_POOL)
    env.settle()

    forecast = predicted(ZonedKubectl(env), scheduling={"nodeSelector": {"pool": "old"}})

    assert 0 == forecast["copies"]
    assert [{"name": "orders-2", "action": "Remove"}] == forecast["members"]


def test_pause_of_writes_fails_only_on_request() -> None:
    kubectl = ZonedKubectl(started(replicas=1))

    assert 0 == kubectl.plan(**RESTART).exit_code
    assert 4 == kubectl.plan("--fail-on-pause", **RESTART).exit_code


@pytest.mark.parametrize(
    ("change", "denials", "reason"),
    [
        ({"scheduling": NEW_POOL}, {}, "Unschedulable"),
        ({"storage": {"storageClassName": "typo"}}, {}, "Unschedulable"),
        ({"image": {"repository": "other"}}, {}, "NotAllowed"),
        ({"podTemplates": {"member": {"spec": {"hostname": "a"}}}}, {}, "InvalidPodTemplate"),
        ({"backup": {"storeRef": {"name": "typo"}}}, {}, "StoreNotFound"),
        ({"standby": {}}, {}, "SpecContradictsRole"),
        ({"paused": True, "replicas": 3}, {}, "Paused"),
        (RESTART, {"create": "violates PodSecurity"}, "CreateRefused"),
        ({"storage": {"size": "2Gi"}}, {"patch": "does not support resize"}, "ResizeRefused"),
    ],
)
@pytest.mark.sampled(3)
def test_change_that_would_not_complete_is_a_problem(
    change: dict[str, Any], denials: dict[str, str], reason: str
) -> None:
    env = started(replicas=1)
    restricted = msgspec.structs.replace(POLICY, restrictions=Restrictions(images=("faunadb:*",)))
    env.settle(0, env.operator(restricted))

    assert [reason] == reasons(predicted(ZonedKubectl(env, (), **denials), **change)["problems"])


def test_checks_that_the_user_may_not_make_are_noted() -> None:
    kubectl = ZonedKubectl(started(replicas=1), forbidden=("nodes", "pods"))

    forecast = predicted(kubectl, scheduling=NEW_POOL)

    assert ["NotChecked", "NotChecked"] == reasons(forecast["notes"])


def test_restart_outside_the_window_is_listed_with_its_wait() -> None:
    window = {"schedule": "0 0 29 2 *", "duration": "1m"}

    forecast = predicted(
        ZonedKubectl(started(replicas=1)), maintenanceWindow=window, image={"tag": "2"}
    )

    assert {1} == numbers(forecast["members"], "Restart")
    assert ["OutsideMaintenanceWindow", "ImageUnproven"] == reasons(forecast["notes"])


@pytest.mark.parametrize("tag", ["level3", "0.5.0"])
@pytest.mark.slow
def test_downgrade_to_an_image_that_has_run_or_names_its_version_is_refused(tag: str) -> None:
    env = running(replicas=1, image={"tag": "level3"})
    env.edit(image={"tag": "level4"})
    env.run(0)
    del env.spec["backup"]

    forecast = predicted(ZonedKubectl(env), image={"tag": tag})

    assert (["ImageTooOld"], []) == (reasons(forecast["problems"]), forecast["members"])


@pytest.mark.parametrize(("zones", "problems"), [("abc", []), ("ab", ["Unschedulable"])])
def test_new_cluster_is_predicted_from_the_nodes(zones: str, problems: list[str]) -> None:
    env = ZonedEnvironment()
    env.add_nodes(zones)
    env.put(resource())

    forecast = predicted(ZonedKubectl(env))

    assert [f"{NAME}-{n}" for n in (1, 2, 3)] == [each["name"] for each in forecast["members"]]
    assert problems == reasons(forecast["problems"])


def test_every_unmodelled_rule_exists() -> None:
    assert UNMODELLED <= {rule.name for rule in RULES}


@pytest.mark.slow
def test_preview_needs_none_of_the_operators_own_dependencies() -> None:
    code = (
        "import sys, fauna_plugin.preview; print({'kopf', 'kubernetes', 'yaml'} & {*sys.modules})"
    )

    assert "set()" == subprocess.check_output([sys.executable, "-c", code], text=True).strip()
