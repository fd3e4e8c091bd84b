"""Builds the test program for the official Go driver, using Go from the tool cache."""

from pathlib import Path

from devcluster.builders import BUILDERS, build_go_sources
from devcluster.tool_versions import GO, GO_SOURCES, Recipe
from devcluster.tools import ensure

SOURCES = tuple(Path(__file__).with_name("godriver") / name for name in GO_SOURCES)
DRIVER = Recipe(
    "fauna-go", "3.0.0", ("-mod=readonly",), sources=SOURCES, needs=(GO,), result="godriver"
)


def program() -> Path:
    """Return the compiled program. Its arguments are an endpoint and a new collection's name."""
    return ensure(DRIVER, {**BUILDERS, DRIVER: build_go_sources})
