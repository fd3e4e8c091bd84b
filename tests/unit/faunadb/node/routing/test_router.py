"""Tests of the outcome of forwarded writes, in rare orders of events.

Safety rules are numbered as in docs/internals/safety.md.
"""

from collections.abc import Callable, Sequence

import pytest

from faunadb.errors import DeadlineExceeded, OutcomeUnknown
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.requests import Fql, Outcome, Query
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.routing.messages import Forward, Forwarded, ReadPointRequest
from faunadb.node.routing.read_points import PointDone
from faunadb.node.routing.router import RESEND_DELAY_S, Router
from faunadb.node.run_queue import RunQueue
from faunadb.raft.entries import MemberId
from support.node.helpers import NoOffload

LATE = encode_refusal(DeadlineExceeded("The deadline passed before the query began."))


class Fixed:
    """A stopped clock and a random source whose bytes always encode `first`."""

    def __init__(self, first: int = 0) -> None:
        self._first, self.now_s = first, 1.0

    def monotonic_s(self) -> float:
        return self.now_s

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

    def admit(self, calls: Sequence[Call]) -> None:
        """Refuse nothing."""

    def start(self, write: Call, forward: Callable[[Call], None]) -> bool:
        return False

    def is_read_only(self, call: Call) -> bool:
        return False

    def write(self, writes: Sequence[Call]) -> None:
        raise AssertionError("this member is not the leader")

    def read_point(self, request: ReadPointRequest, done: PointDone) -> None:
        raise AssertionError("this member is not the leader")

    def read_at(self, index: int, reads: Sequence[Call]) -> None:
        raise AssertionError("unexpected read")

    def now_us(self) -> int:
        return 1

    def send_all(self, to: MemberId, messages: Sequence[Forward]) -> int:
        self.sent += messages
        return len(messages)


def make_router(
    first: int = 0, clock: Fixed | None = None
) -> tuple[Router, Follower, list[Outcome], Callable[[], None]]:
    follower, responses = Follower(), list[Outcome]()
    router = Router(
        admission=follower,
        leadership=follower,
        reads=follower,
        passwords=follower,
        offload=NoOffload(),
        messenger=follower,
        clock=clock or Fixed(),
        random=Fixed(first),
        run_queue=RunQueue(Fixed()),
    )

    def submit() -> None:
        router.submit(Call(Query(Fql(b"{}")), responses.append))
        router.route_batch()

    return router, follower, responses, submit


def test_rejection_by_second_leader_is_unknown_outcome() -> None:
    """The first leader may have applied the write (safety rule 6)."""
    router, follower, responses, submit = make_router()
    submit()
    follower.leader_id = MemberId(3)
    router.leader_changed()
    router.route_batch()
    router.on_forwarded(Forwarded(follower.sent[-1].call, error=LATE))

    assert 2 == len(follower.sent)
    assert [OutcomeUnknown] == [type(response) for response in responses]
    assert str(responses[0]).startswith("The outcome is unknown")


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


@pytest.mark.parametrize("leaders", [(3, 2, 3, 2), (2, 2, 2, 2)], ids=["alternating", "re-elected"])
def test_write_that_outlived_two_leaders_is_resent_with_growing_delays(
    leaders: tuple[int, ...],
) -> None:
    clock, delays_s = Fixed(), []
    router, follower, _, _ = make_router(clock=clock)
    router.submit(Call(Query(Fql(b"{}"), timeout_ms=60_000), lambda _: None))
    router.route_batch()
    for leader in leaders:
        sent_count, elected_s = len(follower.sent), clock.now_s
        for follower.leader_id in (MemberId(0), MemberId(leader)):
            router.leader_changed()
        router.route_batch()
        while len(follower.sent) == sent_count and clock.now_s < 60:
            clock.now_s += 0.25
            router.tick()
            router.route_batch()
        delays_s.append(clock.now_s - elected_s)

    assert [0, RESEND_DELAY_S, 2 * RESEND_DELAY_S, 4 * RESEND_DELAY_S] == delays_s


def test_held_back_write_delays_no_other_and_ends_with_unknown_outcome() -> None:
    clock = Fixed()
    router, follower, responses, submit = make_router(clock=clock)
    submit()
    for follower.leader_id in (MemberId(3), MemberId(2)):
        router.leader_changed()
        router.route_batch()
    router.submit(Call(Query(Fql(b"other"), timeout_ms=600_000), responses.append))
    router.route_batch()
    clock.now_s += 500
    router.tick()

    assert [b"{}", b"{}", b"other"] == [forward.query.kind.body for forward in follower.sent]
    assert [OutcomeUnknown] == [type(response) for response in responses]


def test_refusals_by_one_leader_do_not_delay_a_write() -> None:
    """A leader refuses writes while it tries to transfer leadership."""
    router, follower, _, submit = make_router()
    submit()
    for _ in range(3):
        router.on_forwarded(Forwarded(follower.sent[-1].call, not_leader=True))
        router.tick()
        router.route_batch()

    assert 4 == len(follower.sent)
