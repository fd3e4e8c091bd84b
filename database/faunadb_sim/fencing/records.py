"""A store for fencing records in memory, whose requests can be slow, fail or be unanswered."""

from collections.abc import Callable
from functools import partial

from faunadb.model.fencing import Record
from faunadb.ports import RecordProblem, RecordRead

UNREACHABLE: RecordProblem | None = RecordProblem("unreachable", "the store does not respond")
Event = Callable[[], None]


class RecordBucket:
    """The records by group. Reads and conditional writes are linearizable."""

    def __init__(self) -> None:
        self.records: dict[str, RecordRead] = {}
        self._versions = 0
        self.on_next_write: Event | None = None

    def get(self, group: str) -> RecordRead:
        return self.records.get(group, RecordRead())

    def put(self, group: str, record: Record, replaced: RecordRead) -> bool:
        """Write a record if the bucket still has the version that was read."""
        if self.get(group).version != replaced.version:
            return False
        self._versions += 1
        self.records[group] = RecordRead(record, (str(self._versions), ""))
        notify, self.on_next_write = self.on_next_write, None
        if notify is not None:
            notify()
        return True


class RecordLink:
    """One member's connection to a bucket. Implements `ports.RecordStore`.

    `exchange` calls a function when a request arrives, and that function's result when the response
    does. A request fails while `is_cut`. If that begins later, only the response is lost.
    """

    def __init__(
        self, bucket: RecordBucket, exchange: Callable[[Callable[[], Event]], None]
    ) -> None:
        self.bucket, self._exchange = bucket, exchange
        self.is_cut = False
        self.probe_problem: RecordProblem | None = None

    def read(self, group: str, done: Callable[[RecordRead], None]) -> None:
        self._request(lambda: self.bucket.get(group), RecordRead(problem=UNREACHABLE), done)

    def write(
        self,
        group: str,
        record: Record,
        replaced: RecordRead,
        done: Callable[[RecordProblem | None], None],
    ) -> None:
        def put() -> RecordProblem | None:
            self.bucket.put(group, record, replaced)
            return None

        self._request(put, UNREACHABLE, done)

    def probe(self, group: str, done: Callable[[RecordProblem | None], None]) -> None:  # noqa: ARG002
        self._request(lambda: self.probe_problem, UNREACHABLE, done)

    def _request[T](self, work: Callable[[], T], failure: T, done: Callable[[T], None]) -> None:
        def finish(result: T) -> None:
            done(failure if self.is_cut else result)

        self._exchange(lambda: partial(finish, failure if self.is_cut else work()))
