"""One cluster member: it combines Raft, the applied state and query execution.

`member` is synchronous so that the simulator can run it. `driver` runs it on an event loop.
"""
