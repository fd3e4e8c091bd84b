"""The work queue, which runs one reconcile loop per object.

An event carries no data to the reconciler. It only wakes the object's loop, and the reconciler then
reads the current state. The reconciler chooses the delay until its next run. After an error, the
loop backs off and passes the error to the reconciler, which can report it in the status.

Objects are keyed by kind, namespace and name, so a FaunaBackup and a FaunaCluster with the same
name have separate loops.
"""

import asyncio
import logging
import time
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from fauna_operator.errors import OperatorError, Stale, TooLarge
from fauna_operator.model import Blocked
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Key, Object
from fauna_operator.model.problems import error_reason
from fauna_operator.runtime.reconciler import BACKOFF_S, Reconciler, backoff_s

log = logging.getLogger(__name__)

# The loops of one namespace that are in their first reconcile. Any label can name an owner that
# does not exist, and its loop takes much more memory than its place in line.
STARTING_MAX = 32
HELD_S = 5.0  # between two checks whether a held loop may run, which cost no request


class ReconcileLoop:
    """Calls one object's reconciler repeatedly. `name` is "KIND NAMESPACE/NAME"."""

    def __init__(
        self,
        reconciler: Reconciler,
        name: str,
        on_started: Callable[[], None] = lambda: None,
        is_held: Callable[[], bool] = lambda: False,
    ) -> None:
        self._is_held = is_held
        self._on_started: Callable[[], None] | None = on_started  # called after the first reconcile
        self._reconciler = reconciler
        self._name = name
        self._dirty = asyncio.Event()
        self._failures = 0
        self._stopping = False

    def wake(self) -> None:
        """Request a reconcile now, or as soon as the current one has finished."""
        self._dirty.set()

    def stop(self) -> None:
        """Stop after the current reconcile.

        Note: cancelling the task is not enough. A reconcile that fails while it is being cancelled
        swallows the cancellation.
        """
        self._stopping = True

    @property
    def has_pending_event(self) -> bool:
        """Whether the loop has been woken since the last reconcile started."""
        return self._dirty.is_set()

    async def run(self) -> None:
        """Reconcile until the reconciler returns None or the loop is stopped."""
        try:
            while True:
                self._dirty.clear()
                requeue_after_s = HELD_S if self._is_held() else await self._try_reconcile()
                if self._on_started is not None:
                    self._on_started()
                    self._on_started = None
                if requeue_after_s is None or self._stopping:
                    return
                with suppress(TimeoutError):
                    async with asyncio.timeout(requeue_after_s):
                        await self._dirty.wait()
        finally:
            await self._reconciler.close()

    async def _try_reconcile(self) -> float | None:
        """Reconcile once and return the reconciler's result, or a backoff delay if it failed."""
        started_s = time.monotonic()
        error_type = ""
        try:
            requeue_after_s = await self._reconcile_unless_oversized()
        except Stale as error:
            error_type = "Stale"
            log.info("%s: the observed state is out of date, retrying: %s", self._name, error)
            if self._failures >= len(BACKOFF_S):  # too persistent to be a race, so report it
                self._reconciler.on_error(Blocked(Reason.RECONCILE_FAILED, str(error)))
        except OperatorError as error:
            error_type = type(error).__name__
            log.warning("%s: %s", self._name, error)
            self._reconciler.on_error(Blocked(error_reason(error), str(error)))
        except Exception as error:
            error_type = type(error).__name__
            log.exception("%s: reconcile failed with an internal error", self._name)
            self._reconciler.on_error(Blocked(Reason.RECONCILE_FAILED, f"{error_type}: {error}"))
        self._reconciler.record_duration(time.monotonic() - started_s, error_type)
        if error_type:
            self._failures += 1
            return backoff_s(self._failures)
        self._failures = 0
        return requeue_after_s

    async def _reconcile_unless_oversized(self) -> float | None:
        """Reconcile, or report that the object is too large and wait for it to change."""
        try:
            return await self._reconciler.reconcile()
        except TooLarge as error:
            if (item := error.outline) is None or _describe(item) != self._name:
                raise
            log.warning("%s: %s", self._name, error)
            await self._reconciler.report_oversized(item, str(error))
            return None


def _describe(item: Object) -> str:
    return f"{item['kind']} {item['metadata'].get('namespace')}/{item['metadata']['name']}"


class WorkQueue:
    """Runs the loops of all objects. A loop that has ended is restarted by the next event."""

    def __init__(self, factories: Mapping[str, Callable[[Key], Reconciler]]) -> None:
        self._factories = factories
        # Whether the object of a kind must not be reconciled now, as another release manages it.
        self.is_held: Callable[[str, Key], bool] = lambda _kind, _key: False
        self._loops: dict[tuple[str, Key], ReconcileLoop] = {}
        self._to_start: asyncio.Queue[tuple[str, Key]] = asyncio.Queue()
        self._starting = Counter[str]()  # by namespace
        self._waiting: dict[str, OrderedDict[tuple[str, Key], None]] = defaultdict(OrderedDict)

    def wake(self, kind: str, namespace: str, name: str) -> None:
        """Request a reconcile of an object, starting its loop if necessary."""
        loop = self._loops.get((kind, (namespace, name)))
        if loop is not None:
            loop.wake()
        else:
            self._to_start.put_nowait((kind, (namespace, name)))

    def ensure_running(self, kind: str, namespace: str, name: str) -> None:
        """Start an object's loop if it has none. A running loop is not woken."""
        if (kind, (namespace, name)) not in self._loops:
            self.wake(kind, namespace, name)

    async def run(self) -> None:
        """Start and run the loops until cancelled."""
        async with asyncio.TaskGroup() as group:
            try:
                while True:
                    await self._start_next(group)
            finally:
                self._waiting.clear()
                for loop in self._loops.values():
                    loop.stop()

    async def _start_next(self, group: asyncio.TaskGroup) -> None:
        """Wait for the next object that needs a loop, and start it."""
        kind, key = await self._to_start.get()
        if (kind, key) not in self._loops:
            self._waiting[key[0]][kind, key] = None
            self._start_waiting(group, key[0])

    def _start_waiting(self, group: asyncio.TaskGroup, namespace: str) -> None:
        def on_started() -> None:
            self._starting[namespace] -= 1
            self._start_waiting(group, namespace)

        waiting = self._waiting[namespace]
        while waiting and self._starting[namespace] < STARTING_MAX:
            (kind, key), _ = waiting.popitem(last=False)
            self._starting[namespace] += 1
            name = f"{kind} {'/'.join(key)}"
            reconciler, is_held = self._factories[kind](key), partial(self.is_held, kind, key)
            self._loops[kind, key] = ReconcileLoop(reconciler, name, on_started, is_held)
            group.create_task(self._run_loop(kind, key))

    async def _run_loop(self, kind: str, key: Key) -> None:
        loop = self._loops[kind, key]
        try:
            await loop.run()
        finally:
            del self._loops[kind, key]
        if loop.has_pending_event:  # for example, it was recreated while the old loop was closing
            self.wake(kind, *key)
