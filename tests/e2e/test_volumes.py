"""Larger volumes on a real API server, which decides what may grow."""

import json
from collections.abc import Callable, Iterator

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.commands import wait_for
from devcluster.deploy import Database

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

TIMEOUT_S = 60.0


def volumes_ready(database: Database) -> tuple[str, str]:
    """Return reason and message of the condition."""
    conditions: list[Json] = database.status()["conditions"]
    (found,) = [each for each in conditions if each["type"] == "VolumesReady"]
    return found["reason"], found["message"]


def grow(database: Database, size: str) -> None:
    database.cluster.api.merge(database.path, {"spec": {"storage": {"size": size}}})


@pytest.fixture
def let_them_grow(installed: Database) -> Iterator[Callable[[], None]]:
    """Volumes cannot grow at first, until this is called."""
    kubectl, name = installed.cluster.kubectl, "fauna-local"

    def allow(*, growth: bool) -> None:
        able = json.dumps({"allowVolumeExpansion": growth})
        kubectl("patch", "storageclass", name, "--type=merge", "-p", able)

    allow(growth=False)
    yield lambda: allow(growth=True)
    allow(growth=True)


def test_a_volume_grows_where_its_class_allows_it(
    installed: Database, let_them_grow: Callable[[], None]
) -> None:
    """A refusal is told in the API server's words; a larger size is asked for again."""
    installed.create(deploy.manifest(installed.cluster, "single", name=installed.name))
    installed.await_ready()
    claims = f"/api/v1/namespaces/{installed.namespace}/persistentvolumeclaims"
    assert ("SizeMatchesSpec", "") == volumes_ready(installed)

    grow(installed, "2Gi")
    wait_for(
        "the refusal",
        lambda: volumes_ready(installed)[0] == "ResizeRefused",
        seconds_max=TIMEOUT_S,
    )
    assert "must support resize" in volumes_ready(installed)[1]

    let_them_grow()
    grow(installed, "3Gi")
    wait_for(
        "the larger volume",
        lambda: volumes_ready(installed)[0] == "SizeMatchesSpec",
        seconds_max=TIMEOUT_S,
    )
    claim = installed.cluster.api.get(f"{claims}/data-{installed.name}-1")
    assert "3Gi" == claim["status"]["capacity"]["storage"]
