"""A local port that leads to a cluster's client API, and that outlives the member behind it.

`kubectl port-forward` is tied to one pod. The tunnel listens on a port of its own, and replaces the
port forward whenever a new connection cannot reach a member through it.

The local port speaks plain HTTP on 127.0.0.1. The tunnel adds TLS and verifies the member with the
cluster's certificate, so a browser need not trust the cluster's private CA. It adds no credentials.
"""

import asyncio
import contextlib
import socket
import ssl
import threading
from collections.abc import Callable, Iterator

from fauna_plugin.kubectl import Kubectl, Refused
from fauna_plugin.member_client import CLIENT_PORT

CONNECT_TIMEOUT_S = 10.0
RECONNECT_TIMEOUT_S = 30.0  # then the client's connection is closed, and the next one tries again
RETRY_S = 0.5
CHUNK_BYTES = 256 * 1024
_PING = b"GET /ping?scope=node HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n"
_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@contextlib.contextmanager
def tunnel(
    kubectl: Kubectl,
    name: str,
    tls: ssl.SSLContext | None,
    report: Callable[[str], None],
    port: int = 0,
    *,
    server_name: str | None = None,
) -> Iterator[int]:
    """Yield a local port that leads to the Service `name`. A `port` of 0 selects a free one.

    `report` is called, on another thread, with a message when the cluster is lost or found again.
    `server_name` is sent in the TLS handshake.
    Raises `Refused` if the port is in use or the first port forward cannot be started.
    """
    try:
        listener = socket.create_server(("127.0.0.1", port))
    except OSError as error:
        raise Refused(f"cannot listen on port {port}: {error.strerror}") from None
    with listener, contextlib.closing(_Relay(kubectl, name, tls, report, server_name)) as relay:
        relay.restart_forward()
        loop, stopped = asyncio.new_event_loop(), asyncio.Event()
        local_port = listener.getsockname()[1]

        def serve() -> None:
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(relay.serve(listener, stopped))

        thread = threading.Thread(target=serve, name="tunnel", daemon=True)
        thread.start()
        try:
            yield local_port
        finally:
            loop.call_soon_threadsafe(stopped.set)
            thread.join()


class _Relay:
    def __init__(
        self,
        kubectl: Kubectl,
        name: str,
        tls: ssl.SSLContext | None,
        report: Callable[[str], None],
        server_name: str | None,
    ) -> None:
        self._kubectl = kubectl
        self._name = name
        self._tls = tls
        self._report = report
        self._server_name = server_name
        self._forward = contextlib.ExitStack()
        self._port = 0  # of the port forward; 0 if there is none
        self._connecting = asyncio.Lock()
        self._is_lost = False

    def restart_forward(self) -> None:
        """Replace the port forward. This blocks, and raises `Refused`."""
        self.close()
        forward = self._kubectl.forward(f"service/{self._name}", CLIENT_PORT)
        self._port = self._forward.enter_context(forward)

    def close(self) -> None:
        self._port = 0
        self._forward.close()

    async def serve(self, listener: socket.socket, stopped: asyncio.Event) -> None:
        """Relay the connections of `listener` until `stopped` is set."""
        tasks: set[asyncio.Task[None]] = set()
        async with asyncio.TaskGroup() as group:

            def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                if stopped.is_set():
                    writer.close()
                    return
                task = group.create_task(self._relay(reader, writer))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
                task.add_done_callback(lambda _: writer.close())

            server = await asyncio.start_server(accept, sock=listener)
            await stopped.wait()
            server.close()
            for task in tasks:
                task.cancel()

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Copy in both directions until either side closes."""
        if (member := await self._connect()) is None:
            return
        try:
            async with asyncio.TaskGroup() as group:
                requests = group.create_task(_copy(reader, member[1]))
                responses = group.create_task(_copy(member[0], writer))
                requests.add_done_callback(lambda _: responses.cancel())
                responses.add_done_callback(lambda _: requests.cancel())
        finally:
            member[1].transport.abort()

    async def _connect(self) -> _Streams | None:
        """Connect to a member, through a new port forward if necessary. None if that fails."""
        clock = asyncio.get_running_loop().time
        deadline_s = clock() + RECONNECT_TIMEOUT_S
        async with self._connecting:
            while clock() < deadline_s:
                try:
                    if not self._port:
                        await asyncio.to_thread(self.restart_forward)
                    async with asyncio.timeout(CONNECT_TIMEOUT_S):
                        streams = await self._open()
                except ssl.SSLCertVerificationError as error:
                    self._report(
                        f"Cannot verify the certificate of {self._name}: {error.verify_message}. "
                        "If its CA has been rotated, run the command again."
                    )
                    return None
                except (OSError, Refused) as error:
                    self._port = 0
                    reason = f" ({error})" if isinstance(error, Refused) else ""
                    self._set_lost(f"Lost the connection to {self._name}{reason}; reconnecting.")
                    await asyncio.sleep(RETRY_S)
                else:
                    self._set_lost("")
                    return streams
        return None

    def _set_lost(self, message: str) -> None:
        if bool(message) != self._is_lost:
            self._is_lost = bool(message)
            self._report(message or f"Reconnected to {self._name}.")

    async def _open(self) -> _Streams:
        """Raise OSError unless a member responds. kubectl accepts connections even without one."""
        if self._tls is None:  # otherwise the handshake is the test
            reader, writer = await asyncio.open_connection("127.0.0.1", self._port)
            with contextlib.closing(writer):
                writer.write(_PING)
                if not await reader.read():
                    raise ConnectionResetError
        name = self._server_name if self._tls else None
        return await asyncio.open_connection(
            "127.0.0.1", self._port, ssl=self._tls, server_hostname=name
        )


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while chunk := await reader.read(CHUNK_BYTES):
            writer.write(chunk)
            await writer.drain()
