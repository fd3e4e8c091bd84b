"""Tests of the archiver's log source against a real admin API server."""

import datetime as dt
import json
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import msgspec
import pytest

from faunadb.api.admin import AdminServer
from faunadb.api.ports import LogStream, SnapshotStream
from faunadb.backup.archive_format import Incarnation
from faunadb.backup.member_client import LogGone, MemberClient, MemberFailed
from faunadb.cli.dev_ca import write_dev_ca
from faunadb.model.role import Role
from faunadb.net.tls import server_context
from faunadb.node.admin.models import (
    AdminError,
    ClusterReport,
    ConfigurationReport,
    InitReport,
    InitRequest,
    MemberName,
    MembershipRequest,
    OpenRequest,
    PeerReport,
    TransferLeaderRequest,
)
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from faunadb.raft.records import encode_records

pytestmark = pytest.mark.anyio
CLUSTER, SALT = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607", "5a" * 16
SERVICE = "members.invalid"
EXAMPLES = Path(__file__).parents[3] / "contracts/admin_examples.json"
REPORT: dict[str, Any] = json.loads(EXAMPLES.read_text())["cluster leader"]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("ca")
    hosts = ["127.0.0.1", "127.0.0.2", SERVICE]
    write_dev_ca(folder / "tls", CLUSTER, {"m": hosts}, now=dt.datetime.now(dt.UTC))
    return folder / "tls"


def entries(first: int, last: int) -> list[Entry]:
    return [
        Entry.make(Term(1), Index(at), EntryKind.DATA, b"x" * 1000) for at in range(first, last + 1)
    ]


class FakeMember:
    """A fake `Administration` with a log. If `block` is set, it is sent in place of the log."""

    def __init__(self) -> None:
        self.commit, self.first = 40, 1
        self.archived: tuple[str, int] | None = None
        self.block: bytes | None = None
        self.error: AdminError | None = None
        self.report = {**REPORT, "cluster_id": CLUSTER, "incarnation": 3, "incarnation_salt": SALT}
        self.configuration: ConfigurationReport | None = None

    async def cluster(self) -> ClusterReport:
        report = msgspec.convert(self.report, ClusterReport)
        return msgspec.structs.replace(report, commit=self.commit, configuration=self.configuration)

    def record_archived(self, incarnation_salt: str, index: int) -> None:
        self.archived = incarnation_salt, index

    async def log(self, start: int) -> LogStream:
        if self.error is not None:
            raise self.error
        if start < self.first:
            raise AdminError("log_gone", "compacted", first=self.first)

        async def chunks() -> AsyncGenerator[bytes]:
            if self.block is not None:
                yield self.block
                return
            for at in range(start, self.commit + 1):
                yield encode_records(entries(at, at))

        return LogStream(3, SALT, self.commit, chunks())

    async def init(self, request: InitRequest) -> InitReport:
        raise AssertionError(request)

    async def open(self, request: OpenRequest) -> None:
        raise AssertionError(request)

    async def membership(self, request: MembershipRequest) -> ConfigurationReport:
        raise AssertionError(request)

    async def transfer(self, request: TransferLeaderRequest) -> MemberName:
        raise AssertionError(request)

    def drain(self) -> None:
        raise AssertionError

    async def snapshot(self, offset: int, digest: str | None, *, fresh: bool) -> SnapshotStream:
        raise AssertionError(offset, digest, fresh)

    def metrics(self) -> bytes:
        return b""

    def ready(self) -> str:
        return ""


Start = Callable[..., Any]


@pytest.fixture
async def start(tls: Path) -> AsyncIterator[Start]:
    """Provide a function that serves a member's admin API and returns the port."""
    async with AsyncExitStack() as stack:

        async def start_member(member: FakeMember, host: str = "127.0.0.1", port: int = 0) -> int:
            server = AdminServer(member, CLUSTER)
            context = server_context(tls / "m", anonymous=True)
            bound = await server.start(host, port, context)
            stack.push_async_callback(server.close)
            return bound

        yield start_member


async def test_log_is_read_in_batches(start: Start, tls: Path) -> None:
    """A batch has at least the requested size, if available, and names its incarnation."""
    member = FakeMember()
    address = f"127.0.0.1:{await start(member)}"
    async with MemberClient([address], tls / "backup", CLUSTER) as source:
        full = await source.read(address, 7, 1 << 30)
        partial = await source.read(address, 7, 5000)
        empty = await source.read(address, 41, 5000)

    assert (Incarnation(3, SALT), 40, entries(7, 40)) == tuple(full)
    assert 5 <= len(partial.entries)
    assert partial.entries == entries(7, 40)[: len(partial.entries)]
    assert (40, []) == (empty.last, empty.entries)


@pytest.mark.parametrize("position", [(SALT, 17), ("", 0)])
async def test_survey_reports_the_archived_index(
    start: Start, tls: Path, position: tuple[str, int]
) -> None:
    member = FakeMember()
    async with MemberClient(
        [f"127.0.0.1:{await start(member)}"], tls / "backup", CLUSTER
    ) as source:
        source.archived = lambda: position
        await source.survey()

    assert position == member.archived


async def test_entry_larger_than_the_batch_size_is_returned(start: Start, tls: Path) -> None:
    """Otherwise the archiver would request it forever and make no progress."""
    member = FakeMember()
    large = Entry.make(Term(1), Index(7), EntryKind.DATA, bytes(3_000_000))
    member.block = encode_records([large, *entries(8, 40)])
    address = f"127.0.0.1:{await start(member)}"
    async with MemberClient([address], tls / "backup", CLUSTER) as source:
        batch = await source.read(address, 7, 5000)

    assert [large] == batch.entries[:1]


async def test_read_failures_raise_log_gone_or_member_failed(start: Start, tls: Path) -> None:
    """Covers a compacted log, an invalid stream, an error response and a refused connection."""
    member = FakeMember()
    address = f"127.0.0.1:{await start(member)}"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        closed_address = f"127.0.0.1:{listener.getsockname()[1]}"
    async with MemberClient([address], tls / "backup", CLUSTER) as source:
        member.first = 30
        with pytest.raises(LogGone) as caught:
            await source.read(address, 7, 1 << 20)
        assert 30 == caught.value.first
        member.block = b"\xff" * 100
        with pytest.raises(MemberFailed, match="record"):
            await source.read(address, 30, 1 << 20)
        member.error = AdminError("waiting", "the directory is empty")
        with pytest.raises(MemberFailed, match="the directory is empty"):
            await source.read(address, 30, 1 << 20)
        with pytest.raises(MemberFailed):
            await source.read(closed_address, 30, 1 << 20)


@pytest.mark.needs_linux
async def test_leader_is_discovered_through_a_follower(start: Start, tls: Path) -> None:
    """The configured addresses may all be followers that are later replaced."""
    follower, leader = FakeMember(), FakeMember()
    port = await start(follower)
    assert port == await start(leader, "127.0.0.2", port)
    follower.report["leader"] = {"id": 2, "name": "127.0.0.2:7500"}
    async with MemberClient([f"127.0.0.1:{port}"], tls / "backup", CLUSTER) as source:
        first = await source.survey()
        second = await source.survey()

    assert [f"127.0.0.1:{port}"] == [status.address for status in first.members]
    both = [f"127.0.0.1:{port}", f"127.0.0.2:{port}"]
    assert both == [status.address for status in second.members]


@pytest.mark.needs_linux
async def test_members_are_learned_from_the_leader(start: Start, tls: Path) -> None:
    """The configuration has no admin ports, so all members are assumed to use the same one."""
    leader, other = FakeMember(), FakeMember()
    port = await start(leader)
    assert port == await start(other, "127.0.0.2", port)
    configuration = msgspec.convert(REPORT["configuration"], ConfigurationReport)
    peers = tuple(PeerReport(at, f"127.0.0.{at}:7500", None) for at in (1, 2, 3))
    leader.configuration = msgspec.structs.replace(
        configuration, voters=peers[:2], learners=peers[2:]
    )
    async with MemberClient(["127.0.0.1"], tls / "backup", CLUSTER) as source:
        first = await source.survey()
    async with MemberClient([f"127.0.0.1:{port}"], tls / "backup", CLUSTER) as source:
        second = await source.survey()
        third = await source.survey()
        other.report["cluster_id"] = "0" * 32
        fourth = await source.survey()

    assert ((), ("127.0.0.1:8444",)) == first
    assert [f"127.0.0.1:{port}"] == [status.address for status in second.members]
    both = [f"127.0.0.1:{port}", f"127.0.0.2:{port}"]
    assert both == [status.address for status in third.members]
    assert (f"127.0.0.3:{port}",) == third.unreachable
    assert (Incarnation(3, SALT), 40, True, Role()) == third.members[0][1:]
    assert both[:1] == [status.address for status in fourth.members]


async def start_behind_service(
    start: Start, monkeypatch: pytest.MonkeyPatch, *reports: dict[str, Any]
) -> int:
    """Start a member for each report, and return their port. `SERVICE` has three addresses."""
    lookup = socket.getaddrinfo

    def resolve(host: str, *args: Any, **options: Any) -> list[Any]:
        hosts = [f"127.0.0.{at}" for at in (1, 2, 3)] if host == SERVICE else [host]
        return [found for each in hosts for found in lookup(each, *args, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    port = 0
    for at, report in enumerate(reports, 1):
        member = FakeMember()
        member.report |= {"name": f"127.0.0.{at}", "leader": None, **report}
        port = await start(member, f"127.0.0.{at}", port)
    return port


@pytest.mark.needs_linux
@pytest.mark.parametrize(
    "first",
    [{"state": "waiting"}, {"state": "removed"}, {"role": "follower"}, {"incarnation": 2}],
    ids=["empty", "removed", "cut off", "superseded"],
)
async def test_leader_is_found_whichever_member_a_shared_name_reaches(
    first: dict[str, Any], start: Start, tls: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = await start_behind_service(start, monkeypatch, first, {})
    leader = f"127.0.0.2:{port}"
    async with MemberClient([f"{SERVICE}:{port}"], tls / "backup", CLUSTER) as source:
        assert leader in (await source.survey()).unreachable, "it may have the entries of a gap"
        survey = await source.survey()

    addresses = [each.address for each in survey.members]
    assert leader in addresses
    assert f"{SERVICE}:{port}" not in addresses


@pytest.mark.needs_linux
async def test_silent_address_of_a_shared_name_counts_while_there_is_no_leader(
    start: Start, tls: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    follower = {"role": "follower"}
    port = await start_behind_service(start, monkeypatch, follower, follower)
    async with MemberClient([f"{SERVICE}:{port}"], tls / "backup", CLUSTER) as source:
        await source.survey()
        survey = await source.survey()

    assert 2 == len(survey.members)
    assert (f"127.0.0.3:{port}",) == survey.unreachable
