"""Test harness for `faunadb.node`: in-memory members on a network that the test controls."""

from support.node.cluster import Cluster, Host, ManualWorkers

__all__ = ["Cluster", "Host", "ManualWorkers"]
