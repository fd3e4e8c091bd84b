"""The copying of objects, so that a fake API server shares none with its clients."""

import functools
import pickle
from collections.abc import Callable


def deep_copy[T](value: T) -> T:
    """Return what `copy.deepcopy` returns, which would take half the time of a scenario."""
    copied: T = pickle.loads(pickle.dumps(value))
    return copied


def built_once[**P, T](build: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function so that it runs once for equal arguments, and each call gets a copy."""
    built: dict[str, T] = {}

    @functools.wraps(build)
    def copied(*args: P.args, **kwargs: P.kwargs) -> T:
        if (key := repr((args, kwargs))) not in built:
            built[key] = build(*args, **kwargs)
        return deep_copy(built[key])

    return copied
