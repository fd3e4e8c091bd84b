"""Cron schedules: five fields or a macro such as `@daily`, evaluated in a time zone.

The `cronsim` library parses the fields. It is small, typed and has no dependencies, and it follows
Debian cron at daylight saving changes: a run in the skipped hour happens right after that hour, and
a run in the repeated hour happens once. Times are Unix timestamps in seconds, and scheduled times
fall on whole minutes.
"""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim, CronSimError

MINUTE_S = 60
MACROS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}


class InvalidSchedule(ValueError):
    """The cron expression or the time zone is invalid. The message is shown to the user."""


class CronSchedule:
    """The run times of one schedule. The constructor raises `InvalidSchedule`."""

    def __init__(self, schedule: str, zone: str) -> None:
        self._fields = MACROS.get(schedule, schedule)
        try:
            self._zone = ZoneInfo(zone)
        except (ZoneInfoNotFoundError, ValueError, OSError) as error:
            raise InvalidSchedule(f"{zone!r} is not a known IANA time zone") from error
        if len(self._fields.split()) != 5:
            raise InvalidSchedule(
                f"{schedule!r} must have five fields or be a macro such as @daily"
            )
        try:
            CronSim(self._fields, datetime.fromtimestamp(0, UTC))
        except CronSimError as error:
            raise InvalidSchedule(f"{schedule!r}: {error}") from error

    def next(self, after: float) -> float | None:
        """Return the first run time after `after`, or None if there is none within decades."""
        return self._first(after, reverse=False)

    def last(self, until: float) -> float | None:
        """Return the latest run time at or before `until`, or None if there is none.

        >>> CronSchedule("*/5 * * * *", "Etc/UTC").last(601)
        600.0
        """
        return self._first(until // MINUTE_S * MINUTE_S + MINUTE_S, reverse=True)

    def count(self, after: float, until: float, limit: int) -> int:
        """Count the run times in the interval (`after`, `until`], stopping at `limit`."""
        count = 0
        moment = self.next(after)
        while moment is not None and moment <= until and count < limit:
            count = count + 1
            moment = self.next(moment)
        return count

    def _first(self, start: float, *, reverse: bool) -> float | None:
        moment = datetime.fromtimestamp(start, self._zone)
        try:
            return next(CronSim(self._fields, moment, reverse=reverse)).timestamp()
        except StopIteration:
            return None
