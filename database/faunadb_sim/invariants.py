"""Safety invariants, checked across all members after every event.

- Each term has at most one leader, and each member votes at most once per term.
- Two logs that contain the same entry are identical up to that entry.
- A new leader has every entry that was committed in earlier terms.
- A leader commits only entries of its own term that are durable on a quorum.
- Every quorum of a configuration overlaps every quorum of the previous one.
- All members apply the same entries and have the same state after the same entry.
- No member acknowledges more than its disk holds, and none truncates a committed entry.
- An acknowledged write is durable on a quorum.
- Transaction timestamps follow real time, and a read sees the writes with earlier timestamps.
- `Time.now()` in a write lies between its request and its commit, and no ID is generated twice.
- Cluster time does not follow a short jump of the wall clocks.

Note: these invariants are about the whole cluster, not about one member's view. A member that was
paused may have a stale view, provided that it has no effect on the others or on clients.
"""

import heapq
import itertools
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from faunadb.model.codec import decode_payload, transactions_in
from faunadb.node.admission import REQUESTS_IN_FLIGHT_MAX
from faunadb.raft.core import Core
from faunadb.raft.entries import Configuration, Entry, EntryKind, Index, MemberId
from faunadb.raft.events import Role, Write
from faunadb.raft.messages import AppendResponse, Message, VoteResponse
from faunadb.raft.state import CoreConfig
from faunadb_sim.durability_model import DurabilityModel, Terms
from faunadb_sim.history import Operation, Outcome
from faunadb_sim.scheduler import Violation

TIME_LEAD_MAX_US = 25_000_000  # the allowance for small steps, plus one second per rapid election
_CONFIG = CoreConfig()
_BATCH_PROPOSAL_BYTES_MAX = 8 * 1024 * 1024


class InvariantChecker:
    """Collects the observations from all members and raises `Violation` if an invariant fails."""

    def __init__(self, coverage: Counter[str] | None = None) -> None:
        self.coverage = Counter() if coverage is None else coverage  # counts situations reached
        self.durability: dict[MemberId, DurabilityModel] = {}
        self._lost_volumes: dict[MemberId, Terms] = {}  # the durable logs of lost volumes
        self._entries: dict[tuple[int, int], tuple[bytes, int]] = {}  # bytes, term before it
        self._committed: dict[int, tuple[int, bytes]] = {}  # index -> term, bytes
        self._commit_terms: dict[int, int] = {}  # index -> the term in which it was committed
        self._leaders: dict[int, MemberId] = {}
        self._votes: dict[tuple[int, MemberId], MemberId] = {}
        self._hashes: dict[int, bytes] = {}
        self._index_of_ts: dict[int, int] = {}
        self._commit_seen: dict[MemberId, int] = {}
        self.newest_ts = 0  # the highest timestamp returned to a client
        self.on_transaction: Callable[[int], None] = lambda _: None  # at its first application
        self._time_may_be_wrong = False
        self._acknowledged_ts: list[int] = []  # writes acknowledged in the current event
        self._configuration: Configuration | None = None  # at the last checked commit

    @property
    def entries_committed(self) -> int:
        return len(self._committed)

    def track(self, durability: DurabilityModel) -> None:
        """Track a member's new volume. Entries on its previous volume still count as durable."""
        previous = self.durability.get(durability.member)
        if previous is not None:
            self._lost_volumes[durability.member] = previous.durable
        self.durability[durability.member] = durability

    def restored(self, at: Index) -> None:
        """Forget everything after index `at`, where the log of a new incarnation continues."""
        self._leaders.clear()
        self._votes.clear()
        self._commit_seen.clear()
        self._commit_terms.clear()
        self._entries = {id_: seen for id_, seen in self._entries.items() if id_[1] <= at}
        self._committed = {index: seen for index, seen in self._committed.items() if index <= at}
        self._hashes = {index: seen for index, seen in self._hashes.items() if index <= at}
        self._configuration = None

    def started(self, member: MemberId) -> None:
        """Record a process start, which may lower the member's commit index."""
        self._commit_seen[member] = 0

    # ------------------------------------------------------------ the log

    def truncating(self, start: int, terms: dict[int, int]) -> None:
        """Check that a truncation removes no committed entry."""
        for index in range(start, max(terms, default=0) + 1):
            committed = self._committed.get(index)
            if committed is not None and terms.get(index) == committed[0]:
                raise Violation(f"the committed entry {committed[0]}/{index} is truncated")

    def appending(self, write: Write, term_before: int) -> None:
        """Check appended entries for the log matching property."""
        before = term_before
        for entry in write.entries:
            seen = (entry.raw, before)
            known = self._entries.setdefault((entry.term, entry.index), seen)
            if known[0] != seen[0] or (before and known[1] and known[1] != before):
                raise Violation(f"two logs differ at or before {entry.term}/{entry.index}")
            before = entry.term

    # ------------------------------------------------------------ messages

    def sent(self, sender: MemberId, to: MemberId, message: Message) -> None:
        """Check that a message claims no more than the sender's disk holds.

        This is safety rule 20 in docs/internals/safety.md.
        """
        durability = self.durability[sender]
        if message.term > durability.hard_state.term:
            raise Violation(f"member {sender} sends a message in term {message.term}: not durable")
        if type(message) is VoteResponse and message.granted:
            if durability.hard_state.term == message.term and durability.hard_state.vote != to:
                raise Violation(f"the vote of {sender} for {to} is not on its disk")
            self._record_vote(message.term, sender, to)
        if type(message) is AppendResponse and not message.rejected:
            self._check_append_response(durability, message)

    def _record_vote(self, term: int, voter: MemberId, candidate: MemberId) -> None:
        if self._votes.setdefault((term, voter), candidate) != candidate:
            raise Violation(f"member {voter} voted twice in term {term}")

    @staticmethod
    def _check_append_response(durability: DurabilityModel, message: AppendResponse) -> None:
        """Check an acknowledgement against what was durable in the message's own term.

        The sync that covered the entries may also have covered the next leader's truncation. That
        is safe: the recipient is no longer the leader or lacks a quorum, because the members that
        voted for the next leader took these entries into account.
        """
        if message.index > max(
            durability.durable.last, durability.synced_by_term.get(message.term, 0)
        ):
            raise Violation(f"member {durability.member} acknowledges {message.index}: not durable")

    # ------------------------------------------------------------ the core

    def check_member(self, member: MemberId, core: Core, pending_count: int) -> None:
        """Check a member's Raft core and resource limits after an event."""
        core.check()
        commit, seen = core.commit, self._commit_seen.get(member, 0)
        if commit < seen:
            raise Violation(f"the commit index of {member} fell from {seen} to {commit}")
        if core.role is Role.LEADER:
            self._check_leader(member, core, seen)
        self._commit_seen[member] = commit
        if self._acknowledged_ts:
            self._check_acknowledged_writes()
        if pending_count > REQUESTS_IN_FLIGHT_MAX:
            raise Violation(f"member {member} holds {pending_count} queries")
        if core.uncommitted_bytes > _CONFIG.uncommitted_bytes_max + _BATCH_PROPOSAL_BYTES_MAX:
            raise Violation(f"member {member} holds {core.uncommitted_bytes} uncommitted bytes")

    def _check_leader(self, member: MemberId, core: Core, seen: int) -> None:
        leader = self._leaders.get(core.term)
        if leader is None:
            self._leaders[core.term] = member
            self._record_vote(core.term, member, member)
            self._check_leader_completeness(member, core)
        elif leader != member:
            raise Violation(f"{leader} and {member} both lead in term {core.term}")
        elif core.commit > seen > 0:
            self._check_commit(member, core)
            for index in range(seen + 1, core.commit + 1):
                self._commit_terms.setdefault(index, core.term)

    def _check_leader_completeness(self, member: MemberId, core: Core) -> None:
        """Check that a new leader has every entry that was committed in an earlier term.

        That can be later than the entry's own term. A paused candidate may still win its old term
        after another leader has committed such an entry.
        """
        held: dict[int, int] = {
            entry.index: entry.term for entry in core.entries_after(core.base.index)
        }
        for index, (term, _) in self._committed.items():
            is_earlier = self._commit_terms.get(index, term) < core.term
            if index > core.base.index and is_earlier and held.get(index) != term:
                raise Violation(f"leader {member} of term {core.term} lacks {term}/{index}")

    def _check_commit(self, member: MemberId, core: Core) -> None:
        """Check that the entry is of the leader's term and durable on a quorum (Raft 5.4.2)."""
        if core.commit <= core.base.index:
            return
        newest = core.entries_after(Index(core.commit - 1))[0]
        if newest.term != core.term:
            raise Violation(f"leader {member} of term {core.term} commits {newest.id} by counting")
        self._configuration = core.configuration.value
        self._check_on_quorum(self._configuration, newest.index, newest.term)

    def _check_on_quorum(self, configuration: Configuration, index: int, term: int) -> None:
        for group in (configuration.voters, configuration.voters_outgoing):
            if not group:
                continue
            holding = [peer.id for peer in group if self._was_durable(peer.id, index, term)]
            if 2 * len(holding) <= len(group):
                raise Violation(f"{term}/{index} counts as committed, but only {holding} have it")

    def _was_durable(self, member: MemberId, index: int, term: int) -> bool:
        """Return whether the entry is durable on the member's current or lost volume."""
        if member in self.durability and self.durability[member].durable.holds(index, term):
            return True
        return member in self._lost_volumes and self._lost_volumes[member].holds(index, term)

    # ------------------------------------------------------------ the state

    def applied(self, member: MemberId, before: int, entries: Sequence[Entry]) -> None:
        """Check that applied entries are consecutive, durable, and the same on all members."""
        durable = self.durability[member].durable
        for entry in entries:
            if entry.index != before + 1:
                raise Violation(f"member {member} applied {entry.index} after {before}")
            before = entry.index
            if not durable.holds(entry.index, entry.term):
                raise Violation(f"member {member} applied {entry.id}, not durable there")
            self._record_committed(entry)

    def state_at(self, member: MemberId, index: int, state_hash: bytes) -> None:
        """Check that all members have the same state at `index`, however they reached it."""
        if self._hashes.setdefault(index, state_hash) != state_hash:
            raise Violation(f"member {member} has a different state after entry {index}")

    def _record_committed(self, entry: Entry) -> None:
        known = self._committed.get(entry.index)
        if known is None:
            self._committed[entry.index] = (entry.term, entry.raw)
            if entry.kind is EntryKind.DATA:
                self._record_payload(entry)
        elif known != (entry.term, entry.raw):
            raise Violation(f"two entries {known[0]}/{entry.index} and {entry.id} are committed")

    def _record_payload(self, entry: Entry) -> None:
        transactions = transactions_in(decode_payload(entry.payload))
        for transaction in transactions:
            self._index_of_ts[transaction.ts] = entry.index
            self.on_transaction(transaction.ts)
        if len(transactions) > 1:
            groups = [each.request.nonce[:-1] for each in transactions if each.request]
            self.coverage["batch of transactions"] += 1
            self.coverage["shared idempotency record"] += len(set(groups)) < len(groups)

    # ------------------------------------------------------------ time

    def time_was_lost(self) -> None:
        """Record that a rebooted leader had to take the time from wall clocks that were wrong."""
        self._time_may_be_wrong = True

    def check_time(self, member: MemberId, lead_us: int) -> None:
        """Check how far a leader's time is ahead of the true time (safety rule 11)."""
        if lead_us > TIME_LEAD_MAX_US and not self._time_may_be_wrong:
            raise Violation(f"the time of leader {member} is {lead_us} us ahead of the true time")

    # ------------------------------------------------------------ answers

    def responded(self, ts: int, *, is_write: bool) -> None:
        """Record a response to a client. A write is checked when the current event has ended."""
        self.newest_ts = max(self.newest_ts, ts)
        if is_write:
            self._acknowledged_ts.append(ts)

    def _check_acknowledged_writes(self) -> None:
        responses, self._acknowledged_ts = self._acknowledged_ts, []
        for ts in responses:
            index = self._index_of_ts.get(ts)
            if index is None:
                raise Violation(f"a write at {ts} was acknowledged, but no member has applied it")
            committed = self._committed.get(index)  # None if applied before a majority was lost
            if self._configuration is not None and committed is not None:
                self._check_on_quorum(self._configuration, index, committed[0])


def check_quorums_overlap(before: Configuration, after: Configuration) -> None:
    """Raise `Violation` if the members can be split into a quorum of each (dissertation 4.1)."""
    members = {peer.id for c in (before, after) for peer in c.voters + c.voters_outgoing}
    for count in range(len(members) + 1):
        for subset in map(set, itertools.combinations(sorted(members), count)):
            if _is_quorum(subset, before) and _is_quorum(members - subset, after):
                raise Violation(f"{sorted(subset)} and {sorted(members - subset)} are both quorums")


def _is_quorum(members: set[MemberId], configuration: Configuration) -> bool:
    groups = [group for group in (configuration.voters, configuration.voters_outgoing) if group]
    return all(2 * sum(peer.id in members for peer in group) > len(group) for group in groups)


def check_snapshots(operations: Iterable[Operation]) -> None:
    """Raise `Violation` if a read misses an acknowledged write with an earlier timestamp."""
    written: dict[str, list[object]] = {}  # the values of each key so far
    for each in sorted(operations, key=lambda each: each.ts):
        values = written.setdefault(each.key, [])
        if each.outcome is not Outcome.OK:
            continue
        if each.kind == "read" and each.result in values[:-1]:
            raise Violation(f"the read at {each.ts} misses an earlier write: {each}")
        if each.kind == "write" or (each.kind == "cas" and each.result):
            values.append(each.argument if each.kind == "write" else each.argument[1])


def check_generated(succeeded: Sequence[Operation]) -> None:
    """Raise `Violation` if a write saw a time outside its own duration, or repeated an ID."""
    ends = sorted((each.end, each.ts) for each in succeeded)
    newest = [0, *itertools.accumulate((ts for _, ts in ends), max)]
    ids = set[str]()
    for each in succeeded:
        if each.now_us and not newest[bisect_left(ends, (each.start,))] < each.now_us <= each.ts:
            raise Violation(f"the time {each.now_us} is outside the write at {each.ts}: {each}")
        if each.new_id and each.new_id in ids:
            raise Violation(f"the ID {each.new_id} was generated twice: {each}")
        ids.add(each.new_id)


def check_times(responses: Iterable[tuple[int, int, int]]) -> None:
    """Raise `Violation` unless transaction timestamps are unique and follow real time.

    Each response is (start, end, timestamp), in microseconds.
    """
    ended: list[tuple[int, int]] = []
    newest, seen = 0, set()
    for start, end, ts in sorted(responses):
        if ts in seen:
            raise Violation(f"two responses share the timestamp {ts}")
        seen.add(ts)
        while ended and ended[0][0] < start:
            newest = max(newest, heapq.heappop(ended)[1])
        if ts <= newest:
            raise Violation(f"timestamp {ts} was assigned after {newest} had been returned")
        heapq.heappush(ended, (end, ts))
