"""The `faunadb` command with a log that is compacted after a few MiB, on a volume of any size.

If the variable `STALL_VARIABLE` names a file, outgoing snapshots stall after their first block for
as long as that file exists. The member writes to the file when a snapshot has stalled.
"""

import os
import sys
import time
from pathlib import Path

from faunadb.cli.main import main
from faunadb.disk import space
from faunadb.disk.stream.sender import BlockRead
from faunadb.server.storage import block_reader
from faunadb.server.storage.policy import StoragePolicy

PROGRAM = (sys.executable, "-P", __file__)
STALL_VARIABLE = "STALL_SNAPSHOTS"
ENTRIES_IN_MEMORY = 5


def _stall_snapshots(path: Path) -> None:
    read_block, reads = block_reader._run, list[None]()

    def read_or_stall(read: BlockRead) -> tuple[bytes, float]:
        if reads and path.exists():
            path.write_text("stalled")
            while path.exists():
                time.sleep(0.02)
        reads.append(None)
        return read_block(read)

    block_reader._run = read_or_stall


if __name__ == "__main__":
    defaults = StoragePolicy.__init__.__kwdefaults__ or {}
    assert "entries_kept" in defaults
    assert hasattr(space, "SEGMENT_BYTES_MAX")
    defaults["entries_kept"], space.SEGMENT_BYTES_MAX = ENTRIES_IN_MEMORY, space.MIB
    if STALL_VARIABLE in os.environ:
        _stall_snapshots(Path(os.environ[STALL_VARIABLE]))
    main()
