"""Streaming of the committed log for the admin endpoint `GET /log`.

Entries that are no longer in memory are read from the WAL on a thread. The rest are encoded on the
event loop in small batches. An archiver that is far behind therefore does not delay heartbeats.

Note: the log can be compacted during a stream. The stream then ends early, and the client gets
`log_gone` when it requests the remaining entries.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterator

from faunadb.api.ports import LogStream
from faunadb.disk.wal.reader import DamageWatch, EntryBatch, Shortcut, oldest_index, read_committed
from faunadb.node.admin.models import AdminError
from faunadb.node.driver import MemberDriver
from faunadb.ports import Files
from faunadb.raft.core import Core
from faunadb.raft.entries import Index
from faunadb.raft.records import encode_records

BATCH_ENTRIES_MAX = 500  # takes about 1 ms to encode
BATCH_BYTES_MAX = 256 * 1024


async def open_wal_stream(
    driver: MemberDriver | None,
    files: Files,
    start: int,
    shortcut: Shortcut | None = None,
    watch: DamageWatch | None = None,
) -> LogStream:
    """Stream the committed entries from index `start`.

    Raises `AdminError` if the member has not joined a cluster or the entry has been compacted.
    """
    if driver is None:
        raise AdminError(
            "waiting", "the data directory is empty; initialize this member or add it as a learner"
        )
    core = driver.member.core
    identity = driver.member.identity
    through = core.commit
    chunks = _from_memory(core, Index(start - 1), through)
    if start <= core.base.index:
        await chunks.aclose()
        batches = read_committed(files, Index(start), BATCH_BYTES_MAX, shortcut, watch)
        batch = await asyncio.to_thread(next, batches, None)
        if batch is None:
            raise await _compacted_error(core, files, start)
        chunks = _from_disk(core, batches, batch, through)
    return LogStream(
        incarnation=identity.incarnation,
        incarnation_salt=identity.incarnation_salt.hex(),
        last=through,
        chunks=chunks,
    )


async def _compacted_error(core: Core, files: Files, start: int) -> AdminError:
    """Build the `log_gone` error, with the first index available on disk or in memory."""
    first = core.base.index + 1
    oldest = await asyncio.to_thread(oldest_index, files)
    if oldest is not None and oldest > start:
        first = min(first, oldest)
    return AdminError("log_gone", f"the log is compacted; the first index is {first}", first=first)


async def _from_disk(
    core: Core, batches: Iterator[EntryBatch], batch: EntryBatch | None, through: Index
) -> AsyncGenerator[bytes]:
    after = Index(0)
    while batch is not None and batch.entries[0].index <= through:
        entries = [entry for entry in batch.entries if entry.index <= through]
        yield await asyncio.to_thread(encode_records, entries)
        after = entries[-1].index
        if after >= core.base.index:
            break
        batch = await asyncio.to_thread(next, batches, None)
    async for chunk in _from_memory(core, after, through):
        yield chunk


async def _from_memory(core: Core, after: Index, through: Index) -> AsyncGenerator[bytes]:
    while core.base.index <= after < through:
        entries = core.committed_after(
            after, through, entries_max=BATCH_ENTRIES_MAX, bytes_max=BATCH_BYTES_MAX
        )
        yield encode_records(entries)
        after = entries[-1].index
        await asyncio.sleep(0)
