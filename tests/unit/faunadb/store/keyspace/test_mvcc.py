"""Tests that a snapshot sees the newest version at or before it, unless deleted or expired."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.errors import Malformed
from faunadb.model.values import TRANSACTION_TIME, Time, Value
from faunadb.store.keyspace import keys, mvcc
from support.effort import examples
from support.store import MemoryKeyValue

Write = tuple[int, int, int | None, int | None]  # doc id, ts, content, ttl in microseconds
writes = st.lists(
    st.tuples(
        st.integers(1, 4),
        st.integers(1, 30),
        st.one_of(st.none(), st.integers(0, 9)),
        st.one_of(st.none(), st.integers(1, 40)),
    ),
    unique_by=lambda write: write[:2],
    max_size=25,
)


def stored(history: list[Write]) -> MemoryKeyValue:
    kv = MemoryKeyValue()
    for doc_id, ts, content, ttl in history:
        raw = mvcc.DELETED
        if content is not None:
            raw = mvcc.encode_version(
                {"n": content}, None if ttl is None else Time.from_micros(ttl)
            )
        kv.pairs[keys.document_prefix(0, 1024, doc_id) + keys.suffix(ts)] = raw
    return kv


def model(history: list[Write], doc_id: int, at: int) -> int | None:
    known = [write for write in history if write[0] == doc_id and write[1] <= at]
    if not known:
        return None
    _, _, content, ttl = max(known, key=lambda write: write[1])
    return content if ttl is None or ttl > at else None


@settings(max_examples=examples(200), deadline=None)
@given(writes, st.integers(0, 40))
def test_snapshot_reads_match_model(history: list[Write], at: int) -> None:
    """Point reads and scans in both directions agree with a search through a list of versions."""
    expected = {doc_id: model(history, doc_id, at) for doc_id in range(1, 5)}
    expected = {doc_id: content for doc_id, content in expected.items() if content is not None}
    head = keys.collection_prefix(0, 1024)
    with stored(history).read() as reader:
        points = {}
        for doc_id in range(1, 5):
            version = mvcc.newest(reader, keys.document_prefix(0, 1024, doc_id), at)
            if version is not None and version.live_at(at):
                points[doc_id] = mvcc.decode_fields(version.raw, version.ts)["n"]
        scans = [
            [
                (
                    keys.entry_doc_id(version.prefix),
                    mvcc.decode_fields(version.raw, version.ts)["n"],
                )
                for version in mvcc.scan_newest(
                    reader, head, keys.successor(head), at, reverse=reverse
                )
                if version.live_at(at)
            ]
            for reverse in (False, True)
        ]
    assert expected == points
    assert sorted(expected.items()) == scans[0]
    assert scans[0] == scans[1][::-1]


def test_transaction_time_decodes_as_version_timestamp() -> None:
    raw = mvcc.encode_version({"a": [TRANSACTION_TIME], "b": 1}, None)
    assert {"a": [Time(7000)], "b": 1} == mvcc.decode_fields(raw, 7)
    assert {"a": [TRANSACTION_TIME], "b": 1} == mvcc.decode_fields(raw, None)


@pytest.mark.parametrize(
    "raw",
    [b"", b"\x00", b"\x07", b"\x01", b"\x02\x00", b"\x01\xc1", b"\x01\x01", b"\x02" + bytes(13)],
)
def test_invalid_document_bytes_are_malformed(raw: bytes) -> None:
    with pytest.raises(Malformed):
        mvcc.decode_fields(raw, 1)


def test_truncated_ttl_and_non_array_entry_are_malformed() -> None:
    with pytest.raises(Malformed):
        mvcc.decode_ttl(b"\x02\x00")
    with pytest.raises(Malformed):
        mvcc.decode_values(mvcc.encode_version({}, None), 1)
    values: tuple[Value, ...] = (1, "a")
    assert list(values) == mvcc.decode_values(mvcc.encode_version(list(values), Time(9)), 1)


@pytest.mark.parametrize("at", [0, 1, 5, 9, 10, 21, 29, 40])
def test_scan_of_long_histories_matches_point_reads(at: int) -> None:
    """Scans seek past a long run of versions, whether they are too new or superseded."""
    counts = {1: 30, 2: 1, 3: 9, 4: 8, 5: 30, 6: 10}
    history = [(n, ts, ts, None) for n, count in counts.items() for ts in range(n, n + count)]
    head = keys.collection_prefix(0, 1024)
    with stored([*history]).read() as reader:
        points = [mvcc.newest(reader, keys.document_prefix(0, 1024, n), at) for n in counts]
        forward = list(mvcc.scan_newest(reader, head, keys.successor(head), at))
        backward = list(mvcc.scan_newest(reader, head, keys.successor(head), at, reverse=True))

    assert [version for version in points if version] == forward == backward[::-1]
