"""Execution of the Raft core's decisions.

The core is a pure state machine that returns an `Update` for each event. `EffectRunner` carries out
the update in the order of its fields. An effect can raise further events, for example when an
applied entry unblocks a read. Those are queued until the current update is complete.

The core is notified of applied entries only with the next external event, and may then return more
entries to apply. A member that is far behind therefore catches up in steps and stays responsive.
One that has applied everything notifies the core at the end of the batch, and so needs no timer.

Note: `messages_after_sync` must wait for the log write of their own update and for every earlier
write. The log syncs in order, so the token of the latest write covers both.
"""

from collections import deque
from typing import Protocol

from faunadb.ports import Log, Peers
from faunadb.raft.core import Core
from faunadb.raft.entries import Entry, SnapshotMeta
from faunadb.raft.events import (
    EMPTY,
    Applied,
    ChangeResult,
    Event,
    Outgoing,
    Persisted,
    Proposed,
    ReadLog,
    ReadReady,
    RoleChange,
    SendSnapshot,
    Token,
    Update,
)

EVENTS_WAITING_MAX = 100_000  # far more than one batch can cause, so exceeding it indicates a loop


class Proposer(Protocol):
    """The source of new log entries and ReadIndex rounds. Implemented by `Leadership`."""

    def take_payloads(self) -> list[bytes]:
        """Return the payloads evaluated since the last call, to propose before the next event."""
        ...

    def read_ready(self, ready: ReadReady) -> None: ...

    def resign(self) -> None: ...


class EffectHandler(Protocol):
    """The remaining effects that are not log writes or messages. Implemented by `Member`."""

    def apply(self, entries: tuple[Entry, ...]) -> None: ...

    def install_snapshot(self, meta: SnapshotMeta) -> None: ...

    def discard_state(self) -> None: ...

    def send_snapshot(self, request: SendSnapshot) -> None: ...

    def read_log(self, request: ReadLog) -> None: ...

    def role_changed(self, change: RoleChange) -> None: ...

    def change_finished(self, result: ChangeResult) -> None: ...


class EffectRunner:
    """Feeds events to the Raft core and carries out the resulting updates."""

    handler: EffectHandler  # the `Member`, which must be set before the first event

    def __init__(self, core: Core, log: Log, peers: Peers, proposer: Proposer) -> None:
        self._core = core
        self._log = log
        self._peers = peers
        self._proposer = proposer
        self._events: deque[Event] = deque()
        self._running = False
        self._submitted: Token | None = None  # the latest log write, until it is synced
        self._awaiting_sync: deque[tuple[Token, tuple[Outgoing, ...]]] = deque()
        self._applied: Applied | None = None

    def step(self, event: Event) -> None:
        """Process an event and all its consequences. A reentrant call only queues the event."""
        self._events.append(event)
        if self._running:
            assert len(self._events) <= EVENTS_WAITING_MAX
            return
        if self._applied is not None:
            self._events.appendleft(self._applied)
            self._applied = None
        self._running = True
        try:
            while self._events:
                event = self._events.popleft()
                self._propose()
                self._run_update(self._core.step(event))
        finally:
            self._running = False

    def propose_pending(self) -> None:
        """Propose the payloads evaluated since the last event, and report the applied entries."""
        assert not self._running
        self._running = True
        try:
            self._propose()
        finally:
            self._running = False
        if self._events:
            self.step(self._events.popleft())
        elif self._applied is not None and self._applied.index == self._core.commit:
            applied = self._applied
            self._applied = None
            self.step(applied)

    def _propose(self) -> None:
        """Propose payloads until none are left. Proposing can trigger further evaluation.

        This must run before each event. The leader identifies its writes by log index, and an event
        may make the core append an entry of its own.
        """
        while payloads := self._proposer.take_payloads():
            self._run_update(self._core.step(Proposed(payloads)))

    def persisted(self, token: Token) -> None:
        """Send the messages that waited for the log write `token`, then notify the core."""
        if self._submitted is not None and token.sequence >= self._submitted.sequence:
            self._submitted = None
        while self._awaiting_sync and self._awaiting_sync[0][0].sequence <= token.sequence:
            self._send(self._awaiting_sync.popleft()[1])
        self.step(Persisted(token))

    def _run_update(self, update: Update) -> None:
        if update is EMPTY:
            return
        self._write_and_send(update)
        handler = self.handler
        if update.committed:
            handler.apply(update.committed)
            self._applied = Applied(update.committed[-1].index)
        for ready in update.reads_ready:
            self._proposer.read_ready(ready)
        if update.install_snapshot is not None:
            handler.install_snapshot(update.install_snapshot)
        for snapshot_request in update.send_snapshot:
            handler.send_snapshot(snapshot_request)
        for log_request in update.read_log:
            handler.read_log(log_request)
        self._notify(update)

    def _write_and_send(self, update: Update) -> None:
        if update.write is not None:
            self._log.submit(update.write)
            self._submitted = update.write.token
        if update.messages:
            self._send(update.messages)
        if update.messages_after_sync:
            if self._submitted is None:
                self._send(update.messages_after_sync)
            else:
                self._awaiting_sync.append((self._submitted, update.messages_after_sync))

    def _notify(self, update: Update) -> None:
        handler = self.handler
        if update.role is not None:
            handler.role_changed(update.role)
        if update.configuration is not None:
            self._peers.set_peers(update.configuration.value)
        for result in update.changes:
            handler.change_finished(result)
        if update.discard_state:
            handler.discard_state()
        if update.proposal_dropped:
            # The tip already contains the refused batch. The next tick builds a new tip, and writes
            # that arrive before then are refused too.
            self._proposer.resign()

    def _send(self, messages: tuple[Outgoing, ...]) -> None:
        for outgoing in messages:
            self._peers.send(outgoing.to, outgoing.message)
