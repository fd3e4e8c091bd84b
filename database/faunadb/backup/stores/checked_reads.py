"""Reads of objects whose contents the reader can check.

A faulty proxy or cache can return part of an object as a well-formed response. Only the reader's
check reveals that, so an object counts as damaged only after two reads have failed it.
"""

from collections.abc import Callable

from faunadb.backup.stores.encryption import Refused
from faunadb.backup.stores.object_store import ObjectStore, StoreFailed
from faunadb.errors import Corrupt, UnsupportedFormat


def get_checked[T](
    objects: ObjectStore, key: str, bytes_max: int, decode: Callable[[memoryview], T]
) -> T:
    """Read and decode an object. Raises `StoreFailed`, or the `Corrupt` of the last read."""
    try:
        return decode(objects.get(key, bytes_max))
    except Refused, UnsupportedFormat:
        raise  # `EncryptedStore` has already repeated a read that failed authentication.
    except Corrupt:
        return decode(objects.get(key, bytes_max))


def confirm_missing(objects: ObjectStore, key: str) -> None:
    """Raise `StoreFailed` if an object that a read did not find is listed.

    A proxy without a backend also returns 404.
    """
    if any(stored.key == key for stored in objects.list(key.rpartition("/")[0])):
        raise StoreFailed(f"{key} is listed, but reading it returned 'not found'")
