"""The `faunadb` command with built-ins that charge for nothing, as a new one might."""

import gc
import sys
import time
from typing import Any

from faunadb.cli.main import main
from faunadb.errors import QueryError
from faunadb.fql.runtime.budget import SMALL_BUILT_INS
from faunadb.fql.runtime.registry import getter, method
from faunadb.server import runtime

PROGRAM = (sys.executable, "-P", __file__)


def _repeat(_rt: Any, this: str, count: int) -> str:
    return this * count


def _complain(_rt: Any, this: str, count: int) -> None:
    raise QueryError("invalid_argument", this * count)


def _hoard(_rt: Any, this: str) -> Any:
    return [this * 2**28 for _ in range(8)]


def _tangle(_rt: Any, this: str) -> int:
    cycle: list[Any] = [this * 2**20]
    cycle.append(cycle)
    return len(cycle)


def _spin(_rt: Any, this: str, cpu_ms: int) -> str:
    until_s = time.thread_time() + cpu_ms / 1000
    while time.thread_time() < until_s:
        pass
    return this


def _block(_rt: Any, this: str, duration_ms: int) -> str:
    """Wait as for a page of a slow disk."""
    time.sleep(duration_ms / 1000)
    return this


def _collect(_rt: Any, this: str, cpu_ms: int) -> str:
    gc.unfreeze()  # Each collection then takes much longer than its call.
    until_s = time.thread_time() + cpu_ms / 1000
    while time.thread_time() < until_s:
        gc.collect()
    return this


def _worker_command(*args: Any, original: Any = runtime.worker_command) -> tuple[str, ...]:
    command = original(*args)
    return (*PROGRAM, *command[command.index("worker") :])


if __name__ == "__main__":
    method("String#", "repeat", "(count: Int) => String")(_repeat)
    method("String#", "complain", "(count: Int) => Null")(_complain)
    getter("String#", "hoard", "Any")(_hoard)
    SMALL_BUILT_INS["String#"] += " tangle spin block collect"
    for name, function in {"spin": _spin, "block": _block, "collect": _collect}.items():
        method("String#", name, "(ms: Int) => String")(function)
    getter("String#", "tangle", "Int")(_tangle)
    runtime.worker_command = _worker_command  # type: ignore[assignment]
    main()
