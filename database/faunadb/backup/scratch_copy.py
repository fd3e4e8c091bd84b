"""The scratch copy of a backup, which stores documents and index entries in packs.

A backup cannot upload pairs as they arrive, because the entries that follow still add and remove
pairs among them. Few pairs change, though, and no query reads the copy. A run of sorted pairs is
therefore stored as one value, a *pack*, which costs far less than storing each pair.

A pack never changes. Later writes are stored as ordinary *loose* pairs, which take precedence, and
a removal is a loose pair with the value `_REMOVED`.

Invariants: packs do not overlap. The key of a pack is its last key with another type byte.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain

import msgspec

from faunadb.disk.ports import BulkReader
from faunadb.errors import Corrupt
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import (
    before,
    between,
    blocks_before,
    pairs_bytes,
    with_prefix,
    without_prefixes,
)
from faunadb.store.keyspace.ports import AFTER_ALL_KEYS, KeyValue, Reader, Writer

PACK_BYTES = 64 * 1024  # on average; a removal of a single pair decodes its whole pack
# These type bytes lie between those of the index entries and the metadata, so packs are appended.
_PACK_TYPES = {keys.DOCUMENTS: b"j", keys.INDEXES: b"k"}
_PACKS = b"j"
_PACKS_END = b"l"
_REMOVED = b"\xffremoved"  # No version begins with this byte.
_decoder = msgspec.msgpack.Decoder(list[Pair])


class ScratchCopy:
    """The target of a `Receiver` that keeps its packs and loose pairs in `store`."""

    def __init__(self, store: KeyValue) -> None:
        self._store = store

    @contextmanager
    def write(self) -> Iterator[_ScratchWriter]:
        with self._store.write() as writer:
            yield _ScratchWriter(writer)


class ScratchReader:
    """Implements `Reader` for the copy in a transaction of its store."""

    moves = 0

    def __init__(self, stored: Reader) -> None:
        self._stored = stored
        self._last_pack: list[Pair] = []  # History is removed in key order, by many short scans.

    def get(self, key: bytes) -> bytes | None:
        pair = self.first(key, key + b"\0")
        return None if pair is None else pair[1]

    def first(self, start: bytes, end: bytes) -> Pair | None:
        return next(self.scan(start, end), None)

    def scan(self, start: bytes, end: bytes | None, *, reverse: bool = False) -> Iterator[Pair]:
        end = AFTER_ALL_KEYS if end is None else end
        packed = (between(pack, start, end) for pack in self._packs(start, end))
        stored = self._stored.scan(start, end)
        loose = ([pair] for pair in stored if not _PACKS <= pair[0] < _PACKS_END)
        pairs = chain.from_iterable(_merged(packed, loose))
        return reversed(list(pairs)) if reverse else pairs

    def _packs(self, start: bytes, end: bytes) -> Iterator[list[Pair]]:
        """Yield the packs that may have keys in [start, end)."""
        if self._last_pack and self._last_pack[0][0] <= start and end <= self._last_pack[-1][0]:
            yield self._last_pack
            return
        for kind, pack_kind in _PACK_TYPES.items():
            if (first := max(start, kind)) < min(end, keys.successor(kind)):
                for _, raw in self._stored.scan(_pack_key(first), keys.successor(pack_kind)):
                    pack = self._last_pack = _unpacked(raw)
                    yield pack
                    if end <= pack[-1][0]:
                        return


class _ScratchWriter(ScratchReader):
    """Implements `PairWriter`."""

    def __init__(self, writer: Writer) -> None:
        super().__init__(writer)
        self._writer = writer

    def put_many(self, pairs: Iterable[Pair]) -> None:
        self._writer.put_many(pairs)

    def put_sorted(self, pairs: Sequence[Pair]) -> None:
        run = list(pairs)
        for kind in _PACK_TYPES:
            if of_kind := with_prefix(run, kind):
                self._writer.put_sorted(_packed(of_kind))
        self._writer.put_sorted(without_prefixes(run, *_PACK_TYPES))

    def delete_many(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            if key[:1] in _PACK_TYPES:
                self._writer.put_many([(key, _REMOVED)])
            else:
                self._writer.delete_many([key])


def data_pairs(stored: BulkReader) -> Iterator[list[Pair]]:
    """Yield all pairs of a copy or a state except its metadata, in sorted batches.

    Raises `Corrupt`. Only the state hash proves that no pair is missing.
    """
    packs = chain.from_iterable(blocks_before(stored.scan_file(_PACKS), _PACKS_END))
    loose = blocks_before(stored.scan_file(b""), _PACKS)
    yield from _merged((_unpacked(raw) for _, raw in packs), loose)
    for pairs in stored.scan_file(_PACKS_END):
        yield without_prefixes(pairs, keys.META)


def _merged(packs: Iterable[list[Pair]], loose: Iterator[list[Pair]]) -> Iterator[list[Pair]]:
    """Merge two sorted series of blocks. Only the last block of `loose` may be empty."""
    changes: list[Pair] = []
    for pack in packs:
        rest = pack
        while rest and (changes := changes or next(loose, [])) and changes[0][0] <= rest[-1][0]:
            end = min(rest[-1][0], changes[-1][0]) + b"\0"
            old = before(rest, end)
            new = before(changes, end)
            yield _not_removed(sorted(dict(old + new).items()))
            rest = rest[len(old) :]
            changes = changes[len(new) :]
        yield rest
    yield from map(_not_removed, chain([changes], loose))


def _not_removed(pairs: list[Pair]) -> list[Pair]:
    return [pair for pair in pairs if pair[1] != _REMOVED]


def _packed(pairs: list[Pair]) -> list[Pair]:
    """Return the keys and values of the packs for sorted pairs of one type."""
    sample = pairs[::16]
    count = 1 + len(sample) * PACK_BYTES // pairs_bytes(sample)
    packs = (pairs[first : first + count] for first in range(0, len(pairs), count))
    return [(_pack_key(pack[-1][0]), msgspec.msgpack.encode(pack)) for pack in packs]


def _unpacked(raw: bytes) -> list[Pair]:
    try:
        return _decoder.decode(raw)
    except msgspec.DecodeError as error:
        raise Corrupt("snapshot", f"the scratch copy has an invalid pack: {error}") from error


def _pack_key(key: bytes) -> bytes:
    return _PACK_TYPES[key[:1]] + key[1:]
