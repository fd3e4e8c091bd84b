"""Low-level HTTP/1.1 and HTTP/2 clients for tests of the client port."""

import contextlib
import socket
import time
from collections.abc import Callable, Iterator

import h2.config
import h2.connection
import h2.events
import h2.settings
import httpx

from support.http_server import ServerThread, query_body

HANG_S = 10.0


@contextlib.contextmanager
def connected(server: ServerThread, receive_bytes: int | None = None) -> Iterator[socket.socket]:
    """Yield a client socket whose receive buffer has the given size.

    A buffer that shrinks after the handshake drops the server's acknowledgements and stalls TCP.
    """
    with socket.socket() as sock:
        if receive_bytes is not None:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_bytes)
        sock.settimeout(HANG_S)
        sock.connect(("127.0.0.1", server.port))
        yield sock


def until_closed(sock: socket.socket) -> bytes:
    received = b""
    with contextlib.suppress(ConnectionResetError):
        while chunk := sock.recv(65536):
            received += chunk
    return received


def http1_query(text: str = "1", extra: bytes = b"") -> bytes:
    body = query_body(text)
    return (
        b"POST /query/1 HTTP/1.1\r\nhost: x\r\nauthorization: Bearer secret\r\n%s"
        b"content-length: %d\r\n\r\n%s"
    ) % (extra, len(body), body)


def http1_head(length: int, secret: str = "secret", extra: bytes = b"") -> bytes:
    head = b"POST /query/1 HTTP/1.1\r\nauthorization: Bearer %s\r\n%scontent-length: %d\r\n\r\n"
    return head % (secret.encode(), extra, length)


def assert_still_serving(server: ServerThread) -> None:
    with httpx.Client() as client:
        assert 200 == client.get(f"{server.url}/ping", timeout=HANG_S).status_code


class H2Client:
    """A low-level HTTP/2 client, for behaviour that httpx cannot produce."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        self.events: list[h2.events.Event] = []

    def begin(self, window: int | None = None) -> None:
        if window is not None:
            code = h2.settings.SettingCodes.INITIAL_WINDOW_SIZE
            self.h2.local_settings = h2.settings.Settings(
                client=True, initial_values={code: window}
            )
        self.h2.initiate_connection()
        self.flush()

    def flush(self) -> None:
        self.sock.sendall(self.h2.data_to_send())

    def send_query(self, text: str = "1") -> int:
        stream = self.h2.get_next_available_stream_id()
        headers = [
            (":method", "POST"),
            (":path", "/query/1"),
            (":scheme", "http"),
            (":authority", "x"),
            ("authorization", "Bearer secret"),
        ]
        self.h2.send_headers(stream, headers)
        self.h2.send_data(stream, query_body(text), end_stream=True)
        return int(stream)

    def receive(self) -> list[h2.events.Event]:
        data = self.sock.recv(65536)
        events = self.h2.receive_data(data) if data else []
        self.events += events
        return events

    def receive_until(self, kind: type[h2.events.Event], count: int = 1) -> None:
        deadline = time.monotonic() + HANG_S
        while sum(isinstance(event, kind) for event in self.events) < count:
            assert time.monotonic() < deadline
            self.receive()
            with contextlib.suppress(
                ConnectionError
            ):  # the server may close right after its last frame
                self.flush()


def wait_until(condition: Callable[[], object], limit_s: float = 20.0) -> None:
    deadline = time.monotonic() + limit_s
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for the condition"
        time.sleep(0.005)
