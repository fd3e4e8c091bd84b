"""The selection of the tests near a change, for `make test-changed`.

A test module is near a changed file if it imports the file, mentions its path, or is in the folder
of `tests/unit/` that mirrors the file's package. Indirect imports are not followed, because most
tests reach most of the product that way. The selection is a quick check and no substitute for
`make test`.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import re
from collections.abc import Iterable
from pathlib import Path

IMPORT_ROOTS = ("database", "operator", "tools", "tests")


def nearby_tests(changed: Iterable[str], root: Path) -> list[Path]:
    """Return the test modules near the changed files. All paths are relative to `root`."""
    tests = {
        path.relative_to(root): path.read_text() for path in (root / "tests").rglob("test_*.py")
    }
    found: set[Path] = set()
    for path in map(Path, changed):
        pattern, folder = _mention(path), _test_folder(path, {test.parent for test in tests})
        found |= {
            test
            for test, text in tests.items()
            if test == path or test.parent == folder or pattern.search(text)
        }
    return sorted(found)


def _mention(path: Path) -> re.Pattern[str]:
    """Return a pattern for the text with which a test imports or opens a file."""
    if path.suffix != ".py" or path.parts[0] not in IMPORT_ROOTS:
        return re.compile(re.escape(str(path)))
    *package, module = (part for part in path.with_suffix("").parts[1:] if part != "__init__")
    name, parent = re.escape(".".join([*package, module])), re.escape(".".join(package))
    imports = (
        rf"from {name} import",
        rf"import {name}\b",
        rf"from {parent} import (\([^)]*|.*)\b{module}\b",
    )
    return re.compile("|".join(imports))


def _test_folder(path: Path, folders: set[Path]) -> Path | None:
    """Return the one of `folders` whose tests are about a file, or None.

    For a product file, that is the closest mirror of its package. For a table of cases, a golden
    file or a `conftest.py`, it is the closest folder above the file.
    """
    if path.parts[0] in ("database", "operator"):
        path = Path("tests/unit", *path.parts[1:])
    elif path.parts[0] == "charts":
        path = Path("tests/unit/fauna_operator/chart", path.name)
    elif path.suffix == ".py" and path.name != "conftest.py":
        return None
    return next((folder for folder in path.parents if folder in folders), None)
