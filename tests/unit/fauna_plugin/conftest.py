"""The `plugin` fixture: `kubectl fauna` with a fake kubectl that has the cluster `orders`."""

from pathlib import Path

import pytest

from support.k8s.fake_kubectl import CLUSTER, Plugin


@pytest.fixture
def plugin(tmp_path: Path) -> Plugin:
    plugin = Plugin(tmp_path)
    objects = {
        "faunaclusters.fauna.dev/orders": CLUSTER,
        "outcome": {
            "phase": "Completed",
            "size": "1Ki",
            "documentCount": 3,
            "verified": "Checksum",
        },
    }
    plugin.put(**objects)
    return plugin
