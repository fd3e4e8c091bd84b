"""Conversion between Unix seconds and the RFC 3339 timestamps that Kubernetes uses."""

from datetime import UTC, datetime, timedelta

LAST_S = 253_402_300_799.0  # the end of year 9999; later times are clamped to it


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
