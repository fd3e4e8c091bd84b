"""Connections to the other members: mutual TLS, one for each direction, names resolved anew.

`PeerNetwork` implements `node.ports.Peers`. A caller only sends and an arrival only receives, so
that two members have two connections and no question of who is right. Snapshots travel on
connections of their own (`transfer`).

    lost   the connection to a member was reset *and* a new one refused: its process is gone

House rules: callbacks carry messages; tasks (dialling, transfers) live in the group of `run`.
Trap: a name is resolved at every attempt. A pod comes back under its name with a new address.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any, Protocol

from faunadb.errors import Corrupt, Malformed
from faunadb.net import snapshot_transfer
from faunadb.net.channel import Channel
from faunadb.net.frames import (
    ConnectionPurpose,
    Frame,
    FrameType,
    Hello,
    Rejection,
    RejectReason,
    decode_hello,
    decode_rejection,
    encode_body,
    make_hello,
    validate_hello,
)
from faunadb.net.tls import (
    Credentials,
    certificate_cluster_ids,
    certificate_matches_name,
    split_name,
)
from faunadb.ports import Identity
from faunadb.raft.entries import Configuration, MemberId, Peer
from faunadb.raft.messages import Heartbeat, Message, decode_message, encode_message

_CLOSE_TIMEOUT_S = 1.0


@dataclass(frozen=True)
class PeerSettings:
    """Times of the peer links, in seconds, and their bounds."""

    retry_s: float = 0.25
    fast_retry_s: float = 0.02  # after a reset: a process that dies resets before it refuses
    fast_retries_max: int = 10
    connect_timeout_s: float = 1.0
    hello_timeout_s: float = 5.0
    keepalive_s: float = 0.5
    idle_timeout_s: float = 3.0  # without a sign of life the connection is given up
    inbound_max: int = 64
    snapshot_bytes_per_s: float = 512 * 1024 * 1024


class PeerHandler(Protocol):
    """What the network tells the node; all on the event loop."""

    def on_message(self, sender: MemberId, nonce: bytes, message: Message) -> None: ...

    def on_node_message(self, sender: MemberId, kind: int, body: memoryview) -> None: ...

    def on_lost(self, member: MemberId) -> None:
        """The connection was reset and a new one refused."""
        ...

    def on_disconnected(self, member: MemberId) -> None:
        """One of the two connections ended: what was on its way may be lost."""
        ...

    def on_rejected(self, member: MemberId, rejection: Rejection) -> None:
        """`member` will not talk to us; `RejectReason.REMOVED` means that we may stop."""
        ...

    def is_removed(self, member: MemberId) -> bool:
        """Return whether an *applied* configuration that knew `member` holds it no more."""
        ...

    @property
    def feature_level(self) -> int:
        """Return what all members understand: nobody who understands less gets the log."""
        ...


class PeerNetwork:
    """All links of one member. `start`, `run` as a task, then `close`."""

    def __init__(
        self,
        *,
        identity: Identity,
        name: str,
        version: str,
        credentials: Credentials,
        handler: PeerHandler,
        sink: snapshot_transfer.ChunkSink | None = None,
        settings: PeerSettings | None = None,
    ) -> None:
        self.identity, self.name, self.version = identity, name, version
        self.credentials, self.handler, self.sink = credentials, handler, sink
        self.settings = settings or PeerSettings()
        self.configuration: Configuration | None = None
        self.rejections: dict[MemberId, Rejection] = {}  # by whom we were not welcomed, and why
        self._loop = asyncio.get_running_loop()
        self._group: asyncio.TaskGroup | None = None
        self._server: asyncio.Server | None = None
        self._outbound: dict[MemberId, _OutboundLink] = {}
        self._transfers: set[_OutboundLink] = set()  # the connections of snapshots that we send
        self._hellos: dict[MemberId, Hello] = {}
        self._inbound: set[_InboundLink] = set()
        self._stopped = asyncio.Event()

    async def start(self, host: str, port: int) -> int:
        """Listen for peers and return the port. Raises OSError."""
        self._server = await self._loop.create_server(
            lambda: Channel(_InboundLink(self)),
            host,
            port,
            ssl=self.credentials.peer_server,
            ssl_handshake_timeout=self.settings.hello_timeout_s,
            reuse_address=True,
        )
        bound: int = self._server.sockets[0].getsockname()[1]
        return bound

    async def run(self) -> None:
        """Keep the links until `close`."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            for link in self._outbound.values():
                link.task = group.create_task(link.maintain())
            try:
                while not self._stopped.is_set():
                    self._check_links()
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(self.settings.keepalive_s):
                            await self._stopped.wait()
            finally:
                self._close_all()
        deadline_s = self._loop.time() + _CLOSE_TIMEOUT_S
        while self._inbound and self._loop.time() < deadline_s:  # noqa: ASYNC110 - only once
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.01)  # aborted transports close their sockets in the next turn

    def close(self) -> None:
        """End every link; `run` returns."""
        self._stopped.set()

    def last_hello(self, member: MemberId) -> Hello | None:
        """Return what `member` said of itself last."""
        return self._hellos.get(member)

    def is_connected(self, member: MemberId) -> bool:
        link = self._outbound.get(member)
        return link is not None and link.established

    async def send_snapshot(self, to: MemberId, source: snapshot_transfer.ChunkSource) -> bool:
        """Send a snapshot over a connection of its own; whether it is there, whole and durable.

        It ends early when the member leaves the configuration, or gives no sign of life: the next
        one waits for its turn.
        """
        peer = self.configuration.peer(to) if self.configuration is not None else None
        if peer is None:
            return False
        link = _OutboundLink(self, peer, ConnectionPurpose.SNAPSHOT)
        self._transfers.add(link)
        try:
            if not await link.dial():
                return False
            assert link.channel is not None
            return await snapshot_transfer.send(
                link.channel, link.frames, source, self.settings.snapshot_bytes_per_s
            )
        except (OSError, TimeoutError, Malformed, Corrupt):
            return False
        finally:
            self._transfers.discard(link)
            link.drop()

    # ------------------------------------------------------------ node.ports.Peers

    def set_peers(self, configuration: Configuration) -> None:
        """Be connected to the members of `configuration`, and to whoever else has called us.

        It may be old, or never commit: who is not in it may lead us, and waits for our answers.
        """
        self.configuration = configuration
        desired = {p.id: p for p in configuration.all_peers() if p.id != self.identity.member_id}
        for member, link in list(self._outbound.items()):
            if member not in desired and self._has_inbound(member):
                self.rejections.pop(member, None)
            elif desired.get(member) != link.peer:
                del self._outbound[member]
                self.rejections.pop(member, None)
                link.drop()
        for link in self._transfers:
            if link.peer.id not in desired:
                link.drop()
        for member, peer in desired.items():
            if member not in self._outbound:
                self._outbound[member] = link = _OutboundLink(
                    self, peer, ConnectionPurpose.MESSAGES
                )
                if self._group is not None:
                    link.task = self._group.create_task(link.maintain())

    def _has_inbound(self, member: MemberId) -> bool:
        return any(inbound.member == member for inbound in self._inbound)

    def send(self, to: MemberId, message: Message) -> None:
        link = self._outbound.get(to)
        if link is not None and link.established and link.channel is not None:
            # A client that waits for this answer writes again soon: the note goes with the append.
            is_commit_notice = isinstance(message, Heartbeat) and message.round == 0
            link.channel.send(
                FrameType.MESSAGE, encode_message(message), urgent=not is_commit_notice
            )

    def send_node(self, to: MemberId, kind: int, body: bytes) -> bool:
        link = self._outbound.get(to)
        if link is None or not link.established or link.channel is None:
            return False
        return link.channel.send(FrameType.NODE, bytes((kind,)) + body)

    # ------------------------------------------------------------ for callers and arrivals

    def record_hello(self, hello: Hello) -> None:
        self._hellos[hello.member_id] = hello

    def connect_if_unknown(self, hello: Hello) -> None:
        """Connect to a caller that our configuration does not know (yet).

        A member that was just added, or was away for long, could not answer its leader else. We
        stay connected for as long as it is to us.
        """
        configuration = self.configuration
        known = configuration is not None and configuration.peer(hello.member_id) is not None
        if not known and hello.member_id not in self._outbound:
            peer = Peer(hello.member_id, hello.name, hello.nonce)
            self._outbound[peer.id] = link = _OutboundLink(self, peer, ConnectionPurpose.MESSAGES)
            if self._group is not None:
                link.task = self._group.create_task(link.maintain())

    def validate_hello(self, hello: Hello, certificate: dict[str, Any] | None) -> Rejection | None:
        """Return why a caller or a called member is not who it should be."""
        if hello.cluster_id.hex() not in certificate_cluster_ids(certificate):
            return Rejection(
                RejectReason.WRONG_CLUSTER, "the certificate belongs to another cluster"
            )
        if not certificate_matches_name(certificate, hello.name):
            return Rejection(
                RejectReason.WRONG_NAME, f"the certificate does not match {hello.name}"
            )
        removed = self.handler.is_removed(hello.member_id)
        return validate_hello(
            hello,
            self.identity,
            self.configuration,
            removed=removed,
            feature_level=self.handler.feature_level,
        )

    def register_inbound(self, inbound: "_InboundLink") -> bool:
        if len(self._inbound) >= self.settings.inbound_max or self._stopped.is_set():
            return False
        self._inbound.add(inbound)
        return True

    def unregister_inbound(self, inbound: "_InboundLink") -> None:
        self._inbound.discard(inbound)

    def spawn(self, work: Coroutine[Any, Any, None]) -> bool:
        """Run a transfer as a task of ours; False when we are not running."""
        if self._group is None or self._stopped.is_set():
            work.close()
            return False
        self._group.create_task(work)
        return True

    def _check_links(self) -> None:
        """Twice a second: say that we live, give up whom we do not hear."""
        now_s = self._loop.time()
        for link in (*self._outbound.values(), *self._transfers):
            link.check_liveness(now_s)
        for inbound in list(self._inbound):
            inbound.check_liveness(now_s)
            if inbound.member is not None and self.handler.is_removed(inbound.member):
                inbound.drop()  # it calls again, and is told
        self._drop_unconfigured_peers()

    def _drop_unconfigured_peers(self) -> None:
        """Stop calling back who calls no more, once we have tried.

        Who hangs up on our nonce says why only to our own call (SAFETY 22).
        """
        if self.configuration is None:
            return
        for member, link in list(self._outbound.items()):
            is_unconfigured = self.configuration.peer(member) is None
            if is_unconfigured and link.has_dialed and not self._has_inbound(member):
                self._outbound.pop(member).drop()
                self.rejections.pop(member, None)

    def _close_all(self) -> None:
        self._stopped.set()
        self._group = None
        if self._server is not None:
            self._server.close()
        for link in self._outbound.values():
            link.drop()
        for inbound in list(self._inbound):
            inbound.drop()


class _OutboundLink:
    """Our side of a connection that we began."""

    def __init__(self, network: PeerNetwork, peer: Peer, purpose: ConnectionPurpose) -> None:
        self._network, self.peer, self._purpose = network, peer, purpose
        self._loop = asyncio.get_running_loop()
        self.channel: Channel | None = None
        self.frames = snapshot_transfer.FrameQueue()  # of a snapshot's connection
        self.task: asyncio.Task[None] | None = None
        self.established = False
        self.has_dialed = False  # the first dial is over, however it went
        self._handshake: asyncio.Future[bool] | None = None
        self._disconnected = asyncio.Event()
        self._dropped = False

    async def maintain(self) -> None:
        """Be connected, for ever: dial, wait for the end, dial again."""
        settings, was_reset, tries = self._network.settings, False, 0
        while not self._dropped:
            try:
                connected = await self.dial()
            except ConnectionRefusedError:
                connected = False
                if was_reset:
                    self._network.handler.on_lost(self.peer.id)
                was_reset = False
            except (OSError, TimeoutError, Malformed):
                connected = False
            self.has_dialed = True
            if connected:
                await self._disconnected.wait()
                was_reset, tries = True, 0
                continue  # at once: a refusal now tells that the process is gone
            tries += 1
            is_fast_retry = was_reset and tries <= settings.fast_retries_max
            await asyncio.sleep(settings.fast_retry_s if is_fast_retry else settings.retry_s)

    async def dial(self) -> bool:
        """Connect and be welcomed; False when refused by a member.

        Raises ConnectionRefusedError when nobody listens at any address, OSError, TimeoutError.
        """
        self._disconnected.clear()
        settings = self._network.settings
        host, port = split_name(self.peer.name)
        async with asyncio.timeout(settings.connect_timeout_s):
            try:
                addresses = await self._loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            except (ValueError, OverflowError) as error:  # no host has such a name, no port
                raise OSError(f"invalid peer address {self.peer.name}: {error}") from None
        last_error: OSError = ConnectionRefusedError(f"{host} has no address")
        for address in dict.fromkeys(info[4][0] for info in addresses):
            self._handshake = self._loop.create_future()
            try:
                async with asyncio.timeout(settings.connect_timeout_s):
                    await self._connect(str(address), port, host)
                    return await self._handshake
            except ConnectionRefusedError:
                continue
            except (OSError, TimeoutError) as error:
                last_error = error
                self._abort()
        raise last_error

    async def _connect(self, address: str, port: int, host: str) -> None:
        context: ssl.SSLContext = self._network.credentials.client
        await self._loop.create_connection(
            lambda: Channel(self), address, port, ssl=context, server_hostname=host
        )

    def drop(self) -> None:
        """End it and do not begin again."""
        self._dropped = True
        self._abort()
        if self.task is not None:
            self.task.cancel()

    def _abort(self) -> None:
        if self.channel is not None:
            self.channel.abort()

    def check_liveness(self, now_s: float) -> None:
        if self.channel is not None and self.established:
            if now_s - self.channel.last_received_s > self._network.settings.idle_timeout_s:
                self.channel.abort()
            else:
                self.channel.send(FrameType.PING, b"")

    # ------------------------------------------------------------ channel.Owner

    def on_open(self, channel: Channel) -> None:
        network = self._network
        self.channel = channel
        hello = make_hello(
            network.identity, network.name, network.version, self.peer.id, self._purpose
        )
        channel.send(FrameType.HELLO, encode_body(hello))

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        if frame.kind is FrameType.WELCOME and not self.established:
            self._on_welcome(channel, decode_hello(frame.body))
        elif frame.kind is FrameType.REJECTION and not self.established:
            rejection = decode_rejection(frame.body)
            self._network.rejections[self.peer.id] = rejection
            self._network.handler.on_rejected(self.peer.id, rejection)
            self._finish_handshake(accepted=False)
        elif frame.kind is FrameType.PONG:
            return
        elif self.established and self._purpose is ConnectionPurpose.SNAPSHOT:
            self.frames.put(frame)
        else:
            raise Malformed(f"unexpected {frame.kind.name} frame on an outbound connection")

    def _on_welcome(self, channel: Channel, hello: Hello) -> None:
        """The other side says who it is: it must be whom we called."""
        rejection = self._network.validate_hello(hello, channel.certificate)
        if rejection is not None or hello.member_id != self.peer.id:
            self._finish_handshake(accepted=False)
            channel.abort()
            return
        self._network.record_hello(hello)
        self._network.rejections.pop(self.peer.id, None)
        channel.allow_large_frames()
        self.established = True
        self._finish_handshake(accepted=True)

    def _finish_handshake(self, *, accepted: bool) -> None:
        if self._handshake is not None and not self._handshake.done():
            self._handshake.set_result(accepted)

    def on_close(self, channel: Channel) -> None:
        if channel is not self.channel:
            return
        if self.established and self._purpose is ConnectionPurpose.MESSAGES:
            self._network.handler.on_disconnected(self.peer.id)
        self.established = False
        self.channel = None
        self.frames.put(None)
        if self._handshake is not None and not self._handshake.done():
            self._handshake.set_exception(
                ConnectionResetError("connection closed during the handshake")
            )
            self._handshake.exception()  # who called may have given up: then nobody asks for it
        self._disconnected.set()


class _InboundLink:
    """Our side of a connection that another member began."""

    def __init__(self, network: PeerNetwork) -> None:
        self._network = network
        self._channel: Channel | None = None
        self._hello: Hello | None = None
        self._frames = snapshot_transfer.FrameQueue()
        self._opened_s = asyncio.get_running_loop().time()

    @property
    def member(self) -> MemberId | None:
        """Return who sends messages here; None for a stranger and for a snapshot."""
        hello = self._hello
        if hello is None or hello.purpose is not ConnectionPurpose.MESSAGES:
            return None
        return hello.member_id

    def on_open(self, channel: Channel) -> None:
        self._channel = channel
        if not self._network.register_inbound(self):
            channel.abort()

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        hello = self._hello
        if hello is None:
            self._on_hello(channel, frame)
        elif frame.kind is FrameType.PING:
            channel.send(FrameType.PONG, b"")
        elif hello.purpose is ConnectionPurpose.SNAPSHOT:
            self._frames.put(frame)
        elif frame.kind is FrameType.MESSAGE:
            message = decode_message(frame.body)
            if message.sender != hello.member_id:
                raise Malformed(
                    f"member {hello.member_id} sent a message as member {message.sender}"
                )
            self._network.handler.on_message(hello.member_id, hello.nonce, message)
        elif frame.kind is FrameType.NODE and frame.body:
            body = memoryview(frame.body)
            self._network.handler.on_node_message(hello.member_id, body[0], body[1:])
        else:
            raise Malformed(f"unexpected {frame.kind.name} frame on a message connection")

    def _on_hello(self, channel: Channel, frame: Frame) -> None:
        if frame.kind is not FrameType.HELLO:
            raise Malformed("expected HELLO as the first frame")
        hello = decode_hello(frame.body)
        network = self._network
        rejection = network.validate_hello(hello, channel.certificate)
        if (
            rejection is None
            and hello.purpose is ConnectionPurpose.SNAPSHOT
            and network.sink is None
        ):
            rejection = Rejection(RejectReason.BUSY, "this member does not accept snapshots")
        if rejection is not None:
            channel.send(FrameType.REJECTION, encode_body(rejection))
            channel.close()
            return
        self._hello = hello
        network.record_hello(hello)
        network.connect_if_unknown(hello)
        channel.allow_large_frames()
        own = make_hello(network.identity, network.name, network.version)
        channel.send(FrameType.WELCOME, encode_body(own))
        if hello.purpose is ConnectionPurpose.SNAPSHOT and network.sink is not None:
            work = snapshot_transfer.receive(channel, self._frames, hello.member_id, network.sink)
            if not network.spawn(work):
                channel.abort()

    def on_close(self, channel: Channel) -> None:  # noqa: ARG002 - it has only the one
        self._network.unregister_inbound(self)
        if self._hello is not None and self._hello.purpose is ConnectionPurpose.MESSAGES:
            self._network.handler.on_disconnected(self._hello.member_id)
        self._frames.put(None)

    def check_liveness(self, now_s: float) -> None:
        settings = self._network.settings
        assert self._channel is not None
        if self._hello is None:
            timed_out = now_s - self._opened_s > settings.hello_timeout_s
        else:
            is_idle = now_s - self._channel.last_received_s > 3 * settings.idle_timeout_s
            timed_out = is_idle and self._hello.purpose is ConnectionPurpose.MESSAGES
        if timed_out:
            self.drop()

    def drop(self) -> None:
        if self._channel is not None:
            self._channel.abort()
