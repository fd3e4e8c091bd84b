"""Direct queries to the members of a FaunaCluster from outside Kubernetes.

The resource's status can be several seconds old. A test that injects a fault into the leader needs
the current leader, so it queries the members.
"""

import ssl
from dataclasses import dataclass
from functools import cached_property

import httpx
import msgspec

from devcluster.api import Json
from devcluster.cluster import is_ready
from devcluster.commands import wait_for
from devcluster.deploy import Database, condition, trusting
from fauna_client.endpoints import Cluster as ClusterInfo

REQUEST_TIMEOUT_S = 2.0
TIMEOUT_S = 300.0
POLL_INTERVAL_S = 0.1


@dataclass(frozen=True)
class Members:
    """The members of one database, reached through their NodePorts."""

    database: Database

    @cached_property
    def secret(self) -> str:
        return self.database.secret()

    @cached_property
    def endpoints(self) -> list[str]:
        return self.database.endpoints()

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        return trusting(self.database.ca_file())

    def leader(self) -> str:
        """Wait until a majority reports the same leader, and return the name of its pod."""
        majority = len(self.endpoints) // 2 + 1

        def majority_leader() -> str | None:
            leaders = self._leaders()
            candidate = max(leaders, key=leaders.count, default=0)
            return (
                self._pod(candidate) if candidate and leaders.count(candidate) >= majority else None
            )

        return wait_for("a leader", majority_leader, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)

    def await_healthy(self) -> None:
        """Wait until all pods are ready and all members and the status report the same leader."""

        def healthy() -> bool:
            pods = self.database.pods()
            if len(pods) < len(self.endpoints) or not all(map(is_ready, pods)):
                return False
            leaders = self._leaders()
            agreed = len(leaders) == len(pods) and len(set(leaders)) == 1 and leaders[0] != 0
            status = self.database.status()
            return (
                agreed
                and condition(status, "Ready") == "True"
                and status.get("leader") == self._pod(leaders[0])
            )

        wait_for(
            "all members to agree",
            healthy,
            seconds_max=TIMEOUT_S,
            every=2.5 * POLL_INTERVAL_S,
            progress=self.database.progress,
        )

    def node(self, pod: str) -> str:
        """Return the name of the node that runs `pod`."""
        [found] = [each for each in self.database.pods() if each["metadata"]["name"] == pod]
        return str(found["spec"]["nodeName"])

    def uids(self) -> dict[str, str]:
        """Return the UID of every pod and PVC, by name."""
        prefix = f"/api/v1/namespaces/{self.database.namespace}"
        selector = f"labelSelector=fauna.dev/cluster={self.database.name}"
        claims = self.database.cluster.api.items(f"{prefix}/persistentvolumeclaims?{selector}")
        found: list[Json] = [*self.database.pods(), *claims]
        return {each["metadata"]["name"]: each["metadata"]["uid"] for each in found}

    def restarts(self) -> dict[str, int]:
        """Return the container restart count of each pod, by name."""
        return {
            pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["restartCount"]
            for pod in self.database.pods()
        }

    def _leaders(self) -> list[int]:
        """Return the leader ID that each responding member reports, with 0 for no leader."""
        found = []
        for endpoint in self.endpoints:
            try:
                response = httpx.get(
                    f"{endpoint}/cluster/1",
                    headers={"Authorization": f"Bearer {self.secret}"},
                    timeout=REQUEST_TIMEOUT_S,
                    trust_env=False,
                    verify=self._tls,
                )
                info = msgspec.json.decode(response.content, type=ClusterInfo)
            except httpx.HTTPError, msgspec.MsgspecError:
                continue
            found.append(next((member.id for member in info.members if member.leader), 0))
        return found

    def _pod(self, member: int) -> str:
        return f"{self.database.name}-{member}"


def assert_only_pods_recreated(before: dict[str, str], after: dict[str, str]) -> None:
    """Check, from two results of `Members.uids`, that every pod is new and no PVC is."""
    assert before.keys() == after.keys()
    kept = {name for name in before if before[name] == after[name]}
    assert {name for name in before if name.startswith("data-")} == kept
