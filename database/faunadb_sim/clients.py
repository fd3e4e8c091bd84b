"""Simulated clients that read, write, compare-and-set and insert, and record their history.

Each client sends one query at a time, to a random member. A write with an unknown outcome is
retried under the same request ID, as `fauna_client` does. A query without a request ID is not
retried and stays unknown, as with the official drivers.

Note: an operation counts as failed only if every attempt returned an error that guarantees that it
was not applied.
"""

from collections.abc import Callable
from typing import Any, Protocol

import msgspec

from faunadb.errors import Contended, DeadlineExceeded, FaunaError, InvalidRequest, TooManyPending
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.model.limits import DISABLED, READ_ONLY
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Fql, Outcome, Query
from faunadb.raft.entries import MemberId
from faunadb.store.writes.effects import PART_PAIRS_MAX
from faunadb_sim import history
from faunadb_sim.history import Kind, Operation
from faunadb_sim.host import Host
from faunadb_sim.options import Options
from faunadb_sim.scheduler import EPOCH_US, US_PER_MS, Scheduler, Violation

REGISTERS = 3
UNIQUE_KEYS, UNIQUE_PERIOD_US = 6, 400_000  # each period contends for this many keys
ATTEMPTS_MAX = 12
TIMEOUT_US = 8_000_000  # a client gives up after this time
SETUP = (
    'Collection.create({ name: "Register" })',
    'Collection.create({ name: "Unique", constraints: [{ unique: [".key"] }] })',
    *(f'Register.create({{ id: "{n}", number: {n} }})' for n in range(REGISTERS)),
)
ITEM_SETUP = (
    'Collection.create({ name: "Item", computed_fields: { m: { body: "item => 2 * item.n" } } })',
    "Set.sequence(0, ITEMS).forEach(n => Item.byId(n) ?? Item.create({ id: n, n: n }))",
)
LARGE_SETUP = (
    """Collection.create({ name: "Post",
        indexes: { byTag: { terms: [{ field: ".tags", mva: true }] } } })""",
)
LARGE = f"Post.create({{ tags: Array.sequence(0, {PART_PAIRS_MAX}) }})\n"
DROP_ITEM_INDEX = "Item.definition.update({ indexes: { byM: null } })"
ADD_ITEM_INDEX = 'Item.definition.update({ indexes: { byM: { values: [{ field: ".m" }] } } })'
WRITE_ITEM = "Item.byId(id)!.update({ n: n })"
ITEM_INDEX_STATUS = "Item.definition.indexes.byM?.status"
IS_ITEM_INDEX_RIGHT = "Item.byM().map(.m).toArray() == Item.all().map(.m).toArray().order()"
READ = "Register.byId(id)!.value"
WRITE = "[Register.byId(id)!.update({ value: value }).value, Time.now().toMicros(), newId()]"
SLOW = "'a'.matches('(a*)*')\n"  # sends the query after it to a worker
COMPARE_AND_SET = (
    "let register = Register.byId(id)!\n"
    "if (register.value == old) {\n  register.update({ value: value })\n  true\n} else false"
)
INSERT = "Unique.create({ key: key, value: value })\ntrue"
READ_BY_INDEX = "Register.byNumber(number).first()!.value"  # the index may not exist
NO_INDEX = b'"invalid_query"', b'"invalid_function_invocation"', b'"invalid_index_invocation"'
FIND = "Unique.where(.key == key).first()?.value"
NOTE_WRITERS = 3
PAUSE_US_MAX = 40 * US_PER_MS
CHILD = ("tenant", "shop")
MODE_SETUP = (
    ((), 'Database.byName("tenant") ?? Database.create({ name: "tenant" })'),
    (CHILD[:1], 'Database.byName("shop") ?? Database.create({ name: "shop" })'),
    (CHILD, 'Collection.byName("Note") ?? Collection.create({ name: "Note" })'),
)
CHANGE_MODE = """
let database = Database.byName("tenant")!
let before = [database.mode != null, database.mode_ts?.toMicros() ?? 0]
database.update({ mode: MODE })
before
"""
WRITE_NOTE = "Note.create({}).id"
_NEVER_APPLIED = (TooManyPending, DeadlineExceeded, Contended, InvalidRequest)


class PlannedOperation(msgspec.Struct):
    """An operation that a client is about to run, with its query text and arguments."""

    key: str
    kind: Kind
    argument: Any
    text: str
    arguments: dict[str, Any]


class Done(Protocol):
    def __call__(self, outcome: history.Outcome, response: QueryResponse | None) -> None: ...


class ClientRequest:
    """One query, retried until it gets a response, has certainly failed, or times out.

    With `burst_us`, each attempt waits for the end of such a period and goes to the same member as
    the other attempts of that period, so that they form a batch. `refusals` are the kinds of
    `InvalidRequest` that a valid query may get.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        hosts: dict[MemberId, Host],
        query: Query,
        *,
        done: Done,
        on_response: Callable[[QueryResponse], None],
        burst_us: int = 0,
        refusals: tuple[type[InvalidRequest], ...] = (),
    ) -> None:
        self._refusals = refusals
        self._burst_us = burst_us
        self._scheduler, self._hosts, self._query = scheduler, hosts, query
        self._done, self._on_response = done, on_response
        self._attempt = 0
        self._is_finished = False
        self._may_be_applied = False
        self._deadline_us = scheduler.now_us + TIMEOUT_US
        self._send()

    def _send(self) -> None:
        attempt = self._attempt
        running = [host for host in self._hosts.values() if host.is_up]
        if not running or attempt > ATTEMPTS_MAX or self._scheduler.now_us > self._deadline_us:
            self._give_up()
            return
        choice = self._scheduler.rng.randrange(len(running))
        delay_us = self._scheduler.uniform_us(50, 500)
        if self._burst_us:
            period, elapsed_us = divmod(self._scheduler.now_us, self._burst_us)
            choice, delay_us = period % len(running), self._burst_us - elapsed_us
        host = running[choice]
        generation = host.generation

        def on_outcome(outcome: Outcome) -> None:
            if host.generation != generation:
                raise Violation(f"member {host.id} responded after its process ended")
            if isinstance(outcome, QueryResponse):
                self._on_response(outcome)
            self._scheduler.after(
                self._scheduler.uniform_us(50, 500),
                "response",
                lambda: self._handle_outcome(attempt, outcome),
            )

        def submit() -> None:
            if host.generation != generation:
                self._handle_lost_member(attempt)
            else:
                host.do(lambda: host.member.router.submit(Call(self._query, on_outcome)))

        self._scheduler.after(delay_us, "request", submit)
        self._poll_later(attempt, host, generation)

    def _poll_later(self, attempt: int, host: Host, generation: int) -> None:
        """Check periodically whether the member has crashed or the call has timed out."""

        def poll() -> None:
            if attempt != self._attempt or self._is_finished:
                return
            if host.generation != generation or self._scheduler.now_us > self._deadline_us:
                self._handle_lost_member(attempt)
            else:
                self._poll_later(attempt, host, generation)

        self._scheduler.after(100 * US_PER_MS, "client poll", poll)

    def _handle_outcome(self, attempt: int, outcome: Outcome) -> None:
        if attempt != self._attempt or self._is_finished:
            return
        if isinstance(outcome, FaunaError):
            self._scheduler.record_detail(
                "", f"attempt {attempt}: {type(outcome).__name__}: {outcome}"
            )
        if isinstance(outcome, InvalidRequest) and not isinstance(outcome, self._refusals):
            raise Violation(f"a valid query was rejected: {outcome}")
        if isinstance(outcome, QueryResponse):
            self._end(history.Outcome.OK, outcome)
        elif isinstance(outcome, _NEVER_APPLIED) and not self._may_be_applied:
            self._end(history.Outcome.FAILED, None)
        else:
            self._retry(outcome)

    def _handle_lost_member(self, attempt: int) -> None:
        """Handle an attempt that will get no response."""
        if attempt == self._attempt and not self._is_finished:
            self._retry(None)

    def _retry(self, error: FaunaError | None) -> None:
        self._may_be_applied = self._may_be_applied or not isinstance(error, _NEVER_APPLIED)
        if self._query.request is None:
            self._end(history.Outcome.UNKNOWN, None)
        else:
            self._attempt += 1  # ignore any late outcome of the previous attempt
            delay_us = self._scheduler.uniform_us(US_PER_MS, 200 * US_PER_MS)
            self._scheduler.after(delay_us, "retry", self._send)

    def _give_up(self) -> None:
        unknown = self._may_be_applied
        self._end(history.Outcome.UNKNOWN if unknown else history.Outcome.FAILED, None)

    def _end(self, outcome: history.Outcome, response: QueryResponse | None) -> None:
        self._is_finished = True
        self._done(outcome, response)


class Client:
    """Runs random operations until `is_stopping` is set."""

    def __init__(
        self,
        name: str,
        *,
        scheduler: Scheduler,
        options: Options,
        hosts: dict[MemberId, Host],
        operations: list[Operation],
        on_response: Callable[[int, bool], None],
    ) -> None:
        self._name, self._scheduler, self._options, self._hosts = name, scheduler, options, hosts
        self._operations, self._on_response = operations, on_response
        self._count = 0
        self._newest_ts = 0
        self.is_stopping = False
        self.is_waiting = False
        self._schedule_next()

    def _schedule_next(self) -> None:
        self.is_waiting = False
        if not self.is_stopping:
            think_us = self._options.think_ms * US_PER_MS
            self._scheduler.after(
                self._scheduler.uniform_us(0, 2 * think_us), "client", self._begin
            )

    def _begin(self) -> None:
        if self.is_stopping:
            return
        self.is_waiting = True
        self._count += 1
        planned = self._generate()
        start_us = self._scheduler.now_us
        query = self._query(planned)

        def done(outcome: history.Outcome, response: QueryResponse | None) -> None:
            self._record(planned, start_us, outcome, response)
            self._schedule_next()

        def on_response(response: QueryResponse) -> None:
            self._on_response(response.txn_ts, _has_written(planned, response))

        burst_us = self._options.burst_ms * US_PER_MS
        ClientRequest(
            self._scheduler,
            self._hosts,
            query,
            done=done,
            on_response=on_response,
            burst_us=burst_us,
        )

    def _generate(self) -> PlannedOperation:
        rng = self._scheduler.rng
        value = int(self._name[1:]) * 1_000_000 + self._count
        number = str(rng.randrange(REGISTERS))
        register = {"id": number}
        kind = rng.choice(["read", "read", "write", "cas", "insert", "find"])
        if kind in {"insert", "find"}:
            period = self._scheduler.now_us // UNIQUE_PERIOD_US
            key = f"{period * UNIQUE_KEYS // 2 + rng.randrange(UNIQUE_KEYS)}"
            if kind == "find":
                return PlannedOperation(f"unique {key}", "read", None, FIND, {"key": key})
            return PlannedOperation(
                f"unique {key}", "insert", value, INSERT, {"key": key, "value": value}
            )
        name = f"register {number}"
        if kind == "read":
            if self._options.schema_changes and self._scheduler.occurs(0.3):
                return PlannedOperation(name, "read", None, READ_BY_INDEX, {"number": int(number)})
            return PlannedOperation(name, "read", None, READ, register)
        slow = SLOW if self._scheduler.occurs(self._options.long_queries) else ""
        if self._options.large_writes and self._scheduler.occurs(self._options.large_writes):
            slow = rng.choice([SLOW, SLOW, ""]) + LARGE
        if kind == "write":
            return PlannedOperation(name, "write", value, slow + WRITE, register | {"value": value})
        old = self._last_seen(name)
        arguments = register | {"old": old, "value": value}
        return PlannedOperation(name, "cas", [old, value], slow + COMPARE_AND_SET, arguments)

    def _last_seen(self, key: str) -> Any:
        """Return the most recently observed value of `key`, or None."""
        for operation in reversed(self._operations[-30:]):
            if operation.key == key and operation.outcome is history.Outcome.OK:
                if operation.kind == "read":
                    return operation.result
                if operation.kind == "write":
                    return operation.argument
                if operation.kind == "cas" and operation.result:
                    return operation.argument[1]
        return None

    def _query(self, planned: PlannedOperation) -> Query:
        request = None
        if planned.kind != "read" and not self._scheduler.occurs(self._options.without_request_id):
            created_us = EPOCH_US + self._scheduler.now_us
            request = RequestId(created_us, self._scheduler.rng.randbytes(16))
        return make_query(
            planned.text,
            planned.arguments,
            timeout_ms=self._scheduler.rng.choice([1_000, 3_000]),
            last_txn_ts=self._newest_ts if self._scheduler.occurs(0.5) else 0,
            request=request,
        )

    def _record(
        self,
        planned: PlannedOperation,
        start_us: int,
        outcome: history.Outcome,
        response: QueryResponse | None,
    ) -> None:
        result, ts, now_us, new_id = None, 0, 0, ""
        if response is not None and planned.text == READ_BY_INDEX and _lacks_index(response):
            outcome, response = history.Outcome.FAILED, None
        if response is not None:
            result, ts = _decode_result(planned, response), response.txn_ts
            self._newest_ts = max(self._newest_ts, ts)
            if planned.kind == "write":
                result, now_us, new_id = result
        self._scheduler.record_detail(
            f"operations {outcome}",
            f"{self._name} {planned.kind} {planned.key} {planned.argument} {outcome} {result}",
        )
        self._operations.append(
            Operation(
                key=planned.key,
                kind=planned.kind,
                argument=planned.argument,
                result=result,
                outcome=outcome,
                start=start_us * 1000,
                end=self._scheduler.now_us * 1000,
                client=self._name,
                ts=ts,
                now_us=now_us,
                new_id=new_id,
            )
        )


class ModeChanges:
    """Writes to a database that race with changes of its parent's mode (safety rule 47).

    Each change returns the mode that it replaces and the `mode_ts` of that mode, so it describes a
    whole period even if other responses were lost.
    """

    def __init__(self, scheduler: Scheduler, hosts: dict[MemberId, Host]) -> None:
        self._scheduler = scheduler
        self._hosts = hosts
        self._periods: list[tuple[bool, int, int]] = []  # whether restricted, the start and the end
        self._writes: list[tuple[bool, int]] = []  # whether refused, and the timestamp
        self._is_stopped = False
        self._change()
        for _ in range(NOTE_WRITERS):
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
        text = CHANGE_MODE.replace("MODE", msgspec.json.encode(mode).decode())
        self._send(text, (), self._record_change, self._change)

    def _record_change(self, response: QueryResponse) -> None:
        if response.http_status == 200:
            is_restricted, since_us = msgspec.json.decode(response.data)
            self._periods.append((is_restricted, since_us, response.txn_ts))
        elif b'"constraint_failure"' not in response.data:  # The feature level may be too low.
            raise Violation(f"a change of the mode failed with {response.data!r}")

    def _write(self) -> None:
        text = SLOW + WRITE_NOTE if self._scheduler.occurs(0.3) else WRITE_NOTE
        self._send(text, CHILD, self._record_write, self._write)

    def _record_write(self, response: QueryResponse) -> None:
        # The retry of a refused write gets 409 if the mode would now accept it (safety rule 5).
        self._writes.append((response.http_status not in {200, 409}, response.txn_ts))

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


def make_query(
    text: str,
    arguments: dict[str, Any],
    *,
    timeout_ms: int = 3_000,
    last_txn_ts: int = 0,
    request: RequestId | None = None,
    path: tuple[str, ...] = (),
    explain: bool = False,
) -> Query:
    """Build a `Query` as the HTTP API does from a request body."""
    body = msgspec.json.encode({"query": text, "arguments": arguments})
    return Query(
        Fql(body, "simple", explain=explain),
        Caller(path=path),
        timeout_ms=timeout_ms,
        last_txn_ts=last_txn_ts,
        request=request,
    )


def _has_written(planned: PlannedOperation, response: QueryResponse) -> bool:
    if planned.kind == "read" or response.http_status != 200:
        return False
    return planned.kind != "cas" or response.data == b"true"


def _lacks_index(response: QueryResponse) -> bool:
    return response.http_status != 200 and any(code in response.data for code in NO_INDEX)


def _decode_result(planned: PlannedOperation, response: QueryResponse) -> Any:
    if response.http_status != 200:
        if planned.kind == "insert" and b'"constraint_failure"' in response.data:
            return False
        raise Violation(f"{planned.kind} of {planned.key} failed with {response.data!r}")
    return msgspec.json.decode(response.data)
