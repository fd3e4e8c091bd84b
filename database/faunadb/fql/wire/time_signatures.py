"""The signature of the commit time that is appended to a cursor.

The time is known only after the response has been encoded, when the cluster's cursor key is not at
hand. The response therefore holds a key for this one cursor, which `sign_times` then replaces.
"""

import hmac
import re

SEPARATOR = "~"
_SENTINEL = b"\x00key\x00"  # JSON has no raw NUL bytes.
_PLACEHOLDER = re.compile(re.escape(_SENTINEL) + b"([0-9a-f]+)")
_SIGNATURE_CHARS = 32


def key_of(cursor_key: bytes, token: str) -> bytes:
    """Return the key that signs a time for `token`, and for no other."""
    return hmac.digest(cursor_key, b"commit time of " + token.encode(), "sha256")


def placeholder(key: bytes) -> bytes:
    """Return what follows the time until `sign_times`. Without a key, that is nothing."""
    return key and _SENTINEL + key.hex().encode()


def sign_times(response: bytes, time: bytes) -> bytes:
    """Replace each `placeholder` with its signature of the text `time`."""
    return _PLACEHOLDER.sub(
        lambda found: SEPARATOR.encode() + _signature(bytes.fromhex(found[1].decode()), time),
        response,
    )


def is_signed(key: bytes, time: str, signature: str) -> bool:
    """Return whether `sign_times` has produced `signature` for a valid time."""
    return signature.isascii() and hmac.compare_digest(
        _signature(key, time.encode()), signature.encode()
    )


def _signature(key: bytes, time: bytes) -> bytes:
    return hmac.digest(key, time, "sha256").hex()[:_SIGNATURE_CHARS].encode()
