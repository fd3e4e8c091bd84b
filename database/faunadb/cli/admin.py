"""The admin API client behind `faunadb status`, `faunadb member` and the related commands.

The commands call the endpoints of `docs/reference/admin-api.md` over mutual TLS and print the JSON
response. A request that needs the leader can be sent to any member. The client follows a
`not_leader` response to the leader's host, using the same port.
"""

import asyncio
import json
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from faunadb.net.tls import client_context, with_port
from faunadb.server.process.exit_codes import IO_ERROR, fail

TIMEOUT_S = 15.0
REDIRECTS_MAX = 3  # more redirects mean that the members disagree about the leader


def endpoint_options(command: Any) -> Any:
    """Add the connection options that all admin commands share."""
    command = click.option(
        "--endpoint",
        default="https://127.0.0.1:8444",
        show_default=True,
        envvar="FAUNADB_ADMIN_ENDPOINT",
        show_envvar=True,
        help="URL of a member's admin API.",
    )(command)
    command = click.option(
        "--tls-dir",
        required=True,
        type=click.Path(exists=True, file_okay=False, path_type=Path),
        envvar="FAUNADB_TLS_DIR",
        show_envvar=True,
        help="Directory with ca.crt, tls.crt and tls.key for connecting to the admin API.",
    )(command)
    return click.option(
        "--server-name",
        default=None,
        help="Name to verify in the member's certificate. Defaults to the host of --endpoint.",
    )(command)


def call(
    endpoint: str,
    tls_dir: Path,
    server_name: str | None,
    path: str,
    body: dict[str, Any] | None = None,
) -> Any:
    """Send a GET, or a POST if `body` is given, and return the JSON response. Exit on failure."""
    status, response = _call_with_redirects(endpoint, tls_dir, server_name, path, body)
    if status != 200:
        error_body = response.get("error", {}) if isinstance(response, dict) else {}
        fail(
            1,
            str(error_body.get("code", status)),
            str(error_body.get("message", response)),
        )
    return response


def leader_status(endpoint: str, tls_dir: Path, server_name: str | None) -> dict[str, Any]:
    """Return the leader's `GET /cluster` response. Exit if no leader can be found."""
    for _ in range(REDIRECTS_MAX):
        report: dict[str, Any] = call(endpoint, tls_dir, server_name, "/cluster")
        leader = report["leader"]
        if report["configuration"] is not None or not leader:
            break
        if leader["id"] != report["member_id"]:
            endpoint, server_name = member_endpoint(endpoint, leader["name"]), None
    if report["configuration"] is None:
        hint = f"member {leader['id']} at {leader['name']}" if leader else "unknown"
        fail(
            1,
            "not_leader",
            f"no member reported a committed configuration (leader: {hint}); check that a "
            "majority of the voters is running and retry",
        )
    return report


def _call_with_redirects(
    endpoint: str, tls_dir: Path, server_name: str | None, path: str, body: dict[str, Any] | None
) -> tuple[int, Any]:
    for _ in range(REDIRECTS_MAX):
        try:
            status, response = asyncio.run(_request(endpoint + path, tls_dir, server_name, body))
        except OSError as error:
            fail(IO_ERROR, "unreachable", f"cannot reach the admin API at {endpoint}: {error}")
        leader = response.get("leader") if status == 409 and isinstance(response, dict) else None
        if not leader or response["error"]["code"] != "not_leader":
            break
        endpoint, server_name = member_endpoint(endpoint, leader["name"]), None
    return status, response


def member_endpoint(endpoint: str, name: str) -> str:
    """Return the admin URL of member `name`, assuming that it uses the port of `endpoint`."""
    return f"https://{with_port(name, urlsplit(endpoint).port or 443)}"


def print_json(response: Any) -> None:
    """Print a response to standard output as indented JSON."""
    json.dump(response, sys.stdout, indent=2)
    sys.stdout.write("\n")


async def _request(
    url: str, tls_dir: Path, server_name: str | None, body: dict[str, Any] | None
) -> tuple[int, Any]:
    """Send one request and return (status, JSON body). Raises OSError if there is no response."""
    import aiohttp  # noqa: PLC0415 - importing it would double the startup time of every command

    timeout = aiohttp.ClientTimeout(total=TIMEOUT_S)
    connector = aiohttp.TCPConnector(ssl=client_context(tls_dir))
    method = "GET" if body is None else "POST"
    try:
        async with (
            aiohttp.ClientSession(connector=connector, timeout=timeout) as session,
            session.request(method, url, json=body, server_hostname=server_name) as http_response,
        ):
            return http_response.status, json.loads(await http_response.text())
    except aiohttp.ClientError as error:
        raise ConnectionError(str(error)) from error
