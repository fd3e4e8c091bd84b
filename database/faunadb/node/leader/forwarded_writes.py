"""The leader's side of forwarding: the writes that other members sent, and their responses.

The responses that become ready during one batch return to each member in one message.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence

from faunadb.errors import DeadlineExceeded, TooManyPending
from faunadb.model.codec import QueryResponse
from faunadb.node.activity.totals import ShapeTotals
from faunadb.node.call import Call
from faunadb.node.leader.leadership import Leadership
from faunadb.node.requests import NotLeader, Outcome, Query
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.routing.messages import Forward, Forwarded
from faunadb.node.routing.messenger import Messenger
from faunadb.node.tenants.budget import REQUEST_BYTES, SMALL_BYTES, MemoryBudget, Refusal
from faunadb.raft.entries import MemberId


class ForwardedWrites:
    """The forwarded writes in progress. `overload` returns the error for one that must not wait.

    Only members with the same `version` may evaluate writes for this one (safety rule 54).
    """

    def __init__(
        self,
        leadership: Leadership,
        messenger: Messenger,
        memory: MemoryBudget,
        totals: ShapeTotals,
        overload: Callable[[Call], TooManyPending | None],
        *,
        version: str,
    ) -> None:
        self.version = version
        self._totals = totals
        self._overload = overload
        self._leadership = leadership
        self._messenger = messenger
        self._memory = memory
        memory.watch(lambda: messenger.replies.queued_bytes)
        self._queries: dict[tuple[MemberId, int], Query] = {}  # by sender and call
        self._interrupted: set[tuple[MemberId, int]] = set()  # those that `disconnected` stops
        self._responses = defaultdict[MemberId, list[Forwarded]](list)
        self._invited: set[MemberId] = set()  # Their last writes met others, so they get to help.

    def received(
        self, sender: MemberId, forwards: Sequence[Forward], message_bytes: int, now_s: float
    ) -> None:
        """Evaluate or refuse the writes in one message from `sender`. `now_s` is monotonic."""
        writes = []
        memory = self._memory
        query_bytes = message_bytes // max(1, len(forwards))
        size_bytes = REQUEST_BYTES + 2 * query_bytes  # with the copy for a worker
        leader = self._leadership.leader
        if leader is not None and (leader.proposals.count or self._queries or len(forwards) > 1):
            self._invited.add(sender)
        for forward in forwards:
            query = forward.query
            deadline_s = now_s + forward.query.timeout_ms / 1000
            write = Call(query, deadline_s=deadline_s, on_done=self._on_done, id=forward.call)
            write.peer = sender
            write.shape = self._totals.find(query)
            write.is_read_only = False
            write.hashed = forward.hashed
            if forward.offloaded and forward.version == self.version:
                write.offloaded = forward.offloaded
            elif forward.offloaded:
                write.is_offload_accepted = False
            if refusal := self._overload(write):
                write.done(refusal)
            elif memory.fits(query.tenant.path, size_bytes, is_small=query_bytes <= SMALL_BYTES):
                memory.clients.take(query.tenant.path, size_bytes)
                self._queries[sender, write.id] = query
                write.charged_bytes = size_bytes
                writes.append(write)
            else:
                write.done(memory.refuse(Refusal.REQUEST))
        self._leadership.write(writes)

    def cancel(self, sender: MemberId, call: int) -> None:
        """Stop a write whose client has disconnected, unless it has been proposed."""
        if (query := self._queries.get((sender, call))) is not None:
            self._leadership.cancel(query)

    def disconnected(self, member: MemberId) -> None:
        """Stop the writes of `member` and drop their responses. It forwards them again.

        Its clients are still waiting, and it may notice the broken connection only later. A write
        that stops therefore ends with the request to forward it again, and not with an error.
        """
        self._responses.pop(member, None)
        self._messenger.replies.forget(member)
        for sender, call in list(self._queries):
            if sender == member:
                self._interrupted.add((sender, call))
                self.cancel(sender, call)

    def send_responses(self) -> None:
        """Send the responses that are ready."""
        while self._responses:
            to, responses = self._responses.popitem()
            for response in responses[self._messenger.send_all(to, responses) :]:
                self._messenger.replies.reply(to, response)

    def _on_done(self, write: Call, outcome: Outcome | NotLeader) -> None:
        sender = write.peer
        call = write.id
        self._queries.pop((sender, call), None)
        if (sender, call) in self._interrupted:
            self._interrupted.remove((sender, call))
            if isinstance(outcome, DeadlineExceeded):
                outcome = NotLeader()
        self._memory.clients.release(write.query.tenant.path, write.charged_bytes)
        if isinstance(outcome, NotLeader):
            response = Forwarded(call, not_leader=True)
        else:
            response = Forwarded(
                call,
                outcome if isinstance(outcome, QueryResponse) else None,
                b"" if isinstance(outcome, QueryResponse) else encode_refusal(outcome),
                is_hash_accepted=write.hashed is not None,
                is_result_accepted=write.is_offload_accepted,
                invitation=self.version if sender in self._invited else "",
            )
            self._invited.discard(sender)
        self._responses[sender].append(response)
