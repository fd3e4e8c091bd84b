"""Conversion between steps and httpx calls, shared by the synchronous and asyncio clients."""

import json
import ssl
from collections.abc import Mapping
from http.cookiejar import CookieJar, DefaultCookiePolicy
from typing import Any

import httpx

from fauna_client.retry import GRACE_S, TIMEOUT_HEADER
from fauna_client.retry_policy import read_retry_after_s
from fauna_client.settings import Settings
from fauna_client.steps import NoResponse, NotSent, Outcome, Responded, Send

CLOSED_MESSAGE = "fauna_client is closed"
IDLE_TIMEOUT_S = 60.0  # An idle connection is closed after this time.


def json_bytes(content: Mapping[str, Any]) -> bytes:
    """Encode a request body. Raises `ValueError` if a string is not valid Unicode."""
    return json.dumps(content, ensure_ascii=False, separators=(",", ":")).encode()


def client_arguments(verify: ssl.SSLContext) -> dict[str, Any]:
    """Return the arguments for an httpx client. It keeps no cookies, because users may share it."""
    limits = httpx.Limits(max_connections=1, keepalive_expiry=IDLE_TIMEOUT_S)
    cookies = CookieJar(DefaultCookiePolicy(allowed_domains=[]))
    return {"verify": verify, "trust_env": False, "limits": limits, "cookies": cookies}


def ssl_context(settings: Settings) -> ssl.SSLContext:
    """Return the TLS context. For http endpoints it skips the slow loading of CA certificates.

    Raises `ValueError` if `ca_file` cannot be loaded.
    """
    if not settings.encrypted or settings.ca_file is None:
        return httpx.create_ssl_context(verify=settings.encrypted)
    try:
        return ssl.create_default_context(cafile=settings.ca_file)
    except OSError as error:  # includes ssl.SSLError
        raise ValueError(f"cannot load ca_file {settings.ca_file!r}: {error}") from error


def request_arguments(send: Send, waited_s: float) -> dict[str, Any]:
    """Return the arguments for httpx's `request`, with the timeouts reduced by `waited_s`."""
    read_timeout_s = max(GRACE_S, send.read_timeout_s - waited_s)
    timeout = httpx.Timeout(read_timeout_s, connect=send.connect_s, pool=send.pool_s)
    headers = send.headers
    if TIMEOUT_HEADER in headers:
        remaining_ms = int(headers[TIMEOUT_HEADER]) - int(waited_s * 1000)
        headers = {**headers, TIMEOUT_HEADER: str(max(1, remaining_ms))}
    return {
        "method": send.method,
        "url": send.endpoint + send.path,
        "headers": headers,
        "content": send.body,
        "timeout": timeout,
    }


def classify_outcome(response: httpx.Response | Exception) -> Outcome:
    """Convert an httpx response or exception, distinguishing unsent from unanswered requests."""
    match response:
        case httpx.Response():
            delay_s = read_retry_after_s(response.headers)
            weight = _leader_weight(response.headers)
            return Responded(response.status_code, response.content, delay_s, weight)
        case httpx.PoolTimeout():
            return NotSent("all connections of this client are busy", pool_exhausted=True)
        case httpx.ConnectError() | httpx.ConnectTimeout() | httpx.InvalidURL():
            return NotSent(describe(response))
        case httpx.UnsupportedProtocol() | httpx.LocalProtocolError() | UnicodeError():
            return NotSent(describe(response))
    return NoResponse(describe(response))


def describe(error: Exception) -> str:
    """Return the reason for a failed request, with the class of the exception."""
    return f"{type(error).__name__}: {error}".rstrip(": ")


def _leader_weight(headers: httpx.Headers) -> float:
    try:
        return float(headers.get("x-fauna-leader-weight", "1"))
    except ValueError:
        return 1.0
