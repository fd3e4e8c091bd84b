"""Caches that are bounded in bytes, for entries whose size a client chooses.

A limit on the number of entries bounds nothing if one entry can take megabytes. The owner of a
cache therefore estimates the memory of each entry, and the estimate must not be too low.

Functions of client-supplied text use `memoized`. They share one cache, `MEMO`, which the process
sizes at startup (`server/process/memory.py`). It also sizes `CACHES`, which limits the sum of all
caches.

Note: nothing here is locked, and an entry added to one `SizedCache` can evict those of another. A
process must use them on one thread only.
"""

import string
import sys
from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import wraps
from typing import Any
from weakref import WeakSet

CACHE_BYTES_DEFAULT = 32 * 1024 * 1024
ENTRY_BYTES = 400  # the cache's own bookkeeping for one entry
SPARED_MAX = 32  # an eviction spares one entry for each 32 in the cache, but at most 32
KEPT_ENTRIES = 2  # that the sum never evicts; a query needs its schema and that of the root
_BYTES_PER_CHAR = 12  # up to three copies, with up to four bytes for each character
# A syntax node, its closures, and its description for the planner.
_BYTES_PER_TOKEN = 1460
_WORD_CHARS = (string.ascii_letters + string.digits + "_").encode()


class CacheTotal:
    """A limit on the sum of all caches. The largest one shrinks first."""

    def __init__(self) -> None:
        self.bytes_max = sys.maxsize
        self.caches = WeakSet["SizedCache[Any, Any]"]()
        self._added_bytes = 0  # since the last check

    @property
    def size_bytes(self) -> int:
        return sum(cache.size_bytes for cache in self.caches)

    def added(self, size_bytes: int) -> None:
        """Count a new entry, and enforce the limit whenever a 64th of it has been added."""
        self._added_bytes += size_bytes
        if self._added_bytes > self.bytes_max // 64:
            self._added_bytes = 0
            for cache in sorted(self.caches, key=lambda cache: -cache.size_bytes):
                if (excess_bytes := self.size_bytes - self.bytes_max) <= 0:
                    break
                cache.give_up(excess_bytes)


CACHES = CacheTotal()


class SizedCache[K: Hashable, V]:
    """A cache that evicts entries that were not used recently, beyond `bytes_max` or `entries_max`.

    If slightly more keys than fit are used in turn, the least recently used entry is always the
    next one needed, and evicting it would turn every lookup into a miss. A large cache therefore
    spares a few of its oldest entries at each eviction, so that its hit rate falls gradually.

    The newest entry is kept even if it alone exceeds `bytes_max`, because its user would otherwise
    rebuild it for every lookup. Values must not be None.
    """

    __slots__ = ("__weakref__", "_entries", "_entries_max", "_newest", "bytes_max", "size_bytes")

    def __init__(self, bytes_max: int, entries_max: int = sys.maxsize) -> None:
        self.bytes_max = bytes_max
        self._entries_max = entries_max
        self.size_bytes = 0
        self._entries: OrderedDict[K, tuple[V, int]] = OrderedDict()  # least recent first
        self._newest: tuple[V, int] | None = None  # the last entry, if `get` has put it there
        CACHES.caches.add(self)

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, key: K) -> V | None:
        entry = self._entries.get(key)
        if entry is None:
            return None
        if entry is not self._newest:  # Moving it would hash and compare the key again.
            self._entries.move_to_end(key)
            self._newest = entry
        return entry[0]

    def put(self, key: K, value: V, size_bytes: int) -> None:
        """Add or replace an entry. `size_bytes` covers the key and the value."""
        entries = self._entries
        if key in entries:
            self.pop(key)
        if not self._entries_max:
            return
        size_bytes += ENTRY_BYTES
        if self.size_bytes + size_bytes > self.bytes_max or len(entries) >= self._entries_max:
            self._spare_oldest()
            self._evict(self.bytes_max - size_bytes, self._entries_max - 1)
        entries[key] = (value, size_bytes)
        self._newest = None
        self.size_bytes += size_bytes
        CACHES.added(size_bytes)

    def pop(self, key: K) -> V | None:
        entry = self._entries.pop(key, None)
        if entry is None:
            return None
        self.size_bytes -= entry[1]
        self._newest = None
        return entry[0]

    def shrink(self, size_bytes: int) -> None:
        """Evict entries until at most `size_bytes` are in use."""
        self._evict(size_bytes, self._entries_max)

    def clear(self) -> None:
        self.shrink(0)

    def give_up(self, size_bytes: int) -> None:
        """Evict `size_bytes` for other caches, but keep the newest `KEPT_ENTRIES`."""
        self._spare_oldest()
        target_bytes = self.size_bytes - size_bytes
        while self.size_bytes > target_bytes and len(self._entries) > KEPT_ENTRIES:
            self.size_bytes -= self._entries.popitem(last=False)[1][1]

    def _spare_oldest(self) -> None:
        entries = self._entries
        self._newest = None
        for _ in range(min(SPARED_MAX, len(entries) // SPARED_MAX)):
            entries.move_to_end(next(iter(entries)))

    def _evict(self, size_bytes: int, count: int) -> None:
        entries = self._entries
        self._newest = None
        while entries and (self.size_bytes > size_bytes or len(entries) > count):
            self.size_bytes -= entries.popitem(last=False)[1][1]


class LookupTable[K: Hashable, V](dict[K, V]):
    """The results of `function`, for paths on which a lookup in a `SizedCache` is too slow.

    `table[key]` calls the function if necessary. Exceptions are not cached. The table is emptied
    when it exceeds `bytes_max`, so a miss must be cheap. `size_of` estimates a key and its result.
    """

    def __init__(
        self, function: Callable[[K], V], size_of: Callable[[K], int], bytes_max: int
    ) -> None:
        self._function = function
        self._size_of = size_of
        self._bytes_max = bytes_max
        self._size_bytes = 0

    def __missing__(self, key: K) -> V:
        result = self._function(key)
        size_bytes = ENTRY_BYTES + self._size_of(key)
        if self._size_bytes + size_bytes > self._bytes_max:
            self.clear()
        self[key] = result
        self._size_bytes += size_bytes
        return result

    def clear(self) -> None:
        super().clear()
        self._size_bytes = 0


@dataclass(slots=True)
class LookupCounts:
    """How often a cache had a usable entry, and how often it did not."""

    hits: int = 0
    misses: int = 0


MEMO: SizedCache[Hashable, Any] = SizedCache(CACHE_BYTES_DEFAULT)


def memoized[V, *Arguments](
    size_of: Callable[..., int],
) -> Callable[[Callable[[*Arguments], V]], Callable[[*Arguments], V]]:
    """Cache the results of a pure function in `MEMO`, except None and exceptions.

    `size_of` is called with the function's arguments, and returns the bytes that they and the
    result take.
    """

    def decorate(function: Callable[[*Arguments], V]) -> Callable[[*Arguments], V]:
        @wraps(function)
        def lookup(*arguments: *Arguments) -> V:
            key = function, arguments
            result: V | None = MEMO.get(key)
            if result is None:
                result = function(*arguments)
                if result is not None:
                    MEMO.put(key, result, size_of(*arguments))
            return result

        return lookup

    return decorate


def text_bytes(*texts: str | None) -> int:
    """Estimate the memory of some strings and of a result that is made of their parts."""
    return sum([128 + _BYTES_PER_CHAR * len(text or "") for text in texts])


def code_bytes(text: str) -> int:
    """Estimate the memory of FQL text together with its syntax tree or compiled form."""
    code = text.encode("ascii", "ignore")  # Other characters occur only in strings and comments.
    separators = len(code.replace(b"  ", b" ").translate(None, _WORD_CHARS))
    return text_bytes(text) + _BYTES_PER_TOKEN * (2 + separators)
