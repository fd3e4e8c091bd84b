"""The Kubernetes objects that idle FaunaDatabases share, so that each is read once for all of them.

Invariant: a cached object is only used to conclude that there is nothing to do. Every write is
based on fresh reads. Callers must not modify the objects.
"""

import time
from collections.abc import Awaitable, Callable, Hashable, Sequence
from functools import partial
from typing import NamedTuple, cast

import msgspec

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.model.objects import Labels, Object
from fauna_operator.runtime.change_tracker import ChangeTracker

WATCHED_AGE_S_MAX = 900.0
# No watch reports these. The tenants controller enforces a withdrawal with its own reads.
KEY_SECRETS_AGE_S_MAX = 60.0
NAMESPACE_AGE_S_MAX = 300.0
CACHED_BYTES_MAX = 4 * 1024 * 1024  # as JSON


class _Entry(NamedTuple):
    result: object
    changes: int  # the `ChangeTracker.kind_count` before the read
    expires_s: float
    size_bytes: int


class ReadCache:
    """Keeps each result until it expires, or an object of its kind and namespace changes."""

    def __init__(
        self,
        kube: KubernetesReader,
        changes: ChangeTracker,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._kube = kube
        self._changes = changes
        self._clock = clock
        self._entries: dict[Hashable, _Entry] = {}  # oldest first
        self._size_bytes = 0

    async def get(self, kind: str, namespace: str, name: str) -> Object | None:
        """See `KubernetesReader.get`. A user's ConfigMaps and Secrets are always read again."""
        key = kind, namespace, name
        read = partial(self._kube.get, *key)
        if kind == "Namespace":
            return await self._cached(key, read, NAMESPACE_AGE_S_MAX)
        if self._changes.is_known(key):
            return await self._cached(key, read, WATCHED_AGE_S_MAX)
        return await read()

    async def find(self, kind: str, namespace: str, labels: Labels) -> Sequence[Object]:
        """See `KubernetesReader.find`. Except for Secrets, the objects must be watched."""
        key = kind, namespace, frozenset(labels.items())
        age_s_max = KEY_SECRETS_AGE_S_MAX if kind == "Secret" else WATCHED_AGE_S_MAX
        return await self._cached(key, partial(self._kube.find, kind, namespace, labels), age_s_max)

    async def _cached[T](
        self, key: tuple[str, str, Hashable], read: Callable[[], Awaitable[T]], age_s_max: float
    ) -> T:
        changes = self._changes.kind_count(*key[:2])
        now_s = self._clock()
        entry = self._entries.get(key)
        if entry is not None and entry.changes == changes and now_s < entry.expires_s:
            return cast(T, entry.result)
        result = await read()
        self._remove(key)
        size_bytes = len(msgspec.json.encode([key, result]))
        if changes is not None and size_bytes <= CACHED_BYTES_MAX // 2:
            self._entries[key] = _Entry(result, changes, now_s + age_s_max, size_bytes)
            self._size_bytes += size_bytes
        while self._size_bytes > CACHED_BYTES_MAX:
            self._remove(next(iter(self._entries)))
        return result

    def _remove(self, key: Hashable) -> None:
        if (entry := self._entries.pop(key, None)) is not None:
            self._size_bytes -= entry.size_bytes
