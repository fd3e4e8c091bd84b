"""Streaming access to the files of an import, in a folder or an object store."""

import codecs
import gzip
import io
import os
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, cast

from faunadb.backup.stores.cloud_store import CloudObjectStore
from faunadb.backup.stores.object_store import InvalidStoreConfig, StoreUrl, parse_store_url
from faunadb.cli.importer.errors import ImportFailed
from faunadb.server.process.log import Logger

# The errors that reading corrupt content raises.
DAMAGE = (EOFError, gzip.BadGzipFile, zlib.error, UnicodeError)
LOCAL_READ_BYTES = 64 * 1024
STORE_READ_BYTES = 4 * 1024 * 1024
_GZIP_MAGIC = b"\x1f\x8b"
_BYTE_ORDER_MARK = b"\xef\xbb\xbf"
_WIDE_ENCODINGS = {  # by byte order mark
    **dict.fromkeys((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE), "utf-32"),
    **dict.fromkeys((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE), "utf-16"),
}
_SKIPPED_FOLDERS = frozenset({"node_modules", "__MACOSX"})


@dataclass(frozen=True)
class SourceFile:
    """One file. `name` is its path below the source, and `read` returns a range of its bytes.

    Without an `encoding` or a byte order mark, it is UTF-8.
    """

    name: str
    size_bytes: int
    read: Callable[[int, int], bytes | memoryview]
    read_bytes: int = LOCAL_READ_BYTES
    encoding: str = ""

    @property
    def suffix(self) -> str:
        """The extension without a dot and without `.gz`, in lower case."""
        return self.name.lower().removesuffix(".gz").rpartition(".")[2]

    @property
    def base_name(self) -> str:
        return self.name.rpartition("/")[2]

    def open_stored(self) -> io.BufferedReader:
        """Return the bytes as they are stored, with random access."""
        return io.BufferedReader(_Ranges(self), self.read_bytes)

    @contextmanager
    def open(self) -> Iterator[tuple[BinaryIO, Callable[[], int]]]:
        """Yield the content as UTF-8, and a function that returns the stored bytes read."""
        with ExitStack() as stack:
            stored = stack.enter_context(self.open_stored())
            content: io.BufferedReader[Any] | gzip.GzipFile = stored
            if stored.peek(2).startswith(_GZIP_MAGIC):
                content = stack.enter_context(gzip.GzipFile(fileobj=stored))
            with suppress(*DAMAGE):  # The caller's first read fails too, and reports it.
                head = content.peek(4)
                marked = (name for mark, name in _WIDE_ENCODINGS.items() if head.startswith(mark))
                if head.startswith(_BYTE_ORDER_MARK):
                    content.read(3)
                elif encoding := next(marked, self.encoding):
                    content = io.BufferedReader(_Transcoded(content.read, encoding))
            yield cast("BinaryIO", content), stored.tell


class _Transcoded(io.RawIOBase):
    """Text as UTF-8. Bytes that are invalid in `encoding` are kept, so their record is rejected."""

    def __init__(self, read: Callable[[int], bytes], encoding: str) -> None:
        self._read = read
        self._pending = b""
        self._decoder = codecs.getincrementaldecoder(encoding)("surrogateescape")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not self._pending:
            part = self._read(LOCAL_READ_BYTES)
            self._pending = self._decoder.decode(part, not part).encode(errors="surrogateescape")
            if not part:
                break
        data = self._pending[: len(buffer)]
        self._pending = self._pending[len(buffer) :]
        buffer[: len(data)] = data
        return len(data)


class _Ranges(io.RawIOBase):
    def __init__(self, file: SourceFile) -> None:
        self._file = file
        self._offset = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._offset = max((0, self._offset, self._file.size_bytes)[whence] + offset, 0)
        return self._offset

    def tell(self) -> int:
        return self._offset

    def readinto(self, buffer: Any) -> int:
        end = min(self._offset + len(buffer), self._file.size_bytes)
        if end <= self._offset:
            return 0
        try:
            data = self._file.read(self._offset, end)
        except OSError as error:
            raise ImportFailed(f"cannot read {self._file.name}: {error}") from None
        if not data:
            raise ImportFailed(f"{self._file.name} became shorter during the import")
        buffer[: len(data)] = data
        self._offset += len(data)
        return len(data)


def list_files(source: str, credentials_dir: Path | None, ca_file: Path | None) -> list[SourceFile]:
    """Return the files of a folder or a store URL by name, or the one file that `source` names.

    Hidden files are left out. Raises `ImportFailed`.
    """

    def bucket(url: StoreUrl) -> CloudObjectStore:
        return CloudObjectStore(url, credentials_dir, ca_file, None, Logger("text", "store").event)

    try:
        url = parse_store_url(source) if "://" in source else None
        if url is None or url.kind == "file":
            files = list(_local_files(Path(source if url is None else url.path)))
        else:
            files = list(_stored_files(bucket(url), ""))
            if not files and url.path:
                folder, _, name = url.path.rpartition("/")
                files = list(_stored_files(bucket(replace(url, path=folder)), name))
    except (InvalidStoreConfig, OSError) as error:
        raise ImportFailed(f"cannot list the source: {error}") from None
    return sorted(files, key=lambda file: file.name)


def _stored_files(store: CloudObjectStore, only: str) -> Iterator[SourceFile]:
    for key, size_bytes in store.list(""):
        if key == only if only else not is_skipped_path(key):
            yield SourceFile(key, size_bytes, partial(store.get_range, key), STORE_READ_BYTES)


def is_skipped_path(path: str) -> bool:
    """Return whether a file in a store or an archive is hidden, or is in a skipped folder."""
    parts = path.split("/")
    if parts[-3:-2] == ["collections"] and parts[-1].startswith(parts[-2]):
        del parts[-2:]  # A collection can have any name.
    return any(map(_is_skipped, parts))


def _local_files(root: Path) -> Iterator[SourceFile]:
    if root.is_file():
        yield _local_file(root, root.name)
        return
    real_root = root.resolve()
    for folder, folders, names in os.walk(root, onerror=_raise, followlinks=True):
        _check_inside(Path(folder), real_root)
        is_in_data = Path(folder).name == "collections"  # A legacy name can begin with a dot.
        folders[:] = [name for name in folders if is_in_data or not _is_skipped(name)]
        for name in names:
            path = Path(folder, name)
            if (not _is_skipped(name) or name.startswith(path.parent.name)) and path.is_file():
                _check_inside(path, real_root)
                yield _local_file(path, path.relative_to(root).as_posix())


def _check_inside(path: Path, real_root: Path) -> None:
    """Refuse a link with which the author of an export could have any local file imported."""
    if not (target := path.resolve()).is_relative_to(real_root):
        raise ImportFailed(
            f"{path} is a symbolic link to {target}, which is outside the source folder. Remove "
            "the link, or replace it with a copy."
        )


def _is_skipped(name: str) -> bool:
    return name.startswith(".") or name in _SKIPPED_FOLDERS


def _raise(error: OSError) -> None:
    raise error


def _local_file(path: Path, name: str) -> SourceFile:
    def read(start: int, end: int) -> bytes:
        with path.open("rb", buffering=0) as file:
            return os.pread(file.fileno(), end - start, start)

    name = os.fsencode(name).decode(errors="backslashreplace")  # Requests and reports need UTF-8.
    return SourceFile(name, path.stat().st_size, read)
