"""A minimal Kubernetes API client that uses only the standard library.

It sends JSON over HTTPS and authenticates with the client certificate or token of a self-contained
JSON kubeconfig. A response with status 400 or higher raises `Refused` with the server's message.
"""

import base64
import contextlib
import http.client
import json
import ssl
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from devcluster.failures import Unavailable

REQUEST_TIMEOUT_S = 30.0
Json = dict[str, Any]


class Refused(Exception):
    """An error response from the API server, with its HTTP status code."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status


class Response(NamedTuple):
    """A complete HTTP response."""

    status: int
    content_type: str
    content: bytes


class _IdleConnections(list[http.client.HTTPSConnection]):
    """Connections that are kept for later requests. Threads can share the list."""

    def __del__(self) -> None:
        for connection in self:
            connection.close()


@dataclass(frozen=True, slots=True)
class Api:
    """The address of an API server and the credentials for it."""

    host: str
    port: int
    context: ssl.SSLContext
    authorization: Mapping[str, str] = field(default_factory=dict)  # the header, for a token
    _idle: _IdleConnections = field(default_factory=_IdleConnections, init=False, compare=False)

    @classmethod
    def of(cls, kubeconfig: Mapping[str, Any]) -> Api:
        """Create a client from the first cluster and user of a kubeconfig.

        Raises `Unavailable` if the kubeconfig has neither a token nor a client certificate, for
        example because it uses a credential plugin.
        """
        cluster = kubeconfig["clusters"][0]["cluster"]
        user = kubeconfig["users"][0]["user"]
        address = urlsplit(cluster["server"])
        assert address.hostname
        ca_pem = base64.b64decode(cluster.get("certificate-authority-data", "")).decode()
        context = ssl.create_default_context(cadata=ca_pem or None)
        port = address.port or 443
        if token := user.get("token"):
            return cls(address.hostname, port, context, {"Authorization": f"Bearer {token}"})
        if "client-certificate-data" not in user:
            raise Unavailable(
                "This kubeconfig holds neither a certificate nor a token. Run"
                " `kubectl create token` for a cluster-admin service account and add that token."
            )
        with tempfile.TemporaryDirectory() as folder:  # `ssl` loads certificates only from files
            for name in ("client-certificate-data", "client-key-data"):
                Path(folder, name).write_bytes(base64.b64decode(user[name]))
            context.load_cert_chain(
                Path(folder, "client-certificate-data"), Path(folder, "client-key-data")
            )
        return cls(address.hostname, port, context)

    @classmethod
    def from_file(cls, path: Path) -> Api:
        return cls.of(json.loads(path.read_text()))

    def text(self, path: str) -> str:
        """GET a path and return the response body as text."""
        return self._send("GET", path).decode()

    def get(self, path: str) -> Json:
        return self._json("GET", path)

    def items(self, path: str) -> list[Json]:
        """GET a list and return its items."""
        found: list[Json] = self.get(path)["items"]
        return found

    def await_change(self, path: str, version: str, seconds_max: int) -> None:
        """Wait until a list changes after the resource version `version`, or for `seconds_max`."""
        url = f"{path}?watch=1&resourceVersion={version}&timeoutSeconds={seconds_max}"
        with contextlib.closing(self.connect()) as connection:
            connection.request("GET", url, None, dict(self.authorization))
            response = connection.getresponse()
            _check_status(response.status, response.readline())

    def create(self, path: str, body: Json) -> Json:
        return self._json("POST", path, body)

    def merge(self, path: str, body: Json) -> Json:
        """Apply a JSON merge patch."""
        return self._json("PATCH", path, body, "application/merge-patch+json")

    def apply(self, path: str, body: Json, manager: str) -> Json:
        """Apply an object with server-side apply, overriding other field managers."""
        url = f"{path}?fieldManager={manager}&force=true"
        return self._json("PATCH", url, body, "application/apply-patch+yaml")

    def delete(self, path: str, body: Json | None = None) -> Json:
        return self._json("DELETE", path, body)

    def connect(self, timeout_s: float = REQUEST_TIMEOUT_S) -> http.client.HTTPSConnection:
        """Return a new connection, which the caller closes."""
        return http.client.HTTPSConnection(
            self.host, self.port, context=self.context, timeout=timeout_s
        )

    def request(
        self, method: str, path: str, payload: bytes | None, headers: Mapping[str, str]
    ) -> Response:
        """Send a request with the credentials, and return the response, whatever its status.

        Reads reuse a connection, because tests poll, and a TLS handshake takes more CPU time than a
        read. Writes do not, because they cannot be repeated if the server has closed it.
        """
        headers = {**headers, **self.authorization}
        if method != "GET":
            with contextlib.closing(self.connect()) as connection:
                return _exchange(connection, method, path, payload, headers)
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = self.connect()
        is_reused = connection.sock is not None
        try:
            try:
                return _exchange(connection, method, path, payload, headers)
            except ConnectionError, ssl.SSLError:
                if not is_reused:
                    raise
            return _exchange(connection, method, path, payload, headers)
        finally:
            self._idle.append(connection)

    def _json(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        content_type: str = "application/json",
    ) -> Json:
        content: Json = json.loads(self._send(method, path, body, content_type))
        return content

    def _send(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        content_type: str = "application/json",
    ) -> bytes:
        payload = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": content_type} if payload else {}
        response = self.request(method, path, payload, headers)
        _check_status(response.status, response.content)
        return response.content


def _exchange(
    connection: http.client.HTTPSConnection,
    method: str,
    path: str,
    payload: bytes | None,
    headers: Mapping[str, str],
) -> Response:
    """Send one request. After a failure, the connection is closed, and its next use reopens it."""
    try:
        connection.request(method, path, payload, dict(headers))
        response = connection.getresponse()
        return Response(response.status, response.headers.get("Content-Type", ""), response.read())
    except BaseException:
        connection.close()
        raise


def _check_status(status: int, content: bytes) -> None:
    if status >= http.client.BAD_REQUEST:
        raise Refused(status, _message(content))


def _message(content: bytes) -> str:
    try:
        return str(json.loads(content)["message"])
    except ValueError, KeyError, TypeError:
        return content.decode(errors="replace")[:500]
