"""The evidence that the status of a FaunaCluster is out of date.

An idle operator writes no status, so the age of a status means nothing. The operator's Lease shows
whether one is running, and the pods can contradict a status that lags.
"""

import time
from contextlib import suppress

from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.units import epoch
from fauna_operator.model.conditions import is_ready
from fauna_operator.model.objects import Object
from fauna_plugin import output
from fauna_plugin.kubectl import Kubectl, NotFound, Refused

LEASE = "leases.coordination.k8s.io"
RENEWAL_S_MAX = 5.0  # a running operator renews or takes over its Lease sooner


def release_of(cluster: Object) -> str:
    """Return "NAMESPACE/NAME" of the operator that wrote the status, or "" if there is none."""
    return cluster_status(cluster).get("operator", {}).get("release", "")


def operator_warning(kubectl: Kubectl, cluster: Object) -> str:
    """Return why no operator is known to keep the status current, or "" if one does."""
    namespace, _, name = release_of(cluster).partition("/")
    if not name:
        return ""
    scoped = kubectl.with_options(namespace=namespace)
    subject = f"the operator {namespace}/{name}"
    try:
        lease = scoped.get(LEASE, name)
        is_running = _is_recent(lease["spec"]) or _is_renewed(scoped, lease)
    except NotFound:
        return f"The status is stale: {subject} has no Lease. Install the operator again."
    except Refused as refused:
        return (
            f"The status may be stale, because the Lease of {subject} cannot be read. Check "
            f"that it is installed, and that its rbac.leaseReaders includes you. {refused}"
        )
    if not is_running:
        describe = ("describe", "pods", "-l", "app.kubernetes.io/name=fauna-operator")
        return (
            f"The status is stale: {subject} is not running. It last renewed its Lease at "
            f"{lease['spec'].get('renewTime')}. To find the cause, run: "
            f"{scoped.command_line(*describe)}"
        )
    own = cluster["metadata"]["namespace"]
    watched = lease["metadata"].get("annotations", {}).get(names.WATCHED)
    if watched and names.digest(own) not in watched.split(","):
        return f"The status is stale: add {own} to the watchNamespaces of {subject}."
    return ""


def _is_recent(spec: Object) -> bool:
    if not spec.get("holderIdentity") or not spec.get("renewTime"):
        return False
    return bool(abs(time.time() - epoch(spec["renewTime"])) < spec.get("leaseDurationSeconds", 0))


def _is_renewed(kubectl: Kubectl, lease: Object) -> bool:
    """Wait for a renewal, because this machine's clock may differ from the operator's."""
    time.sleep(RENEWAL_S_MAX)
    later = kubectl.get(LEASE, lease["metadata"]["name"])["spec"]
    return bool(later.get("holderIdentity")) and later != lease["spec"]


def quorum_warning(kubectl: Kubectl, cluster: Object) -> str:
    """Return a warning if the status reports a quorum that the member pods rule out, or ""."""
    voters = cluster_status(cluster).get("voters", 0)
    selector = f"{names.CLUSTER}={cluster['metadata']['name']},{names.COMPONENT}=member"
    with suppress(Refused):  # the user may not be allowed to list pods
        ready = sum(map(is_ready, kubectl.find("pods", selector)))
        if voters and output.is_available(cluster) and ready <= voters // 2:
            return (
                f"The status is out of date: {ready} member pods are Ready, and a quorum "
                f"requires {voters // 2 + 1}. Run this command again in a few seconds."
            )
    return ""
