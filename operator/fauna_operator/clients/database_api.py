"""The client for a member's client API: FQL queries and the schema endpoints.

The FaunaDatabase controller uses it with the root secret. Values always travel as query arguments,
never as FQL text.
"""

import asyncio
import ssl
from collections.abc import Mapping
from functools import lru_cache
from http import HTTPStatus
from typing import Any

import aiohttp
import msgspec

from fauna_operator.clients.admin_api import AdminSession, bracketed
from fauna_operator.errors import Refused, Stale, Unreachable, error_message
from fauna_operator.model.names import CLIENT_PORT

TIMEOUT_S = 30.0  # a schema change runs in a worker process, which may have to start first
RESPONSE_BYTES_MAX = 2 * 1024 * 1024  # a tenant controls the size, and decoding multiplies it
BOUNDARY = "fauna-operator-5f0c6b1de2a94c47"


class Connection(msgspec.Struct, frozen=True):
    """The address of a member and the credentials for it.

    `trusted_pem` is "" for plain HTTP. Otherwise it is the CA certificate, and the member's
    certificate must carry `host`. If `host` is "", it is the server certificate itself.
    """

    ip: str
    root_secret: str
    trusted_pem: str = ""
    host: str = ""
    port: int = CLIENT_PORT

    def __repr__(self) -> str:
        return f"Connection({self.ip}:{self.port})"  # keeps the secret out of logs


class DatabaseClient:
    """Sends requests as an administrator of one database. The database "" is the root.

    Every method raises `Refused` if the member rejects the request, `Stale` if the schema version
    has changed, and `Unreachable` if the outcome is unknown.
    """

    def __init__(self, session: AdminSession) -> None:
        self._session = session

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
        return await self._call(connection, database, "/query/1", headers, body)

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
        # Keys must remain revocable while the database is over its limits.
        secret = connection.root_secret + (f":{database}:@unlimited" if database else "")
        try:
            async with (
                self._session.database_slots,
                asyncio.timeout(TIMEOUT_S),
                self._session.http.request(
                    "GET" if body is None else "POST",
                    f"{scheme}://{bracketed(connection.ip)}:{connection.port}{path}",
                    data=body,
                    headers={"Authorization": f"Bearer {secret}", **headers},
                    ssl=_tls_context(connection.trusted_pem, connection.host),
                    server_hostname=connection.host or None,
                ) as response,
            ):
                status, decoded = response.status, msgspec.json.decode(await _read_body(response))
        except (TimeoutError, aiohttp.ClientError, OSError, msgspec.DecodeError) as error:
            reason = error_message(error) or f"no response within {TIMEOUT_S:g} s"
            raise Unreachable(f"cannot query the cluster: {reason}") from error
        if status != HTTPStatus.OK:
            raise _to_operator_error(status, decoded)
        return dict(decoded)


async def _read_body(response: aiohttp.ClientResponse) -> bytearray:
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) > RESPONSE_BYTES_MAX:
            raise Refused(
                f"the cluster's response is larger than {RESPONSE_BYTES_MAX >> 20} MiB; check the"
                " database for large keys whose `data.managedBy` names the operator"
            )
    return body


@lru_cache(maxsize=64)
def _tls_context(trusted_pem: str, host: str) -> ssl.SSLContext | bool:
    if not trusted_pem:
        return False
    context = ssl.create_default_context(cadata=trusted_pem)
    if not host:
        context.check_hostname = False
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def _to_operator_error(status: int, body: Mapping[str, Any]) -> Exception:
    error = body.get("error")
    details: Mapping[str, Any] = error if isinstance(error, Mapping) else {"message": error}
    failures = [each["message"] for each in details.get("constraint_failures", ())]
    message = " ".join([str(details.get("message") or f"HTTP status {status}"), *failures])
    if status == HTTPStatus.CONFLICT:
        return Stale(message)
    if status == HTTPStatus.UNAUTHORIZED:
        return Refused("the cluster rejected the root secret from its Secret", code=str(status))
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return Unreachable(message)
    return Refused(message, code=str(status))
