"""The host network of a local cluster: one bridge, and routes to each node's pods.

The host forwards no packets, so no sysctl is changed. Its iptables are modified only if they filter
bridged traffic, and then only by adding one chain and a FORWARD rule that jumps to it. No rule is
flushed and no policy is changed.

Note: listing iptables rules can create empty tables, so check the bridge sysctl first.
"""

import contextlib
import json
from ipaddress import IPv4Network, ip_network
from pathlib import Path

from devcluster.commands import run, succeeds
from devcluster.failures import CommandFailed
from devcluster.providers.local.layout import Layout

BRIDGE_FILTER = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")
COMMENT = ("-m", "comment", "--comment", "fauna-local: packets of the test cluster")


def taken_networks() -> list[IPv4Network]:
    """Return every IPv4 network for which the host has an address or a non-default route."""
    routes = json.loads(run("ip", "-4", "-json", "route", "show", "table", "all"))
    networks = [route["dst"] for route in routes if route["dst"] != "default"]
    for link in json.loads(run("ip", "-4", "-json", "address")):
        networks += [f"{each['local']}/{each['prefixlen']}" for each in link["addr_info"]]
    found = [ip_network(each, strict=False) for each in networks]
    return [each for each in found if isinstance(each, IPv4Network)]


def build_bridge(layout: Layout) -> None:
    """Create the bridge and the host's routes to the pods and Services."""
    if not Path("/sys/class/net", layout.bridge).exists():
        run("ip", "link", "add", layout.bridge, "type", "bridge")
        run("ip", "address", "add", f"{layout.gateway}/24", "dev", layout.bridge)
    run("ip", "link", "set", layout.bridge, "up")
    routes = {layout.pods_of(node): node for node in layout.node_names}
    routes[layout.services] = layout.node_names[0]
    for network, node in routes.items():
        run("ip", "route", "replace", str(network), "via", str(layout.address(node)))


def remove_bridge(layout: Layout) -> None:
    """Remove the bridge with its veth links and routes."""
    for link in Path("/sys/class/net").glob(f"{layout.bridge}-*"):
        with contextlib.suppress(CommandFailed):  # it may go by itself at this moment
            run("ip", "link", "delete", link.name)
    if Path("/sys/class/net", layout.bridge).exists():
        run("ip", "link", "delete", layout.bridge)


def firewall_needed() -> bool:
    """Whether this machine's iptables see packets of the bridge and might drop them."""
    if not BRIDGE_FILTER.exists() or BRIDGE_FILTER.read_text().strip() != "1":
        return False
    return ["-P FORWARD ACCEPT"] != run("iptables", "-w", "-S", "FORWARD").split("\n")[:-1]


def chain(layout: Layout) -> str:
    return f"FAUNA-{layout.id}"


def open_firewall(layout: Layout) -> None:
    """Allow traffic between the ports of the bridge, ahead of the host's other rules."""
    name = chain(layout)
    between = ("-i", layout.bridge, "-o", layout.bridge, *COMMENT)
    run("iptables", "-w", "-N", name)
    run("iptables", "-w", "-A", name, *between, "-j", "ACCEPT")
    run("iptables", "-w", "-I", "FORWARD", *between, "-j", name)


def close_firewall(layout: Layout) -> None:
    """Remove our chain and the one rule that led to it."""
    name = chain(layout)
    between = ("-i", layout.bridge, "-o", layout.bridge, *COMMENT)
    while succeeds("iptables", "-w", "-D", "FORWARD", *between, "-j", name):
        pass
    if succeeds("iptables", "-w", "-S", name):
        while succeeds("iptables", "-w", "-D", name, "1"):
            pass
        run("iptables", "-w", "-X", name)
