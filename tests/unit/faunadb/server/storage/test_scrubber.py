"""Tests of the scrubber's pace, in virtual time."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from faunadb.disk.scrub.batches import BATCH_BYTES, Queue
from faunadb.node.overload.pacer import Pacer
from faunadb.server.storage.scrubber import Scrubber

BATCHES = 2000
IDLE, BUSY = 0.01, 0.9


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


class ImaginaryScrub:
    """An endless scrub of `BATCHES` batches a pass, whose `waiting` queues are not empty."""

    def __init__(self, *waiting: Queue) -> None:
        self.waiting, self.batches = frozenset(waiting), 0
        self.is_routine = False
        self.state_bytes = BATCHES * BATCH_BYTES

    def begin_batch(self) -> Any:
        batch = SimpleNamespace(
            read=lambda: None,
            waiting=self.waiting,
            is_routine=self.is_routine,
            state_bytes=self.state_bytes,
        )
        return batch if self.waiting else None

    def end_batch(self, _batch: object) -> None:
        self.batches += 1

    def verify_all(self) -> None:
        self.waiting = frozenset({Queue.URGENT})


def count_batches(
    scrub: Any, seconds: float, batch_s: float, load: float, hurry_s: float | None = None
) -> int:
    """Run for `seconds` beside an event loop that uses the share `load` of a core."""

    async def run() -> None:
        pacer = Pacer()
        pacer.update(load)
        scrubber = Scrubber(scrub, lambda event: event(), pacer)
        task = asyncio.create_task(scrubber.run())
        for _ in range(round(seconds / (hurry_s or seconds))):
            await asyncio.sleep(hurry_s or seconds)
            scrubber.hurry()
        task.cancel()

    with asyncio.Runner(loop_factory=lambda: VirtualLoop(batch_s)) as runner:
        runner.run(run())
    return int(scrub.batches)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("queue", "load", "share"),
    [
        (Queue.DUE, IDLE, 0.5),
        (Queue.DUE, 0.6, 0.2),
        (Queue.DUE, BUSY, 0.02),
        (Queue.WRITTEN, IDLE, 0.02),
        (Queue.URGENT, BUSY, 0.5),
    ],
)
def test_share_of_the_time_depends_on_the_queue_and_the_load(
    queue: Queue, load: float, share: float
) -> None:
    batches = count_batches(ImaginaryScrub(queue), 500, 0.1, load)
    assert share == pytest.approx(batches * 0.1 / 500, rel=0.1)


@pytest.mark.slow
def test_large_state_is_scrubbed_within_a_day() -> None:
    """The written ranges take every second batch."""
    batches = count_batches(ImaginaryScrub(Queue.DUE, Queue.WRITTEN), 11 * 3600, 1.0, BUSY)
    assert batches / 2 >= BATCHES


@pytest.mark.parametrize("load", [IDLE, BUSY])
def test_routine_pass_of_a_large_state_is_spread_over_ten_hours(load: float) -> None:
    scrub = ImaginaryScrub(Queue.DUE)
    scrub.is_routine = True
    scrub.state_bytes = 4000 * BATCH_BYTES
    assert 400 == pytest.approx(count_batches(scrub, 3600, 0.01, load), abs=2)


def test_routine_pass_of_a_small_state_uses_the_idle_time() -> None:
    scrub = ImaginaryScrub(Queue.DUE)
    scrub.is_routine = True
    scrub.state_bytes = 100 * BATCH_BYTES
    assert count_batches(scrub, 3, 0.01, IDLE) >= 100


def test_sign_of_damage_ends_a_pause_but_leaves_half_of_the_time_free() -> None:
    batches = count_batches(ImaginaryScrub(), 10, 0.1, BUSY, hurry_s=0.01)
    assert 45 <= batches <= 51
