"""The `faunadb` command with functions that raise an exception on demand, also in its workers.

A function of `FUNCTIONS` fails while the folder in `FOLDER_VARIABLE` has a file of its name. The
log is short, as in `short_log.py`, so that a new member needs a snapshot.
"""

import os
import runpy
import sys
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from faunadb.server import runtime

PROGRAM = (sys.executable, "-P", __file__)
FOLDER_VARIABLE = "BROKEN_FUNCTIONS"
FUNCTIONS = {
    "read": "node.query.engine:QueryEngine.read",
    "worker": "server.worker_main:_Worker._open",
    "response": "api.endpoints.query.query_response",
    "admin": "server.admin_service:AdminService.ready",
    "copy": "disk.stream.sender:BlockRead._read_pairs",
    "reader": "node.state.applied:AppliedState.read",
    "log": "disk.wal.writer_thread:WalThread.submit",
    "switch": "disk.directory:DataDirectory.swap_state",
}


class Injected(Exception):
    """An exception of a type that the product cannot expect."""


def _make_breakable(function: str, trigger: Path) -> None:
    path, _, name = function.rpartition(".")
    owner = resolve_name(f"faunadb.{path}")
    original = getattr(owner, name)

    def call(*args: Any, **options: Any) -> Any:
        if trigger.exists():
            raise Injected(trigger.name)
        return original(*args, **options)

    setattr(owner, name, call)


if __name__ == "__main__":
    for key, each in FUNCTIONS.items():
        _make_breakable(each, Path(os.environ[FOLDER_VARIABLE], key))
    command = runtime.worker_command
    runtime.worker_command = lambda *args: (*PROGRAM, *command(*args)[4:])
    runpy.run_path(str(Path(__file__).with_name("short_log.py")), run_name="__main__")
