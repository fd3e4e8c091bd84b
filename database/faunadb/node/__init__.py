"""One cluster member: Raft, the applied state and query execution, combined.

`member` is the entry point. It is synchronous so that the simulator can run it, and `driver` runs
it on an asyncio event loop. A query enters through `routing`. A write is evaluated in `leader`, and
a read in `state`. `coordinator` runs the cluster-wide policies of `cluster`.
"""
