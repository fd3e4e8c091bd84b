"""The sharing of a fixed budget, such as memory or open streams, between tenants.

A database or key may hold at most `HELD_PER_FREE` times as much as it leaves free for its siblings.
A single tenant can therefore use most of the budget, but never all of it, and its limit falls as
others arrive. This is the dynamic threshold of shared switch buffers (Choudhury and Hahne, 1998),
applied at each level of the tree of tenants.

A few accounts could use up their database's share in that way. A limited caller that holds more
than a modest amount therefore cannot use the last part of that share.
"""

from faunadb.node.tenants.tenant import LIMITED, TenantPath, branches, group_of

HELD_PER_FREE = 3
MODEST_PARTS = 1024  # an amount is modest if the capacity holds this many


class Shares:
    """Tracks how much of `capacity` each tenant holds. The root secret may take all of it."""

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._plentiful = capacity * (HELD_PER_FREE - 1) // HELD_PER_FREE  # no limit applies below
        self.used = 0
        self._held: dict[TenantPath, int] = {}  # by each node of the tree
        # The changes that are not in `_held` yet. It is only needed when the budget is scarce.
        self._changes: dict[TenantPath, int] = {}

    def allows(self, path: TenantPath, amount: int, extra: int = 0) -> bool:
        """Return whether the tenant may take `amount` more, with `extra` added to the capacity.

        Even with `extra`, a tenant holds at most seven eighths of the capacity, and each of its
        children a little less. The rest is left for the requests of others that have no `extra`.
        """
        if self.used + amount <= self._plentiful and extra >= 0:
            return True
        capacity = self._capacity
        used = self.used + amount
        free = capacity + extra - used
        if not path or used <= (HELD_PER_FREE - 1) * min(free, capacity - used):
            return free >= 0
        self._apply_changes()
        if group_of(path) in LIMITED:
            is_modest = self._held.get(path, 0) + amount <= max(1, capacity // MODEST_PARTS)
            path = path[:-2]
            if not is_modest and (total := self._held.get(path[:1])):
                limit = min((HELD_PER_FREE - 1) * free, capacity * 3 // 4)
                if total + amount > limit:
                    return False
        for depth, branch in enumerate(branches(path)):
            held = self._held.get(branch)
            if held is None:
                break  # a newcomer may use the room that its siblings had to leave
            if held + amount > capacity * 3 // 4 + (capacity // 8 >> depth):
                return False
            free = min(free, HELD_PER_FREE * free - held - amount)
        return free >= 0

    def take(self, path: TenantPath, amount: int) -> None:
        """Charge `amount` to the tenant, whether or not it is allowed."""
        self.used += amount
        if change := self._changes.pop(path, 0) + amount:
            self._changes[path] = change

    def release(self, path: TenantPath, amount: int) -> None:
        """Undo `take`. Every request does this three times, so it saves the call of `take`."""
        self.used -= amount
        if change := self._changes.pop(path, 0) - amount:
            self._changes[path] = change

    def _apply_changes(self) -> None:
        while self._changes:
            path, change = self._changes.popitem()
            for branch in branches(path):
                if total := self._held.pop(branch, 0) + change:
                    self._held[branch] = total
