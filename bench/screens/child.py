"""The process that measures the screens on one checkout, for `__main__.py`.

Each line of its input is a JSON array with the name and the arguments of a method of `Session`.
It writes the result as one line of JSON.
"""

import cProfile
import gc
import io
import json
import pstats
import runpy
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench.screens.applications import SCREENS
from bench.screens.database import Database

import faunadb

WARM_UP_RUNS = 3
PROFILE_LINES = 45


class Session:
    """The stores and the prepared requests of one checkout."""

    def __init__(self, checkout: Path, folder: Path, scale: float) -> None:
        assert Path(faunadb.__file__).is_relative_to(checkout), faunadb.__file__
        self._count_calls = runpy.run_path(str(checkout / "bench/evaluation.py"))["count_calls"]
        self._folder = folder
        self._scale = scale
        self._databases: dict[str, Database] = {}
        self._requests: dict[str, Callable[[], bytes]] = {}

    def prepare(self, name: str) -> dict[str, Any]:
        """Build the screen's store and warm the caches. Return the `data` and the `reader`."""
        application, screen = SCREENS[name]
        if application.name not in self._databases:
            self._databases[application.name] = Database(application, self._scale, self._folder)
        send, reader = self._databases[application.name].prepare(screen)
        self._requests[name] = send
        for _ in range(WARM_UP_RUNS):
            send()
        gc.collect()
        gc.freeze()
        return {"data": json.loads(send()), "reader": reader}

    def times_ms(self, name: str, runs: int) -> list[float]:
        """Return the CPU time of each run."""
        send = self._requests[name]
        times_ms = []
        for _ in range(runs):
            start_s = time.thread_time()
            send()
            times_ms.append(1000 * (time.thread_time() - start_s))
        return times_ms

    def calls(self, name: str) -> int:
        return int(self._count_calls(self._requests[name]).total())

    def profile(self, names: list[str], runs: int) -> str:
        """Return one profile of all the screens, sorted by own time."""
        with cProfile.Profile() as profile:
            for name in names * runs:
                self._requests[name]()
        text = io.StringIO()
        stats = pstats.Stats(profile, stream=text)
        stats.strip_dirs().sort_stats("tottime").print_stats(PROFILE_LINES)
        return text.getvalue()


def main() -> None:
    checkout, folder, scale = sys.argv[1:]
    session = Session(Path(checkout), Path(folder), float(scale))
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(session, method)(*arguments)), flush=True)


if __name__ == "__main__":
    main()
