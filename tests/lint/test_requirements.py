"""The files in `requirements/` are current and pin every package by hash."""

import re
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from lock_requirements import ROOT, direct_requirements

FILES = direct_requirements()


def pins(text: str) -> dict[str, str]:
    found = re.findall(r"^([\w.-]+)==(\S+)", text, re.MULTILINE)
    return {canonicalize_name(name): version for name, version in found}


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name)
def test_requirements_file_is_current(path: Path) -> None:
    locked, selected = pins(path.read_text()), pins((ROOT / "constraints.txt").read_text())
    direct = {canonicalize_name(Requirement(each).name) for each in FILES[path]}

    assert set() == direct - locked.keys(), "run `make lock`"
    assert set() == locked.items() - selected.items(), "update constraints.txt, run `make lock`"


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name)
def test_every_requirement_has_a_hash(path: Path) -> None:
    _header, *lines = path.read_text().replace("\\\n", "").splitlines()

    assert lines
    assert [] == [line for line in lines if "--hash=sha256:" not in line]
