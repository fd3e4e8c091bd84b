"""Counts and durations of the queries that clients have sent to this member."""

import math
from collections import Counter
from collections.abc import Callable

import msgspec

from faunadb.histogram import Histogram
from faunadb.node.requests import Caller, Outcome


class SlowQuery(msgspec.Struct, frozen=True):
    """A query that reached the threshold. It contains the client's data, unfiltered."""

    duration_s: float
    caller: Caller
    body: bytes
    outcome: Outcome
    tags: str
    traceparent: str


class QueryStatistics:
    """Totals since the process started, for `/query/1` only. `durations` has every query."""

    def __init__(self) -> None:
        self.durations = Histogram()
        self.failures = Counter(dict.fromkeys((429, 440, 500, 503), 0))  # by status, other than 200
        self.slow_total = 0
        self.slow_s = math.inf  # the threshold
        self.on_slow: Callable[[SlowQuery], None] = lambda _: None

    def add_slow(self, query: SlowQuery) -> None:
        """Count a query that took at least `slow_s`, and pass it to `on_slow`."""
        self.slow_total += 1
        self.on_slow(query)
