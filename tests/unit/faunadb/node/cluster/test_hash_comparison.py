"""Tests of the verdict that a member derives from the state hashes of the others."""

from functools import partial
from itertools import product
from unittest.mock import Mock

import pytest

from faunadb.node.cluster.hash_comparison import POINTS_KEPT_MAX, REQUESTS_MAX, HashComparison
from faunadb.raft.entries import Configuration, Index, MemberId, Peer

OWN, AT = MemberId(1), Index(7)
# No report, or a hash and whether its member is confirmed. This member's own hash is b"a".
REPORTS = [None, *product((b"a", b"b", b"c"), (True, False))]


def configuration(voters: str, outgoing: str = "", learners: str = "") -> Configuration:
    """Return the configuration whose groups have the members with these digits."""
    groups = [
        tuple(Peer(MemberId(int(digit)), digit, digit.encode() * 16) for digit in group)
        for group in (voters, outgoing, learners)
    ]
    return Configuration(groups[0], groups[1], groups[2], MemberId(9))


@pytest.mark.parametrize(
    ("voters", "outgoing", "learners", "quorums"),
    [
        ("1", "", "23", []),
        ("12", "", "34", []),
        ("2", "", "134", []),
        ("23", "", "14", ["23"]),
        ("123", "", "4", ["23"]),
        ("1234", "", "", ["234"]),
        ("12345", "", "", ["234", "235", "245", "345"]),
        ("124", "123", "", ["234"]),
        ("234", "123", "", ["23"]),
    ],
)
def test_member_stops_exactly_if_a_confirmed_majority_agrees_on_another_hash(
    voters: str, outgoing: str, learners: str, quorums: list[str]
) -> None:
    """It is confirmed exactly if all voters have its hash."""
    members = configuration(voters, outgoing, learners)
    others = [peer.id for peer in members.all_peers() if peer.id != OWN]
    for reports in product(REPORTS, repeat=len(others)):
        confirmations: list[None] = []
        comparison = HashComparison(OWN, partial(confirmations.append, None))
        sent = {member: report for member, report in zip(others, reports, strict=True) if report}
        for member, (state_hash, is_confirmed) in sent.items():
            comparison.add(member, AT, state_hash, is_confirmed=is_confirmed)
        assert comparison.judge() is None, "this member has not applied the entry yet"
        comparison.add_own(AT, b"a", members)

        verdict = comparison.judge()

        assert (verdict is not None) == any(
            all(sent.get(MemberId(int(digit))) == (other, True) for digit in quorum)
            for quorum, other in product(quorums, (b"b", b"c"))
        )
        agreeing = {OWN, *(member for member in sent if sent[member][0] == b"a")}
        assert set(sent) - agreeing == comparison.differing
        assert bool(confirmations) == agreeing.issuperset(map(int, voters + outgoing))


def test_old_report_does_not_undo_a_later_comparison() -> None:
    comparison = HashComparison(OWN, Mock())
    for index, other in ((2, b"a"), (1, b"b")):
        comparison.add_own(Index(index), b"a", configuration("12"))
        comparison.add(MemberId(2), Index(index), other, is_confirmed=True)
        comparison.judge()

    assert set() == comparison.differing


@pytest.mark.parametrize("cause", ["replaced", "old"])
def test_forgotten_hash_gives_no_verdict(cause: str) -> None:
    comparison = HashComparison(OWN, Mock())
    comparison.add_own(AT, b"a", configuration("123"))
    if cause == "replaced":
        comparison.reset()
    for index in range(POINTS_KEPT_MAX if cause == "old" else 0):
        comparison.add_own(Index(AT + 1 + index), b"a", configuration("123"))
    for member in (2, 3):
        comparison.add(MemberId(member), AT, b"b", is_confirmed=True)

    assert comparison.judge() is None


def test_requests_end_although_a_voter_never_reports() -> None:
    comparison = HashComparison(OWN, Mock())

    assert REQUESTS_MAX == sum(comparison.take_request(tenth / 10) for tenth in range(600))
    comparison.reset()
    assert comparison.take_request(60.0)
