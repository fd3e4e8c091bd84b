"""A scriptable HTTP server that stands in for a cluster member in the Python client's tests."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]
CLUSTER_ID = "ab" * 16


@dataclass(frozen=True)
class Lines:
    """A streamed response. It breaks off after its messages, unless it `stays_open`."""

    messages: list[Json]
    stays_open: bool = False


Response = tuple[int, Json] | Lines | None  # None closes the connection without a response


class FakeMember:
    """A member on a loopback port that records each query in `requests`.

    Each query consumes the next entry of `script`. When the script is empty, queries succeed and
    return `data`.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.script: list[Response | Callable[[], Response]] = []
        self.data: Any = None
        self.requests: list[tuple[dict[str, str], Json]] = []
        self.discovery_requests = 0
        self.peers: list[FakeMember] = [self]
        self.cluster_id = CLUSTER_ID
        self.ahead_s = 0.0  # how far the member's clock is ahead of the local one
        self.leader: str | None = name
        self.role = "voter"
        self.hang = threading.Event()  # while set, requests receive no response
        self.released = threading.Event()
        self.sockets: set[socket.socket] = set()
        self.peak_connections = 0
        self.ended_responses = 0  # those of `Lines`
        self._lock = threading.Lock()
        self._server = self._listen(0)
        self.port = self._server.server_address[1]

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def down(self) -> None:
        """Refuse new connections and close the open ones."""
        self._server.shutdown()
        self._server.server_close()
        for sock in list(self.sockets):
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def up(self) -> None:
        self._server = self._listen(self.port)

    def stop(self) -> None:
        self.released.set()
        self.down()

    def request_ids(self) -> list[str]:
        return [headers["x-fauna-request-id"] for headers, _ in self.requests]

    def cluster(self) -> Json:
        return {
            "cluster_id": self.cluster_id,
            "voters": sum(member.role == "voter" for member in self.peers),
            "learners": sum(member.role == "learner" for member in self.peers),
            "members": [
                {
                    "id": number,
                    "name": member.name,
                    "endpoint": member.url,
                    "role": member.role,
                    "leader": member.name == self.leader,
                }
                for number, member in enumerate(self.peers, 1)
            ],
            "time_us": int((time.time() + self.ahead_s) * 1e6),
        }

    def handle_query(self, headers: dict[str, str], body: Json) -> Response:
        with self._lock:
            self.requests.append((headers, body))
            scripted = self.script.pop(0) if self.script else ok(self.data)
        return scripted() if callable(scripted) else scripted

    def _listen(self, port: int) -> ThreadingHTTPServer:
        server = _Server(("127.0.0.1", port), partial(_Handler, self))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        return server


class _Handler(BaseHTTPRequestHandler):
    """One connection to a `FakeMember`."""

    protocol_version = "HTTP/1.1"
    wbufsize = -1  # send each response in one packet

    def __init__(self, member: FakeMember, *arguments: Any) -> None:
        self._member = member  # first, because the base class handles the requests at once
        super().__init__(*arguments)

    def setup(self) -> None:
        super().setup()
        self._member.sockets.add(self.connection)
        self._member.peak_connections = max(
            self._member.peak_connections, len(self._member.sockets)
        )

    def finish(self) -> None:
        self._member.sockets.discard(self.connection)
        with contextlib.suppress(OSError):
            super().finish()

    def do_GET(self) -> None:
        if self.path.startswith("/ping"):
            self._reply((200, {}))
            return
        self._member.discovery_requests += 1
        self._reply((200, self._member.cluster()) if self._is_allowed() else unauthorized())

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        headers = {name.lower(): value for name, value in self.headers.items()}
        reply = self._member.handle_query(headers, body) if self._is_allowed() else unauthorized()
        self._reply(reply)

    def _is_allowed(self) -> bool:
        return self.headers["authorization"] in ("Bearer secret", "Bearer ada", "Bearer eve")

    def _reply(self, reply: Response) -> None:
        if self._member.hang.is_set():
            self._member.released.wait(30)
            reply = None
        if reply is None:
            self.close_connection = True
            return
        if isinstance(reply, Lines):
            self._stream(reply)
            return
        content = json.dumps(reply[1]).encode()
        self.send_response(reply[0])
        self.send_header("set-cookie", "user=last; Path=/")  # as a proxy may
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(content)

    def _stream(self, lines: Lines) -> None:
        self.close_connection = True
        self.send_response(200)
        self.send_header("transfer-encoding", "chunked")
        self.end_headers()
        with contextlib.suppress(OSError):
            for message in lines.messages:
                line = json.dumps(message).encode() + b"\r\n"
                self.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))
            self.wfile.flush()
            if lines.stays_open:
                self.rfile.read()
        self._member.ended_responses += 1

    def log_message(self, *_: Any) -> None:
        """Suppress the access log."""


class _Server(ThreadingHTTPServer):
    daemon_threads = True
    request_queue_size = 64

    def handle_error(self, *_: Any) -> None:
        """Ignore connection errors, which the tests cause on purpose."""


def ok(data: Any, txn_ts: int = 1_700_000_000_000_000, write_ops: int = 0) -> tuple[int, Json]:
    stats = {"write_ops": write_ops}
    return 200, {"data": data, "summary": "", "txn_ts": txn_ts, "stats": stats}


def error(status: int, code: str, message: str = "no", **more: Any) -> tuple[int, Json]:
    return status, {"error": {"code": code, "message": message, **more}, "summary": "error summary"}


def unauthorized() -> tuple[int, Json]:
    return error(401, "unauthorized", "Access token required")


@contextlib.contextmanager
def members(count: int) -> Iterator[list[FakeMember]]:
    """Run a cluster of `count` fake members, with the first as the leader."""
    started = [FakeMember(f"orders-{number}") for number in range(1, count + 1)]
    for member in started:
        member.peers, member.leader = started, "orders-1"
    try:
        yield started
    finally:
        for member in started:
            member.stop()
