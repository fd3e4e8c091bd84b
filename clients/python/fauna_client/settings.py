"""Client settings, taken from the constructor's arguments, then the environment, then defaults."""

import enum
import os
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

import httpx

from fauna_client.secret import SecretSource

ENDPOINT_DEFAULT = "http://localhost:8443"
SECRET_DEFAULT = "secret"  # noqa: S105 - the default secret of `faunadb dev`
CONNECT_TIMEOUT_S = 5.0
QUERY_TIMEOUT_S = 10.0
CONNECTIONS = 16  # per client, across all endpoints
_HEADER_NAME = re.compile(r"[A-Za-z0-9_-]+")


class Omitted(enum.Enum):
    """The default of `secret`. It is not None, which is also the value of a missing token."""

    OMITTED = enum.auto()


@dataclass(frozen=True)
class Settings:
    """The validated connection settings. See `Client` for their meaning."""

    endpoints: tuple[str, ...]
    secret: SecretSource
    connections: int
    ca_file: str | None  # None selects the default trust store
    headers: dict[str, str]  # with lower-case names

    @property
    def encrypted(self) -> bool:
        return any(endpoint.startswith("https:") for endpoint in self.endpoints)


def read_settings(
    endpoint: str | Iterable[str] | None,
    endpoints: Iterable[str] | None,
    secret: SecretSource,
    connections: int,
    ca_file: str | None,
    *,
    headers: Mapping[str, str] | None,
) -> Settings:
    """Combine arguments, environment and defaults. Raises `ValueError` for an invalid setting."""
    if endpoint is not None and endpoints is not None:
        raise ValueError("pass either endpoint or endpoints, not both")
    configured = endpoint if endpoint is not None else endpoints
    if configured is None:
        configured = os.environ.get("FAUNA_ENDPOINT") or ENDPOINT_DEFAULT
    urls = configured.split(",") if isinstance(configured, str) else list(configured)
    if not urls:
        raise ValueError("at least one endpoint is required")
    if connections < 1:
        raise ValueError(f"connections must be at least 1, not {connections}")
    return Settings(
        tuple(dict.fromkeys(map(read_endpoint, urls))),
        secret,
        connections,
        ca_file or os.environ.get("FAUNA_CA_FILE") or None,
        dict(_read_header(name, value) for name, value in (headers or {}).items()),
    )


def _read_header(name: str, value: str) -> tuple[str, str]:
    if not _HEADER_NAME.fullmatch(name) or not value.isascii() or not value.isprintable():
        raise ValueError(f"the header {name!r} needs a valid name and a value in printable ASCII")
    return name.lower(), value.strip()


def read_secret(secret: str | Omitted, file: str | os.PathLike[str] | None) -> SecretSource:
    """Choose the source of the secret. Raises `ValueError` if it is invalid."""
    if secret is not Omitted.OMITTED:
        if file is not None:
            raise ValueError("pass either secret or secret_file, not both")
        return SecretSource(secret)
    if file is None:
        file = os.environ.get("FAUNA_SECRET_FILE") or None
    if file is None:
        return SecretSource(os.environ.get("FAUNA_SECRET") or SECRET_DEFAULT)
    return SecretSource.from_file(file)


def read_endpoint(text: str) -> str:
    """Reduce a URL to its scheme, host and port. Raises `ValueError` if it is not an HTTP URL."""
    try:
        url = httpx.URL(text.strip())
    except (httpx.InvalidURL, TypeError) as error:
        raise ValueError(f"invalid endpoint {text!r}: {error}") from error
    if url.scheme not in {"http", "https"} or not url.host:
        raise ValueError(f"invalid endpoint {text!r}: expected a URL such as http://host:8443")
    return str(url.copy_with(path="/", query=None, fragment=None)).rstrip("/")


def positive_s(name: str, value: float) -> float:
    """Return `value` as seconds. Raises `ValueError` unless it is positive and finite."""
    seconds = float(value)
    if not 0 < seconds < float("inf"):
        raise ValueError(f"{name} must be a number of seconds above 0, not {value}")
    return seconds
