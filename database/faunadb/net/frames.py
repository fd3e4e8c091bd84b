"""The wire format between members: frames, the handshake and its validation. There is no I/O here.

    frame   body length u32 | crc32c of type and body u32 | type u8 | body   (little endian)

The connecting member sends HELLO. The peer replies with WELCOME, which carries its own hello, or
with REJECTION. Later frames do not repeat the identity from the handshake.

Note: a hello alone is not authenticated. The certificate proves the cluster and the member's name
(`tls.py`). The Raft configuration binds each member ID to the nonce of one data directory (safety
rule 22 in `docs/internals/safety.md`).
"""

import struct
from enum import IntEnum, StrEnum

import msgspec
from crc32c import crc32c

from faunadb.errors import Malformed
from faunadb.model.codec import FEATURE_LEVEL
from faunadb.ports import Identity
from faunadb.raft.entries import Configuration, MemberId
from faunadb.raft.messages import MESSAGE_BYTES_MAX

WIRE_VERSION = 6
PEER_LEVEL_MIN = 4  # the feature level of 0.6.0, the oldest version that can run beside this one
_HEADER = struct.Struct("<IIB")
HELLO_BYTES_MAX = 4096  # the frame size limit until the handshake completes
FRAME_BYTES_MAX = MESSAGE_BYTES_MAX + 64 * 1024  # also large enough for a forwarded query


class FrameType(IntEnum):
    """The type of a frame's body."""

    HELLO = 1
    WELCOME = 2
    REJECTION = 3
    PING = 4  # u64 time of the sender, in microseconds
    PONG = 5  # the body of the PING
    MESSAGE = 6  # a Raft message (`raft.messages`)
    NODE = 7  # a one-byte message kind, then a non-Raft message
    SNAPSHOT_BEGIN = 8  # `snapshot_transfer.py` describes this frame and the next four
    SNAPSHOT_BLOCK = 9
    SNAPSHOT_END = 10
    SNAPSHOT_ACK = 11
    SNAPSHOT_DONE = 12
    FRAGMENT = 13  # the next bytes of a second stream of frames (`channel.py`)
    ACK = 14  # u64 number of bytes received on this connection


_FRAME_TYPES = {int(kind): kind for kind in FrameType}


class Frame(msgspec.Struct, frozen=True, gc=False):
    kind: FrameType
    body: bytes


def encode_frame(kind: FrameType, body: bytes | memoryview, rest: bytes = b"") -> bytes:
    """Encode one frame, whose body must not exceed `FRAME_BYTES_MAX`.

    `rest` continues `body`. It is not copied into the result, so the caller must send it next.
    """
    length = len(body) + len(rest)
    crc = crc32c(body, kind)
    assert length <= FRAME_BYTES_MAX
    return _HEADER.pack(length, crc32c(rest, crc) if rest else crc, kind) + body


class FrameReader:
    """Splits a byte stream into frames. It cannot be used again after it raises `Malformed`.

    Each body is copied once, however many reads it spans.
    """

    def __init__(self) -> None:
        self.body_bytes_max = HELLO_BYTES_MAX  # raised after the handshake
        self._partial_header = b""
        self._crc = self._kind = self._missing_bytes = 0  # of the frame whose body is incomplete
        self._parts: list[bytes | memoryview] = []  # of that body

    def feed(self, data: bytes) -> list[Frame]:
        """Buffer `data` and return the frames that are now complete."""
        frames: list[Frame] = []
        offset = self._missing_bytes
        if len(data) < offset:
            self._parts.append(data)
            self._missing_bytes -= len(data)
            return frames
        if offset:
            frames.append(self._verified(b"".join([*self._parts, memoryview(data)[:offset]])))
            self._parts = []
            self._missing_bytes = 0
        data = self._partial_header + data
        while (start := offset + _HEADER.size) <= len(data):
            length, self._crc, self._kind = _HEADER.unpack_from(data, offset)
            if length > self.body_bytes_max:
                raise Malformed(
                    f"frame of {length} bytes exceeds the limit of {self.body_bytes_max}"
                )
            offset = start + length
            if offset > len(data):
                self._parts, self._missing_bytes = [memoryview(data)[start:]], offset - len(data)
            else:
                frames.append(self._verified(data[start:offset]))
        self._partial_header = data[offset:]
        return frames

    def _verified(self, body: bytes) -> Frame:
        frame_type = _FRAME_TYPES.get(self._kind)
        if frame_type is None or crc32c(body, self._kind) != self._crc:
            raise Malformed("frame has an unknown type or a bad checksum")
        return Frame(frame_type, body)


class ConnectionPurpose(StrEnum):
    """The kind of traffic that a connection carries."""

    MESSAGES = "messages"
    SNAPSHOT = "snapshot"


class Hello(msgspec.Struct, frozen=True, array_like=True):
    """The handshake message: the sender's identity and the member that it wants to reach.

    `to` is 0 in a WELCOME frame. `incarnation_salt` is empty if the sender has not joined a cluster
    yet. `cursor_key` is for a receiver that is joining, so a WELCOME frame does not carry it.
    """

    wire_version: int
    cluster_id: bytes
    incarnation: int
    incarnation_salt: bytes
    member_id: MemberId
    name: str
    nonce: bytes
    feature_level: int
    version: str
    to: MemberId
    purpose: ConnectionPurpose
    cursor_key: bytes


def make_hello(
    identity: Identity,
    name: str,
    version: str,
    to: int = 0,
    purpose: ConnectionPurpose = ConnectionPurpose.MESSAGES,
) -> Hello:
    """Build this member's hello."""
    return Hello(
        wire_version=WIRE_VERSION,
        cluster_id=identity.cluster_id,
        incarnation=identity.incarnation,
        incarnation_salt=identity.incarnation_salt,
        member_id=identity.member_id,
        name=name,
        nonce=identity.nonce,
        feature_level=FEATURE_LEVEL,
        version=version,
        to=MemberId(to),
        purpose=purpose,
        cursor_key=identity.cursor_key if to else b"",
    )


class RejectReason(StrEnum):
    """The reason for rejecting a connection. The first five are permanent.

    The values are part of the wire format.
    """

    WRONG_VERSION = "wrong wire version"
    WRONG_CLUSTER = "wrong cluster id"
    WRONG_INCARNATION = "wrong incarnation"
    WRONG_NONCE = "wrong nonce"
    REMOVED = "removed"
    WRONG_NAME = "wrong name"
    WRONG_MEMBER = "wrong member"
    TOO_OLD = "too old a version"
    BUSY = "busy, try later"
    OTHER = "other"  # Stands for every reason that a later version has added.

    @classmethod
    def _missing_(cls, _value: object) -> RejectReason:
        return cls.OTHER


class Rejection(msgspec.Struct, frozen=True, array_like=True):
    """The body of a REJECTION frame. `detail` is a message for the administrator."""

    reason: RejectReason
    detail: str


def validate_hello(
    hello: Hello,
    own: Identity,
    configuration: Configuration | None,
    *,
    removed: bool,
    feature_level: int,
) -> Rejection | None:
    """Return the reason to reject `hello`, or None to accept it.

    `configuration` is the active one, or None before this member has one. A sender that is not in
    it is accepted: it may be the leader of a later configuration, and the active one may never
    commit. `removed` must come from an *applied* configuration (safety rule 24). `feature_level` is
    the cluster's level. A member that supports only a lower level could not read the log.
    """
    if (rejection := _validate_version(hello, feature_level)) is not None:
        return rejection
    if hello.cluster_id != own.cluster_id:
        return Rejection(
            RejectReason.WRONG_CLUSTER, f"this member belongs to cluster {own.cluster_id.hex()}"
        )
    if not _same_incarnation(hello.incarnation, hello.incarnation_salt, own):
        return Rejection(
            RejectReason.WRONG_INCARNATION, f"this member is in incarnation {own.incarnation}"
        )
    if hello.to not in {0, own.member_id} or hello.member_id == own.member_id:
        return Rejection(RejectReason.WRONG_MEMBER, f"this is member {own.member_id}")
    if removed:
        return Rejection(RejectReason.REMOVED, f"member {hello.member_id} was removed")
    return _validate_nonce(hello, configuration)


def _validate_version(hello: Hello, feature_level: int) -> Rejection | None:
    if hello.wire_version != WIRE_VERSION:
        return Rejection(
            RejectReason.WRONG_VERSION,
            f"the peer uses wire version {hello.wire_version}, but this member supports only"
            f" {WIRE_VERSION}. Run the same version of faunadb on both.",
        )
    if hello.feature_level < PEER_LEVEL_MIN:
        return Rejection(
            RejectReason.TOO_OLD,
            f"{hello.version} cannot run beside this version. Upgrade by one minor version at a"
            " time, or stop all members and start them with the same version.",
        )
    if hello.feature_level < feature_level:
        supported = f"{hello.version} supports feature level {hello.feature_level}"
        return Rejection(
            RejectReason.TOO_OLD, f"{supported}, but the cluster requires {feature_level}"
        )
    return None


def _same_incarnation(number: int, salt: bytes, own: Identity) -> bool:
    """Compare incarnations, by number alone if either side does not know the salt yet."""
    unknown = not salt or not own.incarnation_salt
    return number == own.incarnation and (unknown or salt == own.incarnation_salt)


def _validate_nonce(hello: Hello, configuration: Configuration | None) -> Rejection | None:
    if configuration is None:
        return None
    peer = configuration.peer(hello.member_id)
    if peer is not None and peer.nonce and peer.nonce != hello.nonce:
        text = f"member {hello.member_id} has the data directory with nonce {peer.nonce.hex()}"
        return Rejection(RejectReason.WRONG_NONCE, text)
    return None


_encoder = msgspec.msgpack.Encoder()
_hello_decoder: msgspec.msgpack.Decoder[Hello] = msgspec.msgpack.Decoder(Hello)
_rejection_decoder: msgspec.msgpack.Decoder[Rejection] = msgspec.msgpack.Decoder(Rejection)
_COUNT = struct.Struct("<Q")


def encode_body(body: Hello | Rejection) -> bytes:
    """Encode the body of a HELLO, WELCOME or REJECTION frame."""
    return _encoder.encode(body)


def decode_hello(body: bytes) -> Hello:
    """Decode the body of a HELLO or WELCOME frame. Raises `Malformed`."""
    try:
        hello = _hello_decoder.decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"invalid hello: {error}") from error
    sizes = (len(hello.cluster_id), len(hello.nonce), len(hello.incarnation_salt))
    if sizes[:2] != (16, 16) or sizes[2] not in {0, 16} or hello.member_id < 1:
        raise Malformed("invalid hello: bad cluster ID, nonce, salt or member ID")
    return hello


def decode_rejection(body: bytes) -> Rejection:
    """Decode the body of a REJECTION frame. Raises `Malformed`."""
    try:
        return _rejection_decoder.decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"invalid rejection: {error}") from error


def encode_count(count: int) -> bytes:
    """Encode the body of a PING or ACK frame."""
    return _COUNT.pack(count)


def decode_count(body: bytes) -> int:
    """Decode the result of `encode_count`. Raises `Malformed`."""
    if len(body) != _COUNT.size:
        raise Malformed(f"expected a number of {_COUNT.size} bytes, got {len(body)} bytes")
    return int.from_bytes(body, "little")
