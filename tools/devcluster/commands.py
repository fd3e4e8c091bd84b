"""Helpers that run a command or wait for a condition, always with a time limit."""

import subprocess
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from devcluster.failures import CommandFailed, WaitTimeout

COMMAND_SECONDS_MAX = 120.0  # twenty times the slowest short command observed
POLL_SECONDS = 0.05


def run(
    *command: str | Path,
    stdin: str | None = None,
    environment: Mapping[str, str] | None = None,
    folder: Path | None = None,
    seconds_max: float = COMMAND_SECONDS_MAX,
) -> str:
    """Run a command and return its standard output.

    Raises `CommandFailed` for a non-zero exit status, and `WaitTimeout` after `seconds_max`.
    """
    arguments = [str(word) for word in command]
    try:
        done = subprocess.run(
            arguments,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            env=environment,
            cwd=folder,
            timeout=seconds_max,
        )
    except subprocess.TimeoutExpired as late:
        raise WaitTimeout(
            f"`{' '.join(arguments)}` did not finish within {seconds_max} s"
        ) from late
    except FileNotFoundError as missing:
        raise CommandFailed(
            arguments, 127, f"{missing.filename}: no such program or folder"
        ) from None
    if done.returncode != 0:
        raise CommandFailed(arguments, done.returncode, done.stdout + done.stderr)
    return done.stdout


def succeeds(*command: str | Path, seconds_max: float = COMMAND_SECONDS_MAX) -> bool:
    """Run a command and return whether it exited with status 0."""
    try:
        run(*command, seconds_max=seconds_max)
    except CommandFailed, WaitTimeout:
        return False
    return True


def wait_for[Result](
    what: str,
    probe: Callable[[], Result | None],
    *,
    seconds_max: float,
    every: float = POLL_SECONDS,
    progress: Callable[[], object] = lambda: None,
) -> Result:
    """Call `probe` until it returns something other than None or False, and return that.

    Raises `WaitTimeout`, with the description `what`, after `seconds_max`. If `progress` then
    returns a value that it has not returned before, the wait continues for another such period.
    """
    deadline, seen = time.monotonic() + seconds_max, [progress()]
    while True:
        result = probe()
        if result is not None and result is not False:
            return result
        if time.monotonic() > deadline:
            if (state := progress()) in seen:
                raise WaitTimeout(f"timed out after {seconds_max} s waiting for {what}")
            seen.append(state)
            deadline = time.monotonic() + seconds_max
        time.sleep(every)
