"""The simulated surroundings of the backup code: a clock, an object store and the members."""

import asyncio
import os
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from msgspec.structs import replace

from faunadb.backup.archive_format import Incarnation
from faunadb.backup.member_client import LogBatch, LogGone, MemberLogStatus, Survey
from faunadb.backup.progress import Progress
from faunadb.backup.snapshot_source import Candidate, FetchedSnapshot, Rejection
from faunadb.backup.stores.object_store import (
    ObjectExists,
    ObjectMissing,
    StoredObject,
    StoreFailed,
)
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.model.codec import EnableWrites, Payload, Transaction, encode_payload
from faunadb.node.admin.models import ReadPointReport
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from faunadb.state_machine import StateMachine
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import encode_version
from faunadb.store.replicated.metadata import metadata_pair
from support.backup import COLLECTION, STARTED_US
from support.store import MemoryKeyValue


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop that skips every wait, and runs the work of threads itself."""

    def __init__(self) -> None:
        super().__init__()
        self._elapsed_s = 0.0
        self._selector.select = self._skip  # type: ignore[attr-defined]

    def close(self) -> None:
        if not self.is_closed():  # Abandoned generators are finalized in tasks, which must run.
            self.run_until_complete(self.shutdown_asyncgens())
        super().close()

    def _skip(self, timeout_s: float) -> list[object]:
        self._elapsed_s += timeout_s
        return []

    def time(self) -> float:
        return self._elapsed_s

    def now_us(self) -> int:
        return STARTED_US + round(self._elapsed_s * 1e6)

    def run_in_executor(self, _executor: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        return asyncio.sleep(0, func(*args))


def virtual_time(monkeypatch: pytest.MonkeyPatch) -> VirtualLoop:
    """Return a loop whose time all clocks show. Nothing sleeps or waits for a disk."""
    loop = VirtualLoop()
    monkeypatch.setattr(time, "monotonic", loop.time)
    monkeypatch.setattr(time, "time", lambda: loop.now_us() / 1e6)
    monkeypatch.setattr(time, "time_ns", lambda: loop.now_us() * 1000)
    for module, name in ((time, "sleep"), (os, "fsync"), (os, "fdatasync")):
        monkeypatch.setattr(module, name, lambda _: None)
    return loop


@dataclass
class MemoryObjectStore:
    """An `ObjectStore` in a dictionary. It refuses the operations that are named in `failing`."""

    data: dict[str, bytes] = field(default_factory=dict)
    failing: set[str] = field(default_factory=set)

    def put(self, key: str, data: bytes | bytearray) -> None:
        self._begin("write")
        self.data[key] = bytes(data)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        if key in self.data:
            raise ObjectExists(key)
        self.put(key, data)

    def get(self, key: str, _bytes_max: int) -> memoryview:
        self._begin("read")
        if key not in self.data:
            raise ObjectMissing(key)
        return memoryview(self.data[key])

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        self._begin("read")
        found = [key for key in self.data if key.startswith(f"{prefix}/".lstrip("/"))]
        return iter(
            [StoredObject(key, len(self.data[key])) for key in sorted(found) if key > after]
        )

    def delete(self, key: str) -> None:
        self._begin("write")
        self.data.pop(key, None)

    def _begin(self, operation: str) -> None:
        if operation in self.failing:
            raise StoreFailed(f"the store refuses to {operation}")


class State(NamedTuple):
    """The contents of a database, identified by its last transaction and its state hash."""

    last_ts: int
    state_hash: str


class Members:
    """One incarnation of a cluster, as a `MemberLogs` and a `SnapshotSource`.

    `log` is the committed log, of which the entries before `first` are compacted. `issued_us` is
    the highest timestamp that the cluster has used.
    """

    def __init__(
        self, incarnation: Incarnation, now_us: Callable[[], int], log: list[Entry], issued_us: int
    ) -> None:
        self.incarnation, self._now_us, self.issued_us = incarnation, now_us, issued_us
        self.log, self.first = log, len(log) + 1
        self._kv = MemoryKeyValue()
        self._machine = StateMachine(self._kv)
        if log:
            self._machine.apply(log)
        self._is_open = False

    @property
    def state(self) -> State:
        return State(self._machine.record.last_ts, self._machine.record.state_hash.hex())

    def open(self) -> None:
        self._is_open = True
        self._commit(EnableWrites())

    def write(self) -> None:
        """Commit a transaction that creates one document."""
        ts = self.timestamp()
        key = keys.document_prefix(0, COLLECTION, len(self.log)) + keys.suffix(ts)
        self._commit(Transaction(ts, ts, ((key, encode_version({"ts": ts}, None)),), None, None))

    def timestamp(self) -> int:
        self.issued_us = max(self.issued_us + 1, self._now_us())
        return self.issued_us

    def _commit(self, payload: Payload) -> None:
        index = Index(len(self.log) + 1)
        self.log.append(Entry.make(Term(1), index, EntryKind.DATA, encode_payload(payload)))
        self._machine.apply(self.log[-1:])

    async def survey(self) -> Survey:
        return Survey((MemberLogStatus("orders-1", self.incarnation, len(self.log), True),), ())

    async def read(self, _address: str, start: int, _bytes_max: int) -> LogBatch:
        if start < self.first:
            raise LogGone(self.first)
        return LogBatch(self.incarnation, len(self.log), self.log[start - 1 :])

    async def read_point(self, _address: str) -> ReadPointReport:
        return ReadPointReport(*self.incarnation, len(self.log), self.timestamp())

    async def fetch(
        self, folder: Path, _progress: Progress, rejection: Rejection | None
    ) -> FetchedSnapshot:
        assert rejection is None
        record = replace(self._machine.record, open_for_clients=self._is_open)
        engine = LmdbEngine(folder, ".", map_bytes=1 << 24)
        with self._kv.read() as reader, engine.write() as writer:
            writer.put_many(list(reader.scan(b"", None)))
            writer.put_many([metadata_pair(record)])
        engine.close()
        number, salt = self.incarnation
        report = {"incarnation": number, "incarnation_salt": salt, "name": "orders-1"}
        return FetchedSnapshot(Candidate("orders-1", report), *record.applied, 1)
