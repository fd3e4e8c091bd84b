"""Tests that the router gives each query exactly one outcome and never overstates its certainty.

Safety rules are numbered as in docs/internals/safety.md.
"""

from collections.abc import Callable, Sequence
from functools import partial

import msgspec
import pytest

from faunadb.errors import (
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    OutcomeUnknown,
    TooManyPending,
)
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.call import Call, Result
from faunadb.node.requests import (
    Done,
    Fql,
    NotLeader,
    NotReadOnly,
    Outcome,
    Query,
)
from faunadb.node.routing.error_codec import decode_refusal, encode_refusal
from faunadb.node.routing.messages import (
    Forward,
    Forwarded,
    NodeMessage,
    ReadPoint,
    ReadPointRequest,
)
from faunadb.node.routing.read_points import PointDone
from faunadb.node.routing.router import Router
from faunadb.node.run_queue import RunQueue
from faunadb.raft.entries import MemberId
from support.node.helpers import NoOffload

NO_LEADER, ME, OTHER, THIRD = MemberId(0), MemberId(1), MemberId(2), MemberId(3)
SUCCESS = QueryResponse(200, b'"yes"', "", 5, 1)
READ, WRITE, BAD = b"read", b"write", b"bad"
Body = bytes


class FakeMember:
    """A fake member around a `Router` that records sent messages and local evaluations."""

    readable = (0, 0)

    own_id = ME

    def __init__(self, leader: MemberId = OTHER) -> None:
        self.leader_id = leader
        self.now_s = 100.0
        self.time_us = 7_000_000
        self.reachable = True
        self.sent: list[tuple[MemberId, NodeMessage]] = []
        self.writes: list[tuple[Query, Done]] = []
        self.points: list[tuple[int, int, PointDone]] = []
        self.reads: list[tuple[Query, ReadPoint, Callable[[Result], None]]] = []
        self.responses: dict[str, list[Outcome]] = {}
        self.generated_count = 0
        self.router = Router(
            admission=self,
            leadership=self,
            reads=self,
            passwords=self,
            offload=NoOffload(),
            messenger=self,
            clock=self,
            random=self,
            run_queue=RunQueue(self),
        )

    # The router's ports

    def monotonic_s(self) -> float:
        return self.now_s

    def wall_us(self) -> int:
        return 1

    def random(self) -> float:
        return 0.5

    def bytes(self, count: int) -> bytes:
        self.generated_count += 1
        return self.generated_count.to_bytes(count, "big")

    def admit(self, calls: Sequence[Call]) -> None:
        """Refuse nothing."""

    def start(self, write: Call, forward: Callable[[Call], None]) -> bool:
        return False

    def is_read_only(self, call: Call) -> bool:
        if call.query.kind.body == BAD:
            raise InvalidRequest("not a query")
        return call.query.kind.body == READ

    def write(self, writes: Sequence[Call]) -> None:
        self.writes += [(write.query, write.done) for write in writes]

    def read_point(self, request: ReadPointRequest, done: PointDone) -> None:
        def respond(point: ReadPoint) -> None:
            done(msgspec.structs.replace(point, call=request.call))

        self.points.append((request.count, request.last_txn_ts, respond))

    def read_at(self, index: int, reads: Sequence[Call]) -> None:
        self.reads += [(read.query, ReadPoint(0, read.ts, index), read.done) for read in reads]

    def now_us(self) -> int:
        return self.time_us

    def send(self, to: MemberId, message: NodeMessage) -> bool:
        if self.reachable:
            self.sent.append((to, message))
        return self.reachable

    def send_all(self, to: MemberId, messages: Sequence[Forward]) -> int:
        return sum(self.send(to, message) for message in messages)

    # Methods for tests

    def submit(
        self, body: Body, name: str = "q", *, timeout_ms: int = 10_000, last_txn_ts: int = 0
    ) -> None:
        responses = self.responses.setdefault(name, [])
        query = Query(Fql(body), timeout_ms=timeout_ms, last_txn_ts=last_txn_ts)
        self.router.submit(Call(query, responses.append))
        if body != READ:  # the tests of reads end their batches themselves
            self.router.route_batch()

    def advance_time(self, seconds: float) -> None:
        self.now_s += seconds
        self.router.tick()

    def elect(self, leader: MemberId) -> None:
        self.leader_id = leader
        self.router.leader_changed()
        self.router.route_batch()

    @property
    def forwards(self) -> list[Forward]:
        return [message for _, message in self.sent if isinstance(message, Forward)]

    @property
    def read_point_requests(self) -> list[ReadPointRequest]:
        return [message for _, message in self.sent if isinstance(message, ReadPointRequest)]

    def outcome_types(self, name: str = "q") -> list[type]:
        return [type(response) for response in self.responses[name]]


def respond(member: FakeMember) -> None:
    member.router.on_forwarded(Forwarded(member.forwards[-1].call, SUCCESS))


def reject(member: FakeMember, error: FaunaError) -> None:
    member.router.on_forwarded(Forwarded(member.forwards[-1].call, error=encode_refusal(error)))


def not_leader(member: FakeMember) -> None:
    member.router.on_forwarded(Forwarded(member.forwards[-1].call, not_leader=True))


def lose_link(member: FakeMember) -> None:
    member.router.disconnected(OTHER)


def lose_leader(member: FakeMember) -> None:
    member.elect(NO_LEADER)


def unreachable(member: FakeMember) -> None:
    member.reachable = False


late = DeadlineExceeded("late")
full = TooManyPending("full")
wait = partial(FakeMember.advance_time, seconds=0.0)
Step = Callable[[FakeMember], None]

OUTCOME_CASES: dict[str, tuple[bytes, MemberId, Sequence[Step], type]] = {
    "leader responds": (WRITE, OTHER, [respond], QueryResponse),
    "deadline passed at the leader": (WRITE, OTHER, [partial(reject, error=late)], type(late)),
    "leader is overloaded": (WRITE, OTHER, [partial(reject, error=full)], type(full)),
    "leader reports unknown outcome": (
        WRITE,
        OTHER,
        [partial(reject, error=OutcomeUnknown("?"))],
        OutcomeUnknown,
    ),
    "leader does not respond": (
        WRITE,
        OTHER,
        [partial(FakeMember.advance_time, seconds=10.3)],
        OutcomeUnknown,
    ),
    "no leader": (
        WRITE,
        NO_LEADER,
        [partial(FakeMember.advance_time, seconds=5.1)],
        TooManyPending,
    ),
    "no leader for a read": (
        READ,
        NO_LEADER,
        [partial(FakeMember.advance_time, seconds=5.1)],
        TooManyPending,
    ),
    "no leader until the deadline": (
        WRITE,
        NO_LEADER,
        [partial(FakeMember.advance_time, seconds=11)],
        DeadlineExceeded,
    ),
    "link and leader are lost": (
        WRITE,
        OTHER,
        [lose_link, lose_leader, partial(FakeMember.advance_time, seconds=10.3)],
        OutcomeUnknown,
    ),
    "retry is rejected": (
        WRITE,
        OTHER,
        [lose_link, wait, partial(reject, error=late)],
        OutcomeUnknown,
    ),
    "retry succeeds": (WRITE, OTHER, [lose_link, wait, respond, respond], QueryResponse),
    "leader has just stepped down": (
        WRITE,
        OTHER,
        [not_leader, partial(FakeMember.elect, leader=THIRD), respond],
        QueryResponse,
    ),
    "leader does not respond to a read": (
        READ,
        OTHER,
        [partial(FakeMember.advance_time, seconds=10.3)],
        DeadlineExceeded,
    ),
    "invalid query": (BAD, OTHER, [], InvalidRequest),
    "leader responds after the deadline": (
        WRITE,
        OTHER,
        [partial(FakeMember.advance_time, seconds=10.3), respond],
        OutcomeUnknown,
    ),
}


@pytest.mark.parametrize("case", OUTCOME_CASES)
def test_query_gets_exactly_one_accurate_outcome(case: str) -> None:
    """The status is 440 or 429 only if nothing was proposed, and otherwise 503 (safety rule 6)."""
    body, leader, steps, expected = OUTCOME_CASES[case]
    member = FakeMember(leader)
    member.submit(body)
    member.router.route_batch()
    for step in steps:
        step(member)
        member.router.route_batch()

    assert [expected] == member.outcome_types()
    assert 0 == member.router.pending_count


def test_write_is_resent_to_new_leader_with_same_request_id() -> None:
    """The ID ensures that the write is applied once. The attempt count rises (safety rule 5)."""
    member = FakeMember()
    member.submit(WRITE)
    member.elect(THIRD)

    first, second = member.forwards
    assert first.query.request == second.query.request is not None
    assert RequestId(7_000_000, (2).to_bytes(15, "big") + b"\0") == first.query.request
    assert [1, 2] == [first.query.attempt, second.query.attempt]
    assert [OTHER, THIRD] == [to for to, _ in member.sent]


def test_forwarded_query_carries_remaining_timeout() -> None:
    """A deadline is meaningful only on the clock of one member."""
    member = FakeMember(NO_LEADER)
    member.submit(WRITE, timeout_ms=10_000)
    member.now_s += 4
    member.elect(OTHER)

    assert [6_000] == [forward.query.timeout_ms for forward in member.forwards]


def test_local_write_is_forwarded_after_losing_leadership() -> None:
    member = FakeMember(ME)
    member.submit(WRITE)
    member.leader_id = OTHER
    member.writes[0][1](NotLeader())
    member.router.leader_changed()
    member.router.route_batch()
    respond(member)

    assert 1 == len(member.forwards)
    assert [SUCCESS] == member.responses["q"]


def test_late_local_result_does_not_cause_second_response() -> None:
    """The next leader can respond before a worker from this member's leadership finishes."""
    member = FakeMember(ME)
    member.submit(WRITE)
    member.elect(OTHER)
    respond(member)
    member.writes[0][1](NotLeader())
    member.writes[0][1](SUCCESS)
    member.router.tick()

    assert [SUCCESS] == member.responses["q"]
    assert 1 == len(member.forwards)


def test_result_of_an_earlier_local_attempt_is_ignored() -> None:
    member = FakeMember(ME)
    member.submit(WRITE)
    member.elect(NO_LEADER)
    member.elect(ME)
    (_, first), (_, second) = member.writes
    first(QueryResponse(400, b"{}", "", 4, 1))
    second(SUCCESS)

    assert [SUCCESS] == member.responses["q"]


def test_reads_in_one_batch_share_read_point_request() -> None:
    """Each read gets its own timestamp, in order of arrival."""
    member = FakeMember()
    for name in "abc":
        member.submit(READ, name)
    member.router.route_batch()
    (request,) = member.read_point_requests
    member.router.read_points.received(ReadPoint(request.call, 50, 9))

    assert 3 == request.count
    assert [(50, 9), (51, 9), (52, 9)] == [(p.ts, p.index) for _, p, _ in member.reads]


def test_future_last_txn_ts_fails_only_its_own_read() -> None:
    """The other reads of the batch are retried without it."""
    member = FakeMember()
    for name, last_txn_ts in {"a": 0, "b": 0, "future": 10**18, "c": 3}.items():
        member.submit(READ, name, last_txn_ts=last_txn_ts)
    member.router.route_batch()
    seen = 0
    while seen < len(member.read_point_requests):
        request = member.read_point_requests[seen]
        seen += 1
        error = encode_refusal(InvalidRequest("later than any transaction"))
        is_rejected = request.last_txn_ts > 1000
        member.router.read_points.received(
            ReadPoint(request.call, 0, 0, error) if is_rejected else ReadPoint(request.call, 50, 9)
        )
    for _, _, done in member.reads:
        done(SUCCESS)

    assert [InvalidRequest] == member.outcome_types("future")
    assert {"a": [QueryResponse], "b": [QueryResponse], "c": [QueryResponse]} == {
        n: member.outcome_types(n) for n in "abc"
    }


@pytest.mark.parametrize("lost", [lose_link, partial(FakeMember.elect, leader=THIRD)])
def test_lost_read_point_request_is_retried(lost: Step) -> None:
    """A late response to the first request is ignored."""
    member = FakeMember()
    member.submit(READ)
    member.router.route_batch()
    lost(member)
    member.router.tick()
    member.router.route_batch()
    first, second = member.read_point_requests
    member.router.read_points.received(ReadPoint(first.call, 40, 8))
    member.router.read_points.received(ReadPoint(second.call, 50, 9))

    assert [50] == [point.ts for _, point, _ in member.reads]


def test_read_point_from_former_leader_is_retried() -> None:
    """Timestamp 0 means that the member is no longer the leader."""
    member = FakeMember()
    member.submit(READ)
    member.router.route_batch()
    member.router.read_points.received(ReadPoint(member.read_point_requests[0].call, 0, 0))
    member.elect(THIRD)
    member.router.route_batch()

    assert [OTHER, THIRD] == [to for to, _ in member.sent]
    assert [] == member.responses["q"]


def test_read_that_turns_out_to_write_is_forwarded() -> None:
    """The member had not applied a new collection yet, or a function now writes."""
    member = FakeMember()
    member.submit(READ)
    member.router.route_batch()
    member.router.read_points.received(ReadPoint(member.read_point_requests[0].call, 50, 9))
    member.reads[0][2](NotReadOnly())
    member.router.route_batch()
    respond(member)

    assert [SUCCESS] == member.responses["q"]


def test_request_id_is_generated_only_once_cluster_time_is_known() -> None:
    member = FakeMember()
    member.time_us = 0
    member.submit(WRITE)
    assert [] == member.forwards
    member.time_us = 9
    member.router.leader_changed()
    member.router.route_batch()

    assert [9] == [f.query.request.created_us for f in member.forwards if f.query.request]


def test_queries_rejected_during_outage_are_not_retained() -> None:
    member = FakeMember(NO_LEADER)
    for nth in range(100):
        member.submit(WRITE, f"q{nth}")
        member.advance_time(5.1)
    member.router.tick()

    assert {TooManyPending} == {
        type(a) for responses in member.responses.values() for a in responses
    }
    assert [] == member.router._unsent


def test_queries_wait_while_leader_is_unreachable() -> None:
    member = FakeMember()
    unreachable(member)
    member.submit(WRITE)
    member.submit(READ, "r")
    member.router.route_batch()
    member.reachable = True
    member.advance_time(0.1)
    member.router.route_batch()

    assert 1 == len(member.forwards)
    assert 1 == len(member.read_point_requests)


def test_unknown_error_type_decodes_as_unknown_outcome() -> None:
    """Only known rejections prove that nothing was proposed."""

    class Novel(FaunaError):
        code, http_status = "novel", 500

    assert isinstance(decode_refusal(encode_refusal(Novel("!"))), OutcomeUnknown)


def test_write_that_is_cancelled_while_it_waits_for_a_leader_is_never_sent() -> None:
    """Its client has disconnected, or its root secret has been revoked."""
    member, outcomes = FakeMember(NO_LEADER), list[Outcome]()
    member.router.submit(call := Call(Query(Fql(WRITE)), outcomes.append))
    cancel = call.cancel
    member.router.route_batch()

    cancel()
    member.elect(OTHER)

    assert [] == member.sent
    assert [DeadlineExceeded] == [type(outcome) for outcome in outcomes]


def test_read_point_request_without_a_response_is_forgotten() -> None:
    member = FakeMember()
    member.submit(READ)
    member.router.route_batch()

    member.advance_time(11)
    member.advance_time(1)

    assert {} == member.router.read_points._requests


@pytest.mark.parametrize(("body", "error"), [(READ, TooManyPending), (WRITE, OutcomeUnknown)])
def test_member_that_is_behind_makes_only_reads_retryable(body: Body, error: type) -> None:
    member = FakeMember()
    member.submit(body)
    member.router.route_batch()

    member.now_s += 11
    member.router.tick(is_behind=True)

    assert [error] == member.outcome_types()
