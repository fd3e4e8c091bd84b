"""The start of a read in batches, and its repetition by the plain evaluator.

A read cannot write, so it can be repeated. The first attempt stays in the read set and is charged
for, but is left out of the statistics and of the plans.
"""

from collections.abc import Callable
from copy import copy
from typing import Any

from faunadb.errors import Malformed, QueryError
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, OverBudget
from faunadb.fql.runtime.columns import NeedsRows
from faunadb.fql.runtime.state import Runtime

BATCH_ROWS = 512  # The most rows for which an expression is evaluated at once.
# The fewest rows for which a batch is faster than the plain evaluator, by the work that they share.
SUBQUERY_ROWS_MIN = 4  # The plan of a subquery.
BATCH_ROWS_MIN = 8  # The reading of documents.
COMPUTED_ROWS_MIN = 32  # Only the calls of a function.


def batched[T](rt: Runtime, read: Callable[..., T], *args: Any) -> T:
    """Return `read(*args)`, during which sets are read in batches. It must have no effects.

    Logins and indexed computed fields are evaluated by row, because their steps are limited.
    """
    if rt.is_batched is not None or rt.login is not None or rt.computing or rt.redefined:
        return read(*args)
    reads = rt.reads
    if (explained := rt.explained) is not None:
        explained = {key: copy(access) for key, access in explained.items()}
    rt.is_batched = True
    try:
        return read(*args)
    except NeedsRows as error:
        reason = str(error)
    except QueryError, RecursionError:
        reason = ""
    finally:
        rt.is_batched = None
    rt.reads = rt.window_end = reads
    rt.explained = explained
    if reason:
        rt.report_rows(reason)
    return by_row(rt, read, *args)


def by_row[T](rt: Runtime, read: Callable[..., T], *args: Any) -> T:
    """Return `read(*args)`, during which only the plain evaluator runs."""
    saved = rt.is_batched
    rt.is_batched = False
    try:
        return read(*args)
    finally:
        rt.is_batched = saved


def with_surplus[T](rt: Runtime, steps: int, read: Callable[..., T], *args: Any) -> T:
    """Return `read(*args)`, which evaluates rows that the query may not need.

    Raises `NeedsRows` if it fails, or needs more than `steps` beyond the `STEPS_ON_LOOP` that
    `Runtime.require_worker` demands. A worker holds back the other steps, and the event loop stops
    refilling them.
    """
    refill = rt.refill
    in_surplus = rt.in_surplus

    def limited_refill(steps_left: int, data_steps: int) -> int:
        nonlocal steps
        assert refill is not None
        if steps <= 0:
            return steps_left
        refilled = refill(steps_left, data_steps)
        steps -= refilled - steps_left
        return refilled

    held = max(0, rt.steps_left - STEPS_ON_LOOP - steps)
    rt.has_read_ahead = True
    rt.in_surplus = True
    rt.steps_left -= held
    rt.checkpoint = max(0, rt.checkpoint - held)
    rt.refill = None if refill is None else limited_refill
    try:
        return read(*args)
    except QueryError, Malformed:
        raise NeedsRows from None  # No handler of query errors may see an error of a batch.
    except OverBudget as over:
        if over.resource != "steps":
            raise
        rt.steps_left = max(0, rt.steps_left)  # The last charge has prevented its work.
        raise NeedsRows("a function is too expensive for reading ahead") from None
    finally:
        rt.steps_left += held
        rt.checkpoint += held
        rt.refill = refill
        rt.in_surplus = in_surplus
