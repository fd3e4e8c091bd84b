"""What outlives a resigned leader, a closed connection and an ended copy on a real member.

A member collects its old objects only after millions of allocations. An object that is left in a
reference cycle therefore keeps its buffers for a long time, outside the memory budget.
"""

import json
import signal
import socket
from contextlib import closing, suppress
from pathlib import Path

import httpx
import pytest

from integration.disk.test_small_volumes import BLOB, query
from support.fql.workers import ZERO_IN_WORKER
from support.process import survivors
from support.process.cluster import (
    SECRET,
    TIMEOUT_S,
    Cluster,
    MemberProcess,
    WaitTimeout,
    client_context,
    cluster,
    wait_until,
)
from support.process.short_log import STALL_VARIABLE

pytestmark = pytest.mark.process
INSERT = "Set.sequence(0, 4).forEach(_ => Item.create({ b: b }))"
LONG_WRITE = ZERO_IN_WORKER + "; Set.sequence(0, 1100).forEach(n => Item.create({ n: n }))"
ENDLESS = "Set.sequence(0, 1000000000).where(n => n < 0).count()"
CREATE_INDEXED = (
    "Collection.create({ name: 'Item', indexes: { byN: { terms: [{ field: 'n' }] } } })"
)
GAUGES = (
    *("connections", "requests_in_flight", "queries_pending", 'memory_used_bytes{share="clients"}'),
    *("streams", "live_sessions", "live_subscriptions", "live_memory_bytes"),
)
OF_A_TERM = {"Leader", "LeaderTip", "Proposals", "Reservations", "IndexBuilder"}
# The classes whose instances belong to one term, one client connection or one copy.
SHORT_LIVED = {
    *OF_A_TERM,
    *("Call", "Runtime", "QueryView", "LmdbReader"),
    *("Http1", "Http2", "PacedTransport", "HttpRequest", "Stream", "LiveRequest"),
    *("Transfer", "BlockRead", "Block", "Receiver", "OutgoingSnapshot"),
}
# These hold no buffers. The errors of a peer connection keep its link, and a type check its limit.
MAY_BE_IN_CYCLES = {"_OutboundLink", "FrameQueue", "TimeLimit"}


def use_connections(member: MemberProcess, *, is_http2: bool) -> None:
    """Send each kind of request, and leave the streaming ones in the middle of their response."""
    with httpx.Client(
        base_url=member.address.endpoint,
        headers={"authorization": f"Bearer {SECRET}"},
        http1=not is_http2,
        http2=is_http2,
        timeout=TIMEOUT_S,
        trust_env=False,
    ) as client:
        for text in ("Item.create({ b: b })", "abort(b)", "1 +", "Item.firstWhere(.n == 1)"):
            client.post("/query/1", json={"query": text, "arguments": {"b": BLOB}})
        client.post("/query/1", content=BLOB)
        client.post("/query/1", json={"query": "1"}, headers={"authorization": "Bearer wrong"})
        source = {"token": member.query("Item.all().eventSource()").data}
        client.post("/feed/1", json=source)
        queries = [{"id": "a", "query": "Item.all().count()"}, {"id": "b", "query": "abort(1)"}]
        for path, body in (("/stream/1", source), ("/live/1", {"subscriptions": queries})):
            with client.stream("POST", path, json=body) as response:
                lines = response.iter_lines()
                next(lines)
                assert member.query("Item.create({}).id").data
                next(lines)


def abandon_upload(member: MemberProcess) -> None:
    head = f"POST /query/1 HTTP/1.1\r\nauthorization: Bearer {SECRET}\r\ncontent-length: 999999"
    address = member.address.host, member.address.client_port
    with closing(socket.create_connection(address, TIMEOUT_S)) as connection:
        connection.sendall(f"{head}\r\n\r\n{BLOB}".encode())


def download_backups(member: MemberProcess) -> None:
    """Download one snapshot completely, and abandon another."""
    assert 200 == member.admin("/snapshot?fresh=true").status
    context = client_context(member.operator_tls)
    with (
        httpx.Client(verify=context, timeout=TIMEOUT_S, trust_env=False) as client,
        client.stream("GET", f"{member.address.admin_endpoint}/snapshot") as response,
    ):
        next(response.iter_raw())


def assert_nothing_survives(member: MemberProcess, names: set[str] = SHORT_LIVED) -> None:
    """Wait until no short-lived object is reachable, and check that none was left in a cycle."""
    path = Path(member.environment[survivors.REPORT_VARIABLE])
    unreachable, reachable = set[str](), set[str]()

    def is_released() -> bool:
        path.unlink(missing_ok=True)
        member.signal(signal.SIGUSR1)
        wait_until(path.exists, "the member has reported its objects")
        report = json.loads(path.read_text())
        unreachable.update(report["unreachable"])
        reachable.clear()
        reachable.update(names.intersection(report["reachable"]))
        return not reachable

    with suppress(WaitTimeout):
        wait_until(is_released, "the objects are released")
    assert set() == reachable
    assert set() == unreachable - MAY_BE_IN_CYCLES


def held_resources(member: MemberProcess) -> dict[str, float]:
    """Return the gauges of what clients hold, and the number of the member's descriptors."""
    assert member.process is not None
    process, targets = Path(f"/proc/{member.process.pid}"), []
    for link in (process / "fd").iterdir():
        with suppress(FileNotFoundError):
            targets.append(str(link.readlink()))
    lines = (process / "net/unix").read_text().splitlines()
    to_workers = {f"socket:[{line.split()[6]}]" for line in lines}
    # The member opens files of its log at any time, and starts workers on demand.
    count = sum("/wal/" not in each and each not in to_workers for each in targets)
    return {"descriptors": count} | {name: member.metric(f"faunadb_{name}") for name in GAUGES}


def abandon_queries(member: MemberProcess) -> None:
    """Let one query in a worker time out, and disconnect from another."""
    assert 440 == member.query(ENDLESS, TIMEOUT_S, {"x-query-timeout-ms": "200"}).status
    body = json.dumps({"query": ENDLESS})
    head = (
        f"POST /query/1 HTTP/1.1\r\nauthorization: Bearer {SECRET}\r\ncontent-length: {len(body)}"
    )
    address = member.address.host, member.address.client_port
    with closing(socket.create_connection(address, TIMEOUT_S)) as connection:
        connection.sendall(f"{head}\r\nx-query-timeout-ms: 60000\r\n\r\n{body}".encode())
        wait_until(lambda: member.metric("faunadb_queries_pending"), "the query has arrived")


def test_clients_leave_no_descriptor_charge_or_subscription(tmp_path: Path) -> None:
    environment = {survivors.REPORT_VARIABLE: str(tmp_path / "report")}
    with cluster(1, programs={1: survivors.PROGRAM}, environments={1: environment}) as members:
        [member] = members.members
        assert member.query(CREATE_INDEXED, TIMEOUT_S).data
        limits = held_resources(member)

        def excess() -> dict[str, float]:
            return {name: n for name, n in held_resources(member).items() if n > limits[name]}

        for is_http2 in (False, True):
            use_connections(member, is_http2=is_http2)
        abandon_upload(member)
        abandon_queries(member)
        download_backups(member)

        # A second measurement right after the wait could count the connection of the first.
        try:
            wait_until(lambda: not excess(), "the resources are released")
        except WaitTimeout:
            pytest.fail(f"the member holds {excess()}, and began with {limits}")
        assert_nothing_survives(member, SHORT_LIVED - OF_A_TERM)


@pytest.mark.extended
def test_nothing_outlives_a_term_a_connection_or_a_copy(tmp_path: Path) -> None:
    (stall := tmp_path / "stall").touch()
    programs = dict.fromkeys((1, 2), survivors.PROGRAM)
    environment = {survivors.REPORT_VARIABLE: str(tmp_path / "report"), STALL_VARIABLE: str(stall)}
    environments = dict.fromkeys((1, 2), environment)
    with cluster(2, formed=False, programs=programs, environments=environments) as members:
        old, new = members.members
        Cluster([old], members.folder, members.cluster_id).form()
        assert old.query("Collection.create({ name: 'Item' }).name", TIMEOUT_S).data
        assert {200} == {query(old, INSERT, b=BLOB).status for _ in range(12)}
        wait_until(new.status, "the new member responds")

        members.change_membership("add_learner", lambda _: {"id": 2, "name": new.address.name})
        wait_until(stall.read_text, "the snapshot has stalled")
        new.kill()
        stall.unlink()
        old.wait_for_log(" snapshot_send_failed ")
        new.start()
        members.add_voters([new])
        new.wait_for_log(" snapshot_installed ")
        assert_nothing_survives(new)

        members.move_leadership(old)
        assert 200 == query(old, LONG_WRITE).status
        for is_http2 in (False, True):
            use_connections(old, is_http2=is_http2)
        abandon_upload(old)
        download_backups(old)
        new.signal(signal.SIGSTOP)
        assert 200 != old.query(LONG_WRITE, TIMEOUT_S, {"x-query-timeout-ms": "3000"}).status
        wait_until(lambda: old.status().get("role", "leader") != "leader", "the leader resigns")
        assert_nothing_survives(old)
