"""The pytest fixtures that provide a Kubernetes cluster.

`kubernetes` is a cluster that all workers of a session share. The first worker that needs
it starts it, and the last one removes it. `namespace` is a new namespace with the restricted Pod
Security Standard. When a test fails, objects, events and logs are saved in `.run/failures/TEST/`.
`FAUNA_KEEP_CLUSTER=1` keeps the cluster for the next session, and `make down` removes it.
Run as a program, this module removes a kept cluster unless a session is using it.
"""

import contextlib
import fcntl
import os
import re
import secrets
from collections.abc import Generator, Iterator
from functools import partial
from typing import IO

import pytest

from devcluster import deploy, sizes
from devcluster.cluster import READY_SECONDS_MAX, Cluster
from devcluster.commands import wait_for
from devcluster.failures import Unavailable
from devcluster.locks import held
from devcluster.paths import run_folder
from devcluster.progress import say
from devcluster.providers import lifecycle
from support.effort import IS_SMALL

SIZE = sizes.GATE if IS_SMALL else sizes.FULL
KEEP = "FAUNA_KEEP_CLUSTER"
STARTING = "test-cluster"  # the lock under which a process starts, joins or removes the cluster


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[Cluster]:
    """A real cluster with the CRDs. If none is available, the test fails."""
    with shared_cluster() as cluster:
        yield cluster


@contextlib.contextmanager
def shared_cluster() -> Iterator[Cluster]:
    """Start or join the cluster of the tests, and remove it unless another process uses it."""
    folder, kept = run_folder() / "test", bool(os.environ.get(KEEP))
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".users").open("w") as users:
        with held(STARTING):
            is_first = _is_only_user(users)
            if is_first and not kept:
                lifecycle.down(folder)
            fcntl.flock(users, fcntl.LOCK_SH)
            if not is_first:  # `up` would replace a cluster that is too busy to respond
                is_complete = partial(lifecycle.is_complete, folder)
                wait_for("the shared cluster", is_complete, seconds_max=READY_SECONDS_MAX)
            try:
                cluster = lifecycle.up(folder, SIZE)
            except Unavailable as reason:
                pytest.fail(str(reason), pytrace=False)
            if is_first:
                lifecycle.prioritize(folder)
                deploy.install_crds(cluster)
        try:
            yield cluster
        finally:
            fcntl.flock(users, fcntl.LOCK_UN)
            remove_unused_cluster()


def remove_unused_cluster() -> None:
    """Remove the cluster of the tests, unless a process uses it or it is to be kept."""
    folder = run_folder() / "test"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with held(STARTING), folder.with_suffix(".users").open("w") as users:
        if _is_only_user(users) and not os.environ.get(KEEP):
            lifecycle.down(folder)


def _is_only_user(users: IO[str]) -> bool:
    """Return whether no other process holds a lock on the file `users`."""
    try:
        fcntl.flock(users, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@pytest.fixture
def namespace(kubernetes: Cluster) -> Iterator[str]:
    """The name of a namespace that only this test uses."""
    name = f"test-{secrets.token_hex(3)}"
    kubernetes.make_namespace(name)
    yield name
    kubernetes.kubectl("delete", "namespace", name, "--wait=false")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Skip a test whose fault the provider cannot inject. The local provider never skips."""
    try:
        return (yield)
    except Unavailable as reason:
        if getattr(item, "funcargs", {})["kubernetes"].provider == "local":
            raise
        pytest.skip(str(reason))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Save the cluster's state while the failed test's objects still exist."""
    report = yield
    funcargs = getattr(item, "funcargs", {})
    if report.failed and report.when == "call" and "kubernetes" in funcargs:
        folder = run_folder() / "failures" / re.sub(r"[^\w.-]+", "-", item.name)
        funcargs["kubernetes"].collect(folder)
        say(f"objects, events and logs of the failure: {folder}")
    return report


if __name__ == "__main__":
    remove_unused_cluster()
