"""Builds the backups and log archives of several timelines in an object store."""

import hashlib
from dataclasses import dataclass, field

import msgspec

from faunadb.backup.archive_format import (
    READ_POINT,
    Incarnation,
    ReadPointRecord,
    archive_folder,
    encode_read_point,
    encode_segment,
)
from faunadb.backup.manifest import MANIFEST, Retention, backup_folder, encode_manifest
from faunadb.backup.role_records import record_role
from faunadb.backup.stores.object_store import ObjectStore
from faunadb.model.codec import Demote, EnableWrites, Promote, Transaction, encode_payload
from faunadb.model.role import Role
from faunadb.model.times import format_micros
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from faunadb.state_machine import DATA
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import encode_version
from support.backup import (
    CLUSTER_ID,
    COLLECTION,
    STARTED_US,
    apply_log,
    make_manifest,
    make_part,
    state_pairs,
)
from support.store import LogEntry, MemoryKeyValue


def minute(number: float) -> int:
    """Return the time `number` minutes after the start of the history, in microseconds."""
    return STARTED_US + int(number * 60_000_000)


@dataclass
class History:
    """One timeline. Entry 1 enables writes, and each write creates one document."""

    objects: ObjectStore
    cluster: str = "shop/orders"
    cluster_id: str = CLUSTER_ID
    incarnation: int = 1
    log: list[LogEntry] = field(
        default_factory=lambda: [LogEntry(1, 1, DATA, memoryview(encode_payload(EnableWrites())))]
    )

    @property
    def salt(self) -> str:
        return hashlib.sha256(f"{self.cluster}{self.incarnation}".encode()).hexdigest()[:32]

    def write(self, *minutes: float) -> History:
        """Commit one transaction at each of these times."""
        for ts in map(minute, minutes):
            key = keys.document_prefix(0, COLLECTION, len(self.log)) + keys.suffix(ts)
            pairs = ((key, encode_version({"ts": ts}, None)),)
            payload = encode_payload(Transaction(ts, ts, pairs, None, None))
            self.log.append(LogEntry(1, len(self.log) + 1, DATA, memoryview(payload)))
        return self

    def change_role(self, role: Role) -> History:
        """Commit the change that led to `role`, and record it as the archiver would."""
        ts, state_hash = role.changed_us, apply_log(MemoryKeyValue(), self.log).state_hash
        entry = Promote(ts, role, state_hash) if role.is_primary else Demote(ts, role)
        self.log.append(LogEntry(1, len(self.log) + 1, DATA, memoryview(encode_payload(entry))))
        record_role(self.objects, self.cluster_id, role)
        return self

    def backup(
        self,
        backup_id: str,
        at: float,
        *,
        verified: str = "checksum",
        is_open: bool = True,
        retention: Retention | None = None,
    ) -> str:
        """Back up the whole log at minute `at`, and return the key of the backup's part."""
        state = MemoryKeyValue()
        record = apply_log(state, self.log)
        pairs = state_pairs(state)
        part, block = make_part(pairs)
        manifest = msgspec.structs.replace(
            make_manifest(record, (part,) if pairs else (), len(pairs)),
            cluster=self.cluster,
            cluster_id=self.cluster_id,
            incarnation=self.incarnation,
            incarnation_salt=self.salt,
            backup_id=backup_id,
            created=format_micros(minute(at)),
            verified=verified,
            retention=retention or msgspec.UNSET,
            open_for_clients=is_open,
        )
        folder = backup_folder(self.cluster_id, backup_id)
        self.objects.put(f"{folder}/{part.name}", block)
        self.objects.put(f"{folder}/{MANIFEST}", encode_manifest(manifest))
        return f"{folder}/{part.name}"

    def archive(self, first: int, last: int) -> str:
        """Archive the entries from `first` to `last` as one segment, and return its key."""
        entries = [
            Entry.make(Term(1), Index(each.index), EntryKind(each.kind), bytes(each.payload))
            for each in self.log[first - 1 : last]
        ]
        folder = archive_folder(self.cluster_id, Incarnation(self.incarnation, self.salt))
        segment, block = encode_segment(folder, entries)
        self.objects.put(segment.key, block)
        return segment.key

    def read_point(self, index: int, at: float) -> str:
        """Record a read point at minute `at` after the entry `index`, and return its key."""
        folder = archive_folder(self.cluster_id, Incarnation(self.incarnation, self.salt))
        record = ReadPointRecord(index, minute(at), self.cluster)
        self.objects.put(f"{folder}/{READ_POINT}", encode_read_point(record))
        return f"{folder}/{READ_POINT}"

    def restored_to(self, index: int) -> History:
        """Return the next incarnation, which an in-place restore to `index` starts."""
        return History(
            self.objects, self.cluster, self.cluster_id, self.incarnation + 1, self.log[:index]
        )
