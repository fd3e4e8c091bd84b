"""The client for a member's client API: FQL queries and the schema endpoints.

The FaunaDatabase controller uses it with the root secret. Values always travel as query arguments,
never as FQL text.
"""

import ssl
from collections.abc import Mapping
from functools import lru_cache
from http import HTTPStatus
from typing import Any

import msgspec

from fauna_operator.clients.admin_api import AdminSession, bracketed, decode
from fauna_operator.errors import Refused, Stale, Unreachable
from fauna_operator.model.certificates import MEMBER_SERVER_NAME
from fauna_operator.model.limits import truncated
from fauna_operator.model.names import CLIENT_PORT

TIMEOUT_S = 30.0  # a schema change runs in a worker process, which may have to start first
RESPONSE_BYTES_MAX = 2 * 1024 * 1024  # a tenant controls the size, and decoding multiplies it
QUERY_PATH = "/query/1"
BOUNDARY = "fauna-operator-5f0c6b1de2a94c47"


class Connection(msgspec.Struct, frozen=True):
    """The address of a member and the credentials for it.

    `trusted_pem` is "" for plain HTTP. Otherwise it is the CA certificate, and the member's
    certificate must carry `host`. If `host` is "" or `MEMBER_SERVER_NAME`, no name is verified, and
    `trusted_pem` may hold the server's certificate itself. See `member_trust.py`.

    If `parent` is set, the connection reaches only the databases below that top-level database.
    """

    ip: str
    root_secret: str
    trusted_pem: str = ""
    host: str = ""
    port: int = CLIENT_PORT
    parent: str = ""

    def __repr__(self) -> str:
        return f"Connection({self.ip}:{self.port})"  # keeps the secret out of logs


class DatabaseClient:
    """Sends requests as an administrator of one database.

    Its path starts at the connection's `parent`, or at the root, and "" is that database itself.

    Every method raises `Refused` if the member rejects the request, `Stale` if the schema version
    has changed, and `Unreachable` if the outcome is unknown.
    """

    def __init__(self, session: AdminSession, namespace: str = "") -> None:
        self._session = session
        self._namespace = namespace

    async def query(
        self, connection: Connection, database: str, fql: str, **arguments: object
    ) -> dict[str, Any]:
        """Run a query and return the response, whose `data` is in the simple format."""
        body = msgspec.json.encode({"query": fql, "arguments": arguments})
        headers = {
            "Content-Type": "application/json",
            "X-Format": "simple",
            "X-Typecheck": "false",
            "X-Query-Timeout-Ms": str(int(TIMEOUT_S * 1000)),
        }
        return await self._call(connection, database, QUERY_PATH, headers, body)

    async def get_schema(self, connection: Connection, database: str, path: str) -> dict[str, Any]:
        """Read a schema endpoint. `path` is relative to `/schema/1/`."""
        return await self._call(connection, database, f"/schema/1/{path}", {}, None)

    async def post_schema(
        self, connection: Connection, database: str, path: str, files: Mapping[str, str]
    ) -> dict[str, Any]:
        """Send files, keyed by ConfigMap key, to a schema endpoint."""
        parts = [
            f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{text}\r\n'
            for name, text in files.items()
        ]
        body = "".join([*parts, f"--{BOUNDARY}--\r\n"]).encode()
        headers = {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}"}
        return await self._call(connection, database, f"/schema/1/{path}", headers, body)

    async def _call(
        self,
        connection: Connection,
        database: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes | None,
    ) -> dict[str, Any]:
        scheme = "https" if connection.trusted_pem else "http"
        secret = connection.root_secret + _scope(connection, database, path)
        try:
            async with self._session.database_slots.hold(self._namespace):
                status, text = await self._session.request(
                    f"{scheme}://{bracketed(connection.ip)}:{connection.port}{path}",
                    body,
                    {"Authorization": f"Bearer {secret}", **headers},
                    tls=_tls_context(connection.trusted_pem, connection.host),
                    host=connection.host,
                    timeout_s=TIMEOUT_S,
                    bytes_max=RESPONSE_BYTES_MAX,
                )
        except Unreachable as error:
            raise Unreachable(f"cannot query the cluster: {error}") from error
        if status != HTTPStatus.OK:
            raise _to_operator_error(status, text)
        decoded = decode(text, dict[str, Any])
        if decoded is None:
            raise Unreachable("cannot query the cluster: its response is not a JSON object")
        return decoded


def _scope(connection: Connection, database: str, path: str) -> str:
    """Return the suffix of the root secret that selects a database.

    Queries ignore its limits, so that keys remain revocable. The schema of a tenant does not,
    because the tenant chooses its size and how often it changes.
    """
    full_path = "/".join(filter(None, (connection.parent, database)))
    is_limited = connection.parent and path != QUERY_PATH
    return f":{full_path}:{'admin' if is_limited else '@unlimited'}" if full_path else ""


@lru_cache(maxsize=64)
def _tls_context(trusted_pem: str, host: str) -> ssl.SSLContext | bool:
    if not trusted_pem:
        return False
    context = ssl.create_default_context(cadata=trusted_pem)
    if host in ("", MEMBER_SERVER_NAME):
        context.check_hostname = False
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


class _Failure(msgspec.Struct):
    message: str = ""
    constraint_failures: tuple[_Failure, ...] = ()


class _ErrorResponse(msgspec.Struct):
    error: _Failure | str = ""


def _to_operator_error(status: int, text: bytearray) -> Exception:
    error = (decode(text, _ErrorResponse) or _ErrorResponse()).error
    failure = _Failure(error) if isinstance(error, str) else error
    details = (each.message for each in failure.constraint_failures)
    message = truncated(" ".join([failure.message or f"HTTP status {status}", *details]))
    if status == HTTPStatus.CONFLICT:
        return Stale(message)
    if status == HTTPStatus.UNAUTHORIZED:
        return Refused("the cluster rejected the root secret from its Secret", code=str(status))
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return Unreachable(message)
    return Refused(message, code=str(status))
