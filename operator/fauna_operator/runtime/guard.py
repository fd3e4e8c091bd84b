"""The checks on a controller's requests to Kubernetes.

`NamespaceGuard` is the only client that a reconciler has. It refuses every request outside the
namespace of the reconciled object, except the reads in `CLUSTER_SCOPED_READS`. The one exception
is a reference to a shared cluster, which `tenant_gate.py` checks.

`ResourceWriter` makes two more checks before it creates or applies an object:

- An object that has a needed name but belongs to something else is never overwritten. Controllers
  treat such an object as absent and try to create their own, which raises `NameConflict` here.
- No pod, Job, Deployment or FaunaCluster is created with an image or a store that the
  administrator does not allow.

Merge patches and deletes need no check. They carry the UID of an object that was observed as own.
"""

from collections.abc import AsyncIterator, Sequence

import msgspec

from fauna_operator.clients.kube import Kubernetes, KubernetesReader
from fauna_operator.errors import NameConflict, NotAllowed
from fauna_operator.model import names
from fauna_operator.model.desired import parse_spec
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest, Object
from fauna_operator.model.problems import creation_failure
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.ownership import belongs_to_cluster, conflict_message
from fauna_operator.runtime.read_cache import ReadCache

CLUSTER_SCOPED_READS = frozenset(
    {
        ("get", "Node"),  # to detect lost and drained nodes
        ("list", "Node"),  # to count the nodes, and to find one by its hostname
        ("list", "PersistentVolume"),  # to find volumes that outlived their PVCs
        ("get", "PersistentVolume"),  # to find the node of a member's volume
        ("get", "Namespace"),  # only the reconciled object's, to detect its deletion
    }
)


class NamespaceGuard:
    """A `Kubernetes` client for one namespace. Any other request raises `NotAllowed`."""

    def __init__(self, kube: Kubernetes, namespace: str, cache: ReadCache | None = None) -> None:
        assert namespace, "an empty namespace means all namespaces"
        self._kube = kube
        self._reader = cache or kube
        self._namespace = namespace

    async def get(self, kind: str, namespace: str, name: str) -> Object | None:
        """See `KubernetesReader.get`."""
        self._require("get", kind, namespace)
        if kind == "Namespace":
            self._require("read", kind, name)
        return await self._reader.get(kind, namespace, name)

    async def find(
        self, kind: str, namespace: str, labels: Labels = ANY_LABELS
    ) -> Sequence[Object]:
        """See `KubernetesReader.find`."""
        self._require("list", kind, namespace)
        return await self._reader.find(kind, namespace, labels)

    def scan(self, kind: str, namespace: str) -> AsyncIterator[Object]:
        """See `KubernetesReader.scan`."""
        self._require("list", kind, namespace)
        return self._kube.scan(kind, namespace)

    async def find_events(self, namespace: str, uid: str) -> Sequence[Object]:
        """See `KubernetesReader.find_events`."""
        self._require("list", "Event", namespace)
        return await self._kube.find_events(namespace, uid)

    async def dry_run(self, manifest: Manifest) -> None:
        """See `KubernetesReader.dry_run`."""
        await self._kube.dry_run(self._inside("create", manifest))

    async def create(self, manifest: Manifest) -> Object:
        """See `Kubernetes.create`."""
        return await self._kube.create(self._inside("create", manifest))

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Object:
        """See `Kubernetes.patch`."""
        return await self._kube.patch(self._inside("patch", manifest), apply=apply, status=status)

    async def replace_status(self, resource: Manifest) -> Object:
        """See `Kubernetes.replace_status`."""
        return await self._kube.replace_status(self._inside("update", resource))

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        """See `Kubernetes.delete`."""
        self._require("delete", kind, namespace)
        await self._kube.delete(kind, namespace, name, preconditions, grace_s)

    def _inside(self, verb: str, manifest: Manifest) -> Manifest:
        self._require(verb, manifest["kind"], manifest["metadata"].get("namespace", ""))
        return manifest

    def _require(self, verb: str, kind: str, namespace: str) -> None:
        if namespace != self._namespace and (namespace or (verb, kind) not in CLUSTER_SCOPED_READS):
            raise NotAllowed(
                f"cannot {verb} a {kind} outside the namespace {self._namespace}; a resource can "
                "refer only to objects in its own namespace"
            )


async def require_own_name(kube: KubernetesReader, manifest: Object) -> Object | None:
    """Return the object with the manifest's name. Raises `NameConflict` if it is unrelated."""
    kind = manifest["kind"]
    metadata = manifest["metadata"]
    namespace = metadata["namespace"]
    name = metadata["name"]
    cluster = metadata.get("labels", {}).get(names.CLUSTER)
    if cluster is None:  # a new cluster or a key's Secret, whose planners report conflicts
        return None
    if kind == "Pod":  # the operator may list pods, but not get them
        pods = await kube.find(kind, namespace)
        existing = next((pod for pod in pods if pod["metadata"]["name"] == name), None)
    else:
        existing = await kube.get(kind, namespace, name)
    if existing is not None and not belongs_to_cluster(existing, cluster):
        raise NameConflict(conflict_message(kind, name, cluster))
    return existing


def require_allowed(policy: OperatorPolicy, manifest: Object) -> None:
    """Raise `NotAllowed` if the object would run a forbidden image or use a forbidden store."""
    match manifest["kind"]:
        case "Pod":
            error = policy.restrictions.pod_error(manifest["spec"])
        case "Job" | "Deployment":
            error = policy.restrictions.pod_error(manifest["spec"]["template"]["spec"])
        case "FaunaCluster":
            try:
                spec = parse_spec(manifest["spec"], policy.member_image)
            except msgspec.ValidationError:
                return  # the API server rejects it with a better message
            error = policy.restrictions.spec_error(spec, bootstrapped=False)
        case _:
            return
    if error:
        raise NotAllowed(creation_failure(manifest, error))
