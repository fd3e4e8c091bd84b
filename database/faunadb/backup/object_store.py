"""Where do backups lie? In one object store behind a few calls: S3, or a folder.

    s3://bucket/prefix?region=us-east-1&endpoint=http://host:port&path_style=true
    file:///absolute/folder

House rules: only this module knows obstore. Credentials come from a folder of files
(`access-key-id`, `secret-access-key`, optional `session-token`, `ca.crt`), never from an argument;
without a folder, from where we run (a role of the machine or pod). Keys are relative to the URL.
Trap: an object is there when `put` returned, and whole; for a folder that needs our own fsyncs.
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

TRANSFER_S_MAX = 600  # of one object: 64 MiB at 0.1 MiB/s
RETRY_S_MAX = 60  # that a store may be away; a Job is begun again later
RETRIES_MAX = 40
ALREADY_EXPIRED = dt.datetime.fromtimestamp(0, dt.UTC)
_CODE = re.compile(r"<Code>(\w+)</Code>")  # a missing bucket is 404, too
_CAUSE = re.compile(r'(?<=message: ")[^"]+|InvalidCertificate\([^)]*\)|dns error')
_S3_OPTIONS = frozenset({"region", "endpoint", "path_style"})


class StoreFailed(OSError):
    """The object store did not do what it was asked; a retry may help."""


class ObjectMissing(StoreFailed):
    """There is no such object."""


class ObjectExists(StoreFailed):
    """`put_new` found one under this name."""


class InvalidStoreConfig(ValueError):
    """A store's URL or credentials are not what they should be; the message is a sentence."""


class StoredObject(NamedTuple):
    """One object of a listing."""

    key: str
    size_bytes: int


class ObjectStore(Protocol):
    """An object store. All but the constructor raise `StoreFailed`."""

    def put(self, key: str, data: bytes | bytearray) -> None:
        """Write an object, replacing one of this name; durable and whole on return."""
        ...

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        """Write an object that must not exist yet. Raises `ObjectExists`."""
        ...

    def get(self, key: str, bytes_max: int) -> memoryview:
        """Read an object. Raises `ObjectMissing`; `StoreFailed` when it is larger."""
        ...

    def list(self, prefix: str) -> Iterator[StoredObject]:
        """Yield all objects in the folder `prefix` and below, in no order."""
        ...

    def delete(self, key: str) -> None:
        """Remove an object; nothing happens when there is none."""
        ...


@dataclass(frozen=True)
class StoreUrl:
    """A store's URL, taken apart; `path` is the folder, or the prefix in the bucket."""

    kind: str
    bucket: str
    path: str
    options: dict[str, str] = field(default_factory=dict)


def parse_store_url(text: str) -> StoreUrl:
    """Take a `--store` apart. Raises `InvalidStoreConfig`.

    >>> parse_store_url("s3://backups/orders?region=eu-central-1").path
    'orders'
    """
    url = urlsplit(text)
    try:
        options = {k: v[-1] for k, v in parse_qs(url.query, strict_parsing=bool(url.query)).items()}
    except ValueError:
        raise InvalidStoreConfig(f"{text!r}: what stands behind ? is not name=value&…") from None
    if url.scheme == "file":
        if url.netloc or not url.path.startswith("/") or options or url.path == "/":
            raise InvalidStoreConfig(f"{text!r} is not file:///absolute/folder")
        return StoreUrl("file", "", unquote(url.path))
    if url.scheme != "s3":
        raise InvalidStoreConfig(
            f"{text!r}: a store is s3://bucket/prefix or file:///absolute/folder"
        )
    if not url.netloc:
        raise InvalidStoreConfig(f"{text!r} names no bucket")
    if unknown := sorted(options.keys() - _S3_OPTIONS):
        raise InvalidStoreConfig(
            f"{text!r}: {unknown[0]} is none of {', '.join(sorted(_S3_OPTIONS))}"
        )
    if options.get("path_style", "true") not in {"true", "false"}:
        raise InvalidStoreConfig(f"{text!r}: path_style is true or false")
    return StoreUrl("s3", url.netloc, unquote(url.path).strip("/"), options)


def open_store(url: str, credentials_dir: Path | None = None) -> ObjectStore:
    """Open a store by its URL. Raises `InvalidStoreConfig`, OSError for credentials that are missing."""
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
            raise InvalidStoreConfig(f"{folder} holds no {name}")
    return found


def _current_credentials(folder: Path) -> "S3Credential":
    """Return the keys of now: a Secret may be renewed while an archive runs for months."""
    found = _read_credentials(folder)
    return {
        "access_key_id": found["access-key-id"],
        "secret_access_key": found["secret-access-key"],
        "token": found.get("session-token"),
        "expires_at": ALREADY_EXPIRED,  # so that it is asked for each request
    }


class S3ObjectStore:
    """A bucket, below a prefix. One request for each object: no upload is ever half there."""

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
                config=config,  # type: ignore[arg-type]  # a dict made in steps
                client_options=client,  # type: ignore[arg-type]  # the same
                retry_config=retry,  # type: ignore[arg-type]  # the same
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
        """Write an object on the condition that there is none, where the store can do that."""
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
                raise StoreFailed(f"{self._name}/{key} has {found.meta['size']} bytes")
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
            raise ObjectMissing(f"there is no {self._name}/{key}") from error
        message, _, source = str(error).partition("\n\nDebug source:")
        cause = _CAUSE.search(source)
        why = f" ({cause[0]})" if cause else ""
        raise StoreFailed(f"{self._name}/{key}: {message}{why}") from error


def _s3_error_code(error: Exception) -> str:
    """Return the code that S3 said, "" for none."""
    found = _CODE.search(str(error))
    return found[1] if found else ""


class FolderObjectStore:
    """A folder of a mounted volume; an object gets its name when its bytes are synced."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._writing = Lock()  # a put that nobody waits for any more goes on in its thread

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
            except OSError:  # this file system has no links
                temporary.replace(target)
            self._sync_folders(key)

    def get(self, key: str, bytes_max: int) -> memoryview:
        with self._translate_errors(key), (self._root / key).open("rb") as file:
            data = file.read(bytes_max + 1)
        if len(data) > bytes_max:
            raise StoreFailed(f"{self._root / key} has more than {bytes_max} bytes")
        return memoryview(data)

    def list(self, prefix: str) -> Iterator[StoredObject]:
        """Yield what is there; what is removed meanwhile may be in it or not."""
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
        """Remove an object, and the folders that are empty without it."""
        path = self._root / key
        with self._translate_errors(key):
            path.unlink(missing_ok=True)
            for folder in path.parents:
                if folder == self._root or not _remove_if_empty(folder):
                    break

    def _write(self, key: str, data: bytes | bytearray) -> Path:
        """Write and sync the bytes under a name that no reader looks for."""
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
            raise ObjectMissing(f"there is no {self._root / key}") from error
        except OSError as error:
            raise StoreFailed(f"{self._root / key}: {error}") from error


def _raise_unless_gone(error: OSError) -> None:
    """A folder that cannot be read must not look empty."""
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
