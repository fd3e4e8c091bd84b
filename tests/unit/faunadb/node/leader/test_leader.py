"""Tests for how `Leader` handles queries, using a fake tip with scripted results.

Safety rules are numbered as in docs/internals/safety.md.
"""

from collections.abc import Callable

import msgspec
import pytest

from faunadb.errors import (
    Contended,
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    OutcomeUnknown,
    ResponseNotStored,
    TooManyPending,
)
from faunadb.fql.runtime.budget import OverBudget
from faunadb.model.codec import (
    Payload,
    QueryResponse,
    RaiseCeiling,
    RemoveVersions,
    RequestId,
    Transaction,
)
from faunadb.model.codec import decode_payload as decode
from faunadb.model.role import Role
from faunadb.node.call import Call
from faunadb.node.cluster.write_permit import WritePermit
from faunadb.node.leader.leader import Leader
from faunadb.node.leader.reservations import ReservationCounts
from faunadb.node.leader.timestamps import LeaderTimestamps
from faunadb.node.leader.write_errors import UNCOMMITTED_BYTES_MAX
from faunadb.node.requests import Evaluated, Fql, NotLeader, Outcome, Query
from faunadb.node.tenants.audit_budget import AuditBudget
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.node.workers.jobs import RESPONSE_BYTES_MAX
from faunadb.ports import SpaceVerdict, WriteCost
from faunadb.raft.entries import EntryId, Index, Term
from faunadb.store.replicated.idempotency import REQUEST_HORIZON_US, IdempotencyRecord
from faunadb.store.writes.effects import Effects, ReadSet

NOW_US = 1_800_000_000_000_000
TERM = Term(3)
BASE = 10  # log length at the start of the leadership
OK, FAILED = QueryResponse(200, b"1", "", 0, 0), QueryResponse(400, b"{}", "", 0, 0)
NO_WRITES = Effects((3, BASE), 3, 0, ReadSet())
WRITE = msgspec.structs.replace(NO_WRITES, writes=((b"k", b"\x01v"),))
QUERY = Query(Fql(b"{}"), timeout_ms=10_000)


class FakeTip:
    """A tip that evaluates every query to `result`.

    If `result` is None, the query is over budget and its callback is appended to `workers`.
    """

    role = Role()

    def __init__(self) -> None:
        self.result: Evaluated | FaunaError | None = Evaluated(OK, WRITE)
        self.workers: list[Callable[[Evaluated | FaunaError], None]] = []
        self.valid, self.has_expired, self.is_open, self.closed = True, False, True, False
        self.known: dict[RequestId, IdempotencyRecord] = {}
        self.removal_steps: list[Evaluated | RemoveVersions] = []
        self.entries: list[tuple[Index, Payload]] = []

    def evaluate(self, write: Call, ts: int, *, may_pause: bool = True) -> Evaluated | Exception:
        return self.result or OverBudget()

    def evaluate_in_worker(
        self,
        query: Query,
        ts: int,
        deadline_s: float,
        done: Callable[[Evaluated | FaunaError], None],
        *,
        is_pinned: bool = False,
        after_conflict: bool = False,
    ) -> None:
        self.workers.append(done)

    def is_in_window(self, evaluated: Evaluated) -> bool:
        return True

    def still_valid(self, evaluated: Evaluated, term: Term) -> bool:
        return self.valid

    def seal(self, evaluated: Evaluated, ts: int) -> tuple[tuple[bytes, bytes], ...]:
        return evaluated.effects.writes

    def expired(self, evaluated: Evaluated, ts: int) -> bool:
        return self.has_expired

    def append(self, index: Index, payload: Payload) -> None:
        self.entries.append((index, payload))

    add = append

    def end_view(self) -> None:
        """Do nothing, because no view is open."""

    def close(self) -> None:
        self.closed = True

    def removal_step(self, ts: int) -> Evaluated | RemoveVersions | None:
        return self.removal_steps.pop() if self.removal_steps else None

    def requests_end(self, ts: int) -> bytes:
        return b""

    def find(self, query: Query) -> IdempotencyRecord | None:
        assert query.request is not None
        return self.known.get(query.request)


class Clock:
    def __init__(self) -> None:
        self.s = 100.0

    def cpu_s(self) -> float:
        return self.monotonic_s()

    def disk_wait_s(self) -> float:
        return 0.0

    def monotonic_s(self) -> float:
        return self.s

    def wall_us(self) -> int:
        raise AssertionError("the leader must use the cluster clock")


class LeaderHarness:
    """A `Leader` whose clock, log and disk space the test controls."""

    term = TERM
    transferring_to = 0

    def __init__(self, *, granted: bool = True) -> None:
        self.clock, self.wall_us, self.log_last = Clock(), NOW_US, BASE
        self.uncommitted_bytes, self.has_space, self.has_reserve = 0, True, True
        self.tip = FakeTip()
        self.leader = Leader(
            core=self,
            run_queue=self,
            timestamps=LeaderTimestamps(NOW_US - 5, NOW_US, self),
            tip=self.tip,
            clock=self.clock,
            cluster_clock=self,
            disk_admission=self,
            memory=MemoryBudget(),
            reservation_counts=ReservationCounts(),
            permit=WritePermit("", self.clock),
            audit_budget=AuditBudget(),
        )
        if granted:
            self.leader.worker_number_granted()

    @property
    def last(self) -> EntryId:
        return EntryId(TERM, Index(self.log_last))

    def in_slice(self, calls: list[Call], _resume: object) -> list[Call]:
        return calls

    def run(self, work: Callable[[], None], tenant: object = ()) -> None:
        work()

    defer = run

    def now_us(self) -> int | None:
        return self.wall_us or None

    def latest_us(self) -> int | None:
        return self.wall_us or None

    def may_remove_data(self) -> bool:
        return True

    def has_just_stepped(self) -> bool:
        return False

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        fits = self.has_reserve if only_deletes else self.has_space
        return SpaceVerdict.FITS if fits else SpaceVerdict.REFUSED

    def has_room(self, cost: WriteCost) -> bool:
        return self.has_space

    def claim(self, index: Index, cost: WriteCost) -> None:
        """Do nothing."""

    def submit(self, query: Query = QUERY, *, seconds: float = 10.0) -> list[Outcome | NotLeader]:
        outcomes: list[Outcome | NotLeader] = []
        self.leader.write(
            [
                Call(
                    query,
                    deadline_s=self.clock.s + seconds,
                    on_done=lambda _, o: outcomes.append(o),
                )
            ]
        )
        return outcomes

    def commit(self) -> list[Payload]:
        """Commit all proposed payloads and return them."""
        raws = self.leader.proposals.take_payloads()
        for _ in raws:
            self.log_last += 1
            self.leader.proposals.committed([(Index(self.log_last), TERM)])
        return [decode(raw) for raw in raws]

    def confirm_leadership(self) -> None:
        """Confirm leadership for all waiting responses."""
        self.leader.read_index.begin(1, self.leader.proposals.last)
        self.leader.read_index.confirmed(1, self.leader.proposals.last)


def statuses(outcomes: list[Outcome | NotLeader]) -> list[object]:
    return [
        outcome.http_status if isinstance(outcome, QueryResponse) else type(outcome)
        for outcome in outcomes
    ]


def query_with_id(nonce: int = 1, *, age_us: int = 0, attempt: int = 1) -> Query:
    request = RequestId(NOW_US - age_us, nonce.to_bytes(16, "big"))
    return msgspec.structs.replace(QUERY, request=request, attempt=attempt)


def test_write_is_acknowledged_when_applied() -> None:
    """The response carries the transaction's timestamp, which is below the entry's ceiling."""
    harness = LeaderHarness()
    outcomes = harness.submit()
    assert [] == outcomes
    (entry,) = harness.commit()

    assert isinstance(entry, Transaction)
    assert entry.ceiling > entry.ts
    (response,) = outcomes
    assert isinstance(response, QueryResponse)
    assert (200, entry.ts) == (response.http_status, response.txn_ts)


def test_write_replaced_by_later_term_is_not_leader() -> None:
    harness = LeaderHarness()
    outcomes = harness.submit()
    harness.leader.proposals.take_payloads()
    harness.leader.proposals.committed([(Index(BASE + 1), Term(TERM + 1))])

    assert [NotLeader] == statuses(outcomes)


@pytest.mark.parametrize("response", [OK, FAILED])
def test_response_without_log_entry_waits_for_leadership_confirmation(
    response: QueryResponse,
) -> None:
    """This covers a result without writes, and an error with any writes (safety rule 4)."""
    harness = LeaderHarness()
    harness.tip.result = Evaluated(response, NO_WRITES if response is OK else WRITE)
    outcomes = harness.submit()
    (ceiling_entry,) = harness.commit()
    assert isinstance(ceiling_entry, RaiseCeiling), (
        "the ceiling must cover the response's timestamp"
    )
    assert [] == outcomes
    harness.confirm_leadership()

    assert [response.http_status] == statuses(outcomes)


def test_error_response_to_retry_is_logged() -> None:
    """The earlier attempt may still arrive and would be evaluated again (safety rule 5)."""
    harness = LeaderHarness()
    harness.tip.result = Evaluated(FAILED, WRITE)
    outcomes = harness.submit(query_with_id(attempt=2))
    (entry,) = harness.commit()

    assert isinstance(entry, Transaction)
    assert () == entry.writes
    assert entry.request is not None
    assert entry.response is None, "an error can quote the query"
    assert [400] == statuses(outcomes)


def test_queries_wait_for_worker_lease() -> None:
    """They wait in order, and fail if the leader resigns (safety rule 27)."""
    harness = LeaderHarness(granted=False)
    first, second = harness.submit(), harness.submit(seconds=0.5)
    harness.leader.run_removal_step()
    assert [] == harness.leader.proposals.take_payloads()
    harness.clock.s += 1
    harness.leader.worker_number_granted()
    harness.commit()
    assert ([200], [DeadlineExceeded]) == (statuses(first), statuses(second))

    lost = LeaderHarness(granted=False)
    outcomes = lost.submit()
    lost.leader.resign()
    assert [NotLeader] == statuses(outcomes)
    assert lost.tip.closed
    assert [NotLeader] == statuses(lost.submit())


def test_rejected_write_is_not_proposed() -> None:
    """Covers each reason for which a leader rejects a write (safety rules 6 and 21)."""
    harness = LeaderHarness()
    assert [DeadlineExceeded] == statuses(harness.submit(seconds=0))
    harness.tip.result = InvalidRequest("a header from the future")
    assert [InvalidRequest] == statuses(harness.submit())
    harness.tip.result = Evaluated(OK, WRITE)
    harness.tip.is_open = False
    assert [TooManyPending] == statuses(harness.submit())
    harness.tip.is_open, harness.has_space = True, False
    assert [TooManyPending] == statuses(harness.submit())
    harness.has_space, harness.uncommitted_bytes = True, UNCOMMITTED_BYTES_MAX + 1
    assert [TooManyPending] == statuses(harness.submit())
    harness.uncommitted_bytes = UNCOMMITTED_BYTES_MAX
    assert [] == harness.submit()

    assert 1 == len(harness.commit())


def test_proposed_write_has_unknown_outcome_after_deadline() -> None:
    """A retry with the same request ID gets the response."""
    harness = LeaderHarness()
    outcomes = harness.submit(query_with_id(), seconds=1)
    harness.leader.proposals.expire(harness.clock.s)
    assert [] == outcomes
    harness.clock.s += 1
    harness.leader.proposals.expire(harness.clock.s)
    assert [OutcomeUnknown] == statuses(outcomes)
    harness.tip.known[RequestId(NOW_US, (1).to_bytes(16, "big"))] = IdempotencyRecord(
        1, None, b"digest"
    )
    again = harness.submit(query_with_id())
    harness.leader.proposals.expire(harness.clock.s)
    harness.commit()

    assert [200] == statuses(again)
    assert [OutcomeUnknown] == statuses(outcomes)


def test_known_request_returns_stored_response() -> None:
    """Leadership is confirmed first. A response that was too large to store becomes an error."""
    harness = LeaderHarness()
    request = query_with_id().request
    assert request is not None
    harness.tip.known[request] = IdempotencyRecord(1, OK, b"")
    outcomes = harness.submit(query_with_id())
    assert [] == outcomes
    harness.confirm_leadership()
    harness.tip.known[request] = IdempotencyRecord(1, None, b"digest")
    not_stored = harness.submit(query_with_id())
    assert [] == not_stored
    harness.confirm_leadership()

    assert [200, ResponseNotStored] == statuses([*outcomes, *not_stored])
    assert [] == harness.commit()


def test_request_id_outside_window_is_rejected() -> None:
    """For a retry with an expired ID, the outcome is unknown instead."""
    harness = LeaderHarness()
    old = REQUEST_HORIZON_US + 1_000_000

    assert [InvalidRequest] == statuses(harness.submit(query_with_id(age_us=old)))
    assert [OutcomeUnknown] == statuses(harness.submit(query_with_id(age_us=old, attempt=2)))
    assert [InvalidRequest] == statuses(harness.submit(query_with_id(age_us=-old)))
    assert [InvalidRequest] == statuses(harness.submit(query_with_id(age_us=-old, attempt=2)))
    harness.wall_us = 0  # no clock reports yet
    assert [NotLeader] == statuses(harness.submit(query_with_id(age_us=-old)))


def test_last_txn_ts_is_validated_only_after_clock_reports() -> None:
    """Until then the timestamp may come from a later leader, so the query is retried."""
    harness = LeaderHarness()
    later = msgspec.structs.replace(QUERY, last_txn_ts=NOW_US + 1)
    points: list[tuple[int, int]] = []

    def submit() -> list[object]:
        harness.leader.read_point(
            1, later.last_txn_ts, lambda ts, index: points.append((ts, index))
        )
        return statuses(harness.submit(later))

    harness.wall_us = 0
    assert [NotLeader] == submit()
    assert [(0, 0)] == points

    harness.wall_us = NOW_US
    assert [] == submit()
    assert [RaiseCeiling, Transaction] == [type(payload) for payload in harness.commit()]
    assert [(0, 0)] == points  # the second read point is not confirmed yet

    with pytest.raises(InvalidRequest):
        harness.leader.read_point(1, 2 * NOW_US, lambda *_: None)


def test_conflicting_long_write_is_retried_until_contended() -> None:
    """A query gets five attempts in total (safety rule 1)."""
    harness = LeaderHarness()
    harness.tip.result, harness.tip.valid = None, False
    outcomes = harness.submit()
    for attempt in range(QUERY.attempts_max):
        assert attempt + 1 == len(harness.tip.workers)
        harness.tip.has_expired, harness.tip.valid = attempt == 2, attempt == 2
        harness.tip.workers[-1](Evaluated(OK, WRITE))
        harness.confirm_leadership()

    assert [Contended] == statuses(outcomes)
    assert [] == harness.commit()


def test_response_reports_contention_retries() -> None:
    harness = LeaderHarness()
    harness.tip.result, harness.tip.valid = None, False
    outcomes = harness.submit()
    evaluated_response = msgspec.structs.replace(OK, stats=b'{"contention_retries":0}')
    harness.tip.workers[0](Evaluated(evaluated_response, WRITE))
    harness.confirm_leadership()
    harness.tip.workers[1](Evaluated(evaluated_response, WRITE))
    harness.confirm_leadership()
    harness.tip.valid = True
    harness.tip.workers[2](Evaluated(evaluated_response, WRITE))
    harness.commit()

    (response,) = outcomes
    assert isinstance(response, QueryResponse)
    assert b'{"contention_retries":2}' == response.stats


def test_valid_long_write_is_proposed() -> None:
    harness = LeaderHarness()
    harness.tip.result = None
    outcomes = harness.submit(query_with_id())
    harness.tip.workers[0](Evaluated(OK, WRITE))
    harness.commit()

    assert [200] == statuses(outcomes)


def test_long_write_is_not_proposed_after_deadline_or_resignation() -> None:
    harness = LeaderHarness()
    harness.tip.result = None
    late, failed, lost = (
        harness.submit(query_with_id(), seconds=120),
        harness.submit(),
        harness.submit(),
    )
    harness.tip.workers[1](DeadlineExceeded("The worker was killed."))
    harness.clock.s += 121
    harness.wall_us += 121_000_000
    harness.tip.workers[0](Evaluated(OK, WRITE))
    harness.leader.resign()
    harness.tip.workers[2](Evaluated(OK, WRITE))

    assert [DeadlineExceeded, DeadlineExceeded, NotLeader] == statuses([*late, *failed, *lost])
    assert [] == harness.commit()


def test_write_that_outlasts_request_id_window_exceeds_deadline() -> None:
    """The error must not blame the client's clock."""
    harness = LeaderHarness()
    harness.tip.result = None
    outcomes = harness.submit(query_with_id(), seconds=600)
    harness.clock.s += 130
    harness.wall_us += 130_000_000
    harness.tip.workers[0](Evaluated(OK, WRITE))

    assert [DeadlineExceeded] == statuses(outcomes)
    assert [] == harness.commit()


@pytest.mark.parametrize("effects", [WRITE, NO_WRITES])
def test_write_with_oversized_response_is_rejected(effects: Effects) -> None:
    """The response may have to be forwarded to another member in a single message."""
    harness = LeaderHarness()
    long = msgspec.structs.replace(OK, data=bytes(RESPONSE_BYTES_MAX + 1))
    harness.tip.result = Evaluated(long, effects)

    assert [InvalidRequest] == statuses(harness.submit())
    assert [] == harness.commit()


def test_concurrent_attempts_share_one_log_entry() -> None:
    harness = LeaderHarness()
    harness.tip.result = None
    slow = harness.submit(query_with_id())
    harness.tip.result = Evaluated(OK, WRITE)
    fast = harness.submit(query_with_id(attempt=2))
    harness.tip.known[RequestId(NOW_US, (1).to_bytes(16, "big"))] = IdempotencyRecord(1, OK, b"")
    harness.tip.workers[0](Evaluated(OK, WRITE))

    assert 1 == len(harness.commit())
    assert ([200], [200]) == (statuses(slow), statuses(fast))


def test_only_background_steps_that_free_space_run_on_full_disk() -> None:
    """Removing old versions frees space, whereas building an index consumes it."""
    harness = LeaderHarness()
    removal = RemoveVersions(NOW_US)
    harness.has_space = False
    harness.tip.removal_steps = [removal]
    harness.leader.run_removal_step()
    assert [removal] == harness.commit()
    assert not harness.leader.may_build
    harness.has_space = True

    assert harness.leader.may_build


def test_read_point_raises_ceiling_and_fails_on_resignation() -> None:
    """A read timestamp is released only after a higher ceiling has committed (safety rule 9)."""
    harness = LeaderHarness()
    points: list[tuple[int, int]] = []
    harness.wall_us += 10_000_000
    harness.leader.read_point(3, 0, lambda ts, index: points.append((ts, index)))
    harness.confirm_leadership()
    (ceiling_entry,) = harness.commit()
    assert isinstance(ceiling_entry, RaiseCeiling)
    assert ceiling_entry.ceiling > points[0][0] + 2
    assert BASE + 1 == points[0][1]
    harness.leader.read_point(1, 0, lambda ts, index: points.append((ts, index)))
    harness.leader.resign()

    assert (0, 0) == points[1]
    with pytest.raises(InvalidRequest):
        harness.leader.read_point(1, 10**17, lambda *_: None)
