"""Unpacking of zip and tar archives into one unnamed temporary file.

The names in an archive are only labels. No file is created under them.
"""

import lzma
import os
import posixpath
import shutil
import stat
import tarfile
import tempfile
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from typing import IO, Any

from faunadb.cli.importer.errors import ImportFailed
from faunadb.cli.importer.sources.files import DAMAGE, LOCAL_READ_BYTES, SourceFile, is_skipped_path

MEMBERS_MAX = 100_000
RATIO_MAX = 200  # of the unpacked size to the archive's size
ALLOWED_BYTES_MIN = 256 * 1024 * 1024  # The ratio is not checked below this size.
HEADER_BYTES_MAX = 1024 * 1024  # `tarfile` reads an extended header into memory.
_SUFFIXES = (".zip", ".tar", ".tgz", ".tar.gz", ".tar.bz2", ".tar.xz")
_ERRORS = (*DAMAGE, OSError, tarfile.TarError, zipfile.BadZipFile, lzma.LZMAError)
_ADVICE = "Unpack it yourself, and import the folder."

# The name, the unpacked size with the headers, and the content, which a link or a folder lacks.
# The name of a folder ends in a slash.
_Members = Iterator[tuple[str, int, IO[bytes] | None]]


def unpacked(files: list[SourceFile], resources: ExitStack) -> list[SourceFile]:
    """Return the files in an archive if `files` is just that archive, and otherwise `files`."""
    if len(files) != 1 or not files[0].name.lower().endswith(_SUFFIXES):
        return files
    (archive,) = files
    members = _zip_members if archive.suffix == "zip" else _tar_members
    allowed_bytes = min(
        max(ALLOWED_BYTES_MIN, RATIO_MAX * archive.size_bytes),
        shutil.disk_usage(tempfile.gettempdir()).free // 2,
    )
    try:
        spool = resources.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
        with archive.open_stored() as stored:
            return _copy(members(stored), spool, allowed_bytes)
    except (*_ERRORS, RuntimeError, ValueError) as error:  # `zipfile` raises these two as well.
        raise ImportFailed(f"cannot unpack {archive.name}: {error}. {_ADVICE}") from None


def _copy(members: _Members, spool: IO[bytes], allowed_bytes: int) -> list[SourceFile]:
    files: dict[str, SourceFile] = {}
    total_bytes = 0
    for count, (label, size_bytes, content) in enumerate(members):
        name = posixpath.normpath(f"/{label}").lstrip("/")
        name = name.encode(errors="backslashreplace").decode()
        if count == MEMBERS_MAX:
            raise ValueError(f"it has more than {MEMBERS_MAX:,} files")
        if (total_bytes := total_bytes + size_bytes) > allowed_bytes:
            raise ValueError(f"its content exceeds the limit of {allowed_bytes >> 20:,} MiB")
        if label.endswith("/") or is_skipped_path(name):
            continue
        if content is None or name in files:
            raise ValueError(f"{name!a} is a link or a special file, or occurs twice")
        start = spool.tell()
        shutil.copyfileobj(content, spool)  # Neither library reads beyond the stated size.
        files[name] = SourceFile(name, spool.tell() - start, partial(_read, spool, start))
    spool.flush()
    return [files[name] for name in sorted(files)]


def _read(spool: IO[bytes], base: int, start: int, end: int) -> bytes:
    return os.pread(spool.fileno(), end - start, base + start)


def _zip_members(stored: IO[bytes]) -> _Members:
    with zipfile.ZipFile(stored) as archive:
        for member in archive.infolist():
            name = member.filename.replace("\\", "/")
            # `zipfile` expands the other methods in memory, without a limit.
            if member.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                raise ValueError(f"{name!a} is compressed with another method than Deflate")
            with archive.open(member) as content:
                is_link = stat.S_ISLNK(member.external_attr >> 16)
                yield name, member.file_size, None if is_link else content


class _TarHeader(tarfile.TarInfo):
    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        """Check a header before its content is read. `tarfile` offers this hook to subclasses."""
        if self.size < 0 or (self.size > HEADER_BYTES_MAX and not self.isfile()):
            raise ValueError("it has a header of an invalid size")
        return super()._proc_member(archive)  # type: ignore[misc]


def _tar_members(stored: IO[bytes]) -> _Members:
    with tarfile.open(fileobj=stored, tarinfo=_TarHeader) as archive:
        for member in archive:
            size_bytes = max(member.size, archive.offset - member.offset)
            content = archive.extractfile(member) if member.isfile() else None
            yield member.name + "/" * member.isdir(), size_bytes, content
        # `tarfile` also stops without an error at a damaged or missing header.
        assert archive.fileobj is not None
        if not (rest := archive.fileobj.read(LOCAL_READ_BYTES)) or any(rest):
            raise ValueError("it is cut off or damaged")
