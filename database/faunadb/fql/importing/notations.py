"""The spellings of missing values, Booleans, times and numbers in files from other systems."""

import math
import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from faunadb.model.times import TIME_MAX, TIME_MIN, parse_date, parse_time
from faunadb.model.values import Date, Time
from faunadb.model.zones import named_zone

# These are compared in lower case, and only where a cell cannot be a string.
MISSING = frozenset({"", "na", "n/a", "#n/a", "<na>", "nan", "nat", "null", "none", "\\n", *"-?."})
BOOLEAN_PAIRS = (("true", "false"), ("yes", "no"), ("t", "f"), ("y", "n"))
BOOLEANS = {word: word == pair[0] for pair in (*BOOLEAN_PAIRS, ("1", "0")) for word in pair}
TIME_CHARACTERS_MAX = 64
UNIX_UNITS_NS = {"seconds": 10**9, "milliseconds": 10**6, "microseconds": 10**3}
_UNIX_TIME = re.compile(r"(-?[0-9]+)(?:\.([0-9]{1,9}))?")
_YEAR_FIRST = re.compile(
    r"(\d{4})[-/](\d\d?)[-/](\d\d?)"
    r"(?:[T ](\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)? ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?)?",
    re.ASCII,
)
_MONTH_NAME = re.compile(r"(\w{3},? )?(\d\d?[ -])?[A-Z][A-Za-z]{2,8}[ -]\d", re.ASCII)
_MONTH_NAME_FORMATS = (
    *("%b %d %Y", "%b %d, %Y", "%B %d, %Y", "%d %b %Y", "%d %B %Y", "%d-%b-%Y"),
    *("%a %b %d %Y", "%a, %d %b %Y %H:%M:%S %z", "%a, %d %b %Y %H:%M:%S GMT"),
)
_DAY_NS = 86_400 * 10**9
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def is_rounded(text: str) -> bool:
    """Return whether the nearest double differs from a number in one of the digits it has.

    >>> is_rounded("0.10000000000000001"), is_rounded("12345678901234567.89")
    (False, True)
    """
    if len(text) <= 15 or not math.isfinite(number := float(text)):
        return False
    digits = _digits(text)
    nearest = f"{number:.{max(len(digits) - 1, 0)}e}"
    return digits not in (_digits(nearest), _digits(repr(number)))


def _digits(text: str) -> str:
    return re.sub(r"\D", "", text.lower().partition("e")[0]).strip("0")


class TimeReader:
    """Reads times and dates. `zone` applies to a time without an offset, and is UTC if empty.

    `time_format` is a format of `strptime` or the unit of a Unix time. It is tried first. Without
    it, only notations in which the day and the month cannot be confused are read.
    Raises `ValueError` for an unknown zone.
    """

    def __init__(self, zone: str = "", time_format: str = "") -> None:
        try:
            self._zone = named_zone(zone) if zone else UTC
        except KeyError:
            raise ValueError(f"the time zone {zone[:80]!r} is unknown") from None
        self._format = time_format[:TIME_CHARACTERS_MAX]

    def read(self, text: str) -> Time | Date | None:
        """Return a `Date` if `text` has no time of day, and None if it is neither."""
        if len(text) > TIME_CHARACTERS_MAX:
            return None
        if self._format in UNIX_UNITS_NS and (found := _UNIX_TIME.fullmatch(text)):
            digits = found[2] or ""
            time = Time(int(found[1] + digits) * UNIX_UNITS_NS[self._format] // 10 ** len(digits))
            return time if TIME_MIN <= time <= TIME_MAX else None
        formats = [self._format] if "%" in self._format else []
        for each in (*formats, *(_MONTH_NAME_FORMATS if _MONTH_NAME.match(text) else ())):
            try:
                moment = datetime.strptime(text, each)  # noqa: DTZ007 - `_time` adds the zone
            except (ValueError, re.error):
                continue
            if not re.search("%[HIXc]", each):
                return parse_date(moment.date().isoformat())
            return self._time(moment.replace(tzinfo=UTC) if "GMT" in each else moment)
        return self._year_first(text)

    def read_time(self, text: str) -> Time | None:
        """Like `read`, but return the start of the day for a date."""
        found = self.read(text)
        return self._start_of(found) if isinstance(found, Date) else found

    def read_midnight(self, text: str) -> Date | None:
        """Return the date of a time at which a day begins in the zone, and otherwise None."""
        if not isinstance(time := self.read(text), Time):
            return None
        days = time.nanos // _DAY_NS
        with suppress(OverflowError):
            # East of UTC, a day begins on the day before.
            for date in (Date(days), Date(days + 1)):
                if time == self._start_of(date):
                    return date
        return None

    def _start_of(self, date: Date) -> Time:
        return self._time((_EPOCH + timedelta(date.days)).replace(tzinfo=None))

    def _year_first(self, text: str) -> Time | Date | None:
        if (found := _YEAR_FIRST.fullmatch(text)) is None:
            return None
        year, month, day, hour, minute, second = (int(part or 0) for part in found.groups()[:6])
        try:
            moment = datetime(year, month, day, hour, minute, second)  # noqa: DTZ001 - as above
        except ValueError:
            return None
        if found[4] is None:
            return parse_date(moment.date().isoformat())
        fraction = found[7] or "0"
        offset = found[8]
        if offset is None:
            return Time(self._time(moment).nanos + int(fraction.ljust(9, "0")))
        offset = offset.ljust(5, "0") if offset[0] in "+-" else "Z"
        return parse_time(f"{moment.isoformat()}.{fraction}{offset}")

    def _time(self, moment: datetime) -> Time:
        aware = moment if moment.tzinfo else moment.replace(tzinfo=self._zone)
        return Time.from_micros((aware - _EPOCH) // timedelta(microseconds=1))
