"""Tests that the simulator's invariant checks detect violations."""

from typing import cast

import pytest
from msgspec.structs import replace

from faunadb.model.codec import EnableWrites, encode_payload
from faunadb.ports import LogRestart, Recovered
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Peer,
    Term,
)
from faunadb.raft.events import Token, Write
from faunadb.raft.messages import AppendResponse, VoteResponse
from faunadb_sim.durability_model import DurabilityModel
from faunadb_sim.history import Operation, Outcome
from faunadb_sim.invariants import (
    InvariantChecker,
    check_generated,
    check_quorums_overlap,
    check_times,
)
from faunadb_sim.scheduler import Scheduler, Violation

ONE = MemberId(1)
TOKEN = Token(Term(1), 1)
PAYLOAD = encode_payload(EnableWrites())


def entry(index: int, term: int = 1, payload: bytes = PAYLOAD) -> Entry:
    return Entry.make(Term(term), Index(index), EntryKind.DATA, payload)


def write(*entries: Entry, term: int = 1, truncate_from: int | None = None) -> Write:
    start = None if truncate_from is None else Index(truncate_from)
    return Write(TOKEN, HardState(Term(term), ONE, Index(0)), start, entries)


def make_model(checker: InvariantChecker, *, is_on_disk: bool = True) -> DurabilityModel:
    model = DurabilityModel(ONE, checker.truncating, checker.appending, lambda: is_on_disk)
    checker.durability[ONE] = model
    return model


def recovered(*entries: Entry, term: int = 1, vote: int = 1) -> Recovered:
    hard_state = HardState(Term(term), MemberId(vote), Index(0))
    return Recovered(
        hard_state, None, entries, joined=True, state_applied=EntryId(Term(0), Index(0))
    )


def persist(model: DurabilityModel, *writes: Write | LogRestart) -> None:
    for each in writes:
        model.submitted(each)
        model.framed([each])
        model.synced([each])


def test_voter_swap_requires_joint_configuration() -> None:
    """Adding one voter is safe. Replacing one in a single step allows disjoint quorums."""
    peers = tuple(Peer(MemberId(number), "", b"") for number in (1, 2, 3, 4))
    old, new = Configuration(peers[:3]), Configuration(peers[1:])
    joint = Configuration(new.voters, old.voters)

    for before, after in ((old, Configuration(peers)), (old, joint), (joint, new)):
        check_quorums_overlap(before, after)
    with pytest.raises(Violation, match="both quorums"):
        check_quorums_overlap(old, new)


def test_sync_that_did_not_reach_disk_is_detected() -> None:
    model = make_model(InvariantChecker(), is_on_disk=False)

    with pytest.raises(Violation, match="did not reach its disk"):
        persist(model, write(entry(1)))


def test_durable_entry_missing_after_recovery_is_detected() -> None:
    model = make_model(InvariantChecker())
    persist(model, write(entry(1), entry(2)))

    with pytest.raises(Violation, match="lost its durable entry 1/2"):
        model.recovered(recovered(entry(1)))


def test_unsynced_frame_may_survive_or_be_lost() -> None:
    for found in (recovered(entry(1)), recovered(entry(1), entry(2), term=2)):
        model = make_model(InvariantChecker())
        persist(model, write(entry(1)))
        model.framed([write(entry(2), term=2)])
        model.recovered(found)

        assert len(found.entries) == model.durable.last


def test_vote_missing_after_recovery_is_detected() -> None:
    """A member that forgets its vote could vote twice."""
    model = make_model(InvariantChecker())
    persist(model, write(entry(1)))

    with pytest.raises(Violation, match="vote 0"):
        model.recovered(recovered(entry(1), vote=0))


def test_message_that_claims_more_than_is_durable_is_detected() -> None:
    """Terms, votes and acknowledged entries must be on disk before they are sent."""
    checker = InvariantChecker()
    persist(make_model(checker), write(entry(1)))
    checker.sent(ONE, MemberId(2), AppendResponse(ONE, Term(1), Index(1)))

    with pytest.raises(Violation, match="not durable"):
        checker.sent(ONE, MemberId(2), AppendResponse(ONE, Term(1), Index(2)))
    with pytest.raises(Violation, match="not durable"):
        checker.sent(ONE, MemberId(2), AppendResponse(ONE, Term(2), Index(1)))
    with pytest.raises(Violation, match="not on its disk"):
        checker.sent(ONE, MemberId(2), VoteResponse(ONE, Term(1), granted=True))


def test_log_matching_violation_is_detected() -> None:
    """See section 5.3 of the Raft paper."""
    checker = InvariantChecker()
    checker.appending(write(entry(1), entry(2)), 0)

    with pytest.raises(Violation, match="1/2"):
        checker.appending(write(entry(2, payload=b"other")), 1)


def test_truncation_of_committed_entry_is_detected() -> None:
    checker = InvariantChecker()
    persist(make_model(checker), write(entry(1)))
    checker.applied(ONE, 0, [entry(1)])

    with pytest.raises(Violation, match="is truncated"):
        checker.durability[ONE].submitted(write(truncate_from=1))


def test_different_state_hashes_at_same_index_are_detected() -> None:
    checker = InvariantChecker()
    checker.state_at(ONE, 1, b"hash")

    with pytest.raises(Violation, match="a different state"):
        checker.state_at(MemberId(2), 1, b"other")


@pytest.mark.parametrize(
    ("responses", "failure"),
    [
        ([(0, 5, 10), (6, 9, 10)], "share the timestamp"),
        ([(0, 5, 10), (6, 9, 9)], "was assigned after"),
        ([(0, 5, 10), (4, 9, 9)], ""),
    ],
)
def test_timestamps_must_be_unique_and_follow_real_time(
    responses: list[tuple[int, int, int]], failure: str
) -> None:
    """An operation that ended before another one started must have the lower timestamp."""
    if not failure:
        check_times(responses)
        return
    with pytest.raises(Violation, match=failure):
        check_times(responses)


@pytest.mark.parametrize(
    ("now_us", "new_id", "failure"),
    [(100, "2", "outside the write"), (201, "2", "outside the write"), (200, "1", "twice")],
)
def test_write_sees_a_time_of_its_own_duration_and_a_new_id(
    now_us: int, new_id: str, failure: str
) -> None:
    first = Operation("a", "write", 1, 1, Outcome.OK, 1, 2, ts=100, now_us=90, new_id="1")
    second = Operation("b", "write", 1, 1, Outcome.OK, 3, 4, ts=200, now_us=101, new_id="2")

    check_generated([first, second])
    with pytest.raises(Violation, match=failure):
        check_generated([first, replace(second, now_us=now_us, new_id=new_id)])


def test_simultaneous_events_run_in_scheduling_order() -> None:
    """A heap alone does not guarantee this."""
    scheduler, seen = Scheduler(1), cast("list[int]", [])
    for number in range(20):
        scheduler.after(5, "event", lambda number=number: seen.append(number))  # type: ignore[misc]
    scheduler.run(10)

    assert list(range(20)) == seen
    assert 10 == scheduler.now_us
