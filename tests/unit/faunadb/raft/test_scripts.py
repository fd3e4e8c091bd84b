"""Golden transcript tests for the Raft core. `support.raft.script` documents the commands."""

from pathlib import Path

import pytest

from support.raft.script import TranscriptCluster
from support.raft.transcripts import check_transcript

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script(path: Path) -> None:
    check_transcript(path, TranscriptCluster().handle)
