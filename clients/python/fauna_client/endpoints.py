"""Endpoint health and the order in which a client tries endpoints.

Configured endpoints come from the caller and are never dropped. Discovered endpoints come from the
cluster's member list. They receive queries only after they have responded, because a Kubernetes DNS
name may not resolve outside Kubernetes.

Endpoints with low latency come first. Those with similar latency are ordered randomly to spread the
load of many clients. A failed endpoint comes last until it responds again.

A saturated leader sends a weight, which is the share of its clients that it wants to keep. Each
client has a random threshold, so that they leave one at a time as the weight falls. A client that
has left returns only if the leader is nearer than the other members.

All threads of a client share one `EndpointDirectory`, whose lock is held only briefly.
"""

import random
import threading
import time
from collections.abc import Iterable
from dataclasses import dataclass

from fauna_client.retry_policy import budgets_by_secret

# Latencies of up to twice the lowest latency plus 1 ms rank equally.
NEAR_FACTOR = 2.0
NEAR_S = 0.001
BUSY_S = 60.0  # for which a saturated leader is avoided


@dataclass(frozen=True)
class Member:
    """One member in the response to `GET /cluster/1`."""

    id: int
    name: str
    endpoint: str
    role: str
    leader: bool


@dataclass(frozen=True)
class Cluster:
    """The response to `GET /cluster/1`."""

    cluster_id: str
    voters: int
    learners: int
    members: tuple[Member, ...]
    time_us: int = 0  # the cluster's time, or 0 if the member does not know it yet

    @property
    def node_count(self) -> int:
        return self.voters + self.learners

    @property
    def has_leader(self) -> bool:
        """Whether the member knows a leader. This is assumed if it lists no members."""
        # Such a response is sent only after the leader has confirmed the secret.
        return not self.members or any(member.leader for member in self.members)


@dataclass
class _EndpointState:
    configured: bool
    tiebreaker: float
    latency_s: float | None = None  # of the last successful discovery probe
    responded_at: float | None = None
    failed_at: float | None = None  # None while the endpoint is healthy
    busy_at: float | None = None  # None unless the endpoint is avoided for its weight

    @property
    def is_usable(self) -> bool:
        return self.configured or self.responded_at is not None


class EndpointDirectory:
    """The known endpoints of a cluster, with their health and latency."""

    def __init__(self, configured: Iterable[str]) -> None:
        self._lock = threading.Lock()
        self._endpoints = {endpoint: self._new_state(configured=True) for endpoint in configured}
        is_encrypted = any(endpoint.startswith("https:") for endpoint in self._endpoints)
        self._scheme = "https:" if is_encrypted else "http:"
        self._weight_threshold = random.uniform(0, 1)  # noqa: S311 - not used for security
        self.cluster: Cluster | None = None
        self.retry_budget_of = budgets_by_secret()
        self.clock_offset_us = 0  # the cluster's time minus the local time

    @property
    def reachable(self) -> bool:
        """Whether some endpoint has responded and not failed since."""
        with self._lock:
            return any(s.responded_at and s.failed_at is None for s in self._endpoints.values())

    @property
    def is_single_member(self) -> bool:
        """Whether the cluster has one member, even if several endpoints lead to it."""
        with self._lock:
            return self.cluster is not None and self.cluster.node_count == 1

    @property
    def has_alternative(self) -> bool:
        """Whether more than one endpoint may receive queries."""
        with self._lock:
            return sum(state.is_usable for state in self._endpoints.values()) > 1

    def order(self) -> list[str]:
        """Return the endpoints that may receive queries, best first. The list is never empty."""
        with self._lock:
            return self._sorted(
                endpoint for endpoint, state in self._endpoints.items() if state.is_usable
            )

    def discovery_order(self) -> list[str]:
        """Return all endpoints, best first, including those that have never responded."""
        with self._lock:
            return self._sorted(self._endpoints)

    def is_discovered(self, endpoint: str) -> bool:
        """Return whether `endpoint` came from the member list and not from the caller."""
        with self._lock:
            state = self._endpoints.get(endpoint)
            return state is not None and not state.configured

    def update_members(self, cluster: Cluster) -> None:
        """Replace the discovered endpoints with those of the members in `cluster`."""
        with self._lock:
            advertised = {member.endpoint.rstrip("/") for member in cluster.members}
            # Use only endpoints with the configured scheme. Members behind a TLS-terminating proxy
            # advertise http, which would expose the secret. An http client has loaded no CA
            # certificates with which to verify https.
            usable = {endpoint for endpoint in advertised if endpoint.startswith(self._scheme)}
            for endpoint in usable - self._endpoints.keys():
                self._endpoints[endpoint] = self._new_state(configured=False)
            for endpoint in self._endpoints.keys() - usable:
                if not self._endpoints[endpoint].configured:
                    del self._endpoints[endpoint]
            self.cluster = cluster

    def record_cluster_time(self, time_us: int) -> None:
        """Update the clock offset, which keeps request IDs valid if the local clock is wrong."""
        if time_us:
            self.clock_offset_us = time_us - time.time_ns() // 1000

    def record_success(self, endpoint: str, now: float, latency_s: float | None = None) -> None:
        """Mark `endpoint` as healthy. `latency_s` is the round-trip time of a discovery probe."""
        with self._lock:
            state = self._endpoints.get(endpoint)
            if state is not None:
                state.responded_at = now
                state.failed_at = None
                state.latency_s = latency_s if latency_s is not None else state.latency_s

    def record_weight(self, endpoint: str, now: float, weight: float) -> None:
        """Record the weight in a response, which is 1 if it has none."""
        with self._lock:
            state = self._endpoints.get(endpoint)
            if state is None:
                return
            if weight <= self._weight_threshold:
                state.busy_at = now
                state.tiebreaker += 1
            elif state.busy_at is not None and now - state.busy_at > BUSY_S:
                state.busy_at = None

    def record_failure(self, endpoint: str, now: float, since: float | None = None) -> None:
        """Mark `endpoint` as failed, unless it responded to another request after `since`."""
        with self._lock:
            state = self._endpoints.get(endpoint)
            if state is None:
                return
            if since is not None and (state.responded_at or 0) > since:
                return
            state.failed_at = now

    def _sorted(self, endpoints: Iterable[str]) -> list[str]:
        latencies = [
            s.latency_s for s in self._endpoints.values() if s.latency_s and s.failed_at is None
        ]
        near_s = min(latencies, default=0.0) * NEAR_FACTOR + NEAR_S

        def rank(endpoint: str) -> tuple[float, bool, bool, float, bool, float]:
            state = self._endpoints[endpoint]
            latency_s = state.latency_s if state.latency_s is not None else near_s + 1
            failed_at = state.failed_at if state.failed_at is not None else 0.0
            return (
                failed_at,
                state.responded_at is None,
                state.busy_at is not None,
                max(latency_s, near_s),
                state.configured,
                state.tiebreaker,
            )

        return sorted(endpoints, key=rank)

    @staticmethod
    def _new_state(*, configured: bool) -> _EndpointState:
        tiebreaker = random.uniform(0, 1)  # noqa: S311 - not used for security
        return _EndpointState(configured=configured, tiebreaker=tiebreaker)
