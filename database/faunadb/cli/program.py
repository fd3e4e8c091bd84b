"""The conversion of a command's fatal errors to exit codes."""

import errno
import traceback
from collections.abc import Callable
lazy import asyncio

from faunadb.errors import Corrupt, Unavailable
from faunadb.server.process.exit_codes import (
    IDENTITY_OR_CORRUPTION,
    IO_ERROR,
    VOLUME_FULL_HINT,
    fail,
    primary_exception,
)


def run_program(program: Callable[[], None]) -> None:
    """Run `program`, and turn a fatal error into an exit code and one line of JSON."""
    try:
        _run(program)
    except ExceptionGroup as group:  # A task of a server has crashed.
        error = primary_exception(group)
        traceback.print_exception(error)
        fail(IO_ERROR, type(error).__name__.lower(), str(error))


def _run(program: Callable[[], None]) -> None:
    error: BaseException | None = None
    try:
        program()
    except* (Corrupt, Unavailable, OSError) as group:
        error = primary_exception(group)  # exiting here would wrap SystemExit in an exception group
    except* asyncio.CancelledError:
        pass
    if isinstance(error, Corrupt):
        fail(IDENTITY_OR_CORRUPTION, error.reason, error.detail)
    if error is not None:
        reason = "in-use" if isinstance(error, Unavailable) else "io"
        is_full = isinstance(error, OSError) and error.errno == errno.ENOSPC
        fail(IO_ERROR, reason, f"{error}. {VOLUME_FULL_HINT}" if is_full else str(error))
