"""The source of the last version with feature level 1, from the repository's history."""

import subprocess
from pathlib import Path

COMMIT = "f6df73df323deac086cb636da291ad9731ce9b3a"
FEATURE_LEVEL = 1
_ROOT = Path(__file__).parents[2]


def export(folder: Path) -> Path:
    """Write the files of that version into the existing `folder`, and return it."""
    archive = subprocess.run(
        ["git", "archive", COMMIT], cwd=_ROOT, capture_output=True, check=False
    )
    assert archive.returncode == 0, f"commit {COMMIT} is needed; run `git fetch --unshallow`"
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    return folder
