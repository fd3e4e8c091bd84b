"""API writes for the archive controller: the backup certificate, the archiver and the status."""

from base64 import b64encode
from dataclasses import dataclass
from typing import assert_never

from fauna_operator import pki
from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.archive.plan import ROLE, Action, IssueBackupCertificate
from fauna_operator.errors import Stale
from fauna_operator.model import Apply, Delete, Desired, names
from fauna_operator.model.objects import Object, secret_data
from fauna_operator.render.ownership import belongs_to_cluster


@dataclass
class Actor:
    """Performs the writes of one reconcile. `resource` is the FaunaCluster as it was read."""

    kube: Kubernetes
    desired: Desired
    resource: Object
    now: float

    async def write_status(self, status: Object) -> None:
        """Replace the cluster's status. Raises `Stale` if the cluster changed since it was read."""
        await self.kube.replace_status({**self.resource, "status": status})

    async def perform(self, action: Action) -> None:
        """Perform one action. Raises `Stale`, `Refused` or `Unreachable`."""
        match action:
            case IssueBackupCertificate():
                await self._issue_certificate(action)
            case Apply():
                await self.kube.patch(action.manifest, apply=True)
            case Delete():
                preconditions = {"uid": action.uid, "resourceVersion": action.resource_version}
                namespace = self.desired.namespace
                await self.kube.delete(action.kind, namespace, action.name, preconditions)
            case _:
                assert_never(action)

    async def _issue_certificate(self, action: IssueBackupCertificate) -> None:
        desired = self.desired
        stored = await self.kube.get("Secret", desired.namespace, f"{desired.name}-ca")
        if stored is None or not belongs_to_cluster(stored, desired.name):
            raise Stale(f"the CA Secret {desired.name}-ca no longer exists")
        ca_secret = secret_data(stored)
        ca, bundle = pki.signer(ca_secret), pki.bundle(ca_secret)
        issued = pki.issue(ca, cluster_id=action.cluster_id, names=(), now=self.now, role=ROLE)
        files = {"ca.crt": bundle, "tls.crt": issued.certificate, "tls.key": issued.key}
        manifest = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": action.name,
                "namespace": desired.namespace,
                "labels": {**names.labels(desired), names.COMPONENT: ROLE},
                "ownerReferences": [names.owner(desired)],
            },
            "type": "Opaque",
            "data": {key: b64encode(value).decode() for key, value in files.items()},
        }
        await self.kube.patch(manifest, apply=True)
