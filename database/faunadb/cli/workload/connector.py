"""The workloads' connection pool, which opens only a few connections at a time.

After a stall, hundreds of requests find no idle connection. If each began a TLS handshake, a
process that is short of CPU time would finish none before its timeout. The retries would begin them
all again, and a healthy cluster would stay unreachable.
"""

import asyncio
import ssl
from collections import defaultdict
from typing import Any

import aiohttp
from aiohttp.connector import Connection

HANDSHAKES_MAX = 4  # for each endpoint


class PacedConnector(aiohttp.TCPConnector):
    """A pool without a size limit. A request that has waited may find an idle connection."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(limit=0, ssl=tls or True)
        self._turns = defaultdict[object, asyncio.Semaphore](
            lambda: asyncio.Semaphore(HANDSHAKES_MAX)
        )
        self._failures: dict[object, Exception] = {}  # the latest of each endpoint

    async def connect(self, req: aiohttp.ClientRequest, *args: Any, **kwargs: Any) -> Connection:
        """Return a connection. A failure also ends the requests that are waiting for a turn."""
        endpoint = req.connection_key
        earlier = self._failures.get(endpoint)
        async with self._turns[endpoint]:
            if (latest := self._failures.get(endpoint)) is not None and latest is not earlier:
                raise latest.with_traceback(None)
            try:
                return await super().connect(req, *args, **kwargs)
            except OSError as error:  # including timeouts
                self._failures[endpoint] = error
                raise
