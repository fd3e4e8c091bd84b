"""Tests of the selection of the tests near a change."""

from pathlib import Path

import pytest

from changed_tests import nearby_tests

TESTS = {
    "unit/faunadb/test_top.py": "from faunadb.raft.core_more import X",
    "unit/faunadb/raft/test_mirror.py": "",
    "integration/test_from.py": "from faunadb.raft.core import Core",
    "integration/test_module.py": "from faunadb.raft import (\n    core,\n    log,\n)",
    "integration/test_page.py": 'PAGE = "docs/how-to/scale.md"\nimport support.chart',
    "support/chart.py": "from support.inner import X",
    "support/inner.py": 'FILE = HERE / "results.json"',
}


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ("database/faunadb/raft/core.py", {"test_mirror", "test_from", "test_module"}),
        ("database/faunadb/raft/__init__.py", {"test_mirror", "test_module"}),
        ("database/faunadb/raft/deeper/new.py", {"test_mirror"}),
        ("database/faunadb/ports.py", {"test_top"}),
        ("tests/unit/faunadb/raft/scripts/election.txt", {"test_mirror"}),
        ("tests/unit/faunadb/conftest.py", {"test_top"}),
        ("tests/integration/test_from.py", {"test_from"}),
        ("tests/integration/test_deleted.py", set()),
        ("tests/support/chart.py", {"test_page"}),
        ("docs/how-to/scale.md", {"test_page"}),
        ("tests/contracts/results.json", {"test_page"}),
        ("operator/__init__.py", set()),
        ("LICENSE", set()),
    ],
)
def test_tests_near_a_file(tmp_path: Path, changed: str, expected: set[str]) -> None:
    for name, text in TESTS.items():
        (tmp_path / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests" / name).write_text(text)

    assert expected == {path.stem for path in nearby_tests([changed], tmp_path)[changed]}
