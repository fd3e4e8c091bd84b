"""The parsing and formatting of the times, durations and quantities in a resource."""

import math
import re
from datetime import UTC, datetime, timedelta
from fractions import Fraction

LAST_S = 253_402_300_799.0  # the end of year 9999; later times are clamped to it
# The digits are limited, because computing a value such as 1e999999999 would block the operator.
DECIMAL = r"(?:[0-9]{1,32}\.?[0-9]{0,32}|\.[0-9]{1,32})(?:[eE][0-9]{1,2})?"
QUANTITY = rf"({DECIMAL})([KkMGTPE]?)(i?)|([0-9]{{1,32}})m"


def seconds(text: str) -> float:
    """Convert a duration such as `1h30m` to seconds. An empty string yields 0.

    >>> seconds("1h30m"), seconds("15s"), seconds("1s250ms")
    (5400.0, 15.0, 1.25)
    """
    return milliseconds(text) / 1000


def whole_seconds(text: str) -> int:
    """Convert a duration to seconds, rounding up so that no limit or wait becomes shorter.

    >>> whole_seconds("1500ms"), whole_seconds("1ms"), whole_seconds("0s")
    (2, 1, 0)
    """
    return math.ceil(seconds(text))


def milliseconds(text: str) -> int:
    """Convert a duration to milliseconds. An empty string yields 0."""
    units = {"h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
    return sum(int(n) * units[unit] for n, unit in re.findall(r"(\d+)(ms|[hms])", text))


def quantity(text: str) -> Fraction:
    """Return the exact value of a Kubernetes quantity such as `20Gi`, or 0 if it is malformed.

    Quantities must be compared by value, because the API server rewrites 1.07T as 1070G.

    >>> quantity("20Gi") == 20 * 2**30, quantity("1.07T") == quantity("1070G"), quantity("2e3")
    (True, True, Fraction(2000, 1))
    """
    match = re.fullmatch(QUANTITY, text)
    if match is None:
        return Fraction(0)
    number, unit, binary, thousandths = match.groups()
    if thousandths:
        return Fraction(int(thousandths), 1000)
    power = " KMGTPE".index(unit.upper() or " ")
    return Fraction(number) * int((1024 if binary else 1000) ** power)


def format_duration(whole_seconds: int) -> str:
    """Format a duration so that `seconds` parses it.

    >>> format_duration(5400), format_duration(61), format_duration(0)
    ('1h30m', '1m1s', '0s')
    """
    minutes, rest = divmod(max(whole_seconds, 0), 60)
    parts = {"h": minutes // 60, "m": minutes % 60, "s": rest}
    return "".join(f"{count}{unit}" for unit, count in parts.items() if count) or "0s"


def format_millis(count: int) -> str:
    """Format a number of milliseconds so that `seconds` parses it.

    >>> format_millis(61_250), format_millis(7), format_millis(0)
    ('1m1s250ms', '7ms', '0ms')
    """
    whole, rest = divmod(count, 1000)
    return f"{format_duration(whole) if whole else ''}{rest}ms"


def format_size(size: int) -> str:
    """Format a number of bytes as a quantity, rounded to a tenth of its binary unit.

    >>> format_size(1_300_000_000), format_size(512)
    ('1.2Gi', '512')
    """
    power = min(max(size.bit_length() - 1, 0) // 10, 4)
    return f"{size / 1024**power:.1f}{'KMGT'[power - 1]}i" if power else str(size)


def epoch(text: str) -> float:
    """Convert an RFC 3339 timestamp to Unix seconds.

    >>> epoch("1970-01-01T00:01:00Z")
    60.0
    """
    return datetime.fromisoformat(text).timestamp()


def iso(seconds: float) -> str:
    """Convert Unix seconds to an RFC 3339 timestamp, dropping fractions of a second.

    >>> iso(60.9)
    '1970-01-01T00:01:00Z'
    """
    return datetime.fromtimestamp(min(seconds, LAST_S), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def exact_iso(micros: int) -> str:
    """Convert Unix microseconds to an RFC 3339 timestamp that a restore accepts as a target.

    >>> exact_iso(60_000_001)
    '1970-01-01T00:01:00.000001Z'
    """
    time = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=micros)
    return time.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
