"""Are the tools in the cache, and if not, who makes them?

`python -m devcluster.tools [name…]` fills the cache; without names, with everything that
`make run` and `make test` need on this machine. House rules: standard library only, because this
runs before anything is installed; a result appears by one rename under a lock, so that a killed
build leaves nothing that looks finished and two builds never make the same thing twice.
"""

import shutil
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from devcluster.builders import BUILDERS
from devcluster.debian import EVERYTHING, install_missing
from devcluster.failures import CommandFailed, HangLimit, Unavailable
from devcluster.locks import held
from devcluster.paths import cache
from devcluster.progress import say, stage
from devcluster.select_provider import Provider, provider
from devcluster.tool_versions import (
    BASE,
    COREDNS,
    KIND,
    KUBECTL,
    PAUSE,
    PREBUILT,
    TEST_PACKAGES,
    WORKSHOP,
    Builder,
    Recipe,
    preferred,
)

OF_OUR_OWN = frozenset({COREDNS, PAUSE, BASE, WORKSHOP})  # what only a local cluster runs

GO_LEFTOVERS = "go-work.old-"


def ensure(recipe: Recipe, builders: Mapping[Recipe, Builder] = BUILDERS) -> Path:
    """Return the finished result of a recipe; make it and its needs first if it is missing."""
    if recipe.path.exists():
        return recipe.path
    for need in recipe.needs:
        ensure(need, builders)
    with held(recipe.folder.name):
        if recipe.path.exists():  # made by another process while this one waited
            return recipe.path
        unfinished = recipe.folder.with_name(f"{recipe.folder.name}.tmp")
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir(parents=True)
        with stage(f"installing {recipe.name} {recipe.version}"):
            builders[recipe](recipe, unfinished)
        assert (unfinished / recipe.result).exists(), f"the builder of {recipe.name} made nothing"
        shutil.rmtree(recipe.folder, ignore_errors=True)
        unfinished.rename(recipe.folder)
    return recipe.path


def needed(chosen: Provider) -> list[Recipe]:
    """What `make run` and `make test` use, when the clusters are of a provider."""
    unneeded = {
        Provider.LOCAL: {KIND, KUBECTL},
        Provider.KIND: OF_OUR_OWN,
        Provider.NAMED: {KIND, *OF_OUR_OWN},
    }[chosen]
    alternatives = {*PREBUILT, *PREBUILT.values()} - set(map(preferred, PREBUILT))
    return [recipe for recipe in BUILDERS if recipe not in unneeded | alternatives]


def forget_go_work() -> None:
    """Remove Go's downloads and half-built packages, 7 GB that only an interrupted build needs.

    Some disks take minutes to give 60,000 files back, so nobody waits for it. What an interrupted
    removal leaves, the next call removes.
    """
    work = cache() / "go-work"
    with held("go-work"):  # not from under a build
        if work.exists():
            work.rename(cache() / f"{GO_LEFTOVERS}{time.time_ns()}")
    if leftovers := list(cache().glob(f"{GO_LEFTOVERS}*")):
        say("removing the Go build cache in the background")
        remove = 'nice -n 19 rm -rf -- "$@" </dev/null >/dev/null 2>&1 &'
        subprocess.run(["sh", "-c", remove, "sh", *leftovers], check=True, start_new_session=True)


def main(arguments: list[str]) -> int:
    """Fill the cache and print where things are."""
    by_name = {recipe.name: recipe for recipe in BUILDERS}
    if unknown := [name for name in arguments if name not in by_name]:
        print(f"unknown: {', '.join(unknown)}; there are {', '.join(by_name)}", file=sys.stderr)
        return 64
    try:
        chosen = provider()
        install_missing(EVERYTHING if chosen is Provider.LOCAL else TEST_PACKAGES)
        for recipe in [by_name[name] for name in arguments] or needed(chosen):
            ensure(recipe)
        say(f"the tools are in {cache()}")
        forget_go_work()
    except Unavailable as reason:
        print(reason, file=sys.stderr)
        return 69
    except (CommandFailed, HangLimit) as failed:
        print(f"A tool could not be made; the command below says why.\n{failed}", file=sys.stderr)
        return 70
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
