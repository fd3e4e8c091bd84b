"""Queries of the Git checkout, for the test runner.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import subprocess
from pathlib import Path

from stage_runner import ROOT


def git(*arguments: str, root: Path = ROOT) -> str:
    """Run git in a checkout and return its output, or "" if it fails."""
    try:
        command = ("git", *arguments)
        return subprocess.check_output(command, cwd=root, text=True, stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError):
        return ""


def changed_files(base: str, root: Path = ROOT) -> list[str]:
    """Return the files that differ from the commit `base`, including new and deleted ones."""
    tracked = git("diff", "--name-only", "--no-renames", "-z", base, "--", root=root)
    untracked = git("ls-files", "--others", "--exclude-standard", "-z", root=root)
    return sorted(set((tracked + untracked).split("\0")) - {""})
