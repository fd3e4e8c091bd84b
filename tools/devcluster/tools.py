"""The tool cache, which installs or builds each tool once.

`python -m devcluster.tools [NAME...]` fills the cache. Without names, it installs everything that
`make run` and `make test` need on this machine.

Invariants: this module uses only the standard library, because it runs before the virtual
environment exists. A tool appears through one rename under a lock, so an interrupted build never
looks finished and two processes never build the same tool.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from devcluster.access import missing_access
from devcluster.builders import BUILDERS
from devcluster.commands import run
from devcluster.debian import EVERYTHING, install_if_permitted
from devcluster.failures import CommandFailed, Unavailable, WaitTimeout
from devcluster.locks import held
from devcluster.paths import cache, run_folder
from devcluster.progress import say, stage
from devcluster.select_provider import Provider, provider
from devcluster.tool_versions import (
    BASE,
    COREDNS,
    GO,
    HELM,
    KIND,
    KUBECTL,
    KUBERNETES,
    PAUSE,
    TEST_PACKAGES,
    VERSITYGW,
    WORKSHOP,
    Builder,
    Recipe,
)

FOR_TESTS = (HELM, VERSITYGW)  # what `make test` uses even without a cluster
LOCAL_IMAGES = (PAUSE, BASE, WORKSHOP)
PROGRAMS = {  # what each provider needs to start a cluster and deploy the operator
    Provider.LOCAL: (KUBERNETES, COREDNS, HELM),
    Provider.KIND: (KIND, KUBECTL, HELM),
    Provider.NAMED: (KUBECTL, HELM),
}
# The programs that may come from the PATH: the arguments that print a version, and the oldest one.
FROM_PATH = {
    KIND: (("version",), (0, 34)),  # An older kind does not support the pinned nodes.
    KUBECTL: (("version", "--client"), (1, 31)),
    HELM: (("version", "--short"), (3, 17)),
}

INSTALLS_AT_ONCE = 3
GO_TRASH_PREFIX = "go-work.old-"


def ensure(recipe: Recipe, builders: Mapping[Recipe, Builder] = BUILDERS) -> Path:
    """Return the path of a recipe's result, building it and its dependencies if necessary."""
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


def installed(recipe: Recipe) -> Path | None:
    """Return a tool from the cache, or else a recent one from the PATH, or else None."""
    if os.access(recipe.path, os.F_OK):  # `Path.exists` raises below an inaccessible directory.
        return recipe.path
    found = shutil.which(recipe.result) if recipe in FROM_PATH else None
    # The kubectl in the run folder is a wrapper, which must not call itself.
    if found is None or Path(found).resolve().parent == run_folder().resolve():
        return None
    arguments, oldest = FROM_PATH[recipe]
    try:
        version = re.search(r"v(\d+)\.(\d+)", run(found, *arguments))
    except CommandFailed, WaitTimeout:
        return None
    return Path(found) if version and (int(version[1]), int(version[2])) >= oldest else None


def program(recipe: Recipe) -> Path:
    """Return the path of a tool whose exact version does not matter, building it if necessary."""
    return installed(recipe) or ensure(recipe)


def ensure_all(recipes: Iterable[Recipe]) -> list[Path]:
    """Return the paths of several results, overlapping their downloads.

    Go programs are compiled one at a time, because the compiler uses every core and much memory.
    """
    downloads, compilations = ThreadPoolExecutor(INSTALLS_AT_ONCE), ThreadPoolExecutor(1)
    try:
        started = [
            (compilations if GO in recipe.needs else downloads).submit(ensure, recipe)
            for recipe in recipes
        ]
        return [each.result() for each in started]
    finally:  # after a failure or an interrupt, no further installation starts
        for pool in (downloads, compilations):
            pool.shutdown(wait=False, cancel_futures=True)


def needed(chosen: Provider | None) -> list[Recipe]:
    """Return the recipes that `make run` and `make test` use with a provider, or without a cluster.

    Every other tool is installed on its first use.
    """
    images = LOCAL_IMAGES if chosen is Provider.LOCAL else ()
    programs = PROGRAMS[chosen] if chosen else ()
    return list(dict.fromkeys((*images, *programs, *FOR_TESTS)))


def remove_go_build_cache() -> None:
    """Remove Go's module and build caches, up to 7 GB, in the background.

    Deleting them takes minutes on some disks. The next call finishes an interrupted removal.
    """
    work = cache() / "go-work"
    with held("go-work"):  # wait for running builds
        if work.exists():
            work.rename(cache() / f"{GO_TRASH_PREFIX}{time.time_ns()}")
    if leftovers := list(cache().glob(f"{GO_TRASH_PREFIX}*")):
        say("removing the Go build cache in the background")
        remove = 'nice -n 19 rm -rf -- "$@" </dev/null >/dev/null 2>&1 &'
        subprocess.run(["sh", "-c", remove, "sh", *leftovers], check=True, start_new_session=True)


def main(arguments: list[str]) -> int:
    """Fill the cache and return the exit status."""
    by_name = {recipe.name: recipe for recipe in BUILDERS}
    if unknown := [name for name in arguments if name not in by_name]:
        print(f"unknown: {', '.join(unknown)}; there are {', '.join(by_name)}", file=sys.stderr)
        return 64
    try:
        chosen = provider()
        usable = None if any(missing_access(chosen)) else chosen
        install_if_permitted(EVERYTHING if usable is Provider.LOCAL else TEST_PACKAGES)
        pending = (recipe for recipe in needed(usable) if not installed(recipe))
        ensure_all([by_name[name] for name in arguments] or pending)
        say(f"the tools are in {cache()}")
        remove_go_build_cache()
    except Unavailable as reason:
        print(reason, file=sys.stderr)
        return 69
    except (CommandFailed, WaitTimeout) as failed:
        print(f"A tool could not be installed.\n{failed}", file=sys.stderr)
        return 70
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
