"""What may a member promise, by the books that the simulator keeps of its disk?"""

import pytest

from faunadb.raft.entries import Entry, EntryKind, HardState, Index, MemberId, Term
from faunadb.raft.events import Token, Write
from faunadb.raft.messages import AppendResponse
from faunadb_sim.durability_model import Books
from faunadb_sim.invariants import Watch
from faunadb_sim.scheduler import Violation

ME, LEADER = MemberId(2), MemberId(1)


def entry(term: int, index: int) -> Entry:
    return Entry.make(Term(term), Index(index), EntryKind.NOOP, b"")


def promise(term: int, index: int) -> AppendResponse:
    return AppendResponse(ME, Term(term), Index(index))


def test_a_promise_is_judged_by_its_term() -> None:
    """One sync made entries 1 and 2 of term 5 durable, and the next leader's word against 2."""
    books = Books(ME, lambda *_: None, lambda *_: None, lambda: True)
    watch = Watch()
    watch.keep(books)
    first = Write(Token(Term(5), 1), HardState(Term(5), MemberId(0), Index(0)), None, ())
    grown = Write(Token(Term(5), 2), None, None, (entry(5, 1), entry(5, 2)))
    state = HardState(Term(6), MemberId(0), Index(0))
    cut = Write(Token(Term(6), 3), state, Index(2), ())
    books.synced([first, grown, cut])

    watch.sent(ME, LEADER, promise(5, 2))
    watch.sent(ME, LEADER, promise(6, 1))
    with pytest.raises(Violation, match="acknowledges 2: not durable"):
        watch.sent(ME, LEADER, promise(6, 2))
    with pytest.raises(Violation, match="acknowledges 3: not durable"):
        watch.sent(ME, LEADER, promise(5, 3))
