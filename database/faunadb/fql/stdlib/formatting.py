"""Extensions that produce text: trimming, padding, joining, time formats and random UUIDs.

Note: the results do not depend on a locale. An index on a computed field requires every member and
every version to compute the same value, so it cannot use a named time zone.
"""

import re
from typing import Any

from faunadb.fql.runtime.budget import COLLATED_CHAR_STEPS
from faunadb.fql.runtime.display import charge_string, checked_string, display
from faunadb.fql.runtime.errors import invalid_argument, query_error
from faunadb.fql.runtime.registry import method
from faunadb.fql.runtime.state import OBSERVATION, Runtime
from faunadb.fql.stdlib.durations import DAY_SECONDS, NANOS, day_of_week, day_of_year
from faunadb.fql.stdlib.temporal import parse_zone
from faunadb.model.collation import COLLATED_CHARS_MAX, string_key
from faunadb.model.times import days_to_date
from faunadb.model.values import Date, Time
from faunadb.model.zones import utc_offset_s

# Unicode's property White_Space, and the byte order mark.
_WHITESPACE = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000\ufeff"
)
_MONTHS = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September",
    "October", "November", "December",
)  # fmt: skip
_WEEKDAYS = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_DIRECTIVE = re.compile(r"%-?.?", re.DOTALL)
_FORMAT_STEPS = 30


@method("String#", "collationKey", "() => Bytes", extension=True)
def collation_key(rt: Runtime, this: str) -> bytes:
    """Return a key for sorting alphabetically. Case and accents only decide between equal letters.

    An index with the field among its values can serve this order.

    ["b", "Z", "É", "a"].order(.collationKey()) // => ["a", "b", "É", "Z"]
    """
    if not this.isascii():
        rt.charge(COLLATED_CHAR_STEPS * min(len(this), COLLATED_CHARS_MAX))
    return string_key(this)


@method("String#", "trim", "() => String", extension=True)
def trim(rt: Runtime, this: str) -> str:
    """Remove the whitespace at both ends.

    " Emma ".trim() // => "Emma"
    """
    return this.strip(_WHITESPACE)


@method("String#", "trimStart", "() => String", extension=True)
def trim_start(rt: Runtime, this: str) -> str:
    """Remove the whitespace at the start.

    " Emma ".trimStart() // => "Emma "
    """
    return this.lstrip(_WHITESPACE)


@method("String#", "trimEnd", "() => String", extension=True)
def trim_end(rt: Runtime, this: str) -> str:
    """Remove the whitespace at the end.

    " Emma ".trimEnd() // => " Emma"
    """
    return this.rstrip(_WHITESPACE)


_PAD_SIGNATURES = ("(length: Int) => String", "(length: Int, padding: String) => String")


@method("String#", "padStart", *_PAD_SIGNATURES, extension=True)
def pad_start(rt: Runtime, this: str, length: int, padding: str = " ") -> str:
    """Prepend spaces or `padding` up to `length` characters.

    "7".padStart(3, "0") // => "007"
    """
    return checked_string(_repeated(rt, padding, length - len(this)) + this)


@method("String#", "padEnd", *_PAD_SIGNATURES, extension=True)
def pad_end(rt: Runtime, this: str, length: int, padding: str = " ") -> str:
    """Append spaces or `padding` up to `length` characters.

    "Emma".padEnd(7, ".") // => "Emma..."
    """
    return checked_string(this + _repeated(rt, padding, length - len(this)))


def _repeated(rt: Runtime, padding: str, length: int) -> str:
    if length <= 0 or not padding:
        return ""
    charge_string(rt, length)
    return (padding * (1 + length // len(padding)))[:length]


@method("Array#", "join", "() => String", "(separator: String) => String", extension=True)
def join(rt: Runtime, this: list[Any], separator: str = ",") -> str:
    """Join the elements as strings, with commas or `separator`.

    ["a", "b", "c"].join(", ") // => "a, b, c"
    """
    parts = []
    length = -len(separator)
    for item in this:
        parts.append(display(rt, item))
        rt.charge(1)
        charge_string(rt, len(parts[-1]))
        length += len(separator) + len(parts[-1])
    charge_string(rt, max(0, length))
    return checked_string(separator.join(parts))


@method(
    "Time#",
    "format",
    "(pattern: String) => String",
    "(pattern: String, zone: String) => String",
    extension=True,
)
def format_time(rt: Runtime, this: Time, pattern: str, zone: str = "UTC") -> str:
    """Fill in a [pattern](#time-patterns), in UTC or in a [time zone](#time-zones).

    Time("2024-03-09T15:04:05Z").format("%H:%M", "+02:00") // => "17:04"
    Time("2024-07-09T15:04:05Z").format("%H:%M %z", "America/New_York") // => "11:04 -0400"
    """
    offset_s = 0 if zone == "UTC" else utc_offset_s(parse_zone(rt, zone), this.nanos // NANOS)
    seconds, nanos = divmod(this.nanos + offset_s * NANOS, NANOS)
    days, seconds = divmod(seconds, DAY_SECONDS)
    hour = seconds // 3600
    clock = {
        "H": f"{hour:02}",
        "I": f"{hour % 12 or 12:02}",
        "p": "AM" if hour < 12 else "PM",
        "M": f"{seconds // 60 % 60:02}",
        "S": f"{seconds % 60:02}",
        "L": f"{nanos // 1_000_000:03}",
        "f": f"{nanos // 1000:06}",
        "z": _offset_text(offset_s),
    }
    return _filled(rt, pattern, _calendar(days) | clock)


def _offset_text(offset_s: int) -> str:
    """Return an offset as in "+0200", followed by its seconds if it has any."""
    minutes, seconds = divmod(abs(offset_s), 60)
    text = f"{'-' if offset_s < 0 else '+'}{minutes // 60:02}{minutes % 60:02}"
    return f"{text}{seconds:02}" if seconds else text


@method("Date#", "format", "(pattern: String) => String", extension=True)
def format_date(rt: Runtime, this: Date, pattern: str) -> str:
    """Fill in a [pattern](#time-patterns).

    Date("2024-03-09").format("%-d %B %Y") // => "9 March 2024"
    """
    return _filled(rt, pattern, _calendar(this.days))


def _calendar(days: int) -> dict[str, str]:
    """Return the text of each directive for a date in days since 1970-01-01."""
    year, month, day = days_to_date(days)
    weekday = day_of_week(days)
    thursday = days + 4 - weekday  # An ISO week belongs to the year of its Thursday.
    return {
        "Y": f"{year:04}",
        "y": f"{year % 100:02}",
        "m": f"{month:02}",
        "B": _MONTHS[month - 1],
        "b": _MONTHS[month - 1][:3],
        "d": f"{day:02}",
        "j": f"{day_of_year(days):03}",
        "A": _WEEKDAYS[weekday - 1],
        "a": _WEEKDAYS[weekday - 1][:3],
        "u": str(weekday),
        "G": f"{days_to_date(thursday)[0]:04}",
        "V": f"{(day_of_year(thursday) + 6) // 7:02}",
    }


def _filled(rt: Runtime, pattern: str, texts: dict[str, str]) -> str:
    rt.charge(_FORMAT_STEPS + 2 * pattern.count("%"))

    def text_of(found: re.Match[str]) -> str:
        directive = found[0]
        if directive == "%%":
            return "%"
        if (text := texts.get(directive[-1])) is None:
            known = " ".join(f"%{letter}" for letter in texts)
            raise invalid_argument(
                "pattern", f"`{directive}` at index {found.start()} is not one of {known} %%"
            )
        return text if len(directive) == 2 else text.lstrip("0") or "0"

    return checked_string(_DIRECTIVE.sub(text_of, pattern))


@method("UUID", "random", "() => String", effect=OBSERVATION, extension=True)
def random_uuid(rt: Runtime, this: Any) -> str:
    """Return a random version 4 UUID as a string, because the drivers have no type for UUIDs.

    UUID.random().split("-").map(.length) // => [8, 4, 4, 4, 12]
    """
    if rt.context.random_bytes is None:
        raise query_error("invalid_effect", "An indexed computed field cannot call `random`.")
    rt.refuse_if_live("The result of `random`")
    rt.unique_values += 1
    raw = bytearray(rt.context.random_bytes(16))
    raw[6], raw[8] = raw[6] & 0x0F | 0x40, raw[8] & 0x3F | 0x80  # the version and the variant
    text = raw.hex()
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"
