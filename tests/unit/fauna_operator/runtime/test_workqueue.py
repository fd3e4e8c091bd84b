"""Tests of the work queue, which runs one reconcile loop per object."""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

import pytest

from fauna_operator.errors import Refused
from fauna_operator.model import Blocked
from fauna_operator.model.objects import Key
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.workqueue import STARTING_MAX, ReconcileLoop, WorkQueue
from support.k8s.fake_cluster import ClusterEnvironment

HANG_S = 20.0


@dataclass
class Recorder:
    """Records the calls of all reconcilers. `results` scripts what they return or raise."""

    reconciles: Counter[tuple[str, Key]] = field(default_factory=Counter)
    created: Counter[tuple[str, Key]] = field(default_factory=Counter)
    closed: Counter[tuple[str, Key]] = field(default_factory=Counter)
    errors: list[str] = field(default_factory=list)
    results: list[float | Exception | None] = field(default_factory=list)
    on_close: Callable[[], None] = lambda: None

    def factory(self, kind: str) -> Callable[[Key], Reconciler]:
        return lambda key: FakeReconciler(self, (kind, key))


@dataclass
class FakeReconciler:
    recorder: Recorder
    name: tuple[str, Key]

    def __post_init__(self) -> None:
        self.recorder.created[self.name] += 1

    async def reconcile(self) -> float | None:
        self.recorder.reconciles[self.name] += 1
        result = self.recorder.results.pop(0) if self.recorder.results else HANG_S
        if isinstance(result, Exception):
            raise result
        return result

    def on_error(self, blocked: Blocked) -> None:
        self.recorder.errors.append(blocked.message)

    def record_duration(self, seconds: float, error: str) -> None:
        if error:
            self.recorder.errors.append(error)

    async def close(self) -> None:
        self.recorder.closed[self.name] += 1
        self.recorder.on_close()
        await asyncio.sleep(0)


def run_queue(recorder: Recorder, setup: Callable[[WorkQueue], object], until: object) -> None:
    """Run a work queue for two kinds, call `setup` on it, and stop once `until()` is true."""
    assert callable(until)

    async def main() -> None:
        queue = WorkQueue({kind: recorder.factory(kind) for kind in ("Apple", "Pear")})
        async with asyncio.timeout(HANG_S), asyncio.TaskGroup() as group:
            running = group.create_task(queue.run())
            setup(queue)
            while not until():  # noqa: ASYNC110 no event to wait on
                await asyncio.sleep(0.001)
            running.cancel()

    asyncio.run(main())


def test_each_kind_and_name_has_exactly_one_loop() -> None:
    recorder = Recorder()

    def setup(queue: WorkQueue) -> None:
        for kind in ("Apple", "Pear", "Apple"):
            queue.wake(kind, "shop", "one")

    run_queue(recorder, setup, lambda: len(recorder.created) == 2)

    assert {("Apple", ("shop", "one")): 1, ("Pear", ("shop", "one")): 1} == dict(recorder.created)


def test_ensure_running_starts_missing_loops_without_waking_others() -> None:
    recorder, queues = Recorder(), list[WorkQueue]()
    one, two = ("Pear", ("shop", "one")), ("Pear", ("shop", "two"))

    def setup(queue: WorkQueue) -> None:
        queues.append(queue)
        queue.ensure_running("Pear", "shop", "one")

    def both() -> bool:
        if recorder.reconciles[one]:
            for name in ("one", "two"):
                queues[0].ensure_running("Pear", "shop", name)
        return recorder.reconciles[two] == 1

    run_queue(recorder, setup, both)

    assert {one: 1, two: 1} == dict(recorder.reconciles)


@pytest.mark.slow
def test_failed_reconcile_is_reported_and_retried() -> None:
    recorder = Recorder(results=[Refused("quota"), ValueError("odd")])
    run_queue(
        recorder,
        lambda queue: queue.wake("Pear", "shop", "one"),
        lambda: recorder.reconciles["Pear", ("shop", "one")] == 3,
    )

    assert ["quota", "Refused", "ValueError: odd", "ValueError"] == recorder.errors


def test_wake_while_loop_is_closing_starts_new_loop() -> None:
    """This happens when an object is deleted and immediately recreated."""
    recorder = Recorder(results=[None, HANG_S])
    wakes: list[Callable[[], None]] = []
    recorder.on_close = lambda: wakes.pop()() if wakes else None

    def setup(queue: WorkQueue) -> None:
        wakes.append(lambda: queue.wake("Pear", "shop", "one"))
        queue.wake("Pear", "shop", "one")

    run_queue(recorder, setup, lambda: recorder.created["Pear", ("shop", "one")] == 2)

    assert 2 == recorder.reconciles["Pear", ("shop", "one")]


@dataclass
class ParallelReconciler(FakeReconciler):
    """Runs two reads in a task group. One fails, which cancels the other."""

    async def reconcile(self) -> float | None:
        self.recorder.reconciles[self.name] += 1
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.sleep(HANG_S))
                group.create_task(self.fail())
        except ExceptionGroup as failed:
            raise failed.exceptions[0] from None
        return None

    async def fail(self) -> None:
        await asyncio.sleep(0)
        raise Refused("not now")


@pytest.mark.slow
def test_loop_survives_failure_inside_task_group() -> None:
    """A failed task group must not leave its parent task marked as cancelling."""
    recorder = Recorder()

    async def main() -> None:
        loop = ReconcileLoop(ParallelReconciler(recorder, ("A", ("space", "name"))), "A space/name")
        async with asyncio.timeout(HANG_S), asyncio.TaskGroup() as group:
            task = group.create_task(loop.run())
            while recorder.reconciles.total() < 3 and not task.done():  # noqa: ASYNC110 polling
                await asyncio.sleep(0.01)
            loop.stop()  # the third reconcile may be about to fail, masking the cancellation
            task.cancel()

    asyncio.run(main())

    assert 3 == recorder.reconciles.total()


@dataclass
class CancelMaskingReconciler(FakeReconciler):
    """Raises an error when cancelled, like a read that fails at the moment of cancellation."""

    async def reconcile(self) -> float | None:
        self.recorder.reconciles[self.name] += 1
        try:
            await asyncio.sleep(HANG_S)
        except asyncio.CancelledError:
            raise Refused("no response") from None
        return None


def test_queue_stops_even_if_error_masks_cancellation() -> None:
    """An operator that has lost its Lease must not reconcile again."""
    recorder = Recorder()

    async def main() -> None:
        queue = WorkQueue({"Apple": lambda key: CancelMaskingReconciler(recorder, ("Apple", key))})
        async with asyncio.timeout(HANG_S / 2), asyncio.TaskGroup() as group:
            running = group.create_task(queue.run())
            queue.wake("Apple", "shop", "one")
            while not recorder.reconciles:  # noqa: ASYNC110 no event to wait on
                await asyncio.sleep(0.001)
            running.cancel()

    asyncio.run(main())

    assert {("Apple", ("shop", "one")): 1} == dict(recorder.reconciles)


def test_one_namespace_starts_only_some_loops_at_once_and_delays_no_other() -> None:
    started, release = list[str](), asyncio.Event()

    class Slow(Reconciler):
        async def reconcile(self) -> None:
            started.append(self._namespace)
            await release.wait()

    async def main() -> None:
        queue = WorkQueue({"A": lambda key: Slow(ClusterEnvironment(), key)})
        for number in range(3 * STARTING_MAX):
            queue.wake("A", "guest", str(number))
        queue.wake("A", "shop", "orders")
        task = asyncio.create_task(queue.run())
        for _ in range(20):
            await asyncio.sleep(0)
        assert ["guest"] * STARTING_MAX + ["shop"] == started
        release.set()
        for _ in range(20):
            await asyncio.sleep(0)
        task.cancel()

    asyncio.run(main())
    assert 3 * STARTING_MAX == started.count("guest")


def test_held_loop_runs_once_it_is_released() -> None:
    recorder, checks = Recorder(), list[int]()
    key = ("Pear", ("shop", "one"))

    def setup(queue: WorkQueue) -> None:
        def is_held(*_: object) -> bool:
            checks.append(recorder.reconciles[key])
            if len(checks) < 3:
                queue.wake("Pear", "shop", "one")
            return len(checks) < 3

        queue.is_held = is_held
        queue.wake("Pear", "shop", "one")

    run_queue(recorder, setup, lambda: recorder.reconciles[key] == 1)

    assert [0, 0, 0] == checks
