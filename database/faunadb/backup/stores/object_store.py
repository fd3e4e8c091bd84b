"""The object store interface for backups, with cloud and local folder implementations.

    s3://bucket/prefix?region=us-east-1&endpoint=http://host:port&path_style=true
    gs://bucket/prefix?endpoint=http://host:port
    az://container/prefix?account=name&endpoint=http://host:port/name
    file:///absolute/folder

Object keys are relative to the URL.

Invariants:
- Only this module imports obstore.
- Every request to a bucket passes through `retries.Retrier`.
- Credentials are never command-line arguments. They come from a folder with the files in
  `CREDENTIAL_FILES`. Without a folder, they come from the environment, such as the workload
  identity of the pod.

Note: an object must be complete and durable when `put` returns. The folder implementation has to
fsync for that.
"""

import contextlib
import json
import os
import ssl
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cache, partial
from http import HTTPStatus
from pathlib import Path
from threading import Lock
from typing import Any, NamedTuple, NoReturn, Protocol, TypeVar
from urllib.parse import parse_qs, unquote, urlsplit

import obstore
from obstore.exceptions import (
    AlreadyExistsError,
    BaseError,
    NotSupportedError,
    PermissionDeniedError,
    PreconditionError,
)
from obstore.store import AzureStore, GCSStore, S3Store

from faunadb import syscalls
from faunadb.backup.stores import retries
from faunadb.backup.stores.retries import Request, Retrier, StoreHealth
from faunadb.backup.stores.store_errors import error_code, is_rejection, summarize
from faunadb.disk.files import DirectoryFile
from faunadb.disk.ports import PACE_BYTES

DAMAGED = ".damaged"  # appended to an object's key, it names the record of that object's damage
REFUSED = ".refused"  # appended in a listing to the key of an object that failed authentication
TRANSFER_S_MAX = 3600  # for one attempt that keeps making progress: 64 MiB at 18 KiB/s
DOWNLOAD_STEP_BYTES = 64 * 1024  # after which progress is noted
REJECTED_RETRY_S = 30.0  # after which changed credentials that have failed are tried again
CA_FILE = "ca.crt"
# For each URL scheme, the alternative sets of files that a credentials folder must contain.
CREDENTIAL_FILES = {
    "s3": (("access-key-id", "secret-access-key"),),
    "gs": (("service-account.json",),),
    "az": (("account-key",), ("sas-token",)),
}
_OPTIONAL_FILES = ("session-token", CA_FILE)
_URL_OPTIONS = {
    "s3": frozenset({"region", "endpoint", "path_style"}),
    "gs": frozenset({"endpoint"}),
    "az": frozenset({"account", "endpoint"}),
}
# A missing bucket or container also returns 404, with another code.
_MISSING_OBJECT_CODES = frozenset({"", "NoSuchKey", "BlobNotFound"})

_Client = S3Store | GCSStore | AzureStore
T = TypeVar("T")


class StoreFailed(OSError):
    """An object store operation failed. A retry may succeed."""


class ObjectMissing(StoreFailed):
    """The object does not exist."""


class ObjectTooLarge(StoreFailed):
    """The object exceeds the size that the reader accepts."""


class ObjectExists(StoreFailed):
    """`put_new` found an existing object with this key."""


class PreconditionFailed(StoreFailed):
    """A conditional write found another version of the object than the expected one."""


class ConditionUnsupported(StoreFailed):
    """The store does not implement conditional writes."""


class InvalidStoreConfig(ValueError):
    """The store's URL or credentials are invalid."""


# The errors of an authorized request.
_OUTCOMES = (FileNotFoundError, AlreadyExistsError, PreconditionError, ObjectTooLarge)


class StoredObject(NamedTuple):
    """One object of a listing."""

    key: str
    size_bytes: int


class ObjectVersion(NamedTuple):
    """The condition for replacing an object. GCS compares `generation`, and the others `e_tag`."""

    e_tag: str
    generation: str


class ObjectStore(Protocol):
    """An object store. Every method may raise `StoreFailed`."""

    def put(self, key: str, data: bytes | bytearray) -> None:
        """Create or replace an object. It is complete and durable on return."""
        ...

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        """Write an object that must not exist yet. Raises `ObjectExists`.

        Concurrent writers of the same data may all succeed.
        """
        ...

    def get(self, key: str, bytes_max: int) -> memoryview:
        """Read an object. Raises `ObjectMissing`, or `ObjectTooLarge` beyond `bytes_max`."""
        ...

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        """Yield the objects under the folder `prefix` whose keys sort after `after`, unordered."""
        ...

    def delete(self, key: str) -> None:
        """Delete an object if it exists."""
        ...


@dataclass(frozen=True)
class StoreUrl:
    """A parsed store URL. `path` is the local folder or the key prefix within the bucket."""

    kind: str
    bucket: str
    path: str
    options: dict[str, str] = field(default_factory=dict)


def parse_store_url(text: str) -> StoreUrl:
    """Parse a `--store` URL. Raises `InvalidStoreConfig`.

    >>> parse_store_url("s3://backups/orders?region=eu-central-1").path
    'orders'
    """
    url = urlsplit(text)
    try:
        options = {k: v[-1] for k, v in parse_qs(url.query, strict_parsing=bool(url.query)).items()}
    except ValueError:
        raise InvalidStoreConfig(f"{text!r}: the query string must be name=value&…") from None
    if url.scheme == "file":
        if url.netloc or not url.path.startswith("/") or options or url.path == "/":
            raise InvalidStoreConfig(f"{text!r} is not file:///absolute/folder")
        return StoreUrl("file", "", unquote(url.path))
    known = _URL_OPTIONS.get(url.scheme)
    if known is None:
        raise InvalidStoreConfig(
            f"{text!r}: expected s3://bucket/prefix, gs://bucket/prefix,"
            " az://container/prefix?account=name or file:///absolute/folder"
        )
    if not url.netloc:
        raise InvalidStoreConfig(f"{text!r} has no bucket name")
    if unknown := sorted(options.keys() - known):
        raise InvalidStoreConfig(
            f"{text!r}: unknown option {unknown[0]}; use {', '.join(sorted(known))}"
        )
    if options.get("path_style", "true") not in {"true", "false"}:
        raise InvalidStoreConfig(f"{text!r}: path_style must be true or false")
    if url.scheme == "az" and "account" not in options:
        raise InvalidStoreConfig(f"{text!r} has no storage account: append ?account=NAME")
    return StoreUrl(url.scheme, url.netloc, unquote(url.path).strip("/"), options)


def open_store(
    url: str,
    credentials_dir: Path | None = None,
    ca_file: Path | None = None,
    log: Callable[..., None] | None = None,
) -> ObjectStore:
    """Open the store at `url`. The CAs in `ca_file` are trusted in addition to the system's.

    `log` gets an event for each repeated request, and when changed credentials do not work.

    Raises `InvalidStoreConfig`, or OSError if the credentials cannot be read.
    """
    parsed = parse_store_url(url)
    if parsed.kind == "file":
        return FolderObjectStore(Path(parsed.path))
    return CloudObjectStore(parsed, credentials_dir, ca_file, log=log)


def record_damage(objects: ObjectStore, key: str, reason: str) -> None:
    """Record that the segment, backup part or manifest at `key` is damaged. Raises `StoreFailed`.

    The catalog then omits every time that depends on the object, until the record is deleted. Do
    not record a missing encryption key or an unsupported format, which are faults of the reader.
    """
    objects.put(key + DAMAGED, f"{reason}\n".encode())


def _read_secrets(kind: str, folder: Path | None, ca_file: Path | None) -> dict[str, str]:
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


class _ClientKind(NamedTuple):
    """The settings that differ between requests, but that the library fixes for each client."""

    has_read_timeout: bool = True
    has_checksum: bool = True  # It applies only to uploads to S3.


def _connect(
    url: StoreUrl, secrets: dict[str, str], attempt_s: float | None, kind: _ClientKind
) -> _Client:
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


def _connect_s3(url: StoreUrl, secrets: dict[str, str], common: dict[str, Any]) -> _Client:
    if "access-key-id" in secrets:  # a provider is never mixed with keys from the environment
        common["credential_provider"] = lambda: {
            "access_key_id": secrets["access-key-id"],
            "secret_access_key": secrets["secret-access-key"],
            "token": secrets.get("session-token"),
            "expires_at": None,
        }
    common["disable_bulk_delete"] = True  # A bulk deletion always has the checksum header.
    path_style = url.options.get("path_style", "true" if "endpoint" in common else "false")
    return S3Store(
        url.bucket,
        region=url.options.get("region", "us-east-1"),
        virtual_hosted_style_request=path_style == "false",
        **common,
    )


def _connect_gcs(url: StoreUrl, secrets: dict[str, str], common: dict[str, Any]) -> _Client:
    if "service-account.json" in secrets:
        common["service_account_key"] = secrets["service-account.json"]
    elif common["client_options"]["allow_http"]:  # a bearer token must not travel unencrypted
        anonymous = {"disable_oauth": True, "client_email": "", "private_key": ""}
        common["service_account_key"] = json.dumps({**anonymous, "private_key_id": ""})
    return GCSStore(url.bucket, **common)


def _connect_azure(url: StoreUrl, secrets: dict[str, str], common: dict[str, Any]) -> _Client:
    if "account-key" in secrets:
        common |= {"account_key": secrets["account-key"], "credential_type": "access_key"}
    elif "sas-token" in secrets:
        common |= {"sas_key": secrets["sas-token"], "credential_type": "sas_token"}
    return AzureStore(url.bucket, account_name=url.options["account"], **common)


class _Session:
    """The clients that use one set of credentials. The constructor raises `InvalidStoreConfig`."""

    def __init__(self, url: StoreUrl, secrets: dict[str, str], attempt_s: float | None) -> None:
        self._clients = cache(partial(_connect, url, secrets, attempt_s))
        self._clients(_ClientKind())

    def client(self, kind: _ClientKind) -> _Client:
        try:
            return self._clients(kind)
        except InvalidStoreConfig as error:  # A file that the environment names has changed.
            raise StoreFailed(str(error)) from error

    def reconnect(self) -> None:
        """Discard the clients, and with them their idle connections."""
        self._clients.cache_clear()


class _Sessions:
    """The session for the configured credentials, and the last ones that have read and written.

    The files are read for each request, because members and archivers run for months. `warning` is
    the reason why earlier credentials are in use, or "". The constructor raises like `open_store`.
    """

    def __init__(
        self,
        read_secrets: Callable[[], dict[str, str]],
        connect: Callable[[dict[str, str]], _Session],
        log: Callable[..., None] | None,
    ) -> None:
        self._read_secrets = read_secrets
        self._connect = connect
        self._log = log
        self.secrets = read_secrets()
        self._configured = connect(self.secrets)
        self._proved = dict.fromkeys((False, True), self._configured)  # by `writes`
        self.warning, self._retry_at_s = "", 0.0
        self._read_only: _Session | None = None  # was denied a write that the previous one made

    def send(self, request: Callable[[_Session], T], *, writes: bool = False) -> T:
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
            except (BaseError, OSError):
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

    def _reload(self) -> _Session:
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


class CloudObjectStore:
    """A prefix in an S3, GCS or Azure bucket. An upload is one request, so it is never partial.

    With `attempt_s`, each request has that timeout and is not retried.
    """

    def __init__(
        self,
        url: StoreUrl,
        credentials_dir: Path | None,
        ca_file: Path | None,
        attempt_s: float | None = None,
        log: Callable[..., None] | None = None,
    ) -> None:
        self._url = url
        read_secrets = partial(_read_secrets, url.kind, credentials_dir, ca_file)
        self._sessions = _Sessions(read_secrets, partial(_Session, url, attempt_s=attempt_s), log)
        self._retrier = Retrier(log, repeats=attempt_s is None)
        self._log = log
        self._sends_checksum = True
        self._name = f"{url.kind}://{url.bucket}/{url.path}".rstrip("/")

    @property
    def warning(self) -> str:
        """The reason why earlier credentials than the configured ones are in use, or ""."""
        return self._sessions.warning

    @property
    def health(self) -> StoreHealth:
        return self._retrier.health

    def put(self, key: str, data: bytes | bytearray) -> None:
        try:
            self._upload(key, data, must_be_new=False)
        except (BaseError, OSError) as error:
            self._fail(key, error)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        """Write an object that must not exist, with a conditional put where it is supported."""
        if self._exists(key):
            raise ObjectExists(f"{self._name}/{key} exists")
        try:
            self._upload(key, data, must_be_new=True)
        except (AlreadyExistsError, PreconditionError):
            if not self._has_content(key, data):  # An earlier attempt may have written it.
                raise ObjectExists(f"{self._name}/{key} exists") from None
        except (BaseError, OSError) as error:
            if _is_unsupported(error):
                self.put(key, data)
            else:
                self._fail(key, error)

    def put_if(self, key: str, data: bytes | bytearray, expected: ObjectVersion | None) -> None:
        """Replace the version `expected` of an object, or with None create the object.

        Raises `PreconditionFailed` or `ConditionUnsupported`. Unlike `put_new`, it never falls back
        to an unconditional write. After any other error, the write may have taken effect.
        """
        mode: Any = "create"
        if expected is not None:
            given = {"e_tag": expected.e_tag, "version": expected.generation}
            mode = {name: value for name, value in given.items() if value}
        try:
            self._put(key, data, mode)
        except (AlreadyExistsError, PreconditionError):
            raise PreconditionFailed(f"{self._name}/{key} has changed") from None
        except (BaseError, OSError) as error:
            if _is_unsupported(error):
                raise ConditionUnsupported(f"{self._name} rejects conditional writes") from error
            self._fail(key, error)

    def get(self, key: str, bytes_max: int) -> memoryview:
        return self.get_versioned(key, bytes_max)[0]

    def get_versioned(self, key: str, bytes_max: int) -> tuple[memoryview, ObjectVersion]:
        """Like `get`, and also return the version that was read."""
        try:
            return self._download(key, bytes_max, {})
        except (BaseError, OSError) as error:
            if (
                isinstance(error, FileNotFoundError)
                and error_code(str(error)) in _MISSING_OBJECT_CODES
            ):
                raise ObjectMissing(f"{self._name}/{key} does not exist") from error
            self._fail(key, error)

    def get_range(self, key: str, start: int, end: int) -> memoryview:
        """Read the bytes from `start` up to `end` of an object that has them."""
        try:
            return self._download(key, end - start, {"range": (start, end)})[0]
        except (BaseError, OSError) as error:
            self._fail(key, error)

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        listing = _Listing(prefix, after)
        try:
            while page := self._send(self._request("LIST", prefix), listing.next_page):
                yield from page
        except (BaseError, OSError) as error:
            self._fail(prefix, error)

    def delete(self, key: str) -> None:
        request = self._request("DELETE", key)
        try:
            self._send(request, lambda client: client.delete(key), writes=True)
        except FileNotFoundError:
            pass
        except (BaseError, OSError) as error:
            self._fail(key, error)

    def _request(self, operation: str, key: str, upload_bytes: int = 0) -> Request:
        return Request(f"{operation} {self._name}/{key}", upload_bytes)

    def _send(
        self,
        request: Request,
        attempt: Callable[[_Client], T],
        kind: _ClientKind = _ClientKind(),  # noqa: B008 - it is immutable
        *,
        writes: bool = False,
    ) -> T:
        def send(session: _Session) -> T:
            return self._retrier.run(
                request, lambda: attempt(session.client(kind)), session.reconnect
            )

        return self._sessions.send(send, writes=writes)

    def _download(self, key: str, bytes_max: int, options: Any) -> tuple[memoryview, ObjectVersion]:
        request = self._request("GET", key)

        def attempt(client: _Client) -> tuple[memoryview, ObjectVersion]:
            found = obstore.get(client, key, options=options)
            start, end = found.range
            if end - start > bytes_max:
                raise ObjectTooLarge(
                    f"{self._name}/{key} has {end - start} bytes; the limit is {bytes_max}"
                )
            version = ObjectVersion(found.meta["e_tag"] or "", found.meta["version"] or "")
            data = bytearray()
            for chunk in found.stream(DOWNLOAD_STEP_BYTES):
                data += chunk
                request.note_progress()
            return memoryview(data).toreadonly(), version

        return self._send(request, attempt)

    def _has_content(self, key: str, data: bytes | bytearray) -> bool:
        try:
            return bytes(self.get(key, len(data))) == data
        except (ObjectMissing, ObjectTooLarge):
            return False

    def _put(self, key: str, data: bytes | bytearray, mode: Any) -> None:
        """Upload with or without a checksum, whichever the server last accepted.

        Some S3 servers reject the header, and a bucket with Object Lock requires it. Either may
        change while a process runs, so a rejected upload is always tried in the other form.
        """
        has_checksum = self._sends_checksum
        try:
            self._put_as(key, data, mode, has_checksum=has_checksum)
        except BaseError as first:
            if self._url.kind != "s3" or not is_rejection(first):
                raise
            try:
                self._put_as(key, data, mode, has_checksum=not has_checksum)
            except BaseError as second:
                if is_rejection(second) and not _is_unsupported(second):
                    raise first from None
                raise
            self._sends_checksum = not has_checksum
            if self._log and has_checksum:
                message = "uploads continue without the header x-amz-checksum-sha256"
                self._log(
                    "checksum_rejected", level="warning", message=message, error=summarize(first)
                )

    def _put_as(self, key: str, data: bytes | bytearray, mode: Any, *, has_checksum: bool) -> None:
        is_large = len(data) > retries.LARGE_UPLOAD_BYTES
        request = self._request("PUT", key, len(data) if is_large else 0)
        options: dict[str, Any] = {"mode": mode, "use_multipart": False}

        def attempt(client: _Client) -> None:
            if is_large:
                request.watch_upload(partial(obstore.put_async, client, key, data, **options))
            else:
                obstore.put(client, key, data, **options)

        kind = _ClientKind(has_read_timeout=not is_large, has_checksum=has_checksum)
        self._send(request, attempt, kind, writes=True)

    def _upload(self, key: str, data: bytes | bytearray, *, must_be_new: bool) -> None:
        try:
            self._put(key, data, "create" if must_be_new else "overwrite")
        except BaseError as error:
            if self._url.kind != "gs" or "invalid uploadType" not in str(error):
                raise
            self._upload_to_gcs_emulator(key, data, must_be_new=must_be_new)

    def _upload_to_gcs_emulator(
        self, key: str, data: bytes | bytearray, *, must_be_new: bool
    ) -> None:
        """Upload with the JSON API. fake-gcs-server implements the XML API except for uploads."""
        import httpx  # noqa: PLC0415 - only an emulator needs it

        url = self._url
        query = {"uploadType": "media", "name": f"{url.path}/{key}".lstrip("/")}

        def attempt(_: _Client) -> None:
            try:
                response = httpx.post(
                    f"{url.options['endpoint'].rstrip('/')}/upload/storage/v1/b/{url.bucket}/o",
                    params=query | ({"ifGenerationMatch": "0"} if must_be_new else {}),
                    content=bytes(data),
                    verify=ssl.create_default_context(cadata=self._sessions.secrets.get(CA_FILE)),
                    timeout=retries.STALL_S,  # It applies to each read and each write.
                )
            except httpx.HTTPError as error:
                raise ConnectionError(str(error)) from error
            if response.status_code == HTTPStatus.PRECONDITION_FAILED:
                raise PreconditionError
            if not response.is_success:
                raise OSError(f"status code: {response.status_code} {response.reason_phrase}")

        self._send(self._request("POST", key), attempt, writes=True)

    def _exists(self, key: str) -> bool:
        try:
            self._send(self._request("HEAD", key), lambda client: client.head(key))
        except FileNotFoundError:
            return False
        except (BaseError, OSError) as error:
            self._fail(key, error)
        return True

    def _fail(self, key: str, error: Exception) -> NoReturn:
        if isinstance(error, StoreFailed):
            raise error
        location = f"{self._name}/{key}".rstrip("/")
        raise StoreFailed(f"{location}: {summarize(error)}") from error


class _Listing:
    """A listing that continues after its last key if a request for a page has failed.

    It begins again if its keys are not ascending, as in a directory bucket of S3.
    """

    def __init__(self, prefix: str, after: str) -> None:
        self._prefix = prefix.rstrip("/") or None
        self._after = self._last_key = after
        self._is_ascending = True
        self._seen: set[str] = set()
        self._pages: Iterator[Any] | None = None

    def next_page(self, client: _Client) -> list[StoredObject]:
        """Return some more objects, or none at the end."""
        offset = (self._last_key if self._is_ascending else self._after) or None
        pages = self._pages or iter(obstore.list(client, self._prefix, offset=offset))
        self._pages = None  # The library's iterator ends after an error.
        for page in pages:
            listed = (StoredObject(each["path"], each["size"]) for each in page)
            # Some servers ignore the offset.
            if new := [o for o in listed if o.key > self._after and o.key not in self._seen]:
                keys = [each.key for each in new]
                self._seen.update(keys)
                self._is_ascending &= self._last_key < keys[0] and keys == sorted(keys)
                self._pages, self._last_key = pages, keys[-1]
                return new
        return []


def _is_unsupported(error: Exception) -> bool:
    return isinstance(error, NotSupportedError) or error_code(str(error)) == "NotImplemented"


class Subfolder:
    """The part of a store below the folder `name`, or the whole store if `name` is ""."""

    def __init__(self, objects: ObjectStore, name: str) -> None:
        self._objects = objects
        self._prefix = f"{name}/" if name else ""

    def put(self, key: str, data: bytes | bytearray) -> None:
        self._objects.put(self._prefix + key, data)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        self._objects.put_new(self._prefix + key, data)

    def get(self, key: str, bytes_max: int) -> memoryview:
        return self._objects.get(self._prefix + key, bytes_max)

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        after = after and self._prefix + after
        for key, size_bytes in self._objects.list(self._prefix + prefix, after):
            yield StoredObject(key.removeprefix(self._prefix), size_bytes)

    def delete(self, key: str) -> None:
        self._objects.delete(self._prefix + key)


class FolderObjectStore:
    """A folder on a mounted volume. An object is synced before it is renamed into place."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._writing = Lock()  # a cancelled put keeps running in its thread

    def put(self, key: str, data: bytes | bytearray) -> None:
        with self._writing, self._translate_errors(key), self._written(key, data) as temporary:
            temporary.replace(self._root / key)
            self._sync_folders(key)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        target = self._root / key
        if target.exists():
            raise ObjectExists(f"{target} exists")
        with self._writing, self._translate_errors(key), self._written(key, data) as temporary:
            try:
                target.hardlink_to(temporary)
                temporary.unlink()
            except FileExistsError:
                raise ObjectExists(f"{target} exists") from None
            except OSError:  # the file system does not support hard links
                temporary.replace(target)
            self._sync_folders(key)

    def get(self, key: str, bytes_max: int) -> memoryview:
        with self._translate_errors(key), (self._root / key).open("rb") as file:
            data = file.read(bytes_max + 1)
        if len(data) > bytes_max:
            raise ObjectTooLarge(f"{self._root / key} has more than {bytes_max} bytes")
        return memoryview(data)

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        """Yield the objects under `prefix`. Objects deleted concurrently may or may not appear."""
        with self._translate_errors(prefix):
            for folder, below, names in os.walk(self._root / prefix, onerror=_raise_unless_gone):
                below[:] = (each for each in below if each != "lost+found")  # only root can read it
                for name in names:
                    path = Path(folder) / name
                    if (key := str(path.relative_to(self._root))) > after:
                        with contextlib.suppress(FileNotFoundError):
                            yield StoredObject(key, path.stat().st_size)

    def delete(self, key: str) -> None:
        """Delete an object and any parent folders that become empty."""
        path = self._root / key
        with self._translate_errors(key):
            path.unlink(missing_ok=True)
            for folder in path.parents:
                if folder == self._root or not _remove_if_empty(folder):
                    break

    @contextlib.contextmanager
    def _written(self, key: str, data: bytes | bytearray) -> Iterator[Path]:
        """Yield a synced temporary file with the data. No other writer of `key` uses its name."""
        target = self._root / key
        target.parent.mkdir(parents=True, exist_ok=True)
        temporary = target.with_name(f".{target.name}.{os.urandom(4).hex()}.tmp")
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
        try:
            with contextlib.closing(DirectoryFile(os.open(temporary, flags, 0o600))) as file:
                # One sync of a whole part would stall the log of a member on the same disk.
                for start in range(0, len(data), PACE_BYTES):
                    file.pwrite(memoryview(data)[start : start + PACE_BYTES], start)
                    file.write_out(PACE_BYTES, start)
                syscalls.sync(file.fd)
            yield temporary
        finally:
            temporary.unlink(missing_ok=True)

    def _sync_folders(self, key: str) -> None:
        folder = (self._root / key).parent
        while True:
            syscalls.sync_directory(folder)
            if folder == self._root:
                return
            folder = folder.parent

    @contextlib.contextmanager
    def _translate_errors(self, key: str) -> Iterator[None]:
        try:
            yield
        except StoreFailed:
            raise
        except FileNotFoundError as error:
            raise ObjectMissing(f"{self._root / key} does not exist") from error
        except OSError as error:
            raise StoreFailed(f"{self._root / key}: {error}") from error


def _raise_unless_gone(error: OSError) -> None:
    """Propagate listing errors, so that an unreadable folder is not mistaken for an empty one."""
    if not isinstance(error, FileNotFoundError):
        raise error


def _remove_if_empty(folder: Path) -> bool:
    try:
        folder.rmdir()
    except OSError:
        return False
    return True
