"""The names and addresses of a local cluster.

They all derive from the cluster's ID, its network number and its node count. Every name on the
machine contains the ID, so clusters cannot collide and cleanup needs nothing else.

Note: a network interface name can have at most 15 characters.
"""

from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from devcluster.paths import LOCAL_CLUSTERS

OCTETS = range(200, 255)  # 10.200/16 … 10.254/16: seldom used elsewhere
NODES_MAX = 32
CONTROL = "control"
API_PORT = 6443


@dataclass(frozen=True, slots=True)
class Layout:
    """The parameters of a cluster. `octet` is the x of its network 10.x.0.0/16."""

    id: str
    octet: int
    nodes: int

    def __post_init__(self) -> None:
        assert len(self.id) == 6
        assert self.octet in range(256)
        assert 1 <= self.nodes <= NODES_MAX

    @property
    def folder(self) -> Path:
        """The cluster's data folder. It is short because socket paths are limited to 108 bytes."""
        return LOCAL_CLUSTERS / self.id

    @property
    def starter_cgroup(self) -> str:
        """The cgroup of the startup commands, which can outlive an interrupted `up`."""
        return f"{self.cgroup}/starter"

    @property
    def cgroup(self) -> str:
        """The name of the cluster's cgroup, in every hierarchy."""
        return f"fauna-local-{self.id}"

    @property
    def bridge(self) -> str:
        return f"fl{self.id}"

    @property
    def network(self) -> IPv4Network:
        """The network that contains all machines, pods and Services."""
        return IPv4Network(f"10.{self.octet}.0.0/16")

    @property
    def gateway(self) -> IPv4Address:
        """The host's address on the bridge."""
        return IPv4Address(f"10.{self.octet}.0.1")

    @property
    def pods(self) -> IPv4Network:
        return IPv4Network(f"10.{self.octet}.64.0/18")

    @property
    def services(self) -> IPv4Network:
        return IPv4Network(f"10.{self.octet}.128.0/18")

    @property
    def api(self) -> str:
        return f"https://{self.address(CONTROL)}:{API_PORT}"

    @property
    def node_names(self) -> tuple[str, ...]:
        return tuple(f"node-{number}" for number in range(1, self.nodes + 1))

    def address(self, machine: str) -> IPv4Address:
        """The address of a machine on the bridge."""
        host = 2 if machine == CONTROL else 10 + number_of(machine)
        return IPv4Address(f"10.{self.octet}.0.{host}")

    def pods_of(self, node: str) -> IPv4Network:
        """The addresses of the pods of one node."""
        return IPv4Network(f"10.{self.octet}.{64 + number_of(node)}.0/24")

    def veth(self, machine: str) -> str:
        """Return the name of the bridge's end of a machine's veth pair."""
        return f"{self.bridge}-{'c' if machine == CONTROL else number_of(machine)}"


def number_of(node: str) -> int:
    """The number in a node's name.

    >>> number_of("node-3")
    3
    """
    return int(node.removeprefix("node-"))


def free_octet(taken: list[IPv4Network], first: int) -> int | None:
    """Return the first x, starting at `first`, for which 10.x.0.0/16 is unused, or None."""
    candidates = [OCTETS[(first + step) % len(OCTETS)] for step in range(len(OCTETS))]
    for octet in candidates:
        network = IPv4Network(f"10.{octet}.0.0/16")
        if not any(network.overlaps(other) for other in taken):
            return octet
    return None
