"""Parsing and formatting of times and dates."""

import datetime as dt

import pytest
from hypothesis import given
from hypothesis import strategies as st

from faunadb.model import times
from faunadb.model.values import Date, Time


@pytest.mark.parametrize(
    ("text", "formatted"),
    [
        ("2023-02-10T00:00:00Z", "2023-02-10T00:00:00Z"),
        ("2023-02-10T01:02Z", "2023-02-10T01:02:00Z"),
        ("2023-02-10t01:02:03.5z", "2023-02-10T01:02:03.500Z"),
        ("2023-02-10T01:02:03.123456Z", "2023-02-10T01:02:03.123456Z"),
        ("2023-02-10T01:02:03.123456789+02:00", "2023-02-09T23:02:03.123456789Z"),
        ("2023-02-10T00:00:00-0130", "2023-02-10T01:30:00Z"),
        ("2023-02-10T00:00:00+01:02:03", "2023-02-09T22:57:57Z"),
        ("1969-12-31T23:59:59.25+00:00", "1969-12-31T23:59:59.250Z"),
        ("0000-01-01T00:00:00Z", "0000-01-01T00:00:00Z"),
        ("2023-12-31T24:00:00Z", "2024-01-01T00:00:00Z"),
        ("+12023-01-01T00:00:00Z", "+12023-01-01T00:00:00Z"),
        ("-0001-01-01T00:00:00Z", "-0001-01-01T00:00:00Z"),
        ("+999999999-12-31T23:59:59.999999999Z", "+999999999-12-31T23:59:59.999999999Z"),
    ],
)
def test_time_is_parsed_and_formatted_in_utc(text: str, formatted: str) -> None:
    """Offsets, fractions and omitted seconds are handled as in Fauna."""
    time = times.parse_time(text)

    assert time is not None
    assert formatted == times.format_time(time)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "2023-02-10",
        "2023-02-10T00:00:00",
        "12023-01-01T00:00:00Z",
        "+2023-01-01T00:00:00Z",
        "2023-13-01T00:00:00Z",
        "2023-00-01T00:00:00Z",
        "2023-01-32T00:00:00Z",
        "2023-02-29T00:00:00Z",
        "2024-04-31T00:00:00+02:00",
        "2023-01-01T24:00:01Z",
        "2023-01-00T24:00:00Z",  # Python's parser accepts it.
        "2023-01-01T25:00:00Z",
        "2023-01-01T00:60:00Z",
        "2023-01-01T00:00:60Z",
        "2023-01-01T00:00:00+19:00",
        "2023-01-01T00:00:00.1234567891Z",
        "2023-01-01T00:00:00Z ",
        "\uff12023-01-01T00:00:00Z",
        "+999999999-12-31T23:59:59-01:00",
    ],
)
def test_invalid_time_is_rejected(text: str) -> None:
    """This includes a time whose offset moves it past the last supported year."""
    assert None is times.parse_time(text)


@pytest.mark.parametrize("text", ["2023-02-30", "2023-2-3", "12023-01-01", "2023-02-10T00:00:00Z"])
def test_invalid_date_is_rejected(text: str) -> None:
    """Unlike in a time, an out-of-range day is not clamped."""
    assert None is times.parse_date(text)


@given(st.integers(times.DATE_MIN.days, times.DATE_MAX.days))
def test_date_round_trips(days: int) -> None:
    assert Date(days) == times.parse_date(times.format_date(Date(days)))


@given(st.integers(times.TIME_MIN.nanos, times.TIME_MAX.nanos))
def test_time_round_trips_to_the_nanosecond(nanos: int) -> None:
    assert Time(nanos) == times.parse_time(times.format_time(Time(nanos)))


@given(st.dates())
def test_calendar_matches_datetime(date: dt.date) -> None:
    days = date.toordinal() - dt.date(1970, 1, 1).toordinal()

    assert (date.year, date.month, date.day) == times.days_to_date(days)
    assert days == times.date_to_days(date.year, date.month, date.day)
    assert date.isoformat() == times.format_date(Date(days))
