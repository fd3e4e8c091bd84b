"""An admission policy that refuses a write of the operator."""

import contextlib
from collections.abc import Iterator

from devcluster.api import Refused
from support.e2e.topology import Topology

ADMISSION = "/apis/admissionregistration.k8s.io/v1"


@contextlib.contextmanager
def refused_service_update(topology: Topology) -> Iterator[None]:
    """Request a change that a policy refuses. After the block, revert it and wait for Ready."""
    database = topology.database
    api, name = database.cluster.api, database.namespace
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"]}
    match = {
        "resourceRules": [{**rule, "resources": ["services"]}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}},
    }
    allowed = "!has(object.metadata.annotations) || !('public' in object.metadata.annotations)"
    policy = {"matchConstraints": match, "validations": [{"expression": allowed}]}
    binding = {"policyName": name, "validationActions": ["Deny"]}
    public = {"annotations": {"public": "true"}}

    def is_enforced() -> bool:
        try:
            service = f"/api/v1/namespaces/{name}/services/{database.name}"
            api.merge(f"{service}?dryRun=All", {"metadata": public})
        except Refused as refused:
            return "ValidatingAdmissionPolicy" in str(refused)
        return False

    with contextlib.ExitStack() as stack:
        for kind, spec in (("policies", policy), ("policybindings", binding)):
            collection = f"{ADMISSION}/validatingadmission{kind}"
            api.create(collection, {"metadata": {"name": name}, "spec": spec})
            stack.callback(api.delete, f"{collection}/{name}")
        topology.await_true("the policy", is_enforced)
        topology.edit(services={"client": public})
        topology.await_true(
            "the refusal", lambda: "cannot update Service" in str(topology.status()["conditions"])
        )
        yield
        topology.edit(services={"client": {"annotations": None}})
        topology.await_stable(database.resource()["spec"]["replicas"])
