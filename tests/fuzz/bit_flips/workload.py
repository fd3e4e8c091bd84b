"""The state that is damaged, and the reads and writes that are compared with its model."""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import zip_longest
from random import Random

from faunadb.disk.lmdb_engine import LmdbEngine, is_failed_state_write
from faunadb.errors import Corrupt
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import Reader
from support.disk.streams import file_pairs

DOCUMENTS = 150
NEARBY = 12  # most operations are at most this many pairs away from the damage
SCAN_PAIRS_MAX = 40
TRANSACTIONS = 4  # LMDB reuses a free page two transactions after it was freed
FIRST_TS = 1_700_000_000_000_000


class WrongAnswer(Exception):
    """The engine returned something that differs from the model."""


class Model:
    """The pairs that the state must hold. `keys` is sorted."""

    def __init__(self, values: dict[bytes, bytes]) -> None:
        self.keys, self.values = sorted(values), dict(values)

    def commit(self, deleted: list[bytes], pairs: list[tuple[bytes, bytes]]) -> None:
        for key in deleted:
            if self.values.pop(key, None) is not None:
                self.keys.pop(bisect_left(self.keys, key))
        for key, value in pairs:
            if key not in self.values:
                insort(self.keys, key)
            self.values[key] = value

    def pairs(self, start: bytes, end: bytes) -> list[tuple[bytes, bytes]]:
        found = self.keys[bisect_left(self.keys, start) : bisect_left(self.keys, end)]
        return [(key, self.values[key]) for key in found]


def populate(
    engine: LmdbEngine, rng: Random, on_commit: Callable[[], None] = lambda: None
) -> Model:
    """Write versions of documents and index entries, in a tree of three levels with free pages.

    Documents of one transaction have consecutive IDs, so a flip can turn one key into another.
    """
    model = Model({})
    for ts in range(FIRST_TS, FIRST_TS + 8):
        pairs = []
        first = rng.randrange(DOCUMENTS)
        for document in range(DOCUMENTS) if ts == FIRST_TS else range(first, first + 20):
            size = 5000 if rng.random() < 0.02 else rng.randrange(300)
            entry = keys.index_prefix(0, 7) + rng.randbytes(rng.choice((24, 200, 400, 400)))
            pairs += [
                (keys.document_prefix(0, 5, document) + keys.suffix(ts), rng.randbytes(size)),
                (entry + keys.suffix(ts), b"\x01\x90"),
            ]
        deleted = rng.sample(model.keys, len(model.keys) // 100)
        with engine.write() as writer:
            writer.delete_many(deleted)
            writer.put_many(pairs)
        model.commit(deleted, pairs)
        on_commit()
    return model


class Workload:
    """Operations that are aimed at the damage, which is near the key `near`.

    A member stops at the first `Corrupt`. The workload continues, so that an operation that detects
    the damage cannot hide another one that would have given a wrong answer.
    """

    def __init__(self, engine: LmdbEngine, model: Model, near: bytes, rng: Random) -> None:
        self._engine, self._model, self._rng = engine, Model(model.values), rng
        self._near = near or rng.choice(model.keys)
        self.is_detected = False

    def run(self, also_read: bytes) -> None:
        """Read, write and read again. Raises `WrongAnswer`."""
        self._attempt(self._read_around, self._near)
        self._attempt(self._read_around, also_read)
        for number in range(TRANSACTIONS):
            self._attempt(self._write, also_read if number == 0 else self._key())
        self._attempt(self._read_around, self._near)
        self._attempt(self._read, self._scan, b"", b"\xff", self._rng.random() < 0.5)

    def is_found_by_scrub(self) -> bool:
        """Return whether a scrub fails, or sees other pairs than those of the state hash."""
        with suppress(Corrupt), self._engine.read_for_scrub() as reader:
            return list(file_pairs(reader)) != self._model.pairs(b"", b"\xff")
        return True

    def _attempt(self, operation: Callable[..., None], *arguments: object) -> None:
        try:
            operation(*arguments)
        except (Corrupt, OSError) as error:
            if isinstance(error, OSError) and not is_failed_state_write(error):
                raise
            self.is_detected = True

    def _read(self, operation: Callable[..., None], *arguments: object) -> None:
        with self._engine.read() as reader:
            operation(reader, *arguments)

    def _key(self, distance: int = NEARBY) -> bytes:
        stored = self._model.keys
        at = bisect_left(stored, self._near) + self._rng.randint(-distance, distance)
        return stored[at % len(stored)]

    def _read_around(self, key: bytes) -> None:
        with self._engine.read() as reader:
            for each in (key, self._key(1), self._key()):
                self._attempt(self._get, reader, each)
                self._attempt(self._newest, reader, each)
            for start, end in self._ranges(key):
                self._attempt(self._first, reader, start, end)
                for reverse in (False, True):
                    self._attempt(self._scan, reader, start, end, reverse)

    def _ranges(self, key: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield ranges that begin with `key`, end with it and probably contain it."""
        low, high = sorted((self._key(SCAN_PAIRS_MAX // 2), self._key(SCAN_PAIRS_MAX // 2)))
        yield key, max(high, key + b"\0")
        yield min(low, key), key + b"\0"
        yield low, high

    def _get(self, reader: Reader, key: bytes) -> None:
        _compare(f"get({key.hex()})", self._model.values.get(key), reader.get(key))

    def _newest(self, reader: Reader, key: bytes) -> None:
        prefix = key[: -keys.SUFFIX_BYTES]
        self._first(reader, prefix + keys.suffix(2 * FIRST_TS), prefix + keys.AFTER)

    def _first(self, reader: Reader, start: bytes, end: bytes) -> None:
        expected = next(iter(self._model.pairs(start, end)), None)
        _compare(f"first({start.hex()}, {end.hex()})", expected, reader.first(start, end))

    def _scan(self, reader: Reader, start: bytes, end: bytes, reverse: bool) -> None:
        """Compare each pair as it arrives, because a query may not read the rest."""
        expected = self._model.pairs(start, end)[:: -1 if reverse else 1]
        for wanted, found in zip_longest(expected, reader.scan(start, end, reverse=reverse)):
            if wanted != found:
                _compare(f"scan({start.hex()}, {end.hex()}, {reverse=})", wanted, found)

    def _write(self, key: bytes) -> None:
        """Write without reading first, as an entry is applied, and read the result back."""
        rng = self._rng
        ts = FIRST_TS + rng.randrange(100, 10_000)
        versions = [self._key(d)[: -keys.SUFFIX_BYTES] + keys.suffix(ts) for d in (1, 50, 1000)]
        written = rng.sample([key, *versions], rng.randint(1, 4))
        pairs = [(each, rng.randbytes(rng.choice((9, 900)))) for each in written]
        deleted = [self._key(d) for d in rng.sample((1, NEARBY, 1000), rng.randrange(3))]
        with self._engine.write() as writer:
            writer.delete_many(deleted)
            writer.put_many(pairs)
        self._model.commit(deleted, pairs)
        for each in (*written, *deleted):
            self._attempt(self._read, self._get, each)
            self._attempt(self._read, self._newest, each)


def _compare(operation: str, expected: object, found: object) -> None:
    if expected != found:
        raise WrongAnswer(f"{operation} returned {found!r:.80}, expected {expected!r:.80}")
