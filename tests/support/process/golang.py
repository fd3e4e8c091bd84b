"""The official Go driver: a program of ours that uses it, compiled with Go from the tool cache."""

from pathlib import Path

from devcluster.builders import BUILDERS, build_go_sources
from devcluster.tool_versions import GO, GO_SOURCES, Recipe
from devcluster.tools import ensure

SOURCES = tuple(Path(__file__).with_name("godriver") / name for name in GO_SOURCES)
DRIVER = Recipe(
    "fauna-go", "3.0.0", ("-mod=readonly",), sources=SOURCES, needs=(GO,), result="godriver"
)


def program() -> Path:
    """Return the compiled program; it wants an endpoint and the name of a collection to make."""
    return ensure(DRIVER, {**BUILDERS, DRIVER: build_go_sources})
