"""The writes to a state that is being received, which applies the log before it has all pairs.

That is possible because the effect of an entry on a key depends on no other key (safety rule 12 in
`docs/internals/safety.md`). The usage counters are the exception, so they arrive last.

LMDB fills its pages only when it appends, and a state with half-empty pages would not fit a nearly
full volume. A new pair at or above the cursor is therefore *parked* under the upper-case form of
its type byte, which sorts before all real keys. It moves to its key when the cursor passes it.

Invariants: the state has exactly those pairs of the source at the applied entry that are below the
cursor or have a timestamp after the start. The hash and the sizes always count the real key.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import (
    Payload,
    RemoveVersions,
    Replay,
    Transaction,
    decode_payload,
    transactions_in,
)
from faunadb.raft.entries import Entry, EntryKind
from faunadb.state_machine import StateHash
from faunadb.store.history.mvcc_gc import removed_spans
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import KEY_BYTES_MAX, Reader, stored_bytes
from faunadb.store.replicated.idempotency import evicted_span, request_pairs
from faunadb.store.replicated.metadata import StateMetadata

Pair = tuple[bytes, bytes]
_WRITTEN_TYPES = (keys.DOCUMENTS, keys.INDEXES, keys.REQUESTS, keys.SCHEMA)  # in key order


class PairWriter(Reader, Protocol):
    """The part of a `Writer` that a copy needs. `put_sorted` gets only keys beyond the cursor."""

    def put_many(self, pairs: Iterable[Pair]) -> object: ...

    def put_sorted(self, pairs: Sequence[Pair]) -> None: ...

    def delete_many(self, keys: Iterable[bytes]) -> None: ...


class PartialState:
    """One write transaction. `totals` has the hash and the sizes of the state's pairs.

    `parked_bytes` is the change in the stored size of the parked pairs. Unless `is_hashed`, the
    hash in `totals` does not change. `start_ts` is the last timestamp at the start of the snapshot.
    """

    def __init__(
        self,
        writer: PairWriter,
        cursor: bytes,
        totals: StateMetadata,
        *,
        start_ts: int,
        is_hashed: bool,
    ) -> None:
        self._start_ts = start_ts
        self._is_hashed = is_hashed
        self._writer = writer
        self._cursor = cursor
        self.totals = totals
        self.parked_bytes = 0
        self._puts: dict[bytes, bytes] = {}

    def apply(self, entries: Iterable[Entry]) -> None:
        """Apply the effects of entries on the pairs. Raises `Malformed` for an invalid entry."""
        for entry in entries:
            if entry.kind is EntryKind.DATA:
                self._apply(decode_payload(entry.payload))
        self._flush()

    def advance(self, cursor: bytes, pairs: Sequence[Pair]) -> None:
        """Append `pairs` and the parked pairs up to `cursor`, which becomes the new cursor."""
        parked = list(self._parked_pairs(self._cursor, cursor))
        self._writer.delete_many([_parked(key) for key, _ in parked])
        self._writer.put_sorted(sorted(dict([*pairs, *parked]).items()) if parked else pairs)
        self._cursor, self.parked_bytes = cursor, self.parked_bytes - stored_bytes(parked)
        self._add_to_totals(pairs, 1)

    def replace_counters(self, counters: Sequence[Pair]) -> None:
        """Store the usage counters. An earlier last block may have stored others."""
        self._delete(list(self._writer.scan(keys.USAGE, keys.USAGE_END)))
        self._writer.put_many(counters)
        self._count(counters, 1)

    def _apply(self, payload: Payload) -> None:
        if isinstance(payload, Replay):
            for change in payload.changes:
                self._apply(change)
        elif isinstance(payload, RemoveVersions):
            for span in removed_spans(payload):
                pairs = self._pairs(*span)
                self._delete([pair for pair in pairs if keys.key_ts(pair[0]) <= payload.horizon_us])
        else:
            self._write(transactions_in(payload))

    def _write(self, transactions: Sequence[Transaction]) -> None:
        for transaction in transactions:
            self._puts.update(transaction.writes)
            self._puts.update(filter(self._is_never_sent, transaction.loaded))
        self._puts.update(request_pairs(transactions))
        for transaction in transactions:
            if transaction.requests_end:
                self._delete(self._pairs(*evicted_span(transaction)))

    def _is_never_sent(self, loaded: Pair) -> bool:
        """Return whether no later block has a loaded pair among its pairs (safety rule 48)."""
        return loaded[0] < self._cursor or keys.key_ts(loaded[0]) > self._start_ts

    def _flush(self) -> None:
        pairs = list(self._puts.items())
        self._puts = {}
        if any(key[:1] not in _WRITTEN_TYPES or len(key) > KEY_BYTES_MAX for key, _ in pairs):
            raise Malformed("an entry in a snapshot block writes an invalid key")
        # Only the record of a request that was applied twice can replace a pair.
        requests = [key for key, _ in pairs if key[:1] == keys.REQUESTS]
        found = [(key, self._writer.get(self._stored_key(key))) for key in requests]
        self._count([(key, old) for key, old in found if old is not None], -1)
        self._writer.put_many([(self._stored_key(key), value) for key, value in pairs])
        self._count(pairs, 1)

    def _pairs(self, start: bytes, end: bytes) -> list[Pair]:
        """Return the pairs in [start, end) with their real keys, whether they are parked or not."""
        if self._puts:
            self._flush()
        passed = self._writer.scan(start, end) if start < self._cursor else ()
        return [*passed, *self._parked_pairs(max(start, self._cursor), end)]

    def _parked_pairs(self, start: bytes, end: bytes) -> Iterator[Pair]:
        for kind in _WRITTEN_TYPES:
            low = max(start, kind)
            high = min(end, keys.successor(kind))
            if low < high:
                for key, value in self._writer.scan(_parked(low), _parked(high)):
                    yield kind + key[1:], value

    def _delete(self, pairs: Sequence[Pair]) -> None:
        self._writer.delete_many([self._stored_key(key) for key, _ in pairs])
        self._count(pairs, -1)

    def _stored_key(self, key: bytes) -> bytes:
        return key if key < self._cursor else _parked(key)

    def _count(self, pairs: Sequence[Pair], sign: int) -> None:
        if pairs:
            parked = [pair for pair in pairs if pair[0] >= self._cursor]
            self.parked_bytes += sign * stored_bytes(parked)
            self._add_to_totals(pairs, sign)

    def _add_to_totals(self, pairs: Sequence[Pair], sign: int) -> None:
        self.totals = self.totals.with_sizes(pairs, sign)
        if self._is_hashed:
            state_hash = StateHash(self.totals.state_hash)
            (state_hash.add if sign > 0 else state_hash.remove)(pairs)
            self.totals = msgspec.structs.replace(self.totals, state_hash=state_hash.digest())


def _parked(key: bytes) -> bytes:
    return key[:1].upper() + key[1:]
