"""The freeing of large collections in steps (safety rule 29 in `docs/internals/safety.md`).

Python frees the contents of a collection together with it, in one step. For the keys of the largest
transaction, that would take a good part of the time between two heartbeats.
"""

from collections.abc import Collection, Iterator
from functools import partial
from itertools import islice

from faunadb.node.run_queue import RunQueue

FREED_ITEMS_MAX = 10_000  # Freeing this many pairs takes about a millisecond.


def free_later(run_queue: RunQueue, items: Collection[object]) -> None:
    """Keep a collection that its owner is about to drop, and free it in steps if it is large."""
    if len(items) > FREED_ITEMS_MAX:
        run_queue.freeing_count += 1
        run_queue.defer(partial(_take_over, run_queue, iter(items), []))


def _take_over(run_queue: RunQueue, rest: Iterator[object], parts: list[list[object]]) -> None:
    """Copy some of the items. The iterator drops the collection when it reaches the end."""
    if part := [*islice(rest, FREED_ITEMS_MAX)]:
        parts.append(part)
        run_queue.defer(partial(_take_over, run_queue, rest, parts))
    else:
        while parts:
            run_queue.defer(parts.pop().clear)
        run_queue.defer(partial(_finish, run_queue))


def _finish(run_queue: RunQueue) -> None:
    run_queue.freeing_count -= 1
