"""The warning about the documents that a restore cannot bring back, because their `ttl` has passed.

A document counts if it was alive at the restored time and has expired since. Keys, tokens and the
contents of deleted collections and databases do not count.

The count observes the pairs of the backup and the transactions of the log while a restore or a dry
run reads them. It does not examine the restored state, because a dry run builds none, and because
the replayed log may already have removed the expired versions.

Invariant: at most `TRACKED_MAX` documents are in memory. Beyond that, the largest collections are
sampled by a hash of the key, and the count is an estimate.

Note: the pairs are untrusted. A malformed one is ignored here, and left to the restore's checks.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import compress
from operator import itemgetter, ne
from zlib import crc32

import msgspec

from faunadb.backup.manifest import Manifest
from faunadb.backup.replay import Target
from faunadb.errors import Malformed
from faunadb.model.codec import Transaction
from faunadb.model.schema import ROOT, USER_COLLECTION_MIN, SystemCollection
from faunadb.model.times import format_micros
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import key_of, prefix_of
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import value_of, with_prefix

CODE = "expired_documents"  # begins the warning, so that a program can recognize it
TRACKED_MAX = 200_000  # about 30 MB
COLLECTIONS_NAMED_MAX = 5
PATH_CHARACTERS_MAX = 100  # The result must fit in a container's termination message.
_DEFINITIONS = (SystemCollection.COLLECTION, SystemCollection.DATABASE)
_TTL_TAGS = frozenset(bytes((tag,)) for tag in mvcc.TTL_TAGS)
_HASHES = 2**32  # the number of values of `crc32`
_first_byte = itemgetter(slice(1))


class _Named(msgspec.Struct):
    name: str


_decode_named = msgspec.msgpack.Decoder(_Named).decode


@dataclass
class _Sample:
    """The expiry times of one in `weight` of a collection's expired documents, by key prefix."""

    expiries_us: dict[bytes, int] = field(default_factory=dict)
    weight: int = 1

    def keep_after(self, ts: int) -> None:
        self.expiries_us = {key: us for key, us in self.expiries_us.items() if us > ts}

    def halve(self) -> None:
        self.weight *= 2
        self.expiries_us = dict(self.selected(self.expiries_us.items()))

    def selected[Value](self, items: Iterable[tuple[bytes, Value]]) -> list[tuple[bytes, Value]]:
        """Return the items whose key prefixes belong to the sample."""
        hash_end = _HASHES // self.weight
        return [item for item in items if crc32(item[0]) < hash_end]


class ExpiredDocuments:
    """Counts the documents that expire after the restored time, and no later than `now_us`.

    The restored time is that of the last transaction, or the target time if there is one.
    """

    def __init__(self, manifest: Manifest, target: Target, now_us: int) -> None:
        self._restored_us = max(manifest.last_ts, target.ts_us or 0)
        self._now_us = now_us
        self._samples = defaultdict[bytes, _Sample](_Sample)  # by `keys.collection_prefix`
        self._tracked_count = 0
        self._names: dict[bytes, str] = {}  # of the existing definitions, by key prefix
        self._last_prefixes: dict[
            bytes, bytes
        ] = {}  # by collection, since a batch can end anywhere

    def observe(self, batches: Iterable[list[Pair]]) -> Iterator[list[Pair]]:
        """Yield the batches of a backup, and add each of them."""
        for pairs in batches:
            self.add_sorted(pairs)
            yield pairs

    def add_sorted(self, pairs: list[Pair]) -> None:
        """Add a batch of a backup or of a loaded database. Batches must arrive in key order."""
        rest = with_prefix(pairs, keys.DOCUMENTS)
        while rest:
            head = rest[0][0][: keys.HEAD_BYTES]
            count = bisect_left(rest, keys.successor(head), key=key_of)
            self._add_versions(head, rest[:count])
            rest = rest[count:]

    def add_transactions(self, transactions: Sequence[Transaction]) -> None:
        """Add replayed transactions, in the order of the log."""
        for transaction in transactions:
            self._restored_us = max(self._restored_us, transaction.ts)
            if transaction.loaded:
                self.add_sorted(list(transaction.loaded))
            for key, raw in transaction.writes:
                if key[:1] == keys.DOCUMENTS:
                    self._replace(prefix_of(key), raw)

    def warnings(self, top: int = ROOT) -> tuple[str, ...]:
        """Return the warning for the database `top` and its descendants, if there is a reason."""
        counts = Counter[str]()
        is_estimate = False
        for path, sample in self._existing_collections(top):
            if count := sum(map(self._restored_us.__lt__, sample.expiries_us.values())):
                counts[path] += count * sample.weight
                is_estimate |= sample.weight > 1
        if not counts:
            return ()
        largest = counts.most_common(COLLECTIONS_NAMED_MAX)
        places = [f"{count:,} in {path[-PATH_CHARACTERS_MAX:]}" for path, count in largest]
        if others := counts.total() - sum(count for _, count in largest):
            places.append(f"{others:,} in other collections")
        noun = "document" if counts.total() == 1 else "documents"
        text = (
            f"{CODE}: the ttl of {'about ' if is_estimate else ''}{counts.total():,} {noun} has "
            f"passed since the restored time {format_micros(self._restored_us)} "
            f"({', '.join(places)}). A restore does not bring back expired documents. If they "
            "should not have expired, see docs/how-to/restore.md#recover-expired-documents"
        )
        return (text,)

    def _add_versions(self, head: bytes, versions: list[Pair]) -> None:
        """Add sorted versions of one collection. The first version of a document is its newest."""
        previous = self._last_prefixes.get(head)
        self._last_prefixes[head] = prefix_of(versions[-1][0])
        coll = _collection_in(head)
        if coll not in _DEFINITIONS and (
            coll < USER_COLLECTION_MIN
            or _TTL_TAGS.isdisjoint(map(_first_byte, map(value_of, versions)))
        ):
            return
        prefixes = list(map(prefix_of, map(key_of, versions)))
        is_newest = map(ne, prefixes, [previous, *prefixes])
        newest = compress(zip(prefixes, map(value_of, versions), strict=True), is_newest)
        if coll in _DEFINITIONS:
            for prefix, raw in newest:
                self._define(prefix, raw)
        else:
            self._track(head, newest)

    def _replace(self, prefix: bytes, raw: bytes) -> None:
        head = prefix[: keys.HEAD_BYTES]
        if (sample := self._samples.get(head)) and sample.expiries_us.pop(prefix, None):
            self._tracked_count -= 1
        coll = _collection_in(head)
        if coll in _DEFINITIONS:
            self._define(prefix, raw)
        elif coll >= USER_COLLECTION_MIN and raw[:1] in _TTL_TAGS:
            self._track(head, [(prefix, raw)])

    def _define(self, prefix: bytes, raw: bytes) -> None:
        self._names.pop(prefix, None)
        with suppress(LookupError, ValueError, RecursionError):  # A deletion has no payload.
            self._names[prefix] = _decode_named(raw[mvcc.PAYLOAD_OFFSETS[raw[0]] :]).name

    def _track(self, head: bytes, newest: Iterable[Pair]) -> None:
        sample = self._samples[head]
        expiries_us = sample.expiries_us
        if sample.weight > 1:
            newest = sample.selected(newest)
        self._tracked_count -= len(expiries_us)
        after_us = self._restored_us
        now_us = self._now_us
        with suppress(Malformed):
            for prefix, raw in newest:
                if after_us < (expiry_us := mvcc.expiry_us(raw) or 0) <= now_us:
                    expiries_us[prefix] = expiry_us
        self._tracked_count += len(expiries_us)
        if self._tracked_count > TRACKED_MAX:
            self._shrink()

    def _shrink(self) -> None:
        """Track at most half of the limit, and keep the small collections exact."""
        samples = self._samples.values()
        for sample in samples:
            sample.keep_after(self._restored_us)
        while sum(sizes := [len(sample.expiries_us) for sample in samples]) > TRACKED_MAX // 2:
            large = max(sizes) // 2
            for sample in samples:
                if len(sample.expiries_us) > large:
                    sample.halve()
        self._tracked_count = sum(sizes)

    def _existing_collections(self, top: int) -> Iterator[tuple[str, _Sample]]:
        """Yield the path below `top` and the sample of each existing collection that has one."""
        definitions = defaultdict[int, list[tuple[int, int, str]]](list)
        for prefix, name in self._names.items():
            if keys.is_document_key(prefix + mvcc.BUFFERED):
                scope, coll, number = keys.parse_document_prefix(prefix)
                definitions[scope].append((coll, number, name))
        samples = {keys.key_owner(head): sample for head, sample in self._samples.items()}
        pending = [(top, "")]
        while pending:
            scope, path = pending.pop()
            for coll, number, name in definitions.pop(scope, ()):
                if coll == SystemCollection.DATABASE:
                    pending.append((number, f"{path}{name}/"))
                elif sample := samples.get((scope, number)):
                    yield path + name, sample


def _collection_in(head: bytes) -> int:
    return keys.key_owner(head)[1] if len(head) == keys.HEAD_BYTES else 0
