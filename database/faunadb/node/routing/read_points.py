"""The routing of reads, which this member evaluates at a read point that the leader issues.

The reads of a batch share one request (safety rule 8 in `docs/internals/safety.md`). A read whose
request fails or is lost ends with `NotLeader`, and the router then repeats it.
"""

from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter
from typing import Protocol

import msgspec

from faunadb.node.call import Call, unanswered
from faunadb.node.requests import NotLeader, Query
from faunadb.node.routing.error_codec import parse_refusal
from faunadb.node.routing.messages import ReadPoint, ReadPointRequest
from faunadb.node.routing.messenger import Messenger
from faunadb.node.routing.reply_queue import RETRY_FOR_S
from faunadb.node.routing.staleness import StaleReads
from faunadb.ports import Clock
from faunadb.raft.entries import MemberId

_last_txn_ts = attrgetter("query.last_txn_ts")
_is_probe = attrgetter("query.is_probe")
PointDone = Callable[[ReadPoint], None]


class LeaderRole(Protocol):
    """The part of `leader.leadership.Leadership` that the router uses."""

    own_id: MemberId

    @property
    def leader_id(self) -> MemberId: ...

    def write(self, writes: Sequence[Call]) -> None: ...

    def cancel(self, query: Query) -> None: ...

    def read_point(self, request: ReadPointRequest, done: PointDone) -> None: ...

    def now_us(self) -> int: ...


class ReadEvaluator(Protocol):
    """The part of `state.reads.LocalReads` that the router uses."""

    @property
    def readable(self) -> tuple[int, int]: ...

    def is_read_only(self, call: Call) -> bool: ...

    def read_at(self, index: int, reads: Sequence[Call]) -> None: ...

    def abandon_waiting(self) -> None: ...

    def cancel(self, query: Query) -> None: ...


class _Request(msgspec.Struct, frozen=True):
    """The reads that share one read point request to `leader`."""

    leader: MemberId
    reads: list[Call]
    requested_s: float
    issues_timestamps: bool  # false if all the reads are probes
    last_txn_ts: int  # the highest of all its reads, including those that have since ended


class ReadPoints:
    """Gives reads their timestamps, and passes them to `reads`. `ids` numbers its requests."""

    def __init__(
        self,
        leadership: LeaderRole,
        reads: ReadEvaluator,
        messenger: Messenger,
        clock: Clock,
        ids: Iterator[int],
    ) -> None:
        self._leadership = leadership
        self._reads = reads
        self._messenger = messenger
        self._clock = clock
        self._ids = ids
        self._requests: dict[int, _Request] = {}
        self.stale = StaleReads()

    def route(self, reads: list[Call]) -> None:
        """Evaluate the reads whose staleness bound is proven. Request a read point for the rest."""
        proven = []
        others = []
        index = 0
        for read in unanswered(reads):
            if read.query.max_staleness_ms:
                (index, last_ts) = self._reads.readable
                now_s = self._clock.monotonic_s()
                if (ts := self.stale.timestamp(read.query, now_s, index, last_ts)) is not None:
                    read.ts = ts
                    proven.append(read)
                    continue
            others.append(read)
        if proven:
            self._reads.read_at(index, proven)
        if others:
            self.request(others)

    def request(self, reads: list[Call]) -> None:
        """Ask the leader for a read point. Without reads, it only renews that of `stale`."""
        leader = self._leadership.leader_id
        now_s = self._clock.monotonic_s()
        count = len(reads) - sum(map(_is_probe, reads)) if reads else 1
        request = ReadPointRequest(next(self._ids), count, max(map(_last_txn_ts, reads), default=0))
        self._requests[request.call] = _Request(
            leader, reads, now_s, count > 0, request.last_txn_ts
        )
        if count:
            self.stale.requested(now_s)
        if leader == self._leadership.own_id:
            self._leadership.read_point(request, self.received)
        elif not leader or not self._messenger.send(leader, request):
            self.received(ReadPoint(request.call, 0, 0))

    def received(self, point: ReadPoint) -> None:
        """Handle the leader's response to a request."""
        if (request := self._requests.pop(point.call, None)) is None:
            return
        reads = unanswered(request.reads)
        ts = point.ts
        if point.error and len(reads) > 1:
            # One read has an invalid `last_txn_ts`. Bisect the batch so that only that read fails.
            self.request(reads[: len(reads) // 2])
            self.request(reads[len(reads) // 2 :])
        elif point.error and reads and _last_txn_ts(reads[0]) < request.last_txn_ts:
            self.request(reads)  # The read that caused the error has ended.
        elif point.error or not ts:
            for read in reads:
                read.done(parse_refusal(point.error) if point.error else NotLeader())
        else:
            if request.issues_timestamps:
                self.stale.confirmed(request.requested_s, ts, point.index, self._reads.readable[0])
            for read in reads:
                is_probe = read.query.is_probe
                read.ts = point.ts if is_probe else ts
                read.index = point.index
                ts += not (is_probe or point.is_shared)
            if reads:
                self._reads.read_at(point.index, reads)

    def abandon(self, is_lost: Callable[[MemberId], bool]) -> None:
        """Fail the requests that went to a member for which `is_lost` is true."""
        for number, request in list(self._requests.items()):
            if is_lost(request.leader):
                self.received(ReadPoint(number, 0, 0))

    def forget_old(self, now_s: float) -> None:
        """Drop the reads that have ended, because a response can be lost without a disconnect."""
        for number, request in list(self._requests.items()):
            request.reads[:] = unanswered(request.reads)
            if not request.reads and now_s >= request.requested_s + RETRY_FOR_S:
                del self._requests[number]
