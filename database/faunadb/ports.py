"""Interfaces between a member and its environment, implemented by the server and the simulator.

    Files       the file system below one data directory
    Log         appending to and compacting the write-ahead log (WAL)
    StoredLog   reading committed entries that are no longer in memory
    Peers       sending messages to other members
    RecordStore the fencing record in an object store
    Clock       monotonic and wall-clock time
    Random      random numbers, which the simulator derives from its seed

Implementations report I/O failures only as OSError. A failed fsync is fatal to the process.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Literal, Protocol

import msgspec

from faunadb.model.fencing import Record
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    HardState,
    Index,
    MemberId,
    SnapshotMeta,
)
from faunadb.raft.events import LogRead, ReadLog, Token, Write
from faunadb.raft.messages import Message


class File(Protocol):
    """An open file. Offsets and lengths are bytes."""

    def pread(self, length: int, offset: int) -> bytes: ...

    def pwrite(self, data: bytes | memoryview, offset: int) -> None:
        """Write all of `data`, continuing after short writes, or raise OSError."""
        ...

    def fdatasync(self) -> None: ...

    def write_out(self, length: int, offset: int) -> None:
        """Wait for writeback of a range. This shortens a later fsync but gives no durability."""
        ...

    def drop_cache(self, length: int, offset: int) -> None:
        """Advise the kernel to drop a range from the page cache.

        Cached pages count toward a container's memory limit. At the limit, every writer, including
        the event loop, blocks until some pages have been written back.
        """
        ...

    def allocate(self, length: int) -> None:
        """Write zeros up to `length`, so that later fsyncs need not allocate blocks."""
        ...

    def reserve(self, length: int, offset: int) -> bool:
        """Set disk space aside for a range, without changing the file's size or contents.

        Returns False if the volume is full. Does nothing on a file system that cannot do this.
        """
        ...

    def truncate(self, length: int) -> None: ...

    def size(self) -> int: ...

    def close(self) -> None: ...


class WriteCost(msgspec.Struct, frozen=True, gc=False):
    """The size of some writes: `stored` bytes of the state file in `pairs` key-value pairs."""

    stored: int = 0
    pairs: int = 0
    key_bytes: int = 0

    def __add__(self, other: WriteCost) -> WriteCost:
        return WriteCost(
            self.stored + other.stored, self.pairs + other.pairs, self.key_bytes + other.key_bytes
        )

    def __sub__(self, other: WriteCost) -> WriteCost:
        return WriteCost(
            self.stored - other.stored, self.pairs - other.pairs, self.key_bytes - other.key_bytes
        )


class SpaceVerdict(Enum):
    """Whether a write fits on a volume."""

    FITS = auto()
    WAIT = auto()  # not yet: the member is getting space back, or a transfer must catch up
    TOO_LARGE = auto()  # a smaller write would fit
    THROTTLED = auto()  # not until the idempotency records of earlier writes have expired
    REFUSED = auto()


class Files(Protocol):
    """One data directory. Paths are relative to it and use "/" as the separator."""

    def open(self, path: str, *, create: bool = False) -> File:
        """Open for reading and writing. A missing file raises FileNotFoundError unless `create`."""
        ...

    def rename(self, old: str, new: str) -> None: ...

    def exchange(self, old: str, new: str) -> None:
        """Rename a file atomically, and give the name `old` to the file that it replaces.

        This is `rename` if there is no such file, or if the file system cannot exchange names.
        """
        ...

    def remove(self, path: str) -> None:
        """Remove a file, or a directory with everything in it."""
        ...

    def make_directory(self, path: str) -> None: ...

    def list(self, path: str) -> list[str]:
        """Return the sorted names in a directory, or [] if it does not exist."""
        ...

    def fsync_directory(self, path: str) -> None: ...

    def free_bytes(self) -> int: ...

    def total_bytes(self) -> int:
        """Return the size of the file system, without the blocks that it reserves for root."""
        ...


class LogRestart(msgspec.Struct, frozen=True):
    """A WAL record that discards the log and restarts it after the installed snapshot `id`.

    It is submitted once the received state has a checkpoint. The state is swapped after `token` is
    reported as persisted. Only then does the Raft core receive `SnapshotPersisted`.
    """

    token: Token
    id: EntryId


class LogHold(msgspec.Struct, frozen=True, array_like=True):
    """The indexes after which a member's snapshots and backups need the log. None means no need.

    - `resumable` is the lowest position to which a receiver may return.
    - `unsent` is the lowest position of a snapshot that is making progress.
    - `installing` is the index of a snapshot that a peer is installing.
    """

    resumable: int | None = None
    unsent: int | None = None
    installing: int | None = None


NO_HOLD = LogHold()


# Schedules a call for the end of the current batch. In a server, it is `Pipeline.replicate`.
Defer = Callable[[Callable[[], None]], object]


class Log(Protocol):
    """The write-ahead log. A single writer performs writes in order; see `disk/wal/writer.py`."""

    def submit(self, write: Write | LogRestart) -> None:
        """Queue a write. Its token is reported as persisted later, on the event loop, in order.

        Several queued writes may share one frame and one fsync.
        """
        ...

    def compact(self, through: Index) -> None:
        """Recycle the segments that contain no entry after `through`."""
        ...

    def oldest_sync_age_s(self) -> float:
        """Return how long the current fsync has been running, or 0.0 if there is none."""
        ...

    def close(self) -> None: ...


class StoredLog(Protocol):
    """Committed entries on disk; see `disk/wal/reader.py`."""

    def read(self, request: ReadLog, done: Callable[[LogRead], None]) -> None:
        """Read entries asynchronously. `done` is called once, in the member's context."""
        ...


CURSOR_KEY_BYTES = 32


class Identity(msgspec.Struct, frozen=True):
    """The identity of a data directory (safety rules 22 and 25 in `docs/internals/safety.md`)."""

    cluster_id: bytes  # 16 bytes
    member_id: MemberId
    nonce: bytes  # 16 random bytes that distinguish directories with the same member ID
    incarnation: int
    incarnation_salt: bytes  # 16 random bytes that distinguish incarnations with the same number
    cursor_key: bytes  # 32 secret bytes, the same on all members


class Recovered(msgspec.Struct, frozen=True):
    """The result of startup recovery, which has already been fsynced again (safety rule 14)."""

    hard_state: HardState
    snapshot: SnapshotMeta | None  # the position of the state, or None if it is empty
    entries: tuple[Entry, ...]  # the retained log; the oldest entries may lack their payloads
    joined: bool  # an append or a snapshot has been accepted and fsynced (safety rule 23)
    state_applied: EntryId  # the last entry that the storage engine had applied when it was opened
    has_state: bool = True  # if False, `snapshot` and `state_applied` describe the lost state


class Clock(Protocol):
    """A source of time."""

    def monotonic_s(self) -> float: ...

    def cpu_s(self) -> float:
        """Return the CPU time of this thread."""
        ...

    def disk_wait_s(self) -> float:
        """Return an estimate of the time for which this thread has waited for pages of a file."""
        ...

    def uptime_us(self) -> int:
        """Return microseconds since the machine booted, including any time it was suspended."""
        ...

    def wall_us(self) -> int:
        """Return microseconds since the Unix epoch. The value can jump in either direction."""
        ...


class Random(Protocol):
    """A source of randomness."""

    def random(self) -> float:
        """Return a float in [0, 1)."""
        ...

    def bytes(self, count: int) -> bytes: ...


class Peers(Protocol):
    """Connections to the other members. Messages can be lost, or reordered across connections.

    Appends and the node messages that are marked as bulk data arrive in order. All other messages
    may overtake them, so that they are not delayed on a slow link.
    """

    def set_peers(self, configuration: Configuration) -> None:
        """Connect to the members of `configuration` and disconnect from the others."""
        ...

    def send(self, to: MemberId, message: Message) -> None:
        """Queue a Raft message. It is dropped if the peer is disconnected or its queue is full."""
        ...

    def send_node(self, to: MemberId, kind: int, body: bytes, *, is_bulk: bool = False) -> bool:
        """Queue a non-Raft message (`node/routing/messages.py`). Return False if it was dropped."""
        ...


class RecordProblem(msgspec.Struct, frozen=True):
    """The reason why the fencing record cannot be read or written."""

    kind: Literal["unreachable", "unauthenticated", "unsupported"]
    message: str


class RecordRead(msgspec.Struct, frozen=True):
    """The result of reading the fencing record. If it is missing, every field has its default."""

    record: Record | None = None
    version: tuple[str, str] | None = None
    problem: RecordProblem | None = None
    block: bytes = b""  # the object, from which a write takes over the seals of other keys
    key_ids: tuple[str, ...] = ()  # of the configured keys that the record's writer has too
    has_other_keys: bool = False  # Writing the record again would change its list of keys.
    lacks_writer_key: bool = False  # A peer of the writer may have only the key that is lacking.
    warning: str = ""  # why the configured keys or credentials are not proved


class RecordStore(Protocol):
    """The fencing record of each group. A request calls `done` later, as an event of the member."""

    def read(self, group: str, done: Callable[[RecordRead], None]) -> None: ...

    def write(
        self,
        group: str,
        record: Record,
        replaced: RecordRead,
        done: Callable[[RecordProblem | None], None],
    ) -> None:
        """Write `record` if the store still has what `replaced` found. Only a read shows that."""
        ...

    def probe(self, group: str, done: Callable[[RecordProblem | None], None]) -> None:
        """Check that the store accepts writes and honours their conditions."""
        ...


__all__ = [
    "Clock",
    "Configuration",
    "File",
    "Files",
    "Identity",
    "Log",
    "LogRestart",
    "Peers",
    "Random",
    "RecordStore",
    "Recovered",
    "StoredLog",
]
