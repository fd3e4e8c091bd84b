"""The record that carries a query through a member, from its arrival to its outcome.

Each stage takes a list of calls, and notes its results in them. `Router.flush_batch`
(`routing/router.py`) runs the stages in order.
"""

from collections.abc import Callable
from operator import attrgetter
from typing import Any

import msgspec

from faunadb.node.activity.totals import ShapeEntry
from faunadb.node.requests import Evaluated, NotLeader, NotReadOnly, Outcome, Query
from faunadb.raft.entries import MemberId
from faunadb.raft.state import NO_MEMBER

Result = Outcome | NotLeader | NotReadOnly
_reply = attrgetter("reply")


class Call(msgspec.Struct, eq=False):
    """A query in progress. `on_done` gets the call with its `Result`. Times are monotonic.

    Note: a former leader can still hold a write that is sent again. Each attempt is therefore a
    copy with the same `id`, and the result of an earlier one is ignored.
    """

    query: Query
    deadline_s: float
    on_done: "Callable[[Call, Any], None]"
    id: int = 0
    began_s: float = 0.0
    reply: Callable[[Outcome], None] | None = None  # to the client; None once it has been called
    is_cancelled: bool = False
    is_cancelled_by_admin: bool = False

    # Admit
    shape: ShapeEntry | None = None
    charged_bytes: int = 0  # against its tenant's memory; 0 unless it was admitted

    # Route
    is_read_only: bool = True
    ts: int = 0  # at which a read is evaluated, in microseconds
    peer: MemberId = NO_MEMBER  # the leader that has this attempt, or the member that forwarded it
    forward_id: int = 0  # identifies this attempt in messages
    send_count: int = 0  # from 1, a leader may have proposed it; above 1, a refusal is inconclusive
    leader_count: int = 0  # the leaders that it was sent to
    leader_number: int = -1  # identifies the last of them

    # Evaluate, on the leader
    has_waited: bool = False  # for a reservation; see `leader/reservations.py`
    is_recorded: bool = False  # an earlier attempt has recorded that this request wrote nothing
    part: Evaluated | None = None  # of a build step; see `leader/index_builder.py`

    def done(self, result: Result) -> None:
        """End the evaluation. After `NotLeader` or `NotReadOnly`, the query is routed again."""
        self.on_done(self, result)


def unanswered(calls: list[Call]) -> list[Call]:
    """Return the calls whose clients still wait for a reply."""
    return [*filter(_reply, calls)]
