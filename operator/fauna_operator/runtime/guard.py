"""The checks that every controller's writes pass on their way to the Kubernetes API.

- An object that has a needed name but belongs to something else is never overwritten. Controllers
  treat such an object as absent and try to create their own, which raises `NameConflict` here.
- No pod, Job, Deployment or FaunaCluster is created with an image or a store that the
  administrator does not allow.

Merge patches and deletes need no check. They carry the UID of an object that was observed as own.
"""

from collections.abc import Sequence

import msgspec

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.errors import (
    CreateRefused,
    NameConflict,
    NotAllowed,
    Refused,
    Stale,
    Unreachable,
)
from fauna_operator.model import Spec, names
from fauna_operator.model.objects import Manifest, Object
from fauna_operator.model.problems import creation_failure
from fauna_operator.render.ownership import belongs_to_cluster, conflict_message
from fauna_operator.render.restrictions import RESTRICTIONS


class GuardedKubernetes:
    """An implementation of `Kubernetes` that checks writes and passes them on to `kube`."""

    def __init__(self, kube: Kubernetes) -> None:
        self._kube = kube

    async def get(self, kind: str, namespace: str, name: str) -> Object | None:
        """Return the current object, or None if it does not exist."""
        return await self._kube.get(kind, namespace, name)

    async def find(self, kind: str, namespace: str, selector: str = "") -> Sequence[Object]:
        """List objects by label selector."""
        return await self._kube.find(kind, namespace, selector)

    async def find_events(self, namespace: str, uid: str) -> Sequence[Object]:
        """List the Events about the object with this UID."""
        return await self._kube.find_events(namespace, uid)

    async def create(self, manifest: Manifest) -> Object:
        """Create an object. Also raises `NotAllowed`, `NameConflict` and `CreateRefused`."""
        _require_allowed(manifest)
        try:
            return await self._kube.create(manifest)
        except Stale:
            if manifest["kind"] != "Event":
                await self._require_own_name(manifest)
            raise
        except Refused as refused:
            raise CreateRefused(creation_failure(manifest, refused), code=refused.code) from refused
        except Unreachable as error:  # for example, an admission webhook is down
            raise Unreachable(creation_failure(manifest, error)) from error

    async def dry_run(self, manifest: Manifest) -> None:
        """Validate and admit a new object without storing it."""
        await self._kube.dry_run(manifest)

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Object:
        """Patch an object. A server-side apply also raises `NotAllowed` and `NameConflict`."""
        if apply:
            _require_allowed(manifest)
            await self._require_own_name(manifest)
        return await self._kube.patch(manifest, apply=apply, status=status)

    async def replace_status(self, resource: Manifest) -> Object:
        """Replace the entire status."""
        return await self._kube.replace_status(resource)

    async def delete(
        self, kind: str, namespace: str, name: str, preconditions: Manifest, *, force: bool = False
    ) -> None:
        """Delete an object if it matches `preconditions`."""
        await self._kube.delete(kind, namespace, name, preconditions, force=force)

    async def _require_own_name(self, manifest: Manifest) -> None:
        """Raise `NameConflict` if an object that is not the cluster's has the manifest's name."""
        kind, metadata = manifest["kind"], manifest["metadata"]
        namespace, name = metadata["namespace"], metadata["name"]
        cluster = metadata.get("labels", {}).get(names.CLUSTER)
        if cluster is None:  # a new cluster or a key's Secret, whose planners report conflicts
            return
        if kind == "Pod":  # the operator may list pods, but not get them
            pods = await self._kube.find(kind, namespace)
            existing = next((pod for pod in pods if pod["metadata"]["name"] == name), None)
        else:
            existing = await self._kube.get(kind, namespace, name)
        if existing is not None and not belongs_to_cluster(existing, cluster):
            raise NameConflict(conflict_message(kind, name, cluster))


def _require_allowed(manifest: Manifest) -> None:
    """Raise `NotAllowed` if the object would run a forbidden image or use a forbidden store."""
    match manifest["kind"]:
        case "Pod":
            error = RESTRICTIONS.pod_error(manifest["spec"])
        case "Job" | "Deployment":
            error = RESTRICTIONS.pod_error(manifest["spec"]["template"]["spec"])
        case "FaunaCluster":
            try:
                spec = msgspec.convert(manifest["spec"], Spec)
            except msgspec.ValidationError:
                return  # the API server rejects it with a better message
            error = RESTRICTIONS.spec_error(spec, bootstrapped=False)
        case _:
            return
    if error:
        raise NotAllowed(creation_failure(manifest, error))
