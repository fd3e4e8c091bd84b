"""The state hashes at recent `HashPoint` entries, which members compare to detect divergence."""

from faunadb.raft.entries import Index

HASHES_KEPT_MAX = 64


class RecentHashes:
    """The last `HASHES_KEPT_MAX` state hashes that this member has computed, by log index."""

    def __init__(self) -> None:
        self._by_index: dict[Index, bytes] = {}
        self._new: list[tuple[Index, bytes]] = []

    def add(self, index: Index, state_hash: bytes) -> None:
        self._by_index[index] = state_hash
        self._new.append((index, state_hash))
        if len(self._by_index) > HASHES_KEPT_MAX:
            del self._by_index[next(iter(self._by_index))]

    def take_new(self) -> list[tuple[Index, bytes]]:
        """Return the (index, state hash) pairs added since the last call."""
        new, self._new = self._new, []
        return new

    def at(self, index: Index) -> bytes | None:
        """Return the hash at `index`, or None if that entry is not stored yet or is too old."""
        return self._by_index.get(index)
