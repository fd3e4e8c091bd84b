"""What a test holds in its hand works the same for every provider."""

from pathlib import Path

import pytest

from devcluster.cluster import Cluster, is_ready

FORWARDS = """#!/bin/sh
echo "$*" > "$0.asked"
echo 'Forwarding from 127.0.0.1:40123 -> 8443'
exec sleep 60
"""
REFUSES = "#!/bin/sh\necho 'pods \"a\" not found' >&2; exit 1\n"


def cluster(folder: Path, kubectl: str) -> Cluster:
    """A cluster that is not there, with a script for kubectl."""
    program = folder / "kubectl"
    program.write_text(kubectl)
    program.chmod(0o755)
    return Cluster(
        provider="named",
        kubeconfig=folder / "kubeconfig",
        kubectl_program=program,
        images={},
        node_names=(),
        storage_class="standard",
        capped_storage_class=None,
        node_address="192.0.2.1",
        machines=None,
    )


def test_a_pod_is_reached_through_the_api_server(tmp_path: Path) -> None:
    """Its own address may be one that only nodes know."""
    with cluster(tmp_path, FORWARDS).forwarded("here", "a", 8443) as door:
        assert ("127.0.0.1", 40123) == door

    asked = (tmp_path / "kubectl.asked").read_text()
    assert asked.endswith("port-forward --address=127.0.0.1 --namespace=here pod/a :8443\n")


def test_a_pod_that_cannot_be_reached_is_named(tmp_path: Path) -> None:
    """kubectl ends without a port."""
    refusing = cluster(tmp_path, REFUSES).forwarded("here", "a", 8443)

    with pytest.raises(AssertionError, match="port-forward to a said"), refusing:
        pass


@pytest.mark.parametrize("status", ["True", "False", "Unknown"])
def test_a_node_is_ready_when_it_says_so(status: str) -> None:
    """kind returns while its workers are still joining; they are waited for."""
    conditions = [{"type": "DiskPressure", "status": "False"}, {"type": "Ready", "status": status}]

    assert (status == "True") is is_ready({"metadata": {}, "status": {"conditions": conditions}})
    assert not is_ready({"metadata": {}, "status": {}})
