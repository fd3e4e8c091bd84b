"""The search of server logs for contained failures."""

import contextlib
import re
from pathlib import Path

# An event in either log format. The groups are the whole line and its boundary.
_EVENT = re.compile(r"^(.*\binternal_error\W+boundary\W+(\w+).*)$", re.MULTILINE)
_searched_bytes: dict[Path, int] = {}


def watch_log(log: Path) -> None:
    """Include `log` in `new_failures` for as long as it exists."""
    _searched_bytes.setdefault(log, 0)


def failures_in(text: str) -> list[tuple[str, str]]:
    """Return the line and the boundary of each contained failure."""
    return _EVENT.findall(text) if "internal_error" in text else []


def new_failures() -> list[tuple[str, str]]:
    """Return the failures that the watched logs have gained since the last call."""
    found = []
    for log in list(_searched_bytes):
        start = _searched_bytes.pop(log)
        with contextlib.suppress(FileNotFoundError), log.open("rb") as file:
            file.seek(start if start <= log.stat().st_size else 0)
            found += failures_in(file.read().decode(errors="replace"))
            _searched_bytes[log] = file.tell()
    return found
