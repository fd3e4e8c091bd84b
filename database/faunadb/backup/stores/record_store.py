"""The fencing record in an object store: authenticated reads, conditional writes and the probe.

The record has the format of an encrypted backup object, with its JSON as the readable summary. That
binds it to its name, and gives every version another ETag.

A member remembers a key that was removed from its folder for as long as the record lists that key,
or no other key authenticates it. A mistake in the folder thus causes a warning, and costs no lease.

Note: every method blocks for at most a few requests of `REQUEST_S` each, and raises nothing.
"""

import contextlib
import secrets
from pathlib import Path
from typing import Protocol

import msgspec

from faunadb.backup.stores.cloud_store import CloudObjectStore
from faunadb.backup.stores.encryption import KeyFolder, Keyring, Refused, is_encrypted, read_keyring
from faunadb.backup.stores.object_store import (
    ConditionUnsupported,
    InvalidStoreConfig,
    ObjectMissing,
    ObjectVersion,
    PreconditionFailed,
    StoreFailed,
    parse_store_url,
)
from faunadb.backup.stores.record_seals import Opened, seal, unseal
from faunadb.model.fencing import RECORD_FORMAT, Record
from faunadb.ports import RecordProblem, RecordRead

REQUEST_S = 4.0
RECORD_BYTES_MAX = 64 * 1024
_USE_ANOTHER = "use a store with strongly consistent reads and conditional writes"


class VersionedStore(Protocol):
    """The part of `CloudObjectStore` that the record needs."""

    @property
    def warning(self) -> str: ...

    def get_versioned(self, key: str, bytes_max: int) -> tuple[memoryview, ObjectVersion]: ...

    def put_if(self, key: str, data: bytes | bytearray, expected: ObjectVersion | None) -> None: ...

    def delete(self, key: str) -> None: ...


class _Format(msgspec.Struct):
    format: int


class RecordObjects:
    """The records in `objects`, one for each group, with the keys in `key_dir`."""

    def __init__(self, objects: VersionedStore, key_dir: Path) -> None:
        self._objects = objects
        self._keys = KeyFolder(key_dir)
        self._kept: dict[str, bytes] = {}  # the keys that the last record listed or needed

    def read(self, group: str) -> RecordRead:
        """Read a group's record."""
        key = _key(group)
        try:
            block, version = self._objects.get_versioned(key, RECORD_BYTES_MAX)
            return self._decode(key, block, version)
        except ObjectMissing:
            return RecordRead()
        except Refused as error:
            return RecordRead(problem=RecordProblem("unauthenticated", error.detail))
        except (OSError, ValueError) as error:
            return RecordRead(problem=RecordProblem("unreachable", str(error)))

    def write(self, group: str, record: Record, replaced: RecordRead) -> RecordProblem | None:
        """Replace exactly the version that was read. Read again to learn the outcome."""
        key = _key(group)
        expected = ObjectVersion(*replaced.version) if replaced.version else None
        try:
            self._objects.put_if(key, self._encode(key, record, replaced), expected)
        except Refused as error:  # The keys have changed since the read.
            return RecordProblem("unauthenticated", error.detail)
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
        except ConditionUnsupported, PreconditionFailed:
            fault = "rejects valid conditional writes"
        except ObjectMissing:
            fault = "does not return an object that was just written"
        except StoreFailed as error:
            return RecordProblem("unreachable", str(error))
        finally:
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

    def _with_kept(self, configured: Keyring) -> Keyring:
        return Keyring(configured.current_id, {**configured.keys, **self._kept})

    def _encode(self, key: str, record: Record, replaced: RecordRead) -> bytearray:
        configured = self._keys.read()
        text = msgspec.json.encode(record)
        if not replaced.block:
            return seal(configured, key, text, None)
        known = self._with_kept(configured)
        opened = unseal(known, key, memoryview(replaced.block))
        if record != replaced.record:  # The previous writer must be able to read a claim.
            return seal(known, key, text, opened)
        keyring = configured if _is_proved(configured, opened) else known
        return seal(keyring, key, opened.text, opened)

    def _decode(self, key: str, block: memoryview, version: ObjectVersion) -> RecordRead:
        if not is_encrypted(block):
            raise Refused("not_encrypted", f"{key} was not written by a member; delete it")
        configured = self._keys.read()
        known = self._with_kept(configured)
        opened = unseal(known, key, block)
        if (found := msgspec.json.decode(opened.text, type=_Format).format) != RECORD_FORMAT:
            raise ValueError(f"{key} has format version {found}; upgrade this cluster")
        own_ids = set(configured.keys)
        writer_ids = set(opened.writer_ids)
        is_proved = _is_proved(configured, opened)
        shared_ids = writer_ids & known.keys.keys()
        kept_ids = shared_ids if is_proved else opened.authentic_ids
        self._kept = {each: known.keys[each] for each in kept_ids}
        return RecordRead(
            msgspec.json.decode(opened.text, type=Record),
            version,
            block=bytes(block),
            key_ids=tuple(sorted(own_ids & writer_ids)),
            has_other_keys=own_ids != writer_ids and is_proved,
            lacks_writer_key=shared_ids != writer_ids,
            warning=self._keys.warning or self._objects.warning or _key_warning(configured, opened),
        )


def _is_proved(configured: Keyring, opened: Opened) -> bool:
    """Return whether the record can also be read after a restart."""
    return any(each in configured.keys for each in opened.authentic_ids)


def _key_warning(configured: Keyring, opened: Opened) -> str:
    if not _is_proved(configured, opened):
        return (
            f"the record needs the removed key {opened.authentic_ids[0]}, which is used until a"
            " restart; add that key again beside the new one"
        )
    if configured.current_id not in opened.writer_ids:
        return (
            f"the record does not list the current key {configured.current_id}; give all sites the"
            " same keys, and remove no key until then"
        )
    return ""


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
