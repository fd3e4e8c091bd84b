"""The object store through which every command reads and writes, with or without keys.

With keys, it encrypts every object that it writes and returns only objects that it has
authenticated. Without keys, it passes plaintext through and refuses encrypted objects. Listing and
deletion never need a key.

An object is bound to its name from the cluster ID on. That name contains the backup ID and the part
number, or the incarnation and the log indexes. The bucket and the prefix are not bound, so a store
can be moved.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import msgspec

from faunadb.backup.archive_format import READ_POINT, decode_segment, parse_listing
from faunadb.backup.manifest import MANIFEST, MIB, decode_manifest, encode_manifest, redacted
from faunadb.backup.replay import summarize_entries
from faunadb.backup.stores.encryption import (
    Keyring,
    Refused,
    decrypt,
    encrypt,
    encrypted_size,
    is_encrypted,
    read_keyring,
)
from faunadb.backup.stores.object_store import ObjectStore, StoredObject, StoreFailed
from faunadb.errors import Corrupt

SUMMARY_BYTES_MAX = 32 * MIB  # a redacted manifest is less than half the size of the original
_COPY_FOLDER = re.compile(r"^copy-[0-9a-f]{8}/")


class EncryptedStore:
    """An `ObjectStore` that uses the keys in `key_dir`, or none if that is None.

    The constructor raises ValueError or OSError if the keys are invalid. `get` raises `Refused`.
    """

    def __init__(self, objects: ObjectStore, key_dir: Path | None) -> None:
        self._objects, self._key_dir = objects, key_dir
        if key_dir is not None:
            read_keyring(key_dir)

    def put(self, key: str, data: bytes | bytearray) -> None:
        self._objects.put(key, self._encrypt(key, data))

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        self._objects.put_new(key, self._encrypt(key, data))

    def get(self, key: str, bytes_max: int) -> memoryview:
        block = self._objects.get(key, encrypted_size(bytes_max) + SUMMARY_BYTES_MAX)
        keyring = self._keyring()
        if is_encrypted(block):
            return memoryview(decrypt(keyring, _bound_name(key), block))
        if keyring is not None:
            raise Refused(
                "not_encrypted",
                f"{key} is not encrypted, so it cannot be authenticated; if it was written before"
                " the key was configured and you trust it, restore it without a key",
                _summary(key, block),
            )
        return block

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        return self._objects.list(prefix, after)

    def delete(self, key: str) -> None:
        self._objects.delete(key)

    def _encrypt(self, key: str, data: bytes | bytearray) -> bytes | bytearray:
        keyring = self._keyring()
        if keyring is None:
            return data
        return encrypt(keyring, _bound_name(key), data, _summary(key, memoryview(data)))

    def _keyring(self) -> Keyring | None:
        """Read the keys again, so that a running archiver follows a rotation."""
        try:
            return None if self._key_dir is None else read_keyring(self._key_dir)
        except (ValueError, OSError) as error:
            raise StoreFailed(f"cannot read the encryption keys: {error}") from error


def _bound_name(key: str) -> str:
    """Remove the folder of a copy, which can be a part of either the key or the store's URL."""
    return _COPY_FOLDER.sub("", key)


def _summary(key: str, data: memoryview) -> bytes:
    """Return what the catalog needs to know about an object, which may be b""."""
    if key.endswith(f"/{READ_POINT}"):
        return bytes(data)
    try:
        if key.endswith(f"/{MANIFEST}"):
            return encode_manifest(redacted(decode_manifest(data, key)))
        for segment in parse_listing([key]).segments:
            return msgspec.json.encode(summarize_entries(decode_segment(segment, data)))
    except Corrupt:
        pass  # for example, entries of a newer version, which are archived regardless
    return b""
