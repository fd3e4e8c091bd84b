"""The placement of one cluster's members: the zone of each, and the nodes on which it could run.

It only rules nodes out, by the rules in `model/placement.py`. The scheduler chooses among the rest,
and can find all of them full. Without permission to read Nodes, no node and no zone is known.

Note: only `nodes_for`, `shortage`, `displaceable` and `has_three_zones` always visit every node. A
healthy cluster must not reach them. The methods for a volume visit them only if its member has no
node.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

import msgspec

from fauna_operator.model import Desired, Node, Observed, Pod, Pvc, names
from fauna_operator.model.desired import quorum
from fauna_operator.model.objects import Object
from fauna_operator.model.placement import Constraints, Toleration
from fauna_operator.render.pods import sample_pod, template_hash

ZONES_MIN = 3  # of two zones, one always holds a majority
NEW_MEMBER = 0  # in place of a member ID: a member that has no volume yet
USED = "used by another member"


@dataclass(frozen=True)
class Placement:
    """The observed members and nodes, and the pods that `desired` renders."""

    desired: Desired
    observed: Observed
    pod: Object | None = None  # a manifest to judge instead

    # -- Nodes ---------------------------------------------------------------------------------

    @cached_property
    def constraints(self) -> Constraints:
        """The constraints of a member's pod, with the tolerations that admission will add."""
        own = Constraints.of(self.pod or sample_pod(self.desired, "member"))
        return msgspec.structs.replace(
            own, tolerations=(*own.tolerations, *self._added_tolerations())
        )

    def _added_tolerations(self) -> set[Toleration]:
        """Return the tolerations of the present pods that their own template lacks."""
        history = self.observed.inventory.templates
        templates = {template_hash(self.desired): self.desired}
        if history.spec is not None:
            templates[history.good] = msgspec.structs.replace(self.desired, spec=history.spec)
        added = set[Toleration]()
        for digest, desired in templates.items():
            pods = (pod for pod in self.observed.inventory.pods if pod.template_hash == digest)
            if present := {each for pod in pods for each in pod.tolerations}:
                added |= present - set(Constraints.of(sample_pod(desired, "member")).tolerations)
        return added

    @property
    def is_exclusive(self) -> bool:
        """Whether a node can have only one member."""
        return bool(self._exclusive_labels)

    @cached_property
    def _exclusive_labels(self) -> list[str]:
        return self.constraints.exclusive_labels(names.labels(self.desired, component="member"))

    def nodes_for(self, member_id: int, avoided_zones: Collection[str] = ()) -> list[Node]:
        """Return the nodes on which a new pod of the member could run."""
        return [node for node, why in self._verdicts(member_id, avoided_zones) if not why]

    def shortage(self, member_id: int, avoided_zones: Collection[str] = ()) -> str:
        """Return why `nodes_for` is empty, such as "3 nodes are cordoned", or "" if it is not."""
        counts = Counter(why for _, why in self._verdicts(member_id, avoided_zones))
        parts = [
            f"{count} {'node is' if count == 1 else 'nodes are'} {why}"
            for why, count in sorted(counts.items())
        ]
        return "" if "" in counts else ", ".join(parts)

    def displaceable(self, member_id: int, others: Collection[int]) -> list[Pod]:
        """Return the pods of `others` that may keep a member from one node, or [] if none does.

        They do so by their anti-affinity, or by using the resources that were free.
        """
        own, pvc = self.observed.pod(member_id), self.observed.pvc(member_id)
        avoided = own.avoided_zones if own is not None else ()
        if not others or pvc is None or pvc.affinity is None:
            return []
        for node, why in self._verdicts(member_id, avoided):
            pods = self._occupants(member_id, node) if why == USED and node.is_schedulable else []
            if not why:
                pods = [p for p, used in self._used_nodes if used == node and p.member_id in others]
            if pods and all(pod.member_id in others for pod in pods):
                return pods
        return []

    def suits_own_node(self, member_id: int, avoided_zones: Collection[str] = ()) -> bool:
        """Return False if a new pod could not take the place of the member's present one."""
        pod = self.observed.pod(member_id)
        node = self.observed.node(pod.node) if pod is not None else None
        return node is None or not self._obstacle(member_id, node, avoided_zones)

    def _verdicts(self, member_id: int, avoided: Collection[str]) -> Iterator[tuple[Node, str]]:
        """Yield each node, with the reason that it is ruled out or with ""."""
        for node in self._nodes:
            state = "" if node.is_schedulable else "cordoned" if node.cordoned else "not Ready"
            yield node, self._obstacle(member_id, node, avoided) or state

    def _obstacle(self, member_id: int, node: Node, avoided: Collection[str]) -> str:
        if why := self.constraints.obstacle(node):
            return why
        if (pvc := self.observed.pvc(member_id)) is not None and not self._can_mount(pvc, node):
            return "out of reach of its volume"
        if self.zone_of(node) in avoided:
            return "in a zone that has its share of the voters"
        return USED if self._occupants(member_id, node) else ""

    def _occupants(self, member_id: int, node: Node) -> list[Pod]:
        # The anti-affinity of a running pod also keeps others away, whatever their own one is.
        return [
            pod
            for pod, other in self._used_nodes
            if pod.member_id != member_id
            and _shares(node, other, (*self._exclusive_labels, *pod.exclusive_labels))
        ]

    @cached_property
    def _used_nodes(self) -> list[tuple[Pod, Node]]:
        pods = (pod for pod in self.observed.inventory.pods if not pod.deleting)
        return [(pod, node) for pod in pods if (node := self.observed.node(pod.node))]

    @cached_property
    def _nodes(self) -> list[Node]:
        """All nodes. Those of the members were read later than the list."""
        inventory = self.observed.inventory
        if inventory.nodes is None or inventory.node_list is None:
            return []
        looked_up = {pod.node for pod in inventory.pods}
        looked_up.update(name for pvc in inventory.pvcs for name in pvc.nodes or ())
        looked_up.update(node.name for node in inventory.nodes)
        listed = inventory.node_list.by_name.values()
        return [*inventory.nodes, *(node for node in listed if node.name not in looked_up)]

    # -- Volumes -------------------------------------------------------------------------------

    def has_stranded_volume(self, member_id: int) -> bool:
        """Return whether no node in reach of the member's volume accepts new pods."""
        nodes = self._volume_nodes(member_id)
        return nodes is not None and all(node.cordoned or node.out_of_service for node in nodes)

    def has_node_in_reach(self, member_id: int) -> bool:
        """Return False if the member's volume rules out every node that works and accepts pods."""
        nodes = self._volume_nodes(member_id)
        return nodes is None or any(node.is_schedulable for node in nodes)

    def has_empty_zone(self, member_id: int) -> bool:
        """Return whether no node is in reach of the member's volume, not even a failed one."""
        return self._volume_nodes(member_id) == []

    def cordoned_node(self, member_id: int) -> str:
        """Return the node of a local volume if that is cordoned, and otherwise ""."""
        pvc = self.observed.pvc(member_id)
        nodes = self._volume_nodes(member_id) if pvc is not None and pvc.nodes else None
        return nodes[0].name if nodes and all(node.cordoned for node in nodes) else ""

    def can_change_zone(self, member_id: int) -> bool:
        """Return whether the member's next pod can start in more than one zone."""
        pvc = self.observed.pvc(member_id)
        if pvc is None or pvc.affinity is None:
            return pvc is None or not (pvc.nonce or pvc.volume_name)
        return not pvc.affinity.terms or len(self._volume_zones(member_id)) > 1

    def _volume_nodes(self, member_id: int) -> list[Node] | None:
        """Return the nodes in reach of a volume, or None if it is unknown or has no affinity."""
        inventory = self.observed.inventory
        pvc = self.observed.pvc(member_id)
        is_restricted = pvc is not None and (pvc.nodes or (pvc.affinity and pvc.affinity.terms))
        if pvc is None or not is_restricted or not inventory.knows_nodes:
            return None
        nodes = (inventory.nodes or ()) if pvc.nodes else self._nodes
        return [node for node in nodes if self._can_mount(pvc, node)]

    def _volume_zones(self, member_id: int) -> set[str]:
        return set(map(self.zone_of, self._volume_nodes(member_id) or ()))

    @staticmethod
    def _can_mount(pvc: Pvc, node: Node) -> bool:
        is_host = pvc.nodes is None or node.is_among(pvc.nodes)
        return is_host and (pvc.affinity is None or pvc.affinity.selects(node))

    # -- Zones ---------------------------------------------------------------------------------

    def zone_of(self, node: Node) -> str:
        """Return the zone of a node, or "" if it has none."""
        return node.labels.get(self.desired.spec.scheduling.zone_key, "")

    def zone(self, member_id: int) -> str:
        """Return the zone of the member's pod or volume, or else its last known one, or ""."""
        pod = self.observed.pod(member_id)
        if pod is not None and (node := self.observed.node(pod.node)):
            return self.zone_of(node)
        if len(zones := self._volume_zones(member_id)) == 1:
            return zones.pop()
        entries = self.observed.status.get("members") or ()
        return next((e.get("zone", "") for e in entries if e.get("memberID") == str(member_id)), "")

    @property
    def all_zones(self) -> frozenset[str]:
        """The zones of all nodes."""
        listed = self.observed.inventory.node_list
        return listed.values(self.desired.spec.scheduling.zone_key) if listed else frozenset()

    @property
    def share(self) -> int:
        """The most voters that one zone can lose while the others keep a majority."""
        voters = self.desired.spec.voters
        return voters - quorum(voters)

    def counts(self, member_ids: Iterable[int]) -> Counter[str]:
        """Count the members in each known zone."""
        return Counter(filter(None, map(self.zone, member_ids)))

    def full_zones(self, voters: Iterable[int]) -> set[str]:
        """Return the zones in which one more voter would be a majority of the desired number."""
        return {zone for zone, count in self.counts(voters).items() if count >= self.share}

    def excess(self, voters: Iterable[int]) -> int:
        """Count the voters beyond the share of their zones. It is 0 if no spread is wanted."""
        counts = self.counts(voters).values() if self.wants_spread else ()
        return sum(max(0, count - self.share) for count in counts)

    @property
    def wants_spread(self) -> bool:
        """Whether the spec asks that no zone holds a majority, and the zones can be observed."""
        spec = self.desired.spec
        is_observable = self.observed.inventory.knows_nodes and bool(self.all_zones)
        return spec.scheduling.zone_spread != "None" and self.share > 0 and is_observable

    @cached_property
    def has_three_zones(self) -> bool:
        """Whether a spread is wanted, and the members and the selected nodes span three zones."""
        if not self.wants_spread:
            return False
        configuration = self.observed.configuration
        zones = {self.zone(peer.id) for peer in configuration.voters} if configuration else set()
        zones.update(self.zone_of(node) for node in self._nodes if self.constraints.selects(node))
        return len(zones - {""}) >= ZONES_MIN

    @property
    def is_spread_required(self) -> bool:
        """Whether a voter must wait for a node outside the full zones."""
        return self.desired.spec.scheduling.zone_spread == "Required" and self.has_three_zones


def _shares(node: Node, other: Node, keys: Iterable[str]) -> bool:
    """Return whether two nodes are in one domain of an anti-affinity with these topology keys."""
    return any(
        node.name == other.name
        or (key in node.labels and node.labels[key] == other.labels.get(key))
        for key in keys
    )
