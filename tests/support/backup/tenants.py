"""A cluster with several databases whose log is recorded, and the objects of its backups."""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any

import msgspec

from faunadb.backup.archive_format import Incarnation, archive_folder, encode_segment
from faunadb.backup.manifest import MANIFEST, Manifest, backup_folder, encode_manifest
from faunadb.backup.stores.object_store import ObjectMissing, ObjectStore, StoredObject
from faunadb.ports import LogRestart
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from faunadb.raft.events import Write
from faunadb.state_machine import StateMachine
from support.backup import CLUSTER_ID, SALT, make_manifest, make_part, state_pairs
from support.node.cluster import Cluster
from support.node.loads import Site
from support.store import MemoryKeyValue


class RecordedSite(Site):
    """A site of one member. `log` has all its entries."""

    def __init__(self) -> None:
        cluster = Cluster(1)
        self.log = [Entry.make(Term(1), Index(1), EntryKind.NOOP, b"")]
        wal: Any = cluster.hosts[0].log
        submit = wal.submit

        def record(write: Write | LogRestart) -> None:
            assert isinstance(write, Write)
            self.log += write.entries
            submit(write)

        wal.submit = record
        super().__init__(cluster)


def store_backup(
    objects: ObjectStore, log: Sequence[Entry], part_pairs: int, backup_id: str = "b1"
) -> Manifest:
    """Store the state after `log` in parts of `part_pairs` pairs."""
    state = MemoryKeyValue()
    machine = StateMachine(state)
    machine.apply(log)
    pairs = state_pairs(state)
    folder = backup_folder(CLUSTER_ID, backup_id)
    parts = []
    for number, first in enumerate(range(0, len(pairs), part_pairs), 1):
        part, block = make_part(pairs[first : first + part_pairs], number)
        objects.put(f"{folder}/{part.name}", block)
        parts.append(part)
    manifest = make_manifest(machine.record, tuple(parts), len(pairs))
    manifest = msgspec.structs.replace(manifest, backup_id=backup_id, verified="checksum")
    objects.put(f"{folder}/{MANIFEST}", encode_manifest(manifest))
    return manifest


def store_log(objects: ObjectStore, log: Sequence[Entry], segment_entries: int) -> None:
    """Archive `log` in segments of `segment_entries` entries."""
    folder = archive_folder(CLUSTER_ID, Incarnation(1, SALT))
    for first, end in pairwise([*range(0, len(log), segment_entries), len(log)]):
        segment, block = encode_segment(folder, log[first:end])
        objects.put(segment.key, block)


class MemoryObjects:
    """An `ObjectStore` in memory. `reads` has the key of each `get`."""

    def __init__(self) -> None:
        self.blocks: dict[str, bytes] = {}
        self.reads: list[str] = []

    def put(self, key: str, data: bytes | bytearray) -> None:
        self.blocks[key] = bytes(data)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        self.blocks.setdefault(key, bytes(data))

    def get(self, key: str, bytes_max: int) -> memoryview:
        if key not in self.blocks:
            raise ObjectMissing(key)
        self.reads.append(key)
        return memoryview(self.blocks[key])

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        found = [key for key in self.blocks if key.startswith(prefix) and key > after]
        return (StoredObject(key, len(self.blocks[key])) for key in found)

    def delete(self, key: str) -> None:
        self.blocks.pop(key, None)
