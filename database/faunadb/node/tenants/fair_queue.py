"""A queue that gives each tenant the same time, by deficit round robin over the tree of tenants.

The children of a node take turns. A turn lasts until the child has been charged `QUANTUM_S`, and a
child that overruns its turn skips later ones. It keeps that debt while it has no items, so that
sending one long item at a time gains nothing. The items of one tenant stay in order.
"""

from collections import OrderedDict, deque
from collections.abc import Collection, Hashable
from typing import Any

QUANTUM_S = 0.005
Path = tuple[Any, ...]  # a tenant, which other names can precede or follow


class _Node[T]:
    __slots__ = ("children", "count", "credit_s", "items")

    def __init__(self) -> None:
        self.children: OrderedDict[Hashable, _Node[T]] = OrderedDict()  # None holds own items
        self.items: deque[T] = deque()
        self.credit_s = QUANTUM_S
        self.count = 0  # of its items and those of its descendants

    def has_ready(self, path: Path, skipped: Collection[Path]) -> bool:
        """Return whether this node, which is at `path`, has an item outside the `skipped` nodes."""
        if not self.count or path in skipped:
            return False
        children = self.children.items()
        return not children or any(each.has_ready((*path, key), skipped) for key, each in children)


class FairQueue[T]:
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

    def has_ready(self, skipped: Collection[Path]) -> bool:
        """Return whether `pop` would find an item."""
        if not skipped:
            return self.count > 0
        return any(each.has_ready((key,), skipped) for key, each in self._top.children.items())

    def pop(self, skipped: Collection[Path] = ()) -> tuple[Path, T]:
        """Remove the next item whose path begins with none of `skipped`. Return path and item."""
        node = self._top
        path: list[Hashable] = []
        while node.children:
            name, child = next(iter(node.children.items()))
            if skipped and child.count and not child.has_ready((*path, name), skipped):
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
