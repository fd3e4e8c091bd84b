"""The source trees between which the upgrade tests move a cluster.

The processes and the images of a tree have the packages and the Python that it pins.
"""

import os
import re
import tomllib
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from devcluster.failures import CommandFailed
from devcluster.paths import REPOSITORY
from devcluster.release import export
from released_versions import released_versions
from support.process.interpreters import environment_of_image

# Python runs `sitecustomize` before the program, so this moves a new process to another Python.
_SWITCH = """import os, sys
if sys.executable != {python!r}:
    os.execv({python!r}, [{python!r}, *sys.orig_argv[1:]])
"""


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
        """The folder of the Helm chart."""
        return self.root / "charts/fauna-operator"

    @property
    def environment(self) -> dict[str, str]:
        """The variables that make a new Python process run this version of the database."""
        paths = [self.root / "database"]
        if self.root != REPOSITORY:
            paths.append(_startup_folder(self.root))
        return {"PYTHONPATH": os.pathsep.join(map(str, paths))}


WORKING_TREE = Tree(REPOSITORY)


@cache
def _startup_folder(root: Path) -> Path:
    """Return a folder for PYTHONPATH that gives a process the Python and the version of a tree."""
    python = environment_of_image(root, root.with_name("venv"))
    project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
    folder = root.with_name("startup")
    (metadata := folder / "faunadb_kubernetes.dist-info").mkdir(parents=True)
    (metadata / "METADATA").write_text("Name: {name}\nVersion: {version}\n".format_map(project))
    (folder / "sitecustomize.py").write_text(_SWITCH.format(python=str(python)))
    return folder


def previous_version(folder: Path) -> Tree:
    """Write the latest release, or the commit in `FAUNA_UPGRADE_FROM`, into `folder`."""
    commit = os.environ.get("FAUNA_UPGRADE_FROM") or released_versions()[-1].commit
    return committed_version(commit, folder)


def released_version(version: str, folder: Path) -> Tree:
    """Write a version of `releases.toml`, such as "0.3.0", into `folder`."""
    [release] = [each for each in released_versions() if each.version == version]
    return committed_version(release.commit, folder)


def committed_version(commit: str, folder: Path) -> Tree:
    """Write the files of a commit into a new folder inside `folder`."""
    folder.mkdir(parents=True, exist_ok=True)
    try:
        export(REPOSITORY, commit, folder / "source")
    except CommandFailed as failure:
        failure.add_note(f"This clone lacks the commit {commit}. Run `git fetch --unshallow`.")
        raise
    return Tree(folder / "source")
