"""A TCP proxy in front of member processes, which behaves like a Service with kube-proxy."""

import asyncio
import contextlib
import random
import threading
from collections.abc import Iterator

from support.process.cluster import MemberProcess, wait_until


class Service:
    """Sends each new connection to a random one of `targets`, and keeps the old connections."""

    def __init__(self, target: MemberProcess) -> None:
        self.targets = [target]
        self.port = 0
        self.connections_total = 0
        self.busy: set[int] = set()  # the IDs of the members that have sent a response
        self.stopped = threading.Event()

    async def run(self) -> None:
        server = await asyncio.start_server(self._connect, "127.0.0.1", 0)
        self.port = server.sockets[0].getsockname()[1]
        await asyncio.to_thread(self.stopped.wait)
        server.close()

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        address = random.choice(self.targets).address
        self.connections_total += 1

        async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError), contextlib.closing(sink):
                while data := await source.read(65536):
                    sink.write(data)
                    if sink is writer:
                        self.busy.add(address.id)

        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
            responses, requests = await asyncio.open_connection(address.host, address.client_port)
            await asyncio.gather(copy(reader, requests), copy(responses, writer))


@contextlib.contextmanager
def service(target: MemberProcess) -> Iterator[Service]:
    proxy = Service(target)
    thread = threading.Thread(target=lambda: asyncio.run(proxy.run()))
    thread.start()
    try:
        wait_until(lambda: proxy.port, "the proxy")
        yield proxy
    finally:
        proxy.stopped.set()
        thread.join()
