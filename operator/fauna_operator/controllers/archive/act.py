"""API writes for the archive controller: client certificates, Deployments and backups."""

from base64 import b64encode
from dataclasses import dataclass
from typing import assert_never

from fauna_operator import pki
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.archive.plan import Action, IssueClientCertificate
from fauna_operator.errors import Stale
from fauna_operator.model import Apply, Create, Delete, Desired, names
from fauna_operator.model.actions import Expire
from fauna_operator.model.backups import KIND
from fauna_operator.model.objects import secret_data
from fauna_operator.render.ownership import belongs_to_cluster
from fauna_operator.runtime.writer import ResourceWriter


@dataclass
class Actor:
    """Performs the actions of one reconcile."""

    kube: KubernetesReader
    writer: ResourceWriter
    desired: Desired
    now: float

    async def perform(self, action: Action) -> None:
        """Perform one action. Raises `Stale`, `Refused` or `Unreachable`."""
        match action:
            case IssueClientCertificate():
                await self._issue_certificate(action)
            case Apply():
                await self.writer.apply(action.manifest)
            case Create():
                await self.writer.create(action.manifest)
            case Expire():
                await self.writer.update_status_of(KIND, action, {"expired": True})
            case Delete():
                await self.writer.delete(action.kind, action)
            case _:
                assert_never(action)

    async def _issue_certificate(self, action: IssueClientCertificate) -> None:
        desired = self.desired
        stored = await self.kube.get("Secret", desired.namespace, f"{desired.name}-ca")
        if stored is None or not belongs_to_cluster(stored, desired.name):
            raise Stale(f"the CA Secret {desired.name}-ca no longer exists")
        ca_secret = secret_data(stored)
        ca, bundle = pki.signer(ca_secret), pki.bundle(ca_secret)
        issued = pki.issue(
            ca, cluster_id=action.cluster_id, names=(), now=self.now, role=action.role
        )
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
        await self.writer.apply(manifest)
