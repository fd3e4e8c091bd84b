"""The requests and the response of `/activity/1`. Members also send them to each other."""

from typing import Annotated, Literal

import msgspec

ROWS_MAX = 200
INTERVAL_S_MAX = 30
ID_PATTERN = r"^[qs][0-9a-f]{12}\Z"  # of a query or a shape
SUMS = ("calls", "total_s", "cpu_s", "keys", "evaluations", "errors", "refusals", "timeouts")
_Limit = Annotated[int, msgspec.Meta(ge=1, le=ROWS_MAX)]


class TopRequest(msgspec.Struct, frozen=True, tag_field="action", tag="top"):
    """A request for the totals, or for their increase during the next `interval_s`."""

    sort: Literal["cpu_s", "wait_s", "calls", "keys", "errors"] = "cpu_s"
    limit: _Limit = 20
    interval_s: Annotated[float, msgspec.Meta(ge=0, le=INTERVAL_S_MAX)] = 0


class ListRequest(msgspec.Struct, frozen=True, tag_field="action", tag="list"):
    """A request for the oldest queries in progress."""

    limit: _Limit = 20


class CancelRequest(msgspec.Struct, frozen=True, tag_field="action", tag="cancel"):
    """A request to cancel the query with this ID, or all queries of the shape with this ID."""

    id: Annotated[str, msgspec.Meta(pattern=ID_PATTERN)]


ActivityRequest = TopRequest | ListRequest | CancelRequest


class Shape(msgspec.Struct, gc=False):
    """The totals of one query shape in one database.

    Between members, `database` is the database's number. A client gets its path and `wait_s`.
    """

    id: str
    database: str
    query: str
    calls: int = 0
    total_s: float = 0.0
    cpu_s: float = 0.0
    wait_s: float = 0.0
    keys: int = 0
    evaluations: int = 0  # that have started, on the event loop or in a worker
    errors: int = 0  # including `refusals` and `timeouts`
    refusals: int = 0
    timeouts: int = 0
    plan: str = ""
    hint: str = ""
    name: str = ""  # chosen by the caller, and only for display

    @property
    def has_activity(self) -> bool:
        return bool(self.calls or self.evaluations or self.cpu_s or self.keys)

    def add(self, other: Shape, sign: int = 1) -> None:
        """Add the totals of `other`, or subtract them if `sign` is -1."""
        for name in SUMS:
            setattr(self, name, getattr(self, name) + sign * getattr(other, name))
        self.plan = self.plan or other.plan
        self.hint = self.hint or other.hint


class RunningQuery(msgspec.Struct):
    """A query that has no response yet. `database` is as in `Shape`."""

    id: str
    shape: str
    database: str
    query: str
    age_s: float
    source: str
    cancelled: bool
    member: str = ""
    name: str = ""


class Activity(msgspec.Struct):
    """A response. `count` is the number of shapes or queries that matched, before any limit."""

    count: int = 0
    shapes: list[Shape] = []
    queries: list[RunningQuery] = []
    missing_members: list[str] = []
