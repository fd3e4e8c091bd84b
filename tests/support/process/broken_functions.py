"""The `faunadb` command with functions that raise an exception on demand, also in its workers.

A function of `FUNCTIONS` fails while the folder in `FOLDER_VARIABLE` has a file of its name. The
log is short, as in `short_log.py`, so that a new member needs a snapshot. Checkpoints and polls of
the scrub are frequent.
"""

import os
import runpy
import sys
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from faunadb.server import runtime
from faunadb.server.storage import checkpoint_thread, scrubber

PROGRAM = (sys.executable, "-P", __file__)
FOLDER_VARIABLE = "BROKEN_FUNCTIONS"
FUNCTIONS = {
    "read": "node.query.engine:QueryEngine.read",
    "worker": "server.worker_main:_Worker._open",
    "job": "node.workers.pool.encode_frame",
    "result": "node.workers.pool.decode_result",
    "completion": "node.workers.jobs.fill_txn_time",
    "response": "api.endpoints.query.query_response",
    "admin": "server.admin_service:AdminService.ready",
    "copy": "disk.stream.sender:BlockRead._read_pairs",
    "reader": "node.state.applied:AppliedState.read",
    "log": "disk.wal.writer_thread:WalThread.submit",
    "log_write": "disk.wal.writer:Wal.write",
    "log_sync": "disk.wal.writer:Wal.sync",
    "state_write": "disk.lmdb_engine:LmdbWriter.put_many",
    "state_sync": "disk.lmdb_engine:LmdbEngine.force_sync",
    "checkpoint": "disk.checkpoint.write_checkpoint",
    "scrub": "disk.scrub.batches:Scrub.begin_batch",
    "cleanup": "server.storage.policy:StoragePolicy.remove_old",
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

    # The log omits repeated failures at one source location.
    call.__code__ = call.__code__.replace(co_filename=function)
    setattr(owner, name, call)


if __name__ == "__main__":
    for key, each in FUNCTIONS.items():
        _make_breakable(each, Path(os.environ[FOLDER_VARIABLE], key))
    vars(checkpoint_thread)["INTERVAL_S"] = scrubber.POLL_S = 0.5
    command = runtime.worker_command
    runtime.worker_command = lambda *args: (*PROGRAM, *command(*args)[4:])
    runpy.run_path(str(Path(__file__).with_name("short_log.py")), run_name="__main__")
