"""The object store in an S3, GCS or Azure bucket, and the choice of a store by its URL.

Invariants:
- Only this module and `sessions.py` import obstore.
- Every request to a bucket passes through `retries.Retrier`.
"""

import ssl
from collections.abc import Callable, Iterator
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any, NoReturn

import obstore
from obstore.exceptions import (
    AlreadyExistsError,
    BaseError,
    NotSupportedError,
    PreconditionError,
)
lazy import httpx

from faunadb.backup.stores import retries
from faunadb.backup.stores.object_store import (
    ConditionUnsupported,
    FolderObjectStore,
    ObjectArchived,
    ObjectExists,
    ObjectMissing,
    ObjectStore,
    ObjectTooLarge,
    ObjectVersion,
    PreconditionFailed,
    StoredObject,
    StoreFailed,
    StoreUrl,
    parse_store_url,
)
from faunadb.backup.stores.retries import Request, Retrier, StoreHealth
from faunadb.backup.stores.sessions import (
    CA_FILE,
    Client,
    ClientKind,
    Session,
    Sessions,
    read_secret_files,
    s3_regions,
)
from faunadb.backup.stores.store_errors import (
    PERMISSIONS,
    error_code,
    is_archived,
    is_rejection,
    is_wrong_region,
    summarize,
)

DOWNLOAD_STEP_BYTES = 64 * 1024  # after which progress is noted
# A missing bucket or container also returns 404, with another code.
_MISSING_OBJECT_CODES = frozenset({"", "NoSuchKey", "BlobNotFound"})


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


class CloudObjectStore:
    """A prefix in an S3, GCS or Azure bucket. An upload is one request, so it is never partial.

    With `attempt_s`, each request has that timeout, and is repeated only after status 429.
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
        read_secrets = partial(read_secret_files, url.kind, credentials_dir, ca_file)
        self._sessions = Sessions(read_secrets, partial(Session, url, attempt_s=attempt_s), log)
        self._retrier = Retrier(log, repeats=attempt_s is None)
        self._log = log
        self._sends_checksum = True
        self._region, self._other_region = s3_regions(url)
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
            self._fail("PUT", key, error)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        """Write an object that must not exist, with a conditional put where it is supported."""
        if self._exists(key):
            raise ObjectExists(f"{self._name}/{key} exists")
        try:
            self._upload(key, data, must_be_new=True)
        except AlreadyExistsError, PreconditionError:
            if not self._has_content(key, data):  # An earlier attempt may have written it.
                raise ObjectExists(f"{self._name}/{key} exists") from None
        except (BaseError, OSError) as error:
            if _is_unsupported(error):
                self.put(key, data)
            else:
                self._fail("PUT", key, error)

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
        except AlreadyExistsError, PreconditionError:
            raise PreconditionFailed(f"{self._name}/{key} has changed") from None
        except (BaseError, OSError) as error:
            if _is_unsupported(error):
                raise ConditionUnsupported(f"{self._name} rejects conditional writes") from error
            self._fail("PUT", key, error)

    def get(self, key: str, bytes_max: int) -> memoryview:
        return self.get_versioned(key, bytes_max)[0]

    def get_versioned(self, key: str, bytes_max: int) -> tuple[memoryview, ObjectVersion]:
        """Like `get`, and also return the version that was read."""
        return self._download(key, bytes_max, {})

    def get_range(self, key: str, start: int, end: int) -> memoryview:
        """Read the bytes from `start` up to `end` of an object that has them."""
        return self._download(key, end - start, {"range": (start, end)})[0]

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        listing = _Listing(prefix, after)
        try:
            while page := self._send(self._request("LIST", prefix), listing.next_page):
                yield from page
        except (BaseError, OSError) as error:
            self._fail("LIST", prefix, error)

    def delete(self, key: str) -> None:
        request = self._request("DELETE", key)
        try:
            self._send(request, lambda client: client.delete(key), writes=True)
        except FileNotFoundError:
            pass
        except (BaseError, OSError) as error:
            self._fail("DELETE", key, error)

    def _request(self, operation: str, key: str, upload_bytes: int = 0) -> Request:
        return Request(f"{operation} {self._name}/{key}", upload_bytes)

    def _send[T](
        self,
        request: Request,
        attempt: Callable[[Client], T],
        kind: ClientKind = ClientKind(),  # noqa: B008 - it is immutable
        *,
        writes: bool = False,
    ) -> T:
        def attempt_in_region(session: Session) -> T:
            region = self._region
            try:
                return attempt(session.client(kind._replace(region=region)))
            except BaseError as error:
                if region == self._other_region or not is_wrong_region(error):
                    raise
            self._region = self._other_region
            return attempt(session.client(kind._replace(region=self._region)))

        def send(session: Session) -> T:
            return self._retrier.run(
                request, partial(attempt_in_region, session), session.reconnect
            )

        return self._sessions.send(send, writes=writes)

    def _download(self, key: str, bytes_max: int, options: Any) -> tuple[memoryview, ObjectVersion]:
        request = self._request("GET", key)

        def attempt(client: Client) -> tuple[memoryview, ObjectVersion]:
            try:
                found = obstore.get(client, key, options=options)
            except BaseError as error:
                if is_archived(error):  # This is no fault of the credentials.
                    raise ObjectArchived(self._describe("GET", key, error)) from error
                raise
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

        try:
            return self._send(request, attempt)
        except (BaseError, OSError) as error:
            if (
                isinstance(error, FileNotFoundError)
                and error_code(str(error)) in _MISSING_OBJECT_CODES
            ):
                raise ObjectMissing(f"{self._name}/{key} does not exist") from error
            self._fail("GET", key, error)

    def _has_content(self, key: str, data: bytes | bytearray) -> bool:
        try:
            return bytes(self.get(key, len(data))) == data
        except ObjectMissing, ObjectTooLarge:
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

        def attempt(client: Client) -> None:
            if is_large:
                request.watch_upload(partial(obstore.put_async, client, key, data, **options))
            else:
                obstore.put(client, key, data, **options)

        kind = ClientKind(has_read_timeout=not is_large, has_checksum=has_checksum)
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
        url = self._url
        query = {"uploadType": "media", "name": f"{url.path}/{key}".lstrip("/")}

        def attempt(_: Client) -> None:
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
            self._fail("GET", key, error)
        return True

    def _fail(self, operation: str, key: str, error: Exception) -> NoReturn:
        if isinstance(error, StoreFailed):
            raise error
        raise StoreFailed(self._describe(operation, key, error)) from error

    def _describe(self, operation: str, key: str, error: Exception) -> str:
        kind = self._url.kind
        region = self._region if kind == "s3" else ""
        summary = summarize(error, permission=PERMISSIONS[kind][operation], region=region)
        return f"{self._name}/{key}".rstrip("/") + f": {summary}"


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

    def next_page(self, client: Client) -> list[StoredObject]:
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
