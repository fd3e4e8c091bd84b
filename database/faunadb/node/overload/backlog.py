"""The measurement of a queue's waiting time, and the refusal of requests that would wait too long.

Requests are counted in a tree: first by lane, and then by the branches of their tenant. A queue
serves siblings in turn, so each branch has a waiting time of its own. It is the number of requests
that precede a newcomer, times the measured interval at which the branch is served. As in CoDel
(Nichols and Jacobson, 2012), only a standing queue counts, and the best recent measurement is used.
A burst or a single stall therefore causes no refusal.

A crowded branch is overloaded once the queue has grown and a newcomer would wait for half of its
timeout. A fixed number of clients does not make it grow, whereas an excessive rate does. The branch
then sheds load: it keeps the wait at `TARGET_S`, so that little is left when the overload ends.
A child that sends far less than its siblings may wait three times as long. Otherwise, those that
send the most would take every place that becomes free.
"""

from collections import Counter
from enum import IntEnum

import msgspec

from faunadb.errors import Overloaded
from faunadb.histogram import Histogram
from faunadb.node.requests import LiveQuery, Query
from faunadb.node.tenants.tenant import TenantPath, branches

TARGET_S = 0.25  # the wait in a branch that sheds load, and the shortest measurement
WAIT_LIMIT_S_MIN = 1.0  # A shorter wait is not overload, whatever the timeout.
LONG_QUEUE = 64
LONG_QUEUE_WAIT_LIMIT_S = 2.5  # for such a queue, regardless of growth and timeouts
CROWD = 8  # the children or own requests from which a branch can become overloaded
CROWDED_PLACE = 2 * LONG_QUEUE  # Beyond it, a branch is crowded even if it has few children.
MODEST_SHARE = 0.25  # of the requests of the average child
COUNTERS_MAX = 4093  # for the requests of children; a prime, because IDs can have equal low bits
ALWAYS_ADMITTED = 3  # places in the queue, so that it does not run empty between arrivals
CALM_S = 2.0  # Shedding ends after this long without a refusal.
# It also ends after this long. Otherwise, a fixed number of clients could keep it up by retrying.
SHEDDING_S_MAX = 30.0
_OWN = -(2**80)  # names a tenant's own requests among its children; no database or secret does


class Lane(IntEnum):
    """A class of requests that does not wait behind the other classes."""

    CHEAP = _OWN - 1
    MODERATE = _OWN - 2
    COSTLY = _OWN - 3
    SUBSCRIPTION = _OWN - 4
    RESERVED = _OWN - 5


class _Branch(msgspec.Struct):
    """The waiting requests of a node of the tree and its descendants."""

    since_s: float  # the start of the current measurement
    served: int = 0  # during that measurement
    intervals_s: tuple[float, float] = (0.0, 0.0)  # the results of the two previous ones
    first_count: int = 0  # the length of the whole queue at the end of the first one
    waiting: int = 0
    children: int = 0  # those with waiting requests


class _Shedding(msgspec.Struct):
    """An episode of overload. It outlasts the moments in which its branch is empty."""

    began_s: float
    refused_s: float
    interval_s: float
    requests: int = 0
    by_child: dict[int, int] = {}

    def allowed_wait_s(self, child: int) -> float:
        """Count a request of a child, and return the longest wait with which it is admitted."""
        self.requests = self.requests + 1
        key = child % COUNTERS_MAX
        count = self.by_child.get(key, 0) + 1
        self.by_child[key] = count
        is_modest = count <= MODEST_SHARE * self.requests / len(self.by_child)
        return 3 * TARGET_S if is_modest else TARGET_S

    def has_ended(self, now_s: float) -> bool:
        return now_s >= min(self.refused_s + CALM_S, self.began_s + SHEDDING_S_MAX)


class Backlog:
    """The requests in the queue for `resource`, as a message names it. Times are monotonic."""

    def __init__(self, resource: str) -> None:
        self._resource = resource
        self._branches: dict[TenantPath, _Branch] = {}
        self._shedding: dict[TenantPath, _Shedding] = {}
        self.count = 0
        self.waits = Histogram()
        self.refusals = Counter(dict.fromkeys(Lane, 0))

    def enter(self, lane: Lane, tenant: TenantPath, now_s: float) -> None:
        """Count a request that begins to wait."""
        self.count += 1
        for path in _paths(lane, tenant):
            if (branch := self._branches.get(path)) is None:
                branch = _Branch(now_s)
                self._branches[path] = branch
                if len(path) > 1:
                    self._branches[path[:-1]].children += 1
            branch.waiting += 1

    def serve(self, lane: Lane, tenant: TenantPath, now_s: float, count: int = 1) -> None:
        """Record that requests have had their turn. Call this before `leave`."""
        for path in _paths(lane, tenant):
            branch = self._branches[path]
            branch.served += count
            if (elapsed_s := now_s - branch.since_s) >= TARGET_S:
                branch.intervals_s = branch.intervals_s[1], elapsed_s / branch.served
                branch.since_s = now_s
                branch.served = 0
                branch.first_count = branch.first_count or self.count

    def leave(self, lane: Lane, tenant: TenantPath, count: int = 1) -> None:
        """Stop counting requests, whether or not they were served."""
        self.count -= count
        for path in reversed(_paths(lane, tenant)):
            branch = self._branches[path]
            branch.waiting -= count
            if not branch.waiting:
                del self._branches[path]
                if len(path) > 1:
                    self._branches[path[:-1]].children -= 1

    def refusal(
        self, lane: Lane, tenant: TenantPath, query: Query, now_s: float
    ) -> Overloaded | None:
        """Return the error for a request that would wait too long, or None if it may enter."""
        place = 1  # in the order in which the branch would serve it
        children = reversed((*tenant, _OWN, _OWN))
        for path, child in zip(reversed(_paths(lane, tenant)), children, strict=True):
            if (branch := self._branches.get(path)) is None:
                continue
            last = branch.waiting + 1
            place = min(place * branch.children, last) if branch.children else last
            if place > ALWAYS_ADMITTED and self._sheds(path, child, place, query, now_s):
                return self.refuse(lane, query)
        return None

    def interval_s(self, lane: Lane) -> float:
        """Return the interval at which a lane with waiting requests is served, or 0 if unknown."""
        return min(self._branches[lane,].intervals_s)

    def late_refusal(
        self, lane: Lane, query: Query, waited_s: float, spare_s: float
    ) -> Overloaded | None:
        """Return the error for a request whose turn has come too late, unless it waits alone.

        `spare_s` is the time from its expected end to its deadline.
        """
        is_late = spare_s < TARGET_S < waited_s and waited_s > query.timeout_ms / 1000 / 10
        return self.refuse(lane, query) if is_late and self.count > 1 else None

    def _sheds(self, path: TenantPath, child: int, place: int, query: Query, now_s: float) -> bool:
        branch = self._branches[path]
        shedding = self._shedding.get(path)
        interval_s = min(branch.intervals_s)
        if shedding is not None and not shedding.has_ended(now_s):
            shedding.interval_s = interval_s or shedding.interval_s
            if place * shedding.interval_s <= shedding.allowed_wait_s(child):
                return False
            shedding.refused_s = now_s
            return True
        wait_s = place * interval_s
        limit_s = max(WAIT_LIMIT_S_MIN, query.timeout_ms / 1000 / 2)
        if place > LONG_QUEUE:
            limit_s = min(limit_s, LONG_QUEUE_WAIT_LIMIT_S)
        elif self.count < branch.first_count + CROWD:
            return False
        is_crowded = (branch.children or branch.waiting) >= CROWD or place > CROWDED_PLACE
        if wait_s <= limit_s or not is_crowded:
            return False
        self._shedding = {
            p: each for p, each in self._shedding.items() if not each.has_ended(now_s)
        }
        self._shedding[path] = _Shedding(now_s, now_s, interval_s)
        return True

    def refuse(self, lane: Lane, query: Query) -> Overloaded | None:
        """Count a refusal and return its error, or None for a request that is never refused."""
        if _is_exempt(query):
            return None
        self.refusals[lane] += 1
        return Overloaded(
            f"The cluster is overloaded: requests like this one wait too long for {self._resource}."
            " Nothing was applied. Retry later, and send fewer or cheaper queries.",
            retry_after_s=1,
        )


def _paths(lane: Lane, tenant: TenantPath) -> tuple[TenantPath, ...]:
    return branches((lane, *tenant, _OWN))


def _is_exempt(query: Query) -> bool:
    """Return whether this is a page of an open stream, or the read point that live queries share.

    The member sends those one at a time, and a refusal would make the clients reconnect.
    """
    kind = query.kind
    is_shared = isinstance(kind, LiveQuery) and not kind.read_ts and not query.source
    return is_shared or kind.has_backpressure
