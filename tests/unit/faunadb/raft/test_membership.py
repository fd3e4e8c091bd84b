"""Tests for Raft configurations and the transitions between them."""

from itertools import product

import pytest

from faunadb.raft.entries import NO_ENTRY, Configuration, EntryId, Index, MemberId, Peer, Term
from faunadb.raft.membership import (
    EMPTY_CONFIGURATION,
    MEMBERS_MAX,
    VOTERS_MAX,
    Membership,
    add_learner,
    leave_joint,
    promote,
    remove,
    swap,
)


def peer(member: int, nonce: bytes | None = None) -> Peer:
    return Peer(MemberId(member), f"m{member}", bytes([member]) * 16 if nonce is None else nonce)


def configuration(voters: int, learners: int = 0) -> Configuration:
    peers = [peer(n) for n in range(1, voters + learners + 1)]
    return Configuration(
        tuple(peers[:voters]), (), tuple(peers[voters:]), MemberId(voters + learners)
    )


def id_(index: int) -> EntryId:
    return EntryId(Term(1), Index(index))


def test_member_id_is_never_reused() -> None:
    added = add_learner(configuration(2), peer(5))
    assert isinstance(added, Configuration)
    removed = remove(added, MemberId(5))

    assert isinstance(removed, Configuration)
    assert removed.highest_member_id == 5
    assert add_learner(removed, peer(5)) == (
        "member 5 cannot join: ids up to 5 are already allocated; use a higher id"
    )


def test_promotion_records_directory_nonce() -> None:
    """A learner that joined without a nonce gets it from the promotion and keeps its name."""
    joined = add_learner(configuration(2), peer(3, b""))
    assert isinstance(joined, Configuration)

    promoted = promote(joined, Peer(MemberId(3), "another name", b"x" * 16))

    assert isinstance(promoted, Configuration)
    assert Peer(MemberId(3), "m3", b"x" * 16) == promoted.peer(MemberId(3))
    assert not promoted.learners


@pytest.mark.parametrize(
    ("planned", "expected"),
    [
        (add_learner(configuration(3), peer(2)), "member 2 is already in the configuration"),
        (
            add_learner(configuration(3, MEMBERS_MAX - 3), peer(99)),
            "a cluster has at most 32 members",
        ),
        (promote(configuration(3), peer(9)), "member 9 is not a learner"),
        (promote(configuration(3), peer(2)), "member 2 is not a learner"),
        (
            promote(configuration(2, 1), peer(3, b"")),
            "the promotion of member 3 requires the nonce of its data directory",
        ),
        (
            promote(configuration(2, 1), peer(3, b"y" * 16)),
            "member 3 has a different data directory (nonce) than when it joined",
        ),
        (
            promote(configuration(VOTERS_MAX, 1), peer(VOTERS_MAX + 1)),
            "a cluster has at most 7 voters",
        ),
        (remove(configuration(3), MemberId(7)), "member 7 is not in the configuration"),
        (
            remove(configuration(1, 1), MemberId(1)),
            "member 1 is the last voter and cannot be removed",
        ),
        (swap(configuration(2), peer(3), MemberId(1)), "member 3 is not a learner"),
        (swap(configuration(2, 1), peer(3), MemberId(9)), "member 9 is not a voter"),
        (swap(configuration(2, 2), peer(3), MemberId(4)), "member 4 is not a voter"),
    ],
)
def test_invalid_change_returns_explanation(planned: Configuration | str, expected: str) -> None:
    assert expected == planned


def majorities(voters: tuple[Peer, ...]) -> list[set[int]]:
    ids: list[int] = [p.id for p in voters]
    subsets = [
        {i for i, bit in zip(ids, bits, strict=True) if bit}
        for bits in product([0, 1], repeat=len(ids))
    ]
    return [group for group in subsets if len(group) > len(ids) // 2]


def quorums(config: Configuration) -> list[set[int]]:
    groups = [config.voters, *([config.voters_outgoing] if config.voters_outgoing else [])]
    return [set.union(*parts) for parts in product(*(majorities(group) for group in groups))]


@pytest.mark.parametrize("voters", [1, 2, 3, 4, 5])
def test_every_change_keeps_quorums_overlapping(voters: int) -> None:
    """Every quorum before a change intersects every quorum after it, at each step of a swap."""
    current = configuration(voters, 1)
    learner = peer(voters + 1)
    swapped = swap(current, learner, MemberId(1))
    assert isinstance(swapped, Configuration)
    steps = [
        (current, promote(current, learner)),
        (current, remove(current, learner.id)),
        (current, swapped),
        (swapped, leave_joint(swapped)),
    ]
    if voters > 1:
        steps.append((current, remove(current, MemberId(1))))
    for before, after in steps:
        assert isinstance(after, Configuration)
        assert all(a & b for a in quorums(before) for b in quorums(after))


def test_swap_ends_without_outgoing_member() -> None:
    """In the joint configuration both groups count, and the learner is already a voter."""
    joint = swap(configuration(3, 1), peer(4), MemberId(2))
    assert isinstance(joint, Configuration)

    assert (1, 3, 4) == tuple(p.id for p in joint.voters)
    assert (1, 2, 3) == tuple(p.id for p in joint.voters_outgoing)
    assert (1, 3, 4) == tuple(p.id for p in leave_joint(joint).all_peers())


def test_truncated_configuration_is_rolled_back() -> None:
    """The previous configuration takes effect again (canonical/raft #323)."""
    membership = Membership(id_(1), configuration(3))
    membership.append(id_(5), configuration(3, 1))
    assert membership.pending

    assert not membership.truncate(6)
    assert membership.truncate(5)

    assert (id_(1), configuration(3)) == (membership.id, membership.current)
    assert not membership.pending


def test_committed_configuration_follows_commit_index() -> None:
    """Compare-and-set uses the newest committed configuration, not the one in effect."""
    membership = Membership(NO_ENTRY, EMPTY_CONFIGURATION)
    for index, size in ((1, 1), (4, 2), (6, 3)):
        membership.append(id_(index), configuration(size))

    assert not membership.commit(Index(0))
    assert membership.commit(Index(5))
    assert (id_(4), configuration(2)) == membership.committed
    assert membership.pending
    assert membership.may_lead(MemberId(3))


def test_removed_voter_may_lead_until_removal_commits() -> None:
    """The other members may need entries that only it has (dissertation 4.2.2)."""
    membership = Membership(id_(1), configuration(2))
    without = remove(configuration(2), MemberId(1))
    assert isinstance(without, Configuration)
    membership.append(id_(2), without)

    assert not membership.is_voter(MemberId(1))
    assert membership.may_lead(MemberId(1))
    membership.commit(Index(2))
    assert not membership.may_lead(MemberId(1))
