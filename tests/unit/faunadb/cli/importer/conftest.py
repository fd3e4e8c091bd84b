"""The `importer` fixture: the import command with a query engine as its server."""

from pathlib import Path

import pytest

from support.importing import ImportHarness


@pytest.fixture
def importer(tmp_path: Path) -> ImportHarness:
    return ImportHarness(tmp_path)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """An empty folder for the source."""
    (tmp_path / "export").mkdir()
    return tmp_path / "export"
