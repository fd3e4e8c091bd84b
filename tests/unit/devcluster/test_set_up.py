"""The choice of Python in the Makefile, and the settings that uv takes from pip."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from devcluster.paths import REPOSITORY
from devcluster.run_uv import parse_settings, uv_variables


@pytest.mark.parametrize(
    ("listing", "environment", "expected"),
    [
        ("", {"PIP_INDEX_URL": "", "PIP_CERT": ""}, {}),
        ("download.index-url='a'", {}, {}),
        ("global.index-url='a?b=c'", {"PIP_INDEX_URL": ""}, {"UV_INDEX_URL": "a?b=c"}),
        ("install.index-url='b'\nglobal.index-url='a'", {}, {"UV_INDEX_URL": "b"}),
        ("install.index-url='b'", {"PIP_INDEX_URL": "c"}, {"UV_INDEX_URL": "c"}),
        (r"global.extra-index-url='\na\nb'", {}, {"UV_EXTRA_INDEX_URL": "a b"}),
        ("global.cert='/my ca'", {"SSL_CERT_FILE": "/other"}, {"SSL_CERT_FILE": "/my ca"}),
        ("", {"REQUESTS_CA_BUNDLE": "/ca"}, {"SSL_CERT_FILE": "/ca"}),
        ("", {"PIP_FIND_LINKS": "/ /absent file:///a"}, {"UV_FIND_LINKS": "/,file:///a"}),
        ("global.timeout='60.0'", {}, {"UV_HTTP_TIMEOUT": "60"}),
    ],
)
def test_uv_gets_the_settings_of_pip(
    listing: str, environment: dict[str, str], expected: dict[str, str]
) -> None:
    assert expected == uv_variables(parse_settings(listing, environment))


def fake_python(path: Path, minor: int) -> Path:
    """Write a program that runs `-c CODE` and claims to be Python 3.`minor`."""
    code = f"import sys; sys.version_info = (3, {minor}, 0); $2"
    path.write_text(f'#!/bin/sh\nexec "{sys.executable}" -S -c "{code}"\n')
    path.chmod(0o755)
    return path


def plan_of_make(*arguments: str) -> str:
    """Return the commands that `make` would run, or its error."""
    done = subprocess.run(
        [shutil.which("make") or "make", "--dry-run", *arguments],
        cwd=REPOSITORY,
        env={"PATH": "/usr/bin:/bin"},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.stdout + done.stderr


def test_first_supported_python_is_chosen(tmp_path: Path) -> None:
    old, new, good = (fake_python(tmp_path / f"python3.{n}", n) for n in (14, 16, 15))

    plan = plan_of_make("dev", f"PYTHONS=absent {old} {new} {good}", f"VENV={tmp_path}")

    assert f"{good} -m venv" in plan


def test_unsupported_python_is_reported(tmp_path: Path) -> None:
    old = fake_python(tmp_path / "python", 9)

    assert f"3.15 is required (tried {old})" in plan_of_make("dev", f"PYTHON={old}")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("goal", ["demo", "run", "test"])
def test_user_of_another_python_is_given_a_command_that_accepts_it(
    tmp_path: Path, goal: str
) -> None:
    only_new = f"PYTHON={fake_python(tmp_path / 'python', 16)}"

    assert "Run `make python`" in plan_of_make(goal, only_new)
    assert "uv python install" in plan_of_make("python", only_new)


def test_python_of_make_python_is_found_without_a_change_to_the_path(tmp_path: Path) -> None:
    cache = f"FAUNA_TOOLS={tmp_path}"
    [folder] = re.findall(r"--install-dir (\S+)", plan_of_make("python", cache))
    installed = Path(folder, "cpython-3.15.0-linux-x86_64-gnu/bin/python3")
    installed.parent.mkdir(parents=True)
    installed.touch()

    error = plan_of_make("dev", cache, "suitable=")  # It rejects every Python, and lists them.

    assert f" {installed})" in error


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("minor", "is_replaced"), [(14, True), (15, False)])
def test_only_an_unsupported_virtual_environment_is_replaced(
    tmp_path: Path, minor: int, is_replaced: bool
) -> None:
    (tmp_path / "bin").mkdir()
    fake_python(tmp_path / "bin/python", minor)
    for name in ("bin/pip", "bin/uv", ".installed"):
        (tmp_path / name).touch()

    plan = plan_of_make("dev", f"PYTHON={sys.executable}", f"VENV={tmp_path}")

    assert is_replaced == ("venv --clear" in plan)
    assert is_replaced == ("-r requirements/dev.txt" in plan)
