"""The Kubernetes nodes: a single one, and the list of all that every cluster shares."""

from collections.abc import Collection, Iterable, Mapping
from sys import intern
from typing import Self

import msgspec

from fauna_operator.model.conditions import is_ready
from fauna_operator.model.objects import Object

HOSTNAME_LABEL = "kubernetes.io/hostname"
OUT_OF_SERVICE_TAINT = "node.kubernetes.io/out-of-service"
# Autoscalers begin a drain with one of these NoSchedule taints instead of a cordon.
DRAIN_TAINTS = (
    "karpenter.sh/disrupted",
    "karpenter.sh/disruption",  # before Karpenter 1.0
    "ToBeDeletedByClusterAutoscaler",
)


class Taint(msgspec.Struct, frozen=True):
    """A taint of a node."""

    key: str = ""
    value: str = ""
    effect: str = ""


class Node(msgspec.Struct, frozen=True):
    """A Kubernetes node. A heartbeat of its kubelet changes none of these fields."""

    name: str
    ready: bool
    hostname: str = ""  # the hostname label, to which local volumes are pinned
    labels: Mapping[str, str] = {}
    out_of_service: bool = False  # has the taint by which an administrator declares it shut down
    cordoned: bool = False  # by `kubectl cordon`, or by one of `DRAIN_TAINTS`
    taints: tuple[Taint, ...] = ()  # those that keep a pod away unless it tolerates them

    @classmethod
    def from_resource(cls, item: Object) -> Self:
        """Parse a Node object. Thousands of nodes share the text of their labels."""
        labels = item["metadata"].get("labels", {})
        spec = item.get("spec", {})
        taints = msgspec.convert(spec.get("taints") or (), tuple[Taint, ...])
        is_drained = any(
            each.key in DRAIN_TAINTS and each.effect == "NoSchedule" for each in taints
        )
        return cls(
            item["metadata"]["name"],
            is_ready(item),
            hostname=labels.get(HOSTNAME_LABEL, ""),
            labels={intern(key): intern(value) for key, value in labels.items()},
            out_of_service=any(taint.key == OUT_OF_SERVICE_TAINT for taint in taints),
            cordoned=bool(spec.get("unschedulable")) or is_drained,
            taints=tuple(each for each in taints if each.effect in ("NoSchedule", "NoExecute")),
        )

    @property
    def is_schedulable(self) -> bool:
        """Whether the node works and is not about to be drained."""
        return self.ready and not (self.cordoned or self.out_of_service)

    def is_among(self, hostnames: Collection[str]) -> bool:
        """Return whether a volume that is pinned to `hostnames` may be on this node."""
        return self.name in hostnames or self.hostname in hostnames


class NodeList(msgspec.Struct, frozen=True):
    """All nodes, with the totals that a plan needs, so that no reconcile has to count them.

    Note: the list can be minutes old, so it is no evidence that a node is gone.
    """

    by_name: Mapping[str, Node] = {}
    not_ready: int = 0
    varied_labels: frozenset[str] = frozenset()  # those with several values, apart from ""

    @classmethod
    def of(cls, nodes: Iterable[Node]) -> Self:
        """Return the list of these nodes."""
        by_name = {node.name: node for node in nodes}
        first_values: dict[str, str] = {}
        varied = frozenset(
            key
            for node in by_name.values()
            for key, value in node.labels.items()
            if value and first_values.setdefault(key, value) != value
        )
        return cls(by_name, sum(not node.ready for node in by_name.values()), varied)
