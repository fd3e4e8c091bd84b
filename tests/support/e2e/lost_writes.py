"""Which acknowledged writes are left when a cluster goes back in time?

    with Writers(database) as writers: ...
    there = writers.there()
    assert [True, False] == fates(writers.acknowledged, there)

A history in which writes are lost on purpose is not linearizable, so it is judged by the order of
the transaction times: up to one of them all is there, and after it nothing.
"""

import contextlib
import itertools
import threading
from collections.abc import Container, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Self

from devcluster.commands import await_that
from devcluster.deploy import Database
from support.e2e.restores import HANG_SECONDS
from support.e2e.sessions import ClientSession, NotApplied, Unknown

WRITERS = 6
_CLEAN = 'Collection.byName("Kept")?.delete()'
_MAKE = """
Collection.create({ name: "Kept", indexes: { byNumber: { values: [{ field: "number" }] } } })
"""
_WRITE = "Kept.create({ number: ${number} }).number"
_RANGE = "Kept.byNumber({ from: ${first}, to: ${last} }).map(.number).toArray()"
CHUNK = 500


class Writers:
    """Clients that write numbers, and the transaction time of each that was acknowledged."""

    def __init__(self, database: Database) -> None:
        self._doors, self._secret = database.doors(), database.secret()
        self.acknowledged: dict[int, int] = {}
        self._numbers = itertools.count(1)
        self._stopped = threading.Event()
        self._lanes = ThreadPoolExecutor(WRITERS)
        self._writing: list[Future[None]] = []

    def __enter__(self) -> Self:
        with self._session() as session:
            session.run(_CLEAN)
            session.run(_MAKE)
        self._writing += [self._lanes.submit(self._write) for _ in range(WRITERS)]
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        for writer in self._writing:
            writer.result(HANG_SECONDS)

    def run_until(self, *, writes: int) -> None:
        """Wait until so many more writes than now were acknowledged."""
        goal = len(self.acknowledged) + writes

        def enough() -> bool:
            assert not any(writer.done() for writer in self._writing), self._writing
            return len(self.acknowledged) >= goal

        await_that(f"{writes} more writes", enough, seconds_max=HANG_SECONDS)

    def there(self, copy: Database | None = None) -> set[int]:
        """Return the numbers that can be read now, from `copy` if it is given."""
        found: set[int] = set()
        doors, secret = (copy.doors(), copy.secret()) if copy else (self._doors, self._secret)
        with contextlib.closing(ClientSession(doors, secret)) as session:
            for first in range(1, max(self.acknowledged) + 1, CHUNK):
                ask = partial(answered, session, _RANGE, first=first, last=first + CHUNK - 1)
                found.update(await_that("an answer", ask, seconds_max=HANG_SECONDS))
        return found

    def _write(self) -> None:
        with self._session() as session:
            while not self._stopped.is_set():
                number = next(self._numbers)
                try:
                    _, ts = session.run(_WRITE, number=number)
                except (NotApplied, Unknown):
                    continue
                self.acknowledged[number] = ts

    def _session(self) -> contextlib.closing[ClientSession]:
        return contextlib.closing(ClientSession(self._doors, self._secret))


def answered(session: ClientSession, text: str, **values: int) -> list[int] | None:
    """Ask once; None when there was no answer."""
    try:
        found: list[int] = session.run(text, **values)[0]
    except (NotApplied, Unknown):
        return None
    return found


def fates(acknowledged: Mapping[int, int], there: Container[int]) -> list[bool]:
    """Say in the order of the transactions whether writes are there, each change once.

    >>> fates({1: 100, 2: 200, 3: 300, 4: 400}, {1, 2, 4})
    [True, False, True]
    """
    inorder = sorted(acknowledged, key=acknowledged.__getitem__)
    return [fate for fate, _ in itertools.groupby(number in there for number in inorder)]
