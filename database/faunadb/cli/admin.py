"""Tell a running member what to do, or ask what it knows: the admin API from the shell.

Every verb is one call of `docs/admin-api.md` over mutual TLS. The answer is printed as JSON, so
that a script and a person read the same. What only the leader can do may be said to any member
that knows it: the verb goes on to the leader's host, at the port that was given.
"""

import asyncio
import json
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from faunadb.net.tls import client_context
from faunadb.server.exit_codes import IO_ERROR, fail

TIMEOUT_S = 15.0
REDIRECTS_MAX = 3  # from member to leader; more means that they do not agree


def endpoint_options(command: Any) -> Any:
    """Add the options that every verb has."""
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
    """Make one call and return its JSON; ends the program with a sentence when it fails."""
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
    """Return what the leader shows of the cluster; ends the program when none is known."""
    for _ in range(REDIRECTS_MAX):
        report: dict[str, Any] = call(endpoint, tls_dir, server_name, "/cluster")
        leader = report["leader"]
        if report["configuration"] is not None or not leader:
            break
        if leader["id"] != report["member_id"]:
            endpoint, server_name = _member_endpoint(endpoint, leader["name"]), None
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
        endpoint, server_name = _member_endpoint(endpoint, leader["name"]), None
    return status, response


def _member_endpoint(endpoint: str, name: str) -> str:
    """Return where the member called `name` listens, if at the same port as `endpoint`."""
    host = name.rpartition(":")[0] or name
    return f"https://{host}:{urlsplit(endpoint).port or 443}"


def print_json(response: Any) -> None:
    """Print an answer for people and scripts."""
    json.dump(response, sys.stdout, indent=2)
    sys.stdout.write("\n")


async def _request(
    url: str, tls_dir: Path, server_name: str | None, body: dict[str, Any] | None
) -> tuple[int, Any]:
    """Make one request. Raises `OSError` when there is no answer."""
    import aiohttp  # noqa: PLC0415 - takes as long as all else that every command and worker loads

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
