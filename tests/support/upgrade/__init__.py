"""The pairs of source trees between which the upgrade tests move a cluster.

- `rehearsal` goes from the working tree to a copy with `next_version.patch`. That patch adds a
  field to the log and the state behind a new feature level, and a variable to the pods.
- `release` goes from the last commit in `releases.toml` to the working tree. The variable
  `FAUNA_UPGRADE_FROM` selects another commit.

Note: processes of either tree run with the packages of the virtual environment. Images have the
packages that their own tree pins.
"""

import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

from devcluster.commands import run
from devcluster.failures import CommandFailed
from devcluster.images import sources
from devcluster.paths import REPOSITORY
from devcluster.release import export
from released_versions import released_versions

PATCH = Path(__file__).with_name("next_version.patch")
REHEARSAL = "rehearsal"
_CHART = "charts/fauna-operator"
_RELEASED = os.environ.get("FAUNA_UPGRADE_FROM") or next(
    (each.commit for each in reversed(released_versions())), ""
)
UPGRADES = (REHEARSAL, "release") if _RELEASED else (REHEARSAL,)


@dataclass(frozen=True)
class Tree:
    """The source of one version, from which its programs run and its images are built."""

    root: Path

    @property
    def feature_level(self) -> int:
        """The highest feature level that this version supports."""
        codec = (self.root / "database/faunadb/model/codec.py").read_text()
        [level] = re.findall(r"^FEATURE_LEVEL = (\d+)", codec, re.MULTILINE)
        return int(level)

    @property
    def chart(self) -> Path:
        """The Helm chart. The patched copy has none, and uses that of the working tree."""
        own = self.root / _CHART
        return own if own.exists() else REPOSITORY / _CHART

    @property
    def environment(self) -> dict[str, str]:
        """The variables that make a Python process import this version."""
        return {"PYTHONPATH": f"{self.root / 'database'}{os.pathsep}{self.root / 'operator'}"}


WORKING_TREE = Tree(REPOSITORY)


def upgrade_trees(name: str, folder: Path) -> tuple[Tree, Tree]:
    """Return the old and the new version of one of `UPGRADES`. One is written into `folder`."""
    if name == REHEARSAL:
        return WORKING_TREE, next_version(folder)
    return committed_version(_RELEASED, folder), WORKING_TREE


def committed_version(commit: str, folder: Path) -> Tree:
    """Write the files of a commit into a new folder inside `folder`."""
    folder.mkdir(parents=True, exist_ok=True)
    try:
        export(REPOSITORY, commit, folder / "source")
    except CommandFailed as failure:
        failure.add_note(f"This clone lacks the commit {commit}. Run `git fetch --unshallow`.")
        raise
    return Tree(folder / "source")


def next_version(folder: Path) -> Tree:
    """Copy the source of the images into `folder`, and apply the patch to it."""
    for path in (REPOSITORY / ".dockerignore", *sources(REPOSITORY)):
        copy = folder / path.relative_to(REPOSITORY)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    apply_patch(folder)
    return Tree(folder)


def apply_patch(root: Path, *options: str) -> None:
    """Run `git apply` with the patch on the tree at `root`, which need not be a repository."""
    environment = {**os.environ, "GIT_CEILING_DIRECTORIES": str(root.resolve().parent)}
    try:
        run("git", "apply", *options, PATCH, folder=root, environment=environment)
    except CommandFailed as failure:
        failure.add_note(f"Update {PATCH.name}, as docs/internals/testing.md describes.")
        raise
