"""A queue that gives each tenant the same time, by deficit round robin over the tree of tenants.

The children of a node take turns. A turn lasts until the child has been charged `QUANTUM_S`, and a
child that overruns its turn skips later ones. The items of one tenant stay in order.
"""

from collections import OrderedDict, deque
from typing import Generic, TypeVar

from faunadb.node.tenants.tenant import TenantPath

QUANTUM_S = 0.005
T = TypeVar("T")


class _Node(Generic[T]):
    __slots__ = ("children", "credit_s", "items")

    def __init__(self) -> None:
        self.children: OrderedDict[int | None, _Node[T]] = OrderedDict()  # None holds own items
        self.items: deque[T] = deque()
        self.credit_s = QUANTUM_S


class FairQueue(Generic[T]):
    """Items by tenant. Call `charge` with the time that each item from `pop` took."""

    def __init__(self) -> None:
        self._top = _Node[T]()
        self.count = 0

    def __len__(self) -> int:
        return self.count

    def push(self, path: TenantPath, item: T, *, first: bool = False) -> None:
        """Queue an item behind the tenant's other items or, with `first`, before them."""
        node = self._top
        for name in (*path, None):
            child = node.children.get(name)
            if child is None:
                child = node.children[name] = _Node()
            node = child
        if first:
            node.items.appendleft(item)
        else:
            node.items.append(item)
        self.count += 1

    def pop(self) -> tuple[TenantPath, T]:
        """Remove and return the next item and its tenant. The queue must not be empty."""
        node, trail = self._top, []
        while node.children:
            name, child = next(iter(node.children.items()))
            if child.credit_s <= 0:
                child.credit_s += QUANTUM_S
                node.children.move_to_end(name)
            else:
                trail.append((node, name))
                node = child
        item = node.items.popleft()
        self.count -= 1
        for parent, name in reversed(trail):
            if node.items or node.children:
                break
            del parent.children[name]
            node = parent
        return tuple([name for _, name in trail if name is not None]), item

    def charge(self, path: TenantPath, seconds: float) -> None:
        """Charge time to a tenant and its ancestors, as far as they still have items."""
        node = self._top
        for name in (*path, None):
            child = node.children.get(name)
            if child is None:
                return
            child.credit_s -= seconds
            node = child
