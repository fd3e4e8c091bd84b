"""The adapter through which the client API calls a running member.

Note: every call that changes the member must go through the driver's `act` method, which runs one
event at a time.
"""

import math
import time
from collections.abc import Callable
from functools import partial

from faunadb.api.ports import Database
from faunadb.api.query_statistics import QueryStatistics
from faunadb.errors import TooManyPending
from faunadb.net.tls import sibling_address
from faunadb.node.activity.models import Activity, ActivityRequest
from faunadb.node.admin.models import ClientCluster, ClientMember, ClusterStatus
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Cancel, Query, Reply
from faunadb.node.state.read_watches import ReadWatches
from faunadb.node.state.subscriptions import Subscriptions
from faunadb.node.tenants.tenant import UNVERIFIED, TenantPath
from faunadb.server.monitoring.activity import ActivityCollector
from faunadb.server.monitoring.cluster_status import StatusCollector
from faunadb.server.monitoring.slow_queries import SlowQueryLog
from faunadb.server.runtime import RunningMember

_NOT_JOINED = "This member has not joined a cluster yet. Retry, or use another member."


class MemberDatabase(Database):
    """The implementation of `api.ports.Database`. `running` is None until the member starts."""

    def __init__(self, scheme: str, client_port: int) -> None:
        self._scheme = scheme
        self._client_port = client_port
        self.running: RunningMember | None = None
        self.collector: StatusCollector | None = None
        self.activity_collector: ActivityCollector | None = None

    def attach(self, running: RunningMember, queries: QueryStatistics) -> None:
        """Start serving from `running`. `queries` are the statistics of the client port."""
        self.running = running
        self.collector = StatusCollector(
            running.driver.member, running.peers, running.files, queries
        )
        self.activity_collector = ActivityCollector(running.driver, running.peers)
        queries.slow_s = running.settings.tuning.slow_query_ms / 1000 or math.inf
        log = SlowQueryLog(running.logger.slow_query, running.database_of, time.monotonic)
        queries.on_slow = log.add

    def submit(self, call: Call) -> None:
        if self.running is None:
            call.done(TooManyPending(_NOT_JOINED, retry_after_s=1))
        else:
            self.running.driver.submit(call)

    def accepts(self, caller: Caller) -> bool | None:
        if self.running is None:
            return False
        driver = self.running.driver
        return driver.act(driver.member.callers.accepts, caller, driver.member.leadership.now_us())

    def tenant(self, caller: Caller) -> TenantPath:
        running = self.running
        found = running and running.driver.act(running.driver.member.callers.tenant_of, caller)
        return (found or UNVERIFIED).path

    def read_here(self, query: Query, reply: Reply) -> Cancel | None:
        running = self.running
        assert running is not None, "a stream is opened by a query, which needs a running member"
        cancel = running.driver.act(running.driver.member.reads.read_here, query, reply)
        return cancel and partial(running.driver.act, cancel)

    def applied_ts(self) -> int:
        return self.running.state.notified_ts if self.running is not None else 0

    @property
    def subscriptions(self) -> Subscriptions:
        assert self.running is not None, "a stream is opened by a query"
        return self.running.state.subscriptions

    def read_watches(self) -> ReadWatches | None:
        return self.running.state.watches if self.running is not None else None

    def now_us(self) -> int:
        assert self.running is not None, "only open live queries need the time"
        return self.running.driver.member.callers.now_us()

    def members(self) -> ClientCluster | None:
        """Return the members for client discovery."""
        running = self.running
        configuration = running.state.configuration if running is not None else None
        if running is None or configuration is None:
            return None
        leader = running.driver.member.leadership.leader_id
        own = running.settings.name
        members = tuple(
            ClientMember(
                id=peer.id,
                name=peer.name,
                endpoint=f"{self._scheme}://{sibling_address(peer.name, own, self._client_port)}",
                role="voter" if configuration.is_voter(peer.id) else "learner",
                leader=peer.id == leader,
            )
            for peer in configuration.all_peers()
        )
        voters = len(configuration.voters)
        member = running.driver.member
        cluster_id = member.identity.cluster_id.hex()
        return ClientCluster(
            cluster_id, voters, len(members) - voters, members, member.leadership.now_us()
        )

    def is_root_admin_key(self, caller: Caller) -> bool:
        if (running := self.running) is None:
            return False
        now_us = running.driver.member.leadership.now_us()
        return bool(
            running.driver.act(running.driver.member.callers.is_root_admin_key, caller, now_us)
        )

    def activity(
        self, caller: Caller, request: ActivityRequest, done: Callable[[Activity], None]
    ) -> None:
        if self.activity_collector is None:
            raise TooManyPending(_NOT_JOINED, retry_after_s=1)
        self.activity_collector.collect(caller, request, done)

    def status(self, done: Callable[[ClusterStatus | None], None]) -> None:
        if self.collector is None:
            done(None)
        else:
            self.collector.collect(done)

    def ping(self, scope: str) -> bool:
        if scope == "node":
            return True
        if self.running is None:
            return False
        member = self.running.driver.member
        if scope == "read":
            return member.core.commit > 0 and member.core.storage.has_state
        return bool(member.leadership.leader_id)
