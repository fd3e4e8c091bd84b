"""Constants and helpers shared by the tests that run an in-memory cluster."""

import json
import math

from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.call import Call
from faunadb.node.requests import Query
from support.node.cluster import Host

US_PER_HOUR = 3_600_000_000
SECONDS = 100  # in ticks


class NoOffload:
    """The `WriteEvaluator` of a router that leaves all writes to the leader."""

    version = ""

    def start(self, *_: object) -> None:
        """Decline the write."""

    def on_response(self, *_: object) -> None:
        """Ignore the response."""


def value(outcome: object) -> object:
    assert isinstance(outcome, QueryResponse), outcome
    return json.loads(outcome.data)


def statuses(outcomes: list[object]) -> list[object]:
    """Return the HTTP status of each response, or the type of each error."""
    return [a.http_status if isinstance(a, QueryResponse) else type(a) for a in outcomes]


def request(host: Host, nonce: int = 1) -> RequestId:
    return RequestId(host.clock.wall_us(), nonce.to_bytes(16, "big"))


def stall_log(host: Host) -> None:
    """Stall the host's log, so that no further write becomes durable."""
    host.log.stalled = True


def run_workers(host: Host) -> None:
    """Evaluate all pending worker jobs of a member."""
    while host.workers.jobs:
        host.workers.evaluate()()
        host.cluster.pump()


def identified(host: Host, query: Query) -> Call:
    """Return a call with the tenant and the shape that the host's admission would give it."""
    call = Call(query, deadline_s=math.inf, on_done=lambda *_: None)
    host.member.callers.identify([call])
    return call
