"""Access to a FaunaCluster through the Services that the operator creates."""

from dataclasses import dataclass
from ipaddress import ip_network

from prometheus_client.parser import text_string_to_metric_families

from devcluster.api import Json
from devcluster.deploy import Database


@dataclass(frozen=True)
class Service:
    """The Service of a database whose name ends in `suffix`, such as "" or "-read"."""

    database: Database
    suffix: str = ""

    @property
    def name(self) -> str:
        return f"{self.database.name}{self.suffix}"

    @property
    def path(self) -> str:
        return f"/api/v1/namespaces/{self.database.namespace}/services/{self.name}"

    def resource(self) -> Json:
        return self.database.cluster.api.get(self.path)

    def url(self) -> str:
        """Wait until the Service's node port responds, and return its URL."""
        cluster = self.database.cluster
        node_port = self.resource()["spec"]["ports"][0]["nodePort"]
        return self.database.await_url(*cluster.reachable_address(cluster.node_address, node_port))

    def pods(self) -> set[str]:
        """Return the names of the pods that receive new connections."""
        path = f"/apis/discovery.k8s.io/v1/namespaces/{self.database.namespace}/endpointslices"
        selector = f"labelSelector=kubernetes.io/service-name={self.name}"
        return {
            endpoint["targetRef"]["name"]
            for each in self.database.cluster.api.items(f"{path}?{selector}")
            for endpoint in each["endpoints"] or ()
            if endpoint["conditions"]["ready"]
        }


def admit_api_server(database: Database, component: str) -> None:
    """Admit the API server's pod proxy to a component, which the cluster's policies do not.

    A further policy leaves the FaunaCluster unchanged.
    """
    api = database.cluster.api
    name = f"{database.name}-{component}-api-server"
    servers = api.get("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes")
    addresses = [address for each in servers["endpoints"] for address in each["addresses"]]
    peers = [{"ipBlock": {"cidr": str(ip_network(address))}} for address in addresses]
    pods = {"fauna.dev/cluster": database.name, "fauna.dev/component": component}
    policy = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name},
        "spec": {"podSelector": {"matchLabels": pods}, "ingress": [{"from": peers}]},
    }
    policies = f"/apis/networking.k8s.io/v1/namespaces/{database.namespace}/networkpolicies"
    api.apply(f"{policies}/{name}", policy, "kind-test-helpers")


def member_metrics(database: Database, pod: str) -> str:
    """Scrape a member through the API server."""
    admit_api_server(database, "member")
    path = f"/api/v1/namespaces/{database.namespace}/pods/https:{pod}:8444/proxy/metrics"
    return database.cluster.api.text(path)


def requests_received(database: Database, pod: str) -> float:
    """Return the number of client requests that a member has received since it started."""
    families = text_string_to_metric_families(member_metrics(database, pod))
    return next(each.samples[0].value for each in families if each.name == "faunadb_requests")
