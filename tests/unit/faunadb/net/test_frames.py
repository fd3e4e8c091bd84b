"""Tests of the peer protocol's frame encoding and hello validation, without sockets."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.errors import Malformed
from faunadb.model.codec import FEATURE_LEVEL
from faunadb.net import frames
from faunadb.net.frames import Frame, FrameReader, FrameType, RejectReason
from faunadb.ports import Identity
from faunadb.raft.entries import Configuration, MemberId, Peer
from support.effort import fuzz_inputs

FUZZ = fuzz_inputs(300)
OWN = Identity(b"c" * 16, MemberId(1), b"1" * 16, 1, b"s" * 16, b"k" * 32)
OTHER = Identity(b"c" * 16, MemberId(2), b"2" * 16, 1, b"s" * 16, b"k" * 32)
TWO_VOTERS = Configuration(
    voters=(Peer(MemberId(1), "a", b"1" * 16), Peer(MemberId(2), "b", b"2" * 16)),
    highest_member_id=MemberId(3),
)


def hello(**changes: object) -> frames.Hello:
    base = frames.make_hello(OTHER, "b", "0.1", to=1)
    return frames.Hello(**{**{f: getattr(base, f) for f in base.__struct_fields__}, **changes})


@given(st.lists(st.binary(max_size=200), max_size=5), st.integers(1, 50))
def test_frames_are_decoded_however_the_stream_is_split(bodies: list[bytes], size: int) -> None:
    sent = b"".join(frames.encode_frame(FrameType.NODE, body) for body in bodies)
    reader = FrameReader()

    decoded = [f for at in range(0, len(sent), size) for f in reader.feed(sent[at : at + size])]

    assert [Frame(FrameType.NODE, body) for body in bodies] == decoded


@given(st.binary(min_size=1, max_size=100), st.data())
def test_frame_with_flipped_bit_is_never_delivered(body: bytes, data: st.DataObject) -> None:
    sent = bytearray(frames.encode_frame(FrameType.MESSAGE, body))
    at = data.draw(st.integers(0, len(sent) * 8 - 1))
    sent[at // 8] ^= 1 << (at % 8)
    try:
        assert [] == FrameReader().feed(bytes(sent))
    except Malformed:
        return


@settings(max_examples=FUZZ)
@given(st.binary(max_size=300))
def test_peer_decoders_raise_only_malformed(data: bytes) -> None:
    for decode in (
        FrameReader().feed,
        frames.decode_hello,
        frames.decode_rejection,
    ):
        try:
            decode(data)
        except Malformed:
            continue


def test_large_frame_is_rejected_before_the_hello() -> None:
    """The header alone is enough to reject it."""
    with pytest.raises(Malformed):
        FrameReader().feed(frames.encode_frame(FrameType.HELLO, bytes(1_000_000))[:20])


def test_hello_round_trip() -> None:
    assert hello() == frames.decode_hello(frames.encode_body(hello()))


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({}, None),
        ({"to": 0}, None),
        ({"incarnation_salt": b""}, None),
        ({"member_id": 4}, None),
        ({"wire_version": frames.WIRE_VERSION + 1}, RejectReason.WRONG_VERSION),
        ({"cluster_id": b"x" * 16}, RejectReason.WRONG_CLUSTER),
        ({"incarnation": 2}, RejectReason.WRONG_INCARNATION),
        ({"incarnation_salt": b"x" * 16}, RejectReason.WRONG_INCARNATION),
        ({"nonce": b"x" * 16}, RejectReason.WRONG_NONCE),
        ({"to": 3}, RejectReason.WRONG_MEMBER),
        ({"member_id": 1}, RejectReason.WRONG_MEMBER),
        ({"member_id": 3}, None),
    ],
)
def test_hello_is_validated_against_identity_and_configuration(
    changes: dict[str, object], reason: RejectReason | None
) -> None:
    """The cluster, incarnation and nonce must match. A member ID that is not listed is accepted."""
    rejection = frames.validate_hello(
        hello(**changes), OWN, TWO_VOTERS, removed=False, feature_level=FEATURE_LEVEL
    )

    assert reason == (rejection.reason if rejection else None)


def test_member_below_the_cluster_feature_level_is_rejected() -> None:
    """It would be unable to decode the log."""
    rejections = [
        frames.validate_hello(hello(), OWN, TWO_VOTERS, removed=False, feature_level=level)
        for level in (FEATURE_LEVEL, FEATURE_LEVEL + 1)
    ]

    assert [None, RejectReason.TOO_OLD] == [each and each.reason for each in rejections]


def test_version_before_the_previous_one_is_rejected_at_any_level_of_the_cluster() -> None:
    rejections = [
        frames.validate_hello(
            hello(feature_level=level), OWN, TWO_VOTERS, removed=False, feature_level=1
        )
        for level in (3, 4)
    ]

    assert [RejectReason.TOO_OLD, None] == [each and each.reason for each in rejections]


def test_hello_of_removed_member_is_rejected() -> None:
    """The caller sets `removed` only on the basis of an applied configuration."""
    rejection = frames.validate_hello(
        hello(), OWN, TWO_VOTERS, removed=True, feature_level=FEATURE_LEVEL
    )

    assert rejection is not None
    assert RejectReason.REMOVED is rejection.reason


def test_member_without_configuration_accepts_any_nonce() -> None:
    assert None is frames.validate_hello(
        hello(nonce=b"x" * 16), OWN, None, removed=False, feature_level=FEATURE_LEVEL
    )
