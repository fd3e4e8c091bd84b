"""Streamed snapshots: copies of a live state for a peer, a backup or a compaction.

`docs/internals/storage-design.md` describes the method, and safety rule 30 in
`docs/internals/safety.md` lists the tests. The sender and the receiver use no thread, clock or
network, so the simulator runs them too.
"""
