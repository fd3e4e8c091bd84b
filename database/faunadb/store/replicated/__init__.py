"""The records that follow the Raft log: metadata, request IDs and the leader's overlay."""
