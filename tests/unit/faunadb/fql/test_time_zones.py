"""Named time zones in formats, dates and reports, across changes of the clocks."""

import zoneinfo
from datetime import date

import pytest

from faunadb.model.zones import ZONE_NAMES, named_zone, start_of_day_s, utc_offset_s
from support.fql.engine_store import EngineStore

DAY_S = 86_400


@pytest.fixture(scope="module")
def store() -> EngineStore:
    return EngineStore()


@pytest.mark.parametrize(
    ("zone", "time", "expected"),
    [
        ("Europe/Berlin", "2024-03-31T00:59:59Z", "2024-03-31 01:59:59 +0100"),
        ("Europe/Berlin", "2024-03-31T01:00:00Z", "2024-03-31 03:00:00 +0200"),
        ("Europe/Berlin", "2024-10-27T00:30:00Z", "2024-10-27 02:30:00 +0200"),
        ("Europe/Berlin", "2024-10-27T01:30:00Z", "2024-10-27 02:30:00 +0100"),
        ("Europe/Berlin", "+123456-07-01T00:00:00Z", "123456-07-01 02:00:00 +0200"),
        ("Europe/Berlin", "0000-07-01T00:00:00Z", "0000-07-01 00:53:28 +005328"),
        ("Australia/Lord_Howe", "2024-04-06T15:00:00Z", "2024-04-07 01:30:00 +1030"),
        ("America/St_Johns", "2024-01-01T00:00:00Z", "2023-12-31 20:30:00 -0330"),
        ("Pacific/Apia", "2011-12-30T10:00:00Z", "2011-12-31 00:00:00 +1400"),
    ],
)
def test_format_uses_the_offset_of_its_time(store, zone, time, expected):
    assert expected == store.data(f'Time("{time}").format("%Y-%m-%d %H:%M:%S %z", "{zone}")')


@pytest.mark.parametrize(
    ("zone", "day", "expected"),
    [
        ("America/Sao_Paulo", "2018-11-04", "2018-11-04T03:00:00Z"),  # It has no midnight.
        ("America/Havana", "2023-11-05", "2023-11-05T04:00:00Z"),  # It has two.
        ("America/Toronto", "1919-03-31", "1919-03-31T04:30:00Z"),  # 23:30 became 00:30.
        ("Pacific/Apia", "2011-12-30", "2011-12-30T10:00:00Z"),  # The whole day was skipped.
        ("-02:30", "2024-01-01", "2024-01-01T02:30:00Z"),
    ],
)
def test_day_starts_at_its_first_instant(store, zone, day, expected):
    assert expected == store.data(f'Date("{day}").toTime("{zone}")')


@pytest.mark.parametrize(
    ("zone", "local", "expected"),
    [
        ("Europe/Berlin", "2027-03-28 01:59:59.25", "2027-03-28T00:59:59.250Z"),
        ("Europe/Berlin", "2027-03-28 02:30", "2027-03-28T01:30:00Z"),  # Skipped, so it is 03:30.
        ("Europe/Berlin", "2027-03-28 09:00", "2027-03-28T07:00:00Z"),
        ("Europe/Berlin", "2027-10-31 02:30", "2027-10-31T00:30:00Z"),  # The first of two.
        ("Europe/Berlin", "2027-10-31 03:00", "2027-10-31T02:00:00Z"),
        ("Europe/Berlin", "+123456-07-01 02:00", "+123456-07-01T00:00:00Z"),
        ("Australia/Lord_Howe", "2024-10-06 02:15", "2024-10-05T15:45:00Z"),  # It is 02:45.
        ("Pacific/Apia", "2011-12-30 12:00", "2011-12-30T22:00:00Z"),  # It is a day later.
        ("-02:30", "1969-12-31 23:59:59.000000001", "1970-01-01T02:29:59.000000001Z"),
    ],
)
def test_local_time_of_day_has_the_offset_before_a_change(store, zone, local, expected):
    day, time = local.split()

    assert expected == store.data(f'Date("{day}").toTime("{zone}", "{time}")')


@pytest.mark.parametrize("time", ["", "9:00", "24:00", "09:60", "09:00:60", "09:00Z", "09:00\\n"])
def test_invalid_time_of_day_is_refused(store, time):
    assert "invalid_argument" == store.error(f'Date("2027-01-01").toTime("UTC", "{time}")')


@pytest.mark.parametrize(
    ("key", "hours"),
    [
        ('t.toDate("Europe/Berlin")', 23),
        ('t.startOf("day", "Europe/Berlin")', 23),
        ('t.startOf("week", "Europe/Berlin")', 7 * 24 - 1),
        ('t.startOf("month", "Europe/Berlin")', 31 * 24 - 1),
        ('t.format("%Y-%m", "Europe/Berlin")', 31 * 24 - 1),
        ('t.startOf("month")', 31 * 24),
    ],
)
def test_group_has_the_hours_of_its_local_period(store, key, hours):
    query = f"""let noon = Time("2024-03-31T12:00:00Z")
        let key = t => {key}
        Set.sequence(-760, 40).map(n => noon.add(n, "hours")).groupBy(key)
          .firstWhere(.key == key(noon))!.count"""

    assert hours == store.data(query)


@pytest.mark.parametrize(
    "names",
    [
        ["America/Santiago", "Asia/Beirut", "Africa/Cairo", "America/St_Johns"],
        pytest.param(sorted(ZONE_NAMES), marks=pytest.mark.extended),
    ],
)
def test_date_changes_at_the_start_of_each_day(names):
    first = (date(2010, 1, 1) - date(1970, 1, 1)).days
    for zone in map(named_zone, names):
        for days in range(first, first + 730):
            start_s = start_of_day_s(zone, days)
            before, at = (s + utc_offset_s(zone, s) for s in (start_s - 1, start_s))
            assert before < days * DAY_S <= at, (zone, days)


@pytest.mark.parametrize("zone", ["", "europe/berlin", "Europe", "../zones", "localtime", "+24:00"])
def test_unknown_zone_is_refused(store, zone):
    assert "invalid_argument" == store.error(f'Time.now().toDate("{zone}")')


def test_date_beyond_the_last_year_is_refused(store):
    assert "invalid_time" == store.error('Time("+999999999-12-31T23:00:00Z").toDate("Asia/Tokyo")')


def test_database_of_the_system_is_not_used(tmp_path):
    (tmp_path / "Asia").mkdir()
    (tmp_path / "Asia/Tokyo").write_bytes(b"damaged")
    zoneinfo.reset_tzpath([tmp_path])
    try:
        assert 9 * 3600 == utc_offset_s(named_zone.__wrapped__("Asia/Tokyo"), 0)
    finally:
        zoneinfo.reset_tzpath()


@pytest.mark.parametrize(("zone", "is_refused"), [("Europe/Berlin", True), ("+01:00", False)])
def test_index_cannot_depend_on_the_rules_of_a_zone(zone, is_refused):
    """After an upgrade, a deletion would compute another entry than the write did."""
    store = EngineStore(typechecked=False)
    store.data("""Collection.create({
      name: "Sale", computed_fields: { day: { body: 's => s.time.toDate(s.zone)' } },
      indexes: { byDay: { terms: [{ field: "day" }] } } })""")

    response = store.query(
        'Sale.create({ time: Time("2024-01-01T23:30:00Z"), zone: z }).id', z=zone
    )

    assert is_refused == ("day uses a named time zone" in str(response["data"]))
    assert (not is_refused) == store.data('Sale.byDay(Date("2024-01-02")).nonEmpty()')
