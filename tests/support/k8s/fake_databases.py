"""Fake Kubernetes namespaces for the controllers of FaunaDatabases and of a cluster's tenants."""

import copy
from base64 import b64decode, b64encode
from collections import defaultdict
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any

import msgspec

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.errors import OperatorError
from fauna_operator.model import names
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest
from fauna_operator.model.root_secrets import ENTRY, RootSecret, RootSecretSet
from support.k8s.fake_jobs import NAMESPACE, BackupEnvironment

AVAILABLE = {"type": "Available", "status": "True", "reason": "QuorumHealthy"}


class PortClient(DatabaseClient):
    """A client for a member that does not listen on the standard port."""

    port = 0

    async def _call(self, connection: Connection, *arguments: Any) -> dict[str, Any]:
        return await super()._call(msgspec.structs.replace(connection, port=self.port), *arguments)


@dataclass
class Kubernetes(BackupEnvironment):
    """The fake API server, with merge patches of Secrets and a list of Events."""

    events: list[str] = field(default_factory=list)

    async def create(self, manifest: Manifest) -> Manifest:
        if manifest["kind"] != "Event":
            return await super().create(manifest)
        self.events.append(manifest["reason"])
        return manifest

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Manifest:
        if manifest["kind"] != "Secret" or apply:
            return await super().patch(manifest, apply=apply, status=status)
        live = self.objects["Secret", manifest["metadata"]["name"]]
        data = {key: value for key, value in (live["data"] | manifest["data"]).items() if value}
        await super().patch({**manifest, "data": data}, apply=apply)
        live["metadata"]["annotations"] |= manifest["metadata"]["annotations"]
        return copy.deepcopy(live)

    def put_cluster(self, host: str, root_secret: str, namespace: str = NAMESPACE) -> Manifest:
        """Store and return the primary `orders`, whose leader listens on `host` without TLS."""

        def put(kind: str, name: str, metadata: Manifest, **fields: Any) -> Manifest:
            metadata = {"name": name, "namespace": namespace, **metadata}
            self.put({"kind": kind, "metadata": metadata, **fields})
            return self.objects[kind, name]

        role = {"role": "Primary", "internal": {"confirmationCode": "primary-0123abcd"}}
        status = {"clusterID": "ab", "incarnation": 1, "conditions": [dict(AVAILABLE)], **role}
        spec = {"storage": {"size": "1Gi"}, "tls": {"mode": "Disabled"}}
        cluster = put(names.KIND, "orders", {}, spec=spec, status=status)
        labels = {names.CLUSTER: "orders", names.MANAGED_BY: names.OPERATOR}
        stored = msgspec.json.encode(RootSecretSet(1, (RootSecret(root_secret),)))
        data = {ENTRY: b64encode(stored).decode()}
        put("Secret", "orders-member-auth", {"labels": labels}, data=data)
        leader = {
            "labels": {**labels, names.MEMBER_ID: "1", names.ROLE: "leader"},
            "ownerReferences": [{"uid": cluster["metadata"]["uid"]}],
        }
        ready = {"podIP": host, "conditions": [{"type": "Ready", "status": "True"}]}
        put("Pod", "orders-1", leader, status=ready)
        return cluster


class Namespaces:
    """A fake API server with several namespaces. "" holds the Namespace objects.

    `requests` has the verb, the kind and the namespace of each request. A read of a kind in
    `failures` raises that error.
    """

    def __init__(self) -> None:
        self.of = defaultdict[str, Kubernetes](Kubernetes)
        self.requests: list[tuple[str, str, str]] = []
        self.failures: dict[str, OperatorError] = {}

    def put(self, kind: str, namespace: str, name: str, **fields: Any) -> Manifest:
        """Store an object, and return it for later changes."""
        store = self.of[namespace]
        store.now += 1
        store.put({"kind": kind, "metadata": {"name": name, "namespace": namespace}, **fields})
        return store.objects[kind, name]

    def create_namespace(self, name: str, **labels: str) -> Manifest:
        """Replace any namespace of this name with an empty one, and return its metadata."""
        self.of.pop(name, None)
        metadata: Manifest = self.put("Namespace", "", name)["metadata"]
        metadata["labels"] = labels
        return metadata

    def delete_namespace(self, name: str) -> None:
        self.of.pop(name, None)
        self.of[""].remove("Namespace", name)

    def secret(self, namespace: str, name: str, entry: str = "FAUNA_SECRET") -> str:
        return b64decode(self.of[namespace].objects["Secret", name]["data"][entry]).decode()

    async def get(self, kind: str, namespace: str, name: str) -> Manifest | None:
        return await self._store("get", kind, namespace).get(kind, namespace, name)

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Manifest]:
        return await self._store("list", kind, namespace).find(kind, namespace, labels)

    def scan(self, kind: str, namespace: str) -> AsyncIterator[Manifest]:
        return self._store("list", kind, namespace).scan(kind, namespace)

    async def create(self, manifest: Manifest) -> Manifest:
        return await self._store_of(manifest).create(manifest)

    async def patch(self, manifest: Manifest, **options: bool) -> Manifest:
        return await self._store_of(manifest).patch(manifest, **options)

    async def replace_status(self, resource: Manifest) -> Manifest:
        return await self._store_of(resource).replace_status(resource)

    async def delete(self, kind: str, namespace: str, *arguments: Any) -> None:
        await self._store("write", kind, namespace).delete(kind, namespace, *arguments)

    def _store_of(self, manifest: Manifest) -> Kubernetes:
        return self._store("write", manifest["kind"], manifest["metadata"]["namespace"])

    def _store(self, verb: str, kind: str, namespace: str) -> Kubernetes:
        self.requests.append((verb, kind, namespace))
        if verb != "write" and kind in self.failures:
            raise self.failures[kind]
        return self.of[namespace]
