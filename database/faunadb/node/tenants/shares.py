"""The sharing of a fixed budget, such as memory or open streams, between tenants.

A database or key may hold at most `HELD_PER_FREE` times as much as it leaves free for its siblings.
A single tenant can therefore use most of the budget, but never all of it, and its limit falls as
others arrive. This is the dynamic threshold of shared switch buffers (Choudhury and Hahne, 1998),
applied at each level of the tree of tenants.
"""

from functools import lru_cache

from faunadb.node.tenants.tenant import TenantPath, branches

HELD_PER_FREE = 3
_branches = lru_cache(4096)(branches)  # every request takes and releases several shares


class Shares:
    """Tracks how much of `capacity` each tenant holds. The root secret may take all of it."""

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self.used = 0
        self._held: dict[TenantPath, int] = {}

    def allows(self, path: TenantPath, amount: int, extra: int = 0) -> bool:
        """Return whether the tenant may take `amount` more, with `extra` added to the capacity."""
        free = self._capacity + extra - self.used - amount
        is_plentiful = self.used + amount <= (HELD_PER_FREE - 1) * free  # no limit below applies
        if is_plentiful or not path or path[:1] not in self._held:
            return free >= 0
        for branch in _branches(path):
            held = self._held.get(branch)
            if held is None:
                break  # a newcomer may use the room that its siblings had to leave
            free = min(free, HELD_PER_FREE * free - held - amount)
        return free >= 0

    def take(self, path: TenantPath, amount: int) -> None:
        """Charge `amount` to the tenant, whether or not it is allowed."""
        self.used += amount
        if path:
            held = self._held
            for branch in _branches(path):
                if total := held.get(branch, 0) + amount:
                    held[branch] = total
                else:
                    held.pop(branch, None)

    def release(self, path: TenantPath, amount: int) -> None:
        self.take(path, -amount)
