"""A generated log with every kind of effect on the pairs, and members that apply it."""

from collections.abc import Callable
from random import Random

from faunadb.disk.live_state import LiveState
from faunadb.disk.ports import Engine
from faunadb.disk.stream.outgoing import OutgoingTransfers
from faunadb.disk.stream.sender import SenderLimits
from faunadb.model.codec import (
    Change,
    HashPoint,
    Payload,
    RemoveVersions,
    Replay,
    RequestId,
    Standby,
    Transaction,
    TransactionBatch,
    encode_payload,
)
from faunadb.raft.entries import Entry, EntryKind, HardState, Index, MemberId, Term
from faunadb.raft.events import Write
from faunadb.state_machine import StateMachine
from faunadb.store.keyspace import keys
from faunadb.store.replicated.idempotency import REQUEST_HORIZON_US
from faunadb_sim.disk import SimDisk, SimEngines
from support.disk.member import Storage
from support.disk.streams import MemoryLog, pairs_of

SCOPES = (0, 0, 7)  # the root database and a child, which has a usage counter
STEP_US = REQUEST_HORIZON_US // 20  # so that idempotency records expire during a test


def in_memory() -> Engine:
    return SimEngines(SimDisk(Random(0))).open("state")


class Source:
    """A member that applies entries to `state`, and has them in memory and in a WAL."""

    def __init__(self, state: Engine | LiveState) -> None:
        self.state = state if isinstance(state, LiveState) else LiveState(state, 1)
        self.log = MemoryLog()
        self._machine = StateMachine(self.state)
        self._storage = Storage(SimDisk(Random(0), capacity_bytes=1 << 40), Random(0))
        self._storage.open()

    @property
    def index(self) -> int:
        return len(self.log.entries)

    def apply(self, entries: list[Entry]) -> None:
        self.log.entries += entries
        self._machine.apply(entries)

    def evict(self, *, keeps_wal: bool = True) -> None:
        """Remove all entries from memory, after writing them to the WAL if `keeps_wal`."""
        if not (entries := tuple(self.log.entries[self.log.base.index :])):
            return
        if keeps_wal:
            hard_state = HardState(Term(1), MemberId(0), entries[-1].index)
            self._storage.write(Write(self._storage.token(), hard_state, None, entries))
        self.log.base = entries[-1].id

    def outgoing(
        self, limits: SenderLimits, now_s: Callable[[], float] = lambda: 0.0
    ) -> OutgoingTransfers:
        return OutgoingTransfers(
            self.state, self.log, self._storage.opened.log_reader, limits, now_s
        )


class History(Source):
    """A source that commits random entries. `pairs[index]` is the state after each of them.

    While `is_loading` is set, transactions also load pairs with earlier timestamps.
    """

    def __init__(self, state: Engine | LiveState, rng: Random, key_count: int = 60) -> None:
        super().__init__(state)
        self.is_loading = False
        self._rng, self._ts = rng, REQUEST_HORIZON_US
        self._prefixes = [self._new_prefix() for _ in range(key_count)]
        self._requests: list[RequestId] = []
        self.pairs: list[dict[bytes, bytes]] = [{}]
        self.append(self._transaction(self._prefixes))
        self.commit(3)

    def commit(self, count: int = 1) -> None:
        """Commit `count` entries, which update, insert and remove pairs."""
        rng = self._rng
        for _ in range(count):
            if (kind := rng.random()) < 0.1:
                changes = tuple(self._change() for _ in range(3))
                self.append(Replay(Standby("source", 1, self.index, self._ts), self._ts, changes))
            else:
                self.append(HashPoint() if kind < 0.15 else self._change())

    def insert(self, prefix: bytes, size_bytes: int) -> None:
        """Commit one version of `prefix`."""
        self._ts += 1
        self.append(
            Transaction(self._ts, 0, ((prefix + keys.suffix(self._ts), bytes(size_bytes)),))
        )

    def append(self, payload: Payload) -> None:
        entry = Entry.make(Term(1), Index(self.index + 1), EntryKind.DATA, encode_payload(payload))
        self.apply([entry])
        self.pairs.append(pairs_of(self.state))

    def _change(self) -> Change:
        rng = self._rng
        if rng.random() < 0.25:
            return self._removal()
        self._prefixes += [self._new_prefix() for _ in range(rng.randrange(2))]
        batch = [
            self._transaction(rng.sample(self._prefixes, rng.choice((0, 1, 1, 2, 8))))
            for _ in range(rng.choice((1, 1, 3)))
        ]
        return batch[0] if len(batch) == 1 else TransactionBatch(tuple(batch))

    def _removal(self) -> RemoveVersions:
        rng = self._rng
        horizon_us = self._ts - rng.randrange(3) * STEP_US
        if rng.random() < 0.2:
            owner = rng.choice(self._prefixes)[: keys.HEAD_BYTES]
            return RemoveVersions(horizon_us, dropped=(owner, keys.successor(owner)))
        suffix = keys.suffix(self._ts - rng.randrange(5) * STEP_US)
        return RemoveVersions(horizon_us, tuple(p + suffix for p in rng.sample(self._prefixes, 5)))

    def _transaction(self, prefixes: list[bytes]) -> Transaction:
        rng = self._rng
        ts = self._ts = self._ts + STEP_US
        writes = tuple(
            (prefix + keys.suffix(ts), rng.randbytes(rng.choice((1, 5, 5, 50, 1500))))
            for prefix in dict.fromkeys(prefixes)
        )
        latest = self._requests[-1] if self._requests else RequestId(ts, bytes(16))
        fresh = RequestId(ts - rng.randrange(4) * STEP_US, rng.randbytes(16))
        in_group = RequestId(latest.created_us, latest.nonce[:-1] + rng.randbytes(1))
        self._requests.append(rng.choice((fresh, fresh, fresh, in_group, in_group, latest)))
        requests_end = keys.REQUESTS_END if rng.random() < 0.2 else b""
        loaded = self._loaded(ts) if self.is_loading else ()
        return Transaction(
            ts, 0, writes, self._requests[-1], requests_end=requests_end, loaded=loaded
        )

    def _loaded(self, ts: int) -> tuple[tuple[bytes, bytes], ...]:
        """Return versions of new prefixes. Some have exactly the time of an earlier transaction."""
        prefixes = {self._new_prefix() for _ in range(3)} - set(self._prefixes)
        self._prefixes += sorted(prefixes)
        return tuple(
            (prefix + keys.suffix(ts - self._rng.randrange(1, 12) * STEP_US), b"loaded")
            for prefix in sorted(prefixes)
        )

    def _new_prefix(self) -> bytes:
        rng, scope = self._rng, self._rng.choice(SCOPES)
        if rng.random() < 0.05:
            return keys.schema_prefix(scope)
        head = rng.choice((keys.collection_prefix, keys.index_prefix))
        return head(scope, rng.randrange(1000, 1003)) + rng.randbytes(8)
