"""The copying of objects, so that a fake API server shares none with its clients."""

import pickle
from typing import TypeVar

T = TypeVar("T")


def deep_copy(value: T) -> T:
    """Return what `copy.deepcopy` returns, which would take half the time of a scenario."""
    copied: T = pickle.loads(pickle.dumps(value))
    return copied
