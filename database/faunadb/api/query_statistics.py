"""Counts and durations of the queries that clients have sent to this member."""

from faunadb.histogram import Histogram


class QueryStatistics:
    """Totals since the process started, for `/query/1` only. `durations` has every query."""

    def __init__(self) -> None:
        self.durations = Histogram()
        self.failed_total = 0  # responses with a status other than 200
