"""Changes to the state of a stopped member, which its next start would otherwise undo."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import msgspec

from faunadb.disk.checkpoint import read_checkpoint, write_checkpoint
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngine, LmdbEngines
from faunadb.disk.state_dirs import state_path


@contextmanager
def edited_state(data_dir: Path) -> Iterator[LmdbEngine]:
    """Open the state at its checkpoint, and make the changes to it part of that checkpoint."""
    with closing(DirectoryFiles(data_dir)) as files:
        checkpoint, engines = read_checkpoint(files), LmdbEngines(data_dir)
        engines.revert(state_path(checkpoint.state), checkpoint.image)
        with closing(engines.open(state_path(checkpoint.state))) as engine:
            yield engine
            write_checkpoint(files, msgspec.structs.replace(checkpoint, image=engine.pin().image))
