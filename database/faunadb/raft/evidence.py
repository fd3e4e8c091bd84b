"""The errors for messages that prove that durable data has been lost.

Raft assumes that a disk keeps what it has synced. Restoring a disk snapshot breaks that assumption,
and only a peer can notice it (safety rule 22 in `docs/internals/safety.md`).

Note: the operator deletes the volume of a member that exits with `rolled-back`. That reason needs
evidence against this member's own volume, which no delayed or repeated message can produce.
"""

from faunadb.errors import Corrupt


def rolled_back(leader: int, index: int) -> Corrupt:
    """Return the error for a member that lacks an entry that it has acknowledged to `leader`."""
    return Corrupt(
        "rolled-back",
        f"this member has acknowledged entry {index} to member {leader}, but its log does not "
        "contain that entry. Its volume was rolled back or has lost synced writes. Replace the "
        "member.",
    )


def conflicting_log(observation: str) -> Corrupt:
    """Return the error for two members that contradict each other. Either may be intact."""
    return Corrupt(
        "conflicting-log",
        f"{observation}. The volumes of one or more members were rolled back or copied. Keep all "
        "volumes, and restore a backup or recover from the member with the right data.",
    )
