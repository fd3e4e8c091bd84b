"""Constants and helpers shared by the tests that run an in-memory cluster."""

import json

from faunadb.model.codec import QueryResponse, RequestId
from support.node.cluster import Host

US_PER_HOUR = 3_600_000_000
SECONDS = 100  # in ticks


def value(answer: object) -> object:
    assert isinstance(answer, QueryResponse), answer
    return json.loads(answer.data)


def statuses(answers: list[object]) -> list[object]:
    return [a.http_status if isinstance(a, QueryResponse) else type(a) for a in answers]


def request(host: Host, nonce: int = 1) -> RequestId:
    return RequestId(host.clock.wall_us(), nonce.to_bytes(16, "big"))


def held(host: Host) -> None:
    """From here on nothing becomes durable at this member."""
    host.log.hangs = True
