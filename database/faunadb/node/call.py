"""The record that carries a query through a member, from its arrival to its outcome.

A client's HTTP request is itself a call (`api/request.py`). Each stage takes a list of calls, and
notes its results in them. `pipeline.py` gives the order of the stages.
"""

import math
from collections.abc import Callable
from enum import IntEnum
from operator import attrgetter
from typing import Any

import msgspec
from msgspec.structs import replace

from faunadb.model.codec import HashResult
from faunadb.node.activity.totals import ShapeEntry
from faunadb.node.requests import Evaluated, Fql, NotLeader, NotReadOnly, Outcome, Query, Reply
from faunadb.node.tenants.tenant import Tenant
from faunadb.raft.entries import MemberId
from faunadb.raft.state import NO_MEMBER

Result = Outcome | NotLeader | NotReadOnly
_reply = attrgetter("reply")
_NO_QUERY = Query(Fql(b""))


def _reply_once(call: Call, outcome: Outcome) -> None:
    """End a call that has not reached the router, unless it has already ended."""
    reply = call.reply
    call.reply = None
    if reply is not None:
        reply(outcome)


class Repetition(IntEnum):
    """The attempt of a write that has paused and conflicted (safety rule 51)."""

    NONE = 0
    RESERVED = 1  # It pauses, and the writes to what it has read wait.
    UNPAUSED = 2  # It gets one long turn, so that nothing can change or expire.


class Call(msgspec.Struct, eq=False):
    """A query in progress. Times are monotonic.

    Every stage ends a call with `done`, which passes the result to `on_done`. That is
    `Router._on_done`, or `ForwardedWrites._on_done` for a write from another member. The router
    routes the call again, or passes the outcome to `reply`, which belongs to the submitter.

    Note: a former leader can still hold a write that is sent again. Each attempt is therefore a
    copy with the same `id`, and the result of an earlier one is ignored.
    """

    query: Query = _NO_QUERY
    reply: Reply | None = None  # to the client; None once it has been called
    deadline_s: float = 0.0
    on_done: Callable[[Call, Any], None] = _reply_once  # or `Router._on_done`
    id: int = 0
    began_s: float = 0.0
    queued_s: float = 0.0  # before it was parsed; its timeout includes this time
    successor: Call | None = None  # continues the work of this call, and is cancelled with it
    first: Call | None = None  # the first attempt of a write that was sent again, until it ends
    is_cancelled: bool = False
    is_cancelled_by_admin: bool = False

    # Admit
    has_genuine_secret: bool = False  # Such a probe is charged to the tenant of its caller.
    shape: ShapeEntry | None = None
    charged_bytes: int = 0  # against its tenant's memory; 0 unless it was admitted
    key_tenant: Tenant | None = None  # of its key's ordinary queries, while it counts as a login

    # Route
    is_read_only: bool = True
    ts: int = 0  # at which a read is evaluated, in microseconds
    index: int = 0  # the last log entry of the read point that has that time
    peer: MemberId = NO_MEMBER  # the leader that has this attempt, or the member that forwarded it
    forward_id: int = 0  # identifies this attempt in messages
    send_count: int = 0  # from 1, a leader may have proposed it; above 1, a refusal is inconclusive
    leader_count: int = 0  # the leaders that it was sent to
    leader_number: int = -1  # identifies the last of them
    hashed: HashResult | None = None  # of its password; see `state/password_offload.py`
    offloaded: bytes = b""  # its result for the leader to validate; see `state/write_offload.py`

    # Evaluate
    lacked_place: bool = False  # An evaluation of it could not pause; see `overload/pauses.py`.

    # Evaluate, on the leader
    is_preparation: bool = False  # It may write before writes are enabled (safety rule 26).
    is_offload_accepted: bool | None = None  # None until an `offloaded` result has been judged
    has_waited: bool = False  # for a reservation; see `leader/reservations.py`
    repetition: Repetition = Repetition.NONE
    cpu_s: float = 0.0  # of its last evaluation on the event loop
    is_recorded: bool = False  # an earlier attempt has recorded that this request wrote nothing
    part: Evaluated | None = None  # of a build step; see `leader/index_builder.py`
    since_s: float = math.inf  # when a long write began, or a build step was ready
    precedes_steps: int | None = None  # of builds in this database; see `leader/precedence.py`

    def done(self, result: Result) -> None:
        """End the evaluation. After `NotLeader` or `NotReadOnly`, the query is routed again."""
        self.on_done(self, result)

    def cancel(self) -> None:
        """Ask the router to stop the query when it is routed, or on a tick. It still replies."""
        call = self
        while call.successor is not None:
            call = call.successor
        call.is_cancelled = True

    def next_attempt(self) -> Call:
        """End this attempt, whose late result may no longer be true once the next is applied."""
        retry = Call(*_fields(self))
        retry.query = replace(self.query, attempt=self.query.attempt + 1)
        retry.peer = NO_MEMBER
        retry.offloaded = b""
        retry.is_offload_accepted = None
        retry.has_waited = False
        retry.repetition = Repetition.NONE
        retry.is_recorded = False
        first = self.first or self
        retry.first = first  # A chain would keep every attempt in memory.
        self.reply = None
        first.successor = retry
        return retry


_fields = attrgetter(*Call.__struct_fields__)


def unanswered(calls: list[Call]) -> list[Call]:
    """Return the calls whose clients still wait for a reply."""
    return [*filter(_reply, calls)]
