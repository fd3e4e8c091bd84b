"""Built-in members of `Time`, `Date` and `TransactionTime`.

The current time is always the query's snapshot time, so it is constant during a query.

Note: all calendar fields are in UTC, and a day is always 24 hours, unless a method takes a zone.
"""

import re
from datetime import tzinfo
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.runtime.arithmetic import narrow
from faunadb.fql.runtime.display import display
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.fql.runtime.registry import getter, method
from faunadb.fql.runtime.state import OBSERVATION, Runtime
from faunadb.fql.runtime.zones import ZONE_STEPS, parse_zone
from faunadb.fql.stdlib.durations import (
    DAY_SECONDS,
    NANOS,
    checked_date,
    checked_time,
    day_of_week,
    day_of_year,
    months_later,
    offset_days,
    offset_months,
    offset_nanos,
    unit_nanos,
)
from faunadb.model.times import date_to_days, days_to_date, parse_date, parse_time
from faunadb.model.values import TRANSACTION_TIME, Date, Long, Time
from faunadb.model.zones import from_local_s, start_of_day_s, utc_offset_s

_DAY_NANOS = DAY_SECONDS * NANOS


@method("Time", "()", "(time: String) => Time")
@method("Time", "fromString", "(time: String) => Time")
def time_from(rt: Runtime, this: Any, text: str) -> Time:
    """Parse an ISO 8601 timestamp into a Time.

    It needs `Z` or an offset. A day that the month does not have is an error, and so is a leap
    second. 24:00 is the start of the next day.

    Time("2024-03-09T17:04:05+02:00") // => Time("2024-03-09T15:04:05Z")
    Time.fromString("2024-03-09T15:04:05Z") // => Time("2024-03-09T15:04:05Z")
    """
    found = parse_time(text) if len(text) < 64 else None
    if found is None:
        raise QueryError("invalid_time", f"`{text}` is not a valid time.")
    return found


@method("Time", "now", "() => Time", effect=OBSERVATION)
def now(rt: Runtime, this: Any) -> Time:
    """Return the current time, which is the snapshot time and is constant within a query.

    Time.now() == Time.now() // => true
    """
    return Time.from_micros(rt.now_us())


@method("Time", "epoch", "(offset: Number, unit: String) => Time")
def epoch(rt: Runtime, this: Any, offset: float, unit: str) -> Time:
    """Return the time that is `offset` units after 1970-01-01T00:00:00Z.

    The result is rounded to the nearest nanosecond.

    Time.epoch(1700000000, "seconds") // => Time("2023-11-14T22:13:20Z")
    """
    return checked_time(offset_nanos(offset, unit))


@method("Date", "()", "(date: String) => Date")
@method("Date", "fromString", "(date: String) => Date")
def date_from(rt: Runtime, this: Any, text: str) -> Date:
    """Parse a `YYYY-MM-DD` string into a Date.

    Date("2024-03-09") // => Date("2024-03-09")
    Date.fromString("2024-03-09") // => Date("2024-03-09")
    """
    found = parse_date(text) if len(text) < 64 else None
    if found is None:
        raise QueryError("invalid_date", f"`{text}` is not a valid date.")
    return found


@method("Date", "today", "() => Date")
def today(rt: Runtime, this: Any) -> Date:
    """Return the current date in UTC.

    Date.today().year == Time.now().year // => true
    """
    return Date(rt.now_us() // 1_000_000 // DAY_SECONDS)


@method("TransactionTime", "()", "() => TransactionTime")
def transaction_time(rt: Runtime, this: Any) -> Any:
    """Return a placeholder that becomes the transaction's commit time when it is stored.

    The `ts` of a document that the query has written is such a placeholder too. It is not a Time
    until the query has ended: it has none of a Time's methods, fields such as `year` are null, and
    it is neither equal to, before nor after any Time. Use `Time.now()` to compute with the present.

    Book.byId("1")!.update({ soldAt: TransactionTime() }).soldAt isa TransactionTime // => true
    """
    rt.now_us()  # The placeholder in a result is replaced with this time.
    return TRANSACTION_TIME


def _epoch_days(value: Date | Time) -> int:
    """Return the UTC date of `value` in days since 1970-01-01."""
    return value.days if isinstance(value, Date) else value.nanos // _DAY_NANOS


@getter("Time#", "year", "Number")
@getter("Date#", "year", "Number")
def year(rt: Runtime, this: Date | Time) -> int:
    """Return the year.

    Date("2024-03-09").year // => 2024
    Time("2024-03-09T15:04:05Z").year // => 2024
    """
    return days_to_date(_epoch_days(this))[0]


@getter("Time#", "month", "Number")
@getter("Date#", "month", "Number")
def month(rt: Runtime, this: Date | Time) -> int:
    """Return the month, from 1 to 12.

    Date("2024-03-09").month // => 3
    Time("2024-03-09T15:04:05Z").month // => 3
    """
    return days_to_date(_epoch_days(this))[1]


@getter("Time#", "dayOfMonth", "Number")
@getter("Date#", "dayOfMonth", "Number")
def day_of_month(rt: Runtime, this: Date | Time) -> int:
    """Return the day of the month, from 1 to 31.

    Date("2024-03-09").dayOfMonth // => 9
    Time("2024-03-09T15:04:05Z").dayOfMonth // => 9
    """
    return days_to_date(_epoch_days(this))[2]


@getter("Time#", "dayOfWeek", "Number")
@getter("Date#", "dayOfWeek", "Number")
def day_of_week_(rt: Runtime, this: Date | Time) -> int:
    """Return the day of the week, from 1 for Monday to 7 for Sunday.

    Date("2024-03-09").dayOfWeek // => 6
    Time("2024-03-09T15:04:05Z").dayOfWeek // => 6
    """
    return day_of_week(_epoch_days(this))


@getter("Time#", "dayOfYear", "Number")
@getter("Date#", "dayOfYear", "Number")
def day_of_year_(rt: Runtime, this: Date | Time) -> int:
    """Return the day of the year, from 1 to 366.

    Date("2024-03-09").dayOfYear // => 69
    Time("2024-03-09T15:04:05Z").dayOfYear // => 69
    """
    return day_of_year(_epoch_days(this))


@getter("Time#", "hour", "Number")
def hour(rt: Runtime, this: Time) -> int:
    """Return the hour in UTC, from 0 to 23.

    Time("2024-03-09T15:04:05Z").hour // => 15
    """
    return this.nanos // (3600 * NANOS) % 24


@getter("Time#", "minute", "Number")
def minute(rt: Runtime, this: Time) -> int:
    """Return the minute, from 0 to 59.

    Time("2024-03-09T15:04:05Z").minute // => 4
    """
    return this.nanos // (60 * NANOS) % 60


@getter("Time#", "second", "Number")
def second(rt: Runtime, this: Time) -> int:
    """Return the second, from 0 to 59.

    Time("2024-03-09T15:04:05Z").second // => 5
    """
    return this.nanos // NANOS % 60


@method("Time#", "toMicros", "() => Number")
def to_micros(rt: Runtime, this: Time) -> float:
    """Return the number of microseconds since the Unix epoch, rounded down.

    A number that exceeds 64 bits is a Double.

    Time("1970-01-01T00:00:01.5Z").toMicros() // => 1500000
    """
    return narrow(this.nanos // 1000)


@method("Time#", "toMillis", "() => Number")
def to_millis(rt: Runtime, this: Time) -> float:
    """Return the number of milliseconds since the Unix epoch, rounded down.

    A number that exceeds 64 bits is a Double.

    Time("1970-01-01T00:00:01.5Z").toMillis() // => 1500
    """
    return narrow(this.nanos // 1_000_000)


@method("Time#", "toSeconds", "() => Number")
def to_seconds(rt: Runtime, this: Time) -> float:
    """Return the number of seconds since the Unix epoch, rounded down.

    Time("1970-01-01T00:00:01.5Z").toSeconds() // => 1
    """
    return narrow(this.nanos // NANOS)


def _time_months_later(time: Time, months: int) -> Time:
    days, nanos = divmod(time.nanos, _DAY_NANOS)
    return checked_time(months_later(days, months) * _DAY_NANOS + nanos)


@method("Time#", "add", "(amount: Number, unit: String) => Time")
def time_add(rt: Runtime, this: Time, amount: float, unit: str) -> Time:
    """Return the time `amount` units later, for a unit from "nanoseconds" to "years".

    A day is always 24 hours. The amount is rounded to the nearest nanosecond.
    [Months and years](#months-and-years) are an extension.

    Time("2024-03-09T15:00:00Z").add(90, "minutes") // => Time("2024-03-09T16:30:00Z")
    Time("2024-01-31T15:00:00Z").add(1, "month") // => Time("2024-02-29T15:00:00Z")
    """
    if (months := offset_months(amount, unit)) is not None:
        return _time_months_later(this, months)
    return checked_time(this.nanos + offset_nanos(amount, unit))


@method("Time#", "subtract", "(amount: Number, unit: String) => Time")
def time_subtract(rt: Runtime, this: Time, amount: float, unit: str) -> Time:
    """Return the time `amount` units earlier, for a unit from "nanoseconds" to "years".

    A day is always 24 hours. The amount is rounded to the nearest nanosecond.
    [Months and years](#months-and-years) are an extension.

    Time("2024-03-09T15:00:00Z").subtract(7, "days") // => Time("2024-03-02T15:00:00Z")
    """
    if (months := offset_months(amount, unit)) is not None:
        return _time_months_later(this, -months)
    return checked_time(this.nanos - offset_nanos(amount, unit))


@method("Time#", "difference", "(start: Time, unit: String) => Number")
def time_difference(rt: Runtime, this: Time, start: Time, unit: str) -> float:
    """Return the number of complete units from `start` to this time, for a unit up to "days".

    Time("2024-03-09T15:45:00Z").difference(Time("2024-03-09T12:00:00Z"), "hours") // => 3
    """
    span = this.nanos - start.nanos
    count = abs(span) // unit_nanos(unit)
    return narrow(count if span >= 0 else -count)


@method("Date#", "add", "(amount: Number, unit: String) => Date")
def date_add(rt: Runtime, this: Date, amount: float, unit: str) -> Date:
    """Return the date `amount` units later, for the unit "days", "months" or "years".

    A number of days is rounded to a whole one, with a half rounded away from zero.
    [Months and years](#months-and-years) are an extension.

    Date("2024-02-28").add(2, "days") // => Date("2024-03-01")
    Date("2027-01-31").add(1, "month") // => Date("2027-02-28")
    """
    if (months := offset_months(amount, unit)) is not None:
        return checked_date(months_later(this.days, months))
    return checked_date(this.days + offset_days(amount, unit))


@method("Date#", "subtract", "(amount: Number, unit: String) => Date")
def date_subtract(rt: Runtime, this: Date, amount: float, unit: str) -> Date:
    """Return the date `amount` units earlier, for the unit "days", "months" or "years".

    A number of days is rounded to a whole one, with a half rounded away from zero.
    [Months and years](#months-and-years) are an extension.

    Date("2024-03-01").subtract(1, "day") // => Date("2024-02-29")
    Date("2028-02-29").subtract(65, "years") // => Date("1963-02-28")
    """
    if (months := offset_months(amount, unit)) is not None:
        return checked_date(months_later(this.days, -months))
    return checked_date(this.days - offset_days(amount, unit))


@method("Date#", "difference", "(start: Date) => Number")
def date_difference(rt: Runtime, this: Date, start: Date) -> int:
    """Return the number of days from `start` to this date.

    Date("2024-03-09").difference(Date("2024-03-01")) // => 8
    """
    return Long(this.days - start.days)


@method("Time#", "toString", "() => String")
def time_to_string(rt: Runtime, this: Time) -> str:
    """Return the time as an ISO 8601 timestamp in UTC.

    Time("2024-03-09T17:04:05+02:00").toString() // => "2024-03-09T15:04:05Z"
    """
    return display(rt, this)


@method("Date#", "toString", "() => String")
def date_to_string(rt: Runtime, this: Date) -> str:
    """Return the date in the form `YYYY-MM-DD`.

    Date("2024-03-09").toString() // => "2024-03-09"
    """
    return display(rt, this)


@method("TransactionTime#", "toString", "() => String")
def transaction_time_to_string(rt: Runtime, this: Any) -> str:
    """Return the string "[transaction time]", because the commit time is not known yet.

    TransactionTime().toString() // => "[transaction time]"
    """
    return display(rt, this)


# ---------------------------------------------------------------- time zones

_TIME_OF_DAY = re.compile(r"([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d)(?:\.(\d{1,9}))?)?", re.ASCII)
# The position of a day in each period, from 1.
_DAY_IN = {
    "day": lambda _: 1,
    "week": day_of_week,
    "month": lambda days: days_to_date(days)[2],
    "quarter": lambda days: days - _first_day_of_quarter(*days_to_date(days)[:2]) + 1,
    "year": day_of_year,
}


def _first_day_of_quarter(year: int, month: int) -> int:
    return date_to_days(year, month - (month - 1) % 3, 1)


def _local_days(time: Time, zone: tzinfo) -> int:
    seconds = time.nanos // NANOS
    return (seconds + utc_offset_s(zone, seconds)) // DAY_SECONDS


def _start(rt: Runtime, days: int, zone: tzinfo) -> Time:
    rt.charge(ZONE_STEPS)
    return checked_time(start_of_day_s(zone, days) * NANOS)


@method("Time#", "toDate", "() => Date", "(zone: String) => Date", extension=True)
def to_date(rt: Runtime, this: Time, zone: str = "UTC") -> Date:
    """Return the date in UTC or in a [time zone](#time-zones).

    Time("2024-03-09T23:30:00Z").toDate("Europe/Berlin") // => Date("2024-03-10")
    """
    days = _local_days(this, parse_zone(rt, zone))
    checked_time(days * DAY_SECONDS * NANOS)  # Dates have the same range of years.
    return Date(days)


@method(
    "Time#",
    "startOf",
    "(period: String) => Time",
    "(period: String, zone: String) => Time",
    extension=True,
)
def start_of(rt: Runtime, this: Time, period: str, zone: str = "UTC") -> Time:
    """Return the start of the "hour", "day", "week", "month", "quarter" or "year".

    A week starts on Monday. The default [time zone](#time-zones) is UTC. An hour that is repeated
    when the clocks go back has two starts.

    Time("2024-03-31T12:00:00Z").startOf("week", "Europe/Berlin") // => Time("2024-03-24T23:00:00Z")
    """
    if period == "hour":
        seconds = this.nanos // NANOS
        local_s = seconds + utc_offset_s(parse_zone(rt, zone), seconds)
        return checked_time((seconds - local_s % 3600) * NANOS)
    if (day_in := _DAY_IN.get(period)) is None:
        expected = 'expected "hour", "day", "week", "month", "quarter" or "year"'
        raise invalid_argument("period", expected)
    days = _local_days(this, parsed := parse_zone(rt, zone))
    return _start(rt, days + 1 - day_in(days), parsed)


@method(
    "Date#",
    "toTime",
    "() => Time",
    "(zone: String) => Time",
    "(zone: String, timeOfDay: String) => Time",
    extension=True,
)
def to_time(rt: Runtime, this: Date, zone: str = "UTC", time_of_day: str | None = None) -> Time:
    """Return the start of the day, or its local `timeOfDay`, in UTC or a [time zone](#time-zones).

    `timeOfDay` has the form "09:30", "09:30:15" or "09:30:15.25".

    Date("2024-07-01").toTime("Europe/Berlin") // => Time("2024-06-30T22:00:00Z")
    Date("2027-03-28").toTime("Europe/Berlin", "09:00") // => Time("2027-03-28T07:00:00Z")
    """
    parsed = parse_zone(rt, zone)
    if time_of_day is None:
        return _start(rt, this.days, parsed)
    if (found := _TIME_OF_DAY.fullmatch(time_of_day)) is None:
        raise invalid_argument(
            "timeOfDay", 'expected a time from "00:00" to "23:59:59.999999999", such as "09:30"'
        )
    rt.charge(ZONE_STEPS)
    hours, minutes, seconds, fraction = found.groups("0")
    local_s = this.days * DAY_SECONDS + int(hours) * 3600 + int(minutes) * 60 + int(seconds)
    return checked_time(from_local_s(parsed, local_s) * NANOS + int(fraction.ljust(9, "0")))
