"""Writers that detect which acknowledged writes a restore or a recovery discarded.

    with Writers(database) as writers: ...
    present = writers.read_back()
    assert [True, False] == presence_runs(writers.acknowledged, present)

A history that loses writes on purpose is not linearizable, so it is checked by transaction time
instead. In the example, all writes up to some time are present and all later ones are missing.
"""

import contextlib
import itertools
import threading
from collections.abc import Container, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Self

from devcluster.commands import wait_for
from devcluster.deploy import Database
from support.e2e.restores import TIMEOUT_S
from support.e2e.sessions import ClientSession, NotApplied, Unknown
from support.pacing import Pacing

WRITERS = 6
_CLEAN = 'Collection.byName("Kept")?.delete()'
_CREATE = """
Collection.create({ name: "Kept", indexes: { byNumber: { values: [{ field: "number" }] } } })
"""
_WRITE = "Kept.create({ number: ${number} }).number"
_RANGE = "Kept.byNumber({ from: ${first}, to: ${last} }).map(.number).toArray()"
CHUNK = 500


class Writers:
    """Client threads that write unique numbers.

    `acknowledged` maps each acknowledged number to its transaction time in microseconds. `Pacing`
    describes `is_paced`.
    """

    def __init__(self, database: Database, *, is_paced: bool = False) -> None:
        self._connect, self._pacing = _connector(database), Pacing(is_paced=is_paced)
        self.acknowledged: dict[int, int] = {}
        self._numbers = itertools.count(1)
        self._stopped = threading.Event()
        self._pool = ThreadPoolExecutor(WRITERS)
        self._futures: list[Future[None]] = []

    def __enter__(self) -> Self:
        with self._session() as session:
            session.run(_CLEAN)
            session.run(_CREATE)
        self._futures += [self._pool.submit(self._write) for _ in range(WRITERS)]
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        for writer in self._futures:
            writer.result(TIMEOUT_S)

    def run_until(self, *, writes: int) -> None:
        """Wait until `writes` more writes have been acknowledged."""
        goal = len(self.acknowledged) + writes

        def enough() -> bool:
            self._pacing.hurry()
            assert not any(writer.done() for writer in self._futures), self._futures
            return len(self.acknowledged) >= goal

        wait_for(
            f"{writes} more writes",
            enough,
            seconds_max=TIMEOUT_S,
            progress=lambda: len(self.acknowledged),
        )

    def read_back(self, copy: Database | None = None) -> set[int]:
        """Return the numbers that can be read now, from `copy` if it is given."""
        found: set[int] = set()
        connect = _connector(copy) if copy else self._connect
        with contextlib.closing(connect()) as session:
            for first in range(1, max(self.acknowledged) + 1, CHUNK):
                read_chunk = partial(
                    try_query, session, _RANGE, first=first, last=first + CHUNK - 1
                )
                found.update(wait_for("a response", read_chunk, seconds_max=TIMEOUT_S))
        return found

    def _write(self) -> None:
        with self._session() as session:
            while not self._stopped.is_set():
                self._pacing.pause()
                number = next(self._numbers)
                try:
                    _, ts = session.run(_WRITE, number=number)
                except NotApplied, Unknown:
                    continue
                self.acknowledged[number] = ts

    def _session(self) -> contextlib.closing[ClientSession]:
        return contextlib.closing(self._connect())


def _connector(database: Database) -> partial[ClientSession]:
    return partial(
        ClientSession, database.endpoints_via_nodes(), database.secret(), database.ca_file()
    )


def try_query(session: ClientSession, text: str, **values: int) -> list[int] | None:
    """Run a query once. Return None if it was not applied or its outcome is unknown."""
    try:
        found: list[int] = session.run(text, **values)[0]
    except NotApplied, Unknown:
        return None
    return found


def presence_runs(acknowledged: Mapping[int, int], present: Container[int]) -> list[bool]:
    """Return one flag per run of present (True) or missing (False) writes, in commit order.

    >>> presence_runs({1: 100, 2: 200, 3: 300, 4: 400}, {1, 2, 4})
    [True, False, True]
    """
    by_commit_time = sorted(acknowledged, key=acknowledged.__getitem__)
    return [
        is_present
        for is_present, _ in itertools.groupby(number in present for number in by_commit_time)
    ]
