"""A stack for deep recursion, as workers have."""

import sys
import threading
from collections.abc import Callable

from faunadb.fql.runtime.budget import RECURSION_LIMIT_DEEP, STACK_BYTES_DEEP


def on_deep_stack(run: Callable[[], object]) -> None:
    """Run where 2048 frames of the language fit."""
    failed: list[BaseException] = []

    def guarded() -> None:
        try:
            run()
        except BaseException as error:  # noqa: BLE001
            failed.append(error)

    before_limit, before_size = sys.getrecursionlimit(), threading.stack_size()
    sys.setrecursionlimit(RECURSION_LIMIT_DEEP)
    threading.stack_size(STACK_BYTES_DEEP)
    try:
        thread = threading.Thread(target=guarded)
        thread.start()
        thread.join(60)
    finally:
        sys.setrecursionlimit(before_limit)
        threading.stack_size(before_size)
    if failed:
        raise failed[0]
