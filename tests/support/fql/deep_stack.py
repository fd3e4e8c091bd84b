"""Helper that runs a function with the large stack that query workers have."""

import sys
import threading
from collections.abc import Callable

from faunadb.fql.runtime.budget import RECURSION_LIMIT_DEEP, STACK_BYTES_DEEP


def on_deep_stack(run: Callable[[], object]) -> None:
    """Call `run` in a thread whose stack fits 2048 FQL call frames, and re-raise its exception."""
    errors: list[BaseException] = []

    def guarded() -> None:
        try:
            run()
        except BaseException as error:  # noqa: BLE001
            errors.append(error)

    old_limit, old_size = sys.getrecursionlimit(), threading.stack_size()
    sys.setrecursionlimit(RECURSION_LIMIT_DEEP)
    threading.stack_size(STACK_BYTES_DEEP)
    try:
        thread = threading.Thread(target=guarded)
        thread.start()
        thread.join(60)
    finally:
        sys.setrecursionlimit(old_limit)
        threading.stack_size(old_size)
    if errors:
        raise errors[0]
