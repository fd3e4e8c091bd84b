"""The spellings of missing values, Booleans, numbers and times in files from other systems.

The functions here only read text. None of them guesses: a decimal comma or the order of day and
month is an argument, which `faunadb import` takes from an option or from the whole file.
"""

import math
import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from faunadb.fql.importing.messages import DateOrder, DecimalMark
from faunadb.model.times import TIME_MAX, TIME_MIN, parse_date, parse_time
from faunadb.model.values import Date, Time
from faunadb.model.zones import named_zone

# These are compared in lower case, and only where a cell cannot be a string.
MISSING = frozenset({"", "na", "n/a", "#n/a", "<na>", "nan", "nat", "null", "none", "\\n", *"-?."})
BOOLEAN_PAIRS = (
    *(("true", "false"), ("yes", "no"), ("t", "f"), ("y", "n")),
    # A spreadsheet saves Booleans in its own language.
    *(("wahr", "falsch"), ("vrai", "faux"), ("verdadero", "falso"), ("verdadeiro", "falso")),
    *(("vero", "falso"), ("waar", "onwaar"), ("prawda", "fałsz"), ("истина", "ложь")),
    ("sant", "falskt"),
)
BOOLEANS = {word: word == pair[0] for pair in (*BOOLEAN_PAIRS, ("1", "0")) for word in pair}
NUMBER_CHARACTERS_MAX = 400
TIME_CHARACTERS_MAX = 64
UNIX_UNITS_NS = {"seconds": 10**9, "milliseconds": 10**6, "microseconds": 10**3}

# ---------------------------------------------------------------- numbers

_SPACES = " \N{NO-BREAK SPACE}\N{NARROW NO-BREAK SPACE}'\N{RIGHT SINGLE QUOTATION MARK}"
_MINUS = "\N{MINUS SIGN}"
_SHORTENED = re.compile(r"[1-9](?:[.,]([0-9]+))?E\+(1[1-9]|2[01])")


def _number_syntax(point: str, groups: str) -> tuple[re.Pattern[str], dict[int, str | None]]:
    """Return the pattern of a number, and the table that translates it to Python's notation."""
    grouped = rf"[1-9]\d?\d?(?P<group>[{groups}])\d{{3}}(?:(?P=group)\d{{3}})*"
    if "," in groups:
        grouped += r"|[1-9]\d?(,\d\d)+,\d{3}"  # as in India
    digits = rf"(?:\d+|{grouped})(?:[{point}]\d*)?|[{point}]\d+"
    pattern = rf"[-+{_MINUS}]?(?:(?:{digits})(?:e[-+]?\d{{1,3}})?|inf|infinity)"
    table = str.maketrans({**dict.fromkeys(groups), point: ".", _MINUS: "-"})
    return re.compile(pattern, re.ASCII | re.IGNORECASE), table


_NUMBERS = {
    "": _number_syntax(".", _SPACES),
    ".": _number_syntax(".", f",{_SPACES}"),
    ",": _number_syntax(",", f".{_SPACES}"),
}


def plain_number(text: str, decimal: DecimalMark) -> str | None:
    """Return a number in Python's notation, or None if `text` is not one.

    Without a `decimal` mark, the point is the mark, and a comma is not allowed.

    >>> [plain_number("1.500", mark) for mark in ("", ".", ",")], plain_number("1,5", ".")
    (['1.500', '1.500', '1500'], None)
    """
    pattern, table = _NUMBERS[decimal]
    if len(text) > NUMBER_CHARACTERS_MAX or (found := pattern.fullmatch(text)) is None:
        return None
    is_plain = decimal != "," and found.lastindex is None and text[0] != _MINUS
    return text if is_plain else text.translate(table)


def is_rounded(text: str) -> bool:
    """Return whether the nearest double differs from a number in one of the digits it has.

    >>> is_rounded("0.10000000000000001"), is_rounded("12345678901234567.89"), is_rounded("1e-999")
    (False, True, True)
    """
    if len(text) <= 15 and "e" not in text and "E" not in text:
        return False
    if (shortest := repr(number := float(text))) == text:
        return False
    if (digits := _digits(text)) == _digits(shortest):
        return False
    if not math.isfinite(number) or text.lstrip("+-").isdecimal():
        return True
    return digits != _digits(f"{number:.{len(digits) - 1}e}")  # as C's printf writes a double


def is_shortened(text: str) -> bool:
    """Return whether a spreadsheet may have made `text` from a longer code, such as a barcode.

    It writes `E+` from 12 digits on, and codes have up to 22. Other programs write `e+` or `E`.

    >>> [*map(is_shortened, ["4,00638E+12", "4.006381333931E+12", "1.5e+20", "6.02E+23"])]
    [True, False, False, False]
    """
    found = _SHORTENED.fullmatch(text)
    return found is not None and len(found[1] or "") < int(found[2])


def _digits(text: str) -> str:
    return re.sub(r"\D", "", text.lower().partition("e")[0]).strip("0")


# ---------------------------------------------------------------- times

_UNIX_TIME = re.compile(r"(-?[0-9]+)(?:\.([0-9]{1,9}))?")
# The usual part of ISO 8601, which `datetime` parses several times faster than `_MOMENT`.
_ISO = re.compile(
    r"\d{4}-\d\d-\d\d(?:[T ](?:[01]\d|2[0-3]):\d\d:\d\d(?:\.\d{1,6})?(?:Z|[+-]\d\d:[0-5]\d)?)?",
    re.ASCII,
)
_MOMENT = re.compile(
    r"(?P<date>.*?\d\.?)(?:(?:T|,? )(\d\d?):(\d\d)(?::(\d\d)(?:[.,](?P<fraction>\d{1,9}))?)?"
    r"(?:[ \N{NARROW NO-BREAK SPACE}]?(?P<half>[AP]M))?"
    r" ?(?P<offset>Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?)?",
    re.ASCII | re.IGNORECASE,
)
_YEAR_FIRST = re.compile(r"(\d{4})[-/](\d\d?)[-/](\d\d?)", re.ASCII)
_LOCAL_DATE = re.compile(r"(\d{1,4})([-/]|\. ?)(\d\d?)\2(\d{1,4})\.?", re.ASCII)
_MONTH_NAME = re.compile(r"(\w{3},? )?(\d\d?[ -])?[A-Z][A-Za-z]{2,8}[ -]\d", re.ASCII)
_MONTH_NAME_FORMATS = (
    *("%b %d %Y", "%b %d, %Y", "%B %d, %Y", "%d %b %Y", "%d %B %Y", "%d-%b-%Y"),
    *("%a %b %d %Y", "%a, %d %b %Y"),
)
_DAY_NS = 86_400 * 10**9
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_DAY = _EPOCH.toordinal()
_MICROSECOND = timedelta(microseconds=1)
FIRST_SHORT_YEAR = 1969  # as in POSIX: a year of two digits is one of the 100 from this one


class TimeReader:
    """Reads times and dates. `zone` applies to a time without an offset, and is UTC if empty.

    `time_format` is a format of `strptime` or the unit of a Unix time. It is tried first. Without
    it or an `order`, only notations in which the day and the month cannot be confused are read.
    Raises `ValueError` for an unknown zone.
    """

    def __init__(self, zone: str = "", time_format: str = "", order: DateOrder = "") -> None:
        try:
            self._zone = named_zone(zone) if zone else UTC
        except KeyError:
            raise ValueError(f"the time zone {zone[:80]!r} is unknown") from None
        self._format = time_format[:TIME_CHARACTERS_MAX]
        self._order = order

    def read(self, text: str) -> Time | Date | None:
        """Return a `Date` if `text` has no time of day, and None if it is neither."""
        if len(text) > TIME_CHARACTERS_MAX:
            return None
        if self._format and (formatted := self._formatted(text)) is not None:
            return formatted
        try:
            if _ISO.fullmatch(text):
                moment = datetime.fromisoformat(text)
                return self._time(moment) if len(text) > 10 else _date(moment)
            if (found := _MOMENT.fullmatch(text)) and (day := self._day(found["date"])):
                return _date(day) if found[2] is None else self._time_on(day, found)
        except ValueError:  # The calendar has no such day or hour.
            return None
        return parse_time(text) or parse_date(text) if text.startswith(("+", "-")) else None

    def read_time(self, text: str) -> Time | None:
        """Like `read`, but return the start of the day for a date."""
        found = self.read(text)
        if not isinstance(found, Date):
            return found
        with suppress(OverflowError):
            return self._start_of(found)
        return None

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

    def _formatted(self, text: str) -> Time | Date | None:
        if self._format in UNIX_UNITS_NS and (found := _UNIX_TIME.fullmatch(text)):
            digits = found[2] or ""
            time = Time(int(found[1] + digits) * UNIX_UNITS_NS[self._format] // 10 ** len(digits))
            return time if TIME_MIN <= time <= TIME_MAX else None
        if "%" not in self._format or (moment := _parsed(text, self._format)) is None:
            return None
        if not re.search("%[HIXc]", self._format):
            return _date(moment)
        return self._time(moment.replace(tzinfo=UTC) if "GMT" in self._format else moment)

    def _day(self, text: str) -> datetime | None:
        """Return the midnight of a date, without a zone. Raises `ValueError`."""
        if found := _YEAR_FIRST.fullmatch(text):
            year, month, day = map(int, found.groups())
        elif self._order and (found := _LOCAL_DATE.fullmatch(text)):
            parts = dict(zip(self._order, found.group(1, 3, 4), strict=True))
            year, month, day = int(parts["y"]), int(parts["m"]), int(parts["d"])
            if len(parts["y"]) == 2:
                year = FIRST_SHORT_YEAR + (year - FIRST_SHORT_YEAR) % 100
            elif len(parts["y"]) != 4:
                return None
        else:
            formats = _MONTH_NAME_FORMATS if _MONTH_NAME.match(text) else ()
            return next(filter(None, (_parsed(text, each) for each in formats)), None)
        return datetime(year, month, day)  # noqa: DTZ001 - `_time` adds the zone

    def _time_on(self, day: datetime, found: re.Match[str]) -> Time | None:
        """Return the time that a match of `_MOMENT` names on `day`. Raises `ValueError`."""
        hour, minute, second = (int(part or 0) for part in found.group(2, 3, 4))
        if half := found["half"]:
            if not 1 <= hour <= 12:
                return None
            hour = hour % 12 + 12 * (half.upper() == "PM")
        moment = day.replace(hour=hour, minute=minute, second=second)
        fraction = found["fraction"] or "0"
        if (offset := found["offset"]) is None:
            return Time(self._time(moment).nanos + int(fraction.ljust(9, "0")))
        offset = offset.ljust(5, "0") if offset[0] in "+-" else "Z"
        return parse_time(f"{moment.isoformat()}.{fraction}{offset}")

    def _time(self, moment: datetime) -> Time:
        aware = moment if moment.tzinfo else moment.replace(tzinfo=self._zone)
        return Time((aware - _EPOCH) // _MICROSECOND * 1000)


def _date(moment: datetime) -> Date:
    return Date(moment.toordinal() - _EPOCH_DAY)


def _parsed(text: str, time_format: str) -> datetime | None:
    try:
        return datetime.strptime(text, time_format)  # noqa: DTZ007 - `_time` adds the zone
    except ValueError, re.error:
        return None
