"""Member discovery: probes each known endpoint with `GET /cluster/1`.

Note: a partitioned member still responds. A member that reports no leader is therefore used only
while the client has no member list at all. After that, its responses neither update the list nor
mark its endpoint as healthy. If another member does report a leader, the endpoint is tried last.
"""

from collections.abc import Callable
from dataclasses import dataclass

from fauna_client.endpoints import Cluster, EndpointDirectory
from fauna_client.errors import Unauthorized
from fauna_client.responses import read_cluster, read_error
from fauna_client.steps import Exchange, NotSent, Outcome, Responded, Send

PATH = "/cluster/1"
DISCOVERY_INTERVAL_S = 15.0  # Membership changes rarely, and failures trigger discovery.
DISCOVERY_INTERVAL_MIN_S = 0.5  # The minimum pause between two rounds.
_PROBE_TIMEOUT_MAX_S, _PROBE_TIMEOUT_MIN_S = 2.0, 0.05  # Bounds for one endpoint.


@dataclass
class DiscoveryResult:
    """The outcome of a discovery round. If `cluster` is None, `last_error` gives the reason."""

    cluster: Cluster | None = None
    last_error: str = "no endpoint has responded"
    auth_error: Unauthorized | None = None


def discover(
    directory: EndpointDirectory,
    now: Callable[[], float],
    connect_s: float,
    secret: str,
    *,
    first: bool = False,
) -> Exchange[DiscoveryResult]:
    """Probe each endpoint once and update `directory`.

    The probes share the `connect_s` seconds. With `first`, stop at the first endpoint that returns
    a member list.
    """
    result = DiscoveryResult()
    headers = {"authorization": f"Bearer {secret}"}
    probed = set[str]()
    deadline = now() + connect_s
    leader_known = False  # A member list that names a leader was already adopted.
    without_leader: list[str] = []
    while remaining := [
        candidate for candidate in directory.discovery_order() if candidate not in probed
    ]:
        endpoint = remaining[0]
        probed.add(endpoint)
        started = now()
        timeout_s = min(
            _PROBE_TIMEOUT_MAX_S,
            max(_PROBE_TIMEOUT_MIN_S, (deadline - started) / (1 + len(remaining))),
        )
        outcome = yield Send(endpoint, "GET", PATH, timeout_s, timeout_s, timeout_s, headers)
        cluster = _parse_cluster(endpoint, outcome, result)
        if isinstance(outcome, NotSent) and outcome.pool_exhausted:
            continue
        if cluster is None or _is_foreign(directory, endpoint, cluster, result):
            directory.record_failure(endpoint, now(), since=started)
            continue
        assert isinstance(outcome, Responded)
        directory.record_weight(endpoint, now(), outcome.leader_weight)
        directory.record_cluster_time(cluster.time_us)
        if not cluster.has_leader:
            without_leader.append(endpoint)
        if cluster.has_leader or directory.cluster is None:
            directory.record_success(endpoint, now(), now() - started)
        if (cluster.has_leader and not leader_known) or directory.cluster is None:
            leader_known = cluster.has_leader
            directory.update_members(cluster)
        if result.cluster is None or cluster.has_leader:
            result.cluster = cluster
        if first:
            break
    for endpoint in without_leader if leader_known else ():
        directory.record_failure(endpoint, now())
    return result


def _parse_cluster(endpoint: str, outcome: Outcome, result: DiscoveryResult) -> Cluster | None:
    if not isinstance(outcome, Responded):
        result.last_error = f"{endpoint}: {outcome.reason if outcome else 'no response'}"
        return None
    if outcome.status != 200:
        error = read_error(outcome.status, outcome.body)
        result.last_error = f"{endpoint}: {error}"
        if isinstance(error, Unauthorized):
            result.auth_error = error
        return None
    try:
        return read_cluster(outcome.body)
    except ValueError as error:
        result.last_error = f"{endpoint}: invalid response to GET {PATH}: {error}"
        return None


def _is_foreign(
    directory: EndpointDirectory, endpoint: str, cluster: Cluster, result: DiscoveryResult
) -> bool:
    """Detect a discovered name that, from this client, resolves to another cluster's member."""
    known = directory.cluster
    if known is None or known.cluster_id == cluster.cluster_id:
        return False
    if directory.is_discovered(endpoint):
        result.last_error = f"{endpoint}: belongs to another cluster"
        return True
    return False
