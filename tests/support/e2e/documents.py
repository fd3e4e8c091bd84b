"""A bulk data set whose contents can be verified byte for byte.

    fill(database)                      write 110 MB, skipping existing documents
    assert_documents_intact(database)   check the text of every document

A document's text is derived from its number, so it can be verified in a restored cluster or by
another process. Every scenario that adds, removes or replaces members should use this data set. At
its default size it exceeds the 32 MiB of log that members keep in memory, so a new member receives
a snapshot. A scenario that does not depend on the size uses `SMALL_MEGABYTES` and `overflow_log`.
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

MEGABYTES = 110  # A backup of this size has two parts.
SMALL_MEGABYTES = 1
TEXT_BYTES = 150_000  # random characters, which compress to three quarters
BATCH_SIZE = 2  # documents per transaction; a larger one would run in a worker process
THREADS = 4
QUERY_TIMEOUT_S = 60.0
TIMEOUT_S = 600.0
_RETRY_DELAY_S = 0.1

_CREATE = 'if (Collection.byName("Load") == null) { Collection.create({ name: "Load" }) }'
_MISSING = "numbers.where(number => Load.byId(number) == null)"
_WRITE = """
documents.forEach(document => if (Load.byId(document.id) == null) { Load.create(document) })
"""
_READ = "numbers.map(number => Load.byId(number)?.text)"
_CREATE_SCRATCH = (
    'if (Collection.byName("Scratch") == null) { Collection.create({ name: "Scratch" }) }'
)
_OVERWRITE = """
let document = Scratch.byId(number)
if (document == null) { Scratch.create({ id: number, text: text }).id }
else { document!.update({ text: text }).id }
"""


def fill(database: Database, megabytes: int = MEGABYTES) -> None:
    """Write the documents that are missing from the first `megabytes` of the data set."""
    started, written = time.monotonic(), 0

    def write(numbers: tuple[int, ...]) -> int:
        found = missing = _query_with_retries(client, _MISSING, numbers=numbers)
        while missing:  # A write without a response may or may not have been applied.
            documents = [{"id": number, "text": text(number)} for number in missing]
            with _ignore_transient_errors():
                client.query(_WRITE, documents=documents)
            missing = _query_with_retries(client, _MISSING, numbers=numbers)
        return len(found)

    with _client(database) as client, ThreadPoolExecutor(THREADS) as pool:
        _query_with_retries(client, _CREATE)
        written = sum(pool.map(write, _batches(megabytes))) * TEXT_BYTES
    took_s = time.monotonic() - started
    print(f"\n{written / 1e6:.0f} MB written in {took_s:.1f} s: {written / 1e6 / took_s:.1f} MB/s")


def assert_documents_intact(database: Database, megabytes: int = MEGABYTES) -> None:
    """Check that every document in the first `megabytes` of the data set is unchanged."""
    started = time.monotonic()

    def mismatches(numbers: tuple[int, ...]) -> list[int]:
        texts = _query_with_retries(client, _READ, numbers=numbers)
        return [n for n, found in zip(numbers, texts, strict=True) if found != text(n)]

    with _client(database) as client, ThreadPoolExecutor(THREADS) as pool:
        wrong = [number for part in pool.map(mismatches, _batches(megabytes)) for number in part]
    assert not wrong, f"{len(wrong)} documents are lost or changed: {wrong[:10]}"
    print(f"{megabytes} MB verified in {time.monotonic() - started:.1f} s")


def overflow_log(database: Database) -> None:
    """Overwrite a few documents until the start of the Raft log has left the members' memory.

    After that, a leader sends a snapshot to every new member. The data set stays small.
    """
    writes_per_thread = LOG_MEMORY_BYTES * 9 // 8 // TEXT_BYTES // THREADS + 1

    def overwrite(number: int) -> None:
        for version in range(writes_per_thread):
            _query_with_retries(client, _OVERWRITE, number=number, text=text(version))

    with _client(database) as client, ThreadPoolExecutor(THREADS) as pool:
        _query_with_retries(client, _CREATE_SCRATCH)
        list(pool.map(overwrite, range(1, THREADS + 1)))


def text(number: int) -> str:
    """Return the expected text of document `number`."""
    letters = random.Random(number).randbytes(TEXT_BYTES * 3 // 4)
    return base64.urlsafe_b64encode(letters).decode()


def _batches(megabytes: int) -> Iterator[tuple[int, ...]]:
    numbers = iter(range(1, megabytes * 1_000_000 // TEXT_BYTES + 1))
    return iter(lambda: tuple(itertools.islice(numbers, BATCH_SIZE)), ())


def _client(database: Database) -> Client:
    client = Client(
        endpoints=database.endpoints_via_nodes(),
        secret=database.secret(),
        ca_file=database.ca_file(),
        connect_timeout=QUERY_TIMEOUT_S,
        query_timeout=QUERY_TIMEOUT_S,
    )
    client.connect_timeout = 2.0  # a node may be powered off
    return client


def _query_with_retries(client: Client, query: str, **arguments: Any) -> list[Any]:
    """Retry an idempotent query until it succeeds."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while True:
        with _ignore_transient_errors():
            result: list[Any] = client.query(query, **arguments)
            return result
        assert time.monotonic() < deadline_s, f"no response to {query!r}"


@contextlib.contextmanager
def _ignore_transient_errors() -> Iterator[None]:
    """Suppress an error caused by an election or a slow host, and pause before the retry."""
    try:
        yield
    except Contended, DeadlineExceeded, OutcomeUnknown, Unavailable:
        time.sleep(_RETRY_DELAY_S)
