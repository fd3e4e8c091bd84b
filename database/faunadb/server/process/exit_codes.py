"""Process exit codes and the final line of JSON that explains them.

The codes follow sysexits.h. The JSON line is also written to the container's termination message,
where the operator reads it.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from faunadb.errors import Corrupt
from faunadb.server.process.log_output import current_output

USAGE = 64
IO_ERROR = 74
IDENTITY_OR_CORRUPTION = 78
# The environment variable with which a scheduler asks for one exit code for all permanent failures.
PERMANENT_CODE_VARIABLE = "FAUNADB_PERMANENT_EXIT_CODE"
VOLUME_FULL_HINT = "The data volume is full. Expand it, or remove unrelated files from it."
TERMINATION_MESSAGE = Path("/dev/termination-log")  # exists only in a Kubernetes container


class Failure(msgspec.Struct, frozen=True, omit_defaults=True):
    """The last line of a process that fails. `reason` is a short code and `detail` a message."""

    reason: str
    detail: str
    needed_bytes: int = 0  # the scratch space with which another attempt can succeed


def fail(
    code: int, reason: str, detail: str, *, is_permanent: bool = False, needed_bytes: int = 0
) -> NoReturn:
    """Report a `Failure` and raise SystemExit.

    A failure is permanent if the same command would fail again at any later time, as a usage error
    always does. A number from 1 to 255 in `PERMANENT_CODE_VARIABLE` then replaces `code`.
    """
    _report(Failure(reason, detail, needed_bytes))
    requested = os.environ.get(PERMANENT_CODE_VARIABLE, "")
    if (is_permanent or code == USAGE) and requested in map(str, range(1, 256)):
        code = int(requested)
    sys.exit(code)


def finish(result: msgspec.Struct | dict[str, Any]) -> None:
    """Write a command's result as JSON to standard output and to the termination message."""
    line = json.dumps(msgspec.to_builtins(result))
    sys.stdout.write(line + "\n")
    sys.stdout.flush()
    if TERMINATION_MESSAGE.exists():
        TERMINATION_MESSAGE.write_text(line)


def halt(code: int, reason: str, detail: str) -> NoReturn:
    """Like `fail`, but exit immediately. Use it in callbacks, whose exceptions the loop catches."""
    _report(Failure(reason, detail))
    sys.stderr.flush()
    os._exit(code)


def primary_exception(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first `Corrupt` in a nested exception group, or else its first exception."""
    leaves = [
        primary_exception(exception) if isinstance(exception, BaseExceptionGroup) else exception
        for exception in group.exceptions
    ]
    return next((leaf for leaf in leaves if isinstance(leaf, Corrupt)), leaves[0])


def _report(failure: Failure) -> None:
    line = json.dumps(msgspec.to_builtins(failure))
    sys.stderr.write(line + "\n")
    if TERMINATION_MESSAGE.exists():
        TERMINATION_MESSAGE.write_text(line)
    if output := current_output():
        output.drain()
