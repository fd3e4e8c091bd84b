"""A continuous load from the official Python and JavaScript drivers that records every error."""

import contextlib
import json
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

import httpx
from fauna import fql
from fauna.client import Client
from fauna.errors import FaunaException
from fauna.http.httpx_client import HTTPXClient

from devcluster.deploy import trusting
from support.process.javascript import run_script

SCRIPT = Path(__file__).with_name("restarts.cjs")
LOAD_S_MAX = 1_800.0
QUERY_TIMEOUT_S = 30
PAUSE_MS_MIN = 20  # of the Python driver, which shares the interpreter with the test


@dataclass
class DriverResult:
    """The number of queries of one driver that succeeded, and the errors of the others."""

    succeeded: int = 0
    errors: list[str] = field(default_factory=list)


@contextlib.contextmanager
def driver_load(
    endpoint: str,
    secret: str,
    query: str,
    pauses_ms: Sequence[int] = (0, 0, 5, 50),
    ca_file: str | None = None,
) -> Iterator[dict[str, DriverResult]]:
    """Repeat `query` with both drivers. The results, by driver, are filled in on exit.

    The JavaScript driver has one sender for each of `pauses_ms`, which waits that long after each
    query. The Python driver has one sender, with the shortest pause.
    """
    results: dict[str, DriverResult] = {}
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(2) as pool:
        stop = Path(folder, "stop")
        pause_s = max(PAUSE_MS_MIN, min(pauses_ms, default=0)) / 1000
        python = pool.submit(_python, endpoint, secret, query, stop, pause_s, ca_file=ca_file)
        arguments = (endpoint, secret, query, str(stop), *map(str, pauses_ms))
        javascript = pool.submit(
            run_script, SCRIPT, *arguments, timeout_s=LOAD_S_MAX, ca_file=ca_file
        )
        try:
            yield results
        finally:
            stop.touch()
        completed = javascript.result()
        assert completed.returncode == 0, completed.stderr
        results["python"] = python.result()
        results["javascript"] = DriverResult(**json.loads(completed.stdout))


def _python(
    endpoint: str, secret: str, query: str, stop: Path, pause_s: float, *, ca_file: str | None
) -> DriverResult:
    result = DriverResult()
    # By default, all instances of the driver share one connection pool that is never closed.
    with httpx.Client(
        timeout=QUERY_TIMEOUT_S + 5, trust_env=False, verify=trusting(ca_file)
    ) as http:
        client = Client(
            endpoint=endpoint,
            secret=secret,
            http_client=HTTPXClient(http),
            query_timeout=timedelta(seconds=QUERY_TIMEOUT_S),
        )
        while not stop.exists():
            try:
                client.query(fql(query))
                result.succeeded += 1
            except FaunaException as error:
                result.errors.append(f"{error!r} ({error.__cause__!r})")
            time.sleep(pause_s)
    return result
