"""HTTP/1.1 proxies that inject faults between a client and the members of a cluster."""

import contextlib
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import BinaryIO, Literal

from support.process.cluster import MemberProcess

FaultKind = Literal[
    "observe",  # The member responds, and the client receives that after `Fault.then`.
    "lose_request",  # The connection closes before the member receives the request.
    "lose_response",  # The member responds, but the connection closes instead.
    "withhold_response",  # The member responds, but then appears frozen until the next fault.
    "delay_response",  # The member responds, and the client receives that after `DELAY_S`.
    "status_429",  # The request is refused before it reaches the member.
    "wrong_passwords",  # The same, as for a credential that is refused for a minute.
    "status_503",  # The member responds, but the client receives this status.
    "cancelled_in_doubt",  # The same, with the code of a cancelled query.
    "wrong_passwords_in_doubt",  # The same, with the code and the delay of `wrong_passwords`.
]
DELAY_S = 3.5  # longer than a client needs to leave a frozen member
_WRONG_PASSWORDS = "too_many_wrong_passwords", "retry-after: 60\r\n"
# The code and the further headers of the responses with status 429, and of those with status 503.
_REFUSALS = {"status_429": ("limit_exceeded", ""), "wrong_passwords": _WRONG_PASSWORDS}
_REPLACEMENTS = {
    "status_503": ("time_out", ""),
    "cancelled_in_doubt": ("query_cancelled", ""),
    "wrong_passwords_in_doubt": _WRONG_PASSWORDS,
}
_CONTENT_LENGTH = re.compile(rb"^content-length: *(\d+)", re.IGNORECASE | re.MULTILINE)


@dataclass
class Fault:
    """A fault for the next `times` requests to `path`. `then` runs once the member responds."""

    kind: FaultKind
    path: str
    times: float
    then: Callable[[], None] = lambda: None
    frozen: MemberProcess | None = None  # the member whose response was withheld


class Proxies:
    """One proxy for each member. They share the current `fault`."""

    def __init__(self, members: Sequence[MemberProcess]) -> None:
        self.fault: Fault | None = None
        self.subscribed: MemberProcess | None = None  # received the latest stream or live request
        self.refusals = 0  # the responses with status 429 that members have sent
        self._lock = threading.Lock()
        self._links: list[_Link] = []
        self._listeners = [socket.create_server(("127.0.0.1", 0)) for _ in members]
        self.endpoints = [f"http://127.0.0.1:{each.getsockname()[1]}" for each in self._listeners]
        for listener, member in zip(self._listeners, members, strict=True):
            threading.Thread(target=self._accept, args=(listener, member), daemon=True).start()

    def cut(self) -> None:
        """Close all open connections."""
        with self._lock:
            links, self._links = self._links, []
        for link in links:
            link.cut()

    def silence(self) -> None:
        """Discard all further data from the members on the connections of subscriptions."""
        with self._lock:
            for link in self._links:
                link.is_silent |= link.is_subscription

    def close(self) -> None:
        for listener in self._listeners:
            _shut_down(listener)
        self.cut()

    def take_fault(self, path: str) -> Fault | None:
        """Return the fault for a request, and count it."""
        with self._lock:
            fault = self.fault
            if fault is None or fault.path != path or not fault.times:
                return None
            fault.times -= 1
            return fault

    def _accept(self, listener: socket.socket, member: MemberProcess) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                link = _Link(self, listener.accept()[0], member)
                with self._lock:
                    self._links.append(link)
                threading.Thread(target=link.run, daemon=True).start()


class _Link:
    """A connection of a client, and the corresponding connection to the member."""

    def __init__(self, proxies: Proxies, client: socket.socket, member: MemberProcess) -> None:
        self._proxies, self._client, self._member = proxies, client, member
        self._upstream = socket.socket()
        self._fault: Fault | None = None  # of the current request
        self.is_silent = self.is_subscription = False
        for each in (client, self._upstream):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def cut(self) -> None:
        _shut_down(self._client)
        _shut_down(self._upstream)

    def run(self) -> None:
        address = self._member.address
        responses = threading.Thread(target=self._forward_responses, daemon=True)
        with self._client, self._upstream, self._client.makefile("rb") as requests:
            with contextlib.suppress(OSError):
                self._upstream.connect((address.host, address.client_port))
                responses.start()
                self._forward_requests(requests)
            self.cut()
            if responses.is_alive():
                responses.join()

    def _forward_requests(self, requests: BinaryIO) -> None:
        for path, request in _read_requests(requests):
            current = self._proxies.fault
            if current is not None and current.frozen is self._member:
                continue
            self._fault = self._proxies.take_fault(path)
            kind = self._fault and self._fault.kind
            if kind == "lose_request":
                return
            if kind in _REFUSALS:
                self._client.sendall(_error_response(429, *_REFUSALS[kind]))
                return
            if path in ("/stream/1", "/live/1"):
                self.is_subscription, self._proxies.subscribed = True, self._member
            self._upstream.sendall(request)

    def _forward_responses(self) -> None:
        with contextlib.suppress(OSError):
            while data := self._upstream.recv(65536):
                self._proxies.refusals += data.startswith(b"HTTP/1.1 429")
                fault, self._fault = self._fault, None
                if fault is not None:
                    fault.then()
                    if fault.kind in _REPLACEMENTS:
                        self._client.sendall(_error_response(503, *_REPLACEMENTS[fault.kind]))
                    if fault.kind == "delay_response":
                        time.sleep(DELAY_S)
                    elif fault.kind == "withhold_response":
                        self.is_silent, fault.frozen = True, self._member
                    elif fault.kind != "observe":
                        break
                if not self.is_silent:
                    self._client.sendall(data)
        self.cut()


def _read_requests(file: BinaryIO) -> Iterator[tuple[str, bytes]]:
    """Yield the path and the bytes of each request."""
    head = b""
    for line in file:
        head += line
        if line == b"\r\n":
            length = _CONTENT_LENGTH.search(head)
            yield head.split()[1].decode(), head + file.read(int(length[1]) if length else 0)
            head = b""


def _error_response(status: int, code: str, more_headers: str) -> bytes:
    body = f'{{"error":{{"code":"{code}","message":"An injected fault."}}}}'
    headers = f"content-type: application/json\r\ncontent-length: {len(body)}\r\nconnection: close"
    return f"HTTP/1.1 {status} Error\r\n{more_headers}{headers}\r\n\r\n{body}".encode()


def _shut_down(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
