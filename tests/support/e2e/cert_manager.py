"""cert-manager's controllers, as a process on the test host."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.tool_versions import ADDONS
from devcluster.tools import ensure
from support.s3 import DIE_WITH_PARENT
from support.yaml_text import load_yaml_documents


@contextlib.contextmanager
def cert_manager(cluster: Cluster, log: Path) -> Iterator[None]:
    """Install cert-manager's CRDs, and run its controllers during the block."""
    program = ensure(ADDONS)
    files = sorted((ADDONS.folder / "crds").glob("*.yaml"))
    crds = [each for path in files for each in load_yaml_documents(path.read_text())]
    names = [each["metadata"]["name"] for each in crds]
    # Their labels and annotations are Helm templates.
    cluster.apply(*({**each, "metadata": {"name": each["metadata"]["name"]}} for each in crds))
    cluster.kubectl("wait", "--for=condition=Established", "crd", *names)
    command = (*DIE_WITH_PARENT, program, "cert-manager", cluster.kubeconfig)
    with log.open("w") as output, subprocess.Popen(command, stderr=output) as process:
        try:
            yield
        finally:
            process.kill()


def ca_issuers(namespace: str, *intermediates: str) -> list[Json]:
    """Return the resources for a root CA, and for an Issuer with each name that the root signs."""

    def resource(kind: str, name: str, **spec: object) -> Json:
        metadata = {"name": name, "namespace": namespace}
        return {
            "apiVersion": "cert-manager.io/v1",
            "kind": kind,
            "metadata": metadata,
            "spec": spec,
        }

    resources = [resource("Issuer", "self-signed", selfSigned={})]
    for name, issuer in {"root": "self-signed", **dict.fromkeys(intermediates, "root")}.items():
        certificate = resource(
            "Certificate",
            name,
            isCA=True,
            commonName=name,
            secretName=name,
            issuerRef={"name": issuer},
            privateKey={"algorithm": "ECDSA"},
        )
        resources += [certificate, resource("Issuer", name, ca={"secretName": name})]
    return resources
