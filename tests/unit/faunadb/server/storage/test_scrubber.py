"""Tests of the scrubber's schedule, in virtual time and for states of any size."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from typing import Any

import pytest

from faunadb.disk.ports import Usage
from faunadb.server.storage import scrubber as module
from faunadb.server.storage.scrubber import BATCH_INTERVAL_S, SCAN_INTERVAL_S, Scrubber

DAY_S = 24 * 3600.0
SLOW_INTERVAL_S = 100.0  # at this rate, a scan of 1,000 batches would take more than a day


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop that skips every wait. A call in an executor takes `batch_s`."""

    def __init__(self, batch_s: float) -> None:
        super().__init__()
        self._now_s, self._batch_s = 0.0, batch_s
        self._selector.select = self._skip  # type: ignore[attr-defined]

    def _skip(self, timeout_s: float) -> list[object]:
        self._now_s += timeout_s
        return []

    def time(self) -> float:
        return self._now_s

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        return asyncio.sleep(self._batch_s, func(*args))


class CountingScrubber(Scrubber):
    """A scrubber of an imaginary state of `batches` batches. `starts` has the time of each scan."""

    def __init__(self, batches: int, usage: Usage, interval_s: float) -> None:
        engine: Any = object()
        super().__init__(lambda: engine, lambda _start, _end: True, batch_interval_s=interval_s)
        self._batches, self._usage = batches, usage
        self.starts: list[float] = []
        self.ends: list[float] = []

    def _scrub_batch(self, start: bytes) -> tuple[bytes | None, Usage]:
        done, now_s = int(start or 0) + 1, asyncio.get_running_loop().time()
        if not start:
            self.starts.append(now_s)
        if done == self._batches:
            self.ends.append(now_s)
        return None if done == self._batches else b"%d" % done, self._usage


def run_for(
    scrubber: Scrubber, seconds: float, batch_s: float, hurry_s: float | None = None
) -> None:
    async def run() -> None:
        if hurry_s is not None:
            asyncio.get_running_loop().call_later(hurry_s, scrubber.hurry)
        task = asyncio.create_task(scrubber.run(ThreadPoolExecutor(1)))
        await asyncio.sleep(seconds)
        task.cancel()

    with asyncio.Runner(loop_factory=lambda: VirtualLoop(batch_s)) as runner:
        runner.run(run())


def small_pairs(batches: int) -> Usage:
    return Usage(0, 100 * batches * module.BATCH_PAIRS, 0, batches * module.BATCH_PAIRS)


def large_pairs(batches: int) -> Usage:
    return Usage(0, batches << 20, 0, batches)


@pytest.mark.parametrize("usage", [small_pairs, large_pairs])
@pytest.mark.parametrize("batch_s", [0.001, 15.0])
def test_large_state_is_scrubbed_within_a_day(
    usage: Callable[[int], Usage], batch_s: float
) -> None:
    scrubber = CountingScrubber(2000, usage(2000), SLOW_INTERVAL_S)

    run_for(scrubber, DAY_S, batch_s)

    assert len(scrubber.ends) >= 2


def test_small_state_is_scrubbed_slowly_with_pauses() -> None:
    scrubber = CountingScrubber(5, small_pairs(5), BATCH_INTERVAL_S)

    run_for(scrubber, 2.5 * SCAN_INTERVAL_S, 0.0)

    gaps_s = [later - earlier for earlier, later in pairwise(scrubber.starts)]
    assert gaps_s == pytest.approx([SCAN_INTERVAL_S + 4 * BATCH_INTERVAL_S] * 2)


@pytest.mark.parametrize("hurry_s", [10.0, 1000.0], ids=["during-scan", "during-pause"])
def test_hurry_is_followed_by_one_whole_fast_scan(hurry_s: float) -> None:
    scrubber = CountingScrubber(100, small_pairs(100), BATCH_INTERVAL_S)

    run_for(scrubber, SCAN_INTERVAL_S, 0.0, hurry_s)

    assert len(scrubber.starts) == 2
    assert hurry_s <= scrubber.starts[1]
    assert scrubber.ends[1] < hurry_s + 5
