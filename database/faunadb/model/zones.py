"""Named time zones, from the `tzdata` package.

The system's database is never used, so that all members with one release give the same answers.

Note: a later release can have other rules, also for the past. No index may depend on them.
"""

from bisect import bisect_left
from datetime import UTC, datetime, timedelta, tzinfo
from functools import cache
from io import BytesIO
from pkgutil import get_data
from zoneinfo import ZoneInfo

from faunadb.model.times import date_to_days

_DAY_S = 86_400
_CYCLE_S = 146_097 * _DAY_S  # The calendar and its weekdays repeat after 400 years.
_EARLIEST_S, _LATEST_S = date_to_days(2, 1, 1) * _DAY_S, date_to_days(9000, 1, 1) * _DAY_S
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
ZONE_NAMES = frozenset((get_data("tzdata", "zones") or b"").decode().split())


@cache
def named_zone(name: str) -> ZoneInfo:
    """Return the zone with an IANA name. Raises `KeyError` if it is not in `ZONE_NAMES`."""
    if name not in ZONE_NAMES:
        raise KeyError(name)
    return ZoneInfo.from_file(BytesIO(get_data("tzdata", f"zoneinfo/{name}") or b""), name)


def utc_offset_s(zone: tzinfo, seconds: int) -> int:
    """Return the offset of `zone` at a time in seconds since the Unix epoch."""
    return _offset_s(_moment(seconds).astimezone(zone))


def from_local_s(zone: tzinfo, local_s: int, *, fold: int = 0) -> int:
    """Return the second at which the clocks of `zone` show `local_s` seconds since 1970-01-01.

    A time that they skip or repeat has the offset before the change, or after it if `fold` is 1.
    """
    return local_s - _offset_s(_moment(local_s).replace(tzinfo=zone, fold=fold))


def start_of_day_s(zone: tzinfo, days: int) -> int:
    """Return the first second at which the date in `zone` is `days` since 1970-01-01, or later.

    If the clocks skip midnight, that is the time at which they change.
    """
    midnight_s = days * _DAY_S
    first_s, other_s = (from_local_s(zone, midnight_s, fold=fold) for fold in (0, 1))
    if first_s <= other_s:
        return first_s
    skipped = range(other_s, first_s)
    return other_s + bisect_left(skipped, midnight_s, key=lambda s: s + utc_offset_s(zone, s))


def _moment(seconds: int) -> datetime:
    """Return a time within the range of `datetime` to which the same rules apply."""
    if seconds > _LATEST_S:
        seconds = _LATEST_S + (seconds - _LATEST_S) % _CYCLE_S
    return _EPOCH + timedelta(seconds=max(seconds, _EARLIEST_S))


def _offset_s(moment: datetime) -> int:
    return (moment.utcoffset() or timedelta()) // timedelta(seconds=1)
