"""The time zone that an argument names."""

import re
from datetime import UTC, timedelta, timezone, tzinfo

from faunadb.fql.runtime.errors import NotIndexable, invalid_argument
from faunadb.fql.runtime.state import Runtime
from faunadb.model.zones import ZONE_NAMES, named_zone

ZONE_STEPS = 20
_OFFSET = re.compile(r"([+-])([01]\d|2[0-3]):([0-5]\d)", re.ASCII)


def is_named_zone(zone: str) -> bool:
    """Return whether an argument is taken as the name of a zone, whose rules can change."""
    return zone != "UTC" and not _OFFSET.fullmatch(zone)


def parse_zone(rt: Runtime, zone: str) -> tzinfo:
    """Return the zone for an argument. Raises `invalid_argument` and `NotIndexable`."""
    if zone == "UTC":
        return UTC
    rt.charge(ZONE_STEPS)
    if found := _OFFSET.fullmatch(zone):
        offset = timedelta(hours=int(found[2]), minutes=int(found[3]))
        return timezone(-offset if found[1] == "-" else offset)
    if rt.computing:  # Even an unknown name may be known to the next release.
        raise NotIndexable(
            "uses a named time zone, whose rules can change with an upgrade. Store the value in "
            'the document, index the time itself, or use an offset such as "+02:00".'
        )
    if zone not in ZONE_NAMES:
        raise invalid_argument(
            "zone",
            'expected the name of a time zone, such as "Europe/Berlin", or an offset from UTC, '
            'such as "+02:00"',
        )
    return named_zone(zone)
