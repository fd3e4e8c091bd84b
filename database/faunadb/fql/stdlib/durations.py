"""Time units, months, and range-checked conversion of time offsets to nanoseconds.

Note: a Double amount is multiplied in floating point. `Time.add` multiplies only the fractional
part that way and truncates to nanoseconds. `Time.epoch` multiplies the entire amount and rounds.
"""

import math

from faunadb.errors import QueryError
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.model.times import TIME_MAX, TIME_MIN, date_to_days, days_to_date
from faunadb.model.values import Time

NANOS = 1_000_000_000
DAY_SECONDS = 86_400
_UNITS = {
    "day": DAY_SECONDS * NANOS,
    "half day": DAY_SECONDS // 2 * NANOS,
    "hour": 3600 * NANOS,
    "minute": 60 * NANOS,
    "second": NANOS,
    "millisecond": 1_000_000,
    "microsecond": 1000,
    "nanosecond": 1,
}
UNITS_NANOS = _UNITS | {f"{unit}s": nanos for unit, nanos in _UNITS.items()}
_UNITS_MONTHS = {"month": 1, "months": 1, "year": 12, "years": 12}


def unit_nanos(unit: str) -> int:
    """Return the length of `unit` in nanoseconds, or raise `invalid_unit`."""
    nanos = UNITS_NANOS.get(unit.strip())
    if nanos is None:
        raise QueryError("invalid_unit", f"`{unit}` is not a valid time unit.")
    return nanos


def offset_nanos(amount: float, unit: str, bound: str = "maximum") -> int:
    """Return `amount` units in nanoseconds, or raise `invalid_time` if it is not finite."""
    nanos = unit_nanos(unit)
    if isinstance(amount, float):
        if not math.isfinite(amount):
            raise time_range_error(bound)
        fraction, integral = math.modf(abs(amount))
        offset = int(integral) * nanos + int(fraction * nanos)
        return -offset if amount < 0 else offset
    return amount * nanos


def offset_months(amount: float, unit: str) -> int | None:
    """Return `amount` units in months, or None for another unit. Raises `invalid_argument`."""
    if (months := _UNITS_MONTHS.get(unit.strip())) is None:
        return None
    if isinstance(amount, float) and not amount.is_integer():
        raise invalid_argument("amount", "expected a whole number of months or years")
    return int(amount) * months


def months_later(days: int, months: int) -> int:
    """Return the same day `months` later, or the last day of a month that is too short for it."""
    year, month, day = days_to_date(days)
    first, following = (
        date_to_days(year + number // 12, number % 12 + 1, 1)
        for number in (month + months - 1, month + months)
    )
    return min(first + day, following) - 1


def epoch_nanos(amount: float, unit: str) -> int:
    """Return `amount` units rounded to nanoseconds, or raise `invalid_time` if not finite."""
    nanos = amount * unit_nanos(unit)
    if not isinstance(nanos, float):
        return nanos
    if not math.isfinite(nanos):
        raise time_range_error("maximum")
    integral = math.floor(nanos)
    return integral + (nanos - integral >= 0.5)


def time_range_error(bound: str) -> QueryError:
    """Return the error for a time beyond `bound`, which is "minimum" or "maximum"."""
    return QueryError("invalid_time", f"Time exceeds the {bound} value.")


def checked_time(nanos: int) -> Time:
    """Return the Time at `nanos`, or raise `invalid_time` beyond the years ±999,999,999."""
    if nanos > TIME_MAX.nanos:
        raise time_range_error("maximum")
    if nanos < TIME_MIN.nanos:
        raise time_range_error("minimum")
    return Time(nanos)


def day_of_week(days: int) -> int:
    """Return the weekday of a day since the Unix epoch, from 1 for Monday to 7 for Sunday."""
    return (days + 3) % 7 + 1


def day_of_year(days: int) -> int:
    """Return the day of the year of a day since the Unix epoch, with 1 for January 1."""
    return days - date_to_days(days_to_date(days)[0], 1, 1) + 1
