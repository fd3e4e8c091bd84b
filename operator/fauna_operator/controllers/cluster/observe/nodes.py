"""Fresh reads of the Nodes that one cluster uses: those of its pods and of its local volumes.

Invariant: every Node that a pod or a pinned volume of the inventory refers to has been looked up in
this reconcile. A Node that is missing from `Inventory.nodes` is therefore gone.
"""

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.cluster.observe import parse
from fauna_operator.errors import InvalidName, Refused
from fauna_operator.model import Inventory, Node
from fauna_operator.model.nodes import HOSTNAME_LABEL, NodeList
from fauna_operator.model.objects import Object


class NodeReader:
    """Collects the Nodes of one observation. Without `node_list`, access is denied."""

    def __init__(self, kube: KubernetesReader, node_list: NodeList | None) -> None:
        self._kube = kube
        self._is_denied = node_list is None
        self._by_name: dict[str, Node | None] = {}

    @property
    def nodes(self) -> tuple[Node, ...] | None:
        """The Nodes that were found, by name, or None if RBAC denies access."""
        found = (node for _, node in sorted(self._by_name.items()) if node is not None)
        return None if self._is_denied else tuple(found)

    async def read(self, names: Iterable[str]) -> None:
        """Read the Nodes with these names, except those that were read before."""
        unread = () if self._is_denied else sorted(set(names) - self._by_name.keys() - {""})
        try:
            items = await asyncio.gather(*(self._kube.get("Node", "", name) for name in unread))
        except Refused:
            self._is_denied = True
            return
        for name, item in zip(unread, items, strict=True):
            self._by_name[name] = Node.from_resource(item) if item is not None else None

    async def read_pinned(self, pvc: Object) -> tuple[str, ...] | None:
        """Return the hostnames to which a PVC's volume is pinned, and read their Nodes.

        Returns None for a volume that is not pinned, such as network storage, and when RBAC denies
        access.
        """
        name = pvc.get("spec", {}).get("volumeName", "")
        try:
            volume = await self._kube.get("PersistentVolume", "", name) if name else None
            hostnames = parse.volume_nodes(volume or {})
            for hostname in hostnames or ():
                await self._read_host(hostname, hostnames or ())
        except Refused:
            return None
        return hostnames

    async def _read_host(self, hostname: str, alternatives: Collection[str]) -> None:
        """Look a hostname up as a name and as a label, until a volume has a Node in service."""
        if not self._has_node_in_service(alternatives):
            await self.read([hostname])
        if not self._has_node_in_service(alternatives) and not self._is_denied:
            with suppress(InvalidName):  # no Node can have such a label
                for item in await self._kube.find("Node", "", {HOSTNAME_LABEL: hostname}):
                    self._by_name[item["metadata"]["name"]] = Node.from_resource(item)

    def _has_node_in_service(self, hostnames: Collection[str]) -> bool:
        return any(node.is_among(hostnames) for node in self.nodes or () if not node.out_of_service)


def agrees_with(inventory: Inventory, node_list: NodeList | None) -> bool:
    """Return whether a newer list shows the Nodes of a cluster as they were observed."""
    if inventory.nodes is None or node_list is None:
        return inventory.nodes is None and node_list is None
    observed = {node.name: node for node in inventory.nodes}
    used = {pod.node for pod in (*inventory.pods, *inventory.predecessor_pods)}
    used.update(name for pvc in inventory.pvcs for name in pvc.nodes or ())
    return all(node_list.by_name.get(name) == observed.get(name) for name in used | observed.keys())
