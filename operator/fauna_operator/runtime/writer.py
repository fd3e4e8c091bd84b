"""The writer through which every controller changes Kubernetes objects.

A reconciler reads through a `KubernetesReader`, so the type checker rejects any other write. The
checks in `guard.py` therefore apply to every controller. So do the size limits of
`model/limits.py` for statuses and Events.
"""

import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Protocol

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.errors import (
    ChangeRefused,
    CreateRefused,
    OperatorError,
    Refused,
    Stale,
    TooLarge,
    Unreachable,
)
from fauna_operator.model import names
from fauna_operator.model.actions import Apply, Create, Delete, Event, Expire
from fauna_operator.model.limits import bounded, truncated
from fauna_operator.model.objects import Manifest, Object
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.inheritance import with_inherited
from fauna_operator.runtime.guard import require_allowed, require_own_name

CONTROLLER = "fauna.dev/fauna-operator"


class ObservedVersion(Protocol):
    """One version of an object, as it was observed."""

    @property
    def name(self) -> str: ...
    @property
    def uid(self) -> str: ...
    @property
    def resource_version(self) -> str: ...


class ResourceWriter:
    """The writes of one reconcile, to its resource and to other objects in that namespace.

    `resource` follows each write to it. Such a write raises `Stale` if anything else has changed
    the resource since it was read. Every method but `emit` may raise `Refused` or `Unreachable`.
    """

    def __init__(self, kube: Kubernetes, policy: OperatorPolicy, resource: Object) -> None:
        self._kube = kube
        self._policy = policy
        self.resource = resource

    def for_resource(self, resource: Object) -> ResourceWriter:
        """Return a writer for another resource."""
        return ResourceWriter(self._kube, self._policy, resource)

    @property
    def status(self) -> Object:
        """The stored status of the resource, or {} if it has none."""
        return self.resource.get("status") or {}

    async def set_status(self, status: Object) -> bool:
        """Store `status` if it differs, and return whether it did."""
        if bounded(status) == self.status:
            return False
        await self.replace_status(status)
        return True

    async def replace_status(self, status: Object) -> None:
        """Store `status` even if it is equal, so that an outdated reconcile always fails here."""
        with _naming("update", self.resource["kind"], self.resource["metadata"]["name"]):
            self.resource = await self._kube.replace_status(
                {**self.resource, "status": bounded(status)}
            )

    async def fence(self) -> None:
        """Raise `Stale` if the resource has changed, by writing its status back unchanged."""
        self.resource = await self._kube.replace_status(dict(self.resource))

    async def set_finalizer(
        self,
        finalizer: str,
        *,
        present: bool,
        force: bool = False,
        annotations: Mapping[str, str] | None = None,
    ) -> None:
        """Add or remove a finalizer, and set `annotations` in the same write.

        `force` does so even if the resource has changed.
        """
        current = self.resource["metadata"].get("finalizers", ())
        others = [each for each in current if each != finalizer]
        finalizers = [*others, finalizer] if present else others
        more = {"annotations": annotations} if annotations else {}
        await self._patch_metadata({"finalizers": finalizers, **more}, force=force)

    async def annotate(self, annotations: Mapping[str, str]) -> None:
        """Set annotations of the resource."""
        await self._patch_metadata({"annotations": annotations})

    async def create(self, manifest: Manifest) -> None:
        """Create an object. Raises `Stale` if it exists, or `NameConflict` if it is not ours."""
        require_allowed(self._policy, manifest)
        manifest = await self._with_inherited(manifest, None)
        try:
            with _naming("create", manifest["kind"], manifest["metadata"]["name"]):
                await self._kube.create(manifest)
        except Stale:
            await require_own_name(self._kube, manifest)
            raise

    async def dry_run(self, manifest: Manifest) -> None:
        """Raise `Refused` if `create` would be refused for any reason but an existing name."""
        require_allowed(self._policy, manifest)
        with suppress(Stale):  # the API server checks the name after validation and admission
            await self._kube.dry_run(await self._with_inherited(manifest, None))

    async def apply(self, manifest: Manifest) -> Object:
        """Create or update an object by server-side apply, and return it as it was stored."""
        require_allowed(self._policy, manifest)
        existing = await require_own_name(self._kube, manifest)
        manifest = await self._with_inherited(manifest, existing)
        verb = "update" if existing else "create"
        with _naming(verb, manifest["kind"], manifest["metadata"]["name"]):
            return await self._kube.patch(manifest, apply=True)

    async def patch(self, patch: Manifest) -> Object:
        """Send a JSON merge patch. A UID or a resourceVersion in it is a precondition."""
        with _naming("update", patch["kind"], patch["metadata"]["name"]):
            return await self._kube.patch(patch, apply=False)

    async def delete(self, kind: str, target: ObservedVersion, grace_s: int | None = None) -> None:
        """Delete an object. Raises `Stale` if it has changed. See `Delete` for `grace_s`."""
        preconditions = {"uid": target.uid, "resourceVersion": target.resource_version}
        namespace = self.resource["metadata"]["namespace"]
        with _naming("delete", kind, target.name):
            await self._kube.delete(kind, namespace, target.name, preconditions, grace_s)

    async def update_status_of(self, kind: str, target: ObservedVersion, fields: Object) -> None:
        """Set fields in the status of another resource. Raises `Stale` if that has changed."""
        found = await self._kube.get(kind, self.resource["metadata"]["namespace"], target.name)
        version = found and (found["metadata"]["uid"], found["metadata"]["resourceVersion"])
        if found is None or version != (target.uid, target.resource_version):
            raise Stale(f"{kind} {target.name} has changed")
        other = self.for_resource(found)
        await other.replace_status({**other.status, **fields})

    async def perform(self, action: Apply | Create | Delete | Expire) -> None:
        """Perform an action that is a single write."""
        match action:
            case Apply():
                await self.apply(action.manifest)
            case Create():
                await self.create(action.manifest)
            case Delete():
                await self.delete(action.kind, action, action.grace_s)
            case Expire():
                await self.update_status_of("FaunaBackup", action, {"expired": True})

    async def emit(self, event: Event, labels: Mapping[str, str], now: float) -> None:
        """Write an Event about the resource, ignoring any failure. `now` is in Unix seconds."""
        with suppress(OperatorError):
            await self._kube.create(_event_manifest(self.resource, event, labels, now))

    async def _with_inherited(self, manifest: Manifest, existing: Object | None) -> Manifest:
        """Add `spec.inheritedMetadata` of the cluster that the object is for, if there is one."""
        cluster: Object | None = self.resource
        if self.resource["kind"] != names.KIND:
            metadata = manifest["metadata"]
            reference = self.resource["spec"].get("clusterRef", {})
            name = metadata.get("labels", {}).get(names.CLUSTER) or reference.get("name")
            cluster = (
                await self._kube.get(names.KIND, metadata["namespace"], name) if name else None
            )
        return with_inherited(manifest, cluster, existing) if cluster else manifest

    async def _patch_metadata(self, fields: Object, *, force: bool = False) -> None:
        keys = ("name", "namespace", "uid", *(() if force else ("resourceVersion",)))
        metadata = {key: self.resource["metadata"][key] for key in keys}
        patch = {
            "apiVersion": names.API_VERSION,
            "kind": self.resource["kind"],
            "metadata": {**metadata, **fields},
        }
        with _naming("update", self.resource["kind"], metadata["name"]):
            self.resource = await self._kube.patch(patch, apply=False)


@contextmanager
def _naming(verb: str, kind: str, name: str) -> Iterator[None]:
    """Add the object to the error of a write, because a webhook's denial does not name it."""
    failure = f"cannot {verb} {kind} {name}"
    try:
        yield
    except Refused as refused:
        error_type = CreateRefused if verb == "create" else ChangeRefused
        raise error_type(f"{failure}: {refused}", code=refused.code) from refused
    except TooLarge:  # it names the object, and callers need its outline
        raise
    except Unreachable as error:
        raise type(error)(f"{failure}: {error}") from error


def _event_manifest(
    resource: Object, event: Event, labels: Mapping[str, str], now: float
) -> Manifest:
    subject = {key: resource["metadata"][key] for key in ("namespace", "name", "uid")}
    timestamp = datetime.fromtimestamp(now, UTC).isoformat(timespec="microseconds")
    return {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {
            "name": f"{subject['name']}.{secrets.token_hex(8)}",
            "namespace": subject["namespace"],
            "labels": dict(labels),
        },
        "eventTime": timestamp.replace("+00:00", "Z"),
        "reportingController": CONTROLLER,
        "reportingInstance": CONTROLLER,
        "action": "Reconcile",
        "reason": str(event.reason),
        "type": "Warning" if event.warning else "Normal",
        "note": truncated(event.message),
        "regarding": {"apiVersion": names.API_VERSION, "kind": resource["kind"], **subject},
    }
