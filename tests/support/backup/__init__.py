"""Helpers for backup tests: a sample log, a fake snapshot source and fault-injecting storage."""

from collections.abc import Callable, Iterator
from pathlib import Path

from faunadb.backup.manifest import Manifest, Part
from faunadb.backup.parts import Pair, PartWriter
from faunadb.backup.progress import Progress
from faunadb.backup.snapshot_source import Candidate, FetchedSnapshot, Rejection
from faunadb.backup.stores.object_store import FolderObjectStore, ObjectStore, StoredObject
from faunadb.disk.files import DirectoryFile, DirectoryFiles
from faunadb.disk.ports import DATA_NAME
from faunadb.model.codec import (
    EnableWrites,
    LeaseWorker,
    Payload,
    QueryResponse,
    RaiseCeiling,
    RequestId,
    Transaction,
    encode_payload,
)
from faunadb.raft.entries import Configuration, MemberId, Peer, encode_configuration
from faunadb.state_machine import CONFIGURATION, DATA, NOOP, StateMachine
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import DELETED, encode_version
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.metadata import StateMetadata
from support.store import LogEntry

CLUSTER_ID = "c1" * 16
SALT = "5a" * 16
STARTED_US = 1_800_000_000_000_000
COLLECTION = 1024
TERM = 3


def make_log(documents: int, value_bytes: int = 40) -> list[LogEntry]:
    """Return a log that enables writes, creates `documents` documents, updates one and
    deletes one.
    """
    old = Configuration(voters=(Peer(MemberId(1), "a", b"n" * 16),), highest_member_id=MemberId(5))
    payloads: list[Payload] = [LeaseWorker(1, b"process"), EnableWrites()]
    payloads += [
        _write_transaction(number + 1, "x" * value_bytes, number) for number in range(documents)
    ]
    payloads += [
        _write_transaction(1, "again", documents),
        _write_transaction(2, None, documents + 1),
    ]
    payloads.append(RaiseCeiling(STARTED_US + 10_000_000))
    entries = [
        LogEntry(1, 1, NOOP, memoryview(b"")),
        LogEntry(1, 2, CONFIGURATION, memoryview(encode_configuration(old))),
    ]
    for payload in payloads:
        encoded = memoryview(encode_payload(payload))
        entries.append(LogEntry(TERM, len(entries) + 1, DATA, encoded))
    return entries


def _write_transaction(doc_id: int, text: str | None, number: int) -> Transaction:
    ts = STARTED_US + number
    raw = DELETED if text is None else encode_version({"text": text, "id": doc_id}, None)
    key = keys.document_prefix(0, COLLECTION, doc_id) + keys.suffix(ts)
    request = RequestId(ts, number.to_bytes(16, "big"))
    return Transaction(ts, ts + 5, ((key, raw),), request, QueryResponse(200, b"1", "", ts, 0))


def apply_log(kv: KeyValue, entries: list[LogEntry]) -> StateMetadata:
    """Apply `entries` to `kv` and return the resulting state metadata."""
    machine = StateMachine(kv)
    machine.apply(entries)
    return machine.record


def state_pairs(kv: KeyValue) -> list[Pair]:
    """Return all key-value pairs except the state metadata."""
    with kv.read() as reader:
        return [*reader.scan(b"", keys.META), *reader.scan(keys.REQUESTS, None)]


def make_manifest(record: StateMetadata, parts: tuple[Part, ...] = (), pairs: int = 0) -> Manifest:
    """Return a backup manifest for the state that `record` describes."""
    return Manifest(
        cluster_id=CLUSTER_ID,
        incarnation=1,
        incarnation_salt=SALT,
        backup_id="b1",
        member="orders-2",
        created="2026-11-23T23:00:00+00:00",
        term=record.applied[0],
        index=record.applied[1],
        last_ts=record.last_ts,
        ceiling=record.ceiling,
        open_for_clients=record.open_for_clients,
        role=record.role,
        demoted_us=record.demoted_us,
        feature_level=1,
        state_hash=record.state_hash.hex(),
        pairs=pairs,
        documents={"User": 3},
        parts=parts,
    )


def make_part(pairs: list[Pair], number: int = 1) -> tuple[Part, bytes]:
    """Encode `pairs` as one part, and return its manifest entry and its bytes."""
    writer = PartWriter(number, "0a1b2c3d")
    writer.add(pairs)
    part, block = writer.finish()
    return part, bytes(block)


class FileSnapshotSource:
    """A `SnapshotSource` that serves the LMDB file at `copy` instead of contacting a member."""

    def __init__(self, copy: Path, record: StateMetadata) -> None:
        self._copy, self._record = copy, record
        self.fetches = 0

    async def fetch(
        self, folder: Path, progress: Progress, rejection: Rejection | None
    ) -> FetchedSnapshot:
        if rejection is not None:
            raise rejection.error
        self.fetches += 1
        data = self._copy.read_bytes()
        (folder / DATA_NAME).write_bytes(data)
        report = {
            "incarnation": 1,
            "incarnation_salt": SALT,
            "name": "orders-2",
            "feature_level": 1,
            "cluster_feature_level": 1,
        }
        term, index = self._record.applied
        return FetchedSnapshot(Candidate("orders-2:8444", report), term, index, len(data))


class Killed(BaseException):
    """A simulated process kill. It is a `BaseException` so that error handlers do not catch it."""


class CrashingObjectStore:
    """A folder store that raises `Killed` before or after write operation number `crash_at`."""

    def __init__(self, root: Path, crash_at: int, *, after: bool) -> None:
        self._objects: ObjectStore = FolderObjectStore(root)
        self._remaining, self._after = crash_at, after

    def put(self, key: str, data: bytes | bytearray) -> None:
        self._run_write(lambda: self._objects.put(key, data))

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        self._run_write(lambda: self._objects.put_new(key, data))

    def delete(self, key: str) -> None:
        self._run_write(lambda: self._objects.delete(key))

    def get(self, key: str, bytes_max: int) -> memoryview:
        return self._objects.get(key, bytes_max)

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        return self._objects.list(prefix, after)

    def _run_write(self, operation: Callable[[], None]) -> None:
        self._remaining -= 1
        if self._remaining == 0 and not self._after:
            raise Killed
        operation()
        if self._remaining == 0:
            raise Killed


class FailingFiles(DirectoryFiles):
    """The real file system, except that operation number `fails_at` raises `OSError`."""

    def __init__(self, root: Path, fails_at: int = 0) -> None:
        super().__init__(root)
        self._fails_at = fails_at
        self.operations = 0

    def step(self, operation: str) -> None:
        self.operations += 1
        if self.operations == self._fails_at:
            raise OSError(5, operation)

    def open(self, path: str, *, create: bool = False) -> DirectoryFile:
        self.step(f"open {path}")
        return _FailingFile(super().open(path, create=create).fd, self, path)

    def rename(self, old: str, new: str) -> None:
        self.step(f"rename {old}")
        super().rename(old, new)

    def exchange(self, old: str, new: str) -> None:
        self.step(f"exchange {old}")
        super().exchange(old, new)

    def remove(self, path: str) -> None:
        self.step(f"remove {path}")
        super().remove(path)

    def make_directory(self, path: str) -> None:
        self.step(f"make {path}")
        super().make_directory(path)

    def fsync_directory(self, path: str) -> None:
        self.step(f"sync {path}")
        super().fsync_directory(path)


class _FailingFile(DirectoryFile):
    def __init__(self, fd: int, files: FailingFiles, path: str) -> None:
        super().__init__(fd)
        self._files, self._path = files, path

    def pwrite(self, data: bytes | memoryview, offset: int) -> None:
        self._files.step(f"write {self._path}")
        super().pwrite(data, offset)

    def fdatasync(self) -> None:
        self._files.step(f"sync {self._path}")
        super().fdatasync()
