"""A cache of the layouts of binary records, by the header that states their sizes."""

from collections.abc import Callable
from typing import TypeVar

LAYOUTS_MAX = 4096  # about 2 MiB, and enough for the documents of every size that a leaf can hold
_Layout = TypeVar("_Layout")


class Layouts(dict[bytes, _Layout]):
    """Builds each missing layout. It is consulted for every pair, and `lru_cache` is slower."""

    def __init__(self, build: Callable[[bytes], _Layout]) -> None:
        self._build = build

    def __missing__(self, header: bytes) -> _Layout:
        if len(self) >= LAYOUTS_MAX:
            self.clear()
        layout = self[header] = self._build(header)
        return layout
