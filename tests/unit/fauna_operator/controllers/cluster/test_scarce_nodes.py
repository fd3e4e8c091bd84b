"""A voter's pod is deleted by somebody else while a new member waits for a node."""

import random

import pytest

from fauna_operator.errors import Refused
from support.effort import seeds
from support.k8s import zoned_cluster
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.zoned_cluster import ZONE, started

pytestmark = pytest.mark.slow
READY = ("True", "AllMembersReady")
SETTLED_S = 130.0  # also covers the time for which a member with data has precedence for a node


def lose_pod(env, member_id):
    del env.objects["Pod", f"{NAME}-{member_id}"]
    env.run_kubelets()


def add_backoff(env, monkeypatch):
    schedule = env._schedule
    retry_at_s = {}

    def schedule_with_backoff(pod):
        uid = pod["metadata"]["uid"]
        if env.seconds < retry_at_s.get(uid, 0.0):
            return False
        retry_at_s[uid] = env.seconds + 10.0  # the default of podMaxBackoffSeconds
        return schedule(pod)

    monkeypatch.setattr(env, "_schedule", schedule_with_backoff)


@pytest.mark.parametrize("storage", ["local", "zonal", "network"])
@pytest.mark.parametrize(
    ("zones", "change", "victims"),
    [
        ("a", {"replaceMembers": [1]}, [1]),
        ("abc", {"replaceMembers": [3]}, [2]),
        ("abc", {"replicas": 4}, [2]),
        ("abc", {"replicas": 5}, [2, 3]),
    ],
)
def test_voter_gets_its_node_back(storage, zones, change, victims):
    env = started(zones, storage, replicas=len(zones))
    voters = set(env.voters)
    env.edit(**change)
    env.settle()

    for victim in victims:
        lose_pod(env, victim)
        env.settle(SETTLED_S)
        assert voters == set(env.voters) == env.alive()

    env.add_nodes(zones * 2)
    env.settle(SETTLED_S)
    assert READY == conditions(env)["Ready"]


@pytest.mark.parametrize("seed", range(4))
def test_voter_returns_after_a_long_drain(seed):
    env = started("abc")
    env.edit(replicas=5)
    env.settle()
    env.rng = random.Random(seed)
    node = env.node_of(2)
    node["spec"]["unschedulable"] = True
    lose_pod(env, 2)
    env.settle(SETTLED_S)

    node["spec"]["unschedulable"] = False
    env.run_kubelets()
    env.settle()

    assert {1, 2, 3} == env.alive()


def test_successor_keeps_the_node_of_the_voter_that_it_replaces():
    env = started("abc")
    env.edit(replaceMembers=[3])
    env.settle()

    lose_pod(env, 3)
    env.settle(SETTLED_S)

    assert [1, 2, 4] == sorted(env.voters)


def test_request_that_fits_nowhere_is_rolled_back_after_the_empty_node_is_removed(monkeypatch):
    feasible_nodes = zoned_cluster.feasible_nodes

    def cpu(pod):
        return pod["spec"]["containers"][0]["resources"]["requests"]["cpu"]

    def beside_daemon_sets(pod, *others):
        return [] if cpu(pod) == "3900m" else feasible_nodes(pod, *others)

    monkeypatch.setattr(zoned_cluster, "feasible_nodes", beside_daemon_sets)
    env = started("abc", "zonal", updateStrategy={"memberReadyTimeout": "60s"})
    nodes = {each: env.node_of(each) for each in env.voters}
    env.edit(resources={"requests": {"cpu": "3900m"}})
    operator = env.operator()
    env.settle(30, operator)
    (restarted,) = env.restarts

    env.delete_node(nodes[restarted])
    env.settle(SETTLED_S, operator)
    env.add_nodes(nodes[restarted]["metadata"]["labels"][ZONE])
    env.settle(30, operator)

    assert {1, 2, 3} == env.alive()


@pytest.mark.parametrize(("storage", "zones"), [("local", "abca"), ("zonal", "abcd")])
def test_read_replica_on_a_dead_node_does_not_roll_back_a_new_request(storage, zones):
    env = started(zones, storage, replicas=4, updateStrategy={"memberReadyTimeout": "60s"})
    (replica,) = env.learners
    env.fail_node(env.node_of(replica))
    lose_pod(env, replica)
    env.settle()

    env.edit(resources={"requests": {"cpu": "1100m"}})
    env.settle(SETTLED_S)

    assert sorted(env.voters) == sorted(env.restarts)
    assert "RolloutStuck" != conditions(env)["Ready"][1]


def drain_voter_in(env, zone):
    voter = env.voter_in(zone)
    env.node_of(voter)["spec"]["unschedulable"] = True
    lose_pod(env, voter)


def test_read_replica_keeps_a_node_in_a_zone_that_the_voter_must_avoid():
    env = started("abca", "network", replicas=4, scheduling={"zoneSpread": "Required"})

    drain_voter_in(env, "c")
    env.settle(SETTLED_S)

    assert [] == env.restarts


def test_read_replica_keeps_its_node_if_the_volume_of_the_voter_is_unreadable(monkeypatch):
    env = started("abca", "zonal", replicas=4)
    get = env.get

    async def get_without_volumes(kind, *others):
        if kind == "PersistentVolume":
            raise Refused("forbidden", code="403")
        return await get(kind, *others)

    monkeypatch.setattr(env, "get", get_without_volumes)

    drain_voter_in(env, "c")
    env.settle(SETTLED_S)

    assert [] == env.restarts


@pytest.mark.parametrize("storage", ["local", "zonal", "network"])
def test_evicted_member_does_not_overtake_a_voter_in_the_backoff_queue(storage, monkeypatch):
    env = started("abc", storage)
    env.edit(replicas=4)
    env.settle()

    lose_pod(env, 2)
    add_backoff(env, monkeypatch)
    env.settle(SETTLED_S)

    assert {1, 2, 3} == env.alive()
    assert [4] == env.restarts


def test_displaced_member_keeps_its_volume_without_self_healing():
    env = started("abc", selfHealing={"enabled": False})
    env.edit(replicas=4)
    env.settle()

    lose_pod(env, 2)
    env.settle(SETTLED_S)

    assert {1, 2, 3} == env.alive()
    assert [4] == list(env.learners)
    assert [] == env.claims(quarantined=True)

    env.add_nodes("a")
    env.edit(replaceMembers=[4])
    env.settle(SETTLED_S)
    assert READY == conditions(env)["Ready"]


@pytest.mark.parametrize("seed", seeds(3, 24, 200))
def test_voter_gets_its_node_back_if_other_pods_fill_the_other_nodes(seed, monkeypatch):
    rng = random.Random(seed)
    storage = ("zonal", "network", "local")[seed % 3]
    # Each node has the resources for one member, so only those keep members apart if not Required.
    scheduling = {"nodeAntiAffinity": rng.choice(("Required", "Preferred"))}
    env = started("abc", storage, scheduling=scheduling, resources={"requests": {"cpu": "3"}})
    env.rng = rng
    env.add_nodes("abc")
    env.full_nodes = {each["metadata"]["name"] for each in env.of_kind("Node")[3:]}
    env.edit(replicas=rng.choice((4, 5)))
    env.settle()
    if rng.random() < 0.5:
        add_backoff(env, monkeypatch)

    for victim in rng.sample((1, 2, 3), 2):
        if rng.random() < 0.5:  # a drain that outlasts the voter's precedence
            node = env.node_of(victim)
            node["spec"]["unschedulable"] = True
            lose_pod(env, victim)
            env.settle(SETTLED_S)
            node["spec"]["unschedulable"] = False
            env.run_kubelets()
        else:
            lose_pod(env, victim)
        env.settle(30)
        assert {1, 2, 3} == set(env.voters) == env.alive()

    env.add_nodes("aabbcc")
    env.settle(30)
    assert READY == conditions(env)["Ready"]


def test_only_one_read_replica_gives_way_to_a_voter_that_fits_nowhere(monkeypatch):
    env = started("abcabc", "network", replicas=6, maxVoters=3)
    feasible = env.feasible
    monkeypatch.setattr(
        env, "feasible", lambda pod: [] if pod["metadata"]["name"] == f"{NAME}-2" else feasible(pod)
    )

    lose_pod(env, 2)
    env.settle(SETTLED_S)

    assert 1 == len(env.learners.keys() - env.alive())
    assert len(env.restarts) <= 2  # one for the voter's preferred zone, and one for any zone
