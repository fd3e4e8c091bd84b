"""The fake cluster with nodes in zones, a scheduler, volumes of four kinds and a virtual clock.

The scheduler is hostile. Among the feasible nodes it prefers the zone with the most members, as
the scores of a real one may. An `Autoscaler` can add nodes for pending pods.
"""

import asyncio
import contextlib
import random
import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, cast

import msgspec

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import OperatorError, Unreachable
from fauna_operator.model import MemberResponse, names
from fauna_operator.model.api.units import iso
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.nodes import HOSTNAME_LABEL
from fauna_operator.model.objects import Manifest
from fauna_operator.policy import OperatorPolicy
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.node_cache import NodeCache
from support.k8s.api_faults import InvariantViolation
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, NAMESPACE, ClusterEnvironment, Directory, resource
from support.k8s.scheduler import feasible_nodes

PVC = "PersistentVolumeClaim"
ZONE = "topology.kubernetes.io/zone"
UNREACHABLE = "node.kubernetes.io/unreachable"
DRIVER_NODE, DRIVER_ZONE = "topology.topolvm.io/node", "topology.ebs.csi.aws.com/zone"
# The node label by which each StorageClass restricts its volumes.
CLASSES = {"local": HOSTNAME_LABEL, "driver": DRIVER_NODE, "zonal": DRIVER_ZONE, "network": ""}
POLICY = OperatorPolicy(release="operators/first")
DRAIN_S = 10.0
IDLE_STEP_S = 5.0  # of a reconcile that writes nothing; one that writes takes no time


def zoned_node(name: str, zone: str, pool: str = "old", cpu: str = "4") -> Manifest:
    labels = {HOSTNAME_LABEL: name, DRIVER_NODE: f"id-{name}", ZONE: zone, DRIVER_ZONE: zone}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {**labels, "pool": pool}},
        "spec": {},
        "status": {
            "conditions": [{"type": "Ready", "status": "True"}],
            "allocatable": {"cpu": cpu, "memory": "16Gi", "ephemeral-storage": "10Gi"},
        },
    }


@dataclass
class Autoscaler:
    """A source of one node for each pending pod, in any zone that its hard constraints admit."""

    pool: str = "old"
    zones: str = "abc"
    boot_s: float = 90.0
    booting: list[tuple[float, Manifest]] = field(default_factory=list)  # with the time when Ready

    def run(self, env: ZonedEnvironment, pending: list[Manifest]) -> None:
        promised = [node for _, node in self.booting]
        for pod in pending:
            zones = env.rng.sample(self.zones, len(self.zones))
            options = [zoned_node(f"{zone}{env._next_id()}", zone, self.pool) for zone in zones]
            node = next((n for n in (*promised, *options) if n in env.feasible(pod, n)), None)
            if node in promised:
                promised.remove(node)
            elif node is not None:
                self.booting.append((env.seconds + self.boot_s, node))


@dataclass
class ZonedEnvironment(ClusterEnvironment):
    """An environment that records what its clients and its administrator would notice."""

    rng: random.Random = field(default_factory=lambda: random.Random(0))
    seconds: float = 0.0
    started_at: float = field(default_factory=time.time)
    term: int = 1
    full_nodes: set[str] = field(default_factory=set)  # filled by pods that the operator cannot see
    dead_nodes: set[str] = field(default_factory=set)
    drained_at_s: dict[int, float] = field(default_factory=dict)
    restarts: list[int] = field(default_factory=list)  # working members whose pods were deleted
    stuck: set[int] = field(default_factory=set)  # members with data that have found no node
    tolerance_min: int = 99  # of the writes so far; -1 if one of them has stopped the cluster
    transfers: int = 0
    is_hostile: bool = True  # Otherwise, the scheduler prefers the zone with the fewest members.
    autoscaler: Autoscaler | None = None

    # -- Observations --------------------------------------------------------------------------

    @property
    def spec(self) -> Manifest:
        return cast("Manifest", self.objects[names.KIND, NAME]["spec"])

    @property
    def status(self) -> Manifest:
        return cast("Manifest", self.objects[names.KIND, NAME]["status"])

    def condition(self, kind: str) -> Manifest:
        return dict(find_condition(self.status, ConditionType(kind)))

    def of_kind(self, kind: str) -> list[Manifest]:
        return [item for key, item in self.objects.items() if key[0] == kind]

    def node_of(self, member_id: int) -> Manifest:
        return self.objects["Node", self.objects["Pod", f"{NAME}-{member_id}"]["spec"]["nodeName"]]

    def zone_of(self, member_id: int) -> str:
        return str(self.node_of(member_id)["metadata"]["labels"][ZONE])

    def voter_in(self, zone: str) -> int:
        return next(each for each in sorted(self.voters) if self.zone_of(each) == zone)

    def zones(self) -> str:
        """Return the zones of the voters, such as "aab"."""
        return "".join(sorted(map(self.zone_of, self.voters)))

    def has_majority_zone(self) -> bool:
        return 2 * max(Counter(self.zones()).values()) > len(self.voters) > 1

    def tolerance(self) -> int:
        return max(-1, len(self.alive() & set(self.voters)) - len(self.voters) // 2 - 1)

    def claims(self, *, quarantined: bool) -> list[int]:
        labels = [each["metadata"]["labels"] for each in self.of_kind(PVC)]
        chosen = [each for each in labels if (names.QUARANTINED in each) == quarantined]
        return sorted(int(each[names.MEMBER_ID]) for each in chosen)

    # -- Actions of users ----------------------------------------------------------------------

    def add_nodes(self, zones: str, pool: str = "old", cpu: str = "4") -> None:
        for zone in zones:
            self.put(zoned_node(f"{zone}{self._next_id()}", zone, pool, cpu))

    def edit(self, **fields: Any) -> None:
        cluster = self.objects[names.KIND, NAME]
        cluster["spec"] = edited(cluster["spec"], fields)
        cluster["metadata"]["generation"] += 1
        self._bump_version(cluster)

    def delete_node(self, node: Manifest) -> None:
        """Delete a Node, and its pods as the garbage collector does."""
        del self.objects["Node", node["metadata"]["name"]]
        for pod in self.of_kind("Pod"):
            if pod["spec"].get("nodeName") == node["metadata"]["name"]:
                del self.objects["Pod", pod["metadata"]["name"]]

    def fail_node(self, node: Manifest) -> None:
        """Stop a node. Its pods are no longer Ready, and cannot finish terminating."""
        node["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
        node["spec"]["taints"] = [{"key": UNREACHABLE, "effect": "NoSchedule"}]
        self.dead_nodes.add(node["metadata"]["name"])
        for pod in self.stranded_pods():
            pod["status"]["conditions"] = [{"type": "Ready", "status": "False"}]

    def evict_stranded_pods(self) -> None:
        """Delete the pods on dead nodes, as Kubernetes does after five minutes."""
        for pod in self.stranded_pods():
            self._terminate(pod)

    def stranded_pods(self) -> list[Manifest]:
        return [p for p in self.of_kind("Pod") if p["spec"].get("nodeName") in self.dead_nodes]

    def lose_volume(self, member_id: int) -> None:
        del (
            self.objects["Pod", f"{NAME}-{member_id}"],
            self.objects[PVC, f"data-{NAME}-{member_id}"],
        )

    def operator(
        self, policy: OperatorPolicy = POLICY, metrics: Metrics | None = None
    ) -> ClusterReconciler:
        """Return a new operator process."""

        def clock() -> float:
            return self.seconds

        return ClusterReconciler(
            self,
            self,
            (NAMESPACE, NAME),
            metrics,
            clock=clock,
            wall_clock=lambda: self.started_at + self.seconds,
            nodes=NodeCache(self, clock),
            policy=policy,
        )

    def settle(self, quiet_s: float = 15.0, operator: ClusterReconciler | None = None) -> None:
        """Reconcile until nothing has been written for `quiet_s` of virtual time."""
        asyncio.run(self._settle(operator or self.operator(), quiet_s))

    async def _settle(self, operator: ClusterReconciler, quiet_s: float) -> None:
        written_at_s = self.seconds
        for _ in range(1500):
            writes = len(self.log)
            with contextlib.suppress(OperatorError):
                await operator.reconcile()
            self.run_kubelets()
            if len(self.log) > writes:
                written_at_s = self.seconds
            elif self.autoscaler and self.autoscaler.booting:
                written_at_s = self.seconds = self.seconds + IDLE_STEP_S
            elif self.seconds - written_at_s >= quiet_s:
                return
            else:
                self.seconds += IDLE_STEP_S
        raise InvariantViolation("the operator did not converge:\n" + "\n".join(self.log[-30:]))

    def copy(self) -> ZonedEnvironment:
        """Return a copy whose records start afresh."""
        env = deep_copy(self)
        env.log, env.events, env.restarts, env.stuck = [], [], [], set()
        env.tolerance_min, env.transfers = env.tolerance(), 0
        return env

    # -- Kubernetes and the members ------------------------------------------------------------

    def put(self, manifest: Manifest) -> Manifest:
        super().put(manifest)
        stored = self.objects[manifest["kind"], manifest["metadata"]["name"]]
        now = datetime.fromtimestamp(self.started_at + self.seconds, UTC)
        stored["metadata"]["creationTimestamp"] = now.isoformat()
        return deep_copy(stored)

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        before = self.alive()
        stranded = [p for p in self.stranded_pods() if p is self.objects.get((kind, name))]
        await super().delete(kind, namespace, name, preconditions, grace_s)
        self.restarts += before - self.alive()
        for pod in () if grace_s == 0 else stranded:
            self.objects[kind, name] = self._terminate(pod)

    def _terminate(self, pod: Manifest) -> Manifest:
        pod["metadata"].setdefault("deletionTimestamp", iso(self.started_at + self.seconds))
        return self._bump_version(pod)

    def _running_directory(self, member_id: int) -> Directory:
        pod = self.objects.get(("Pod", f"{NAME}-{member_id}"), {})
        if pod.get("spec", {}).get("nodeName") in self.dead_nodes:
            raise Unreachable("no route to host")
        return super()._running_directory(member_id)

    async def get_status(self, address: Address) -> MemberResponse:
        began_s = self.drained_at_s.get(address.member_id)
        drain = "serving" if began_s is None else "draining"
        drain = "drained" if began_s is not None and self.seconds >= began_s + DRAIN_S else drain
        response = await super().get_status(address)
        return msgspec.structs.replace(response, drain=drain, term=self.term)

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        if path == "/cluster/drain":
            self._begin_write(f"drain {address.member_id}")
            self.drained_at_s.setdefault(address.member_id, self.seconds)
            return
        if body.get("op") == "remove" and (member_id := body["member"]["id"]) in self.alive():
            is_drained = self.seconds >= self.drained_at_s.get(member_id, self.seconds) + DRAIN_S
            self._check_invariant(is_drained, f"member {member_id} removed before its drain ended")
        self.preferred_leader = self.leader() or 0  # a leader stays until something ends its term
        await super().post(address, path, body)
        self.term += path == "/cluster/transfer"
        self.transfers += path == "/cluster/transfer"

    def _check_and_propose(self) -> None:
        if self.open:
            self.tolerance_min = min(self.tolerance_min, self.tolerance())
        super()._check_and_propose()

    def run_kubelets(self) -> None:
        booting = self.autoscaler.booting if self.autoscaler else []
        while booting and booting[0][0] <= self.seconds:
            self.put(booting.pop(0)[1])
        waiting = [pod for pod in self.of_kind("Pod") if not pod["spec"].get("nodeName")]
        self.rng.shuffle(waiting)
        pending = [pod for pod in waiting if not self._schedule(pod)]
        if self.autoscaler:
            self.autoscaler.run(self, pending)
        stranded = [("Pod", pod["metadata"]["name"]) for pod in self.stranded_pods()]
        frozen = {key: self.objects.pop(key) for key in stranded}
        with self._unscheduled(pending):
            super().run_kubelets()
        self.objects |= frozen
        for claim in self.of_kind(PVC):
            if "volumeName" not in claim["spec"]:
                claim["status"] = {"phase": "Pending"}

    def feasible(self, pod: Manifest, *future_nodes: Manifest) -> list[Manifest]:
        claim = self.objects[PVC, f"data-{pod['metadata']['name']}"]["spec"]
        volume = self.objects.get(("PersistentVolume", claim.get("volumeName", "")))
        nodes = [*self.of_kind("Node"), *future_nodes]
        feasible = feasible_nodes(pod, volume, nodes, self._scheduled_pods())
        return [each for each in feasible if each["metadata"]["name"] not in self.full_nodes]

    def _scheduled_pods(self) -> list[Manifest]:
        pods = self.of_kind("Pod")
        return [each for each in pods if ("Node", each["spec"].get("nodeName")) in self.objects]

    def _schedule(self, pod: Manifest) -> bool:
        claim = self.objects[PVC, f"data-{pod['metadata']['name']}"]["spec"]
        volume = self.objects.get(("PersistentVolume", claim.get("volumeName", "")))
        if not (feasible := self.feasible(pod)):
            if volume is not None:
                self.stuck.add(int(pod["metadata"]["labels"][names.MEMBER_ID]))
            return False
        used = (self.objects["Node", each["spec"]["nodeName"]] for each in self._scheduled_pods())
        crowding = Counter(each["metadata"]["labels"].get(ZONE) for each in used)
        self.rng.shuffle(feasible)
        best = max if self.is_hostile else min
        chosen = best(feasible, key=lambda each: crowding[each["metadata"]["labels"].get(ZONE)])
        pod["spec"]["nodeName"] = chosen["metadata"]["name"]
        if volume is None:
            claim["volumeName"] = self._provision(claim["storageClassName"], chosen)
        return True

    def _provision(self, storage_class: str, node: Manifest) -> str:
        name, spec = f"pv-{self._next_id()}", {}
        if key := CLASSES[storage_class]:
            own = {"key": key, "operator": "In", "values": [node["metadata"]["labels"][key]]}
            spec = {
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [own]}]}}
            }
        self.put({"kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
        return name


def edited(spec: Manifest, fields: Mapping[str, Any]) -> Manifest:
    """Return a spec with `fields` merged in, one level deep."""
    return spec | {
        key: spec.get(key, {}) | value if isinstance(value, dict) else value
        for key, value in fields.items()
    }


_started: dict[str, ZonedEnvironment] = {}


def started(zones: str = "aabbcc", storage: str = "local", **spec: Any) -> ZonedEnvironment:
    """Return a running cluster on the pool "old", which has one node for each letter of `zones`."""
    key = repr((zones, storage, spec))
    if key not in _started:
        env = _started[key] = ZonedEnvironment()
        env.add_nodes(zones)
        env.put(resource(scheduling={"nodeSelector": {"pool": "old"}}))
        env.edit(storage={"storageClassName": storage})
        env.edit(**spec)
        env.settle()
    return _started[key].copy()
