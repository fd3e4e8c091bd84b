"""Tests of peer connections and snapshot transfers over real sockets with mutual TLS."""

import asyncio
import contextlib
import dataclasses
import datetime as dt
import itertools
import random
import socket
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from faunadb.cli.dev_ca import write_dev_ca
from faunadb.errors import Malformed
from faunadb.net.frames import FrameType, Hello, Rejection, RejectReason, encode_frame
from faunadb.net.peers import PeerNetwork, PeerSettings
from faunadb.net.snapshot_transfer import WINDOW_BLOCKS, WINDOW_BYTES, Outcome
from faunadb.net.tls import Credentials, client_context
from faunadb.ports import Identity
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    Index,
    MemberId,
    Peer,
    Term,
    join_entries,
)
from faunadb.raft.messages import AppendEntries, Message, PreVoteRequest

pytestmark = pytest.mark.anyio
CLUSTER = "0f" * 16
NOW = dt.datetime.now(dt.UTC)
HANG_S = 15.0
FAST = PeerSettings(retry_s=0.02, keepalive_s=0.05, idle_timeout_s=1.0, hello_timeout_s=1.0)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create certificates for three members, for another CA and for another cluster."""
    root = tmp_path_factory.mktemp("ca")
    hosts = ["localhost", "127.0.0.1"]
    write_dev_ca(root / "ours", CLUSTER, {f"m-{n}": hosts for n in (1, 2, 3)}, now=NOW)
    write_dev_ca(root / "theirs", CLUSTER, {"m-1": hosts}, now=NOW)
    write_dev_ca(root / "other", "ee" * 16, {"m-1": hosts}, now=NOW)
    return root


class RecordingHandler:
    """A peer handler that records every callback."""

    def __init__(self) -> None:
        self.messages: list[tuple[MemberId, bytes, Message]] = []
        self.node_messages: list[tuple[MemberId, int, bytes]] = []
        self.lost: list[MemberId] = []
        self.disconnected: list[MemberId] = []
        self.rejections: list[Rejection] = []
        self.removed: set[MemberId] = set()

    def on_message(self, sender: MemberId, nonce: bytes, message: Message) -> None:
        self.messages.append((sender, nonce, message))

    def on_node_message(self, sender: MemberId, kind: int, body: memoryview) -> None:
        self.node_messages.append((sender, kind, bytes(body)))

    def on_disconnected(self, member: MemberId) -> None:
        self.disconnected.append(member)

    def on_lost(self, member: MemberId) -> None:
        self.lost.append(member)

    def on_rejected(self, member: MemberId, rejection: Rejection) -> None:
        self.rejections.append(rejection)

    def is_removed(self, member: MemberId) -> bool:
        return member in self.removed

    feature_level = 1


class Host:
    """One member's `PeerNetwork` and its recording handler."""

    def __init__(
        self,
        folder: Path,
        number: int,
        *,
        salt: bytes = b"s" * 16,
        nonce: bytes | None = None,
        cluster: str = CLUSTER,
        sink: MemorySink | None = None,
    ) -> None:
        self.handler = RecordingHandler()
        self.id = MemberId(number)
        nonce = nonce or bytes([number]) * 16
        self.identity = Identity(bytes.fromhex(cluster), self.id, nonce, 1, salt, b"k" * 32)
        self.network = PeerNetwork(
            identity=self.identity,
            name="localhost:0",
            version="0.1",
            credentials=Credentials(folder),
            handler=self.handler,
            sink=sink,
            settings=FAST,
        )
        self.port = 0

    async def start(self, group: asyncio.TaskGroup, port: int = 0, ip: str = "127.0.0.1") -> None:
        self.port = await self.network.start(ip, port)
        self.network.name = f"localhost:{self.port}"
        self.task = group.create_task(self.network.run())

    async def stop(self) -> None:
        self.network.close()
        await self.task

    @property
    def peer(self) -> Peer:
        return Peer(self.id, f"localhost:{self.port}", self.identity.nonce)


@asynccontextmanager
async def started(*hosts: Host) -> AsyncIterator[asyncio.TaskGroup]:
    before = asyncio.all_tasks()
    async with asyncio.timeout(HANG_S), asyncio.TaskGroup() as group:
        for host in hosts:
            await host.start(group)
        connect_all(*hosts)
        yield group
        ignore_resets_of_cancelled_dials()
        for host in hosts:
            host.network.close()
    await until(lambda: asyncio.all_tasks() <= before)


def ignore_resets_of_cancelled_dials() -> None:
    """If a dial is cancelled just as its peer closes, uvloop reports an unretrieved exception."""
    handler = asyncio.get_running_loop().get_exception_handler()

    def report(loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        is_plain_future = type(context.get("future")) is asyncio.Future  # not one of our tasks
        if not (is_plain_future and isinstance(context.get("exception"), ConnectionError)):
            handler(loop, context)

    asyncio.get_running_loop().set_exception_handler(report)


def connect_all(*hosts: Host) -> None:
    configuration = Configuration(voters=tuple(host.peer for host in hosts))
    for host in hosts:
        host.network.set_peers(configuration)


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(HANG_S):
        while not condition():  # noqa: ASYNC110 - callbacks change the condition
            await asyncio.sleep(0.005)


def pre_vote(sender: int) -> PreVoteRequest:
    return PreVoteRequest(MemberId(sender), Term(1), EntryId(Term(1), Index(1)))


async def test_messages_arrive_with_their_sender(folder: Path) -> None:
    """Messages arrive in order, with the nonce from the sender's hello."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    async with started(a, b):
        await until(lambda: a.network.is_connected(b.id) and b.network.is_connected(a.id))
        for n in range(100):
            a.network.send(b.id, pre_vote(1))
            assert a.network.send_node(b.id, 1, bytes([n]))
        await until(lambda: len(b.handler.node_messages) == 100)
        assert [(1, 1, bytes([n])) for n in range(100)] == b.handler.node_messages
        assert [(1, a.identity.nonce, pre_vote(1))] * 100 == b.handler.messages
        hello = b.network.last_hello(a.id)
        assert hello is not None
        assert (a.identity.nonce, "0.1") == (hello.nonce, hello.version)


async def test_latest_announcement_precedes_all_messages_of_each_connection(folder: Path) -> None:
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)

    async def bodies_after_a_message() -> list[bytes]:
        await until(lambda: a.network.send_node(b.id, 1, b"message"))
        await until(lambda: (a.id, 1, b"message") in b.handler.node_messages)
        received, b.handler.node_messages = b.handler.node_messages, []
        return [body for _, _, body in received]

    a.network.announce(9, b"first")
    async with started(a, b):
        assert [b"first", b"message"] == await bodies_after_a_message()
        a.network.announce(9, b"second")
        assert [b"second", b"message"] == await bodies_after_a_message()
        a.network._outbound[b.id].channel.abort()
        await until(lambda: b.id in a.handler.disconnected)
        assert [b"second", b"message"] == await bodies_after_a_message()


async def test_dropped_link_sends_nothing_if_its_tls_handshake_still_ends(folder: Path) -> None:
    """uvloop closes the socket of the cancelled dial, but its TLS transport would look open."""
    a, b, channel = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2), Mock()
    connect_all(a, b)
    link = a.network._outbound[b.id]

    link.drop()
    link.on_open(channel)

    assert ["abort"] == [name for name, _, _ in channel.mock_calls]


async def test_control_messages_overtake_bulk_data(folder: Path) -> None:
    """An empty append stays behind the entries that it follows."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    entry = Entry.make(Term(1), Index(2), EntryKind.DATA, bytes(1_000_000))
    append = AppendEntries(
        a.id, Term(1), EntryId(Term(1), Index(1)), Index(1), join_entries([entry])
    )
    empty_append = AppendEntries(a.id, Term(1), entry.id, Index(1), b"")
    async with started(a, b):
        await until(lambda: a.network.is_connected(b.id))
        a.network.send(b.id, append)
        a.network.send(b.id, empty_append)
        a.network.send_node(b.id, 1, b"query", is_bulk=True)
        a.network.send_node(b.id, 1, b"status")
        a.network.send(b.id, pre_vote(1))
        await until(lambda: len(b.handler.node_messages) == 2)
    assert [pre_vote(1), append, empty_append] == [message for *_, message in b.handler.messages]
    assert [b"status", b"query"] == [body for *_, body in b.handler.node_messages]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"salt": b"x" * 16}, RejectReason.WRONG_INCARNATION),
        ({"nonce": b"x" * 16}, RejectReason.WRONG_NONCE),
    ],
)
async def test_wrong_identity_is_rejected_with_a_reason(
    folder: Path, changes: dict[str, bytes], reason: RejectReason
) -> None:
    """A peer with another incarnation or nonce receives the reason and is not connected."""
    a = Host(folder / "ours/m-1", 1)
    b = Host(folder / "ours/m-2", 2, **changes)  # type: ignore[arg-type]
    async with started(a, b):
        expected = Peer(b.id, b.peer.name, b"\2" * 16)
        a.network.set_peers(Configuration(voters=(a.peer, expected)))
        await until(lambda: reason in {rejection.reason for rejection in b.handler.rejections})
        assert not a.network.is_connected(b.id)
        assert not b.network.is_connected(a.id)
        assert reason == b.network.rejections[a.id].reason


async def test_wiped_member_learns_why_it_was_rejected(folder: Path) -> None:
    """It has no peers and only connects back, after the caller has seen its nonce and closed."""
    a, wiped = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2, nonce=b"x" * 16)
    async with started(a) as group:
        await wiped.start(group)
        wiped.network.set_peers(Configuration(voters=()))
        old = Peer(wiped.id, wiped.peer.name, b"\2" * 16)
        a.network.set_peers(Configuration(voters=(a.peer, old)))
        await until(lambda: bool(wiped.handler.rejections))
        assert RejectReason.WRONG_NONCE == wiped.handler.rejections[0].reason
        await a.stop()
        await until(lambda: not wiped.network.rejections)
        await wiped.stop()


async def test_rejection_is_cleared_when_it_no_longer_applies(folder: Path) -> None:
    """`GET /cluster` must not show stale rejections."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    a.handler.removed.add(b.id)
    async with started(a, b):
        await until(lambda: a.id in b.network.rejections)
        a.handler.removed.clear()
        await until(lambda: b.network.is_connected(a.id))
        assert {} == b.network.rejections
        b.network.rejections[a.id] = Rejection(RejectReason.BUSY, "")
        b.network.set_peers(Configuration(voters=(b.peer,)))
        assert {} == b.network.rejections


async def test_unlisted_peer_is_reachable_while_it_is_connected(folder: Path) -> None:
    """The local configuration may predate the leader. Reconnecting stops when that peer is gone."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    async with started(a, b):
        await until(lambda: a.network.is_connected(b.id) and b.network.is_connected(a.id))

        b.network.set_peers(Configuration(voters=(b.peer,)))

        assert b.network.is_connected(a.id)
        b.network.send(a.id, pre_vote(2))
        await until(lambda: a.handler.messages)
        a.network.set_peers(Configuration(voters=(a.peer,)))
        assert a.network.is_connected(b.id)
        await a.stop()
        await until(lambda: not b.network._outbound)


async def test_connected_member_is_notified_of_its_removal(folder: Path) -> None:
    """Otherwise it would wait for a leader forever while reporting itself ready."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    async with started(a, b):
        await until(lambda: a.network.is_connected(b.id) and b.network.is_connected(a.id))

        a.handler.removed.add(b.id)
        a.network.set_peers(Configuration(voters=(a.peer,)))

        await until(
            lambda: RejectReason.REMOVED in {rejection.reason for rejection in b.handler.rejections}
        )


async def test_repeated_rejection_is_reported_once(folder: Path) -> None:
    """Otherwise a removed member would log each of its attempts."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    a.handler.removed.add(b.id)
    attempts: list[MemberId] = []
    validate = a.network.validate_hello

    def count(hello: Hello, certificate: dict[str, Any] | None) -> Rejection | None:
        attempts.append(hello.member_id)
        return validate(hello, certificate)

    a.network.validate_hello = count  # type: ignore[method-assign]
    async with started(a, b):
        a.network.set_peers(Configuration(voters=(a.peer,)))
        await until(lambda: len(attempts) > 5)
        assert 1 == len(b.handler.rejections)


async def test_removed_member_is_notified_when_it_connects(folder: Path) -> None:
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    a.handler.removed.add(b.id)
    async with started(a, b):
        await until(
            lambda: RejectReason.REMOVED in {rejection.reason for rejection in b.handler.rejections}
        )


@pytest.mark.parametrize("foreign_ca", ["theirs", "other"])
async def test_certificate_of_another_ca_or_cluster_cannot_connect(
    folder: Path, foreign_ca: str
) -> None:
    a, b = Host(folder / "ours/m-1", 1), Host(folder / foreign_ca / "m-1", 2)
    async with started(a, b):
        await asyncio.sleep(0.3)
        assert not a.network.is_connected(b.id)
        assert not b.network.is_connected(a.id)
        assert [] == a.handler.messages


@pytest.mark.parametrize("name", ["orders-2..members", "x" * 64, "localhost:99999"])
async def test_invalid_peer_address_does_not_affect_other_peers(folder: Path, name: str) -> None:
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    async with started(a, b):
        invalid = Peer(MemberId(3), name, b"n" * 16)
        a.network.set_peers(Configuration(voters=(a.peer, b.peer, invalid)))
        await until(lambda: a.network.is_connected(b.id))


async def test_dead_peer_is_reported_once_and_reconnected(folder: Path) -> None:
    """A reset followed by a refused connection marks the peer as lost until it restarts."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    async with started(a, b) as group:
        await until(lambda: a.network.is_connected(b.id))
        await b.stop()
        await until(lambda: a.handler.lost == [b.id])
        await asyncio.sleep(0.2)
        assert [b.id] == a.handler.lost
        restarted = Host(folder / "ours/m-2", 2)
        await restarted.start(group, b.port)
        connect_all(a, restarted)
        await until(lambda: a.network.is_connected(b.id))
        restarted.network.close()


async def test_replaced_connection_ends_before_its_successor_delivers_a_message(
    folder: Path,
) -> None:
    """The peer has given up the old connection, whose socket is closed only later."""
    a, b, replacement = (Host(folder / f"ours/m-{number}", number) for number in (1, 2, 2))
    async with started(a, b) as group:
        await until(lambda: b.network.is_connected(a.id) and a.network.is_connected(b.id))
        await replacement.start(group)
        replacement.network.set_peers(a.network.configuration)
        await until(lambda: replacement.network.is_connected(a.id))
        assert [b.id] == a.handler.disconnected

        b.network._outbound[a.id].drop()
        await until(lambda: len(a.network.inbound_links(b.id)) == 1)
        assert [b.id] == a.handler.disconnected

        await replacement.stop()
        await until(lambda: a.handler.disconnected == [b.id, b.id])


async def test_new_connection_repeats_the_end_of_a_closed_one(folder: Path) -> None:
    """The peer may have sent responses on the closed connection until it opened the new one."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    async with started(a, b):
        await until(lambda: b.network.is_connected(a.id) and a.network.is_connected(b.id))
        a.network.inbound_links(b.id)[0].drop()
        await until(lambda: bool(b.handler.disconnected) and b.network.is_connected(a.id))
        assert [b.id, b.id] == a.handler.disconnected


def break_dns(monkeypatch: pytest.MonkeyPatch, *, hangs: bool = False) -> None:
    async def fail(host: str, port: int, **options: int) -> object:
        if host == "127.0.0.1":
            return socket.getaddrinfo(host, port, **options)
        await asyncio.sleep(HANG_S if hangs else 0)
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", fail)


@pytest.mark.slow
@pytest.mark.parametrize("hangs", [False, True])
async def test_restarted_peer_reconnects_in_both_directions_without_dns(
    folder: Path, monkeypatch: pytest.MonkeyPatch, hangs: bool
) -> None:
    a, b, restarted = (Host(folder / f"ours/m-{number}", number) for number in (1, 2, 2))
    async with started(a, b) as group:
        await until(lambda: a.network.is_connected(b.id))
        break_dns(monkeypatch, hangs=hangs)
        await b.stop()
        await restarted.start(group, b.port)
        connect_all(a, restarted)
        await until(lambda: a.network.is_connected(b.id) and restarted.network.is_connected(a.id))
        restarted.network.close()


async def test_other_member_at_the_last_address_is_not_mistaken_for_the_peer(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b, other = (Host(folder / f"ours/m-{number}", number) for number in (1, 2, 3))
    async with started(a, b) as group:
        await until(lambda: a.network.is_connected(b.id))
        break_dns(monkeypatch)
        await b.stop()
        await other.start(group, b.port)
        await until(lambda: bool(a.handler.rejections))
        assert not a.network.is_connected(b.id)
        other.network.close()


def freeze_dns(monkeypatch: pytest.MonkeyPatch, ip: str) -> None:
    """Make every name resolve to `ip`, or to nothing if that is empty."""

    async def resolve(host: str, port: int, **options: int) -> object:
        if host == "localhost" and not ip:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return socket.getaddrinfo(ip if host == "localhost" else host, port, **options)

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", resolve)


async def are_connected(a: Host, b: Host) -> None:
    await until(lambda: a.network.is_connected(b.id) and b.network.is_connected(a.id))


@pytest.mark.parametrize("cached", ["no address", "closed port", "another member"])
async def test_peer_is_found_at_the_address_from_which_it_connects(
    folder: Path, monkeypatch: pytest.MonkeyPatch, cached: str
) -> None:
    """Every connection on the loopback interface comes from 127.0.0.1."""
    a, b, moved, other = (Host(folder / f"ours/m-{number}", number) for number in (1, 2, 2, 3))
    freeze_dns(monkeypatch, "127.0.0.2")
    async with started() as group:
        await a.start(group, ip="127.0.0.2")
        await b.start(group, ip="127.0.0.2")
        connect_all(a, b)
        await are_connected(a, b)
        await b.stop()
        await other.start(group, b.port if cached == "another member" else 0, "127.0.0.2")
        await moved.start(group, b.port)
        connect_all(a, moved)
        await until(lambda: moved.network.is_connected(a.id))
        freeze_dns(monkeypatch, "" if cached == "no address" else "127.0.0.2")

        await are_connected(a, moved)
        for host in (a, moved, other):
            host.network.close()


async def test_connecting_peer_ends_the_wait_at_its_old_address(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    a.network.settings = dataclasses.replace(FAST, connect_timeout_s=10 * HANG_S)
    freeze_dns(monkeypatch, "127.0.0.2")
    async with started() as group:
        await a.start(group, ip="127.0.0.2")
        await b.start(group)
        with socket.create_server(("127.0.0.2", b.port)):  # It never responds.
            connect_all(a, b)
            await are_connected(a, b)
        a.network.close()
        b.network.close()


@pytest.mark.parametrize("cached_ip", ["", "127.0.0.9"])
async def test_peers_find_each_other_through_a_third(
    folder: Path, monkeypatch: pytest.MonkeyPatch, cached_ip: str
) -> None:
    """Only the first is given the addresses. Sources are useless here, as in a service mesh."""
    a, b, c = hosts = [Host(folder / f"ours/m-{number}", number) for number in (1, 2, 3)]
    freeze_dns(monkeypatch, cached_ip)
    async with started() as group:
        for host, ip in zip(hosts, ("127.0.0.1", "127.0.0.2", "127.0.0.3"), strict=True):
            await host.start(group, ip=ip)
        connect_all(*hosts)
        a.network.suggest_addresses({b.id: "127.0.0.2", c.id: "127.0.0.3"})

        for pair in itertools.combinations(hosts, 2):
            await are_connected(*pair)
        for host in hosts:
            host.network.close()


async def test_wrong_suggestions_neither_hide_dns_nor_delay_loss_detection(folder: Path) -> None:
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    a.network.settings = dataclasses.replace(FAST, connect_timeout_s=10 * HANG_S)
    for number in range(2, 10):
        a.network.suggest_addresses({b.id: f"127.0.0.{number}"})
    async with started(a, b):
        await until(lambda: a.network.is_connected(b.id))
        assert [] == a.handler.lost
        with socket.create_server(("127.0.0.2", b.port)):  # It never responds.
            a.network.suggest_addresses({b.id: "127.0.0.2"})
            b.network._server.close()
            await b.stop()
            await until(lambda: a.handler.lost == [b.id])


async def test_reset_connections_do_not_delay_loss_detection(folder: Path) -> None:
    """A dying process resets connections before its port closes. No retry delay may follow."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    slow = dataclasses.replace(FAST, retry_s=10 * HANG_S)
    a.network.settings = slow
    async with started(a, b):
        await until(lambda: a.network.is_connected(b.id))
        resets = 0

        def reset(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            nonlocal resets
            resets += 1
            writer.transport.abort()

        assert b.network._server is not None
        b.network._server.close()
        dying = await asyncio.start_server(reset, "127.0.0.1", b.port)
        await b.stop()
        await until(lambda: resets >= 2)
        dying.close()
        await until(lambda: a.handler.lost == [b.id])


async def test_random_bytes_at_the_peer_port_are_harmless(folder: Path) -> None:
    """Garbage sent with or without a valid certificate does not affect other connections."""
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    rng = random.Random(1)
    starts = [b"", encode_frame(FrameType.PING, b""), encode_frame(FrameType.HELLO, b"\x90")]
    async with started(a, b):
        for nth in range(30):
            context = client_context(folder / "ours/m-3") if nth % 2 else None
            name = "localhost" if context else None
            reader, writer = await asyncio.open_connection(
                "127.0.0.1", a.port, ssl=context, server_hostname=name
            )
            writer.write(starts[nth % 3] + rng.randbytes(300))
            try:
                await asyncio.wait_for(reader.read(), HANG_S)
            except OSError, ssl.SSLError:
                continue
            finally:
                writer.transport.abort()
        await until(lambda: a.network.is_connected(b.id) and b.network.is_connected(a.id))


class MemorySource:
    """A snapshot of `data`. Its receiver's position is the number of bytes that it has."""

    offer = b"offer"

    def __init__(self, data: bytes, block_bytes: int = 1000) -> None:
        self.data, self._block_bytes = data, block_bytes
        self.offsets: list[int] = []
        self.acknowledged = 0

    async def blocks(self, acceptance: bytes) -> AsyncGenerator[bytes]:
        for offset in range(int(acceptance), len(self.data), self._block_bytes):
            self.offsets.append(offset)
            yield self.data[offset : offset + self._block_bytes]

    def acknowledge(self, body: bytes) -> None:
        self.acknowledged = int(body)


class MemorySink:
    def __init__(self, *, fail_at: int | None = None) -> None:
        self.data, self.acceptance = bytearray(), b""
        self.fail_at, self.outcome = fail_at, Outcome.STORED
        self.errors: list[tuple[MemberId, str]] = []

    async def begin(self, sender: MemberId, offer: bytes) -> MemorySink:
        assert (1, b"offer") == (sender, offer)
        self.acceptance = b"%d" % len(self.data)
        return self

    async def add(self, block: bytes) -> bytes:
        if self.fail_at is not None and len(self.data) >= self.fail_at:
            raise Malformed("the block is invalid")
        self.data += block
        return b"%d" % len(self.data)

    async def finish(self) -> Outcome:
        return self.outcome

    def interrupted(self, sender: MemberId, error: str) -> None:
        self.errors.append((sender, error))


async def send_when_connected(a: Host, b: Host, source: MemorySource) -> Outcome | None:
    """Repeat a transfer until it has begun, because a slow machine may not connect in time."""
    outcome = None
    while not source.offsets:
        outcome = await a.network.send_snapshot(b.id, source)
    return outcome


async def test_both_sides_learn_why_a_transfer_failed(folder: Path) -> None:
    sink, errors = MemorySink(fail_at=0), list[str]()
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2, sink=sink)
    async with started(a, b):
        while not sink.errors:  # a slow machine may not connect in time
            assert not await a.network.send_snapshot(b.id, MemorySource(b"x"), errors.append)
    assert [(a.id, "the block is invalid")] == sink.errors
    assert "the connection was closed" == errors[-1]


async def test_failed_transfer_resumes_at_the_offset_of_the_receiver(folder: Path) -> None:
    data = bytes(range(256)) * 40
    sink = MemorySink(fail_at=3000)
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2, sink=sink)
    async with started(a, b):
        assert not await a.network.send_snapshot(b.id, MemorySource(data))
        sink.fail_at = None
        source = MemorySource(data)
        assert await a.network.send_snapshot(b.id, source)
    assert data == bytes(sink.data)
    assert 3000 == source.offsets[0]
    assert len(data) == source.acknowledged


async def test_sender_learns_that_its_snapshot_did_not_match(folder: Path) -> None:
    sink = MemorySink()
    sink.outcome = Outcome.MISMATCH
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2, sink=sink)
    async with started(a, b):
        assert Outcome.MISMATCH is await send_when_connected(a, b, MemorySource(b"x"))


async def test_transfer_fails_without_sink_or_known_member(folder: Path) -> None:
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2)
    async with started(a, b):
        await until(lambda: a.network.is_connected(b.id) and b.network.is_connected(a.id))
        assert not await a.network.send_snapshot(b.id, MemorySource(b"x"))
        assert not await a.network.send_snapshot(MemberId(9), MemorySource(b"x"))


class BlockedSink(MemorySink):
    """A sink whose `add` blocks until `unblocked` is set."""

    def __init__(self) -> None:
        super().__init__()
        self.receiving, self.unblocked = asyncio.Event(), asyncio.Event()
        self.calls = 0

    async def add(self, block: bytes) -> bytes:
        self.calls += 1
        self.receiving.set()
        await self.unblocked.wait()
        return await super().add(block)


async def send_until_received(a: Host, b: Host, sink: BlockedSink) -> bool:
    """Retry a transfer until a block arrives, because a slow machine may not connect in time."""
    completed = False
    while not sink.receiving.is_set():
        completed = bool(await a.network.send_snapshot(b.id, MemorySource(b"x" * 2000)))
    return completed


async def test_transfer_ends_when_the_receiver_is_removed(folder: Path) -> None:
    """Otherwise it would block the transfers to other members."""
    sink = BlockedSink()
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2, sink=sink)
    async with started(a, b) as group:
        sending = group.create_task(send_until_received(a, b, sink))
        await sink.receiving.wait()
        a.network.set_peers(Configuration(voters=(a.peer,)))
        assert not await sending
        sink.unblocked.set()


@pytest.mark.parametrize(("block_bytes", "window"), [(1000, WINDOW_BLOCKS), (WINDOW_BYTES // 2, 2)])
async def test_one_window_of_blocks_is_sent_without_acknowledgement(
    folder: Path, block_bytes: int, window: int
) -> None:
    sink, source = BlockedSink(), MemorySource(bytes(block_bytes * window + 1), block_bytes)
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2, sink=sink)
    async with started(a, b) as group:
        sending = group.create_task(send_when_connected(a, b, source))
        await until(lambda: sink.calls >= window)  # the sink need not finish one to get the next
        await asyncio.sleep(0.05)
        in_flight = len(source.offsets)
        sink.unblocked.set()
        assert Outcome.STORED is await sending
    assert window == in_flight
    assert source.data == bytes(sink.data)


class BlackholeProxy:
    """A TCP proxy that can discard all traffic while keeping its connections open."""

    def __init__(self, to: int) -> None:
        self._to, self._dropping = to, False

    def drop_traffic(self) -> None:
        self._dropping = True

    async def handle(
        self, client_reader: asyncio.StreamReader, client_writer: asyncio.StreamWriter
    ) -> None:
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", self._to)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._forward(client_reader, server_writer))
                group.create_task(self._forward(server_reader, client_writer))
        finally:  # the test may end before the connections do
            server_writer.transport.abort()
            client_writer.transport.abort()

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while block := await reader.read(65536):
                if not self._dropping:
                    writer.write(block)
        writer.transport.abort()


@pytest.mark.slow
async def test_transfer_to_unresponsive_member_times_out(folder: Path) -> None:
    """A node that loses power neither responds nor closes its connections."""
    sink = BlockedSink()
    a, b = Host(folder / "ours/m-1", 1), Host(folder / "ours/m-2", 2, sink=sink)
    async with started(a, b) as group:
        proxy = BlackholeProxy(b.port)
        server = await asyncio.start_server(proxy.handle, "127.0.0.1", 0)
        proxied = Peer(b.id, f"localhost:{server.sockets[0].getsockname()[1]}", b.identity.nonce)
        a.network.set_peers(Configuration(voters=(a.peer, proxied)))
        sending = group.create_task(send_until_received(a, b, sink))
        await sink.receiving.wait()
        proxy.drop_traffic()
        server.close()  # A connection that it accepts as the test ends would be left open.
        assert not await sending
        sink.unblocked.set()
