"""Tests that a stopping member hands its clients over, and that members work over IPv6."""

import contextlib
import http.client
import json
import signal
import socket
from functools import partial

import pytest

from support.process.cluster import (
    CONNECTION_ERRORS,
    SECRET,
    Cluster,
    MemberAddress,
    MemberProcess,
    cluster,
    free_addresses,
    wait_until,
)
from support.process.driver_load import driver_load
from support.process.service import service

pytestmark = pytest.mark.process

SETTINGS = ("--shutdown-delay=4", "--shutdown-timeout=15", "--log-format=json")


def is_ready(member: MemberProcess) -> bool:
    with contextlib.suppress(*CONNECTION_ERRORS):
        return member.admin("/readyz").status == 200
    return False


def documents(member: MemberProcess) -> int:
    return int(member.query("T.all().count()").data)


def await_writes(members: Cluster, count: int = 100) -> None:
    member = members.alive[-1]
    before = documents(member)
    wait_until(lambda: documents(member) > before + count, "more writes")


def test_official_drivers_lose_no_query_when_members_stop_or_are_removed() -> None:
    """The first member to stop is the leader. Every write is applied exactly once."""
    with cluster(3, arguments=SETTINGS) as members:
        leader = members.leader()
        second, third = (member for member in members.members if member is not leader)
        leader.query('Collection.create({ name: "T" })')
        with (
            service(leader) as proxy,
            driver_load(f"http://127.0.0.1:{proxy.port}", SECRET, "T.create({}).id") as results,
        ):
            await_writes(members)
            proxy.targets = [
                second
            ]  # first, so that the test does not race with the shutdown delay
            leader.signal(signal.SIGTERM)
            wait_until(lambda: not is_ready(leader), "the readiness probe to fail")
            assert 0 == leader.exit_code()

            leader.start()
            wait_until(lambda: is_ready(leader), "the restarted member")
            if members.leader() is second:
                second.admin("/cluster/transfer", {"to": third.address.id})
            proxy.targets = [third]
            second.admin("/cluster/drain", {})
            assert not is_ready(second)
            wait_until(lambda: second.status()["drain"] == "drained", "the drain")
            members.change_membership("remove", lambda _: {"id": second.address.id})
            second.kill()
            await_writes(members)

        assert [] == results["python"].errors
        assert [] == results["javascript"].errors
        assert all(each.succeeded for each in results.values())
        assert sum(each.succeeded for each in results.values()) == documents(third)
        assert {1, 2, 3} == proxy.busy


def test_member_listens_on_ipv6_and_applies_its_settings() -> None:
    (free,) = free_addresses(1)
    ports = (free.client_port, free.admin_port, free.peer_port)
    listen = [
        f"--{name}-listen=:{port}"
        for name, port in zip(("api", "admin", "peer"), ports, strict=True)
    ]
    settings = ("--log-level=error", "--log-format=json", "--query-timeout=1")
    caches = ("--query-cache-entries=0", "--change-cache-keys=0")
    with cluster(1, member_addresses=[free], arguments=(*listen, *settings, *caches)) as members:
        (member,) = members.members
        for port in ports:
            socket.create_connection(("::1", port)).close()
        connection = http.client.HTTPConnection("::1", free.client_port)
        with contextlib.closing(connection):
            body = json.dumps({"query": "1 + 1"})
            connection.request("POST", "/query/1", body, {"authorization": f"Bearer {SECRET}"})
            assert 2 == json.load(connection.getresponse())["data"]

        slow = "Set.sequence(0, 100000).map(a => Set.sequence(a, 100000).count()).sum()"
        assert "time_out" == member.query(slow).body["error"]["code"]
        assert '"level": "info"' not in member.log.read_text()


@pytest.mark.extended
def test_members_named_by_ipv6_addresses_replicate() -> None:
    with contextlib.ExitStack() as stack:
        listen = partial(socket.create_server, ("::1", 0), family=socket.AF_INET6)
        ports = [stack.enter_context(listen()).getsockname()[1] for _ in range(9)]
    addresses = [MemberAddress(n + 1, "::1", *ports[3 * n : 3 * n + 3]) for n in range(3)]

    with cluster(3, member_addresses=addresses) as members:
        members.leader().query('Collection.create({ name: "T" })')

        assert [0, 0, 0] == [documents(member) for member in members.members]
