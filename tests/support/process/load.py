"""A register workload: concurrent reads, writes and compare-and-sets through all members.

Each operation is recorded as ok, failed or unknown, so the simulator's linearizability checker can
verify a history from real processes.

Note: an operation without a response may still have been applied. It counts as failed only if the
connection was refused or the status (429, 440) guarantees that it was not applied. Many unknown
operations make the checker slow.
"""

import contextlib
import http.client
import itertools
import json
import random
import threading
import time
from collections.abc import Iterator

from faunadb_sim.history import Kind, Operation, Outcome
from support.pacing import Pacing
from support.process.cluster import CONNECTION_ERRORS, SECRET, Cluster, MemberAddress

KEYS_COUNT = 12
CLIENTS_COUNT = 6
RESPONSE_TIMEOUT_S = 8.0  # after this, the outcome is unknown
NEVER_APPLIED = (429, 440)
_names = itertools.count(1)


class Load:
    """A running workload. `history` is complete after the `load` context exits."""

    def __init__(
        self, member_addresses: list[MemberAddress], collection: str, pacing: Pacing
    ) -> None:
        self._addresses, self._collection, self._pacing = member_addresses, collection, pacing
        self._stop = threading.Event()
        self._lock = threading.Lock()
        self.history: list[Operation] = []
        self.acknowledged_writes = 0

    def wait_for_writes(self, count: int, limit_s: float = 60.0) -> None:
        """Wait until `count` more writes are acknowledged. Fail after `limit_s` without one."""
        first = self.acknowledged_writes
        for before in range(first, first + count):
            deadline_s = time.monotonic() + limit_s
            while self.acknowledged_writes <= before:
                self._pacing.hurry()
                assert time.monotonic() < deadline_s, f"no write was acknowledged for {limit_s} s"
                time.sleep(0.01)

    def longest_gap_s(self, since_ns: int) -> float:
        """Return the longest gap between acknowledged writes that ended after `since_ns`."""
        ends = sorted(o.end for o in self.history if o.kind != "read" and o.outcome is Outcome.OK)
        gaps = (b - a for a, b in itertools.pairwise(ends) if b >= since_ns)
        return max(gaps, default=0) / 1e9

    def stop(self) -> None:
        self._stop.set()

    def run_client(self, number: int) -> None:
        """Run random operations until stopped. Every written value is unique."""
        rng, count = random.Random(number), 0
        client = _Client(self._addresses, self._collection, rng)
        while not self._stop.is_set():
            count += 1
            key = f"{rng.randrange(KEYS_COUNT) + 1}"
            kind: Kind = rng.choice(("read", "write", "write", "cas"))
            argument: int | list[int] | None = number * 1_000_000 + count
            if kind == "read":
                argument = None
            elif kind == "cas":
                argument = [client.last_read.get(key, 0), number * 1_000_000 + count]
            operation = client.execute(key, kind, argument, f"client {number}")
            with self._lock:
                self.history.append(operation)
                if kind != "read" and operation.outcome is Outcome.OK:
                    self.acknowledged_writes += 1
            if operation.outcome is not Outcome.OK:
                time.sleep(0.02)
            self._pacing.pause()
        client.close()


class _Client:
    """A client with one connection. It reconnects to a random member after each failure."""

    def __init__(
        self, member_addresses: list[MemberAddress], collection: str, rng: random.Random
    ) -> None:
        self._addresses, self._collection, self._rng = member_addresses, collection, rng
        self._connection: http.client.HTTPConnection | None = None
        self.last_read: dict[str, int] = {}

    def execute(
        self, key: str, kind: Kind, argument: int | list[int] | None, name: str
    ) -> Operation:
        start = time.monotonic_ns()
        outcome, result = Outcome.UNKNOWN, None
        try:
            status, result = self._post(_query_text(self._collection, key, kind, argument))
            if status == 200:
                outcome = Outcome.OK
            elif status in NEVER_APPLIED:
                outcome = Outcome.FAILED
            else:
                assert status == 503, f"{status}: {result}"
        except ConnectionRefusedError:
            outcome = Outcome.FAILED  # the request was never sent
            self.close()
        except CONNECTION_ERRORS:
            self.close()
        if kind == "read" and outcome is Outcome.OK and result is not None:
            self.last_read[key] = result
        if outcome is not Outcome.OK:
            result = None
            self.close()
        return Operation(
            key=key,
            kind=kind,
            argument=argument,
            result=result if kind != "write" else None,
            outcome=outcome,
            start=start,
            end=time.monotonic_ns(),
            client=name,
        )

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _post(self, text: str) -> tuple[int, int | bool | None]:
        if self._connection is None:
            address = self._rng.choice(self._addresses)
            self._connection = http.client.HTTPConnection(
                address.host, address.client_port, timeout=RESPONSE_TIMEOUT_S
            )
        headers = {"authorization": f"Bearer {SECRET}"}
        self._connection.request("POST", "/query/1", json.dumps({"query": text}), headers)
        response = self._connection.getresponse()
        body = json.loads(response.read())
        return response.status, body.get("data")


def _query_text(collection: str, key: str, kind: Kind, argument: int | list[int] | None) -> str:
    lookup = f'let r = {collection}.byId("{key}")\n'
    if kind == "read":
        return lookup + "if (r.exists()) r!.v else null"
    if kind == "write":
        return (
            f"{lookup}if (r.exists()) r!.update({{v: {argument}}}) "
            f'else {collection}.create({{id: "{key}", v: {argument}}})\ntrue'
        )
    assert isinstance(argument, list)
    expected, new = argument
    update = f"{{ r!.update({{v: {new}}}); true }}"
    return f"{lookup}if (r.exists() && r!.v == {expected}) {update} else false"


@contextlib.contextmanager
def load(
    cluster: Cluster, clients_count: int = CLIENTS_COUNT, *, is_paced: bool = False
) -> Iterator[Load]:
    """Run clients against all members, on a new collection, until the context ends.

    `Pacing` describes `is_paced`.
    """
    collection = f"Register{next(_names)}"
    create = f'Collection.create({{name: "{collection}"}})'
    assert cluster.leader().query(create).status == 200
    addresses = [member.address for member in cluster.members]
    running = Load(addresses, collection, Pacing(is_paced=is_paced))
    threads = [
        threading.Thread(target=running.run_client, args=(number + 1,), daemon=True)
        for number in range(clients_count)
    ]
    for thread in threads:
        thread.start()
    try:
        yield running
    finally:
        running.stop()
        for thread in threads:
            thread.join(60)
