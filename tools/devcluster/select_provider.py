"""The selection of the provider that supplies the Kubernetes cluster.

The order is: the existing cluster in `FAUNA_TEST_KUBECONFIG`, the provider in `FAUNA_TEST_PROVIDER`
(`kind` or `local`), kind if a Docker daemon responds, and otherwise a local cluster. The user's
current kubectl context is never used.

Note: a program named `docker` may be Podman, which kind drives differently. Podman reports no
`ServerVersion`, so it is not mistaken for Docker.
"""

import os
from collections.abc import Callable, Mapping
from enum import Enum

from devcluster.commands import run
from devcluster.failures import CommandFailed, Unavailable, WaitTimeout

NAMED = "FAUNA_TEST_KUBECONFIG"
CHOSEN = "FAUNA_TEST_PROVIDER"
DOCKER_SECONDS_MAX = 20.0


class Provider(Enum):
    """The source of the cluster."""

    NAMED = "named"  # an existing cluster, named by FAUNA_TEST_KUBECONFIG
    KIND = "kind"
    LOCAL = "local"


def provider() -> Provider:
    """Return the provider for this environment and machine."""
    return choose(os.environ, docker_answers)


def choose(environment: Mapping[str, str], docker: Callable[[], bool]) -> Provider:
    """Return the provider. `docker` is called only if the environment does not decide."""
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
            raise Unavailable(
                f"{CHOSEN}={other} is not known: set it to kind or local, or unset it."
            )


def docker_answers() -> bool:
    """Return whether a Docker daemon is usable."""
    command = ("docker", "info", "--format", "{{.ServerVersion}}")
    try:
        return bool(run(*command, seconds_max=DOCKER_SECONDS_MAX).strip())
    except CommandFailed, WaitTimeout:
        return False
