"""Many documents at once, laid into the states of stopped members: for `bench.growth --preload`.

The pairs are those that `Bench.create({id: n, n: n, text: text})` makes, with one index on `n`; the
first document of the collection, which a query wrote, is held against them. Entries of the index
come in no order, so pages are as full as after queries.

Trap: neither log nor snapshots know these documents. Such a cluster is good for measuring only.
"""

import os
import shutil
import signal
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import msgspec

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import DATA_NAME
from faunadb.model.schema import ROOT, CollectionDefinition
from faunadb.state_machine import StateHash
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.metadata import bookkeeping_pair, read_bookkeeping
from faunadb.store.schema import SchemaCache
from support.process.cluster import Cluster

BATCH = 50_000  # documents of one transaction of the store


def preload(members: Cluster, numbers: range, text: str) -> None:
    """Stop all members, give them the documents with these numbers, and start them again."""
    for member in members.members:
        member.signal(signal.SIGTERM)
    assert not any(member.exit_code() for member in members.members)
    states = [state for member in members.members for state in member.data_dir.glob("state-*")]
    first, *others = sorted(states, key=_applied)  # every log goes on from the one that is behind
    with _opened(first) as engine:
        _lay(engine, numbers, text)
    for other in others:
        shutil.copyfile(first / DATA_NAME, other / DATA_NAME)
    os.sync()
    for member in members.members:
        member.start()


def _opened(state: Path) -> "closing[LmdbEngine]":
    return closing(LmdbEngine(state.parent, state.name))


def _applied(state: Path) -> int:
    with _opened(state) as engine, engine.read() as reader:
        return read_bookkeeping(reader).applied[1]


def _lay(engine: LmdbEngine, numbers: range, text: str) -> None:
    with engine.read() as reader:
        record = read_bookkeeping(reader)
        (coll,) = SchemaCache().at(reader, ROOT, record.last_ts).collections.values()
        for ((prefix, raw),) in _batches(coll, range(1, 2), text, b""):
            written = mvcc.newest(reader, prefix, record.last_ts)
            assert written is not None, "a query puts it elsewhere"
            assert raw == written.raw, "a query writes other bytes"
    added = StateHash()
    for pairs in _batches(coll, numbers, text, keys.suffix(record.last_ts)):
        added.add(pairs)
        with engine.write() as writer:
            writer.put_many(pairs)
    total = int.from_bytes(record.state_hash) + int.from_bytes(added.digest())
    record = msgspec.structs.replace(record, state_hash=(total % 2**128).to_bytes(16))
    with engine.write() as writer:
        writer.put_many([bookkeeping_pair(record)])


def _batches(
    coll: CollectionDefinition, numbers: range, text: str, suffix: bytes
) -> Iterator[list[tuple[bytes, bytes]]]:
    """Yield the documents, then their entries; a batch stays within one stretch of the tree."""
    (index,) = coll.indexes
    stretches = defaultdict[int, list[bytes]](list)
    for at in range(0, len(numbers), BATCH):
        documents = []
        for n in numbers[at : at + BATCH]:
            key = keys.document_prefix(ROOT, coll.id, n) + suffix
            documents.append((key, mvcc.encode_version({"n": n, "text": text}, None)))
            head = keys.terms_prefix(ROOT, index.id, [n])
            stretches[head[keys.HEAD_BYTES]].append(keys.entry_prefix(head, b"", n) + suffix)
        yield documents
    no_values = mvcc.encode_version([], None)
    for stretch in stretches.values():
        yield [(key, no_values) for key in stretch]
