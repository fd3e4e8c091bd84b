"""The transfers that a member sends: their resumption, their expiry, and their backpressure.

A `Sender` outlives its connection, so that the receiver can resume. A `Transfer` is the use of a
sender by one connection. All methods run on the member's event loop.
"""

from collections.abc import Callable

from faunadb.disk.live_state import LiveState
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.sender import BlockRead, Sender, SenderLimits, StreamAborted
from faunadb.store.replicated.metadata import read_metadata

SENDERS_MAX = 3  # one for a peer, and the others for backups
RESUMABLE_S = 120.0  # how long a sender waits for its receiver to take a block or to return
RESUMABLE_AFTER_END_S = 10.0  # the same after the last block
RESPONSIVE_S = 2.0  # writes do not wait for a receiver that has taken no block for this long
INDEX_WAIT_S = 60.0  # how long a transfer waits for the state to reach the receiver's index


class Transfer:
    """One connection's use of `sender`. `end_index` is None until the last block has been read."""

    def __init__(
        self, sender: Sender, now_s: Callable[[], float], index_min: int, *, is_for_peer: bool
    ) -> None:
        self.sender, self._now_s, self._index_min = sender, now_s, index_min
        self.is_for_peer, self.is_open = is_for_peer, True
        self._opened_s = self._active_s = now_s()
        self.end_index: int | None = None

    @property
    def idle_s(self) -> float:
        """The time since the connection last took a block or was closed."""
        return self._now_s() - self._active_s

    def begin_block(self) -> BlockRead:
        """Begin the next block. Raises `StreamAborted`."""
        if not self.is_open:
            raise StreamAborted("the transfer was resumed on another connection")
        self._active_s = self._now_s()
        if self._active_s - self._opened_s > INDEX_WAIT_S:
            with self.sender.state.read() as reader:
                if (index := read_metadata(reader).applied_index) < self._index_min:
                    raise StreamAborted(
                        f"the receiver needs index {self._index_min}, but the state is at {index}"
                    )
        return self.sender.begin_block(self._index_min)

    def end_block(self, read: BlockRead) -> None:
        """Account for a block that has been read. Raises `StreamAborted` if it must not be sent."""
        self.sender.end_block(read)
        self.end_index = read.index

    def close(self) -> None:
        self.is_open, self._active_s = False, self._now_s()


class OutgoingTransfers:
    """The senders of `state` for peers and backups. `expire` must be called regularly."""

    def __init__(
        self,
        state: LiveState,
        limits: SenderLimits,
        now_s: Callable[[], float],
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self._state, self._limits = state, limits
        self._now_s, self._random_bytes = now_s, random_bytes
        self._transfers: dict[bytes, Transfer] = {}  # the latest of each sender

    @property
    def are_behind(self) -> bool:
        """Whether writes must wait, because they outrun a receiver that responds."""
        return any(
            each.sender.is_behind and each.idle_s < RESPONSIVE_S
            for each in self._transfers.values()
            if each.is_open and each.end_index is None
        )

    @property
    def installing_index(self) -> int | None:
        """The index of the snapshot that a peer is installing. It needs the log after that."""
        for each in self._transfers.values():
            if each.is_open and each.is_for_peer:
                return each.end_index
        return None

    def open(self, after: Position, index_min: int = 0, *, is_for_peer: bool) -> Transfer:
        """Continue after the receiver's last block if possible, and otherwise start again.

        The caller must close the result, and open one at a time for peers. Raises `StreamAborted`
        if too many backups are running.
        """
        self.expire()
        if (previous := self._transfers.get(after.transfer)) is not None:
            previous.close()
        backups = [each for each in self._transfers.values() if not each.is_for_peer]
        if not is_for_peer and sum(each.is_open for each in backups) >= SENDERS_MAX - 1:
            raise StreamAborted(f"this member already serves {SENDERS_MAX - 1} downloads")
        sender = self._add_sender() if previous is None else previous.sender
        sender.resume(after)
        transfer = Transfer(sender, self._now_s, index_min, is_for_peer=is_for_peer)
        self._transfers[sender.transfer] = transfer
        return transfer

    def expire(self) -> None:
        """Forget the senders that have failed, or whose receiver has stalled or not returned."""
        for each in list(self._transfers.values()):
            has_ended = each.end_index is not None and not each.is_open
            limit_s = RESUMABLE_AFTER_END_S if has_ended else RESUMABLE_S
            if each.sender.error or each.idle_s > limit_s:
                self._remove(each.sender)

    def _add_sender(self) -> Sender:
        if len(self._transfers) >= SENDERS_MAX:
            closed = [each for each in self._transfers.values() if not each.is_open]
            self._remove(max(closed, key=lambda each: each.idle_s).sender)
        sender = Sender(self._state, self._random_bytes(16), self._limits)
        self._state.senders.append(sender)
        return sender

    def _remove(self, sender: Sender) -> None:
        sender.abort("the receiver has taken no block for too long")
        del self._transfers[sender.transfer]
        self._state.senders.remove(sender)
