"""Tests of which acknowledgements the durability model allows a member to send."""

import pytest

from faunadb.raft.entries import Entry, EntryKind, HardState, Index, MemberId, Term
from faunadb.raft.events import Token, Write
from faunadb.raft.messages import AppendResponse
from faunadb_sim.durability_model import DurabilityModel
from faunadb_sim.invariants import InvariantChecker
from faunadb_sim.scheduler import Violation

ME, LEADER = MemberId(2), MemberId(1)


def entry(term: int, index: int) -> Entry:
    return Entry.make(Term(term), Index(index), EntryKind.NOOP, b"")


def append_response(term: int, index: int) -> AppendResponse:
    return AppendResponse(ME, Term(term), Index(index))


def test_acknowledgement_is_checked_against_its_own_term() -> None:
    """One sync covers entries 1 and 2 of term 5, and the next leader's truncation of entry 2."""
    durability = DurabilityModel(ME, lambda *_: None, lambda *_: None, lambda: True)
    checker = InvariantChecker()
    checker.track(durability)
    first = Write(Token(Term(5), 1), HardState(Term(5), MemberId(0), Index(0)), None, ())
    append = Write(Token(Term(5), 2), None, None, (entry(5, 1), entry(5, 2)))
    state = HardState(Term(6), MemberId(0), Index(0))
    truncate = Write(Token(Term(6), 3), state, Index(2), ())
    durability.synced([first, append, truncate])

    checker.sent(ME, LEADER, append_response(5, 2))
    checker.sent(ME, LEADER, append_response(6, 1))
    with pytest.raises(Violation, match="acknowledges 2: not durable"):
        checker.sent(ME, LEADER, append_response(6, 2))
    with pytest.raises(Violation, match="acknowledges 3: not durable"):
        checker.sent(ME, LEADER, append_response(5, 3))
