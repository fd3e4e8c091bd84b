"""The authentication of a fencing record under several keys at once.

Sites get a new key at different times, and no site knows the keys of another. A writer therefore
adds a *seal* for each of its keys to the object's summary, and a reader needs any one of them. See
"Fencing record" in `docs/internals/storage-formats.md`.

Invariant: writing the same text again keeps the seals of other keys, so it locks no reader out.
"""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from faunadb.backup.stores.encryption import Keyring, Refused, decrypt, encrypt, read_header

FORMER_SEALS_MAX = 16


class _Seals(msgspec.Struct, frozen=True):
    key_ids: tuple[str, ...]  # of the writer's keys
    seals: dict[str, bytes] = {}  # by key ID, with those of the writer's keys first


class Opened(NamedTuple):
    """An authenticated record. Only `text` is protected against a writer of the bucket."""

    text: bytes
    authentic_ids: tuple[str, ...]  # of the reader's keys that authenticate it; the header's first
    writer_ids: tuple[str, ...]
    seals: Mapping[str, bytes]


def seal(keyring: Keyring, name: str, text: bytes, replaced: Opened | None) -> bytearray:
    """Return the object `name` with `text`, which each key of `keyring` authenticates."""
    keys = keyring.keys
    seals = {
        each: bytes(encrypt(Keyring(each, keys), _subject(name, text), b"", b"")) for each in keys
    }
    if replaced is not None and replaced.text == text:
        seals.update(
            [each for each in replaced.seals.items() if each[0] not in keys][:FORMER_SEALS_MAX]
        )
    line = b"\n" + msgspec.json.encode(_Seals(tuple(keys), seals)) if len(seals) > 1 else b""
    return encrypt(keyring, name, text, text + line)


def unseal(keyring: Keyring, name: str, block: memoryview) -> Opened:
    """Authenticate the object `name` with any key of `keyring`. Raises `Refused`."""
    header_id, summary = read_header(name, block)
    text, _, line = summary.partition(b"\n")
    try:
        found = msgspec.json.decode(line, type=_Seals)
    except ValueError, RecursionError:
        found = _Seals((header_id,))
    subject = _subject(name, text)
    ids = [
        each
        for each in keyring.keys
        if _is_valid(keyring, each, subject, found.seals.get(each, b""))
    ]
    if header_id in keyring.keys or not ids:
        text = bytes(decrypt(keyring, name, block))
        ids = [header_id, *ids]
    return Opened(text, tuple(dict.fromkeys(ids)), found.key_ids, found.seals)


def _subject(name: str, text: bytes) -> str:
    return f"{name}\n{text.hex()}"


def _is_valid(keyring: Keyring, key_id: str, subject: str, block: bytes) -> bool:
    try:
        decrypt(Keyring(key_id, {key_id: keyring.keys[key_id]}), subject, memoryview(block))
    except Refused:
        return False
    return True
