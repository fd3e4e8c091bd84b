"""Months and years in `add` and `subtract` of dates and times."""

from calendar import monthrange
from datetime import date, timedelta

import pytest

from support.fql.engine_store import EngineStore


@pytest.fixture(scope="module")
def store() -> EngineStore:
    return EngineStore()


def months_later(day: date, months: int) -> str:
    year, month = divmod(day.year * 12 + day.month - 1 + months, 12)
    return date(year, month + 1, min(day.day, monthrange(year, month + 1)[1])).isoformat()


@pytest.mark.parametrize(
    ("amount", "unit", "months"),
    [
        (0, "months", 0),
        (1, "month", 1),
        (-13, "months", -13),
        (2.0, "months", 2),
        (1, "year", 12),
        (68, "years", 816),  # 1900 has no leap day.
    ],
)
def test_day_is_kept_or_becomes_the_last_of_its_month(store, amount, unit, months):
    days = [date(1967, 12, 25) + timedelta(days=n) for n in range(100)]
    query = f"""days.map(text => [Date(text), Time(text + "T23:30:00.001Z")].map(start =>
      [start.add({amount}, "{unit}"), start.subtract({amount}, "{unit}")]))"""
    dates = [[months_later(day, months), months_later(day, -months)] for day in days]

    found = store.data(query, days=[day.isoformat() for day in days])

    assert [[pair, [f"{one}T23:30:00.001Z" for one in pair]] for pair in dates] == found


@pytest.mark.parametrize(
    ("query", "code"),
    [
        ('Date("+999999999-12-01").add(1, "month")', "invalid_date"),
        ('Date("-999999999-01-31").subtract(1, "month")', "invalid_date"),
        ('Date.today().add(1e300, "years")', "invalid_date"),
        ('Date("+999999999-12-31").toTime("-01:00", "23:30")', "invalid_time"),
        ('Time.now().subtract(9223372036854775807, "years")', "invalid_time"),
        ('Time.now().add(1.5, "months")', "invalid_argument"),
        ('Date.today().add(Math.NaN, "years")', "invalid_argument"),
        ('Date.today().add(Math.Infinity, "years")', "invalid_argument"),
        ('Time.now().difference(Time.now(), "months")', "invalid_unit"),
    ],
)
def test_result_that_is_out_of_range_or_undefined_is_an_error(store, query, code):
    assert code == store.error(query)


def test_indexed_computed_field_can_add_years() -> None:
    store = EngineStore()
    store.data("""Collection.create({ name: "Contract",
      computed_fields: { renewal: { body: "c => c.start.add(1, 'year')" } },
      indexes: { byRenewal: { terms: [{ field: "renewal" }] } } }).name""")
    store.data('Contract.create({ start: Date("2028-02-29") }).id')

    assert 1 == store.data('Contract.byRenewal(Date("2029-02-28")).count()')
