"""The list of Nodes that the resync makes, and that the reconcilers of all clusters share.

Invariant: the list supplies only facts about the nodes as a whole. A reconciler reads the Nodes of
its own members by name, and refreshes the list before an action that depends on it.
"""

import asyncio
import time
from collections.abc import Callable

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.errors import Refused
from fauna_operator.model.nodes import Node, NodeList
from fauna_operator.runtime.change_tracker import LIST_AGE_S_MAX


class NodeCache:
    """Keeps the last list. It is None if RBAC denies access, as `rbac.nodes: false` does."""

    def __init__(self, kube: KubernetesReader, clock: Callable[[], float] = time.monotonic) -> None:
        self._kube = kube
        self._clock = clock
        self.latest: NodeList | None = None
        self._listed_at_s = float("-inf")
        self._lists_begun = 0
        self._last_completed = 0  # the number of the list in `latest`
        self._listing = asyncio.Lock()

    async def recent(self) -> NodeList | None:
        """Return the last list, or a new one if the resync is overdue. Raises `OperatorError`."""
        if self._is_outdated():
            async with self._listing:
                if self._is_outdated():
                    await self._list()
        return self.latest

    async def refresh(self) -> None:
        """Wait for a list that begins after this call. Concurrent callers share one."""
        begun = self._lists_begun
        async with self._listing:
            if self._last_completed <= begun:
                await self._list()

    def _is_outdated(self) -> bool:
        return self._clock() - self._listed_at_s > LIST_AGE_S_MAX

    async def _list(self) -> None:
        self._lists_begun += 1
        try:
            nodes = [Node.from_resource(item) async for item in self._kube.scan("Node", "")]
        except Refused:
            self.latest = None
        else:
            self.latest = NodeList.of(nodes)
        self._listed_at_s = self._clock()
        self._last_completed = self._lists_begun
