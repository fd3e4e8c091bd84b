"""The `state-{n}` directories and the marker files that record whether a state can be trusted.

The state is not synced on commit. After a restart it is trusted only if one of two markers applies
(safety rule 16, docs/internals/safety.md):

    VALID   Synced before the first write. It records the boot and the pod. If both are
            unchanged, the page cache still holds every commit.
    CLEAN   Written after a full sync at a clean shutdown, and removed before the next write.
            It also records where the log ended.

An untrusted state is never opened. It is rebuilt as `state-{n+1}`.

Note: the order matters at startup. Write the new VALID, then remove CLEAN, and only then write to
the state.
"""

import contextlib
import re
from collections.abc import Callable
from typing import TypeVar

import msgspec

from faunadb.disk.boot_id import Boot
from faunadb.disk.marker_files import (
    decode_marker,
    encode_marker,
    read_small_file,
    replace_atomically,
)
from faunadb.disk.ports import Engine, Engines
from faunadb.disk.wal.writer import WalPosition
from faunadb.errors import Malformed
from faunadb.ports import Files

_NAME = re.compile(r"state-([1-9][0-9]{0,17})")
_VALID, _CLEAN = "VALID", "CLEAN"
_VALID_MAGIC, _CLEAN_MAGIC = b"FaunaVAL", b"FaunaCLN"


class ValidMarker(msgspec.Struct, frozen=True):
    """The contents of VALID: the boot during which state `number` is being written."""

    boot: Boot
    number: int


class CleanMarker(msgspec.Struct, frozen=True):
    """The contents of CLEAN. `log` is the end of the WAL at shutdown, which recovery must reach."""

    number: int
    log: WalPosition


Marker = TypeVar("Marker", ValidMarker, CleanMarker)


def state_path(number: int) -> str:
    """Return the path of a state directory, relative to the data directory."""
    return f"state-{number}"


class StateDirs:
    """The state directories of one data directory."""

    def __init__(self, files: Files, engines: Engines, boot: Boot) -> None:
        self._files, self._engines, self._boot = files, engines, boot

    def newest(self) -> int:
        """Return the highest state number, or 0 if there is no state."""
        return max(self._numbers(), default=0)

    def current(self) -> int:
        """Return the newest trusted state, or else the newest one.

        An interrupted compaction or installation leaves a newer, untrusted state behind.
        """
        return max(filter(self.is_trusted, self._numbers()), default=self.newest())

    def clean_marker(self, number: int) -> CleanMarker | None:
        """Return the state's CLEAN marker, or None if it is missing or invalid."""
        marker = self._read(number, _CLEAN, _CLEAN_MAGIC, CleanMarker)
        return marker if marker is not None and marker.number == number else None

    def is_trusted(self, number: int) -> bool:
        """Return whether the state's files are known to contain everything committed to it."""
        if number == 0:
            return False
        if self.clean_marker(number) is not None:
            return True
        marker = self._read(number, _VALID, _VALID_MAGIC, ValidMarker)
        return marker == ValidMarker(self._boot, number)

    def open(self, number: int) -> Engine:
        """Open a state. The caller must know that it is trusted or newly built."""
        return self._engines.open(state_path(number))

    def prepare(self) -> tuple[int, str]:
        """Create the next state directory and return its number and path."""
        number = self.newest() + 1
        path = state_path(number)
        self._files.make_directory(path)
        return number, path

    def prepare_rebuild(self) -> tuple[int, str]:
        """Like `prepare`, but also remove all untrusted states.

        An interrupted rebuild leaves a partial state behind. The new directory is created first so
        that a number is never reused.
        """
        number, path = self.prepare()
        for other in self._numbers():
            if other != number and not self.is_trusted(other):
                self._files.remove(state_path(other))
        self._files.fsync_directory("")
        return number, path

    def activate(self, number: int) -> None:
        """Mark a state as valid and remove all others."""
        self.mark_valid(number)
        self.remove(lambda other: other != number)

    def mark_valid(self, number: int) -> None:
        """Write VALID and remove CLEAN, so that the caller may write to the state.

        VALID is durable before CLEAN is removed, and both changes are durable on return.
        """
        path = state_path(number)
        replace_atomically(
            self._files, path, _VALID, encode_marker(_VALID_MAGIC, ValidMarker(self._boot, number))
        )
        if _CLEAN in self._files.list(path):
            self._files.remove(f"{path}/{_CLEAN}")
            self._files.fsync_directory(path)
        self._files.fsync_directory("")

    def remove(self, is_unused: Callable[[int], bool]) -> None:
        """Remove the states whose number `is_unused`. This can be slow for large states."""
        for number in filter(is_unused, self._numbers()):
            self._files.remove(state_path(number))
        self._files.fsync_directory("")

    def mark_clean(self, number: int, log: WalPosition) -> None:
        """Record a clean shutdown. The state and the log must be synced and not written again."""
        path = state_path(number)
        replace_atomically(
            self._files, path, _CLEAN, encode_marker(_CLEAN_MAGIC, CleanMarker(number, log))
        )

    def invalidate(self, number: int) -> None:
        """Remove both markers so that the state is rebuilt.

        Errors are ignored, because this is called on a failing disk just before the process exits.
        """
        path = state_path(number)
        for name in (_VALID, _CLEAN):
            with contextlib.suppress(OSError):
                self._files.remove(f"{path}/{name}")
        with contextlib.suppress(OSError):
            self._files.fsync_directory(path)

    def _numbers(self) -> list[int]:
        names = self._files.list("")
        return sorted(int(match[1]) for name in names if (match := _NAME.fullmatch(name)))

    def _read(self, number: int, name: str, magic: bytes, type_: type[Marker]) -> Marker | None:
        try:
            return decode_marker(
                magic, type_, read_small_file(self._files, f"{state_path(number)}/{name}")
            )
        except (FileNotFoundError, Malformed):
            return None
