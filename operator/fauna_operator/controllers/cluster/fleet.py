"""The upgrades that are in progress or have failed, across all clusters of the operator.

This is the only state that the reconcilers of different namespaces share. It is a copy of each
cluster's `status.upgrade`, which is listed only while a cluster waits for a turn. A reconciler
reads it, plans and records the result without yielding, so two clusters never take the same turn.
"""

import asyncio
import logging
from collections.abc import Sequence

from fauna_operator.clients.decoding import Oversized
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import scan_clusters
from fauna_operator.errors import OperatorError
from fauna_operator.model.api.cluster.status import Upgrade, cluster_status
from fauna_operator.model.api.units import iso
from fauna_operator.model.objects import Key
from fauna_operator.model.observed import OtherUpgrades
from fauna_operator.policy import OperatorPolicy

log = logging.getLogger(__name__)

TURN_S_MAX = 3_600.0  # a slower upgrade continues, but no longer holds up the other clusters
LIST_AGE_S_MAX = 300.0  # an older list may contain a cluster that cannot be reconciled any more
STATUS_DELAY_S_MAX = 60.0  # a recorded upgrade may take this long to appear in a list


class Fleet:
    """The upgrades of the clusters in `namespaces`. Times are in Unix seconds."""

    def __init__(
        self, kube: KubernetesReader, namespaces: Sequence[str], policy: OperatorPolicy
    ) -> None:
        self._kube = kube
        self._namespaces = namespaces
        self._policy = policy
        self._upgrades: dict[Key, Upgrade] = {}
        self._recorded_at: dict[Key, float] = {}
        self._listed_at = float("-inf")
        self._listing = asyncio.Lock()

    def others(self, key: Key, now: float) -> OtherUpgrades:
        """Summarize the other clusters. Without a recent list, there is no room."""
        if self._is_outdated(now):
            return OtherUpgrades()
        others = [upgrade for each, upgrade in self._upgrades.items() if each != key]
        expired_at = iso(now - TURN_S_MAX)
        rolling = sum(each.state == "Rolling" and each.started_at > expired_at for each in others)
        failed = any(each.state == "Failed" for each in others)
        return OtherUpgrades(
            has_room=rolling < self._policy.upgrades_max,
            halted=failed and self._policy.halts_upgrades,
        )

    def record(self, key: Key, upgrade: Upgrade | None, now: float) -> None:
        """Record the upgrade that is about to be written to a cluster's status."""
        self._recorded_at[key] = now
        self._upgrades.pop(key, None)
        if upgrade is not None:
            self._upgrades[key] = upgrade

    def forget(self, key: Key) -> None:
        """Remove a deleted cluster."""
        self._recorded_at.pop(key, None)
        self._upgrades.pop(key, None)

    async def refresh(self, now: float) -> None:
        """List the clusters unless the last list is recent. A failure is only logged."""
        async with self._listing:
            if not self._is_outdated(now):
                return
            try:
                listed = await self._list()
            except OperatorError as error:
                log.warning("cannot list the clusters, so no upgrade can begin: %s", error)
                return
            recent = {key for key, at in self._recorded_at.items() if at > now - STATUS_DELAY_S_MAX}
            self._upgrades = {
                **{key: each for key, each in listed.items() if key not in recent},
                **{key: each for key, each in self._upgrades.items() if key in recent},
            }
            self._listed_at = now

    def _is_outdated(self, now: float) -> bool:
        return now - self._listed_at > LIST_AGE_S_MAX

    async def _list(self) -> dict[Key, Upgrade]:
        found = {}
        async for item in scan_clusters(self._kube, self._namespaces):
            upgrade = Upgrade.from_status(cluster_status(item))
            if upgrade is not None and not isinstance(item, Oversized):  # that is not reconciled
                found[item["metadata"]["namespace"], item["metadata"]["name"]] = upgrade
        return found
