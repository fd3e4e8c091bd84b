"""What must hold after every event, over all members at once (RAFT.md §5).

    one leader in each term, one vote of each member
    two logs with the same entry have the same history before it
    a new leader has all that was committed in earlier terms
    what is committed is on the platters of a quorum, and its leader is of its term
    a quorum of a configuration overlaps every quorum of the one before it
    all apply the same entries, and have the same state after the same entry
    nobody says more than its own disk holds, and nobody takes back what is committed
    an answer of a write is on the platters of a quorum
    transaction times are the order of real time

Trap: these are statements about the world, not about one member's opinion: a member that was
paused is allowed to be wrong, but not to be believed.
"""

import heapq
import itertools
from collections.abc import Iterable, Sequence

from faunadb.model.codec import Transaction, decode_payload
from faunadb.node.routing.router import QUERIES_PENDING_MAX
from faunadb.raft.core import Core
from faunadb.raft.entries import Configuration, Entry, EntryKind, Index, MemberId
from faunadb.raft.events import Role, Write
from faunadb.raft.messages import AppendResponse, Message, VoteResponse
from faunadb.raft.state import CoreConfig
from faunadb_sim.durability_model import Books, Terms
from faunadb_sim.scheduler import Violation

_CONFIG = CoreConfig()
_PROPOSALS_OF_A_TURN_MAX = 8 * 1024 * 1024


class Watch:
    """The books of all members and what the world has seen."""

    def __init__(self) -> None:
        self.books: dict[MemberId, Books] = {}
        self._gone: dict[MemberId, Terms] = {}  # what was on volumes that were lost
        self._entries: dict[tuple[int, int], tuple[bytes, int]] = {}  # bytes, term before it
        self._chosen: dict[int, tuple[int, bytes]] = {}  # index -> term, bytes
        self._leaders: dict[int, MemberId] = {}
        self._votes: dict[tuple[int, MemberId], MemberId] = {}
        self._hashes: dict[int, bytes] = {}
        self._index_of_ts: dict[int, int] = {}
        self._commit_seen: dict[MemberId, int] = {}
        self.newest_ts = 0  # that anybody was told
        self._answers: list[int] = []  # times of writes that were answered in this event
        self._configuration: Configuration | None = None  # of the last commit that was judged

    @property
    def entries_committed(self) -> int:
        return len(self._chosen)

    def keep(self, books: Books) -> None:
        """Take note of another volume of a member. What the one before it held had been durable."""
        former = self.books.get(books.member)
        if former is not None:
            self._gone[books.member] = former.durable
        self.books[books.member] = books

    def restored(self, at: Index) -> None:
        """The log begins anew behind entry `at`: what came after it never was."""
        self._leaders.clear()
        self._votes.clear()
        self._commit_seen.clear()
        self._entries = {id_: seen for id_, seen in self._entries.items() if id_[1] <= at}
        self._chosen = {index: seen for index, seen in self._chosen.items() if index <= at}
        self._hashes = {index: seen for index, seen in self._hashes.items() if index <= at}
        self._configuration = None

    def started(self, member: MemberId) -> None:
        """A process begins: what it knows as committed may be less than before."""
        self._commit_seen[member] = 0

    # ------------------------------------------------------------ the log

    def truncating(self, start: int, terms: dict[int, int]) -> None:
        """Judge entries that a member throws away."""
        for index in range(start, max(terms, default=0) + 1):
            chosen = self._chosen.get(index)
            if chosen is not None and terms.get(index) == chosen[0]:
                raise Violation(f"the committed entry {chosen[0]}/{index} is thrown away")

    def appending(self, write: Write, term_before: int) -> None:
        """Judge entries that a member appends: log matching."""
        before = term_before
        for entry in write.entries:
            seen = (entry.raw, before)
            known = self._entries.setdefault((entry.term, entry.index), seen)
            if known[0] != seen[0] or (before and known[1] and known[1] != before):
                raise Violation(f"two logs differ at or before {entry.term}/{entry.index}")
            before = entry.term

    # ------------------------------------------------------------ messages

    def sent(self, sender: MemberId, to: MemberId, message: Message) -> None:
        """No message says more than the sender's disk holds (SAFETY 20)."""
        books = self.books[sender]
        if message.term > books.hard_state.term:
            raise Violation(f"member {sender} speaks in term {message.term}: not durable")
        if type(message) is VoteResponse and message.granted:
            if books.hard_state.term == message.term and books.hard_state.vote != to:
                raise Violation(f"the vote of {sender} for {to} is not on its disk")
            self._voted(message.term, sender, to)
        if type(message) is AppendResponse and not message.rejected:
            self._acknowledged(books, message)

    def _voted(self, term: int, voter: MemberId, candidate: MemberId) -> None:
        if self._votes.setdefault((term, voter), candidate) != candidate:
            raise Violation(f"member {voter} voted twice in term {term}")

    @staticmethod
    def _acknowledged(books: Books, message: AppendResponse) -> None:
        """Judge a promise: of its own term, which it names, and within which a log only grows.

        The sync that made it true may have held the next leader's truncation, too. Who counts it
        leads no more, or has no quorum: who voted for the next leader had looked at these entries.
        """
        if message.index > max(books.durable.last, books.reached.get(message.term, 0)):
            raise Violation(f"member {books.member} acknowledges {message.index}: not durable")

    # ------------------------------------------------------------ the core

    def look(self, member: MemberId, core: Core, pending_count: int) -> None:
        """Judge a member after an event."""
        core.check()
        commit, seen = core.commit, self._commit_seen.get(member, 0)
        if commit < seen:
            raise Violation(f"the commit index of {member} fell from {seen} to {commit}")
        if core.role is Role.LEADER:
            self._look_at_leader(member, core, seen)
        self._commit_seen[member] = commit
        if self._answers:
            self._judge_answers()
        if pending_count > QUERIES_PENDING_MAX:
            raise Violation(f"member {member} holds {pending_count} queries")
        if core.uncommitted_bytes > _CONFIG.uncommitted_bytes_max + _PROPOSALS_OF_A_TURN_MAX:
            raise Violation(f"member {member} holds {core.uncommitted_bytes} uncommitted bytes")

    def _look_at_leader(self, member: MemberId, core: Core, seen: int) -> None:
        leader = self._leaders.get(core.term)
        if leader is None:
            self._leaders[core.term] = member
            self._voted(core.term, member, member)
            self._has_all_committed(member, core)
        elif leader != member:
            raise Violation(f"{leader} and {member} both lead in term {core.term}")
        elif core.commit > seen > 0:
            self._commits(member, core)

    def _has_all_committed(self, member: MemberId, core: Core) -> None:
        held: dict[int, int] = {
            entry.index: entry.term for entry in core.entries_after(core.base.index)
        }
        for index, (term, _) in self._chosen.items():
            if index > core.base.index and term < core.term and held.get(index) != term:
                raise Violation(f"leader {member} of term {core.term} lacks {term}/{index}")

    def _commits(self, member: MemberId, core: Core) -> None:
        """A leader commits only what is of its own term and durable on a quorum (Raft 5.4.2)."""
        if core.commit <= core.base.index:
            return
        newest = core.entries_after(Index(core.commit - 1))[0]
        if newest.term != core.term:
            raise Violation(f"leader {member} of term {core.term} commits {newest.id} by count")
        self._configuration = core.configuration[1]
        self._on_quorum(self._configuration, newest.index, newest.term)

    def _on_quorum(self, configuration: Configuration, index: int, term: int) -> None:
        for group in (configuration.voters, configuration.voters_outgoing):
            if not group:
                continue
            holding = [peer.id for peer in group if self._held(peer.id, index, term)]
            if 2 * len(holding) <= len(group):
                raise Violation(f"{term}/{index} counts as committed, but only {holding} have it")

    def _held(self, member: MemberId, index: int, term: int) -> bool:
        """Say whether an entry is, or was, on the platter of a member."""
        if member in self.books and self.books[member].durable.holds(index, term):
            return True
        return member in self._gone and self._gone[member].holds(index, term)

    # ------------------------------------------------------------ the state

    def applied(self, member: MemberId, before: int, entries: Sequence[Entry]) -> None:
        """Judge what a member applies."""
        durable = self.books[member].durable
        for entry in entries:
            if entry.index != before + 1:
                raise Violation(f"member {member} applied {entry.index} after {before}")
            before = entry.index
            if not durable.holds(entry.index, entry.term):
                raise Violation(f"member {member} applied {entry.id}, not durable there")
            self._choose(entry)

    def state_at(self, member: MemberId, index: int, state_hash: bytes) -> None:
        """Judge the state that a member has: from its log, recovery or a snapshot."""
        if self._hashes.setdefault(index, state_hash) != state_hash:
            raise Violation(f"member {member} has another state after entry {index}")

    def _choose(self, entry: Entry) -> None:
        known = self._chosen.get(entry.index)
        if known is None:
            self._chosen[entry.index] = (entry.term, entry.raw)
            if entry.kind is EntryKind.DATA:
                payload = decode_payload(entry.payload)
                if isinstance(payload, Transaction):
                    self._index_of_ts[payload.ts] = entry.index
        elif known != (entry.term, entry.raw):
            raise Violation(f"two entries {known[0]}/{entry.index} and {entry.id} are committed")

    # ------------------------------------------------------------ answers

    def answered(self, ts: int, *, is_write: bool) -> None:
        """Take an answer as it leaves for a client; it is judged when its event is over."""
        self.newest_ts = max(self.newest_ts, ts)
        if is_write:
            self._answers.append(ts)

    def _judge_answers(self) -> None:
        answers, self._answers = self._answers, []
        for ts in answers:
            index = self._index_of_ts.get(ts)
            if index is None:
                raise Violation(f"a write at {ts} was answered, and nobody has applied it")
            chosen = self._chosen.get(index)  # None: it was applied before a majority was lost
            if self._configuration is not None and chosen is not None:
                self._on_quorum(self._configuration, index, chosen[0])


def check_quorums_overlap(before: Configuration, after: Configuration) -> None:
    """Raise `Violation` if the members can be split into a quorum of each (dissertation 4.1)."""
    members = {peer.id for c in (before, after) for peer in c.voters + c.voters_outgoing}
    for count in range(len(members) + 1):
        for some in map(set, itertools.combinations(sorted(members), count)):
            if _is_quorum(some, before) and _is_quorum(members - some, after):
                raise Violation(f"{sorted(some)} and {sorted(members - some)} are both quorums")


def _is_quorum(members: set[MemberId], of: Configuration) -> bool:
    groups = [group for group in (of.voters, of.voters_outgoing) if group]
    return all(2 * sum(peer.id in members for peer in group) > len(group) for group in groups)


def check_times(answers: Iterable[tuple[int, int, int]]) -> None:
    """Raise `Violation` unless transaction times are unique and follow real time.

    `answers` are (asked, answered, ts), in microseconds.
    """
    ended: list[tuple[int, int]] = []
    newest, seen = 0, set()
    for asked, answered, ts in sorted(answers):
        if ts in seen:
            raise Violation(f"two answers share the time {ts}")
        seen.add(ts)
        while ended and ended[0][0] < asked:
            newest = max(newest, heapq.heappop(ended)[1])
        if ts <= newest:
            raise Violation(f"time {ts} was given after {newest} had been answered")
        heapq.heappush(ended, (answered, ts))
