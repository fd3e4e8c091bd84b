"""The fair sharing of concurrent calls between namespaces."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from weakref import WeakValueDictionary


class CallSlots:
    """A limit on concurrent calls, for which one namespace has at most `share` calls in line.

    A namespace with many slow calls therefore delays another's call by one timeout.
    """

    def __init__(self, total: int, share: int) -> None:
        self._total = asyncio.Semaphore(total)
        self._share = share
        self._shares: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    @asynccontextmanager
    async def hold(self, namespace: str) -> AsyncIterator[None]:
        """Wait for a slot, and keep it for the duration of the block."""
        async with self._shares.setdefault(namespace, asyncio.Semaphore(self._share)), self._total:
            yield
