"""The `state-{n}` directories. CHECKPOINT names the one that a restart uses (`checkpoint.py`)."""

import re
from collections.abc import Callable

from faunadb.disk.ports import Engine, Engines
from faunadb.ports import Files

_NAME = re.compile(r"state-([1-9][0-9]{0,17})")


def state_path(number: int) -> str:
    """Return the path of a state directory, relative to the data directory."""
    return f"state-{number}"


class StateDirs:
    """The state directories of one data directory."""

    def __init__(self, files: Files, engines: Engines) -> None:
        self._files, self._engines = files, engines

    def newest(self) -> int:
        """Return the highest state number, or 0 if there is no state."""
        return max(self._numbers(), default=0)

    def open(self, number: int) -> Engine:
        """Open a state that is newly built or has been reverted to its checkpoint."""
        return self._engines.open(state_path(number))

    def prepare(self) -> int:
        """Create the next state directory and return its number."""
        number = self.newest() + 1
        self._files.make_directory(state_path(number))
        return number

    def remove(self, is_unused: Callable[[int], bool]) -> None:
        """Remove the states whose number `is_unused`. This can be slow for large states."""
        for number in filter(is_unused, self._numbers()):
            self._files.remove(state_path(number))
        self._files.fsync_directory("")

    def _numbers(self) -> list[int]:
        names = self._files.list("")
        return sorted(int(match[1]) for name in names if (match := _NAME.fullmatch(name)))
