"""The idempotency table, which gives a retried write its first result without reapplying it.

A request ID contains its creation time. The table is ordered by that time and evicts records by it
alone, so an ID that is too old to be in the table can be recognized as such. The leader names the
end of the evicted keys in a transaction. See safety rule 5 in `docs/internals/safety.md`.

The IDs that a member generates for one batch form a group: they differ only in the last byte of the
nonce, their position. Consecutive records of a group in one log entry share a key-value pair, as
far as they fit in a page. Its key ends with all their positions.

Invariant: the state machine encodes the records, and the state hash covers them. Every version must
therefore store the same bytes for a log entry, whatever fields `QueryResponse` has gained.

Note: the leader must check the table before it proposes a write. A duplicate that reaches the state
machine is applied and reported.
"""

import hashlib
from collections.abc import Iterable
from itertools import islice

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import QueryResponse, RequestId, Transaction
from faunadb.model.schema import SystemCollection
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import DELETED
from faunadb.store.keyspace.ports import Reader
from faunadb.store.writes.effects import Effects

# The deduplication window, equal to the default query timeout. At 12,000 writes/s it holds 1.4
# million records.
REQUEST_HORIZON_US = 120_000_000
REQUEST_AHEAD_MAX_US = 60_000_000  # An ID further in the future comes from a wrong clock.
EVICTION_SLACK_US = 1_000_000  # Delays eviction so that records are evicted in batches.
EVICTION_OVERDUE_US = 10_000_000
EVICTION_BATCH_MAX = 1024
RESPONSE_BYTES_MAX = 4096
GROUP_REQUESTS_MAX = 256
GROUP_NONCE_BYTES = 15
_GROUP_KEY_BYTES = len(keys.REQUESTS) + 8 + GROUP_NONCE_BYTES
# A larger value would need consecutive free pages, which makes the state file grow.
_SHARED_BYTES_MAX = 4000
_RESPONSE_OVERHEAD_BYTES = 64  # An upper bound on the encoded numbers and length fields.
_STORED_FIELDS = slice(6)  # of a `QueryResponse`: those from `http_status` to `stats`
_fields = msgspec.structs.astuple
_encode = msgspec.msgpack.Encoder().encode
_WITH_SECRET = frozenset(
    int(coll).to_bytes(4, "big") for coll in (SystemCollection.KEY, SystemCollection.TOKEN)
)


class IdempotencyRecord(msgspec.Struct, frozen=True, array_like=True):
    """The stored outcome of a request that committed at `ts`.

    `response` is None if it was too large or contained a secret. `response_digest` then holds its
    SHA-256. A request that wrote nothing has neither.
    """

    ts: int
    response: QueryResponse | None
    response_digest: bytes

    @property
    def wrote_nothing(self) -> bool:
        return self.response is None and not self.response_digest


def response_to_store(
    response: QueryResponse, effects: Effects
) -> tuple[QueryResponse | None, bytes]:
    """Return (response, b"") for a response of up to 4 KiB, and (None, its SHA-256) otherwise.

    `response` belongs to a query that has written. A response to a write of a key or token is
    never stored, because it may reveal the secret.
    """
    response = result_only(response)
    size = len(response.data) + len(response.stats)
    if size + _RESPONSE_OVERHEAD_BYTES <= RESPONSE_BYTES_MAX and not _reveals_secret(effects):
        return response, b""
    encoded = _encode(response)
    if len(encoded) <= RESPONSE_BYTES_MAX and not _reveals_secret(effects):
        return response, b""
    return None, hashlib.sha256(encoded).digest()


def result_only(response: QueryResponse) -> QueryResponse:
    """Drop the parts that quote the query, because it may contain a password."""
    if response.summary or response.static_type or response.password_checks or response.plan:
        return msgspec.structs.replace(
            response, summary="", static_type="", password_checks=(), plan=""
        )
    return response


def _reveals_secret(effects: Effects) -> bool:
    for prefix, raw in effects.writes if effects.may_have_secret else ():
        if prefix[keys.OWNER] in _WITH_SECRET and prefix[:1] == keys.DOCUMENTS and raw != DELETED:
            return True
    return False


def is_in_window(request: RequestId, now_us: int, latest_us: int) -> bool:
    """Return True if the request ID is neither too old nor too far in the future to be tracked.

    The current time lies between `now_us` and `latest_us`.
    """
    return now_us - REQUEST_HORIZON_US <= request.created_us <= latest_us + REQUEST_AHEAD_MAX_US


def idempotency_record(transaction: Transaction) -> IdempotencyRecord:
    return IdempotencyRecord(transaction.ts, transaction.response, transaction.response_digest)


def request_pairs(transactions: Iterable[Transaction]) -> list[tuple[bytes, bytes]]:
    """Return the key-value pairs that record the outcomes of the requests in one log entry."""
    pairs: list[tuple[bytes, bytes]] = []
    created_us = 0
    group = b""
    key = b""
    size = 0
    records: list[bytes] = []
    for each in transactions:
        if (request := each.request) is None:
            continue
        response = None if each.response is None else _fields(each.response)[_STORED_FIELDS]
        raw = _encode((each.ts, response, each.response_digest))
        nonce = request.nonce
        size += len(raw)
        if nonce[:-1] != group or request.created_us != created_us or size > _SHARED_BYTES_MAX:
            if records:
                pairs.append((key, _join(records)))
            created_us = request.created_us
            group = nonce[:-1]
            size = len(raw)
            records = []
            key = _group_key(created_us, group)
        key += nonce[-1:]
        records.append(raw)
    if records:
        pairs.append((key, _join(records)))
    return pairs


def _join(records: list[bytes]) -> bytes:
    return records[0] if len(records) == 1 else _encode(list(map(msgspec.Raw, records)))


def split_request_key(key: bytes) -> tuple[bytes, bytes]:
    """Return the key of the group and the positions in a key of the table."""
    return key[:_GROUP_KEY_BYTES], key[_GROUP_KEY_BYTES:]


def group_pairs(reader: Reader, group_key: bytes) -> list[tuple[bytes, bytes]]:
    """Return the stored pairs of one group. Usually there are none."""
    end = group_key + b"\xff\xff"
    return list(reader.scan(group_key, end)) if reader.first(group_key, end) else []


def _group_key(created_us: int, nonce: bytes) -> bytes:
    assert len(nonce) == GROUP_NONCE_BYTES, "the API layer must reject invalid request ids"
    assert 0 <= created_us < 2**64, "the API layer must reject invalid request ids"
    return keys.REQUESTS + created_us.to_bytes(8, "big") + nonce


class RequestTable:
    """The idempotency records in `reader`, which must not change while this object is in use.

    Consecutive lookups in one group read the store once.
    """

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._group: tuple[int, bytes] | None = None
        self._pairs: list[tuple[bytes, bytes]] = []

    def find(self, request: RequestId) -> IdempotencyRecord | None:
        """Return the record of a request, or None. Raises `Malformed` if it is corrupt."""
        group = request.created_us, request.nonce[:-1]
        if group != self._group:
            self._group, self._pairs = group, group_pairs(self._reader, _group_key(*group))
        for key, raw in self._pairs:
            positions = key[_GROUP_KEY_BYTES:]
            if request.nonce[-1] in positions:
                return _decode_records(raw, len(positions))[positions.index(request.nonce[-1])]
        return None


def records_in(pair: tuple[bytes, bytes]) -> Iterable[tuple[int, IdempotencyRecord]]:
    """Return the position and the record of each request in a pair of the table."""
    _, positions = split_request_key(pair[0])
    return zip(positions, _decode_records(pair[1], len(positions)), strict=True)


def _decode_records(raw: bytes, count: int) -> list[IdempotencyRecord]:
    try:
        if count == 1:
            return [msgspec.msgpack.decode(raw, type=IdempotencyRecord)]
        records = msgspec.msgpack.decode(raw, type=list[IdempotencyRecord])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode idempotency record: {error}") from error
    if len(records) != count:
        raise Malformed(f"expected {count} idempotency records, but found {len(records)}")
    return records


def oldest_request_us(reader: Reader) -> int | None:
    """Return the creation time of the oldest request in the table, or None if it is empty."""
    for key, _ in reader.scan(keys.REQUESTS, keys.REQUESTS_END):
        return int.from_bytes(key[1:9], "big")
    return None


def is_eviction_overdue(reader: Reader, ts: int) -> bool:
    """Return True if expired records remain, because too few transactions evict them."""
    oldest_us = oldest_request_us(reader)
    return oldest_us is not None and oldest_us < ts - REQUEST_HORIZON_US - EVICTION_OVERDUE_US


def evicted_span(transaction: Transaction) -> tuple[bytes, bytes]:
    """Return the [start, end) range of the records that a transaction evicts. It may be empty.

    The range never includes a record that is still in the deduplication window.
    """
    return keys.REQUESTS, min(transaction.requests_end, _expired_end(transaction.ts))


def _expired_end(ts: int) -> bytes:
    return keys.REQUESTS + max(ts - REQUEST_HORIZON_US, 0).to_bytes(8, "big")


class EvictionPlanner:
    """Chooses the `requests_end` of a leader's transactions. `due_us` is the next time to ask."""

    def __init__(self) -> None:
        self.due_us = 0
        self._evicted_end = keys.REQUESTS  # The store may still have records below it.

    def next_end(self, reader: Reader, ts: int) -> bytes:
        """Return the end of the next batch of records that have expired at `ts`, or `b""`.

        The caller must propose the result.
        """
        end = _expired_end(ts)
        batch = islice(reader.scan(self._evicted_end, end), EVICTION_BATCH_MAX + 1)
        expired = [key for key, _ in batch]
        if len(expired) > EVICTION_BATCH_MAX:
            end = expired[-1]
        else:
            self.due_us = ts + EVICTION_SLACK_US
        if not expired:
            return b""
        self._evicted_end = end
        return end
