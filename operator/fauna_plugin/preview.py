"""The prediction for one FaunaCluster: the objects that it starts from, and the dry runs after it.

Whatever the user may not read or try becomes a note, so that a result never seems more certain
than it is.
"""

import json
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from fauna_operator.controllers.cluster.forecast.run import predict
from fauna_operator.controllers.cluster.forecast.summary import Finding, Forecast
from fauna_operator.controllers.cluster.forecast.world import PVC, Snapshot
from fauna_operator.controllers.cluster.observe.parse import server_secret_error
from fauna_operator.controllers.cluster.quotas import is_resolved_by_deleting
from fauna_operator.controllers.cluster.status.releases import recorded_policy
from fauna_operator.errors import OperatorError
from fauna_operator.model import Action, Create, Delete, Desired, ResizePvc, names
from fauna_operator.model.api.cluster.members import DEFAULT_IMAGE
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Manifest, Object
from fauna_operator.model.references import Referents
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.inheritance import with_inherited
from fauna_operator.render.ownership import is_image_check
from fauna_plugin.kubectl import CLUSTER, STORE, Kubectl, NotFound, Refused

NOT_CHECKED = "NotChecked"


class Preview:
    """Predicts the effect of `resource`, which is the result of a dry run of `kubectl apply`."""

    def __init__(self, kubectl: Kubectl, resource: Object, now: float) -> None:
        self._kubectl = kubectl.with_options(namespace=resource["metadata"]["namespace"])
        self._resource = resource
        self._now = now
        self._notes: list[Finding] = []

    def forecast(self, new_stores: Sequence[Object]) -> Forecast:
        """Return the prediction. `new_stores` are applied together with the cluster."""
        policy = self._policy()
        stores: Mapping[str, BackupStore] = {
            each["metadata"]["name"]: msgspec.convert(each["spec"], BackupStore)
            for each in (*self._kubectl.find(STORE), *new_stores)
            if each["metadata"]["namespace"] == self._resource["metadata"]["namespace"]
        }
        try:
            desired = Desired.from_resource(self._resource, policy.member_image, Referents(stores))
        except OperatorError as error:
            raise Refused(str(error)) from None
        snapshot = self._snapshot(desired)
        forecast, actions = predict(snapshot, desired, self._now, policy)
        forecast.problems += self._missing_class(actions)
        forecast.problems += self._dry_runs(actions, snapshot.objects)
        forecast.notes += dict.fromkeys(self._notes)
        return forecast

    def _unchecked(self, message: str) -> None:
        self._notes.append(Finding(NOT_CHECKED, message))

    def _policy(self) -> OperatorPolicy:
        """Return the operator's settings. A new cluster takes them from its neighbours."""
        status = cluster_status(self._resource)
        others = () if status else map(cluster_status, self._kubectl.find(CLUSTER))
        if policy := next(filter(None, map(recorded_policy, (status, *others))), None):
            return policy
        self._unchecked("the operator's allowed images and stores are not known yet")
        return OperatorPolicy(status.get("image") or DEFAULT_IMAGE)

    def _snapshot(self, desired: Desired) -> Snapshot:
        find = self._kubectl.find
        objects = find("pods,persistentvolumeclaims,configmaps", f"{names.CLUSTER}={desired.name}")
        bound = {each["spec"].get("volumeName") for each in objects if each["kind"] == PVC}
        nodes: list[Manifest] | None = None
        volumes: list[Manifest] = []
        try:
            volumes = [v for v in find("persistentvolumes") if v["metadata"]["name"] in bound]
            nodes = find("nodes")
        except Refused as refused:
            self._unchecked(f"every pod is assumed to fit its node, so no move is shown: {refused}")
        return Snapshot(self._resource, objects, nodes, volumes, self._server_secret_error(desired))

    def _server_secret_error(self, desired: Desired) -> str:
        tls = desired.spec.tls
        if tls.mode != "Secret":
            return ""
        try:
            return server_secret_error(self._kubectl.get("secret", tls.secret_name), self._now)
        except NotFound:
            return server_secret_error(None, self._now)
        except Refused as refused:
            self._unchecked(f"the Secret in spec.tls is assumed to be valid: {refused}")
            return ""

    def _missing_class(self, actions: Sequence[Action]) -> list[Finding]:
        """Return a finding if new PVCs have a class that nothing provides."""
        claim: Manifest = next(_created(actions, PVC), {"spec": {}})
        if not (name := claim["spec"].get("storageClassName")):
            return []
        try:
            classes = {each["metadata"]["name"] for each in self._kubectl.find("storageclasses")}
            if name not in classes:  # Static volumes need no StorageClass object.
                volumes = self._kubectl.find("persistentvolumes")
                classes = {each["spec"].get("storageClassName") for each in volumes}
        except Refused as refused:
            self._unchecked(f"StorageClass {name} is assumed to exist: {refused}")
            return []
        message = f"StorageClass {name} does not exist, so no new member would get a volume"
        return [] if name in classes else [Finding(Reason.UNSCHEDULABLE, message)]

    def _dry_runs(self, actions: Sequence[Action], objects: Sequence[Object]) -> Iterator[Finding]:
        """Yield the refusals of the API server for the first write of each kind."""
        existing = {each["metadata"]["name"]: each for each in objects}
        restart = next((a for a in actions if isinstance(a, Delete) and a.successor), None)
        if restart is not None and restart.successor and restart.name in existing:
            refusal = self._try_to_create(restart.successor)
            if refusal and not is_resolved_by_deleting(existing[restart.name], refusal):
                yield Finding(Reason.CREATE_REFUSED, refusal)
        for kind, is_check in (("Pod", True), ("Pod", False), (PVC, False)):
            alike = (m for m in _created(actions, kind) if is_image_check(m) == is_check)
            new = (m for m in alike if m["metadata"]["name"] not in existing)
            if (manifest := next(new, None)) and (refusal := self._try_to_create(manifest)):
                reason = Reason.IMAGE_CHECK_BLOCKED if is_check else Reason.CREATE_REFUSED
                yield Finding(reason, refusal)
        resize = next((a for a in actions if isinstance(a, ResizePvc) and a.name in existing), None)
        if resize is not None:
            patch = json.dumps({"spec": {"resources": {"requests": {"storage": resize.size}}}})
            if refusal := self._try("patch", PVC, (PVC, resize.name, "--type=merge", "-p", patch)):
                yield Finding(Reason.RESIZE_REFUSED, refusal)

    def _try_to_create(self, manifest: Manifest) -> str:
        text = json.dumps(with_inherited(manifest, self._resource))
        refusal = self._try("create", manifest["kind"], ("-f", "-"), text)
        return "" if "(AlreadyExists)" in refusal else refusal  # The name is checked last.

    def _try(self, verb: str, kind: str, arguments: Sequence[str], stdin: str | None = None) -> str:
        """Return why the API server would refuse a write, or ""."""
        if not self._kubectl.is_allowed(verb, f"{kind.lower()}s"):
            self._unchecked(
                f"quotas and policies were not tried, because you may not {verb} a {kind}"
            )
            return ""
        try:
            self._kubectl.text(verb, *arguments, "--dry-run=server", stdin=stdin)
        except Refused as refused:
            return str(refused)
        return ""


def _created(actions: Sequence[Action], kind: str) -> Iterator[Manifest]:
    return (a.manifest for a in actions if isinstance(a, Create) and a.manifest["kind"] == kind)
