"""An artificial next version of the database, for the tests of rolling upgrades.

It is the current source with a higher feature level. Once the cluster has reached that level, the
leader logs a new kind of entry every second, which the current version cannot decode.
"""

import os
import shutil
from pathlib import Path

from devcluster.images import sources
from devcluster.paths import REPOSITORY
from faunadb.model.codec import FEATURE_LEVEL

NEXT_LEVEL = FEATURE_LEVEL + 1
_CHANGES = (  # (file, text, replacement)
    ("model/codec.py", f"\nFEATURE_LEVEL = {FEATURE_LEVEL}", f"\nFEATURE_LEVEL = {NEXT_LEVEL}"),
    (
        "model/codec.py",
        "Command = (\n",
        (
            "class Remark(msgspec.Struct, frozen=True, tag=99, array_like=True):\n"
            "    text: str\n\n\n"
            "Command = (\n    Remark |\n"
        ),
    ),
    ("state_machine.py", "    HashPoint,\n", "    HashPoint,\n    Remark,\n"),
    (
        "state_machine.py",
        "            case HashPoint():\n",
        (
            "            case Remark():\n                return NoopApplied(index)\n"
            "            case HashPoint():\n"
        ),
    ),
    ("node/coordinator.py", "model.codec import ", "model.codec import Remark, "),
    (
        "node/coordinator.py",
        "        if level is not None:\n",
        (
            f"        if member == self._own_id and current >= {NEXT_LEVEL}:\n"
            "            leader.propose(Remark('new'))\n"
            "        if level is not None:\n"
        ),
    ),
)


def write_next_version(folder: Path) -> Path:
    """Write the next version into `folder`, and return it. An image can be built from it."""
    for path in (REPOSITORY / ".dockerignore", *sources(REPOSITORY)):
        copy = folder / path.relative_to(REPOSITORY)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    for name, old, new in _CHANGES:
        file = folder / "database" / "faunadb" / name
        text = file.read_text()
        assert 1 == text.count(old), f"{name} must contain {old!r} once; update `_CHANGES`"
        file.write_text(text.replace(old, new))
    return folder


def next_version_environment(folder: Path) -> dict[str, str]:
    """Write the next version into `folder`, and return the variables that make `faunadb` run it."""
    paths = (str(write_next_version(folder) / "database"), os.environ.get("PYTHONPATH"))
    return {"PYTHONPATH": os.pathsep.join(filter(None, paths))}
