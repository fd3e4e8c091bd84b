"""The steps of the soak test in which a node, a policy or DNS works against the clusters."""

import contextlib
import random
import time
from collections.abc import Callable

from devcluster import deploy
from kind_test_helpers.faults import Faults
from soak.steps import FAULT_S, PEER_PORT, Steps
from support.e2e.nodes import await_successor, dead_node, expendable_nodes, nodes_of, pods_of
from support.e2e.policies import refused_service_update
from support.e2e.sites import await_following
from support.e2e.topology import Topology, pod_uids
from support.e2e.workload import Workload

WRITES = 50  # acknowledged while each fault lasts
HELPERS = ("fauna.dev/component=archive", "fauna.dev/component=replay")


class Outages:
    """Steps on the sites of `steps`. They spare the same containers."""

    def __init__(self, steps: Steps, rng: random.Random) -> None:
        self._steps, self._rng, self._faults = steps, rng, Faults.of(steps.primary.cluster)

    def all(self) -> list[Callable[[Workload], None]]:
        """Return every step once."""
        return [self.lose_node, self.refuse_update, self.lose_dns]

    def lose_node(self, workload: Workload) -> None:
        """Power off a node, if possible one with an archiver or the replayer."""
        sites = primary, standby = self._steps.primary, self._steps.standby
        nodes = expendable_nodes(primary) & expendable_nodes(standby)
        for site in sites:
            nodes -= nodes_of(site, "fauna.dev/member-id=1")
        helpers = [(s, each, at) for s in sites for each in HELPERS for at in nodes_of(s, each)]
        node = self._rng.choice(sorted(nodes & {at for *_, at in helpers} or nodes))
        with workload.fault(f"loss of {node}"), dead_node(primary.cluster, node):
            for site, selector, _ in helpers:
                await_successor(site, selector, node)
            workload.run_until(writes=WRITES)
            await_following(standby)
        Topology(primary).await_true(
            "the evicted pods to terminate",
            lambda: (
                not any("deletionTimestamp" in p["metadata"] for s in sites for p in pods_of(s))
            ),
        )

    def refuse_update(self, workload: Workload) -> None:
        """Delete a member's pod while an admission policy refuses a write of its operator."""
        site = self._rng.choice((self._steps.primary, self._steps.standby))
        topology = Topology(site)
        pod = max(topology.voters(), key=deploy.member_id)
        uid = pod_uids(topology)[pod]
        with refused_service_update(topology):
            with workload.fault(f"deletion of {pod} during a refusal"):
                self._faults.delete(site.namespace, pod)
            topology.await_true("a new pod", lambda: pod_uids(topology).get(pod, uid) != uid)
            workload.run_until(writes=WRITES)

    def lose_dns(self, workload: Workload) -> None:
        """Break every connection between members, which must then reconnect without DNS."""
        with self._faults.without_dns():
            with workload.fault("partition without DNS"), contextlib.ExitStack() as partitions:
                for node in self._faults.nodes:
                    partitions.enter_context(self._faults.closed(node, PEER_PORT))
                time.sleep(FAULT_S)
            workload.run_until(writes=WRITES)
