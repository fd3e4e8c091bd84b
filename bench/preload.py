"""Fast bulk load that writes directly to the LMDB state of stopped members.

The key-value pairs are those that `Bench.create({id: n, n: n, text: text})` would write with one
index on `n`. This is verified against the first document, which a query must have written. Index
entries are inserted in unsorted order, so that the B-tree pages are as full as they would be after
queries.

`python bench/preload.py STATE COUNT` fills one state folder with documents of `distinct_text`.
`bench.compare` runs it in a process of its own.

Note: the documents are not in the log. The state is therefore marked as a received snapshot, after
which the log starts again. Use such a cluster only for benchmarks.
"""

import hashlib
import os
import shutil
import signal
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from faunadb.disk.checkpoint import Checkpoint, read_checkpoint, write_checkpoint
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import DATA_NAME
from faunadb.disk.state_dirs import state_path
from faunadb.model.schema import ROOT, CollectionDefinition
from faunadb.raft.entries import EntryId, Index
from faunadb.state_machine import StateHash
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.replicated.metadata import metadata_pair, read_metadata
from faunadb.store.schema import SchemaCache
from support.disk.edit import edited_state

if TYPE_CHECKING:
    from support.process.cluster import Cluster

BATCH_BYTES = 8 << 20  # of the texts in one LMDB transaction
SKIPPED_ENTRIES = 1000  # more than the log of any member has beyond the preloaded state


def preload(members: Cluster, numbers: range, text: Callable[[int], str]) -> None:
    """Stop all members, add the documents with the given numbers, and restart the members."""
    for member in members.members:
        member.signal(signal.SIGTERM)
    assert not any(member.exit_code() for member in members.members)
    *others, first = sorted((member.data_dir for member in members.members), key=_applied)
    _fill(first, numbers, text)
    for other in others:
        _copy_state(first, other)
    os.sync()
    for member in members.members:
        member.start()


def distinct_text(number: int) -> str:
    """Return 1 KiB of text that differs for each number and compresses to about half."""
    return hashlib.shake_128(number.to_bytes(8)).hexdigest(512)


def _checkpoint(data_dir: Path) -> Checkpoint:
    with closing(DirectoryFiles(data_dir)) as files:
        return read_checkpoint(files)


def _applied(data_dir: Path) -> int:
    return _checkpoint(data_dir).description.applied.index


def _fill(data_dir: Path, numbers: range, text: Callable[[int], str]) -> None:
    with edited_state(data_dir) as engine:
        _write_documents(engine, numbers, text)
    checkpoint = _checkpoint(data_dir)
    term, index = checkpoint.description.applied.term, checkpoint.description.applied.index
    applied = EntryId(term, Index(index + SKIPPED_ENTRIES))
    description = msgspec.structs.replace(checkpoint.description, applied=applied)
    with closing(DirectoryFiles(data_dir)) as files:
        received = msgspec.structs.replace(checkpoint, description=description, is_received=True)
        write_checkpoint(files, received)


def _copy_state(source: Path, target: Path) -> None:
    copied, own = _checkpoint(source), _checkpoint(target)
    shutil.copyfile(
        source / state_path(copied.state) / DATA_NAME, target / state_path(own.state) / DATA_NAME
    )
    with closing(DirectoryFiles(target)) as files:
        checkpoint = msgspec.structs.replace(copied, state=own.state, log_end=own.log_end)
        write_checkpoint(files, checkpoint)


def _write_documents(engine: LmdbEngine, numbers: range, text: Callable[[int], str]) -> None:
    with engine.read() as reader:
        record = read_metadata(reader)
        (coll,) = SchemaCache().at(reader, ROOT, record.last_ts).collections.values()
        for ((prefix, raw),) in _batches(coll, range(1, 2), text, b""):
            written = mvcc.newest(reader, prefix, record.last_ts)
            assert written is not None, "the preloaded key differs from the key a query writes"
            assert raw == written.raw, "the preloaded value differs from a query's"
    added = StateHash()
    for pairs in _batches(coll, numbers, text, keys.suffix(record.last_ts)):
        added.add(pairs)
        record = record.with_sizes(pairs)
        with engine.write() as writer:
            writer.put_many(pairs)
    total = int.from_bytes(record.state_hash) + int.from_bytes(added.digest())
    applied = (record.applied[0], record.applied_index + SKIPPED_ENTRIES)
    state_hash = (total % 2**128).to_bytes(16)
    record = msgspec.structs.replace(record, applied=applied, state_hash=state_hash)
    with engine.write() as writer:
        writer.put_many([metadata_pair(record)])


def _batches(
    coll: CollectionDefinition, numbers: range, text: Callable[[int], str], suffix: bytes
) -> Iterator[list[tuple[bytes, bytes]]]:
    """Yield batches of documents, then of index entries. Each batch covers one key range."""
    (index,) = coll.indexes
    entries_by_range = defaultdict[int, list[bytes]](list)
    batch = BATCH_BYTES // len(text(1))
    for offset in range(0, len(numbers), batch):
        documents = []
        for n in numbers[offset : offset + batch]:
            key = keys.document_prefix(ROOT, coll.id, n) + suffix
            raw = mvcc.encode_version({"n": n, "text": text(n)}, None)
            is_large = len(raw) >= mvcc.COMPRESSED_FROM_BYTES
            documents.append((key, mvcc.compressed(raw) if is_large else raw))
            head = keys.terms_prefix(ROOT, index.id, [n])
            first_hash_byte = head[keys.HEAD_BYTES + 1]
            entries_by_range[first_hash_byte].append(keys.entry_prefix(head, b"", n) + suffix)
        yield documents
    no_values = mvcc.encode_version([], None)
    for entry_keys in entries_by_range.values():
        yield [(key, no_values) for key in entry_keys]


if __name__ == "__main__":
    _fill(Path(sys.argv[1]).parent, range(2, int(sys.argv[2]) + 1), distinct_text)
