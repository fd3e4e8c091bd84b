"""The object store interface for backups, with S3 and local folder implementations.

    s3://bucket/prefix?region=us-east-1&endpoint=http://host:port&path_style=true
    file:///absolute/folder

Object keys are relative to the URL.

Invariants:
- Only this module imports obstore.
- Credentials are never command-line arguments. They come from a folder with the files
  `access-key-id`, `secret-access-key` and optionally `session-token` and `ca.crt`. Without a
  folder, they come from the environment, such as the role of the machine or pod.

Note: an object must be complete and durable when `put` returns. The folder implementation has to
fsync for that.
"""

import contextlib
import datetime as dt
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn, Protocol
from urllib.parse import parse_qs, unquote, urlsplit

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError, NotSupportedError
from obstore.store import S3Store

if TYPE_CHECKING:
    from obstore.store import S3Credential

TRANSFER_S_MAX = 600  # per object: 64 MiB at 0.1 MiB/s
RETRY_S_MAX = 60  # for longer outages, the Job is retried
RETRIES_MAX = 40
ALREADY_EXPIRED = dt.datetime.fromtimestamp(0, dt.UTC)
_CODE = re.compile(r"<Code>(\w+)</Code>")  # a missing bucket also returns 404
_CAUSE = re.compile(r'(?<=message: ")[^"]+|InvalidCertificate\([^)]*\)|dns error')
_S3_OPTIONS = frozenset({"region", "endpoint", "path_style"})


class StoreFailed(OSError):
    """An object store operation failed. A retry may succeed."""


class ObjectMissing(StoreFailed):
    """The object does not exist."""


class ObjectExists(StoreFailed):
    """`put_new` found an existing object with this key."""


class InvalidStoreConfig(ValueError):
    """The store's URL or credentials are invalid."""


class StoredObject(NamedTuple):
    """One object of a listing."""

    key: str
    size_bytes: int


class ObjectStore(Protocol):
    """An object store. Every method may raise `StoreFailed`."""

    def put(self, key: str, data: bytes | bytearray) -> None:
        """Create or replace an object. It is complete and durable on return."""
        ...

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        """Write an object that must not exist yet. Raises `ObjectExists`."""
        ...

    def get(self, key: str, bytes_max: int) -> memoryview:
        """Read an object. Raises `ObjectMissing`, or `StoreFailed` if it exceeds `bytes_max`."""
        ...

    def list(self, prefix: str) -> Iterator[StoredObject]:
        """Yield all objects under the folder `prefix`, recursively and in no particular order."""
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
    if url.scheme != "s3":
        raise InvalidStoreConfig(
            f"{text!r}: expected s3://bucket/prefix or file:///absolute/folder"
        )
    if not url.netloc:
        raise InvalidStoreConfig(f"{text!r} has no bucket name")
    if unknown := sorted(options.keys() - _S3_OPTIONS):
        raise InvalidStoreConfig(
            f"{text!r}: unknown option {unknown[0]}; use {', '.join(sorted(_S3_OPTIONS))}"
        )
    if options.get("path_style", "true") not in {"true", "false"}:
        raise InvalidStoreConfig(f"{text!r}: path_style must be true or false")
    return StoreUrl("s3", url.netloc, unquote(url.path).strip("/"), options)


def open_store(url: str, credentials_dir: Path | None = None) -> ObjectStore:
    """Open the store at `url`.

    Raises `InvalidStoreConfig`, or OSError if the credentials cannot be read.
    """
    parsed = parse_store_url(url)
    if parsed.kind == "file":
        return FolderObjectStore(Path(parsed.path))
    return S3ObjectStore(parsed, credentials_dir)


def _read_credentials(folder: Path | None) -> dict[str, str]:
    if folder is None:
        return {}
    found = {
        name: (folder / name).read_text().strip()
        for name in ("access-key-id", "secret-access-key", "session-token", "ca.crt")
        if (folder / name).exists()
    }
    for name in ("access-key-id", "secret-access-key"):
        if not found.get(name):
            raise InvalidStoreConfig(f"credentials file {name} is missing or empty in {folder}")
    return found


def _current_credentials(folder: Path) -> "S3Credential":
    """Reread the credentials, because the Secret may be rotated while an archiver is running."""
    found = _read_credentials(folder)
    return {
        "access_key_id": found["access-key-id"],
        "secret_access_key": found["secret-access-key"],
        "token": found.get("session-token"),
        "expires_at": ALREADY_EXPIRED,  # makes obstore call this for every request
    }


class S3ObjectStore:
    """An S3 bucket and prefix. Each object is uploaded in one request, so it is never partial."""

    def __init__(self, url: StoreUrl, credentials_dir: Path | None) -> None:
        credentials = _read_credentials(credentials_dir)
        endpoint = url.options.get("endpoint")
        config: dict[str, Any] = {
            "bucket": url.bucket,
            "region": url.options.get("region", "us-east-1"),
            "virtual_hosted_style_request": url.options.get("path_style") == "false"
            or (endpoint is None and url.options.get("path_style") is None),
        }
        if endpoint is not None:
            config["endpoint"] = endpoint
        client: dict[str, Any] = {
            "timeout": timedelta(seconds=TRANSFER_S_MAX),
            "connect_timeout": timedelta(seconds=10),
            "allow_http": endpoint is not None and endpoint.startswith("http://"),
        }
        if "ca.crt" in credentials:
            client["root_certificate"] = credentials["ca.crt"]
        retry: dict[str, Any] = {
            "retry_timeout": timedelta(seconds=RETRY_S_MAX),
            "max_retries": RETRIES_MAX,
        }
        try:
            self._store = S3Store(
                prefix=url.path or None,
                config=config,  # type: ignore[arg-type]  # built as a plain dict
                client_options=client,  # type: ignore[arg-type]  # as above
                retry_config=retry,  # type: ignore[arg-type]  # as above
                credential_provider=partial(_current_credentials, credentials_dir)
                if credentials_dir
                else None,
            )
        except (BaseError, ValueError) as error:
            raise InvalidStoreConfig(f"s3://{url.bucket}: {error}") from error
        self._name = f"s3://{url.bucket}/{url.path}".rstrip("/")

    def put(self, key: str, data: bytes | bytearray) -> None:
        try:
            obstore.put(self._store, key, data, use_multipart=False)
        except (BaseError, OSError) as error:
            self._fail(key, error)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        """Write an object that must not exist, with a conditional put where it is supported."""
        if self._exists(key):
            raise ObjectExists(f"{self._name}/{key} exists")
        try:
            obstore.put(self._store, key, data, mode="create", use_multipart=False)
        except AlreadyExistsError:
            raise ObjectExists(f"{self._name}/{key} exists") from None
        except (BaseError, OSError) as error:
            if isinstance(error, NotSupportedError) or _s3_error_code(error) == "NotImplemented":
                self.put(key, data)
            else:
                self._fail(key, error)

    def get(self, key: str, bytes_max: int) -> memoryview:
        try:
            found = obstore.get(self._store, key)
            if found.meta["size"] > bytes_max:
                raise StoreFailed(
                    f"{self._name}/{key} has {found.meta['size']} bytes; the limit is {bytes_max}"
                )
            return memoryview(found.bytes())
        except (BaseError, OSError) as error:
            self._fail(key, error)

    def list(self, prefix: str) -> Iterator[StoredObject]:
        try:
            for page in obstore.list(self._store, prefix.rstrip("/") or None):
                for found in page:
                    yield StoredObject(found["path"], found["size"])
        except (BaseError, OSError) as error:
            self._fail(prefix, error)

    def delete(self, key: str) -> None:
        try:
            obstore.delete(self._store, key)
        except FileNotFoundError:
            pass
        except (BaseError, OSError) as error:
            self._fail(key, error)

    def _exists(self, key: str) -> bool:
        try:
            obstore.head(self._store, key)
        except FileNotFoundError:
            return False
        except (BaseError, OSError) as error:
            self._fail(key, error)
        return True

    def _fail(self, key: str, error: Exception) -> NoReturn:
        if isinstance(error, StoreFailed):
            raise error
        if isinstance(error, FileNotFoundError) and _s3_error_code(error) in {"", "NoSuchKey"}:
            raise ObjectMissing(f"{self._name}/{key} does not exist") from error
        message, _, source = str(error).partition("\n\nDebug source:")
        cause = _CAUSE.search(source)
        why = f" ({cause[0]})" if cause else ""
        raise StoreFailed(f"{self._name}/{key}: {message}{why}") from error


def _s3_error_code(error: Exception) -> str:
    """Return the S3 error code in an exception's message, or "" if there is none."""
    found = _CODE.search(str(error))
    return found[1] if found else ""


class FolderObjectStore:
    """A folder on a mounted volume. An object is synced before it is renamed into place."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._writing = Lock()  # a cancelled put keeps running in its thread

    def put(self, key: str, data: bytes | bytearray) -> None:
        with self._writing, self._translate_errors(key):
            self._write(key, data).replace(self._root / key)
            self._sync_folders(key)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        target = self._root / key
        if target.exists():
            raise ObjectExists(f"{target} exists")
        with self._writing, self._translate_errors(key):
            temporary = self._write(key, data)
            try:
                target.hardlink_to(temporary)
                temporary.unlink()
            except FileExistsError:
                temporary.unlink()
                raise ObjectExists(f"{target} exists") from None
            except OSError:  # the file system does not support hard links
                temporary.replace(target)
            self._sync_folders(key)

    def get(self, key: str, bytes_max: int) -> memoryview:
        with self._translate_errors(key), (self._root / key).open("rb") as file:
            data = file.read(bytes_max + 1)
        if len(data) > bytes_max:
            raise StoreFailed(f"{self._root / key} has more than {bytes_max} bytes")
        return memoryview(data)

    def list(self, prefix: str) -> Iterator[StoredObject]:
        """Yield the objects under `prefix`. Objects deleted concurrently may or may not appear."""
        with self._translate_errors(prefix):
            for folder, _, names in os.walk(self._root / prefix, onerror=_raise_unless_gone):
                for name in names:
                    path = Path(folder) / name
                    try:
                        size_bytes = path.stat().st_size
                    except FileNotFoundError:
                        continue
                    yield StoredObject(str(path.relative_to(self._root)), size_bytes)

    def delete(self, key: str) -> None:
        """Delete an object and any parent folders that become empty."""
        path = self._root / key
        with self._translate_errors(key):
            path.unlink(missing_ok=True)
            for folder in path.parents:
                if folder == self._root or not _remove_if_empty(folder):
                    break

    def _write(self, key: str, data: bytes | bytearray) -> Path:
        """Write and sync the data to a temporary file, and return its path."""
        target = self._root / key
        target.parent.mkdir(parents=True, exist_ok=True)
        temporary = target.with_name(f".{target.name}.tmp")
        with temporary.open("wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        return temporary

    def _sync_folders(self, key: str) -> None:
        folder = (self._root / key).parent
        while True:
            _sync_folder(folder)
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


def _sync_folder(folder: Path) -> None:
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
