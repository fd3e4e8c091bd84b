"""Tests for state metadata, worker number leases, ID generation and idempotency records."""

import pytest

from faunadb.errors import Malformed
from faunadb.model.codec import QueryResponse, RequestId, Transaction
from faunadb.model.schema import SystemCollection
from faunadb.store.keyspace.ids import EPOCH_MS, SHARES, IdSource
from faunadb.store.keyspace.keys import document_prefix
from faunadb.store.keyspace.mvcc import DELETED
from faunadb.store.replicated.idempotency import (
    RESPONSE_BYTES_MAX,
    RequestTable,
    is_in_window,
    request_pairs,
    response_to_store,
)
from faunadb.store.replicated.metadata import (
    LEASES_MAX,
    StateMetadata,
    lease_worker,
    metadata_pair,
    read_metadata,
)
from faunadb.store.writes.effects import Effects, ReadSet
from support.store import MemoryKeyValue

FORMAT = metadata_pair(StateMetadata())[1][:1]  # the version byte


def test_metadata_round_trips() -> None:
    """An empty state has the default metadata."""
    kv, record = MemoryKeyValue(), StateMetadata((3, 9), b"c", (2, 4), 5, 6, open_for_clients=True)
    with kv.read() as reader:
        assert StateMetadata() == read_metadata(reader)
        kv.pairs[metadata_pair(record)[0]] = metadata_pair(record)[1]
        assert record == read_metadata(reader)


@pytest.mark.parametrize("raw", [b"", FORMAT, FORMAT + b"\xc1", FORMAT + b"\x91\x05"])
def test_invalid_metadata_is_malformed(raw: bytes) -> None:
    kv = MemoryKeyValue()
    kv.pairs[metadata_pair(StateMetadata())[0]] = raw
    with kv.read() as reader, pytest.raises(Malformed):
        read_metadata(reader)


def test_worker_number_is_leased_to_one_process() -> None:
    """A process keeps its number, and a new process of the same member gets a new one."""
    record, first = lease_worker(StateMetadata(), 1, b"a")
    record, second = lease_worker(record, 2, b"b")
    assert (record, first) == lease_worker(record, 1, b"a")
    record, third = lease_worker(record, 1, b"c")
    assert 3 == len({first, second, third})
    assert [(1, third), (2, second)] == [(lease.member, lease.worker) for lease in record.leases]


def test_worker_numbers_wrap_around_and_stay_unique() -> None:
    """After 1,024 the numbers wrap and skip those in use. The number of leases is bounded."""
    record, held = lease_worker(StateMetadata(), 1, b"kept")
    for number in range(3000):
        record, worker = lease_worker(record, 2, b"%d" % number)
        assert worker != held
        assert 0 <= worker < 1024
    for member in range(3, 2000):
        record, _ = lease_worker(record, member, b"x")
    assert LEASES_MAX == len(record.leases)
    assert LEASES_MAX == len({lease.worker for lease in record.leases})


def test_generated_id_layout() -> None:
    """An ID has 43 bits of milliseconds, 10 of sequence and 10 of worker, and never decreases."""
    source = IdSource(5)
    now = (EPOCH_MS + 1) * 1000
    first, step = (1 << 20) + 5, SHARES * 1024
    assert [first, first + step] == [source.generate(now) for _ in range(2)]
    assert source.generate(0) == first + 2 * step
    assert source.generate((EPOCH_MS + 2**43 - 1) * 1000) < 2**63


def test_processes_of_one_member_generate_distinct_ids() -> None:
    """They share a worker number and a clock."""
    sources = [IdSource(5, share) for share in range(SHARES)]
    generated = [
        source.generate((EPOCH_MS + ms) * 1000) for ms in range(3) for source in sources * 300
    ]
    assert len(generated) == len(set(generated))


def test_large_response_is_stored_as_digest() -> None:
    """Responses of up to 4 KiB are stored in full."""
    short = QueryResponse(200, b"1", "", 1, 0)
    long = QueryResponse(200, b"1" * RESPONSE_BYTES_MAX, "", 1, 0)
    assert (short, b"") == response_to_store(short, effects_with())
    stored, digest = response_to_store(long, effects_with())
    assert stored is None
    assert 32 == len(digest)


@pytest.mark.parametrize("coll", [SystemCollection.KEY, SystemCollection.TOKEN])
def test_response_that_may_contain_secret_is_not_stored(coll: int) -> None:
    """The log, state and backups hold only a key's hash, but the response holds the secret."""
    response = QueryResponse(200, b'"secret"', "", 1, 0)

    assert (None, 32) == stored_response_and_digest_size(
        response, effects_with((document_prefix(0, coll, 1), b"version"))
    )
    assert (response, 0) == stored_response_and_digest_size(
        response, effects_with((document_prefix(0, coll, 1), DELETED))
    )
    assert (response, 0) == stored_response_and_digest_size(
        response, effects_with((document_prefix(0, 1024, 1), b"version"))
    )


def effects_with(*writes: tuple[bytes, bytes]) -> Effects:
    return Effects((1, 1), 1, 1, ReadSet(), writes)


def stored_response_and_digest_size(
    response: QueryResponse, effects: Effects
) -> tuple[QueryResponse | None, int]:
    stored, digest = response_to_store(response, effects)
    return stored, len(digest)


def test_idempotency_record_round_trips() -> None:
    """Invalid record bytes and invalid request IDs are rejected."""
    kv, request = MemoryKeyValue(), RequestId(5, b"n" * 16)
    response = QueryResponse(200, b"1", "", 1, 0)
    with kv.read() as reader:
        assert RequestTable(reader).find(request) is None
        ((key, raw),) = request_pairs([Transaction(7, 7, (), request, response)])
        kv.pairs[key] = raw
        found = RequestTable(reader).find(request)
        assert found is not None
        assert (7, response) == (found.ts, found.response)
        kv.pairs[key] = b"\xc1"
        with pytest.raises(Malformed):
            RequestTable(reader).find(request)
    with pytest.raises(AssertionError, match="invalid request id"):
        request_pairs([Transaction(7, 7, (), RequestId(5, b"short"))])


def test_request_id_window_is_two_minutes_back_and_one_ahead() -> None:
    now, second = 10**15, 1_000_000
    creation_times = [now - 121 * second, now - 119 * second, now + 59 * second, now + 61 * second]
    ids = [RequestId(created_us, bytes(16)) for created_us in creation_times]

    assert [False, True, True, False] == [is_in_window(id_, now, now) for id_ in ids]
    assert [False, True, True, True] == [is_in_window(id_, now, now + 2 * second) for id_ in ids]
