"""Cluster-wide policies outside Raft: the clock, disk-space admission, feature levels, snapshot
scheduling and linearizable reads.

These classes return values and perform no I/O.
"""
