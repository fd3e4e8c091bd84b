"""Checks of the source tree that no linter provides: banned calls, assignments and links.

The idea comes from TigerBeetle's tidy.zig. Ruff limits the statements of a function.
"""

import ast
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FOLDERS = ("operator", "database", "clients/python")
TASK = r"(create_task|ensure_future)\b"
BANNED = {
    r"\bdatetime\.(now|utcnow)\(": "the Clock in faunadb.ports, which the simulator controls",
    r"\brandom\.random\(": "the seeded generator in faunadb.ports",
    rf"\basyncio\.{TASK}|loop(\(\))?\.{TASK}|from asyncio import .*\b{TASK}": (
        "asyncio.TaskGroup and its own create_task: no task outlives its owner"
    ),
    r"\bFIXME\b": "finishing it before it is merged",
}


def test_top_level_folders_are_not_packages() -> None:
    """`operator/__init__.py` would hide the standard library's `operator`."""
    assert [] == [p for p in FOLDERS if (ROOT / p / "__init__.py").exists()]


def test_repository_has_no_symbolic_link() -> None:
    """Flux drops links, and a zip archive or a checkout on Windows may turn them into text."""
    command = ("git", "ls-files", "--stage")
    listing = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout

    assert [] == [line for line in listing.splitlines() if line.startswith("120000")]


@pytest.mark.parametrize("folder", FOLDERS)
def test_no_module_uses_a_banned_call(folder: str) -> None:
    found = [
        f"{path.relative_to(ROOT)}: {line}: {advice}"
        for path in (ROOT / folder).rglob("*.py")
        for line, advice in banned(path.read_text())
    ]

    assert [] == found


def test_commands_print_through_the_function_that_escapes_control_characters() -> None:
    folders = (ROOT / "database/faunadb/cli", ROOT / "operator/fauna_plugin")
    paths = [path for folder in folders for path in folder.rglob("*.py")]
    printing = [path.name for path in paths if re.search(r"click\.s?echo\b", path.read_text())]

    assert ["output.py"] == printing


@pytest.mark.parametrize("package", ["api", "node", "server"])
def test_request_path_has_one_assignment_on_each_line(package: str) -> None:
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in (ROOT / "database/faunadb" / package).rglob("*.py")
        for line in packed_assignments(path.read_text())
    ]

    assert [] == found


@pytest.mark.parametrize(
    ("statement", "is_packed"),
    [
        ("a, b = 1, 2", True),
        ("a = b = 0", True),
        ("a, b = pair", False),
        ("a, b = b, a", False),
        ("taken, self.queue = self.queue, []", False),
    ],
)
def test_packed_assignment_is_detected(statement: str, is_packed: bool) -> None:
    assert is_packed == any(packed_assignments(statement))


@pytest.mark.parametrize(
    "line",
    [
        "asyncio.create_task(run())",
        "asyncio.ensure_future(run())",
        "self._loop.create_task(run())",
        "asyncio.get_running_loop().create_task(run())",
        "from asyncio import Queue, create_task",
        "opened = datetime.now(UTC)",
        "# FIXME",
    ],
)
def test_each_form_of_a_banned_call_is_detected(line: str) -> None:
    assert [line] == [found for found, _ in banned(line)]


@pytest.mark.parametrize("line", ["group.create_task(run())", "self._group.create_task(run())"])
def test_task_group_may_create_tasks(line: str) -> None:
    assert [] == list(banned(line))


def banned(text: str) -> Iterator[tuple[str, str]]:
    for pattern, use in BANNED.items():
        if re.search(pattern, text):
            for line in filter(re.compile(pattern).search, text.splitlines()):
                yield line.strip(), f"use {use}"


def packed_assignments(text: str) -> Iterator[int]:
    """Yield the lines that assign several values, unless they swap or take over a value."""
    for node in ast.walk(ast.parse(text)):
        match node:
            case ast.Assign([ast.Tuple([_, replaced])], ast.Tuple([taken, _])):
                if ast.unparse(replaced) != ast.unparse(taken):
                    yield node.lineno
            case ast.Assign([ast.Tuple()], ast.Tuple()) | ast.Assign([_, _, *_]):
                yield node.lineno
