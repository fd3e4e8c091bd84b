"""The laws of times, dates and time zones, against `datetime`, `calendar` and `zoneinfo`."""

import calendar
import datetime as dt
import math
import re
from decimal import ROUND_HALF_UP, Context, Decimal
from fractions import Fraction
from functools import cache, partial
from importlib.resources import files
from zoneinfo import ZoneInfo

import pytest

from support.fql.value_laws import (
    DAY_NANOS,
    LONG_MAX,
    LONG_MIN,
    Date,
    Fails,
    Law,
    Long,
    Time,
    each_law,
    require,
    respond,
    shared_store,
)
from support.fql.value_samples import DATE_MAX, DATE_MIN, DATES, TIMES, drawn, fitted

SECOND = 10**9
EPOCH = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)
UNITS = {
    "nanoseconds": 1,
    "microsecond": 1000,
    "milliseconds": 10**6,
    "seconds": SECOND,
    "minute": 60 * SECOND,
    "hours": 3600 * SECOND,
    "half days": DAY_NANOS // 2,
    "day": DAY_NANOS,
    "days": DAY_NANOS,
}
MONTHS = {"month": 1, "months": 1, "year": 12, "years": 12}
TIME_UNITS = [*UNITS, *MONTHS, "weeks"]
AMOUNTS = [
    *(0, 1, -1, 12, -13, 400, 2.0, 0.5, -0.5, 1.5, -2.5, 0.3, 1.001, 1 / 3, 0.49999999999999994),
    *(1700000000.123, LONG_MAX, LONG_MIN, 1e300, -math.inf, math.nan),
    *drawn(5, lambda rng: rng.randint(-(10**7), 10**7) / 1000),
]
DAY_TEXTS = [
    *(f"{year}-{day}" for year in (1900, 2023, 2024) for day in ("02-28", "02-29", "02-30")),
    *(f"2024-{month:02}-31" for month in range(1, 13)),
    *("2024-13-01", "2024-00-01", "2024-01-00", "2024-01-32"),
    *("0000-02-29", "-0001-02-29", "-0004-02-29", "+10000-01-01", "10000-01-01", "+2024-01-01"),
    *("2024-1-1", "20240101", "", "+1000000000-01-01", str(DATE_MIN), str(DATE_MAX)),
]
CLOCK_TEXTS = [
    *("00:00", "23:59:59", "12:30:15.5", "12:30:15.123456", "23:59:59.999999999", "24:00:00"),
    *("24:00:01", "25:00", "12:60:00", "23:59:60", "9:00", "12:00:00.1234567891"),
]
OFFSET_TEXTS = [
    "Z",
    "+00:00",
    "+02:00",
    "-0930",
    "+18:00",
    "+18:01",
    "-00:60",
    "+01:59:59",
    "+00:00:60",
    "",
]
ZONES = [
    *("UTC", "+05:45", "-02:30", "Europe/Berlin", "America/Sao_Paulo", "America/Havana"),
    *("Australia/Lord_Howe", "Pacific/Apia", "America/St_Johns"),
]
# In one of the zones, each of these days has a change of the clocks.
CHANGES = [
    Date.of(*day)
    for day in (
        *((2024, 3, 31), (2024, 10, 27), (2018, 11, 4), (2018, 2, 18), (2023, 11, 5), (2024, 4, 7)),
        *(
            (2024, 10, 6),
            (2011, 12, 30),
            (2006, 10, 29),
            (2100, 3, 28),
            (1945, 5, 24),
            (2024, 1, 1),
        ),
    )
]
NEAR_CHANGES = [
    Time(day.days * DAY_NANOS + minutes * 60 * SECOND)
    for day in CHANGES
    for minutes in (-570, -510, 59, 60, 150, 165, 270, 330, 600)
]
PERIODS = ["hour", "day", "week", "month", "quarter", "year"]
DATE_PATTERNS = ["", "%Y-%m-%d", "%-Y %-m %-d %-j", "%y %j %u", "%B %b %A %a", "%G-W%V", "😀%%d"]
TIME_PATTERNS = [*DATE_PATTERNS, "%H:%M:%S.%L %f", "%I %-I %-H %p %z"]


def whole(amount, unit=1):
    """Multiply the digits with which `amount` is written, and round a half away from zero."""
    exact = Context(prec=100).multiply(Decimal(str(amount)), unit)
    return int(exact.to_integral_value(ROUND_HALF_UP))


def valid_date(days, code="invalid_date"):
    require(DATE_MIN.days <= days <= DATE_MAX.days, code)
    return Date(days)


def valid_time(nanos):
    valid_date(nanos // DAY_NANOS, "invalid_time")
    return Time(nanos)


def nanos_of(amount, unit):
    require(unit in UNITS, "invalid_unit")
    require(math.isfinite(amount), "invalid_time")
    return whole(amount, UNITS[unit])


def months_later(day, amount, unit):
    require(math.isfinite(amount) and amount % 1 == 0, "invalid_argument")
    year, month = divmod(day.year * 12 + day.twin.month - 1 + int(amount) * MONTHS[unit], 12)
    _, length = calendar.monthrange(2000 + year % 400, month + 1)
    return Date.of(year, month + 1, min(day.twin.day, length)).days


def time_add(a, b, c):
    if c in MONTHS:
        return valid_time(months_later(a.date, b, c) * DAY_NANOS + a.nanos % DAY_NANOS)
    return valid_time(a.nanos + nanos_of(b, c))


def date_add(a, b, c):
    if c in MONTHS:
        return valid_date(months_later(a, b, c))
    require(c in ("day", "days"), "invalid_unit")
    require(math.isfinite(b), "invalid_date")
    return valid_date(a.days + whole(b))


def difference(a, b, c):
    return fitted(math.trunc(Fraction(a.nanos - b.nanos, nanos_of(1, c))))


def parse_date(text, code="invalid_date"):
    found = re.fullmatch(r"(-?\d{4}|[+-]\d{5,9})-(\d\d)-(\d\d)", text)
    require(found, code)
    try:
        return Date.of(*map(int, found.groups()))
    except ValueError:
        raise Fails(code) from None


def clock_nanos(text, code):
    found = re.fullmatch(r"([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d(?:\.\d{1,9})?))?", text)
    require(found, code)
    hours, minutes, seconds = map(Fraction, found.groups("0"))
    return int((hours * 3600 + minutes * 60 + seconds) * SECOND)


def parse_time(a, b, c):
    clock = DAY_NANOS if b == "24:00:00" else clock_nanos(b, "invalid_time")
    offset = (
        0 if c == "Z" else clock_nanos(re.sub(r".(\d\d):?", r"\1:", c, count=1), "invalid_time")
    )
    require(offset <= 18 * 3600 * SECOND, "invalid_time")
    local = parse_date(a, "invalid_time").days * DAY_NANOS + clock
    return valid_time(local + offset if c[0] == "-" else local - offset)


@cache
def zone_of(name):
    if name[0] in "+-":
        return dt.datetime.strptime(name, "%z").tzinfo
    with files("tzdata").joinpath("zoneinfo", name).open("rb") as file:
        return ZoneInfo.from_file(file)


def local(time, zone):
    return (EPOCH + dt.timedelta(microseconds=time.nanos // 1000)).astimezone(zone_of(zone))


def to_date(a, b):
    return Date.of(*local(a, b).timetuple()[:3])


@cache
def start_of_day(day, zone="UTC"):
    """Search for the first quarter of an hour in which the date is at least `day`."""
    if zone == "UTC":
        return valid_time(day.days * DAY_NANOS)
    times = (Time(day.days * DAY_NANOS + n * 900 * SECOND) for n in range(-96, 96))
    return next(time for time in times if to_date(time, zone) >= day)


def start_of(a, b, c="UTC"):
    if b == "hour":
        clock = local(Time(a.nanos % DAY_NANOS) if c == "UTC" else a, c)
        return Time((a.nanos // SECOND - 60 * clock.minute - clock.second) * SECOND)
    day = a.date if c == "UTC" else to_date(a, c)
    fields = day.twin.timetuple()
    elapsed = {
        "day": 1,
        "week": fields.tm_wday + 1,
        "month": fields.tm_mday,
        "quarter": (day.twin - day.twin.replace(month=(fields.tm_mon - 1) // 3 * 3 + 1, day=1)).days
        + 1,
        "year": fields.tm_yday,
    }
    require(b in elapsed, "invalid_argument")
    return start_of_day(Date(day.days + 1 - elapsed[b]), c)


def to_time(a, b, c):
    nanos = a.days * DAY_NANOS + clock_nanos(c, "invalid_argument")
    offset = local(Time(nanos), "UTC").replace(tzinfo=zone_of(b)).utcoffset()
    return Time(nanos - int(offset.total_seconds()) * SECOND)


def formatted(moment, pattern, year):
    """Call `strftime`, and supply the directives that differ among systems or need the `year`."""
    week_year = year + moment.isocalendar().year - moment.year
    years = {"Y": year, "G": week_year}

    def directive(found):
        letter = found[0][-1]
        if letter in years:
            return f"{Decimal(years[letter]):0{1 if '-' in found[0] else 4 + (years[letter] < 0)}}"
        text = moment.strftime("%f")[:3] if letter == "L" else moment.strftime(f"%{letter}")
        return str(int(text)) if "-" in found[0] else text

    return re.sub("%-?.", directive, pattern)


def calendar_laws(samples, date_of):
    return [
        Law("a.year", lambda a: date_of(a).year, samples),
        Law("a.month", lambda a: a.twin.month, samples),
        Law("a.dayOfMonth", lambda a: a.twin.day, samples),
        Law("a.dayOfWeek", lambda a: a.twin.isoweekday(), samples),
        Law("a.dayOfYear", lambda a: a.twin.timetuple().tm_yday, samples),
    ]


TIME_TEXTS = DAY_TEXTS, CLOCK_TEXTS, OFFSET_TEXTS
DATE_UNITS = ["day", "days", *MONTHS, "hours"]
LAWS = [
    Law("Date(a)", parse_date, DAY_TEXTS),
    Law("Date.fromString(a)", parse_date, DAY_TEXTS),
    Law('Time("#{a}T#{b}#{c}")', parse_time, *TIME_TEXTS),
    Law('Time("2024-12-31T#{a}#{b}")', partial(parse_time, "2024-12-31"), *TIME_TEXTS[1:]),
    Law('Time.fromString(a + "T12:00:00Z")', partial(parse_time, b="12:00", c="Z"), DAY_TEXTS),
    Law("Time(a.toString())", lambda a: a, TIMES),
    Law("Date(a.toString())", lambda a: a, DATES),
    Law("Time.epoch(a, b)", lambda a, b: valid_time(nanos_of(a, b)), AMOUNTS, TIME_UNITS),
    *calendar_laws(TIMES, lambda time: time.date),
    *calendar_laws(DATES, lambda date: date),
    Law("a.hour", lambda a: a.twin.hour, TIMES),
    Law("a.minute", lambda a: a.twin.minute, TIMES),
    Law("a.second", lambda a: a.twin.second, TIMES),
    Law("a.toMicros()", lambda a: fitted(a.nanos // 1000), TIMES),
    Law("a.toMillis()", lambda a: fitted(a.nanos // 10**6), TIMES),
    Law("a.toSeconds()", lambda a: a.nanos // SECOND, TIMES),
    Law("a.add(b, c)", time_add, TIMES, AMOUNTS, TIME_UNITS),
    Law("a.subtract(b, c)", lambda a, b, c: time_add(a, -b, c), TIMES, AMOUNTS, TIME_UNITS),
    Law("a.difference(b, c)", difference, TIMES, TIMES, TIME_UNITS),
    Law("a.add(b, c)", date_add, DATES, AMOUNTS, DATE_UNITS),
    Law("a.subtract(b, c)", lambda a, b, c: date_add(a, -b, c), DATES, AMOUNTS, DATE_UNITS),
    Law("a.difference(b)", lambda a, b: Long(a.days - b.days), DATES, DATES),
    Law("a.toDate()", lambda a: a.date, TIMES),
    Law("a.toDate(b)", to_date, NEAR_CHANGES, ZONES),
    Law("a.startOf(b)", start_of, TIMES, [*PERIODS, "minute"]),
    Law("a.startOf(b, c)", start_of, NEAR_CHANGES, PERIODS, ZONES),
    Law("a.toTime()", start_of_day, DATES),
    Law("a.toTime(b)", start_of_day, CHANGES, ZONES),
    Law("a.toTime(b, c)", to_time, CHANGES, ZONES, [*CLOCK_TEXTS, "00:30", "02:15", "03:00"]),
    Law("a.format(b)", lambda a, b: formatted(a.twin, b, a.year), DATES, DATE_PATTERNS),
    Law("a.format(b)", lambda a, b: formatted(a.twin, b, a.date.year), TIMES, TIME_PATTERNS),
    Law(
        "a.format(b, c)",
        lambda a, b, c: formatted(local(a, c), b, local(a, c).year),
        NEAR_CHANGES,
        ["%Y-%m-%d %H:%M:%S %z"],
        ZONES,
    ),
]
TESTED = ["Time.now", "Date.today", "TransactionTime", "<TransactionTime>.toString"]


@pytest.mark.sampled(10)
@each_law(LAWS)
def test_result_equals_that_of_the_model(law):
    law.check()


def test_present_is_the_time_of_the_query():
    query = "[Time.now(), TransactionTime(), Date.today(), TransactionTime().toString()]"

    found = shared_store().data(query)

    now = Time(shared_store().now_us * 1000)
    assert [str(now), str(now), str(now.date), "[transaction time]"] == found


@pytest.mark.parametrize(
    ("query", "message"),
    [
        (f'Date("{DATE_MAX}").add(1, "day")', f"Date exceeds the maximum value, {DATE_MAX}."),
        ('Date.today().add(-1e19, "days")', f"Date exceeds the minimum value, {DATE_MIN}."),
        ('Date.today().subtract(2e9, "years")', f"Date exceeds the minimum value, {DATE_MIN}."),
        ('Date.today().add(Math.NaN, "days")', "`NaN` is not a valid number of days."),
        ('Time.now().add(-1e19, "days")', "Time exceeds the minimum value."),
        ('Time.now().subtract(-1e19, "days")', "Time exceeds the maximum value."),
        ('Time.epoch(-Math.Infinity, "days")', "`-Infinity` is not a valid number of days."),
    ],
)
def test_error_names_the_limit_that_was_exceeded(query, message):
    assert message == respond(query)["data"]["message"]


@pytest.mark.parametrize("call", ["toDate()", 'add(1, "day")'])
def test_error_explains_that_the_commit_time_is_not_known_yet(call):
    response = respond(f"[{{ placed: TransactionTime() }}].map(.placed.{call})")

    assert "the time of the commit is not known" in response["data"]["message"]
    assert "Null value" not in response["summary"]
