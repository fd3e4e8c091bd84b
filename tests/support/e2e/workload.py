"""A concurrent client workload whose history is checked for linearizability.

    with Workload(endpoints) as workload:
        with workload.fault("kill -9 of the leader"):
            kill()
        workload.run_until(writes=2000)
    workload.assert_linearizable()
    print(workload.report())

Half of the threads use `fauna_client` and half use the official driver. They read, write and
compare-and-set registers, book seats under a unique constraint, and transfer money between
accounts. Transfers are checked in transaction time order. The endpoints can be local processes or
NodePorts.

Note: the check fails if too few writes were acknowledged or if no write was in flight when a fault
began, because such a run proves nothing.
"""

import contextlib
import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple, Self

import msgspec

from devcluster.commands import wait_for
from devcluster.failures import WaitTimeout
from faunadb_sim.history import Kind, Operation, Outcome, to_lines
from faunadb_sim.linearizable import Bank, check, check_order
from support.e2e.sessions import (
    ClientSession,
    DriverSession,
    NotApplied,
    Refused,
    Retried,
    Session,
    Unknown,
)
from support.pacing import Pacing
from support.process.cluster import SECRET

ACKNOWLEDGED_MIN = 1000
TIMEOUT_S = 300.0
BALANCE = 100
_RETRY_DELAY_S = 0.02
_WINDOW_S = 60.0  # a gap in writes that starts up to this long after a fault is attributed to it
_READ = "Register.byId(${id})!.value"
_WRITE = "Register.byId(${id})!.update({ value: ${value} }).value"
_CAS = """
let register = Register.byId(${id})!
if (register.value == ${old}) { register.update({ value: ${value} })
  true } else { false }
"""
_BOOK = "Booking.create({ seat: ${seat}, value: ${value} }).value"
_BOOKED = "Booking.bySeat(${seat}).first()?.value"
_TRANSFER = """
let sender = Account.byId(${sender})!
let recipient = Account.byId(${recipient})!
if (sender.balance >= ${amount}) {
  sender.update({ balance: sender.balance - ${amount} })
  recipient.update({ balance: recipient.balance + ${amount} })
  Transfer.create({ number: ${number} })
  true
} else { false }
"""
_CLEAN = """
["Register", "Account", "Booking", "Transfer"].forEach(name => Collection.byName(name)?.delete())
"""
_BALANCES = "${ids}.map(id => Account.byId(id)!.balance)"
_TRANSFER_TIME = "Transfer.byNumber(${number}).first()?.ts"
_WRITES: frozenset[Kind] = frozenset({"write", "cas", "insert", "transfer"})


class Fault(msgspec.Struct):
    """An injected fault. The times are `time.monotonic_ns()` values, as in the history."""

    name: str
    began: int
    ended: int = 0
    refusal: str = ""  # the error code with which a cluster is expected to refuse meanwhile


class Cause(NamedTuple):
    """Why an operation failed. `name` is an error code, `NotApplied` or `Unknown`."""

    name: str
    detail: str = ""


class Workload:
    """Client threads that run from `start` to `stop`, and the history that they record.

    Odd-numbered threads use the official driver. There are few registers and accounts, so that
    clients conflict. `Pacing` describes `is_paced`. The error codes in `refusals` count as failed
    operations, and any other that the queries do not provoke ends the workload.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        secret: str = SECRET,
        *,
        ca_file: str | None = None,
        clients: int = 6,
        registers: int = 8,
        accounts: int = 4,
        seed: int = 0,
        is_paced: bool = False,
        refusals: Sequence[str] = ("read_only_standby",),
    ) -> None:
        self._refusals = refusals
        self._pacing = Pacing(is_paced=is_paced)
        self._endpoints, self._secret, self._ca_file = endpoints, secret, ca_file
        self._clients, self._seed = clients, seed
        self._registers = [str(1000 + number) for number in range(registers)]
        self._accounts = [str(1000 + number) for number in range(accounts)]
        self.history: list[Operation] = []  # appends are atomic
        self.faults: list[Fault] = []
        self._pending_writes: dict[str, int] = {}  # start time by client name
        self._causes: dict[int, Cause] = {}  # of the failed operations, by start time
        self._numbers = itertools.count(1)  # no value is written twice
        self._stopped = threading.Event()
        self._resumed = threading.Event()
        self._resumed.set()
        self._turns = threading.Semaphore(clients)  # a client holds one during each operation
        self._errors: list[BaseException] = []
        self._threads: list[threading.Thread] = []
        self._has_moved = False

    def start(self) -> None:
        """Recreate the collections and start the client threads."""
        with contextlib.closing(self._session(0)) as session:
            self._set_up(session)
        self._start_threads()

    def move(self, endpoints: Sequence[str], secret: str, ca_file: str | None) -> None:
        """Point the clients at another cluster that continues the same history."""
        self._stop_threads()
        self._endpoints, self._secret, self._ca_file = endpoints, secret, ca_file
        self._has_moved = True
        self._start_threads()

    def _start_threads(self) -> None:
        self._stopped.clear()
        for number in range(self._clients):
            thread = threading.Thread(
                target=self._work, args=(number,), name=f"client-{number}", daemon=True
            )
            self._threads.append(thread)
            thread.start()

    def _stop_threads(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join(TIMEOUT_S)
            assert not thread.is_alive(), f"{thread.name} hangs"
        self._threads.clear()

    def stop(self) -> None:
        """Stop the clients, then add a final read of all data to the history."""
        self._stop_threads()
        with contextlib.closing(self._session(0)) as session:
            self._read_everything(session)
        assert not self._errors, self._errors

    @contextlib.contextmanager
    def fault(self, name: str, refusal: str = "") -> Iterator[Fault]:
        """Wait until a write is in flight, then record the start and the end of a fault."""
        fault = Fault(name, 0, refusal=refusal)

        def write_is_pending() -> bool:
            # The clock is read first, so a write that is still pending ends after `began`.
            fault.began = time.monotonic_ns()
            return any(start < fault.began for start in self._pending_writes.copy().values())

        self._await(write_is_pending, f"a write in flight before {name}", TIMEOUT_S)
        self.faults.append(fault)
        yield fault
        fault.ended = time.monotonic_ns()

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        """Let no operation run during the block. The clients keep their sessions."""
        self._resumed.clear()
        for _ in range(self._clients):
            self._turns.acquire()
        try:
            yield
        finally:
            self._turns.release(self._clients)
            self._resumed.set()

    def run_until(self, *, writes: int, timeout_s: float = TIMEOUT_S) -> None:
        """Wait for `writes` more acknowledged writes. Fail after `timeout_s` without one."""
        goal = self.acknowledged() + writes
        self._await(
            lambda: self.acknowledged() >= goal,
            f"{writes} more writes",
            timeout_s,
            progress=self.acknowledged,
        )

    def await_recovery(self, fault: Fault, timeout_s: float = TIMEOUT_S) -> float:
        """Wait for a write that began after the fault; return `write_gap_s`."""

        def recovered() -> bool:
            return any(_is_write(o) and o.start > fault.ended for o in reversed(self.history))

        self._await(recovered, f"a write after {fault.name}", timeout_s)
        return self.write_gap_s(fault)

    def acknowledged(self) -> int:
        """Return how many writes were acknowledged."""
        return sum(map(_is_write, self.history))

    def write_gap_s(self, fault: Fault) -> float:
        """Return the longest interval without an acknowledged write that is due to `fault`."""
        ends = sorted(o.end for o in self.history if _is_write(o))
        until = min(
            [max(fault.began, fault.ended) + int(_WINDOW_S * 1e9)]
            + [other.began for other in self.faults if other.began > fault.began]
        )
        return max(
            ((b - a) / 1e9 for a, b in itertools.pairwise(ends) if b > fault.began and a < until),
            default=float("inf"),
        )

    def longest_write_gap_s(self, since: int | None = None) -> float:
        """Return the longest time without an acknowledged write, optionally from a time on."""
        ends = sorted(o.end for o in self.history if _is_write(o))
        if since is not None:
            ends = [since, *(end for end in ends if end > since)]
        return max(((b - a) / 1e9 for a, b in itertools.pairwise(ends)), default=float("inf"))

    def failed_writes(self, since: int) -> tuple[int, int]:
        """Count the writes that have failed since a time, for `fauna_client` and for the driver."""
        parities = [
            int(o.client.removeprefix("client-")) % 2
            for o in self.history
            if o.kind in _WRITES and o.end > since and o.start in self._causes
        ]
        return parities.count(0), parities.count(1)

    def writes_per_s(self, began: int, ended: int) -> float:
        """Return the rate of acknowledged writes between two `time.monotonic_ns()` values."""
        return sum(began < o.end <= ended for o in self.history if _is_write(o)) / (
            (ended - began) / 1e9
        )

    def client_failures(self) -> list[str]:
        """Return the operations that failed in `fauna_client` threads despite its retries.

        A refusal is left out if it occurred during a fault that expects it.
        """
        return [
            f"{o.kind} {o.outcome} {cause.name}{cause.detail}"
            for o, cause in self._failed_for_client()
            if not any(
                fault.refusal == cause.name and fault.began < o.end and o.start < fault.ended
                for fault in self.faults
            )
        ]

    def _failed_for_client(self) -> list[tuple[Operation, Cause]]:
        names = {f"client-{number}" for number in range(0, self._clients, 2)}
        failed = (o for o in self.history if o.start in self._causes and o.client in names)
        return [(o, self._causes[o.start]) for o in failed]

    def in_flight(self, fault: Fault) -> int:
        """Return how many writes were in flight when the fault began."""
        return sum(o.kind in _WRITES and o.start < fault.began < o.end for o in self.history)

    def assert_linearizable(self, acknowledged_min: int = ACKNOWLEDGED_MIN) -> None:
        """Check the history. Call `stop` first."""
        assert acknowledged_min <= self.acknowledged(), self.report()
        for fault in self.faults:
            assert self.in_flight(fault) > 0, f"no write was in flight at fault: {fault.name}"
        bank = [o for o in self.history if o.key == "bank"]
        bank = _with_distinct_read_times(bank) if self._has_moved else bank
        found = check(o for o in self.history if o.key != "bank")
        found = found or check_order(bank, Bank([BALANCE] * len(self._accounts)))
        assert found is None, f"not linearizable: {found}"

    def report(self) -> str:
        """Return a summary: operations by outcome, and the gap in writes after each fault."""
        counts = {o.value: sum(p.outcome is o for p in self.history) for o in Outcome}
        causes = Counter(cause.name for _, cause in self._failed_for_client())
        lines = [
            f"{len(self.history)} operations {counts}, {self.acknowledged()} writes",
            f"at most {self.longest_write_gap_s():.2f} s without a write",
            f"{causes.total()} failed for fauna_client {dict(causes)}",
            f"{len(self.client_failures())} of them failed unexpectedly",
        ]
        lines += [
            f"{fault.name}: {self.write_gap_s(fault):.2f} s without a write, "
            f"{self.in_flight(fault)} in flight"
            for fault in self.faults
        ]
        return "\n".join(lines)

    def save(self, path: Path) -> None:
        """Write the history as JSON lines."""
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"".join(to_lines(self.history)))

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.stop()

    # ---------------------------------------------------------------- operations

    def _set_up(self, session: Session) -> None:
        self._query_with_retries(session, _CLEAN)
        self._query_with_retries(
            session,
            """
            ["Register", "Account"].forEach(name => {
              if (Collection.byName(name) == null) { Collection.create({ name: name }) }
            })
            if (Collection.byName("Booking") == null) {
              Collection.create({ name: "Booking", constraints: [{ unique: ["seat"] }],
                indexes: { bySeat: { terms: [{ field: "seat" }] } } })
            }
            if (Collection.byName("Transfer") == null) {
              Collection.create({ name: "Transfer",
                indexes: { byNumber: { terms: [{ field: "number" }] } } })
            }
            """,
        )
        for collection, ids, field in (
            ("Register", self._registers, "value: null"),
            ("Account", self._accounts, f"balance: {BALANCE}"),
        ):
            self._query_with_retries(
                session,
                f"${{ids}}.forEach(id => if ({collection}.byId(id) == null) "
                f"{{ {collection}.create({{ id: id, {field} }}) }})",
                ids=ids,
            )

    def _work(self, number: int) -> None:
        rng = random.Random(self._seed * 1000 + number)
        try:
            with contextlib.closing(self._session(number)) as session:
                client = self._client(session, f"client-{number}")
                while self._resumed.wait() and not self._stopped.is_set():
                    with self._turns:
                        has_result = self._run_random_operation(client, rng)
                    if not has_result:
                        self._stopped.wait(_RETRY_DELAY_S)
                    self._pacing.pause()
        except BaseException as error:  # noqa: BLE001 - reported by `stop`
            self._errors.append(error)

    def _run_random_operation(self, client: _RecordingClient, rng: random.Random) -> bool:
        value = next(self._numbers)
        register, roll = rng.choice(self._registers), rng.random()
        key = f"register-{register}"
        if roll < 0.25:
            return client.run(key, "read", None, _READ, id=register)
        if roll < 0.45:
            return client.run(key, "write", value, _WRITE, id=register, value=value)
        if roll < 0.65:
            old = client.last_values.get(key)
            return client.run(key, "cas", [old, value], _CAS, id=register, old=old, value=value)
        if roll < 0.80:
            seat = value - value % 3  # up to three clients compete for a seat
            seat_key = f"seat-{seat}"
            return client.run(seat_key, "insert", value, _BOOK, seat=seat, value=value)
        if roll < 0.9:
            return client.run("bank", "read", None, _BALANCES, ids=self._accounts)
        return self._transfer(client, rng, value)

    def _transfer(self, client: _RecordingClient, rng: random.Random, number: int) -> bool:
        sender, recipient = rng.sample(range(len(self._accounts)), 2)
        amount = rng.randrange(1, BALANCE)
        return client.run(
            "bank",
            "transfer",
            [sender, recipient, amount],
            _TRANSFER,
            number=number,
            sender=self._accounts[sender],
            recipient=self._accounts[recipient],
            amount=amount,
        )

    def _read_everything(self, session: Session) -> None:
        """Read all registers, seats and balances, and resolve transfers with unknown outcomes."""
        client = self._client(session, "last")
        for register in self._registers:
            key = f"register-{register}"
            self._retry(partial(client.run, key, "read", None, _READ, id=register))
        for key in sorted({o.key for o in self.history if o.kind == "insert"}):
            seat = int(key.removeprefix("seat-"))
            self._retry(partial(client.run, key, "read", None, _BOOKED, seat=seat))
        for index, operation in enumerate(self.history):
            if operation.kind == "transfer" and operation.outcome is Outcome.UNKNOWN:
                committed_at = self._query_with_retries(
                    session, _TRANSFER_TIME, number=operation.ts
                )
                ts = 0 if committed_at is None else round(committed_at.timestamp() * 1e6)
                self.history[index] = msgspec.structs.replace(operation, ts=ts)
        self._retry(partial(client.run, "bank", "read", None, _BALANCES, ids=self._accounts))

    def _query_with_retries(self, session: Session, text: str, **values: Any) -> Any:
        """Retry an idempotent query until it succeeds, and return its value."""
        results: list[Any] = []

        def once() -> bool:
            with contextlib.suppress(NotApplied, Unknown):
                results.append(session.run(text, **values)[0])
            return bool(results)

        self._retry(once)
        return results[0]

    def _retry(self, attempt: Callable[[], bool]) -> None:
        self._await(attempt, "a response", TIMEOUT_S)

    def _await(
        self,
        condition: Callable[[], bool],
        what: str,
        timeout_s: float,
        progress: Callable[[], object] = lambda: None,
    ) -> None:
        def holds() -> bool:
            self._pacing.hurry()
            assert not self._errors, self._errors
            return condition()

        try:
            wait_for(what, holds, seconds_max=timeout_s, every=_RETRY_DELAY_S, progress=progress)
        except WaitTimeout as timeout:
            raise AssertionError(f"{timeout}: {self.report()}") from None

    def _client(self, session: Session, name: str) -> _RecordingClient:
        return _RecordingClient(
            session, name, self.history, self._pending_writes, self._causes, refusals=self._refusals
        )

    def _session(self, number: int) -> Session:
        if number % 2:
            return DriverSession(self._endpoints, self._secret, self._ca_file, number)
        return ClientSession(self._endpoints, self._secret, self._ca_file)


class _RecordingClient:
    """A client that appends each of its operations to the history."""

    def __init__(
        self,
        session: Session,
        name: str,
        history: list[Operation],
        pending_writes: dict[str, int],
        causes: dict[int, Cause],
        *,
        refusals: Sequence[str],
    ) -> None:
        self._refusals = refusals
        self._session, self._name, self._history = session, name, history
        self._pending_writes, self._causes = pending_writes, causes
        self.last_values: dict[str, Any] = {}  # the latest value observed for each key

    def run(self, key: str, kind: Kind, argument: Any, text: str, **values: Any) -> bool:
        """Run a query and record it. Return whether it produced a result."""
        outcome, result = Outcome.OK, None
        # If the outcome of a transfer is unknown, `ts` keeps its number for a later lookup.
        ts: int = values.get("number", 0)
        start = time.monotonic_ns()
        if kind in _WRITES:
            self._pending_writes[self._name] = start
        try:
            result, ts = self._session.run(text, **values)
            if kind == "insert":
                result = True
        except Refused as refused:
            if refused.code in self._refusals:
                outcome, self._causes[start] = Outcome.FAILED, Cause(refused.code)
            elif (kind, refused.code) == ("insert", "constraint_failure"):
                result, ts = False, 0
            else:
                raise
        except Retried:
            outcome = Outcome.UNKNOWN
        except (NotApplied, Unknown) as error:
            outcome = Outcome.UNKNOWN if isinstance(error, Unknown) else Outcome.FAILED
            self._causes[start] = Cause(type(error).__name__, f" at {time.strftime('%T')}: {error}")
        finally:
            self._pending_writes.pop(self._name, None)  # before `end`: see `Workload.fault`
        end = time.monotonic_ns()
        if kind == "write":
            result = None
        if outcome is Outcome.OK:
            self._remember(key, kind, argument, result)
        self._history.append(
            Operation(key, kind, argument, result, outcome, start, end, self._name, ts)
        )
        return outcome is Outcome.OK

    def _remember(self, key: str, kind: Kind, argument: Any, result: Any) -> None:
        if kind == "read" and key != "bank":
            self.last_values[key] = result
        elif kind == "write":
            self.last_values[key] = argument
        elif kind == "cas" and result:
            self.last_values[key] = argument[1]


def _with_distinct_read_times(operations: Sequence[Operation]) -> list[Operation]:
    """Order the reads that share a timestamp, as those of a demoted cluster do, by their start.

    Writes that share a timestamp still share one afterwards.
    """
    ordered = sorted((o for o in operations if o.ts), key=lambda o: o.start)
    return [
        msgspec.structs.replace(o, ts=o.ts * (len(ordered) + 1) + (0 if _is_write(o) else rank))
        for rank, o in enumerate(ordered, 1)
    ]


def _is_write(operation: Operation) -> bool:
    """Return whether the operation is an acknowledged change. A failed compare-and-set is not."""
    if operation.outcome is not Outcome.OK:
        return False
    return operation.kind == "write" or (operation.kind in _WRITES and operation.result is True)
