"""Where does this machine's Kubernetes come from?

In this order: a cluster that the caller named on purpose by `FAUNA_TEST_KUBECONFIG`; what
`FAUNA_TEST_PROVIDER` says (`kind` or `local`); kind, where Docker answers; a local one. The current
context of somebody's kubectl is never used. House rule: Docker is asked whether it answers; that
its program is installed says nothing. The trap: a program called docker may be Podman's, which
kind drives in another way; it knows no `ServerVersion`.
"""

import os
from collections.abc import Callable, Mapping
from enum import Enum

from devcluster.commands import run
from devcluster.failures import CommandFailed, HangLimit, Unavailable

NAMED = "FAUNA_TEST_KUBECONFIG"
CHOSEN = "FAUNA_TEST_PROVIDER"
DOCKER_SECONDS_MAX = 20.0


class Provider(Enum):
    """Who makes the cluster."""

    NAMED = "named"  # somebody else did
    KIND = "kind"
    LOCAL = "local"


def provider() -> Provider:
    """The provider for this process's environment and machine."""
    return choose(os.environ, docker_answers)


def choose(environment: Mapping[str, str], docker: Callable[[], bool]) -> Provider:
    """Choose; Docker is asked only when nothing else decides."""
    if environment.get(NAMED):
        return Provider.NAMED
    match environment.get(CHOSEN, ""):
        case "kind":
            return Provider.KIND
        case "local":
            return Provider.LOCAL
        case "":
            return Provider.KIND if docker() else Provider.LOCAL
        case other:
            raise Unavailable(f"{CHOSEN}={other} is not known: say kind or local, or nothing.")


def docker_answers() -> bool:
    """Whether a Docker daemon can be used."""
    asked = ("docker", "info", "--format", "{{.ServerVersion}}")
    try:
        return bool(run(*asked, seconds_max=DOCKER_SECONDS_MAX).strip())
    except (CommandFailed, HangLimit):
        return False
