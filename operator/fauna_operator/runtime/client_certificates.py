"""The issuing of a cluster's client certificates."""

from base64 import b64encode
from collections.abc import Mapping

from fauna_operator import pki
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.errors import Stale
from fauna_operator.model import Certificate, Desired, names
from fauna_operator.model.actions import IssueClientCertificate
from fauna_operator.model.certificates import CLIENT_ROLES
from fauna_operator.model.objects import secret_data
from fauna_operator.render.ownership import belongs_to_cluster
from fauna_operator.runtime.writer import ResourceWriter


async def issue_certificate(
    kube: KubernetesReader,
    writer: ResourceWriter,
    desired: Desired,
    action: IssueClientCertificate,
    now: float,
) -> None:
    """Sign and store a certificate. Raises `Stale`, `Refused` or `Unreachable`."""
    stored = await kube.get("Secret", desired.namespace, names.ca(desired.name))
    if stored is None or not belongs_to_cluster(stored, desired.name):
        raise Stale(f"the CA Secret {names.ca(desired.name)} no longer exists")
    ca_secret = secret_data(stored)
    ca = pki.signer(ca_secret)
    bundle = pki.bundle(ca_secret)
    issued = pki.issue(ca, cluster_id=action.cluster_id, names=(), now=now, role=action.role)
    files = {"ca.crt": bundle, "tls.crt": issued.certificate, "tls.key": issued.key}
    manifest = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": action.name,
            "namespace": desired.namespace,
            "labels": {**names.labels(desired), names.COMPONENT: action.role},
            "ownerReferences": [names.owner(desired)],
        },
        "type": "Opaque",
        "data": {key: b64encode(value).decode() for key, value in files.items()},
    }
    await writer.apply(manifest)


def client_certificates(
    desired: Desired, secrets: Mapping[str, Mapping[str, bytes]]
) -> dict[str, Certificate]:
    """Return the client certificates by role, given the data of Secrets by name."""
    return {
        role: found
        for role in CLIENT_ROLES
        if (
            found := pki.stored_certificate(
                secrets.get(names.client_secret(desired.name, role), {})
            )
        )
    }
