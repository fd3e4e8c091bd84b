"""Tests for the encoding of values and log payloads. The corpus pins their bytes."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.errors import DecoderOverflow, Malformed
from faunadb.model.codec import (
    FORMAT_VERSION,
    AuditedTransaction,
    DisableWrites,
    EnableWrites,
    HashPoint,
    LeaseWorker,
    Payload,
    QueryResponse,
    RaiseCeiling,
    RaiseFeatureLevel,
    RemoveVersions,
    Replay,
    RequestId,
    Standby,
    Transaction,
    TransactionBatch,
    decode_payload,
    encode_payload,
    written_pairs_count,
)
from faunadb.model.value_codec import (
    block_decoder,
    decode_value,
    encode_value,
    fields_decoder,
    without_field,
)
from faunadb.model.values import (
    Fields,
    TransactionTime,
    Value,
)
from support.effort import examples, fuzz_inputs
from support.store.values import values

FUZZ_EXAMPLES = fuzz_inputs(2000)  # per decoder
requests = st.builds(RequestId, st.integers(0, 2**62), st.binary(min_size=16, max_size=16))
pairs = st.tuples(st.binary(max_size=20), st.binary(max_size=20))
responses = st.builds(
    QueryResponse, st.integers(200, 599), st.binary(), st.text(), st.integers(0, 2**62), st.just(0)
)
payloads: st.SearchStrategy[Payload] = st.one_of(
    st.builds(
        Transaction,
        st.integers(0, 2**62),
        st.integers(0, 2**62),
        st.lists(pairs, max_size=4).map(tuple),
        st.one_of(st.none(), requests),
        st.one_of(st.none(), responses),
        st.binary(max_size=32),
        st.binary(max_size=32),
    ),
    st.builds(RaiseCeiling, st.integers(0, 2**62)),
    st.builds(RemoveVersions, st.integers(0), st.lists(st.binary()).map(tuple), st.none() | pairs),
    st.builds(HashPoint),
    st.builds(EnableWrites),
    st.builds(DisableWrites),
    st.builds(RaiseFeatureLevel, st.integers(1, 2**31)),
    st.builds(LeaseWorker, st.integers(0, 2**62), st.binary()),
).filter(lambda payload: all(abs(v) < 2**63 for v in _integers(payload)))


def _integers(payload: Payload) -> list[int]:
    return [
        item
        for item in (getattr(payload, name) for name in payload.__struct_fields__)
        if isinstance(item, int)
    ]


@settings(max_examples=examples(300), deadline=None)
@given(values)
def test_value_round_trips(value: Value) -> None:
    """The test compares encodings instead of values because NaN is not equal to itself."""
    encoded = encode_value(value)
    assert encoded == encode_value(decode_value(encoded))
    assert encoded == encode_value(decode_value(memoryview(encoded)))


@settings(max_examples=examples(200), deadline=None)
@given(payloads)
def test_payload_round_trips(payload: Payload) -> None:
    encoded = encode_payload(payload)
    assert FORMAT_VERSION == encoded[0]
    assert payload == decode_payload(encoded)


@settings(max_examples=FUZZ_EXAMPLES, deadline=None)
@given(st.binary(max_size=40))
def test_arbitrary_bytes_decode_or_raise_malformed(data: bytes) -> None:
    for decode in (decode_value, decode_payload):
        try:
            decode(data)
        except Malformed:
            continue


@settings(max_examples=examples(300), deadline=None)
@given(payloads, st.integers(0, 10_000), st.integers(1, 255))
def test_damaged_payload_decodes_or_raises_malformed(
    payload: Payload, offset: int, change: int
) -> None:
    encoded = bytearray(encode_payload(payload))
    encoded[offset % len(encoded)] ^= change
    for damaged in (bytes(encoded), bytes(encoded[: offset % len(encoded)])):
        try:
            decode_payload(damaged)
        except Malformed:
            continue


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xc1",
        b"\x91" * 100_000,
        b"\x81" * 5000,
        bytes.fromhex("c70101"),
        bytes.fromhex("c7020300"),
        bytes.fromhex("c7010900"),
        bytes.fromhex("d40501"),
        bytes.fromhex("0101"),
    ],
)
def test_decode_value_rejects_invalid_data(data: bytes) -> None:
    """Covers empty input, reserved bytes, deep nesting and bad extensions."""
    with pytest.raises(Malformed):
        decode_value(data)


def test_unknown_format_version_is_malformed() -> None:
    encoded = encode_payload(HashPoint())
    for data in (b"", bytes((FORMAT_VERSION + 1,)) + encoded[1:], encoded + b"\x00"):
        with pytest.raises(Malformed):
            decode_payload(data)


def test_encoding_unstorable_value_fails_assertion() -> None:
    """The query engine must convert values before they reach the codec."""
    with pytest.raises(AssertionError, match="not storable"):
        encode_value([object()])  # type: ignore[list-item]
    fields: Fields = {"a": [TransactionTime()]}
    assert fields == decode_value(encode_value(fields))


@pytest.mark.parametrize("count", [0, 15, 16, 65_535, 65_536])
def test_writes_of_every_payload_are_counted_without_decoding(count: int) -> None:
    one = Transaction(1, 1, ((b"key", b"value"),) * count)
    audited, batch = AuditedTransaction(2, 2, one.writes), TransactionBatch((one, one))
    replay = Replay(Standby("", 1, 1, 2), 2, (one, RemoveVersions(1, (b"key",)), audited, batch))
    payloads = RaiseCeiling(1), one, audited, batch, replay

    counts = [written_pairs_count(memoryview(encode_payload(each))) for each in payloads]

    assert [0, count, count, 2 * count, 4 * count] == counts


@given(st.sampled_from([b"", b"\x94\x01", b"\x92\x0a", b"\x94\x0d"]), st.binary(max_size=12))
def test_counting_the_writes_of_an_invalid_payload_raises_nothing(head: bytes, rest: bytes) -> None:
    assert written_pairs_count(bytes([FORMAT_VERSION]) + head + rest) >= 0


@pytest.mark.parametrize(
    "decode",
    [
        decode_value,
        fields_decoder(["a"]),
        lambda data: without_field(data, "a"),
        lambda data: block_decoder(["a"])([data]),
    ],
)
def test_nesting_that_exhausts_the_stack_is_a_decoder_overflow(decode) -> None:
    field, array_of_one = b"\x81\xa1a", b"\x91"

    with pytest.raises(DecoderOverflow):
        decode(field + array_of_one * 4_000_000 + encode_value(None))
