"""Cluster-wide policies outside Raft.

These are the cluster clock, disk-space admission, feature levels and compaction scheduling. Each
class owns the state of one policy and returns its decisions as values. `Coordinator` sends the
resulting messages.
"""
