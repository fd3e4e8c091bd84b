"""One cluster member: Raft, the applied state and query execution, combined.

`member` is the entry point. It is synchronous so that the simulator can run it, and `driver` runs
it on an asyncio event loop. A query enters through `routing`. A write is evaluated by `leader`
against the `tip`, and a read is evaluated against the `applied_state`.
"""
