"""A member's view of the fencing record, and its requests to the record's store.

Every write is conditional on the last read and is followed by another read. Decisions therefore
depend only on what was read, and never on the response to a write, which may be lost.

Times are microseconds of the machine's uptime, which also counts while it is suspended.
"""

from collections.abc import Callable
from functools import partial

import msgspec

from faunadb.model.fencing import Holder, Record
from faunadb.ports import Clock, RecordProblem, RecordRead, RecordStore

US_PER_S = 1_000_000
READ_EVERY_US = 5 * US_PER_S
FRESH_US = US_PER_S  # also the interval of urgent reads, and the pause after a failure
PROBE_VALID_US = 60 * US_PER_S
UNUSABLE_AFTER_US = 10 * US_PER_S


class Reading(msgspec.Struct, frozen=True):
    """A completed read of the record of `group`, begun while the role had the ID `role_id`."""

    result: RecordRead
    group: str
    role_id: str
    began_us: int
    ended_us: int


class RecordWatcher:
    """Reads and replaces the record for the incarnation `own`.

    `subject` returns the cluster's group and the ID of its role. `on_read` follows every read.
    """

    def __init__(
        self,
        store: RecordStore,
        own: Holder,
        clock: Clock,
        subject: Callable[[], tuple[str, str]],
        on_read: Callable[[Reading], None],
    ) -> None:
        self._store = store
        self._own = own
        self._now_us = clock.uptime_us
        self._subject = subject
        self._on_read = on_read
        self.latest: Reading | None = None
        self._is_busy = False
        self._is_outdated = False
        self._is_probing = False
        self._write_problem: RecordProblem | None = None  # of the latest probe or write
        self._probed_us: int | None = None  # the end of the latest probe, or of a failed write
        self._failing_since_us: int | None = None
        self._claim: tuple[int, int] | None = None  # the own claim's epoch, and when it was seen

    @property
    def current(self) -> Reading | None:
        """The latest reading, unless a write or a change of the role has followed its start."""
        latest = self.latest
        is_current = latest and not self._is_outdated and self._is_about_subject(latest)
        return latest if is_current else None

    @property
    def problem(self) -> RecordProblem | None:
        """The reason why the record cannot be read, or else why it cannot be written."""
        return (self.latest and self.latest.result.problem) or self._write_problem

    @property
    def is_unusable(self) -> bool:
        """Whether `problem` has lasted for so long that a forced request does without the store."""
        since_us = self._failing_since_us
        return since_us is not None and self._now_us() - since_us >= UNUSABLE_AFTER_US

    @property
    def wait_us(self) -> int | None:
        """The rest of the own claim's wait at the latest read, or None without such a claim."""
        record = self.latest.result.record if self.latest else None
        if self.latest is None or record is None or self._claim is None:
            return None
        return max(0, self._claim[1] + record.wait_s * US_PER_S - self.latest.ended_us)

    def poll(self, *, is_urgent: bool) -> None:
        """Start a read if one is due."""
        latest = self.latest
        every_us = FRESH_US if is_urgent else READ_EVERY_US
        if not self._is_busy and (
            latest is None
            or not self._is_about_subject(latest)
            or self._now_us() - latest.began_us >= every_us
        ):
            self._read()

    def fresh(self) -> RecordRead | None:
        """Return the result of a read that has just ended, or start one and return None."""
        reading = self.current
        if reading is not None and self._now_us() - reading.ended_us < FRESH_US:
            return reading.result
        self.poll(is_urgent=True)
        return None

    def is_probed(self) -> bool:
        """Return whether the store has recently passed the probe. If not, start one when due."""
        valid_us = FRESH_US if self._write_problem else PROBE_VALID_US
        if self._probed_us is not None and self._now_us() - self._probed_us < valid_us:
            return self._write_problem is None
        self._probe()
        return False

    def check_store(self) -> None:
        """Probe the store until it has passed once, so that the status shows a fault early."""
        probed_us = self._probed_us
        if probed_us is None or (
            self._write_problem and self._now_us() - probed_us >= PROBE_VALID_US
        ):
            self._probe()

    def replace(self, record: Record) -> None:
        """Start to replace the version of `current`, unless the store is busy or not probed."""
        reading = self.current
        if reading and not reading.result.problem and not self._is_busy and self.is_probed():
            self._is_busy = True
            self._is_outdated = True
            self._store.write(reading.group, record, reading.result, self._on_written)

    def _is_about_subject(self, reading: Reading) -> bool:
        return (reading.group, reading.role_id) == self._subject()

    def _read(self) -> None:
        self._is_busy = True
        group, role_id = self._subject()
        self._store.read(group, partial(self._on_result, group, role_id, self._now_us()))

    def _probe(self) -> None:
        if not self._is_probing:
            self._is_probing = True
            self._store.probe(self._subject()[0], self._on_probed)

    def _on_result(self, group: str, role_id: str, began_us: int, result: RecordRead) -> None:
        self._is_busy = False
        self._is_outdated = False
        reading = Reading(result, group, role_id, began_us, self._now_us())
        self.latest = reading
        record = result.record
        if record is not None and record.state == "Claimed" and record.is_of(self._own):
            if self._claim is None or self._claim[0] != record.epoch:
                self._claim = record.epoch, reading.ended_us
        elif result.problem is None:
            self._claim = None
        self._track_failure()
        self._on_read(reading)

    def _on_written(self, problem: RecordProblem | None) -> None:
        if problem is not None:
            self._write_problem = problem
            self._probed_us = self._now_us()
        self._read()

    def _on_probed(self, problem: RecordProblem | None) -> None:
        self._is_probing = False
        self._write_problem = problem
        self._probed_us = self._now_us()
        self._track_failure()

    def _track_failure(self) -> None:
        if self.problem is None:
            self._failing_since_us = None
        elif self._failing_since_us is None:
            self._failing_since_us = self._now_us()
