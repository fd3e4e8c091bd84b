"""Volume expansion on a real API server, which enforces the StorageClass's setting."""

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
    """Return the reason and the message of the VolumesReady condition."""
    conditions: list[Json] = database.status()["conditions"]
    (found,) = [each for each in conditions if each["type"] == "VolumesReady"]
    return found["reason"], found["message"]


def grow(database: Database, size: str) -> None:
    database.cluster.api.merge(database.path, {"spec": {"storage": {"size": size}}})


@pytest.fixture
def allow_expansion(installed: Database) -> Iterator[Callable[[], None]]:
    """Disable volume expansion, and yield a function that enables it."""
    kubectl, name = installed.cluster.kubectl, "fauna-local"

    def allow(*, expansion: bool) -> None:
        patch = json.dumps({"allowVolumeExpansion": expansion})
        kubectl("patch", "storageclass", name, "--type=merge", "-p", patch)

    allow(expansion=False)
    yield lambda: allow(expansion=True)
    allow(expansion=True)


def test_volume_expands_only_if_storage_class_allows_it(
    installed: Database, allow_expansion: Callable[[], None]
) -> None:
    """The condition includes the API server's error, and a new size is attempted again."""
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

    allow_expansion()
    grow(installed, "3Gi")
    wait_for(
        "the larger volume",
        lambda: volumes_ready(installed)[0] == "SizeMatchesSpec",
        seconds_max=TIMEOUT_S,
    )
    claim = installed.cluster.api.get(f"{claims}/data-{installed.name}-1")
    assert "3Gi" == claim["status"]["capacity"]["storage"]
