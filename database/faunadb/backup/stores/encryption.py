"""Encryption keys and the format of an encrypted object (see docs/internals/storage-formats.md).

    "FaunaEN1", key ID (8 bytes), summary length u32, summary, ciphertext

The ciphertext is Cobblestone-256, the C2SP chunked encryption format, which detects modified,
reordered and missing chunks. Its context is everything before it followed by the object's name, so
an object is valid only with its own header and under its own name.

The summary is not secret. It holds what a listing needs, and can be read without a key.

Note: a summary is authenticated only by a successful `decrypt`. The summary of a `Refused` error is
untrusted input.
"""

import hashlib
import re
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from cryptography.cobblestone import Cobblestone256Decryptor, Cobblestone256Encryptor
from cryptography.exceptions import InvalidTag

from faunadb.errors import Corrupt

MAGIC = b"FaunaEN1"  # The last character is the format version.
CURRENT_KEY_FILE = "current"
KEY_REQUIRED = "key_required"
_HEAD = struct.Struct("<8s8sI")
_KEY = re.compile(rb"[0-9a-f]{64}")
_KEY_FILE_BYTES_MAX = 1024
# Cobblestone's salt and key commitment, its chunk size, and the tag of each chunk.
_PREAMBLE_BYTES, _CHUNK_BYTES, _TAG_BYTES = 56, 16 * 1024, 16
_STEP_BYTES = 1024 * 1024  # processed at a time, so that only one copy of an object is made


class Refused(Corrupt):
    """An object could not be authenticated. `summary` is empty if the object failed its check."""

    def __init__(self, reason: str, detail: str, summary: bytes = b"", key_id: str = "") -> None:
        super().__init__(reason, detail)
        self.summary = summary
        self.key_id = key_id


@dataclass(frozen=True)
class Keyring:
    """The keys that decrypt objects, by ID, and the ID of the key that encrypts new ones."""

    current_id: str
    keys: Mapping[str, bytes] = field(repr=False)


def read_keyring(folder: Path) -> Keyring:
    """Read one key from each file in `folder`. Raises ValueError or OSError."""
    ids: dict[str, str] = {}
    keys: dict[str, bytes] = {}
    for path in sorted(folder.iterdir()):
        if path.name.startswith(".") or path.is_dir():  # a mounted Secret has both
            continue
        with path.open("rb") as file:
            text = file.read(_KEY_FILE_BYTES_MAX).strip().lower()
        if not _KEY.fullmatch(text):
            raise ValueError(
                f"encryption key {path} is not 64 hex digits; create a key with"
                " `openssl rand -hex 32`, and keep nothing but keys in this directory or Secret"
            )
        ids[path.name] = hashlib.sha256(text).hexdigest()[:16]
        keys[ids[path.name]] = bytes.fromhex(text.decode())
    if CURRENT_KEY_FILE not in ids:
        raise ValueError(
            f"encryption key {folder / CURRENT_KEY_FILE} does not exist; give the name"
            f" {CURRENT_KEY_FILE!r} to the key that encrypts new objects"
        )
    return Keyring(ids[CURRENT_KEY_FILE], keys)


class KeyFolder:
    """A folder of keys that may change. `warning` is why its last valid keys are in use, or ""."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.warning = ""
        self._last: Keyring | None = None

    def read(self) -> Keyring:
        """Return the latest valid keys. Raises like `read_keyring` if there never were any."""
        try:
            self._last = read_keyring(self._path)
            self.warning = ""
        except (OSError, ValueError) as error:
            if self._last is None:
                raise
            self.warning = f"the previous keys are used until a restart: {error}"
        return self._last


def encrypted_size(size_bytes: int) -> int:
    """Return the size of an encrypted object with `size_bytes` of contents and no summary."""
    chunks = size_bytes // _CHUNK_BYTES + 1
    return _HEAD.size + _PREAMBLE_BYTES + size_bytes + chunks * _TAG_BYTES


def is_encrypted(block: memoryview) -> bool:
    """Return whether an object claims to be encrypted."""
    return block[: len(MAGIC) - 1] == MAGIC[:-1]


def encrypt(keyring: Keyring, name: str, data: bytes | bytearray, summary: bytes) -> bytearray:
    """Return the object that holds `data` under `name`, encrypted with the current key."""
    header = _HEAD.pack(MAGIC, bytes.fromhex(keyring.current_id), len(summary)) + summary
    encryptor = Cobblestone256Encryptor(keyring.keys[keyring.current_id], header + name.encode())
    return _process(encryptor, memoryview(data), bytearray(header))


def read_header(name: str, block: memoryview) -> tuple[str, bytes]:
    """Return the key ID and the summary of an object, both untrusted. Raises `Refused`."""
    if len(block) < _HEAD.size:
        raise _not_authentic(name)
    magic, raw_id, summary_bytes = _HEAD.unpack_from(block)
    if magic != MAGIC:
        detail = (
            f"{name} is encrypted in the format {magic.decode('latin-1')!a}, but this version of"
            f" faunadb supports only {MAGIC.decode()!a}; use the later version that wrote it"
        )
        raise Refused("unsupported_format", detail)
    return raw_id.hex(), bytes(block[_HEAD.size : _HEAD.size + summary_bytes])


def decrypt(keyring: Keyring | None, name: str, block: memoryview) -> bytearray:
    """Return the contents of the encrypted object `name`. Raises `Refused`."""
    key_id, summary = read_header(name, block)
    header = bytes(block[: _HEAD.size + len(summary)])
    if keyring is None:
        detail = (
            f"{name} is encrypted with key {key_id}, but no key is configured;"
            " set --encryption-key-dir, or storage.encryption on Kubernetes"
        )
        raise Refused(KEY_REQUIRED, detail, summary, key_id)
    if key_id not in keyring.keys:
        detail = (
            f"{name} is encrypted with key {key_id}, which is not configured (the current key is"
            f" {keyring.current_id}); add that key, or distrust the object if the key is not yours"
        )
        raise Refused("unknown_key", detail, summary, key_id)
    decryptor = Cobblestone256Decryptor(keyring.keys[key_id], header + name.encode())
    try:
        return _process(decryptor, block[len(header) :], bytearray())
    except InvalidTag:
        raise _not_authentic(name) from None


def _process(
    cipher: Cobblestone256Encryptor | Cobblestone256Decryptor, data: memoryview, output: bytearray
) -> bytearray:
    for at in range(0, len(data), _STEP_BYTES):
        output += cipher.update(data[at : at + _STEP_BYTES])
    output += cipher.finalize()
    return output


def _not_authentic(name: str) -> Refused:
    return Refused(
        "not_authentic",
        f"{name} failed authentication: it was modified, truncated or replaced by another object;"
        " recover the original object, or restore a point that does not need it",
    )
