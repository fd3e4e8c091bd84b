"""The checks that `ResourceWriter` makes before it creates or applies an object.

- An object that has a needed name but belongs to something else is never overwritten. Controllers
  treat such an object as absent and try to create their own, which raises `NameConflict` here.
- No pod, Job, Deployment or FaunaCluster is created with an image or a store that the
  administrator does not allow.

Merge patches and deletes need no check. They carry the UID of an object that was observed as own.
"""

import msgspec

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.errors import NameConflict, NotAllowed
from fauna_operator.model import names
from fauna_operator.model.desired import parse_spec
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import creation_failure
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.ownership import belongs_to_cluster, conflict_message


async def require_own_name(kube: KubernetesReader, manifest: Object) -> None:
    """Raise `NameConflict` if an object that is not the cluster's has the manifest's name."""
    kind, metadata = manifest["kind"], manifest["metadata"]
    namespace, name = metadata["namespace"], metadata["name"]
    cluster = metadata.get("labels", {}).get(names.CLUSTER)
    if cluster is None:  # a new cluster or a key's Secret, whose planners report conflicts
        return
    if kind == "Pod":  # the operator may list pods, but not get them
        pods = await kube.find(kind, namespace)
        existing = next((pod for pod in pods if pod["metadata"]["name"] == name), None)
    else:
        existing = await kube.get(kind, namespace, name)
    if existing is not None and not belongs_to_cluster(existing, cluster):
        raise NameConflict(conflict_message(kind, name, cluster))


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
