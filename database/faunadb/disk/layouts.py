"""A cache of the layouts of binary records, by the header that states their sizes."""

from collections.abc import Callable

LAYOUTS_MAX = 4096  # about 2 MiB, and enough for the documents of every size that a leaf can hold


class Layouts[Layout](dict[bytes, Layout]):
    """Builds each missing layout. It is consulted for every pair, and `lru_cache` is slower."""

    def __init__(self, build: Callable[[bytes], Layout]) -> None:
        self._build = build

    def __missing__(self, header: bytes) -> Layout:
        if len(self) >= LAYOUTS_MAX:
            self.clear()
        layout = self[header] = self._build(header)
        return layout
