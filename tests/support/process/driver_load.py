"""A continuous load from the official Python and JavaScript drivers that records every error."""

import contextlib
import json
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

from fauna import fql
from fauna.client import Client
from fauna.errors import FaunaException

from support.process.javascript import run_script

SCRIPT = Path(__file__).with_name("restarts.cjs")
LOAD_S_MAX = 1_800.0
PAUSE_S = 0.02


@dataclass
class DriverResult:
    """The number of queries of one driver that succeeded, and the errors of the others."""

    succeeded: int = 0
    errors: list[str] = field(default_factory=list)


@contextlib.contextmanager
def driver_load(endpoint: str, secret: str, query: str) -> Iterator[dict[str, DriverResult]]:
    """Repeat `query` with both drivers. The results, by driver, are filled in on exit."""
    results: dict[str, DriverResult] = {}
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(2) as pool:
        stop = Path(folder, "stop")
        python = pool.submit(_python, endpoint, secret, query, stop)
        arguments = (endpoint, secret, query, str(stop))
        javascript = pool.submit(run_script, SCRIPT, *arguments, timeout_s=LOAD_S_MAX)
        try:
            yield results
        finally:
            stop.touch()
        completed = javascript.result()
        assert completed.returncode == 0, completed.stderr
        results["python"] = python.result()
        results["javascript"] = DriverResult(**json.loads(completed.stdout))


def _python(endpoint: str, secret: str, query: str, stop: Path) -> DriverResult:
    result = DriverResult()
    client = Client(endpoint=endpoint, secret=secret, query_timeout=timedelta(seconds=30))
    while not stop.exists():
        try:
            client.query(fql(query))
            result.succeeded += 1
        except FaunaException as error:
            result.errors.append(f"{error!r} ({error.__cause__!r})")
        time.sleep(PAUSE_S)
    return result
