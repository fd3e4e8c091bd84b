"""The programs that the comparison needs, as recipes for the tool cache."""

import shutil
from pathlib import Path

from devcluster.builders import BUILD_SECONDS_MAX, BUILDERS, build_from_wheel, build_go_sources
from devcluster.commands import run
from devcluster.failures import Unavailable
from devcluster.tool_versions import GO, Recipe
from devcluster.tools import ensure


def _go_program(name: str, version: str) -> Recipe:
    sources = tuple(sorted(Path(__file__).with_name(name).iterdir()))
    options = ("-trimpath", "-mod=readonly", "-ldflags=-s -w")
    return Recipe(name, version, options, sources=sources, needs=(GO,), result=name)


LOADGEN = _go_program("loadgen", "1")
ETCD = _go_program("etcd", "3.7.5")
POSTGRES = Recipe(
    "postgresql", "18.6", ("postgresql=18.6", "pgvector=0.8.1"), result="env/bin/postgres"
)
DUCKDB = Recipe("duckdb", "1.5.1", ("duckdb-cli=1.5.1",), result="env/bin/duckdb")
MONGODB = Recipe("mongodb", "8.3.7", ("mongodb=8.3.7",), result="env/bin/mongod")
PY_SPY = Recipe("py-spy", "0.4.4", ("py-spy==0.4.4",), result="py_spy-0.4.4.data/scripts/py-spy")


def install(recipe: Recipe) -> Path:
    """Return the path of one of the programs above, installing it if necessary."""
    builders = {
        LOADGEN: build_go_sources,
        ETCD: build_go_sources,
        POSTGRES: _install_environment,
        DUCKDB: _install_environment,
        MONGODB: _install_environment,
    }
    return ensure(recipe, {**BUILDERS, **builders, PY_SPY: _install_script})


def _install_script(recipe: Recipe, folder: Path) -> None:
    build_from_wheel(recipe, folder)
    (folder / recipe.result).chmod(0o755)


def _install_environment(recipe: Recipe, folder: Path) -> None:
    """Install packages from conda-forge together with their libraries and data files."""
    micromamba = shutil.which("micromamba")
    if micromamba is None:
        raise Unavailable(f"Installing {recipe.name} needs `micromamba` on the PATH.")
    run(
        micromamba,
        *("create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge"),
        *("--root-prefix", folder / "conda", "--prefix", folder / "env"),
        *("--relocate-prefix", recipe.folder / "env"),  # the cache renames the finished folder
        *recipe.ingredients,
        seconds_max=BUILD_SECONDS_MAX,
    )
    shutil.rmtree(folder / "conda", ignore_errors=True)
