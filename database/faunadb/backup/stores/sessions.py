"""The clients of a bucket: their settings, their credentials and the rotation of those.

Invariant: credentials are never command-line arguments. They come from a folder with the files in
`CREDENTIAL_FILES`. Without a folder, they come from the environment, such as the workload identity
of the pod.
"""

import json
import os
import time
from collections.abc import Callable
from datetime import timedelta
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

from obstore.exceptions import (
    AlreadyExistsError,
    BaseError,
    PermissionDeniedError,
    PreconditionError,
)
from obstore.store import AzureStore, GCSStore, S3Store

from faunadb.backup.stores import retries
from faunadb.backup.stores.object_store import (
    InvalidStoreConfig,
    ObjectArchived,
    ObjectTooLarge,
    StoreFailed,
    StoreUrl,
)
from faunadb.backup.stores.store_errors import summarize

TRANSFER_S_MAX = 3600  # for one attempt that keeps making progress: 64 MiB at 18 KiB/s
REJECTED_RETRY_S = 30.0  # after which changed credentials that have failed are tried again
DEFAULT_REGION = "us-east-1"
CA_FILE = "ca.crt"
# For each URL scheme, the alternative sets of files that a credentials folder must contain.
CREDENTIAL_FILES = {
    "s3": (("access-key-id", "secret-access-key"),),
    "gs": (("service-account.json",),),
    "az": (("account-key",), ("sas-token",)),
}
_OPTIONAL_FILES = ("session-token", CA_FILE)

Client = S3Store | GCSStore | AzureStore


# The errors of an authorized request.
_OUTCOMES = (
    FileNotFoundError,
    AlreadyExistsError,
    PreconditionError,
    ObjectTooLarge,
    ObjectArchived,
)


def read_secret_files(kind: str, folder: Path | None, ca_file: Path | None) -> dict[str, str]:
    """Return the contents of the credential files and the CA bundle, by file name."""
    found: dict[str, str] = {}
    if folder is not None:
        choices = CREDENTIAL_FILES[kind]
        for name in (*(name for choice in choices for name in choice), *_OPTIONAL_FILES):
            if (folder / name).exists() and (text := (folder / name).read_text().strip()):
                found[name] = text
        missing = [[name for name in choice if name not in found] for choice in choices]
        if all(missing):
            names = " or ".join(each[0] for each in missing)
            raise InvalidStoreConfig(f"credentials file {names} is missing or empty in {folder}")
    if ca_file is not None:
        bundle = ca_file.read_text(errors="replace")
        if "BEGIN CERTIFICATE" not in bundle:
            raise InvalidStoreConfig(f"CA file {ca_file} contains no certificate in PEM format")
        found[CA_FILE] = f"{bundle}\n{found.get(CA_FILE, '')}"
    return found


class ClientKind(NamedTuple):
    """The settings that differ between requests, but that the library fixes for each client."""

    has_read_timeout: bool = True
    has_checksum: bool = True  # It applies only to uploads to S3.
    region: str = DEFAULT_REGION  # of S3


def _connect(
    url: StoreUrl, secrets: dict[str, str], attempt_s: float | None, kind: ClientKind
) -> Client:
    """Create a client. Without credentials in `secrets`, it finds them in the environment."""
    endpoint = url.options.get("endpoint", "").rstrip("/")
    client: dict[str, Any] = {
        "timeout": timedelta(seconds=attempt_s or TRANSFER_S_MAX),
        "connect_timeout": timedelta(seconds=10),
        "allow_http": endpoint.startswith("http://"),
    }
    if CA_FILE in secrets:
        client["root_certificate"] = secrets[CA_FILE]
    if kind.has_read_timeout:
        client["read_timeout"] = timedelta(seconds=retries.STALL_S)
    common: dict[str, Any] = {
        "prefix": url.path or None,
        "client_options": client,
        "retry_config": {"max_retries": 0},
    }
    if url.kind == "s3":
        common["region"] = kind.region
    if url.kind == "s3" and kind.has_checksum:
        # Object Lock requires a checksum. This one is free, as the signature needs the same digest.
        common["checksum_algorithm"] = "SHA256"
    if endpoint:
        common["base_url" if url.kind == "gs" else "endpoint"] = endpoint
    connect = {"s3": _connect_s3, "gs": _connect_gcs, "az": _connect_azure}[url.kind]
    try:
        return connect(url, secrets, common)
    except (BaseError, ValueError) as error:
        raise InvalidStoreConfig(f"{url.kind}://{url.bucket}: {summarize(error)}") from error


def s3_regions(url: StoreUrl) -> tuple[str, str]:
    """Return the region to try first, and the one to use if the bucket is not there.

    The environment's region comes second, because it is that of the machine. A bucket for disaster
    recovery is often in another one, and the operator omits the default region from a URL.
    """
    if region := url.options.get("region"):
        return region, region
    variables = (os.environ.get(name) for name in ("AWS_REGION", "AWS_DEFAULT_REGION"))
    return DEFAULT_REGION, next(filter(None, variables), DEFAULT_REGION)


def _connect_s3(url: StoreUrl, secrets: dict[str, str], common: dict[str, Any]) -> Client:
    if "access-key-id" in secrets:  # a provider is never mixed with keys from the environment
        common["credential_provider"] = lambda: {
            "access_key_id": secrets["access-key-id"],
            "secret_access_key": secrets["secret-access-key"],
            "token": secrets.get("session-token"),
            "expires_at": None,
        }
    common["disable_bulk_delete"] = True  # A bulk deletion always has the checksum header.
    # Amazon's wildcard certificate covers one label, so a name with a dot cannot be in the host.
    needs_path = "endpoint" in common or "." in url.bucket
    path_style = url.options.get("path_style", "true" if needs_path else "false")
    if path_style == "false" and "endpoint" in common:  # The library expects the bucket in it.
        scheme, _, rest = common["endpoint"].partition("://")
        common["endpoint"] = f"{scheme}://{url.bucket}.{rest.removeprefix(f'{url.bucket}.')}"
    return S3Store(
        url.bucket,
        virtual_hosted_style_request=path_style == "false",
        **common,
    )


def _connect_gcs(url: StoreUrl, secrets: dict[str, str], common: dict[str, Any]) -> Client:
    if "service-account.json" in secrets:
        common["service_account_key"] = secrets["service-account.json"]
    elif common["client_options"]["allow_http"]:  # a bearer token must not travel unencrypted
        anonymous = {"disable_oauth": True, "client_email": "", "private_key": ""}
        common["service_account_key"] = json.dumps({**anonymous, "private_key_id": ""})
    return GCSStore(url.bucket, **common)


def _connect_azure(url: StoreUrl, secrets: dict[str, str], common: dict[str, Any]) -> Client:
    if "account-key" in secrets:
        common |= {"account_key": secrets["account-key"], "credential_type": "access_key"}
    elif "sas-token" in secrets:
        common |= {"sas_key": secrets["sas-token"], "credential_type": "sas_token"}
    return AzureStore(url.bucket, account_name=url.options["account"], **common)


class Session:
    """The clients that use one set of credentials. The constructor raises `InvalidStoreConfig`."""

    def __init__(self, url: StoreUrl, secrets: dict[str, str], attempt_s: float | None) -> None:
        self._clients = cache(partial(_connect, url, secrets, attempt_s))
        self._clients(ClientKind(region=s3_regions(url)[0]))

    def client(self, kind: ClientKind) -> Client:
        try:
            return self._clients(kind)
        except InvalidStoreConfig as error:  # A file that the environment names has changed.
            raise StoreFailed(str(error)) from error

    def reconnect(self) -> None:
        """Discard the clients, and with them their idle connections."""
        self._clients.cache_clear()


class Sessions:
    """The session for the configured credentials, and the last ones that have read and written.

    The files are read for each request, because members and archivers run for months. `warning` is
    the reason why earlier credentials are in use, or "". The constructor raises like `open_store`.
    """

    def __init__(
        self,
        read_secrets: Callable[[], dict[str, str]],
        connect: Callable[[dict[str, str]], Session],
        log: Callable[..., None] | None,
    ) -> None:
        self._read_secrets = read_secrets
        self._connect = connect
        self._log = log
        self.secrets = read_secrets()
        self._configured = connect(self.secrets)
        self._proved = dict.fromkeys((False, True), self._configured)  # by `writes`
        self.warning, self._retry_at_s = "", 0.0
        self._read_only: Session | None = None  # was denied a write that the previous one made

    def send[T](self, request: Callable[[Session], T], *, writes: bool = False) -> T:
        """Send a request. If changed credentials fail, repeat it with those that last worked."""
        proved = self._proved[writes]
        try:
            session = self._reload()
        except (ValueError, OSError) as error:
            self._warn(str(error))
            return request(proved)
        if session is not proved and time.monotonic() < self._retry_at_s:
            try:
                return request(proved)
            except _OUTCOMES:
                raise
            except BaseError, OSError:
                self._retry_at_s = 0.0  # They may have been revoked.
        try:
            result = request(session)
        except (BaseError, OSError) as error:
            if session is proved or isinstance(error, _OUTCOMES):
                raise
            self._retry_at_s = time.monotonic() + REJECTED_RETRY_S
            self._warn(summarize(error))
            result = request(proved)
            if writes and isinstance(error, PermissionDeniedError):
                self._read_only = session
            return result
        self._proved[writes] = session
        if writes or session is not self._read_only:
            self.warning, self._read_only = "", None
        return result

    def _reload(self) -> Session:
        if (secrets := self._read_secrets()) != self.secrets:
            self._configured = self._connect(secrets)
            self.secrets = secrets
            self._retry_at_s = 0.0
        return self._configured

    def _warn(self, cause: str) -> None:
        warning = (
            f"the previous credentials are used until a restart, as the new ones fail: {cause}"
        )
        if self._log and not self.warning:
            self._log("credentials_rejected", level="warning", message=warning)
        self.warning = warning
