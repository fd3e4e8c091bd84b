"""In-memory clusters that share a bucket for the fencing record, each with a clock of its own.

There is no archive. A standby is created with the position at which its source's data ends. Time
passes only in `World.run`, in steps of a tenth of a second.
"""

from collections import deque
from collections.abc import Callable
from itertools import count
from typing import Any

from msgspec.structs import replace

from faunadb.model.codec import Standby
from faunadb.model.fencing import Record
from faunadb.model.role import Role, seeded
from faunadb.node.admin.models import AdminError, PromoteRequest, RoleRequest
from faunadb.node.member import TICK_S
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.metadata import StateMetadata, metadata_pair
from faunadb_sim.fencing.records import Event, RecordBucket, RecordLink
from faunadb_sim.fencing.role_changes import attempt
from support.node.cluster import Cluster, Host
from support.store import MemoryKeyValue

STEP_S = 0.1
FAILOVER = PromoteRequest(accept_data_loss=True)
FORCED = PromoteRequest(accept_data_loss=True, force=True)
SWITCHOVER = PromoteRequest(token="token")
UNDO = PromoteRequest(undo_demotion=True)


class World:
    """The bucket, the sites that are running, and the true time."""

    def __init__(self) -> None:
        self.bucket, self.sites, self.now_s = RecordBucket(), list["FencedSite"](), 0.0
        self.ids = (f"{number:016x}" for number in count(1))
        self.after_step: Callable[[], None] = lambda: None

    def add(self, name: str, state: StateMetadata | None = None, **options: Any) -> FencedSite:
        """Start a cluster with an elected leader. Its election takes no time."""
        site = FencedSite(self, name, state or StateMetadata(), **options)
        self.sites.append(site)
        return site

    def run(self, seconds: float, step_s: float = STEP_S) -> None:
        for _ in range(round(seconds / step_s)):
            self.now_s += step_s
            for site in self.sites:
                site.step(step_s)
            self.after_step()

    def run_until[T](self, condition: Callable[[], T], limit_s: float = 120) -> T:
        end_s = self.now_s + limit_s
        while not (result := condition()):
            assert self.now_s < end_s, "the condition was not reached"
            self.run(STEP_S)
        return result

    @property
    def writable(self) -> list[str]:
        return [site.name for site in self.sites if site.is_writable]

    @property
    def record(self) -> Record:
        (found,) = self.bucket.records.values()
        assert found.record is not None
        return found.record


class FencedSite:
    """A cluster whose clock runs at `rate`. While `is_slow`, its store's responses are held."""

    def __init__(
        self,
        world: World,
        name: str,
        state: StateMetadata,
        *,
        size: int = 1,
        rate: float = 1.0,
        incarnation: int = 1,
        has_store: bool = True,
    ) -> None:
        self.world, self.name, self.rate, self.is_slow = world, name, rate, False
        self._requests, self._responses = deque[Callable[[], Event]](), deque[Event]()
        self.links = [RecordLink(world.bucket, self._requests.append) for _ in range(size)]

        def make_kv(_member: int) -> KeyValue:
            kv = MemoryKeyValue()
            with kv.write() as writer:
                writer.put_many([metadata_pair(state)])
            return kv

        self.cluster = Cluster(
            size,
            now_s=world.now_s,
            make_kv=make_kv,
            incarnation=(incarnation, next(world.ids).encode()),
        )
        for host, link in zip(self.cluster.hosts, self.links, strict=True) if has_store else ():
            host.member.fencing.connect(link, name)
        self.cluster.elect()

    @property
    def leader(self) -> Host:
        return self.cluster.leaders()[-1]

    @property
    def role(self) -> Role:
        return self.leader.state.record.role

    @property
    def is_writable(self) -> bool:
        """Whether a leader would propose and acknowledge a write."""
        leaders = [host.member.leadership for host in self.cluster.hosts]
        return any(
            each.leader
            and each.leader.role.is_primary
            and not each.permit.obstacle(each.leader.role)
            for each in leaders
        )

    def cut(self, *, is_cut: bool = True) -> None:
        for link in self.links:
            link.is_cut = is_cut

    def step(self, seconds: float) -> None:
        """Advance the clock. A request to the store arrives in one step and returns in the next."""
        responses = 0 if self.is_slow else len(self._responses)
        while self._requests:
            self._responses.append(self._requests.popleft()())
        for _ in range(responses):
            self._responses.popleft()()
        self.cluster.now_s += seconds * self.rate
        for _ in range(round(STEP_S / TICK_S) if self.cluster.size > 1 else 1):
            self.cluster.now_s -= TICK_S
            self.cluster.tick()
        for host in self.cluster.hosts:
            host.state.flush()
            host.member.fencing.tick()
        self.cluster.pump()

    def attempt(self, request: RoleRequest) -> str:
        """Take one step of a request. Return "" once it is committed, or the reason to wait."""
        if reason := attempt(self.leader.member, request, next(self.world.ids)):
            return reason
        self.cluster.pump()
        self.leader.state.flush()
        return ""

    def change(self, request: RoleRequest) -> str:
        """Repeat a request until it ends. Return "" on success, or the message of the refusal."""
        try:
            self.world.run_until(lambda: not self.attempt(request))
        except AdminError as error:
            return str(error)
        self.world.run(2)
        return ""

    def standby(self, name: str, **options: Any) -> FencedSite:
        """Start a standby that has replayed everything of this cluster."""
        position = Standby("source", 0, 0, 0, 0, self.leader.member.fencing.tenure)
        state = StateMetadata(last_ts=self.leader.state.last_ts, role=seeded(0), standby=position)
        return self.world.add(name, state, **options)

    def rebuilt(self, name: str = "", **options: Any) -> FencedSite:
        """Start the next incarnation with this cluster's role. This one keeps running."""
        state, number = self.leader.state.record, self.leader.member.identity.incarnation
        standby = state.standby and replace(state.standby, term=0, index=0)
        state = StateMetadata(role=state.role, standby=standby)
        return self.world.add(name or self.name, state, incarnation=number + 1, **options)
