"""Every package and every installation command has the version that `pyproject.toml` defines."""

import re
import tomllib

import pytest

from copy_version import COPIES, NUMBER, RETRY_POLICY_COPY, retry_policy_copy, with_version
from devcluster import release
from devcluster.paths import REPOSITORY
from devcluster.release import VERSION
from faunadb.model.schema import BUILDER_VERSION

# The Python of each `BUILDER_VERSION`, from 1 on. Only append to this list.
PYTHON_OF_BUILDERS = [">=3.15,<3.16"]


def test_version_is_valid_for_python_npm_helm_and_image_tags() -> None:
    """They spell a prerelease in different ways, so a version has no suffix."""
    assert re.fullmatch(NUMBER, VERSION)


@pytest.mark.parametrize("name", COPIES)
def test_copies_of_the_version_are_current(name: str) -> None:
    text = (REPOSITORY / name).read_text()

    assert text == with_version(name, VERSION), "run `make references`"
    assert text != with_version(name, "987.6.5"), "the file has no copy: update COPIES"


def test_copy_of_the_retry_policy_is_current() -> None:
    assert retry_policy_copy() == RETRY_POLICY_COPY.read_text(), "run `make references`"


def test_another_python_makes_the_leader_check_the_indexes() -> None:
    """Regular expressions and `Math` can give an indexed computed field another value there."""
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]
    remedy = "raise BUILDER_VERSION and CHECKS_FEATURE_LEVEL, and append to PYTHON_OF_BUILDERS"

    assert BUILDER_VERSION == len(PYTHON_OF_BUILDERS), remedy
    assert PYTHON_OF_BUILDERS[-1] == project["requires-python"], remedy


def test_install_guide_describes_every_file_of_a_release() -> None:
    page = (REPOSITORY / "docs/how-to/install.md").read_text()
    cells = "".join(re.findall(r"^\| (`.*?) \|", page, re.MULTILINE))

    described = re.findall(r"`(.*?)`", cells.replace("VERSION", VERSION))

    assert release.file_names(["ARCH"]) == sorted(described)
