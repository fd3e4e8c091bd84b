"""The sizes of the clusters that `make run` and the tests start."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Size:
    """The resources that one use of a cluster needs."""

    nodes: int  # without the control plane
    node_ports: int  # the NodePort Services that this machine reaches at the same time


RUN = Size(nodes=3, node_ports=1)
GATE = Size(nodes=5, node_ports=16)  # `make test` scales to five members, each on its own node.
FULL = Size(nodes=6, node_ports=64)  # Replacing one of five members needs a spare node.
