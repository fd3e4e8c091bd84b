"""For which writes has a majority of the voters room on its disks (SAFETY 21)?

A follower takes whatever its leader sends, so it is the leader that must refuse. One follower that
fills up ends and stops nobody; a majority that did would take the cluster with it.

Trap: the room of a voter that is silent is of no use, and yet silence alone is no full disk.
"""

from collections.abc import Collection, Mapping

from faunadb.raft.entries import Configuration, MemberId
from faunadb.raft.quorum import joint_value

FOR_NOTHING, FOR_DELETES, FOR_ALL = range(3)


def room_of_majority(
    configuration: Configuration, said: Mapping[MemberId, int], silent: Collection[MemberId]
) -> int:
    """Return one of `FOR_…`. Who said nothing has room; who is silent, the least that any has."""
    voters = [peer.id for peer in configuration.voters]
    outgoing = [peer.id for peer in configuration.voters_outgoing]
    rooms = {voter: said.get(voter, FOR_ALL) for voter in voters + outgoing}
    return joint_value(voters, outgoing, rooms | dict.fromkeys(silent, min(rooms.values())))
