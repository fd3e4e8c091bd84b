"""A model of Kubernetes and the members in which every action of a plan succeeds.

It starts from the real objects. The members' state comes from the status of the FaunaCluster, so a
prediction needs neither a Secret nor a connection to a member. A member that does not work keeps
failing until its pod is replaced.
"""

from collections import Counter
from collections.abc import Sequence
from copy import deepcopy
from typing import Any

import msgspec

from fauna_operator.controllers.cluster.observe import parse
from fauna_operator.controllers.cluster.observe.images import image_check
from fauna_operator.controllers.cluster.placement import Placement
from fauna_operator.model import (
    Action,
    Annotate,
    Apply,
    Certificate,
    ChangeMembership,
    Configuration,
    ConfigurationId,
    Create,
    Delete,
    Desired,
    DrainMember,
    EnableWrites,
    InitializeCluster,
    Inventory,
    MemberResponse,
    ModifyPvc,
    Node,
    Observed,
    Peer,
    PersistIdentity,
    Pod,
    Progress,
    Pvc,
    RecordTemplate,
    ResizePvc,
    TransferLeadership,
)
from fauna_operator.model.api.cluster.status import cluster_status, internal
from fauna_operator.model.api.cluster.versions import released_level
from fauna_operator.model.api.units import iso
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.images import CheckResult, ImageRecord
from fauna_operator.model.nodes import NodeList
from fauna_operator.model.objects import CONTAINER, Manifest, Object
from fauna_operator.model.observed import OtherUpgrades
from fauna_operator.model.placement import NodeAffinity
from fauna_operator.model.problems import pod_problem
from fauna_operator.model.root_secrets import RootSecret, RootSecretSet, RootSecretState
from fauna_operator.render import parse_template_history
from fauna_operator.render.ownership import is_image_check, is_part_of, member_id
from fauna_operator.render.restrictions import pod_images

PVC = "PersistentVolumeClaim"
WORKING_STATES = ("Member", "CatchingUp", "Starting", "Waiting", "NoPod")  # of `status.members`
CERTIFICATE = Certificate("", (), 0.0, "", "", ())
ROOT_SECRET = RootSecretState(exists=True, stored=RootSecretSet(1, (RootSecret(""),)))
NO_NODE = "no node fits"


class Snapshot(msgspec.Struct, frozen=True):
    """The objects from which a prediction starts."""

    resource: Object  # the FaunaCluster with the new spec and the present status
    objects: Sequence[Object] = ()  # its pods, PVCs and ConfigMaps
    nodes: Sequence[Object] | None = None  # None if they cannot be read
    volumes: Sequence[Object] = ()  # the PersistentVolumes of its PVCs
    server_secret_error: str = ""  # as in `Inventory`


class World:
    """The state of one cluster, which `apply` and `run_kubelets` advance."""

    def __init__(self, snapshot: Snapshot, desired: Desired) -> None:
        self.status = cluster_status(snapshot.resource)
        self.identity = parse.status_identity(self.status)
        self._desired = desired
        self._server_secret_error = snapshot.server_secret_error
        self._objects: dict[tuple[str, str], Manifest] = {
            (item["kind"], item["metadata"]["name"]): deepcopy(dict(item))
            for item in snapshot.objects
            if is_part_of(item, desired) and not parse.belongs_to_predecessor(item, desired)
        }
        self._volumes = {v["metadata"]["name"]: NodeAffinity.of_volume(v) for v in snapshot.volumes}
        listed = snapshot.nodes
        self._nodes = None if listed is None else NodeList.of(map(Node.from_resource, listed))
        self._reads_nodes = internal(self.status).get("policy", {"readsNodes": True})["readsNodes"]
        self._steps = 0
        self._last_nodes: dict[int, str] = {}
        self._images = ImageRecord.from_status(self.status)
        history = self._objects.get(("ConfigMap", f"{desired.name}-template"))
        recorded = parse_template_history(history, desired).feature_level
        self._feature_level = self._images.feature_level or recorded
        self.unproven: set[str] = set()  # the images whose check is assumed to pass
        self._read_members()

    def _read_members(self) -> None:
        entries = {int(each["memberID"]): each for each in self.status.get("members") or ()}
        roles = {key: entry.get("role") for key, entry in entries.items()}
        self.voters = {key for key, role in roles.items() if role in ("Leader", "Voter")}
        self.learners = {key for key, role in roles.items() if role == "Learner"}
        configuration = internal(self.status).get("configuration", {})
        if not self.voters:  # Without a leader, the status has no roles.
            self.learners = roles.keys() & configuration.get("learners", ())
            self.voters = roles.keys() - self.learners
        is_bootstrapped = self.identity is not None and self.identity.bootstrapped
        if not is_bootstrapped:
            self.voters, self.learners = set(), set()
        self._leader = next((key for key, role in roles.items() if role == "Leader"), 0)
        self._highest = max((configuration.get("highestMemberID", 0), *self.members))
        self._failing = {
            pod.uid
            for pod in self._pods()
            if pod.problem
            or entries.get(pod.member_id, {}).get("state", "NoPod") not in WORKING_STATES
        }
        available = find_condition(self.status, ConditionType.AVAILABLE).get("reason")
        self.is_open = is_bootstrapped and available != Reason.BOOTSTRAPPING
        self._writes = "deletes_only" if available == Reason.DISK_FULL else "all"

    # -- Observation ---------------------------------------------------------------------------

    @property
    def members(self) -> set[int]:
        """The IDs of the voters and the learners."""
        return self.voters | self.learners

    @property
    def running(self) -> set[int]:
        """The IDs of the members, present or future, whose process works."""
        return {
            member_id(pod) or 0
            for pod in self._of_kind("Pod")
            if pod["status"].get("phase") == "Running"
            and pod["metadata"]["uid"] not in self._failing
        }

    @property
    def fault_tolerance(self) -> int | None:
        """How many more voters can fail, or None if the cluster has no quorum."""
        spare = len(self.running & self.voters) - quorum(len(self.voters))
        return spare if spare >= 0 else None

    def observe(self, *, as_operator: bool = True) -> Observed:
        """Return what the operator would observe, or else all that the snapshot shows."""
        desired = self._desired
        nodes = self._nodes if self._reads_nodes or not as_operator else None
        pods = self._pods()
        pvcs = [self._with_volume(pvc, nodes) for pvc in self._pvcs()]
        used = {pod.node for pod in pods} | {name for pvc in pvcs for name in pvc.nodes or ()}
        templates = self._objects.get(("ConfigMap", f"{desired.name}-template"))
        inventory = Inventory(
            pods=tuple(pods),
            pvcs=tuple(pvcs),
            certificates=dict.fromkeys((pvc.member_id for pvc in pvcs), CERTIFICATE),
            root_secret=ROOT_SECRET,
            server_secret_error=self._server_secret_error,
            nodes=None
            if nodes is None
            else tuple(filter(None, map(nodes.by_name.get, sorted(used)))),
            node_list=nodes,
            templates=parse_template_history(templates, desired),
            image_checks=tuple(map(image_check, filter(is_image_check, self._of_kind("Pod")))),
        )
        return Observed(
            "",
            inventory,
            self.status,
            status_identity=self.identity,
            config_map_identity=self.identity,
            responses=self._responses(pvcs),
            other_upgrades=OtherUpgrades(has_room=True),
        )

    def _of_kind(self, kind: str) -> list[Manifest]:
        return [item for key, item in self._objects.items() if key[0] == kind]

    def _pods(self) -> list[Pod]:
        parsed = ((parse.pod(item), pod_problem(item)) for item in self._of_kind("Pod"))
        return [msgspec.structs.replace(pod, problem=problem) for pod, problem in parsed if pod]

    def _pvcs(self) -> list[Pvc]:
        return [parse.pvc(item) for item in self._of_kind(PVC)]

    def _with_volume(self, pvc: Pvc, nodes: NodeList | None) -> Pvc:
        affinity = self._volumes.get(pvc.volume_name)
        if nodes is None or affinity is None:
            return pvc
        hosts = affinity.hosts(nodes, self._desired.spec.scheduling.zone_key)
        return parse.with_volume(pvc, affinity, hosts, list(nodes.by_name.values()))

    def _responses(self, pvcs: Sequence[Pvc]) -> dict[int, MemberResponse]:
        if (identity := self.identity) is None:
            return {}
        running = self.running
        nonces = {pvc.member_id: pvc.nonce or pvc.uid for pvc in pvcs}
        responses = {
            each: MemberResponse(
                "member" if each <= self._highest else "waiting",
                identity.cluster_id,
                identity.incarnation,
                each,
            )
            for each in running
        }
        if self.fault_tolerance is None:
            return responses
        if self._leader not in running & self.voters:
            self._leader = min(running & self.voters)
        voters, learners = (
            tuple(Peer(each, "", nonces.get(each)) for each in sorted(ids))
            for ids in (self.voters, self.learners)
        )
        progress = tuple(
            Progress(each, nonces.get(each), match=1, last_contact_ms=0, caught_up=True)
            if each in running
            else Progress(each)
            for each in self.members
        )
        responses[self._leader] = msgspec.structs.replace(
            responses[self._leader],
            role="leader",
            open=self.is_open,
            writes=self._writes,
            cluster_feature_level=self._feature_level,
            configuration=Configuration(
                ConfigurationId(identity.incarnation, 1, self._steps),
                voters,
                learners=learners,
                highest_member_id=self._highest,
            ),
            members=progress,
        )
        return responses

    # -- Effects -------------------------------------------------------------------------------

    def apply(self, action: Action, now: float) -> bool:
        """Apply an action. Returns False if its effect is unknown, like the result of a Job."""
        self._steps += 1
        match action:
            case PersistIdentity():
                self.identity = action.identity
            case Create() | Apply() | RecordTemplate() if action.manifest["kind"] != "Job":
                self._store(action.manifest, now)
            case Annotate():
                self._annotate(action)
            case Delete():
                gone = self._objects.pop((action.kind, action.name), {})
                if node := gone.get("spec", {}).get("nodeName"):
                    self._last_nodes[member_id(gone) or 0] = node
            case ResizePvc():
                item = self._objects[PVC, action.name]
                item["spec"]["resources"]["requests"] = {"storage": action.size}
                item["status"]["capacity"] = {"storage": action.size}
            case ModifyPvc():
                self._objects[PVC, action.name]["spec"]["volumeAttributesClassName"] = (
                    action.attributes_class
                )
            case (
                InitializeCluster()
                | EnableWrites()
                | TransferLeadership()
                | ChangeMembership()
                | DrainMember()
            ):
                self._call_members(action)
            case _:
                return False
        return True

    def _store(self, manifest: Manifest, now: float) -> None:
        made = {"uid": f"new-{self._steps}", "resourceVersion": "1", "creationTimestamp": iso(now)}
        item: Manifest = deepcopy(manifest) | {"status": {"phase": "Pending"}}
        item["metadata"] |= made
        self._objects[item["kind"], item["metadata"]["name"]] = item

    def _annotate(self, action: Annotate) -> None:
        metadata = self._objects[action.kind, action.name]["metadata"]
        for part, changes in (("annotations", action.annotations), ("labels", action.labels)):
            entries = metadata.get(part, {}) | changes
            metadata[part] = {key: value for key, value in entries.items() if value is not None}
        if action.owner is not None:
            metadata["ownerReferences"] = [action.owner]

    def _call_members(self, action: Action) -> None:
        match action:
            case InitializeCluster():
                self.voters, self._highest = {action.member_id}, action.member_id
            case EnableWrites():
                self.is_open = True
            case TransferLeadership():
                self._leader = action.to
            case ChangeMembership(op="add_learner"):
                self.learners.add(action.member_id)
                self._highest = action.member_id
            case ChangeMembership():
                self.learners.discard(action.member_id)
                self.voters -= {action.member_id, action.outgoing}
                if action.op != "remove":
                    self.voters.add(action.member_id)

    def run_kubelets(self) -> None:
        """Finish the deletions, and schedule and start the pods."""
        for item in filter(is_image_check, self._of_kind("Pod")):
            if not (check := image_check(item)).has_passed and check.problem is None:
                self._pass_check(item, check.image)
        for pod in self._pods():
            item = self._objects["Pod", pod.name]
            if pod.uid in self._failing:
                continue
            if pod.deleting:
                self.apply(Delete("Pod", pod.name, pod.uid, "", ""), 0.0)
            elif pod.phase == "Running" or pod.node or self._schedule(pod, item):
                is_ready = str(pod.member_id in self.members)
                item["status"] = {"phase": "Running", "conditions": [_condition("Ready", is_ready)]}
            else:
                scheduled = _condition("PodScheduled", "False") | {"message": NO_NODE}
                item["status"] = {"phase": "Pending", "conditions": [scheduled]}

    def _pass_check(self, item: Manifest, image: str) -> None:
        """Report the level that the image has shown before, or that of the release in its tag."""
        level = dict(self._images.levels).get(image) or released_level(image)
        if (level or self._feature_level) >= self._feature_level:
            self.unproven.update(pod_images(item["spec"]))
        result = msgspec.json.encode(CheckResult(level or self._feature_level)).decode()
        state = {"terminated": {"exitCode": 0, "message": result}}
        item["status"] = {"containerStatuses": [{"name": CONTAINER, "state": state}]}

    def _schedule(self, pod: Pod, item: Manifest) -> bool:
        """Give a pod its previous node, or else one in the emptiest zone. Bind its PVC."""
        if self._nodes is not None and self._nodes.by_name:
            observed = self.observe(as_operator=False)
            placement = Placement(self._desired, observed, item)
            others = [each for each in observed.inventory.pods if each.node]
            zones = placement.counts(each.member_id for each in others)
            nodes = Counter(each.node for each in others)
            chosen = min(
                placement.nodes_for(pod.member_id),
                key=lambda node: (
                    node.name != self._last_nodes.get(pod.member_id),
                    nodes[node.name],
                    zones[placement.zone_of(node)],
                ),
                default=None,
            )
            if chosen is None:
                return False
            item["spec"]["nodeName"] = chosen.name
        claim = self._objects[PVC, self._desired.pvc_name(pod.member_id)]
        if claim["status"].get("phase") != "Bound":
            claim["spec"]["volumeName"] = claim["metadata"]["uid"]
            claim["status"] = {"phase": "Bound", "capacity": claim["spec"]["resources"]["requests"]}
        return True


def _condition(kind: str, status: str) -> dict[str, Any]:
    return {"type": kind, "status": status}
