"""The peer network: mutual TLS connections to the other members. It implements `ports.Peers`.

Each pair of members has two connections. A member sends messages on its outbound link and receives
them on its inbound link, so simultaneous dials need no tie-break. Each snapshot transfer uses a
connection of its own (`snapshot_transfer.py`).

Appends, forwarded queries, their responses and snapshot blocks are bulk frames. All other messages
overtake them (`channel.py`). An empty append is a bulk frame too, because a follower would reject
it if it arrived before the entries that it follows.

A peer is reported as *lost* when its connection is reset and the next dial is refused. This shows
that its process has exited, without waiting for a timeout.

Invariants: messages are delivered by callbacks. Every task (dialing, transfers) belongs to the task
group of `PeerNetwork.run`.

Note: a peer is dialed at the addresses of `addresses.py`, where another pod may answer. The
certificate and the handshake are therefore always verified against the peer's name.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from faunadb.errors import Malformed
from faunadb.net import snapshot_transfer
from faunadb.net.addresses import (
    ADDRESSES_MESSAGE_KIND,
    PeerAddresses,
    decode_addresses,
    encode_addresses,
    is_ip_address,
)
from faunadb.net.channel import CONTROL_BYTES_MAX, Channel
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
from faunadb.net.listener import INTERNAL_CONNECTIONS_MAX, Listener, OnAuthenticated
from faunadb.net.tls import (
    Credentials,
    certificate_cluster_ids,
    certificate_matches_name,
    split_name,
)
from faunadb.ports import Defer, Identity, Peers
from faunadb.raft.entries import Configuration, MemberId, Peer
from faunadb.raft.messages import (
    AppendEntries,
    Heartbeat,
    Message,
    decode_message,
    encode_append_head,
    encode_message,
)

_CLOSE_TIMEOUT_S = 1.0


@dataclass(frozen=True)
class PeerSettings:
    """Timeouts, in seconds, and limits of the peer connections."""

    retry_s: float = 0.25
    fast_retry_s: float = 0.02  # after a reset, because an exiting process closes its listener last
    fast_retries_max: int = 10
    connect_timeout_s: float = 1.0
    hello_timeout_s: float = 5.0
    keepalive_s: float = 1.0
    idle_timeout_s: float = 3.0  # close a connection after receiving nothing for this long
    inbound_max: int = INTERNAL_CONNECTIONS_MAX  # includes handshakes in progress


class PeerHandler(Protocol):
    """Receives the events of the peer network. All methods are called on the event loop."""

    def on_message(self, sender: MemberId, nonce: bytes, message: Message) -> None: ...

    def on_node_message(self, sender: MemberId, kind: int, body: memoryview) -> None: ...

    def on_lost(self, member: MemberId) -> None:
        """Handle the exit of a peer: its connection was reset and a new one was refused."""
        ...

    def on_disconnected(self, member: MemberId) -> None:
        """Handle the end of either connection to a peer. Messages in flight may be lost.

        The end of an inbound connection is reported before its successor delivers a message, and
        never afterwards. It can be reported twice.
        """
        ...

    def on_rejected(self, member: MemberId, rejection: Rejection) -> None:
        """Handle a rejection by `member`, unless it repeats the previous attempt's.

        `REMOVED` means that this member can stop.
        """
        ...

    def is_removed(self, member: MemberId) -> bool:
        """Return whether an *applied* configuration has removed `member`."""
        ...

    @property
    def feature_level(self) -> int:
        """The cluster's feature level. Peers that support only a lower one are rejected."""
        ...


class PeerNetwork(Peers):
    """All peer connections of one member. Call `start`, run `run` as a task, then call `close`."""

    def __init__(
        self,
        *,
        identity: Identity,
        name: str,
        version: str,
        credentials: Credentials,
        handler: PeerHandler,
        sink: snapshot_transfer.BlockSink | None = None,
        settings: PeerSettings | None = None,
        defer: Defer | None = None,
    ) -> None:
        self.identity, self.name, self.version = identity, name, version
        self.credentials = credentials
        self.handler = handler
        self.sink = sink
        self.settings, self.defer = settings or PeerSettings(), defer
        self.configuration: Configuration | None = None
        # the peers that currently reject this member
        self.rejections: dict[MemberId, Rejection] = {}
        self.addresses = PeerAddresses()
        self.announcements: dict[int, bytes] = {}  # the bodies of `announce`, by kind
        self._loop = asyncio.get_running_loop()
        self._group: asyncio.TaskGroup | None = None
        self._server: Listener | None = None
        self._outbound: dict[MemberId, _OutboundLink] = {}
        self._transfers: set[_OutboundLink] = set()  # outgoing snapshot transfers
        self._hellos: dict[MemberId, Hello] = {}
        self._inbound: list[_InboundLink] = []  # oldest first
        self._senders: set[MemberId] = set()  # the peers that have had an inbound link
        self._stopped = asyncio.Event()

    async def start(self, host: str, port: int) -> int:
        """Start listening for peers and return the bound port. Raises OSError."""
        self._server = Listener(
            lambda on_authenticated: Channel(_InboundLink(self, on_authenticated)),
            lambda: self.credentials.peer_server,
            self.settings.inbound_max,
            handshake_s=self.settings.hello_timeout_s,
        )
        return await self._server.start(host, port)

    async def run(self) -> None:
        """Maintain the connections until `close` is called."""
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
        if self._server is not None:
            await self._server.wait_closed()
        deadline_s = self._loop.time() + _CLOSE_TIMEOUT_S
        # runs only at shutdown
        while self._inbound and self._loop.time() < deadline_s:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.01)  # aborted transports close their sockets in the next iteration

    def close(self) -> None:
        """Make `run` close all connections and return."""
        self._stopped.set()

    def last_hello(self, member: MemberId) -> Hello | None:
        """Return the most recent accepted hello from `member`, if there is one."""
        return self._hellos.get(member)

    def is_connected(self, member: MemberId) -> bool:
        """Return whether the outbound link to `member` has completed its handshake."""
        link = self._outbound.get(member)
        return link is not None and link.established

    def suggest_addresses(self, addresses: Mapping[MemberId, str]) -> None:
        """Dial these members at these IP addresses before those that DNS returns."""
        for member, address in addresses.items():
            self.addresses.suggest(member, address, is_connected=self.is_connected(member))

    async def send_snapshot(
        self,
        to: MemberId,
        source: snapshot_transfer.BlockSource,
        on_failed: Callable[[str], None] = lambda _: None,
    ) -> snapshot_transfer.Outcome | None:
        """Send a snapshot on a dedicated connection. Return None if the transfer did not end.

        The transfer is aborted if the peer leaves the configuration or stops responding, because
        other transfers are queued behind it. `on_failed` receives the reason for a failure.
        """
        peer = self.configuration.peer(to) if self.configuration is not None else None
        if peer is None:
            on_failed("the peer is not in the configuration")
            return None
        link = _OutboundLink(self, peer, ConnectionPurpose.SNAPSHOT)
        self._transfers.add(link)
        try:
            if not await link.dial():
                raise ConnectionError("the handshake was rejected")
            assert link.channel is not None
            return await snapshot_transfer.send(link.channel, link.frames, source)
        except (OSError, TimeoutError, Malformed) as error:
            on_failed(snapshot_transfer.describe_error(error))
        finally:
            self._transfers.discard(link)
            link.drop()
        return None

    # ------------------------------------------------------------ ports.Peers

    def set_peers(self, configuration: Configuration) -> None:
        """Connect to the members of `configuration`, and keep links to peers that dialed in.

        The configuration may be stale or may never commit. A peer outside it may therefore be the
        leader, which needs this member's responses.
        """
        self.configuration = configuration
        desired = {p.id: p for p in configuration.all_peers() if p.id != self.identity.member_id}
        for member, link in list(self._outbound.items()):
            if member not in desired and self.inbound_links(member):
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
                self._add_link(peer)

    def _add_link(self, peer: Peer) -> None:
        self._outbound[peer.id] = link = _OutboundLink(self, peer, ConnectionPurpose.MESSAGES)
        if self._group is not None:
            link.task = self._group.create_task(link.maintain())

    def send(self, to: MemberId, message: Message) -> None:
        link = self._outbound.get(to)
        if link is None or not link.established or link.channel is None:
            return
        if isinstance(message, AppendEntries):
            if len(message.block) <= CONTROL_BYTES_MAX:
                link.channel.drop_non_urgent()  # The append carries the commit index too.
            link.channel.send_bulk(FrameType.MESSAGE, encode_append_head(message), message.block)
        else:
            # A heartbeat of round 0 only announces the commit index. A busy client usually writes
            # again soon, and that append then replaces the heartbeat.
            is_commit_notice = isinstance(message, Heartbeat) and message.round == 0
            link.channel.send(
                FrameType.MESSAGE, encode_message(message), urgent=not is_commit_notice
            )

    def send_node(self, to: MemberId, kind: int, body: bytes, *, is_bulk: bool = False) -> bool:
        link = self._outbound.get(to)
        if link is None or not link.established or link.channel is None:
            return False
        if is_bulk:
            return link.channel.send_bulk(FrameType.NODE, bytes((kind,)), body)
        return link.channel.send(FrameType.NODE, bytes((kind,)) + body)

    def announce(self, kind: int, body: bytes) -> None:
        """Send a small node message to every peer now, and first on every later connection."""
        self.announcements[kind] = body
        for member, link in self._outbound.items():
            if not self.send_node(member, kind, body) and link.established and link.channel:
                link.channel.abort()  # Its queue is full, and the next connection repeats it.

    def queued_node_bytes(self) -> int:
        """Return the memory of the queued bulk messages that are not Raft's."""
        channels = (link.channel for link in self._outbound.values())
        return sum(channel.queued_node_bytes for channel in channels if channel is not None)

    # ------------------------------------------------------------ called by the links

    def record_hello(self, hello: Hello) -> None:
        self._hellos[hello.member_id] = hello

    def record_sender(self, member: MemberId) -> None:
        """Record a new inbound link, and report the end of the one that it replaces.

        That applies even if the old link is already closed. The peer may have noticed that only
        now, and has then discarded its responses to the requests that were sent in between.
        """
        if member in self._senders:
            self.handler.on_disconnected(member)
        self._senders.add(member)

    def connect_if_unknown(self, hello: Hello) -> None:
        """Dial a peer that connected to this member but is not in its configuration.

        Otherwise a member that was just added, or was offline for a long time, could not respond to
        its leader. The link lasts as long as the peer's inbound connection.
        """
        configuration = self.configuration
        known = configuration is not None and configuration.peer(hello.member_id) is not None
        if not known and hello.member_id not in self._outbound:
            self._add_link(Peer(hello.member_id, hello.name, hello.nonce))

    def record_source(self, member: MemberId, address: str) -> None:
        """Record the address from which a peer has connected, and stop waiting at another one."""
        self.suggest_addresses({member: address})
        link = self._outbound.get(member)
        if link is not None and link.is_waiting_elsewhere(address):
            link.drop()
            self._add_link(link.peer)

    def announce_addresses(self) -> None:
        """Send each connected peer the addresses at which this member has reached the others."""
        reached = {peer: link.address for peer, link in self._outbound.items() if link.established}
        for to in reached:
            if others := {peer: address for peer, address in reached.items() if peer != to}:
                self.send_node(to, ADDRESSES_MESSAGE_KIND, encode_addresses(others))

    def validate_hello(self, hello: Hello, certificate: dict[str, Any] | None) -> Rejection | None:
        """Check a hello and its certificate. Return the reason to reject them, or None."""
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

    def register_inbound(self, inbound: _InboundLink) -> bool:
        """Track a new inbound link. Return False during shutdown."""
        if self._stopped.is_set():
            return False
        self._inbound.append(inbound)
        return True

    def unregister_inbound(self, inbound: _InboundLink) -> None:
        if inbound in self._inbound:
            self._inbound.remove(inbound)

    def inbound_links(self, member: MemberId) -> list[_InboundLink]:
        """Return the links that carry messages from `member`. The last has replaced the others."""
        return [inbound for inbound in self._inbound if inbound.member == member]

    def spawn(self, work: Coroutine[Any, Any, None]) -> bool:
        """Run `work` in the network's task group. Return False if the network is not running."""
        if self._group is None or self._stopped.is_set():
            work.close()
            return False
        self._group.create_task(work)
        return True

    def _check_links(self) -> None:
        """Send keepalives, and close the links of unresponsive or removed peers."""
        now_s = self._loop.time()
        for link in (*self._outbound.values(), *self._transfers):
            link.check_liveness(now_s)
        for inbound in list(self._inbound):
            inbound.check_liveness(now_s)
            if inbound.member is not None and self.handler.is_removed(inbound.member):
                inbound.drop()  # the peer reconnects and is rejected with REMOVED
        self._drop_unconfigured_peers()

    def _drop_unconfigured_peers(self) -> None:
        """Drop the links to peers outside the configuration that are no longer connected.

        Each link must have dialed once. A peer that rejects this member's nonce reports the reason
        only on a connection that this member opens (safety rule 22 in `docs/internals/safety.md`).
        """
        if self.configuration is None:
            return
        for member, link in list(self._outbound.items()):
            is_unconfigured = self.configuration.peer(member) is None
            if is_unconfigured and link.has_dialed and not self.inbound_links(member):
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
    """A connection that this member dials, for sending messages or one snapshot."""

    def __init__(self, network: PeerNetwork, peer: Peer, purpose: ConnectionPurpose) -> None:
        self._network = network
        self.peer = peer
        self._purpose = purpose
        self._loop = asyncio.get_running_loop()
        self.channel: Channel | None = None
        self.frames = snapshot_transfer.FrameQueue()  # used only for snapshot transfers
        self.task: asyncio.Task[None] | None = None
        self.address = ""  # the IP address of the connection, or of the latest attempt
        self.established = False
        self.has_dialed = False  # True after the first attempt, whether or not it succeeded
        self._handshake: asyncio.Future[bool] | None = None
        self._disconnected = asyncio.Event()
        self._reset_address = ""  # of the connection that has ended, until a dial there is refused
        self._dropped = False

    async def maintain(self) -> None:
        """Dial the peer, and redial whenever the connection ends, until the link is dropped."""
        settings = self._network.settings
        tries = 0
        while not self._dropped:
            try:
                connected = await self.dial()
            except OSError:
                connected = False
            self.has_dialed = True
            if connected:
                await self._disconnected.wait()
                self._reset_address = self.address
                tries = 0
                continue  # redial immediately: a refusal now shows that the process has exited
            tries += 1
            is_fast_retry = self._reset_address and tries <= settings.fast_retries_max
            await asyncio.sleep(settings.fast_retry_s if is_fast_retry else settings.retry_s)

    async def dial(self) -> bool:
        """Try each address until a handshake succeeds. Return False if the last one was rejected.

        Raises OSError, which includes TimeoutError, for any other failure.
        """
        host, port = split_name(self.peer.name)
        timeout_s = self._network.settings.connect_timeout_s
        failure = None
        candidates = self._network.addresses.candidates(self.peer.id, host, timeout_s)
        async with contextlib.aclosing(candidates):
            async for address in candidates:
                try:
                    if await self._dial_address(address, port, host):
                        return True
                    failure = None
                except OSError as error:
                    failure = error
                if self.channel is not None:
                    self.channel.abort()
                    self.on_close(self.channel)  # now, so that it cannot affect the next attempt
        if failure is not None:
            raise failure
        return False

    async def _dial_address(self, address: str, port: int, host: str) -> bool:
        """Connect and perform the handshake. Return False if either side rejects it."""
        timeout_s = self._network.settings.connect_timeout_s
        self.address = address
        self._disconnected.clear()
        self._handshake = self._loop.create_future()
        try:
            async with asyncio.timeout(timeout_s):
                await self._connect(address, port, host)
        except OSError as error:
            if isinstance(error, ConnectionRefusedError) and address == self._reset_address:
                self._reset_address = ""
                self._network.handler.on_lost(self.peer.id)
            raise
        except (ValueError, OverflowError) as error:  # invalid host name or port
            raise OSError(f"invalid peer address {self.peer.name}: {error}") from None
        async with asyncio.timeout(timeout_s):
            return await self._handshake

    def is_waiting_elsewhere(self, address: str) -> bool:
        """Return whether this link has no connection yet, and would rather dial `address`."""
        has_name = not is_ip_address(split_name(self.peer.name)[0])
        return has_name and self.channel is None and address != self.address

    async def _connect(self, address: str, port: int, host: str) -> None:
        context: ssl.SSLContext = self._network.credentials.client
        await self._loop.create_connection(
            lambda: Channel(self, self._network.defer),
            address,
            port,
            ssl=context,
            server_hostname=host,
        )

    def drop(self) -> None:
        """Close the link permanently."""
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
                self.channel.ping()

    # ------------------------------------------------------------ ChannelHandler

    def on_open(self, channel: Channel) -> None:
        if self._dropped:  # The dial was cancelled, which closes the socket without notice.
            channel.abort()
            return
        network = self._network
        self.channel = channel
        hello = make_hello(
            network.identity, network.name, network.version, self.peer.id, self._purpose
        )
        channel.send(FrameType.HELLO, encode_body(hello))

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        if channel is not self.channel:
            return
        if frame.kind is FrameType.WELCOME and not self.established:
            self._on_welcome(channel, decode_hello(frame.body))
        elif frame.kind is FrameType.REJECTION and not self.established:
            rejection = decode_rejection(frame.body)
            if rejection != self._network.rejections.get(self.peer.id):
                self._network.rejections[self.peer.id] = rejection
                self._network.handler.on_rejected(self.peer.id, rejection)
            self._finish_handshake(accepted=False)
        elif self.established and self._purpose is ConnectionPurpose.SNAPSHOT:
            self.frames.put(frame)
        else:
            raise Malformed(f"unexpected {frame.kind.name} frame on an outbound connection")

    def _on_welcome(self, channel: Channel, hello: Hello) -> None:
        """Complete the handshake if the peer is valid and is the member that was dialed."""
        rejection = self._network.validate_hello(hello, channel.certificate)
        if rejection is not None or hello.member_id != self.peer.id:
            self._finish_handshake(accepted=False)
            channel.abort()
            return
        self._network.record_hello(hello)
        self._network.addresses.reached(self.peer.id, self.address)
        self._network.rejections.pop(self.peer.id, None)
        channel.set_authenticated()
        channel.ping()  # measure the round trip before bulk data lengthens it
        if self._purpose is ConnectionPurpose.MESSAGES:
            for kind, body in self._network.announcements.items():
                channel.send(FrameType.NODE, bytes((kind,)) + body)
        self.established = True
        if self._purpose is ConnectionPurpose.MESSAGES:
            self._network.announce_addresses()
        self._finish_handshake(accepted=True)

    def _finish_handshake(self, *, accepted: bool) -> None:
        if self._handshake is not None and not self._handshake.done():
            self._handshake.set_result(accepted)

    def on_close(self, channel: Channel) -> None:
        if channel is not self.channel:
            return
        if self.established and self._purpose is ConnectionPurpose.MESSAGES:
            self._network.handler.on_disconnected(self.peer.id)
        if self.established:
            self.frames.put(None)
        self.established = False
        self.channel = None
        if self._handshake is not None and not self._handshake.done():
            self._handshake.set_exception(
                ConnectionResetError("connection closed during the handshake")
            )
            self._handshake.exception()  # mark it as retrieved: `dial` may have timed out
        self._disconnected.set()


class _InboundLink:
    """A connection that a peer dialed, for receiving messages or one snapshot."""

    def __init__(self, network: PeerNetwork, on_authenticated: OnAuthenticated) -> None:
        self._network = network
        self._on_authenticated = on_authenticated
        self._channel: Channel | None = None
        self._hello: Hello | None = None
        self._frames = snapshot_transfer.FrameQueue()
        self._opened_s = asyncio.get_running_loop().time()

    @property
    def member(self) -> MemberId | None:
        """The sending member, or None before the handshake and for a snapshot transfer."""
        hello = self._hello
        if hello is None or hello.purpose is not ConnectionPurpose.MESSAGES:
            return None
        return hello.member_id

    @property
    def _is_current(self) -> bool:
        """Whether this link carries messages, and its peer has not replaced it."""
        return self.member is not None and self in self._network.inbound_links(self.member)[-1:]

    def on_open(self, channel: Channel) -> None:
        self._channel = channel
        if not self._network.register_inbound(self):
            channel.abort()

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        hello = self._hello
        if hello is None:
            self._on_hello(channel, frame)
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
            if body[0] == ADDRESSES_MESSAGE_KIND:
                self._network.suggest_addresses(decode_addresses(body[1:]))
            else:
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
        self._on_authenticated()
        if self._is_current:
            network.record_sender(hello.member_id)
        network.record_hello(hello)
        network.record_source(hello.member_id, channel.remote_address)
        network.connect_if_unknown(hello)
        channel.set_authenticated()
        own = make_hello(network.identity, network.name, network.version)
        channel.send(FrameType.WELCOME, encode_body(own))
        if hello.purpose is ConnectionPurpose.SNAPSHOT and network.sink is not None:
            work = snapshot_transfer.receive(channel, self._frames, hello.member_id, network.sink)
            if not network.spawn(work):
                channel.abort()

    def on_close(self, channel: Channel) -> None:  # noqa: ARG002 - a link has only one channel
        if self.member is not None and self._is_current:
            self._network.handler.on_disconnected(self.member)
        self._network.unregister_inbound(self)
        self._channel = None  # A reference cycle would keep the unread frames of both objects.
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
