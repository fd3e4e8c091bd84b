"""Every ordered pair of changes and faults, with a seeded number of reconciles between the two."""

import itertools
import math
import random
from collections.abc import Callable

import pytest

from fauna_operator.controllers.cluster import act
from support.effort import seeds
from support.k8s.fake_cluster import CHECK, NAME
from support.k8s.workload_cluster import WorkloadEnvironment, running

Change = Callable[[WorkloadEnvironment, random.Random], None]


@pytest.fixture(autouse=True)
def leader_status_age(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(act, "LEADER_STATUS_AGE_S_MAX", math.inf)


def wrong_image(env: WorkloadEnvironment, _: random.Random) -> None:
    env.edit(image={"tag": "broken"})


def older_image(env: WorkloadEnvironment, _: random.Random) -> None:
    env.edit(image={"tag": "level1"})


def wrong_selector(env: WorkloadEnvironment, _: random.Random) -> None:
    env.edit(scheduling={"nodeSelector": {"pool": "typo"}})


def new_selector(env: WorkloadEnvironment, _: random.Random) -> None:
    env.add_nodes("aabbcc", "new")
    env.edit(scheduling={"nodeSelector": {"pool": "new"}})


def scaling(env: WorkloadEnvironment, rng: random.Random) -> None:
    env.edit(replicas=rng.choice([n for n in (1, 3, 5) if n != env.spec["replicas"]]))


def lost_pod(env: WorkloadEnvironment, rng: random.Random) -> None:
    """Delete a voter's pod at a moment when that alone costs no quorum, if there can be one."""
    while len(env.voters) > 1 and env.tolerance() < 1:
        env.step()
    env.objects.pop(("Pod", f"{NAME}-{rng.choice(sorted(env.voters))}"), None)


def drain(env: WorkloadEnvironment, rng: random.Random) -> None:
    """Cordon a voter's node, and evict the pod if the budget allows that."""
    if not (voters := sorted(env.alive() & set(env.voters))):
        return
    env.node_of(member_id := rng.choice(voters))["spec"]["unschedulable"] = True
    if env.tolerance() > 0:
        del env.objects["Pod", f"{NAME}-{member_id}"]


def backup(env: WorkloadEnvironment, _: random.Random) -> None:
    env.back_up()


def closed_window(env: WorkloadEnvironment, _: random.Random) -> None:
    env.edit(maintenanceWindow={"schedule": "0 0 29 2 *", "duration": "1m"})


def killed_operator(env: WorkloadEnvironment, rng: random.Random) -> None:
    env.faults.crash_after = rng.randrange(4)


CHANGES: tuple[Change, ...] = (
    *(wrong_image, older_image, wrong_selector, new_selector, scaling),
    *(lost_pod, drain, backup, closed_window, killed_operator),
)
BAD_IMAGES = {wrong_image, older_image}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(1, 1, 6))
@pytest.mark.parametrize(("first", "second"), list(itertools.permutations(CHANGES, 2)))
def test_no_pair_costs_a_quorum_and_all_completes_after_the_correction(
    first: Change, second: Change, seed: int
) -> None:
    rng = random.Random(f"{first.__name__} {second.__name__} {seed}")
    env = running(replicas=(replicas := rng.choice((1, 3, 3))), image={"tag": "level2"})
    pair, archiver = {first, second}, env.archiver()

    first(env, rng)
    env.step(rng.choice((0, 0, 1, 2, 4)))
    second(env, rng)
    env.run()

    assert {"level2"} == {tag for _, tag in env.given}
    assert env.leader() is not None
    if not pair & {wrong_selector, new_selector} or first in BAD_IMAGES:
        assert archiver == env.archiver()
        assert set(env.backups()) <= {"Completed"}
    if first in BAD_IMAGES and second not in (scaling, drain):
        assert [] == env.restarts
    if pair & BAD_IMAGES:
        assert env.spec["image"]["tag"] in env.condition("Ready")["message"]

    pool = "new" if new_selector in pair else "old"
    env.edit(image={"tag": "level3"}, scheduling={"nodeSelector": {"pool": pool}})
    env.edit(maintenanceWindow={"schedule": "* * * * *"})
    for node in env.of_kind("Node"):
        node["spec"].pop("unschedulable", None)
    env.back_up()
    env.run()

    assert "True" == env.condition("Ready")["status"]
    assert ["level3"] * env.spec["replicas"] == env.images()
    assert {pool} == {env.node_of(each)["metadata"]["labels"]["pool"] for each in env.voters}
    assert "level3" == env.archiver()[1]
    assert {"Completed"} == set(env.backups())
    assert [] == env.of_kind(CHECK)
    if 1 not in (replicas, env.spec["replicas"]):
        assert 0 <= env.tolerance_min
