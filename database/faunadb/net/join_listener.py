"""The peer listener of a member with an empty data directory that is waiting to be added.

Such a member knows its cluster ID and incarnation number from the command line, but not the
incarnation salt or the cursor key. It takes both from the first authenticated hello that comes from
the same cluster and is addressed to its member ID. It then closes the connection, and the peer
reconnects once the member has started.

Note: a member must make its IDENTITY file durable before it reveals its nonce, so this listener
never replies.
"""

import asyncio

from faunadb.errors import Malformed
from faunadb.net.channel import Channel
from faunadb.net.frames import WIRE_VERSION, Frame, FrameType, Hello, decode_hello
from faunadb.net.listener import Listener
from faunadb.net.tls import Credentials, certificate_cluster_ids, certificate_matches_name
from faunadb.ports import CURSOR_KEY_BYTES
from faunadb.raft.entries import MemberId

HANDSHAKE_TIMEOUT_S = 5.0


class JoinListener:
    """Listens on the peer port until a member of the cluster supplies the incarnation salt."""

    def __init__(
        self,
        cluster_id: bytes,
        incarnation: int,
        member: MemberId,
        credentials: Credentials,
        connections_max: int,
    ) -> None:
        self._cluster_id = cluster_id
        self._incarnation = incarnation
        self._member = member
        self.salt = b""  # empty until a valid hello arrives
        self.cursor_key = b""  # from the same hello
        self._channels: set[Channel] = set()
        self._listener = Listener(
            lambda _: Channel(self),
            lambda: credentials.peer_server,
            connections_max,
            handshake_s=HANDSHAKE_TIMEOUT_S,
        )

    async def start(self, host: str, port: int) -> int:
        """Start listening and return the bound port. Raises OSError."""
        return await self._listener.start(host, port)

    async def close(self) -> None:
        """Close the listener and its connections, freeing the port for `PeerNetwork`."""
        self._listener.close()
        await self._listener.wait_closed()
        for channel in list(self._channels):
            channel.abort()

    # ------------------------------------------------------------ ChannelHandler

    def on_open(self, channel: Channel) -> None:
        self._channels.add(channel)
        asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT_S, channel.abort)

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        if frame.kind is not FrameType.HELLO:
            raise Malformed("expected HELLO as the first frame")
        hello = decode_hello(frame.body)
        if self._is_valid_hello(hello, channel) and not self.salt:
            self.salt = hello.incarnation_salt
            self.cursor_key = hello.cursor_key
        channel.close()

    def on_close(self, channel: Channel) -> None:
        self._channels.discard(channel)

    def _is_valid_hello(self, hello: Hello, channel: Channel) -> bool:
        certificate = channel.certificate
        return (
            hello.wire_version == WIRE_VERSION
            and hello.cluster_id == self._cluster_id
            and hello.incarnation == self._incarnation
            and hello.to == self._member
            and hello.member_id != self._member
            and bool(hello.incarnation_salt)
            and len(hello.cursor_key) == CURSOR_KEY_BYTES
            and self._cluster_id.hex() in certificate_cluster_ids(certificate)
            and certificate_matches_name(certificate, hello.name)
        )
