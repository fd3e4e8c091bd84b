"""Tests of the provider-independent `Cluster` handle."""

from pathlib import Path

import pytest

from devcluster.cluster import Cluster, is_ready

FORWARDS = """#!/bin/sh
echo "$*" > "$0.arguments"
echo 'Forwarding from 127.0.0.1:40123 -> 8443'
exec sleep 60
"""
REFUSES = "#!/bin/sh\necho 'pods \"a\" not found' >&2; exit 1\n"


def cluster(folder: Path, kubectl: str) -> Cluster:
    """Return a fake cluster whose kubectl is the given script."""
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


def test_pod_port_is_forwarded_through_the_api_server(tmp_path: Path) -> None:
    with cluster(tmp_path, FORWARDS).forwarded("here", "a", 8443) as address:
        assert ("127.0.0.1", 40123) == address

    arguments = (tmp_path / "kubectl.arguments").read_text()
    assert arguments.endswith("port-forward --address=127.0.0.1 --namespace=here pod/a :8443\n")


def test_failed_port_forward_names_the_pod(tmp_path: Path) -> None:
    refusing = cluster(tmp_path, REFUSES).forwarded("here", "a", 8443)

    with pytest.raises(AssertionError, match="port-forward to a printed"), refusing:
        pass


@pytest.mark.parametrize("status", ["True", "False", "Unknown"])
def test_node_readiness_follows_its_ready_condition(status: str) -> None:
    conditions = [{"type": "DiskPressure", "status": "False"}, {"type": "Ready", "status": status}]

    assert (status == "True") is is_ready({"metadata": {}, "status": {"conditions": conditions}})
    assert not is_ready({"metadata": {}, "status": {}})
