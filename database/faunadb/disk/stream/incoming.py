"""The state that a member is receiving, in the directory `incoming/`.

The partial state has checkpoints of its own (`disk/checkpoint.py` explains the method), so that a
transfer can resume after a restart, and from any member. A complete state is renamed to `state-{n}`
to be installed.

Invariants:
- All methods block, and run on one thread.
- The checkpoint in PARTIAL is pinned whenever the partial state is written.
- A failed write or sync discards the partial state, because a later sync would not report it again.
  Damage to it does the same. Neither ends the process.
"""

import errno
from collections.abc import Iterator
from contextlib import contextmanager

import msgspec

from faunadb.disk.marker_files import (
    decode_marker,
    encode_marker,
    read_small_file,
    replace_atomically,
)
from faunadb.disk.ports import PACE_BYTES, Describe, Engine, Engines, Pin, StateImage
from faunadb.disk.space import last_reserve_bytes
from faunadb.disk.stream.blocks import Block, Offer, Position
from faunadb.disk.stream.receiver import Received, Receiver
from faunadb.errors import Corrupt, Malformed
from faunadb.model.codec import FEATURE_LEVEL
from faunadb.ports import Files, Identity
from faunadb.raft.entries import SnapshotMeta

INCOMING = "incoming"
PARTIAL = "PARTIAL"
_MAGIC = b"FaunaPRT"


class Partial(msgspec.Struct, frozen=True):
    """The contents of PARTIAL: the checkpoint of a partial state."""

    image: StateImage
    received: Received


def remove_incoming(files: Files) -> None:
    """Delete a partial state that is not open, if there is one."""
    if INCOMING in files.list(""):
        _remove_checkpoint(files)
        files.remove(INCOMING)


def _remove_checkpoint(files: Files) -> None:
    if PARTIAL in files.list(INCOMING):
        files.remove(f"{INCOMING}/{PARTIAL}")
    files.fsync_directory(INCOMING)


class IncomingState:
    """Receives one snapshot at a time, and takes a checkpoint after every `checkpoint_bytes`.

    Each connection gets a session number from `begin`, which ends the session before it.
    `refused_bytes` is the space that the last offer lacked, until the caller resets it.
    `lacking_bytes` is the part of it that was not free, and is reset likewise. `offered_bytes`
    is the size in the last offer, and `received_bytes` is that of the open partial state.
    """

    def __init__(
        self, files: Files, engines: Engines, identity: Identity, describe: Describe
    ) -> None:
        self._files, self._engines, self._identity = files, engines, identity
        self._describe = describe
        self.checkpoint_bytes = PACE_BYTES
        self.supported_level = FEATURE_LEVEL
        self.refused_bytes = self._session = self._index_min = self._synced_bytes = 0
        self.lacking_bytes = self.offered_bytes = self.received_bytes = 0
        self._engine: Engine | None = None
        self._receiver: Receiver | None = None
        self._pins: list[Pin] = []
        self._durable = Position()
        self._restarts = 0  # of the snapshot whose partial state an error has discarded
        self._is_finished = False  # the state waits for `move_to` or `discard`
        self._is_used = True  # since the last `discard_if_unused`

    @property
    def is_receiving(self) -> bool:
        """Whether this process has a received state that takes up space. Safe on any thread."""
        return self._engine is not None

    @property
    def parked_bytes(self) -> int:
        """See `Received`. It is 0 without an open partial state."""
        return 0 if self._receiver is None else self._receiver.received.parked_bytes

    def begin(self, offer: Offer, index_min: int) -> tuple[int, Position]:
        """Accept an offer, and return the new session and the last block of the partial state.

        Raises `Malformed` if the offer cannot be accepted, and OSError if it does not fit.
        """
        own = self._identity
        if offer.origin != (own.cluster_id, own.incarnation, own.incarnation_salt):
            raise Malformed("the snapshot belongs to another cluster or incarnation")
        if self._is_finished:
            raise Malformed("this member is still installing the previous snapshot")
        self._session = self._session + 1
        self._index_min = index_min
        self._is_used = True
        if self._engine is None:
            try:
                self._reopen()
            except Corrupt, Malformed, OSError:
                self.discard()
        self.offered_bytes = offer.size_bytes
        with self._discarding_on_error():
            self._require_space(max(0, self.offered_bytes - self.received_bytes))
        if self._receiver is None:
            return self._session, Position(restarts=self._restarts)
        self._receiver.index_min = index_min
        return self._session, self._receiver.received.position

    def add(self, session: int, block: Block) -> Position:
        """Write a block, and return the last one that is durable. A first block starts again.

        Raises `Malformed`, `Corrupt` or OSError. See `Receiver.add`.
        """
        self._check_session(session)
        with self._discarding_on_error():
            if not block.after.is_started:
                self.discard()
                self._files.make_directory(INCOMING)
                self._open(Received())
            if self._engine is None or self._receiver is None:
                raise Malformed("a snapshot does not begin with its first block")
            self._require_space(len(block.entries) + sum([len(value) for _, value in block.pairs]))
            self._receiver.add(block)
            self.received_bytes = self._engine.data_bytes()
            if self._engine.page_bytes() - self._synced_bytes >= self.checkpoint_bytes:
                self._take_checkpoint(self._engine, self._receiver.received)
        return self._durable

    def finish(self, session: int) -> SnapshotMeta:
        """Sync the complete state and describe it. The caller must call `move_to` or `discard`.

        Raises `Malformed`, `Corrupt` or OSError.
        """
        self._check_session(session)
        if self._engine is None or self._receiver is None or self._receiver.record is None:
            raise Malformed("the transfer ended before its last block")
        with self._discarding_on_error():
            with self._engine.read() as reader:
                state = self._describe(reader)
            if state.configuration is None or not state.configuration.voters:
                raise Malformed("the snapshot has no voters")
            self._take_checkpoint(self._engine, self._receiver.received)
        self._is_finished = True
        return SnapshotMeta(state.applied, state.configuration, state.configuration_id)

    def move_to(self, path: str) -> None:
        """Close the finished state and rename its directory, without syncing that."""
        assert self._is_finished, "only a verified state may be installed"
        self.close()
        _remove_checkpoint(self._files)
        self._files.rename(INCOMING, path)
        self.offered_bytes = self._restarts = 0

    def discard(self) -> None:
        """Delete the received state, if there is one."""
        self.close()
        remove_incoming(self._files)

    def discard_if_unused(self) -> None:
        """Delete a partial state that no sender has continued since the previous call."""
        if not (self._is_used or self._is_finished):
            self.discard()
        self._is_used = False

    def close(self) -> None:
        """Close the received state, and keep its files for a resumption."""
        while self._pins:
            self._pins.pop().release()
        if self._engine is not None:
            self._engine.close()
        self._engine = self._receiver = None
        self._durable = Position()
        self._is_finished = False
        self.received_bytes = 0

    def _check_session(self, session: int) -> None:
        if session != self._session or self._is_finished:
            raise Malformed("another connection has taken over the transfer")
        self._is_used = True

    def _require_space(self, needed_bytes: int) -> None:
        """Refuse a snapshot that would use the last reserve. A full disk prevents startup."""
        free_bytes = self._files.free_bytes()
        reserve_bytes = last_reserve_bytes(self._files.total_bytes())
        if needed_bytes + reserve_bytes > free_bytes:
            self.refused_bytes = needed_bytes
            self.lacking_bytes = needed_bytes + reserve_bytes - free_bytes
            raise OSError(
                errno.ENOSPC,
                f"the snapshot needs {needed_bytes} more bytes and a reserve of {reserve_bytes},"
                f" but only {free_bytes} are free; if this persists, expand the volume or replace"
                " the member",
            )

    def _reopen(self) -> None:
        """Return the partial state of an earlier process to its checkpoint."""
        block = read_small_file(self._files, f"{INCOMING}/{PARTIAL}")
        partial = decode_marker(_MAGIC, Partial, block)
        if not self._engines.revert(INCOMING, partial.image):
            raise Corrupt("snapshot", "the partial state was copied from another volume")
        # That process may not have synced the directory, and the checkpoint before has no pin.
        self._take_checkpoint(self._open(partial.received), partial.received)

    def _open(self, received: Received) -> Engine:
        engine = self._engine = self._engines.open(INCOMING)
        self._receiver = Receiver(
            engine, received, index_min=self._index_min, supported_level=self.supported_level
        )
        self._synced_bytes, self.received_bytes = 0, engine.data_bytes()
        return engine

    def _take_checkpoint(self, engine: Engine, received: Received) -> None:
        self._pins.append(pin := engine.pin())
        engine.force_sync()
        block = encode_marker(_MAGIC, Partial(pin.image, received))
        replace_atomically(self._files, INCOMING, PARTIAL, block)
        self._files.fsync_directory("")
        while len(self._pins) > 1:
            self._pins.pop(0).release()
        self._durable, self._synced_bytes = received.position, engine.page_bytes()

    @contextmanager
    def _discarding_on_error(self) -> Iterator[None]:
        try:
            yield
        except Corrupt, OSError:
            if self._receiver is not None:
                self._restarts = self._receiver.received.position.restarts + 1
            self.discard()
            raise
