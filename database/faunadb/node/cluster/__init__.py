"""Cluster-wide policies outside Raft.

These are the cluster clock, disk-space admission, feature levels, snapshot scheduling and
linearizable reads. Each class owns the state of one policy and returns its decisions as values.
`Member` sends the resulting messages.
"""
