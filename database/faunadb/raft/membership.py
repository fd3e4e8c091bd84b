"""Cluster membership: the configurations in the log and the changes between them.

A configuration takes effect as soon as its entry is appended, even before it commits (dissertation
4.1). A member therefore keeps the uncommitted configurations, and falls back to the previous one
when an entry is truncated.

A simple change adds or removes at most one voter, so the old and new majorities overlap. A swap
changes two voters and goes through a joint configuration (dissertation 4.3), which the leader
leaves automatically once it has committed.

Each change is a function that returns the next configuration or an error message for the
administrator. `leader.py` decides whether a change may start.

Note: member IDs are never reused. `highest_member_id` does not decrease when a member is removed.
"""

from typing import NamedTuple

from faunadb.raft.entries import (
    NO_ENTRY,
    Configuration,
    EntryId,
    Index,
    MemberId,
    Peer,
)

VOTERS_MAX = 7  # More voters would make every write wait for more disks, for little benefit.
# Voters and learners: 31 members plus one replacement. Each one costs the leader a replication
# stream.
MEMBERS_MAX = 32
NONCE_BYTES = 16

EMPTY_CONFIGURATION = Configuration(voters=())


class ConfigurationEntry(NamedTuple):
    """A configuration and the ID of the log entry that holds it."""

    id: EntryId
    value: Configuration


class Membership:
    """The last committed configuration and the uncommitted ones after it.

    - `id` and `current` are the entry ID and value of the latest configuration, which is in effect.
    - `voters`, `outgoing` and `member_ids` are the IDs of its voters, outgoing voters and members.
    - `nonces` maps each member to the nonce of its data directory.
    """

    def __init__(self, id_: EntryId, configuration: Configuration) -> None:
        self._history = [ConfigurationEntry(id_, configuration)]
        self._refresh()

    def _refresh(self) -> None:
        """Precompute the lookups that every message needs from the latest configuration."""
        self.id, self.current = self._history[-1]
        self.voters = frozenset(peer.id for peer in self.current.voters)
        self.outgoing = frozenset(peer.id for peer in self.current.voters_outgoing)
        self.nonces = {peer.id: peer.nonce for peer in self.current.all_peers()}
        self.member_ids = frozenset(self.nonces)

    @property
    def latest(self) -> ConfigurationEntry:
        """The configuration that is in effect, which may be uncommitted."""
        return self._history[-1]

    @property
    def committed(self) -> ConfigurationEntry:
        """The latest configuration that is known to be committed."""
        return self._history[0]

    @property
    def pending(self) -> bool:
        """True if the latest configuration is not known to be committed."""
        return len(self._history) > 1

    def is_voter(self, member: MemberId) -> bool:
        return member in self.voters or member in self.outgoing

    def may_lead(self, member: MemberId) -> bool:
        """Return True if `member` is a voter in the committed configuration or in a later one.

        A leader that is removing itself must remain eligible until the removal commits, because it
        may be the only member with the latest entries (dissertation 4.2.2).
        """
        return any(configuration.is_voter(member) for _, configuration in self._history)

    def append(self, id_: EntryId, configuration: Configuration) -> None:
        """Make the configuration of a newly appended entry the current one."""
        assert id_.index > self.id.index or self.id == NO_ENTRY
        self._history.append(ConfigurationEntry(id_, configuration))
        self._refresh()

    def truncate(self, from_index: int) -> bool:
        """Drop the configurations from `from_index` on. Return True if there were any."""
        kept = [item for item in self._history if item[0].index < from_index]
        assert kept, "a committed configuration is never truncated"
        changed = len(kept) < len(self._history)
        if changed:
            self._history = kept
            self._refresh()
        return changed

    def commit(self, index: Index) -> bool:
        """Drop the configurations superseded at commit `index`. Return True if there were any."""
        if not self.pending:
            return False
        newest = max(
            (position for position, item in enumerate(self._history) if item[0].index <= index),
            default=0,
        )
        del self._history[:newest]
        return newest > 0

    def reset(self, id_: EntryId, configuration: Configuration) -> None:
        """Replace the history with the configuration of an installed snapshot."""
        self._history = [ConfigurationEntry(id_, configuration)]
        self._refresh()


# ---------------------------------------------------------------- changes


def add_learner(configuration: Configuration, peer: Peer) -> Configuration | str:
    """Add `peer` as a learner. Its nonce may be empty if it is not known yet."""
    if configuration.peer(peer.id) is not None:
        return f"member {peer.id} is already in the configuration"
    if peer.id <= configuration.highest_member_id:
        return (
            f"member {peer.id} cannot join: ids up to {configuration.highest_member_id} "
            "are already allocated; use a higher id"
        )
    if len(configuration.all_peers()) >= MEMBERS_MAX:
        return f"a cluster has at most {MEMBERS_MAX} members"
    return Configuration(
        voters=configuration.voters,
        learners=(*configuration.learners, peer),
        highest_member_id=peer.id,
    )


def promote(configuration: Configuration, peer: Peer) -> Configuration | str:
    """Promote a learner to voter, bound to the data directory identified by `peer.nonce`."""
    error = _check_promotion(configuration, peer)
    if error:
        return error
    if len(configuration.voters) >= VOTERS_MAX:
        return f"a cluster has at most {VOTERS_MAX} voters"
    return Configuration(
        voters=(*configuration.voters, _with_nonce(configuration, peer)),
        learners=tuple(p for p in configuration.learners if p.id != peer.id),
        highest_member_id=configuration.highest_member_id,
    )


def remove(configuration: Configuration, member: MemberId) -> Configuration | str:
    """Remove a voter or learner. The last voter cannot be removed."""
    if configuration.peer(member) is None:
        return f"member {member} is not in the configuration"
    voters = tuple(p for p in configuration.voters if p.id != member)
    if not voters:
        return f"member {member} is the last voter and cannot be removed"
    return Configuration(
        voters=voters,
        learners=tuple(p for p in configuration.learners if p.id != member),
        highest_member_id=configuration.highest_member_id,
    )


def swap(configuration: Configuration, peer: Peer, outgoing: MemberId) -> Configuration | str:
    """Return the joint configuration that promotes the learner `peer` and removes `outgoing`."""
    error = _check_promotion(configuration, peer)
    if error:
        return error
    if outgoing not in {p.id for p in configuration.voters}:
        return f"member {outgoing} is not a voter"
    remaining = tuple(p for p in configuration.voters if p.id != outgoing)
    return Configuration(
        voters=(*remaining, _with_nonce(configuration, peer)),
        voters_outgoing=configuration.voters,
        learners=tuple(p for p in configuration.learners if p.id != peer.id),
        highest_member_id=configuration.highest_member_id,
    )


def leave_joint(configuration: Configuration) -> Configuration:
    """Return the configuration that ends a joint change by dropping the outgoing voters."""
    assert configuration.voters_outgoing, "the configuration is not joint"
    return Configuration(
        voters=configuration.voters,
        learners=configuration.learners,
        highest_member_id=configuration.highest_member_id,
    )


def _check_promotion(configuration: Configuration, peer: Peer) -> str:
    known = next((p for p in configuration.learners if p.id == peer.id), None)
    if known is None:
        return f"member {peer.id} is not a learner"
    if len(peer.nonce) != NONCE_BYTES:
        return f"the promotion of member {peer.id} requires the nonce of its data directory"
    if known.nonce not in {b"", peer.nonce}:
        return f"member {peer.id} has a different data directory (nonce) than when it joined"
    return ""


def _with_nonce(configuration: Configuration, peer: Peer) -> Peer:
    known = configuration.peer(peer.id)
    assert known is not None
    return Peer(known.id, known.name, peer.nonce)
