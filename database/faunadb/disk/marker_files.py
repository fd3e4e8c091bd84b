"""The common format of small metadata files such as IDENTITY and CHECKPOINT.

    file = magic (8 bytes), format version u16, reserved u16, length u32, crc32c u32, MessagePack

`FORMAT_VERSION` is the version of the whole data directory, because IDENTITY is read before any
other file is changed. Raise it with every change that existing data does not follow.

Note: the checksum also covers the magic, so one kind of file cannot be mistaken for another. The
fields up to the checksum must be the same in all versions.
"""

import struct
from contextlib import closing

import msgspec
from crc32c import crc32c

from faunadb.errors import Malformed, UnsupportedFormat, check_format
from faunadb.ports import Files

_HEAD = struct.Struct("<8sHHI")
_CRC = struct.Struct("<I")
FORMAT_VERSION = 5
_COPY_ALIGNMENT_BYTES = 4096  # the two copies of a redundant marker share no disk block
MARKER_BYTES_MAX = 1024 * 1024
TWIN_GROWTH_BYTES = 128 * 1024  # by which a file with a twin can grow on a full volume


def encode_marker(magic: bytes, value: msgspec.Struct) -> bytes:
    """Return the contents of a marker file that holds `value`."""
    body = msgspec.msgpack.encode(value)
    head = _HEAD.pack(magic, FORMAT_VERSION, 0, len(body))
    return head + _CRC.pack(crc32c(body, crc32c(head))) + body


def decode_marker[T: msgspec.Struct](magic: bytes, type_: type[T], block: bytes) -> T:
    """Decode a marker file. Raises `Malformed` if it is invalid, or `UnsupportedFormat`."""
    start = _HEAD.size + _CRC.size
    if len(block) < start:
        raise Malformed("file is truncated")
    found_magic, version, reserved, length = _HEAD.unpack_from(block)
    if found_magic != magic:
        raise Malformed(f"not a file of kind {magic.decode()}")
    (crc,) = _CRC.unpack_from(block, _HEAD.size)
    body = block[start:]
    if length != len(body) or crc != crc32c(body, crc32c(block[: _HEAD.size])):
        raise Malformed("file does not match its checksum")
    check_format(f"the data directory (file type {magic.decode()})", version, FORMAT_VERSION)
    if reserved:
        raise Malformed("the reserved field is not 0")
    try:
        return msgspec.msgpack.decode(body, type=type_)
    except (msgspec.MsgspecError, UnicodeDecodeError, AssertionError, RecursionError) as error:
        raise Malformed(f"invalid contents for a {magic.decode()} file: {error}") from error


def encode_redundant_marker(magic: bytes, value: msgspec.Struct) -> bytes:
    """Return the contents of a file that holds the marker for `value` twice."""
    block = encode_marker(magic, value)
    return block + bytes(-len(block) % _COPY_ALIGNMENT_BYTES) + block


def decode_redundant_marker[T: msgspec.Struct](magic: bytes, type_: type[T], block: bytes) -> T:
    """Decode the first intact copy of a marker. Raises like `decode_marker` if there is none."""
    failure = Malformed("file is truncated")
    for at in range(0, len(block) - _HEAD.size, _COPY_ALIGNMENT_BYTES):
        end = at + _HEAD.size + _CRC.size + _HEAD.unpack_from(block, at)[-1]
        try:
            return decode_marker(magic, type_, block[at:end])
        except Malformed as error:
            failure = failure if at else error
    raise failure


def read_small_file(files: Files, path: str) -> bytes:
    """Return a file's contents. Raises FileNotFoundError, or `Malformed` if it exceeds 1 MiB."""
    file = files.open(path)
    try:
        size = file.size()
        if size > MARKER_BYTES_MAX:
            raise Malformed(f"{path} is too large for a marker file")
        return file.pread(size, 0)
    finally:
        file.close()


def read_volatile[T: msgspec.Struct](
    files: Files, path: str, magic: bytes, type_: type[T]
) -> T | None:
    """Return what `overwrite_volatile` has written, or None if the file is missing or invalid."""
    try:
        return decode_marker(magic, type_, read_small_file(files, path))
    except OSError, Malformed, UnsupportedFormat:
        return None


def overwrite_volatile(files: Files, path: str, magic: bytes, value: msgspec.Struct) -> bool:
    """Write a marker that is useless after a reboot, and return whether that succeeded.

    The file is overwritten in place, which also works on a full disk, and is not synced.
    """
    block = encode_marker(magic, value)
    try:
        with closing(files.open(path, create=True)) as file:
            file.pwrite(block, 0)
            file.truncate(len(block))
    except OSError:
        return False
    return True


def write_synced(files: Files, path: str, block: bytes) -> None:
    """Write and sync a file, replacing its contents. The caller must sync the directory."""
    file = files.open(path, create=True)
    try:
        file.truncate(0)
        file.pwrite(block, 0)
        file.fdatasync()
    finally:
        file.close()


def replace_atomically(files: Files, directory: str, name: str, block: bytes) -> None:
    """Replace a file atomically and durably, by renaming a synced temporary file."""
    prefix = f"{directory}/" if directory else ""
    write_synced(files, f"{prefix}{name}.tmp", block)
    files.rename(f"{prefix}{name}.tmp", f"{prefix}{name}")
    files.fsync_directory(directory)


def replace_with_twin(files: Files, name: str, block: bytes) -> None:
    """Replace a redundant marker atomically and durably, even on a full volume.

    The new contents overwrite the file's twin, and the two then exchange their names. The directory
    must have been synced since the last exchange, or a power loss could make the twin current.
    """
    twin = f"{name}.next"
    with closing(files.open(twin, create=True)) as file:
        file.reserve(len(block) + TWIN_GROWTH_BYTES, 0)
        if file.size() > MARKER_BYTES_MAX:  # Damage has made it too large to be read.
            file.truncate(0)
        # The decoder would accept a leftover copy of an earlier marker.
        file.pwrite(block.ljust(file.size(), b"\0"), 0)
        file.fdatasync()
    files.exchange(twin, name)
    files.fsync_directory("")
    with closing(files.open(twin, create=True)) as file:  # It is missing after the first call.
        file.reserve(len(block) + TWIN_GROWTH_BYTES, 0)
