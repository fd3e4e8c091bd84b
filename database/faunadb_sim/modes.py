"""Writes to a database that race with changes of its parent's mode (safety rule 47).

The check uses only the timestamps of responses. Each change returns the mode that it replaces and
the `mode_ts` of that mode, so it describes a whole period even if other responses were lost.
"""

from collections.abc import Callable

import msgspec

from faunadb.model.codec import QueryResponse, RequestId
from faunadb.model.modes import DISABLED, READ_ONLY
from faunadb.raft.entries import MemberId
from faunadb_sim.clients import SLOW, ClientRequest, make_query
from faunadb_sim.host import Host
from faunadb_sim.scheduler import EPOCH_US, US_PER_MS, Scheduler, Violation

WRITERS = 3
PAUSE_US_MAX = 40 * US_PER_MS
CHILD = ("tenant", "shop")
SETUP = (
    ((), 'Database.byName("tenant") ?? Database.create({ name: "tenant" })'),
    (CHILD[:1], 'Database.byName("shop") ?? Database.create({ name: "shop" })'),
    (CHILD, 'Collection.byName("Note") ?? Collection.create({ name: "Note" })'),
)
CHANGE = """
let database = Database.byName("tenant")!
let before = [database.mode != null, database.mode_ts?.toMicros() ?? 0]
database.update({ mode: MODE })
before
"""
WRITE = "Note.create({}).id"


class ModeChanges:
    """One client that changes the mode and several that write, until `check` is called."""

    def __init__(self, scheduler: Scheduler, hosts: dict[MemberId, Host]) -> None:
        self._scheduler = scheduler
        self._hosts = hosts
        self._periods: list[tuple[bool, int, int]] = []  # whether restricted, the start and the end
        self._writes: list[tuple[bool, int]] = []  # whether refused, and the timestamp
        self._is_stopped = False
        self._change()
        for _ in range(WRITERS):
            self._write()

    def check(self) -> None:
        """Stop, and raise `Violation` unless exactly the writes under a mode were refused."""
        self._is_stopped = True
        for is_restricted, start_us, end_us in self._periods:
            for is_refused, ts in self._writes:
                if start_us < ts < end_us:
                    verdict = "refused" if is_refused else "accepted"
                    self._scheduler.coverage[f"write {verdict} between changes of the mode"] += 1
                    if is_refused != is_restricted:
                        raise Violation(f"the write at {ts} was {verdict} contrary to the mode")

    def _change(self) -> None:
        mode = self._scheduler.rng.choice([None, None, READ_ONLY, DISABLED])
        text = CHANGE.replace("MODE", msgspec.json.encode(mode).decode())
        self._send(text, (), self._record_change, self._change)

    def _record_change(self, response: QueryResponse) -> None:
        if response.http_status == 200:
            is_restricted, since_us = msgspec.json.decode(response.data)
            self._periods.append((is_restricted, since_us, response.txn_ts))
        elif b'"constraint_failure"' not in response.data:  # The feature level may be too low.
            raise Violation(f"a change of the mode failed with {response.data!r}")

    def _write(self) -> None:
        text = SLOW + WRITE if self._scheduler.occurs(0.3) else WRITE
        self._send(text, CHILD, self._record_write, self._write)

    def _record_write(self, response: QueryResponse) -> None:
        self._writes.append((response.http_status != 200, response.txn_ts))

    def _send(
        self,
        text: str,
        path: tuple[str, ...],
        record: Callable[[QueryResponse], None],
        repeat: Callable[[], None],
    ) -> None:
        def done(*_: object, **__: object) -> None:
            scheduler.after(scheduler.uniform_us(0, PAUSE_US_MAX), "client", repeat)

        scheduler = self._scheduler
        if not self._is_stopped:
            request = RequestId(EPOCH_US + scheduler.now_us, scheduler.rng.randbytes(16))
            query = make_query(text, {}, request=request, path=path)
            ClientRequest(scheduler, self._hosts, query, done=done, on_response=record)
