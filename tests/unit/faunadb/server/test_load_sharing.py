"""The balancing of clients, in virtual time, with modelled members and a random load balancer."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from types import SimpleNamespace as Fake
from typing import Any

import pytest

from faunadb.node.overload.balancing import MOVES_MAX
from faunadb.node.overload.pacer import WRITE_SHARE_MIN, Pacer
from faunadb.node.overload.utilization import Utilization
from faunadb.server.load_sharing import LoadSharing
from support.recoverability.fakes import VirtualLoop

LEADER = 1
STEP_S = 0.5
SEEDS = range(2)


@dataclass(eq=False)
class Connection:
    """The part of an `Intake` that is balanced, and the model of its client."""

    member: int
    per_s: float
    authority: str = "orders:8443"
    local_address: tuple[str, int] = ("10.0.0.1", 8443)
    recent_requests: float = 0.0
    is_authenticated: bool = True
    can_move: bool = True
    should_move: bool = False


class Model:
    """Members whose event loops work for `cost_s` on a request, and the leader for `write_s`."""

    def __init__(self, seed: int, cost_s: float, write_s: float = 0.0) -> None:
        self.random = Random(seed)
        self.cost_s = cost_s
        self.write_s = write_s
        self.members: dict[int, Fake] = {}
        self.connections: list[Connection] = []
        self.service: list[int] = []  # the members to which the load balancer leads
        self.spread_per_s = 0.0  # of clients that use all members and obey the leader's weight
        self.messages = 0

    def add_members(self, count: int, **options: Any) -> None:
        for _ in range(count):
            self._add_member(len(self.members) + 1, **options)

    def _add_member(self, number: int, *, is_enabled: bool = True) -> None:
        def send_node(to: int, _kind: int, body: bytes) -> None:
            self.messages += 1
            self.members[to].sharing.received(number, body)

        def intakes() -> list[Connection]:
            return [each for each in self.connections if each.member == number]

        loop = asyncio.get_running_loop()
        own = Fake(id=number, busy_s=0.0, utilization=0.0, now_s=loop.time, closing=False)
        own.connections_moved_total = 0
        own.leader_weight = 1.0
        own.workers = Fake(busy_count=0, workers_max=2)
        own.pacer = Pacer()
        own.readiness = Fake(state="serving")
        member = Fake(
            own_id=number,
            readiness=own.readiness,
            leadership=Fake(leader=own if number == LEADER else None, leader_id=LEADER),
            core=Fake(configuration=Fake(value=Fake(all_peers=self.members.values))),
        )
        node = Fake(member=member, next_poll=partial(asyncio.sleep, 2 * STEP_S))
        own.sharing = LoadSharing(
            node,
            own.workers,
            Fake(send_node=send_node),
            own,
            intakes,
            pacer=own.pacer,
            name="m:7500",
            is_enabled=is_enabled,
        )
        own.sharing._utilization = Utilization(loop.time, lambda: own.busy_s)
        loop.call_later(STEP_S / 2, lambda: loop.create_task(own.sharing.run()))  # between steps
        self.members[number] = own
        self.service.append(number)

    def connect(self, count: int, per_s: float, **fields: Any) -> None:
        for number in range(count):
            member = self.service[number % len(self.service)]
            self.connections.append(Connection(member, per_s, **fields))

    async def run(self, seconds: float) -> Counter[tuple[int, int]]:
        """Return the number of moves by second and by the member that the client has left."""
        moves = Counter[tuple[int, int]]()
        for step in range(round(seconds / STEP_S)):
            await asyncio.sleep(STEP_S)
            requests = self._spread_requests()
            for each in self.connections:
                if each.should_move:
                    moves[int(step * STEP_S), each.member] += 1
                    each.member = self.random.choice(self.service)
                    each.should_move = False
                    each.recent_requests = 0.0
                count = each.per_s * STEP_S * self.random.uniform(0.7, 1.3)
                each.recent_requests += count
                requests[each.member] += count
            for number, member in self.members.items():
                work_s = self.cost_s * requests[number] + self.random.uniform(0, 0.03) * STEP_S
                work_s += self.write_s * sum(requests.values()) if number == LEADER else 0.0
                member.utilization = min(1.0, work_s / STEP_S)
                member.busy_s += member.utilization * STEP_S
        return moves

    def _spread_requests(self) -> dict[int, float]:
        weights = {number: member.leader_weight for number, member in self.members.items()}
        each = self.spread_per_s * STEP_S / sum(weights.values())
        return {number: each * weight for number, weight in weights.items()}

    def counts(self) -> list[int]:
        return [sum(each.member == n for each in self.connections) for n in self.members]


def in_virtual_time(scenario: Callable[[], Awaitable[None]]) -> None:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(scenario())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("cost_s", [0.0001, 0.003, 0.01], ids=["light", "moderate", "saturated"])
@pytest.mark.parametrize(("members", "connections"), [(3, 6), (3, 60), (8, 80)])
def test_new_member_gets_clients_within_a_minute_and_then_they_stay(
    members: int, connections: int, cost_s: float, seed: int
) -> None:
    async def scenario() -> None:
        model = Model(seed, cost_s)
        model.add_members(members)
        model.connect(connections, per_s=100 * members / connections)
        assert not await model.run(20)

        model.add_members(1)
        await model.run(60)
        assert model.counts()[-1] >= 0.4 * connections / (members + 1)

        await model.run(30)
        assert (await model.run(100)).total() <= connections / 10

    in_virtual_time(scenario)


def test_handshakes_are_spread_over_time() -> None:
    async def scenario() -> None:
        model = Model(0, 0.001)
        model.add_members(1)
        model.connect(600, per_s=1)
        model.add_members(2)

        moves = await model.run(60)

        assert MOVES_MAX == max(moves.values())
        assert min(model.counts()) > 100

    in_virtual_time(scenario)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("heavy", "light"), [(1, 0), (2, 0), (3, 0), (1, 20)])
def test_clients_that_saturate_any_member_are_not_passed_around(
    heavy: int, light: int, seed: int
) -> None:
    async def scenario() -> None:
        model = Model(seed, 0.001)
        model.add_members(3)
        model.connect(heavy, per_s=1000)
        model.connect(light, per_s=5)
        await model.run(90)
        before = [each.member for each in model.connections[:heavy]]

        assert not await model.run(100)
        assert heavy == len(set(before))

    in_virtual_time(scenario)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("connections", [1, 5, 50])
def test_leader_that_is_busy_with_writes_gives_its_connections_away(
    connections: int, seed: int
) -> None:
    async def scenario() -> None:
        model = Model(seed, 0.001, write_s=0.0009)
        model.add_members(5)
        model.connect(connections, per_s=1000 / connections)

        await model.run(60)

        assert model.counts()[0] <= connections / 50
        assert (await model.run(100)).total() <= connections / 10

    in_virtual_time(scenario)


def test_moves_become_rare_if_the_load_balancer_does_not_lead_to_the_idle_members() -> None:
    async def scenario() -> None:
        model = Model(0, 0.003)
        model.add_members(4)
        model.service = [4]
        model.connect(10, per_s=10)
        assert (await model.run(70)).total() <= 35
        assert (await model.run(300)).total() <= 4

        model.add_members(1)
        await model.run(60)
        assert model.counts()[-1] >= 2

    in_virtual_time(scenario)


@pytest.mark.parametrize(
    "obstacle",
    [
        lambda model: model.members[2].__dict__.update(closing=True),
        lambda model: model.members[2].readiness.__dict__.update(state="catching_up"),
        lambda model: model.members[2].sharing.__dict__.update(received=lambda *_: None),
        lambda model: model.members[1].sharing.__dict__.update(_is_enabled=False),
        lambda model: [each.__dict__.update(authority="m:8443") for each in model.connections],
        lambda model: [each.__dict__.update(is_authenticated=False) for each in model.connections],
    ],
    ids=["draining", "behind", "silent", "disabled", "direct", "anonymous"],
)
def test_no_connection_is_moved(obstacle: Callable[[Model], object]) -> None:
    async def scenario() -> None:
        model = Model(0, 0.003)
        model.add_members(1)
        model.connect(10, per_s=10)
        model.add_members(1)
        obstacle(model)

        assert not await model.run(30)

    in_virtual_time(scenario)


@pytest.mark.parametrize(("busy_workers", "weight"), [(1, 1.0), (2, 0.0)])
def test_leader_is_saturated_if_all_workers_are_busy(busy_workers: int, weight: float) -> None:
    async def scenario() -> None:
        model = Model(0, 0.001)
        model.add_members(3)
        model.members[LEADER].workers.busy_count = busy_workers

        await model.run(10)

        assert weight == model.members[LEADER].leader_weight

    in_virtual_time(scenario)


def test_idle_follower_slows_background_writes_while_the_leader_is_saturated() -> None:
    async def scenario() -> None:
        model = Model(0, 0.001)
        model.add_members(3)
        leader = model.members[LEADER]
        follower = model.members[LEADER + 1]

        leader.workers.busy_count = 2
        await model.run(10)
        assert follower.pacer.write_share == WRITE_SHARE_MIN

        leader.workers.busy_count = 0
        await model.run(10)
        assert follower.pacer.write_share == 1.0

    in_virtual_time(scenario)


def test_idle_cluster_sends_no_reports() -> None:
    async def scenario() -> None:
        model = Model(0, 0.001)
        model.add_members(3)
        model.connect(3, per_s=0.1)

        await model.run(30)

        assert 0 == model.messages

    in_virtual_time(scenario)


@pytest.mark.parametrize("members", [3, 5, 9])
@pytest.mark.parametrize(
    ("reads", "writes", "least", "most"),
    [
        (0.3, 0.3, 1.0, 1.0),  # The leader is not the limit.
        (0.9, 0.0, 1.0, 1.0),  # All members are.
        (0.6, 0.5, 0.2, 0.6),
        (0.4, 0.95, 0.0, 0.0),
    ],
)
def test_weight_settles_where_the_leader_stops_being_the_limit(
    members: int, reads: float, writes: float, least: float, most: float
) -> None:
    """`reads` is the utilization of each member, and `writes` what the leader has in addition."""

    async def scenario() -> None:
        model = Model(0, reads * members / 1000, writes / 1000)
        model.add_members(members)
        model.spread_per_s = 1000
        await model.run(15)
        weights = []
        for _ in range(30):
            await model.run(1)
            weights.append(model.members[LEADER].leader_weight)
        assert least <= min(weights)
        assert max(weights) <= most
        assert max(weights) - min(weights) < 0.1

        model.spread_per_s = 0
        await model.run(5)
        assert model.members[LEADER].weight_header is None

    in_virtual_time(scenario)


@pytest.mark.parametrize("body", [b"", b"\xc1", b"\x82\xa4load\x81\xabutilization\x02"])
def test_invalid_report_is_ignored(body: bytes) -> None:
    async def scenario() -> None:
        model = Model(0, 0.001)
        model.add_members(2)

        model.members[1].sharing.received(2, body)

        assert 0 == model.messages

    in_virtual_time(scenario)
