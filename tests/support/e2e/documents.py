"""Does a cluster have, byte for byte, the much that was once written into it?

    fill(database)           110 MB, by several writers; what is there already stays
    assert_whole(database)   every document is what it was

The text of a document follows from its number, so whoever reads it knows what it must be: later, in
a cluster that was restored, or after another process wrote it. House rule: every scenario in which
members come, go or come back has them. Memory holds 32 MiB of the log, so a member that joins is
sent a snapshot.
"""

import base64
import contextlib
import itertools
import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from devcluster.deploy import Database
from fauna_client import Client, Contended, DeadlineExceeded, OutcomeUnknown, Unavailable
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES

MEGABYTES = 110
TEXT_BYTES = 150_000  # of random letters, which do not shrink
TOGETHER = 2  # in a transaction; more of them are computed by a process of its own
LANES = 4
QUERY_TIMEOUT_S = 60.0
HANG_S = 600.0
_AGAIN_S = 0.1

_MAKE = 'if (Collection.byName("Load") == null) { Collection.create({ name: "Load" }) }'
_MISSING = "numbers.where(number => Load.byId(number) == null)"
_WRITE = """
documents.forEach(document => if (Load.byId(document.id) == null) { Load.create(document) })
"""
_READ = "numbers.map(number => Load.byId(number)?.text)"
_MAKE_SCRATCH = (
    'if (Collection.byName("Scratch") == null) { Collection.create({ name: "Scratch" }) }'
)
_OVERWRITE = """
let document = Scratch.byId(number)
if (document == null) { Scratch.create({ id: number, text: text }).id }
else { document!.update({ text: text }).id }
"""


def fill(database: Database, megabytes: int = MEGABYTES) -> None:
    """Write the first documents, so many megabytes of them, that are not there yet."""
    began, written = time.monotonic(), 0

    def write(numbers: tuple[int, ...]) -> int:
        found = missing = _insist(client, _MISSING, numbers=numbers)
        while missing:  # nobody knows what became of a write that was not answered
            documents = [{"id": number, "text": text(number)} for number in missing]
            with _weathering():
                client.query(_WRITE, documents=documents)
            missing = _insist(client, _MISSING, numbers=numbers)
        return len(found)

    with _client(database) as client, ThreadPoolExecutor(LANES) as lanes:
        _insist(client, _MAKE)
        written = sum(lanes.map(write, _parts(megabytes))) * TEXT_BYTES
    took_s = time.monotonic() - began
    print(f"\n{written / 1e6:.0f} MB written in {took_s:.1f} s: {written / 1e6 / took_s:.1f} MB/s")


def assert_whole(database: Database, megabytes: int = MEGABYTES) -> None:
    """Read the first documents, so many megabytes of them: each is what was written."""
    began = time.monotonic()

    def other(numbers: tuple[int, ...]) -> list[int]:
        texts = _insist(client, _READ, numbers=numbers)
        return [n for n, found in zip(numbers, texts, strict=True) if found != text(n)]

    with _client(database) as client, ThreadPoolExecutor(LANES) as lanes:
        wrong = [number for part in lanes.map(other, _parts(megabytes)) for number in part]
    assert not wrong, f"{len(wrong)} documents are lost or changed: {wrong[:10]}"
    print(f"{megabytes} MB are what was written, read in {time.monotonic() - began:.1f} s")


def overflow_log(database: Database) -> None:
    """Overwrite a few documents until the start of the Raft log has left the members' memory.

    After that, a leader sends a snapshot to every new member. The data set stays small.
    """
    writes_per_lane = LOG_MEMORY_BYTES * 9 // 8 // TEXT_BYTES // LANES + 1

    def overwrite(number: int) -> None:
        for version in range(writes_per_lane):
            _insist(client, _OVERWRITE, number=number, text=text(version))

    with _client(database) as client, ThreadPoolExecutor(LANES) as lanes:
        _insist(client, _MAKE_SCRATCH)
        list(lanes.map(overwrite, range(1, LANES + 1)))


def text(number: int) -> str:
    """Return what the document of a number says."""
    letters = random.Random(number).randbytes(TEXT_BYTES * 3 // 4)
    return base64.urlsafe_b64encode(letters).decode()


def _parts(megabytes: int) -> Iterator[tuple[int, ...]]:
    numbers = iter(range(1, megabytes * 1_000_000 // TEXT_BYTES + 1))
    return iter(lambda: tuple(itertools.islice(numbers, TOGETHER)), ())


def _client(database: Database) -> Client:
    client = Client(
        endpoints=database.doors(),
        secret=database.secret(),
        connect_timeout=QUERY_TIMEOUT_S,
        query_timeout=QUERY_TIMEOUT_S,
    )
    client.connect_timeout = 2.0  # a node may be off
    return client


def _insist(client: Client, query: str, **named: Any) -> list[Any]:
    """Ask until there is an answer; the query may be run twice."""
    give_up_s = time.monotonic() + HANG_S
    while True:
        with _weathering():
            answer: list[Any] = client.query(query, **named)
            return answer
        assert time.monotonic() < give_up_s, f"no answer to {query!r}"


@contextlib.contextmanager
def _weathering() -> Iterator[None]:
    """Let an election or a slow machine pass; the caller looks and asks again."""
    try:
        yield
    except (Contended, DeadlineExceeded, OutcomeUnknown, Unavailable):
        time.sleep(_AGAIN_S)
