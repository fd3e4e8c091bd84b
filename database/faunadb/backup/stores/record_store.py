"""The fencing record in an object store: authenticated reads, conditional writes and the probe.

The record has the format of an encrypted backup object, with its JSON as the readable summary. That
binds it to its name, supports key rotation, and gives every version another ETag.

Note: every method blocks for at most a few requests of `REQUEST_S` each, and raises nothing.
"""

import contextlib
import secrets
from pathlib import Path
from typing import Protocol

import msgspec

from faunadb.backup.stores.encryption import Refused, decrypt, encrypt, is_encrypted, read_keyring
from faunadb.backup.stores.object_store import (
    CloudObjectStore,
    ConditionUnsupported,
    InvalidStoreConfig,
    ObjectMissing,
    ObjectVersion,
    PreconditionFailed,
    StoreFailed,
    parse_store_url,
)
from faunadb.model.fencing import RECORD_FORMAT, Record
from faunadb.ports import RecordProblem, RecordRead

REQUEST_S = 4.0
RECORD_BYTES_MAX = 64 * 1024
_USE_ANOTHER = "use a store with strongly consistent reads and conditional writes"


class VersionedStore(Protocol):
    """The part of `CloudObjectStore` that the record needs."""

    def get_versioned(self, key: str, bytes_max: int) -> tuple[memoryview, ObjectVersion]: ...

    def put_if(self, key: str, data: bytes | bytearray, expected: ObjectVersion | None) -> None: ...

    def delete(self, key: str) -> None: ...


class _Format(msgspec.Struct):
    format: int


class RecordObjects:
    """The records in `objects`, one for each group, with the keys in `key_dir`."""

    def __init__(self, objects: VersionedStore, key_dir: Path) -> None:
        self._objects, self._key_dir = objects, key_dir

    def read(self, group: str) -> RecordRead:
        """Read a group's record."""
        key = _key(group)
        try:
            block, version = self._objects.get_versioned(key, RECORD_BYTES_MAX)
            return RecordRead(self._decode(key, block), version)
        except ObjectMissing:
            return RecordRead()
        except Refused as error:
            return RecordRead(problem=RecordProblem("unauthenticated", error.detail))
        except (OSError, ValueError) as error:
            return RecordRead(problem=RecordProblem("unreachable", str(error)))

    def write(self, group: str, record: Record, replaced: RecordRead) -> RecordProblem | None:
        """Replace exactly the version that was read. Read again to learn the outcome."""
        key, text = _key(group), msgspec.json.encode(record)
        expected = ObjectVersion(*replaced.version) if replaced.version else None
        try:
            block = encrypt(read_keyring(self._key_dir), key, text, text)
            self._objects.put_if(key, block, expected)
        except PreconditionFailed:
            return None  # Another writer was first, which is no fault of the store.
        except (OSError, ValueError) as error:
            return RecordProblem("unreachable", str(error))
        return None

    def probe(self, group: str) -> RecordProblem | None:
        """Check on a scratch object that the store honours conditional writes."""
        key = f"{group}.probe-{secrets.token_hex(8)}"
        try:
            fault = self._fault(key)
        except (ConditionUnsupported, PreconditionFailed):
            fault = "rejects valid conditional writes"
        except ObjectMissing:
            fault = "does not return an object that was just written"
        except StoreFailed as error:
            return RecordProblem("unreachable", str(error))
        with contextlib.suppress(StoreFailed):
            self._objects.delete(key)
        return RecordProblem("unsupported", f"the store {fault}; {_USE_ANOTHER}") if fault else None

    def _fault(self, key: str) -> str:
        objects = self._objects
        objects.put_if(key, b"first", None)
        if self._is_accepted(key, None):
            return "overwrites an object that a write requires to be absent"
        _, first = objects.get_versioned(key, RECORD_BYTES_MAX)
        if not any(first):
            return "does not report the version of an object"
        objects.put_if(key, b"second", first)
        if self._is_accepted(key, first):
            return "accepts a write that is conditional on a replaced version"
        if bytes(objects.get_versioned(key, RECORD_BYTES_MAX)[0]) != b"second":
            return "does not return the last write"
        return ""

    def _is_accepted(self, key: str, expected: ObjectVersion | None) -> bool:
        try:
            self._objects.put_if(key, b"conflicting", expected)
        except PreconditionFailed:
            return False
        return True

    def _decode(self, key: str, block: memoryview) -> Record:
        if not is_encrypted(block):
            raise Refused("not_encrypted", f"{key} was not written by a member; delete it")
        text = decrypt(read_keyring(self._key_dir), key, block)
        if (found := msgspec.json.decode(text, type=_Format).format) != RECORD_FORMAT:
            raise ValueError(f"{key} has format version {found}; upgrade this cluster")
        return msgspec.json.decode(text, type=Record)


def open_record_store(
    url: str, key_dir: Path, credentials_dir: Path | None, ca_file: Path | None
) -> RecordObjects:
    """Open the store at `url`. Raises ValueError or OSError if it or the keys are invalid."""
    parsed = parse_store_url(url)
    if parsed.kind == "file":
        raise InvalidStoreConfig("a folder has no conditional writes; use s3://, gs:// or az://")
    read_keyring(key_dir)
    return RecordObjects(CloudObjectStore(parsed, credentials_dir, ca_file, REQUEST_S), key_dir)


def _key(group: str) -> str:
    return f"{group}.primary"
