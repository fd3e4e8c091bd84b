"""Bulk data on links of 20 Mbit/s causes no election (safety rule M18).

Note: a busy machine can stall a member for long enough to cause an election. A case is therefore
repeated if it fails while a member logs such a stall. A member that lets heartbeats wait behind
bulk data fails every attempt.
"""

import contextlib
import json
import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

import pytest

from support.process.cluster import Cluster, MemberProcess, WaitTimeout, cluster, wait_until
from support.process.markers import needs_root
from support.process.networks import Network, network
from support.texts import incompressible_text

pytestmark = [pytest.mark.process, needs_root]
RATE = "20mbit"
TIMEOUT_S = 110
KB = 1000
LARGEST_KB = 16_600  # the limit is 16 MiB for a transaction with its keys, and for a response
LARGEST_REQUEST_KB = 8_200  # the limit is 8 MiB
ATTEMPTS = 5
STALL_S = 0.15  # the part of the election timeout that heartbeats on such a link leave unused


class Link(NamedTuple):
    """Where a link is limited, and the queue and burst of its token bucket."""

    is_inbound: bool
    queue: str
    burst: str


LINKS = {
    "sender": Link(is_inbound=False, queue="400ms", burst="16kb"),
    "sender with a short queue": Link(is_inbound=False, queue="20ms", burst="32kb"),
    "router with a long queue": Link(is_inbound=True, queue="5s", burst="1mb"),
}


@contextlib.contextmanager
def members_on_network(count: int, *, formed: bool = True) -> Iterator[tuple[Cluster, Network]]:
    with (
        network(count) as net,
        cluster(
            count, formed=formed, member_addresses=net.member_addresses, programs=net.programs
        ) as members,
    ):
        yield members, net


def create_collection(members: Cluster) -> None:
    query = 'Collection.byName("Big") ?? Collection.create({ name: "Big" })'
    wait_until(lambda: members.leader().query(query).status == 200, "the collection exists")


def limit(net: Network, link: Link) -> None:
    apply = net.limit_inbound_bandwidth if link.is_inbound else net.limit_bandwidth
    for address in net.member_addresses:
        apply(address.id, RATE, link.queue, link.burst)


def write(member: MemberProcess, entry_kb: int, request_kb: int = 0, response_kb: int = 0) -> int:
    """Run a write with about the given sizes of entry, request and response. Return its status."""
    query = (
        f"Set.sequence(0, {entry_kb // 100}).forEach(i => Big.create({{ b: b }}))\n"
        f"Array.sequence(0, {response_kb // 100}).map(i => b)"
    )
    arguments = {"b": incompressible_text(100 * KB), "unused": "u" * request_kb * KB}
    body = json.dumps({"query": query, "arguments": arguments}).encode()
    return member.post(body, TIMEOUT_S + 5, {"x-query-timeout-ms": str(TIMEOUT_S * 1000)}).status


def term(members: Cluster) -> int:
    return int(wait_until(lambda: members.leader().status().get("term"), "a leader responds"))


def long_stall_count(members: Cluster) -> int:
    logs = "".join(member.log.read_text() for member in members.members)
    durations = re.findall(r"(?:wal_fsync_s|event_loop_delay_s)=([\d.]+)", logs)
    return sum(float(duration) >= STALL_S for duration in durations)


def assert_succeeds_without_election(members: Cluster, run: Callable[[], int]) -> None:
    for _ in range(ATTEMPTS):
        stall_count, first_term = long_stall_count(members), term(members)
        status = run()
        members.wait_for_catch_up()
        new_terms = term(members) - first_term
        if (status, new_terms) == (200, 0):
            return
        with contextlib.suppress(WaitTimeout):  # stalls are logged at most every 5 s
            wait_until(partial(has_stalled, members, stall_count), "a stall is logged", 6)
        if not has_stalled(members, stall_count):
            break
    pytest.fail(f"the write returned {status} after {new_terms} elections")


def has_stalled(members: Cluster, earlier_count: int) -> bool:
    return long_stall_count(members) > earlier_count


def test_large_write_through_a_follower_causes_no_election() -> None:
    """The request, the entry and the response each occupy a link for most of a second or more."""
    with members_on_network(3) as (members, net):
        create_collection(members)
        limit(net, LINKS["sender"])
        assert_succeeds_without_election(
            members, lambda: write(members.followers()[0], 2000, 2000, 2000)
        )


@pytest.mark.extended
@pytest.mark.alone
@pytest.mark.parametrize("link", LINKS)
def test_largest_write_through_any_member_causes_no_election(link: str) -> None:
    with members_on_network(3) as (members, net):
        create_collection(members)
        limit(net, LINKS[link])
        for run in (
            lambda: write(members.leader(), LARGEST_KB),
            lambda: write(members.followers()[0], LARGEST_KB, request_kb=LARGEST_REQUEST_KB),
            lambda: write(members.followers()[-1], 100, response_kb=LARGEST_KB),
        ):
            assert_succeeds_without_election(members, run)


def events(member: MemberProcess, name: str) -> list[dict[str, str]]:
    lines = re.findall(rf" {name} (.*)", member.log.read_text())
    return [dict(re.findall(r"(\w+)=(\S+)", line)) for line in lines]


@pytest.mark.extended
@pytest.mark.alone
@pytest.mark.parametrize("link", LINKS)
def test_snapshot_transfer_causes_no_election_and_is_logged(link: str) -> None:
    """The leader needs the heartbeats of its only follower, which share the link."""
    with members_on_network(3, formed=False) as (members, net):
        first, second, learner = members.members
        wait_until(first.status, "the first member responds")
        body = {"cluster_id": members.cluster_id, "incarnation": 1}
        assert 200 == first.admin("/cluster/init", body).status
        members.add_voters([second])
        members.enable_writes(2)
        create_collection(members)
        for _ in range(36):  # more than the log keeps in memory
            wait_until(lambda: write(members.leader(), 1000) == 200, "the write succeeds")
        limit(net, LINKS[link])
        stall_count, first_term = long_stall_count(members), term(members)
        added = {"id": learner.address.id, "name": learner.address.name}
        members.change_membership("add_learner", lambda _: added)
        installed = wait_until(partial(events, learner, "snapshot_installed"), "installed", 120)[0]
        sender = members[int(installed["peer"])]
        sent = wait_until(partial(events, sender, "snapshot_sent"), "the transfer is logged")[0]
        received = events(learner, "snapshot_received")[0]

        assert first_term == term(members) or has_stalled(members, stall_count)
    assert "3" == sent["peer"]
    assert installed["peer"] == received["peer"]
    assert sent["index"] == received["index"] == installed["index"]
    assert sent["bytes"] == received["bytes"] == installed["bytes"]
    assert int(sent["bytes"]) > 30_000 * KB
    assert float(sent["duration_s"]) > 0
