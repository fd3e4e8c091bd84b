"""Regression tests for the outcome of forwarded writes. The simulator found each of these cases.

Safety rules are numbered as in docs/internals/safety.md.
"""

from collections.abc import Callable, Sequence

from faunadb.errors import DeadlineExceeded, OutcomeUnknown
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Outcome, Query, Read, Write
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.routing.messages import Forward, Forwarded, ReadPointRequest
from faunadb.node.routing.router import PointDone, Router
from faunadb.node.run_queue import RunQueue
from faunadb.raft.entries import MemberId

LATE = encode_refusal(DeadlineExceeded("The deadline passed before the query began."))


class Fixed:
    """A stopped clock and a random source whose bytes always encode `first`."""

    def __init__(self, first: int = 0) -> None:
        self._first = first

    def monotonic_s(self) -> float:
        return 1.0

    def wall_us(self) -> int:
        return 1

    def random(self) -> float:
        return 0.5

    def bytes(self, count: int) -> bytes:
        return self._first.to_bytes(count, "big")


class Follower:
    """A member that is not the leader and forwards every query."""

    own_id = MemberId(1)

    def __init__(self) -> None:
        self.leader_id = MemberId(2)
        self.sent: list[Forward] = []

    def is_read_only(self, query: Query) -> bool:
        return False

    def write(self, writes: Sequence[Write]) -> None:
        raise AssertionError("this member is not the leader")

    def read_point(self, request: ReadPointRequest, done: PointDone) -> None:
        raise AssertionError("this member is not the leader")

    def read_at(self, index: int, reads: Sequence[Read]) -> None:
        raise AssertionError("unexpected read")

    def now_us(self) -> int:
        return 1

    def send_all(self, to: MemberId, messages: Sequence[Forward]) -> int:
        self.sent += messages
        return len(messages)


def make_router(first: int = 0) -> tuple[Router, Follower, list[Outcome], Callable[[], None]]:
    follower, responses = Follower(), list[Outcome]()
    router = Router(
        leadership=follower,
        reads=follower,
        messenger=follower,
        clock=Fixed(),
        random=Fixed(first),
        run_queue=RunQueue(Fixed().monotonic_s),
    )

    def submit() -> None:
        router.submit(Query(b"{}"), responses.append)
        router.flush_batch()

    return router, follower, responses, submit


def test_rejection_by_second_leader_is_unknown_outcome() -> None:
    """The first leader may have applied the write (safety rule 6)."""
    router, follower, responses, submit = make_router()
    submit()
    follower.leader_id = MemberId(3)
    router.leader_changed()
    router.flush_batch()
    router.on_forwarded(Forwarded(follower.sent[-1].call, error=LATE))

    assert 2 == len(follower.sent)
    assert [OutcomeUnknown] == [type(response) for response in responses]


def test_rejection_by_first_leader_is_definite() -> None:
    """The first leader knows whether it proposed the write."""
    router, follower, responses, submit = make_router()
    submit()
    router.on_forwarded(Forwarded(follower.sent[0].call, error=LATE))

    assert [DeadlineExceeded] == [type(response) for response in responses]


def test_response_to_previous_process_is_ignored() -> None:
    """A leader may respond over a new connection to a request from before the restart."""
    _, earlier, _, submit_earlier = make_router(first=1)
    router, _, responses, submit = make_router(first=2**40)
    submit_earlier()
    submit()
    router.on_forwarded(
        Forwarded(earlier.sent[0].call, QueryResponse(200, b'"of another"', "", 1, 1))
    )

    assert [] == responses
