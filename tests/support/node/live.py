"""Live queries on an in-memory cluster, in virtual time."""

import heapq
import json
from collections import deque
from collections.abc import Callable
from itertools import count
from typing import Any
from unittest.mock import Mock

from faunadb.api.auth.failures import FailedAuthentications
from faunadb.api.auth.gate import Gate
from faunadb.api.auth.header import Authenticator
from faunadb.api.endpoints.live import LiveEndpoint
from faunadb.api.live.scheduler import LiveQueries
from faunadb.api.ports import no_audit
from faunadb.api.responses import Response, StreamingResponse, StreamProducer
from faunadb.node.member import TICK_S
from support.http_server import FakeRequest
from support.node.cluster import Cluster, Host, HostDatabase


class Client:
    """The receiver of one response. `results` has the last data or error entry of each query."""

    def __init__(self, host: Host | None = None) -> None:
        self.host, self.revision = host, 0
        self.messages: list[dict[str, Any]] = []
        self.results: dict[str, Any] = {}
        self.errors: dict[str, dict[str, Any]] = {}
        self.refusal: Response | None = None
        self.stream: StreamProducer | None = None
        self.full = self.has_ended = False
        self.on_update: Callable[[int], None] = lambda _: None

    @property
    def updates(self) -> list[dict[str, Any]]:
        return [message for message in self.messages if message["type"] == "update"]

    def respond(self, response: Response | StreamingResponse) -> None:
        if isinstance(response, Response):
            self.refusal, self.has_ended = response, True
        elif self.has_ended:
            response.stream.lost()
        else:
            self.stream = response.stream
            response.stream.begin(self)

    def write(self, data: bytes) -> None:
        assert not self.has_ended
        assert data.endswith(b"\r\n")
        self.messages.append(message := json.loads(data))
        for entry in message.get("results", ()):
            if "data" in entry:
                self.results[entry["id"]] = entry["data"]
                self.errors.pop(entry["id"], None)
            else:
                self.results.pop(entry["id"], None)
                self.errors[entry["id"]] = entry
        if message["type"] == "update":
            self.revision = message.get("revision", 0)
            self.on_update(message["txn_ts"])

    def end(self) -> None:
        self.has_ended = True

    abort = end

    def resume(self) -> None:
        """Read the pending output."""
        self.full = False
        if self.stream is not None:
            self.stream.drained()

    def disconnect(self) -> None:
        self.has_ended = True
        if self.stream is not None:
            self.stream.lost()


class LiveCluster:
    """The live queries of each member of `cluster`, and the event loop that they run on.

    Worker jobs are evaluated at once, unless `holds_jobs` is set. `recovers` is sent as `recover`.
    """

    is_typechecked = False

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.holds_jobs = cluster, False
        self.recovers = False
        self.authenticator = Authenticator("secret")
        self.failures = FailedAuthentications(no_audit, self.time)
        self._soon = deque[Callable[[], None]]()
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        self._serials, self._ticks = count(), 0
        self.live: dict[Host, LiveQueries] = {}
        for host in cluster.hosts:
            database: Any = HostDatabase(host)
            self.live[host] = LiveQueries(database, host.member.memory, self)
            self.authenticator.on_change.append(self.live[host].wake_all)

    def time(self) -> float:
        return self.cluster.now_s

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._soon.append(callback)

    def call_later(self, delay: float, callback: Callable[[], None]) -> None:
        heapq.heappush(self._timers, (self.time() + delay, next(self._serials), callback))

    def open(
        self, host: Host, queries: dict[str, str], secret: str = "secret", last_txn_ts: int = 0
    ) -> Client:
        """Send a request, without running the cluster."""
        body = {"subscriptions": _listed(queries), "recover": self.recovers}
        return self._send(LiveEndpoint.handle, host, body, secret, last_txn_ts)

    def change(
        self, client: Client, add: dict[str, str], remove: list[str], secret: str = "secret"
    ) -> int:
        """Send the next change for a response, without running the cluster. Return its status."""
        body = {
            "session": client.messages[0]["session"],
            "revision": client.revision + 1,
            "add": _listed(add),
            "remove": remove,
        }
        assert client.host is not None
        response = self._send(LiveEndpoint.change, client.host, body, secret, 0).refusal
        assert response is not None
        return response.status

    def _send(
        self, handle: Callable[..., Any], host: Host, body: object, secret: str, last_txn_ts: int
    ) -> Client:
        headers = {"authorization": f"Bearer {secret}", "x-last-txn-ts": str(last_txn_ts)}
        client, headers["x-typecheck"] = Client(host), str(self.is_typechecked).lower()
        request = FakeRequest(
            headers=headers, body=json.dumps(body).encode(), on_response=client.respond
        )
        live = self.live[host]
        gate = Gate(live.database, self.authenticator, Mock(), self.time)
        endpoint = LiveEndpoint(live, gate, self.failures, 60_000)
        caller = self.authenticator.caller(f"Bearer {secret}")
        if (response := handle(endpoint, request, caller)) is not None:
            client.respond(response)
        return client

    def subscribe(self, host: Host, secret: str = "secret", **queries: str) -> Client:
        """Send a request, and run until its first update is due."""
        client = self.open(host, queries, secret)
        self.run()
        return client

    def step(self) -> None:
        """Run one iteration of the event loop."""
        for _ in range(len(self._soon)):
            self._soon.popleft()()
        self.cluster.pump()
        for host in self.cluster.hosts:
            while host.workers.jobs and not self.holds_jobs:
                host.workers.evaluate()()
                self.cluster.pump()

    def tick(self) -> None:
        """Advance the time by 10 ms, and schedule what is due."""
        self.cluster.tick()
        self._ticks += 1
        while self._timers and self._timers[0][0] <= self.time():
            self._soon.append(heapq.heappop(self._timers)[2])
        if self._ticks % round(1 / TICK_S) == 0:
            for live in self.live.values():
                live.sweep()

    def run(self, seconds: float = 0.03) -> None:
        for _ in range(round(seconds / TICK_S)):
            self.tick()
            self.step()
            while self._soon:
                self.step()


def _listed(queries: dict[str, str]) -> list[dict[str, str]]:
    return [{"id": name, "query": text} for name, text in queries.items()]
