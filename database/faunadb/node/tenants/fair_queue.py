"""A queue that gives each tenant the same time, by deficit round robin over the tree of tenants.

The children of a node take turns. A turn lasts until the child has been charged `QUANTUM_S`, and a
child that overruns its turn skips later ones. It keeps that debt while it has no items, so that
sending one long item at a time gains nothing. The items of one tenant stay in order.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable
from typing import Any, Generic, TypeVar

QUANTUM_S = 0.005
T = TypeVar("T")
Path = tuple[Any, ...]  # a tenant, which other names can precede or follow


class _Node(Generic[T]):
    __slots__ = ("children", "count", "credit_s", "items")

    def __init__(self) -> None:
        self.children: OrderedDict[Hashable, _Node[T]] = OrderedDict()  # None holds own items
        self.items: deque[T] = deque()
        self.credit_s = QUANTUM_S
        self.count = 0  # of its items and those of its descendants


class FairQueue(Generic[T]):
    """Items by tenant. Call `charge` with the time that each item from `pop` took."""

    def __init__(self) -> None:
        self._top = _Node[T]()
        self.count = 0

    def __len__(self) -> int:
        return self.count

    def push(self, path: Path, item: T, *, first: bool = False) -> None:
        """Queue an item behind the tenant's other items or, with `first`, before them."""
        node = self._top
        for name in (*path, None):
            child = node.children.get(name)
            if child is None:
                child = _Node()
                node.children[name] = child
            node = child
            node.count += 1
        if first:
            node.items.appendleft(item)
        else:
            node.items.append(item)
        self.count += 1

    def has_ready(self, is_skipped: Callable[[Hashable], bool]) -> bool:
        """Return whether `pop` would find an item."""
        children = self._top.children.items()
        return any(child.count and not is_skipped(name) for name, child in children)

    def pop(self, is_skipped: Callable[[Hashable], bool] = lambda _: False) -> tuple[Path, T]:
        """Remove and return the next item and its path, whose first name must not be skipped."""
        node = self._top
        path: list[Hashable] = []
        while node.children:
            name, child = next(iter(node.children.items()))
            if node is self._top and is_skipped(name):
                node.children.move_to_end(name)
            elif child.credit_s <= 0:
                child.credit_s += QUANTUM_S
                node.children.move_to_end(name)
            elif not child.count:
                del node.children[name]
            else:
                node = child
                node.count -= 1
                if name is not None:
                    path.append(name)
        self.count -= 1
        return tuple(path), node.items.popleft()

    def charge(self, path: Path, seconds: float) -> None:
        """Charge time to a tenant and its ancestors."""
        node = self._top
        for name in (*path, None):
            child = node.children.get(name)
            if child is None:
                return
            child.credit_s -= seconds
            node = child
