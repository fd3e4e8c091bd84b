"""The leader's side of forwarding: the writes that other members sent, and their responses.

The responses that become ready during one batch return to each member in one message.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial

from faunadb.errors import TooManyPending
from faunadb.model.codec import QueryResponse
from faunadb.node.leader.leadership import Leadership
from faunadb.node.requests import NotLeader, Outcome, Query, Write
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.routing.messages import Forward, Forwarded
from faunadb.node.routing.messenger import Messenger
from faunadb.node.tenants.budget import REQUEST_BYTES, SMALL_BYTES, MemoryBudget, Refusal
from faunadb.node.tenants.tenant import TenantPath
from faunadb.raft.entries import MemberId


class ForwardedWrites:
    """The forwarded writes in progress. `overload` returns the error for one that must not wait."""

    def __init__(
        self,
        leadership: Leadership,
        messenger: Messenger,
        memory: MemoryBudget,
        overload: Callable[[Query], TooManyPending | None],
    ) -> None:
        self._overload = overload
        self._leadership, self._messenger, self._memory = leadership, messenger, memory
        memory.watch(lambda: messenger.replies.queued_bytes)
        self._queries: dict[tuple[MemberId, int], Query] = {}  # by sender and call
        self._responses = defaultdict[MemberId, list[Forwarded]](list)

    def received(
        self, sender: MemberId, forwards: Sequence[Forward], message_bytes: int, now_s: float
    ) -> None:
        """Evaluate or refuse the writes in one message from `sender`. `now_s` is monotonic."""
        writes, memory = [], self._memory
        query_bytes = message_bytes // max(1, len(forwards))
        size_bytes = REQUEST_BYTES + 2 * query_bytes  # with the copy for a worker
        for forward in forwards:
            key, query = (sender, forward.call), forward.query
            if refusal := self._overload(query):
                self._respond(key, refusal)
            elif memory.fits(query.tenant.path, size_bytes, is_small=query_bytes <= SMALL_BYTES):
                memory.clients.take(query.tenant.path, size_bytes)
                self._queries[key] = query
                done = partial(self._done, key, query.tenant.path, size_bytes)
                writes.append(Write(query, now_s + query.timeout_ms / 1000, done))
            else:
                self._respond(key, memory.refuse(Refusal.REQUEST))
        self._leadership.write(writes)

    def cancel(self, sender: MemberId, call: int) -> None:
        """Stop a write whose client has disconnected, unless it has been proposed."""
        if (query := self._queries.get((sender, call))) is not None:
            self._leadership.cancel(query)

    def disconnected(self, member: MemberId) -> None:
        """Stop the writes of `member` and drop their responses. It forwards them again."""
        for sender, call in list(self._queries):
            if sender == member:
                self.cancel(sender, call)
        self._responses.pop(member, None)
        self._messenger.replies.forget(member)

    def flush(self) -> None:
        """Send the responses that are ready."""
        while self._responses:
            to, responses = self._responses.popitem()
            for response in responses[self._messenger.send_all(to, responses) :]:
                self._messenger.replies.reply(to, response)

    def _done(
        self,
        key: tuple[MemberId, int],
        tenant: TenantPath,
        size_bytes: int,
        outcome: Outcome | NotLeader,
    ) -> None:
        self._queries.pop(key, None)
        self._memory.clients.release(tenant, size_bytes)
        self._respond(key, outcome)

    def _respond(self, key: tuple[MemberId, int], outcome: Outcome | NotLeader) -> None:
        sender, call = key
        if isinstance(outcome, QueryResponse):
            response = Forwarded(call, outcome)
        elif isinstance(outcome, NotLeader):
            response = Forwarded(call, not_leader=True)
        else:
            response = Forwarded(call, error=encode_refusal(outcome))
        self._responses[sender].append(response)
