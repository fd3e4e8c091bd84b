"""The sending side of a streamed snapshot, which reads blocks from a state that keeps changing.

    begin_block() -> read      on the thread that commits
    read.run() -> Block        on any thread
    end_block(read)            on the thread that commits

Invariants:
- A key that the blocks have passed either has its current value in the receiver's state, or is in
  `_changed`, or is in a block that is on its way.
- The keys of a block are kept until the receiver has made it durable, so that `resume` can
  restore the first invariant for any block that the receiver may return to. If memory is short,
  the oldest blocks are forgotten earlier, and a receiver that returns to one starts again.
"""

from collections import deque
from collections.abc import Iterable
from contextlib import AbstractContextManager, ExitStack
from itertools import islice

import msgspec

from faunadb.disk.live_state import LiveState
from faunadb.disk.stream.blocks import Block, Position
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import Reader
from faunadb.store.replicated.metadata import metadata_pair, read_metadata

KEY_OVERHEAD_BYTES = 100  # the memory of a recorded key, and the work for a pair of any size
# While the changes alone fill a block, only some blocks have next pairs. Large or throttled pairs
# could otherwise keep the changes from being sent.
PAIRS_EVERY_BLOCKS = 4
NEVER_INDEX = 2**63  # as `index_min`, it keeps a block from being the last

_Sizes = dict[bytes, int]  # the `pair_bytes` of each key


class StreamAborted(Exception):
    """A transfer cannot continue, and must start again with a new `Sender`."""


class SenderLimits(msgspec.Struct, frozen=True):
    """The limits of a sender. A part of a block ends with the pair that reaches its limit."""

    pairs_bytes: int = 1024 * 1024  # the next pairs of a block
    block_bytes: int = 1536 * 1024  # those pairs and the changes together
    backlog_bytes: int = 16 * 1024 * 1024  # unsent changes, above which writes should wait
    memory_bytes: int = 96 * 1024 * 1024  # the recorded keys of all senders of a state together


def pair_bytes(key: bytes, value: bytes | None) -> int:
    """Return what a pair or a deletion counts against the limits of a block and of the backlog."""
    return KEY_OVERHEAD_BYTES + len(key) + len(value or b"")


class BlockRead:
    """The read of one block. It holds a transaction until `run` ends, so `run` must be called.

    Afterwards, `next_key` is the first key that no block has passed, or None at the end of the
    state. `unread` lists the changed keys that did not fit. `index` is the applied index if the
    block is the last, and otherwise None.
    """

    def __init__(
        self,
        transaction: AbstractContextManager[Reader],
        position: Position,
        limits: SenderLimits,
        *,
        after: Position,
        next_key: bytes | None,
        changed: _Sizes,
        index_min: int,
    ) -> None:
        self._stack = ExitStack()
        self._reader = self._stack.enter_context(transaction)
        self.position, self.next_key, self.changed = position, next_key, changed
        self._after, self._limits, self._index_min = after, limits, index_min
        self.unread: list[bytes] = []
        self.index: int | None = None
        self.pairs_bytes = self.size_bytes = 0

    def run(self) -> Block:
        """Read the block and end the transaction. Raises `Corrupt` if the state is damaged."""
        with self._stack:
            pairs, changes = self._read_pairs(), self._read_changes()
            if self.next_key is None and not self.unread:
                record = read_metadata(self._reader)
                if record.applied_index >= self._index_min:
                    self.index, (_, raw) = record.applied_index, metadata_pair(record)
                    return Block(self.position, self._after, changes, pairs, raw, keys.digest(raw))
            return Block(self.position, self._after, changes, pairs)

    def _read_pairs(self) -> list[tuple[bytes, bytes]]:
        pairs: list[tuple[bytes, bytes]] = []
        if self.next_key is None or not self._limits.pairs_bytes:
            return pairs
        start, self.next_key = self.next_key, None
        for key, value in self._reader.scan(start, None):
            if key[:1] != keys.META:
                pairs.append((key, value))
                self.size_bytes += pair_bytes(key, value)
                if self.size_bytes >= self._limits.pairs_bytes:
                    self.next_key = key + b"\0"
                    break
        self.pairs_bytes = self.size_bytes
        return pairs

    def _read_changes(self) -> dict[bytes, bytes | None]:
        changes: dict[bytes, bytes | None] = {}
        for key in sorted(self.changed):
            if self.size_bytes >= self._limits.block_bytes:
                self.unread.append(key)
            else:
                value = changes[key] = self._reader.get(key)
                self.size_bytes += pair_bytes(key, value)
        return changes


class _Sent(msgspec.Struct, frozen=True):
    """A block to which the receiver may return, with the changed keys that it took."""

    position: Position
    next_key: bytes | None
    changed: _Sizes


class Sender:
    """One transfer of `state`. `record` must receive the changes of every commit.

    `transfer` must differ from that of every other sender that the receiver may have met. `error`
    is the reason why the transfer was aborted, or empty.
    """

    def __init__(self, state: LiveState, transfer: bytes, limits: SenderLimits) -> None:
        self.state, self.transfer, self._limits = state, transfer, limits
        self._resumption = 0
        self._sent = deque([_Sent(Position(), b"", {})])  # from the last durable block on
        self._reading: BlockRead | None = None
        self._changed: _Sizes = {}
        self.backlog_bytes = 0  # the sum of `_changed`
        self._backlog_bytes_max = limits.backlog_bytes
        self.memory_bytes = 0  # of the keys in `_changed`, `_reading` and `_sent`
        self.error = ""

    @property
    def has_sent_all_pairs(self) -> bool:
        """Whether only changes remain to be sent."""
        return self._sent[-1].next_key is None

    @property
    def is_behind(self) -> bool:
        """Whether writes must wait so that the transfer can end.

        Once all pairs are sent, the permitted backlog shrinks by half of each block. The writes
        then get half of the transfer's rate, and wait entirely only for the last blocks.
        """
        return not self.error and self.backlog_bytes >= self._backlog_bytes_max

    def record(self, changes: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Note the keys of a commit that later pairs will not cover."""
        if self.error:
            return
        # The end of a block that is being read is not known yet.
        end = self._sent[-1].next_key if self._reading is None else None
        self._add(
            (key, pair_bytes(key, value))
            for key, value in changes
            if (end is None or key < end) and key[:1] != keys.META
        )
        self._limit_memory()

    def abort(self, reason: str) -> None:
        """End the transfer and release its memory."""
        self.error, self._reading = self.error or reason, None
        self._sent, self._changed = deque([_Sent(Position(), b"", {})]), {}
        self.memory_bytes = 0

    def resume(self, position: Position) -> None:
        """Continue after the receiver's last block, or from the start if that block is unknown."""
        changed, self._changed = self._changed, {}
        if self._reading is not None:
            changed, self._reading = self._reading.changed | changed, None
        while self._sent and self._sent[-1].position != position:
            changed.update(self._sent.pop().changed)
        if not self._sent:
            self._sent.append(_Sent(Position(), b"", {}))
        self._resumption += 1
        self.backlog_bytes, self._backlog_bytes_max = 0, self._limits.backlog_bytes
        self.memory_bytes = sum(_memory_bytes(sent.changed) for sent in self._sent)
        end = self._sent[-1].next_key
        self._add(item for item in changed.items() if end is None or item[0] < end)

    def acknowledge(self, durable: Position) -> None:
        """Forget the blocks before `durable`, to which the receiver will not return."""
        if any(sent.position == durable for sent in self._sent):
            while self._sent[0].position != durable:
                self.memory_bytes -= _memory_bytes(self._sent.popleft().changed)

    def begin_block(self, index_min: int) -> BlockRead:
        """Open the transaction of the next block, and take changed keys in the same step.

        The block is not the last unless the state has applied `index_min`. Raises `StreamAborted`.
        """
        if self.error:
            raise StreamAborted(self.error)
        assert self._reading is None, "one block is read at a time"
        last, limits = self._sent[-1], self._limits
        position = Position(self.transfer, self._resumption, last.position.number + 1)
        if position.number % PAIRS_EVERY_BLOCKS and self.backlog_bytes >= limits.block_bytes:
            limits = msgspec.structs.replace(limits, pairs_bytes=0)
        taken = dict(islice(self._changed.items(), 1 + limits.block_bytes // KEY_OVERHEAD_BYTES))
        for key in taken:
            self.backlog_bytes -= self._changed.pop(key)
        self._reading = BlockRead(
            self.state.engine.read_in_bulk(),
            position,
            limits,
            after=last.position,
            next_key=last.next_key,
            changed=taken,
            index_min=NEVER_INDEX if self._changed else index_min,
        )
        return self._reading

    def end_block(self, read: BlockRead) -> None:
        """Account for a block that has been read. Raises `StreamAborted` if it must not be sent."""
        if read is not self._reading:
            raise StreamAborted(self.error or "the transfer was resumed on another connection")
        self._reading, end = None, read.next_key
        if self.has_sent_all_pairs:
            self._backlog_bytes_max -= read.size_bytes // 2
        unread = {key: read.changed.pop(key) for key in read.unread}
        self.memory_bytes -= _memory_bytes(unread)
        self._add(unread.items())
        if end is not None:
            ahead = [key for key in self._changed if key >= end]
            self.memory_bytes -= _memory_bytes(ahead)
            self.backlog_bytes -= sum([self._changed.pop(key) for key in ahead])
        self._sent.append(_Sent(read.position, end, read.changed))

    def _limit_memory(self) -> None:
        """Use at most an equal share of the limit, or else what the other senders leave of it."""
        others = [each.memory_bytes for each in self.state.senders if each is not self]
        total = self._limits.memory_bytes
        allowed = max(total // (1 + len(others)), total - sum(others))
        while self.memory_bytes > allowed and len(self._sent) > 1:
            self.memory_bytes -= _memory_bytes(self._sent.popleft().changed)
        if self.memory_bytes > allowed:
            self.abort("the receiver fell too far behind the writes")

    def _add(self, sizes: Iterable[tuple[bytes, int]]) -> None:
        changed = self._changed
        for key, size in sizes:
            if key not in changed:
                self.memory_bytes += KEY_OVERHEAD_BYTES + len(key)
            self.backlog_bytes += size - changed.get(key, 0)
            changed[key] = size


def _memory_bytes(recorded: Iterable[bytes]) -> int:
    return sum([KEY_OVERHEAD_BYTES + len(key) for key in recorded])
